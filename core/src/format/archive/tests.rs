//! Tests of the formats in the remote store. A restore reads what any earlier build has written, so their bytes are pinned.

use bytes::Bytes;

use super::*;
use crate::batch::{AbortedRange, BatchSpec, build_batch, parse_header};
use crate::ids::Uuid;
use crate::image::{ArchiveName, ConfigEntry, Fork, Pointer};

const KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQ/index/02020202020202020202020202020202/3/0000000000004-00000005/000000000006-0000000007-0000000000000008";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|it| format!("{it:02x}")).collect()
}

fn object(start: i64, end: i64) -> Entry {
    Entry {
        part: Part::of("k".into(), 1, b"table"),
        is_page: false,
        start,
        end,
        bytes: 100,
        last_epoch: 2,
        max_timestamp: 3,
        aged_from_ms: 4,
    }
}

fn index(start: i64, entries: Vec<Entry>) -> Index {
    let (key, value) = ("a".into(), "b".into());
    Index {
        topic: "t".into(),
        configs: vec![ConfigEntry { key, value }],
        partitions: 6,
        start,
        entries,
    }
}

/// An object of three batches with one record each, of which two fit into a chunk.
fn built() -> (Entry, Vec<Chunk>, Vec<Bytes>) {
    let mut builder = ObjectBuilder::new(0);
    for (offset, timestamp) in [(0, 20), (1, 10), (2, 15)] {
        let batch = build_batch(BatchSpec::plain(timestamp), &[(None, b"value")]);
        let mut header = parse_header(&batch).expect("a batch");
        header.base_offset = offset;
        builder.push(&header, &[batch], 2 * header.size as u64);
    }
    let aborted = AbortedRange {
        producer_id: 7,
        first_offset: 1,
        marker_offset: 9,
    };
    builder.finish("k".into(), &[aborted])
}

#[test]
fn the_bytes_of_version_1_stay() {
    let entries = vec![object(5, 9)];
    let encoded = [
        index(5, entries.clone()).encode(),
        Page { entries }.encode(),
        built().2.pop().expect("a table"),
    ];
    assert_eq!(
        encoded.map(|it| hex(&it)),
        [
            "534c4958010000000174000000010000000161000000016200000006000000000000000500000001000000016b000000000000000100000005c951bea70000000000000000050000000000000009000000000000006400000002000000000000000300000000000000044c08b978",
            "534c50470100000001000000016b000000000000000100000005c951bea700000000000000000500000000000000090000000000000064000000020000000000000003000000000000000455ebbced",
            "534c544201000000020000000000000002000000000000000000000092eefc36b8000000000000001400000000000000030000000000000092000000494c898a91000000000000000f000000010000000000000007000000000000000100000000000000097fe466be"
        ]
    );
}

#[test]
fn the_texts_of_a_key_and_a_pointer_stay() {
    let key = Key {
        archive: ArchiveName::new(Uuid([1; 16]), Uuid([2; 16])),
        folder: Folder::Index,
        partition: 3,
        fork: Fork {
            time_ms: 4,
            draw: 5,
        },
        name: Name {
            number: 6,
            leader_epoch: 7,
            draw: 8,
        },
    };
    assert_eq!((key.to_string(), Key::parse(KEY)), (KEY.into(), Some(key)));
    let text =
        format!("0000000000004-00000005 6 10 20 7 false 300 400 9 100 200 500 2 3 15 {KEY} 55 66");
    let pointer = Pointer::parse(&text).expect("a pointer");
    assert_eq!(
        (
            pointer.number,
            pointer.start,
            pointer.end,
            pointer.end_epoch,
            pointer.bytes
        ),
        (6, 10, 20, 7, 300)
    );
    assert_eq!(pointer.to_string(), text);
}

#[test]
fn a_key_that_no_broker_writes_is_not_taken_for_one() {
    for (own, other) in [
        ("index", "other"),
        ("/3/", "/03/"),
        ("0008", "0008#1"),
        ("AQEB", "x/AQEB"),
    ] {
        assert_eq!(Key::parse(&KEY.replacen(own, other, 1)), None, "{other}");
    }
}

#[test]
fn the_parts_of_an_object_cover_it() {
    let (entry, chunks, pieces) = built();
    let ends = Vec::from_iter(chunks.iter().map(|it| (it.end, it.max_timestamp)));
    assert_eq!(
        (ends, entry.end, entry.max_timestamp),
        (vec![(2, 20), (3, 15)], 3, 20)
    );
    let mut rest = Bytes::from(pieces.concat());
    for part in chunks.iter().map(|it| it.part("k")).chain([entry.part]) {
        assert_eq!(part.verify(&rest.split_to(part.len as usize)), Ok(()));
    }
    assert!(rest.is_empty());
}

#[test]
fn every_changed_or_missing_byte_of_an_index_is_noticed() {
    let intact = index(5, vec![object(5, 9)]);
    let bytes = intact.encode();
    assert_eq!(Index::decode(&bytes), Ok(intact));
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1;
        assert!(Index::decode(&changed.into()).is_err(), "byte {at}");
        assert!(Index::decode(&bytes.slice(..at)).is_err(), "{at} bytes");
    }
}

#[test]
fn an_index_has_each_offset_from_its_start_once() {
    for (start, second, is_valid) in [
        (5, 9, true),
        (8, 9, true),
        (5, 10, false),
        (5, 8, false),
        (4, 9, false),
        (9, 9, false),
    ] {
        let encoded = index(start, vec![object(5, 9), object(second, 12)]).encode();
        assert_eq!(
            Index::decode(&encoded).is_ok(),
            is_valid,
            "{start} {second}"
        );
    }
}

#[test]
fn a_later_version_is_not_called_damage() {
    let refusal = Index::decode(&sealed(b"SLIX\x02"));
    assert_eq!(refusal, Err(LATER_VERSION));
}
