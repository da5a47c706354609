//! Tests what a consumer reads from a compacted topic.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::*;
use seedlog_core::contract::Input;
use seedlog_core::disk::DiskRequest;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, fetch_of};
use super::configs::set;
use crate::driver::assert_finds;

/// Returns the base offset and the record count of the first batch that a fetch at `from` gets.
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
    // Each batch fills a segment and is its producer's last, so compaction keeps its header.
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
    // Records in the active segment supersede nothing.
    for _ in 0..2 {
        let firsts = [0, 3, 4, 5].map(|from| first_batch(&mut broker, from));
        assert_eq!(firsts, [(4, 1), (4, 1), (4, 1), (5, 1)]);
        broker.restart();
    }
}

/// Fetches up to `end` as a consumer would. Returns the base offset and record count of each batch, by response.
fn all_answers(broker: &mut Broker, end: i64) -> Vec<Vec<(i64, i32)>> {
    let mut answers = Vec::new();
    let mut next = 0;
    while next < end {
        let told = ask!(broker, Fetch, fetch_of("t", &[(0, next)]));
        let records = told.topics[0].partitions[0].records.concat();
        assert!(!records.is_empty(), "nothing at {next}");
        let mut rest = &records[..];
        let mut batches = Vec::new();
        while let Ok(head) = parse_header(rest) {
            batches.push((head.base_offset, head.record_count));
            (rest, next) = (&rest[head.size..], head.next_offset());
        }
        answers.push(batches);
    }
    answers
}

#[test]
fn no_answer_begins_with_an_empty_batch_or_has_two_in_a_row() {
    let limits = Limits {
        rows_per_page: 4,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1000"),
        ("internal.segment.bytes", "8000"),
    ];
    broker.create("t", 1, &configs);
    // Each batch is its producer's last, so its header is kept: between records, for many pages, and at segment ends.
    let kept = [1, 4, 7, 90, 130, 249];
    for offset in 0..250 {
        let spec = BatchSpec {
            producer_id: offset,
            producer_epoch: 0,
            base_sequence: 0,
            ..BatchSpec::plain(1_700_000_000_000)
        };
        let key = if kept.contains(&offset) { offset } else { 249 };
        let batch = build_batch(spec, &[(Some(&[key as u8]), b"v")]);
        assert_eq!(broker.produce("t", 0, &batch).error, ErrorCode::None);
    }
    broker.pass(120_000);
    for _ in 0..2 {
        let answers = all_answers(&mut broker, 250);
        for batches in &answers {
            let is_apart = batches.windows(2).all(|it| it[0].1 + it[1].1 > 0);
            assert!(batches[0].1 > 0 && is_apart, "{answers:?}");
        }
        let with_records = answers.concat().into_iter().filter(|it| it.1 > 0);
        assert_eq!(Vec::from_iter(with_records.map(|it| it.0)), kept);
        broker.restart();
    }
}

#[test]
fn the_last_batch_of_a_log_leads_a_consumer_to_the_end_though_it_is_empty() {
    let mut broker = cramped(&[batch_of(b"k", Some(b"v")), batch_of(b"l", None)]);
    broker.pass(600_000);
    assert_eq!(all_answers(&mut broker, 2).concat(), [(0, 1), (1, 0)]);
}

/// Starts a broker whose compaction passes hold eight keys and read one batch at a time. Its topic `t` has these
/// batches, is compacted at the cleaner's next check, and keeps tombstones for five minutes.
fn cramped(batches: &[Bytes]) -> Broker {
    let limits = Limits {
        key_bytes: 128,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1000"),
        ("delete.retention.ms", "300000"),
    ];
    broker.create("t", 1, &configs);
    for batch in batches {
        assert_eq!(broker.produce("t", 0, batch).error, ErrorCode::None);
    }
    broker
}

/// Builds a batch with one record for each byte of `keys`. A `value` of `None` makes them tombstones.
fn batch_of(keys: &[u8], value: Option<&[u8]>) -> Bytes {
    let records = Vec::from_iter(keys.chunks(1).map(|key| (Some(key), value)));
    build_nullable(BatchSpec::plain(1_700_000_000_000), &records)
}

#[test]
fn every_replaced_record_goes_where_keys_take_several_passes() {
    let keys = Vec::from_iter(0..20);
    let mut broker = cramped(&[batch_of(&keys, Some(b"old")), batch_of(&keys, Some(b"new"))]);
    broker.pass(120_000);
    assert_eq!(first_batch(&mut broker, 0), (20, 20));
}

#[test]
fn a_tombstone_stays_for_its_time_whatever_horizon_its_producer_has_set() {
    let batch = batch_of(b"k", None);
    let head = BatchHeader {
        attributes: ATTRIBUTE_DELETE_HORIZON,
        ..parse_header(&batch).expect("a batch")
    };
    let marked = with_records(&batch, &head, &batch[HEADER_LEN..]);
    let mut broker = cramped(&[
        batch_of(b"k", Some(b"v")),
        marked,
        batch_of(b"l", Some(b"v")),
    ]);
    broker.pass(120_000);
    assert_eq!(first_batch(&mut broker, 0), (1, 1));
}

#[test]
fn a_tombstone_goes_in_its_time_also_from_the_front_of_a_long_segment() {
    let mut broker = cramped(&[batch_of(b"k", None), batch_of(b"l", Some(&[7; 200]))]);
    broker.pass(120_000);
    assert_eq!(first_batch(&mut broker, 0), (0, 1));
    broker.pass(360_000);
    assert_eq!(first_batch(&mut broker, 0), (1, 1));
}

#[test]
fn the_last_reader_of_a_value_has_its_tombstones_whole_time_however_slow_the_swap() {
    let mut broker = cramped(&[
        batch_of(b"k", Some(b"v")),
        batch_of(b"k", None),
        batch_of(b"l", Some(b"v")),
    ]);
    broker.with_stalled(
        |request| matches!(request, DiskRequest::Write { file, .. } if file.ends_with(".1.log")),
        |broker| {
            broker.pass(240_000);
            assert_eq!(first_batch(broker, 0), (0, 1));
        },
    );
    broker.pass(299_000);
    assert_eq!(first_batch(&mut broker, 0), (1, 1));
    broker.pass(120_000);
    assert_eq!(first_batch(&mut broker, 0), (2, 1));
}

/// The old index page has positions in the old file. In the new file they would make intact batches look damaged.
#[test]
fn a_fetch_succeeds_if_compaction_replaces_the_segment_during_its_index_read() {
    assert_finds(Bug::KeepIndexOfReplacedSegment, || {
        // The log has more index pages than its cache holds, so the first one must be read from the disk.
        let limits = Limits {
            rows_per_page: 4,
            ..Limits::DEFAULT
        };
        let mut broker = Broker::with(&[], limits);
        broker.create(
            "t",
            1,
            &[("segment.ms", "2000"), ("max.compaction.lag.ms", "1000")],
        );
        // Each odd offset replaces the record before it.
        for offset in 0..100 {
            let batch = batch_of(&[offset / 2], Some(b"v"));
            assert_eq!(broker.produce("t", 0, &batch).error, ErrorCode::None);
        }
        broker.pass(10_000);

        // The disk reads the index page now, but the shard gets the result only after the compaction.
        broker.stall_disk(
            |it| matches!(it, DiskRequest::Read { file, .. } if file.ends_with(".seal")),
        );
        let fetch = broker.send(1, Request::Fetch(fetch_of("t", &[(0, 0)])));
        let (shard, read) = broker.held_disk_ops.pop().expect("an index read");
        let result = broker.disk.run(read.request);
        broker.resume_disk();
        set(
            &mut broker,
            (RESOURCE_TOPIC, "t"),
            "cleanup.policy",
            "compact",
        );
        let is_compacted = (0..120).any(|_| {
            broker.pass(1_000);
            first_batch(&mut broker, 50) == (51, 1)
        });
        assert!(is_compacted && !broker.is_answered(fetch));
        broker.inputs.push_back((
            shard,
            Input::Disk {
                op: read.op,
                result,
            },
        ));

        let Response::Fetch(response) = broker.wait(fetch) else {
            panic!("not a Fetch response");
        };
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error, ErrorCode::None);
        let first = parse_header(&partition.records.concat()).expect("a batch");
        assert_eq!(first.base_offset, 1);
    });
}

#[test]
fn the_output_of_an_interrupted_pass_goes_although_no_pass_is_due() {
    let mut broker = cramped(&[batch_of(b"k", Some(b"old")), batch_of(b"k", Some(b"new"))]);
    broker.pass(120_000);
    let mut files = broker.disk.files.keys();
    let segment = files.find(|it| it.starts_with("topics/t-0")).unwrap();
    let dir = segment.rsplit_once('/').unwrap().0;
    let orphan = format!("{dir}/00000000000000000000.99.log");
    broker.disk.files.insert(orphan.clone(), vec![7; 100]);
    broker.disk.durable.insert(orphan.clone(), vec![7; 100]);
    broker.restart();
    broker.pass(600_000);
    assert!(broker.disk.files.keys().all(|it| !it.starts_with(&orphan)));
}
