//! The fuzz target for compressed batches, as the CPU jobs decompress them.

use bytes::{Bytes, BytesMut};

use super::Script;
use crate::batch::{BatchHeader, HEADER_LEN, RecordRules, check_records, parse_bare_header};
use crate::work::{WorkRequest, WorkResult, plain, run};

/// The limit on decompressed bytes.
const PLAIN_MAX: u64 = 1 << 20;
/// The batch attributes for lz4.
const LZ4: i16 = 3;

/// Decompresses the input with the codec that its first byte selects. The output must stay within the limit, and
/// validation must see the same records as a reader.
pub fn decompression(input: &[u8]) {
    let mut script = Script::new(input);
    let attributes = i16::from(script.byte() % 6);
    let count = script.number() as i32;
    let from = script.signed();
    let time = script.signed();
    let youngest = script.byte() % 2 == 1;
    let records = Bytes::copy_from_slice(script.all());
    let Some(head) = head(attributes, count) else {
        return;
    };
    let bounds = RecordRules::NONE;
    let unpacked = plain(attributes, &records, PLAIN_MAX).ok();
    if let Some(unpacked) = &unpacked {
        assert!(attributes == 0 || unpacked.len() as u64 <= PLAIN_MAX);
    }
    let told = run(&WorkRequest::CheckBatch {
        head,
        records: records.clone(),
        bounds,
        plain_max: PLAIN_MAX,
    });
    let seen = unpacked.and_then(|unpacked| check_records(&head, &unpacked, bounds).ok());
    match (&told, &seen) {
        (WorkResult::Checked(told), _) => assert_eq!(seen.as_ref(), Some(told), "one saw more"),
        // An lz4 frame without its end mark is refused, although all its records are readable.
        (_, Some(_)) => assert_eq!(attributes, LZ4, "{told:?} of good records"),
        _ => {}
    }
    let found = run(&WorkRequest::FindTimestamp {
        head,
        records,
        from,
        timestamp: time,
        youngest,
        plain_max: PLAIN_MAX,
    });
    match found {
        WorkResult::Record { offset, timestamp } => {
            assert!(offset >= from && timestamp >= time, "{found:?}");
        }
        WorkResult::Nothing | WorkResult::Unreadable | WorkResult::TooLarge => {}
        other => panic!("{other:?} is no answer to a search"),
    }
}

/// Builds the header of a batch of `count` records, or returns `None` if that header is invalid.
fn head(attributes: i16, count: i32) -> Option<BatchHeader> {
    let built =
        crate::batch::build_batch(crate::batch::BatchSpec::plain(1000), &[(None, &b"x"[..])]);
    let mut front = BytesMut::from(&built[..HEADER_LEN]);
    front[21..23].copy_from_slice(&attributes.to_be_bytes());
    front[23..27].copy_from_slice(&count.wrapping_sub(1).to_be_bytes());
    front[57..61].copy_from_slice(&count.to_be_bytes());
    parse_bare_header(&front).ok()
}
