//! The fuzz target for record batches: their headers, checksums and records.

use bytes::{Bytes, BytesMut};

use super::Script;
use crate::batch::{
    ABORTED_OFFSETS_MAX, AbortedRange, BatchHeader, CRC_START, HEADER_LEN, Marker, RawRecord,
    RecordRules, Stamp, check_records, complete, crc_holds, parse_bare_header, parse_header, place,
    put_varint, take_record, verify,
};
use crate::codec::Malformed;

/// Parses the input as a batch, either raw or with a corrected length, magic and checksum. Then reads its records.
pub fn records(input: &[u8]) {
    let mut script = Script::new(input);
    let how = script.byte();
    let base = script.signed();
    let time = script.signed();
    let mut batch = BytesMut::from(script.all());
    if how & 1 == 1 && batch.len() >= HEADER_LEN {
        batch[16] = 2;
        complete(&mut batch);
    }
    let batch = batch.freeze();
    let _ = parse_bare_header(&batch);
    let Ok(head) = parse_header(&batch) else {
        return;
    };
    assert!(head.size >= HEADER_LEN && head.size <= batch.len());
    assert!(head.next_offset() > head.last_offset());
    let _ = head.last_sequence();
    let whole = batch.slice(..head.size);
    assert_eq!(verify(&batch).is_ok(), crc_holds(&batch, head.size));
    walk(&head, &whole[HEADER_LEN..], time);
    marker(&head, &whole);
    if let Ok(head) = verify(&whole) {
        let stamp = (how & 2 == 2).then_some(Stamp {
            log_append_time: how & 4 == 4,
            max_timestamp: time,
        });
        placed(&whole, &head, base, stamp);
    }
}

/// Checks that a marker round-trips, that only an abort has a range, and that the batch index can hold that range.
fn marker(head: &BatchHeader, batch: &[u8]) {
    let marker = Marker::parse(batch);
    let aborted = AbortedRange::of(head, &batch[HEADER_LEN..]);
    if let Some(marker) = marker {
        let again = marker.to_batch(0, aborted.map(|it| it.first_offset));
        assert_eq!(Marker::parse(&again), Some(marker));
    }
    if let Some(range) = aborted {
        assert!(marker.is_some_and(|it| !it.is_commit));
        let distance = range.marker_offset - range.first_offset;
        assert!(range.first_offset >= 0 && (0..=ABORTED_OFFSETS_MAX).contains(&distance));
    }
}

/// Checks that the validator and the reader of records agree, and that the reader always advances.
fn walk(head: &BatchHeader, records: &[u8], time: i64) {
    let bounds = RecordRules {
        keyed: false,
        oldest: time,
        youngest: time.saturating_add(1000),
    };
    let checked = check_records(head, records, bounds);
    let mut rest = records;
    let mut taken = 0;
    let mut youngest = -1;
    while taken < head.record_count {
        let before = rest.len();
        let Ok(record) = take_record(&mut rest) else {
            break;
        };
        assert!(rest.len() < before, "a record of no bytes");
        youngest = youngest.max(head.base_timestamp.wrapping_add(record.time_delta));
        let headers = headers(record);
        if checked.is_ok() {
            assert_ne!(headers, Err(Malformed("a header has no name")));
        }
        taken += 1;
    }
    if let Ok(checked) = checked {
        assert_eq!((taken, rest.len()), (head.record_count, 0));
        assert_eq!(checked.youngest, youngest);
    }
}

fn headers(record: RawRecord) -> Result<usize, Malformed> {
    let mut count = 0;
    for header in record.headers {
        header?;
        count += 1;
    }
    Ok(count)
}

/// Checks that a verified batch stays valid at any base offset that a log can have.
fn placed(batch: &Bytes, head: &BatchHeader, base: i64, stamp: Option<Stamp>) {
    let base = base & (i64::MAX >> 1);
    let (stands, front, rest) = place(batch, base, 3, stamp);
    let whole = [&front[..], &rest[..]].concat();
    assert_eq!(verify(&whole), Ok(stands));
    assert_eq!((stands.base_offset, stands.size), (base, head.size));
    if stamp.is_none() {
        assert_eq!(whole[CRC_START..], batch[CRC_START..]);
    }
    let mut varint = BytesMut::new();
    put_varint(&mut varint, base);
    assert_eq!(crate::batch::get_varint(&mut &varint[..]).ok(), Some(base));
}
