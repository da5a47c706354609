//! What a consumer reads of a compacted topic.

use seedlog_core::api::*;
use seedlog_core::batch::{build_batch, parse_header, BatchSpec};
use seedlog_core::error_code::ErrorCode;

use super::broker::{ask, fetch_of, Broker};

/// The offset and the count of records of the first batch that a fetch from here gets.
fn first_batch(broker: &mut Broker, from: i64) -> (i64, i32) {
    let told = ask!(broker, Fetch, fetch_of("t", &[(0, from)]));
    let records = told.topics[0].partitions[0].records.concat();
    let head = parse_header(&records).expect("a batch");
    (head.base_offset, head.record_count)
}

#[test]
fn a_fetch_begins_behind_segments_that_hold_only_emptied_batches() {
    let mut broker = Broker::start();
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "1024"),
    ];
    broker.create("t", 1, &configs);
    // Each batch fills a segment and is its producer's last, so that its head stays.
    for producer_id in 0..6 {
        let spec = BatchSpec {
            timestamp: 1_700_000_000_000,
            producer_id,
            producer_epoch: 0,
            base_sequence: 0,
        };
        let batch = build_batch(spec, &[(Some(b"k"), &[7; 930])]);
        assert_eq!(broker.produce("t", 0, &batch).error, ErrorCode::None);
    }
    assert_eq!(first_batch(&mut broker, 0), (0, 1));
    broker.pass(120_000);
    // The open segment replaces nothing.
    for _ in 0..2 {
        let firsts = [0, 3, 4, 5].map(|from| first_batch(&mut broker, from));
        assert_eq!(firsts, [(4, 1), (4, 1), (4, 1), (5, 1)]);
        broker.restart();
    }
}
