//! Tests what the simulator cannot produce: foreign bytes, comparisons beyond their memory, and the rate.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use seedlog_core::api::*;
use seedlog_core::batch::*;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::planted::Knobs;
use seedlog_core::time::Instant;
use seedlog_core::work::{compress, plain};

use super::batches::Batches;
use super::*;
use crate::records::{self, Record};

const CODECS: Codecs = Codecs {
    decompress: |attributes, records| plain(attributes, records, 1 << 20).ok(),
    compress: |codec, records| compress(codec, &Compression::DEFAULT, records).ok(),
};

fn record(offset: i64, key: u8, value: Option<u8>) -> Record {
    Record {
        offset,
        timestamp: 1_000 - offset,
        key: Some(vec![key].into()),
        value: value.map(|it| vec![it].into()),
        headers: vec![("h".into(), None)],
    }
}

/// Builds a producer's batch of consecutive records.
fn batch(records: &[Record], codec: i16) -> Bytes {
    let built = records::build(records, Some((7, 0, 0)));
    let mut batch = BytesMut::from(&built[..HEADER_LEN]);
    batch[..8].copy_from_slice(&records[0].offset.to_be_bytes());
    batch[21..23].copy_from_slice(&(codec | ATTRIBUTE_TRANSACTIONAL).to_be_bytes());
    batch.extend((CODECS.compress)(codec, &built[HEADER_LEN..]).expect("a codec"));
    complete(&mut batch);
    batch.freeze()
}

fn fetched(records: Vec<Bytes>, end: i64) -> PartitionFetched {
    PartitionFetched {
        high_watermark: end,
        last_stable_offset: end,
        records,
        ..PartitionFetched::default()
    }
}

/// Returns the copies of the batches in `bytes`, from offset `from` on.
fn copies(bytes: Bytes, from: i64) -> Result<Vec<Bytes>, Unreadable> {
    let response = fetched(vec![bytes], i64::MAX);
    let mut batches = Batches::new(&response, from, CODECS, &Knobs::default());
    let mut all = Vec::new();
    while let Some(batch) = batches.next()? {
        let (copy, count) = batch.copy(from, CODECS)?;
        all.extend((count > 0).then_some(copy));
    }
    Ok(all)
}

/// Reads a batch as a consumer does.
fn records_in(batch: &Bytes) -> Vec<Record> {
    let header = verify(batch).expect("an intact batch");
    assert!(header.producer_id == -1 && !header.is_transactional());
    let plain = (CODECS.decompress)(header.attributes, &batch.slice(HEADER_LEN..));
    let (plain, mut all) = (plain.expect("compressed records"), Vec::new());
    let read = records::each(&header, &plain, |it| {
        all.push(it.into_record(&plain));
        Ok(())
    });
    read.map(|()| all).expect("well-formed records")
}

#[test]
fn a_batch_keeps_its_bytes_unless_the_copy_ends_within_it() {
    let all = Vec::from_iter((10..14).map(|it| record(it, 1, Some(2))));
    for codec in 0..=4 {
        let original = batch(&all, codec);
        for (from, skipped) in [(3, 0), (10, 0), (12, 2)] {
            let [copy] = &copies(original.clone(), from).expect("readable")[..] else {
                panic!("not one batch");
            };
            assert_eq!(records_in(copy), all[skipped..]);
            assert_eq!(copy[HEADER_LEN..] == original[HEADER_LEN..], skipped == 0);
            let header = verify(copy).expect("intact");
            assert_eq!(header.max_timestamp, all[skipped].timestamp);
        }
    }
}

#[test]
fn an_old_message_format_is_named_and_a_cut_response_is_no_error() {
    let whole = batch(&[record(4, 1, None)], 0);
    assert_eq!(copies(whole.slice(..whole.len() - 1), 4), Ok(Vec::new()));
    // A message of format 1 may be shorter than a batch's header.
    let mut old = whole[..34].to_vec();
    old[16] = 1;
    let refusal = copies(old.into(), 4).expect_err("unreadable");
    assert!(refusal.why.contains("before 0.11"), "{refusal}");
}

/// The records of one side, by offset. Each is a key and a value.
type Log = BTreeMap<i64, (u8, Option<u8>)>;

fn compare(logs: [&Log; 2], end: i64, compacts: bool, keys_max: usize) -> Option<Difference> {
    let mut comparison = Comparison::new(0..end, compacts, keys_max);
    while let Some((side, from)) = comparison.next_fetch() {
        let log = logs[side as usize];
        let stable = log.keys().last().map_or(0, |it| it + 1).max(end);
        let next = log.range(from..).take(3);
        let mut some = Vec::from_iter(next.map(|(at, it)| batch(&[record(*at, it.0, it.1)], 0)));
        if some.is_empty() && from < stable {
            let marker = Marker::default().to_batch(0, None);
            some.push([&(stable - 1).to_be_bytes(), &marker[8..]].concat().into());
        }
        assert_eq!(comparison.take(&fetched(some, stable), CODECS), Ok(true));
    }
    comparison.difference()
}

/// Removes the records below `end` that a later one replaces, and then the tombstones below `horizon`.
fn compacted(log: &Log, end: i64, horizon: i64) -> Log {
    let mut kept = log.clone();
    kept.retain(|offset, (key, value)| {
        let is_replaced = *offset < end && log.range(offset + 1..).any(|(_, it)| it.0 == *key);
        !(is_replaced || (value.is_none() && *offset < horizon.min(end)))
    });
    kept
}

fn any_log() -> impl Strategy<Value = Log> {
    prop::collection::btree_map(0..40i64, (0..8u8, prop::option::of(0..3u8)), 1..30)
}

proptest! {
    #[test]
    fn whatever_the_mirror_accepts_a_consumer_can_read(
        codec in 0..=4i16,
        from in 0..4i64,
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let all = Vec::from_iter((0..3).map(|it| record(it, 1, Some(2))));
        let mut bytes = BytesMut::from(&batch(&all, codec)[..]);
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }
        complete(&mut bytes);
        for copy in copies(bytes.freeze(), from).unwrap_or_default() {
            let (header, records) = (verify(&copy).expect("intact"), records_in(&copy));
            let offsets = from.max(header.base_offset)..header.next_offset();
            prop_assert!(records.iter().all(|it| offsets.contains(&it.offset)));
            prop_assert!(records.is_sorted_by(|one, next| one.offset < next.offset));
        }
    }

    #[test]
    fn no_progress_of_compaction_on_either_side_is_a_difference(
        log in any_log(),
        (end, ends, horizons) in (0..41i64, [0..41i64, 0..41], [0..41i64, 0..41]),
        keys_max in 1..10usize,
    ) {
        let copied = Log::from_iter(log.range(..end).map(|(at, it)| (*at, *it)));
        let source = compacted(&log, ends[0], horizons[0].min(end));
        let target = compacted(&copied, ends[1], horizons[1]);
        prop_assert_eq!(compare([&source, &target], end, true, keys_max), None);
    }

    #[test]
    fn a_value_that_has_outlived_its_tombstone_is_found_with_any_memory(
        mut target in any_log(),
        offset in 0..40i64,
        keys_max in 1..10usize,
    ) {
        target.insert(offset, (9, Some(0)));
        let mut source = target.clone();
        source.remove(&offset);
        let found = |compacts| compare([&source, &target], 40, compacts, keys_max);
        prop_assert_eq!(found(true), Some(Difference::LastValue(Side::Target, offset)));
        prop_assert_eq!(found(false), Some(Difference::Only(Side::Target, offset)));
        source.insert(offset, (9, Some(1)));
        prop_assert_eq!(compare([&source, &target], 40, true, keys_max), Some(Difference::Record(offset)));
    }
}

/// The topic of both sides.
fn topic() -> TopicRef {
    TopicRef {
        name: "t".into(),
        id: Uuid([1; 16]),
    }
}

fn copier(partitions: u32, partition_bytes: usize, bytes_per_second: Option<u64>) -> Copier {
    let limits = Limits {
        partition_bytes,
        request_bytes: 1 << 20,
        bytes_per_second,
        shorter_ms: 10_000,
    };
    let mut copier = Copier::new(limits, CODECS, Knobs::default());
    copier.set_topics([MirroredTopic {
        source: topic(),
        target: topic(),
        partitions,
        compacts: false,
    }]);
    copier
}

fn metadata(partitions: i32, leader: NodeId) -> Response {
    let partitions = (0..partitions).map(|index| PartitionMetadata {
        index,
        leader,
        ..Default::default()
    });
    Response::Metadata(MetadataResponse {
        topics: vec![TopicMetadata {
            name: Some(topic().name),
            id: topic().id,
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn end_at(offset: i64) -> Response {
    let found = PartitionOffset {
        offset,
        ..Default::default()
    };
    Response::ListOffsets(ListOffsetsResponse {
        topics: vec![PerTopic::new(topic(), vec![found])],
    })
}

/// Answers as two clusters would whose source has endless batches, and whose copy is empty. Appends get no response.
fn respond(channel: Channel, request: Request) -> Option<Response> {
    Some(match request {
        Request::Metadata(_) => metadata(1, NodeId(1)),
        Request::ListOffsets(_) => end_at([1 << 40, 0][channel.side as usize]),
        Request::Fetch(it) => {
            let mut large = record(it.topics[0].partitions[0].fetch_offset, 0, None);
            large.value = Some(vec![0; 900].into());
            let records = fetched(vec![batch(&[large], 0)], 1 << 40);
            Response::Fetch(FetchResponse {
                topics: vec![PerTopic::new(topic(), vec![records])],
                ..Default::default()
            })
        }
        _ => return None,
    })
}

/// Returns how many batches of about 1 kB the copier fetches in ten seconds.
fn fetches(partition_bytes: usize, bytes_per_second: Option<u64>) -> usize {
    let mut copier = copier(1, partition_bytes, bytes_per_second);
    let mut count = 0;
    for now in (0..1_000).map(|it| Instant(0).plus_millis(10 * it)) {
        for (channel, request) in copier.poll(now) {
            count += usize::from(matches!(request, Request::Fetch(_)));
            if let Some(response) = respond(channel, request) {
                copier.receive(now, channel, Ok(response));
            }
        }
    }
    count
}

#[test]
fn a_rate_and_a_stalled_target_bound_the_fetches() {
    assert!(fetches(1 << 20, None) > 900);
    assert!((95..=106).contains(&fetches(1 << 20, Some(10_000))));
    assert_eq!(fetches(10_000, None), 11);
}

/// Answers for both sides of a complete copy, as a broker does that has room for one partition's records in a Fetch.
fn respond_sparingly(request: Request, partitions: i32) -> Response {
    match request {
        Request::ListOffsets(it) => {
            let found = |query: &PartitionOffsetQuery| PartitionOffset {
                index: query.index,
                offset: 1,
                ..Default::default()
            };
            Response::ListOffsets(ListOffsetsResponse {
                topics: vec![PerTopic::new(
                    topic(),
                    it.topics[0].partitions.iter().map(found).collect(),
                )],
            })
        }
        Request::Fetch(it) => {
            let mut room = Some(batch(&[record(0, 1, None)], 0));
            let each = it.topics[0].partitions.iter().map(|it| PartitionFetched {
                index: it.index,
                ..fetched(Vec::from_iter(room.take_if(|_| it.fetch_offset == 0)), 1)
            });
            Response::Fetch(FetchResponse {
                topics: vec![PerTopic::new(topic(), each.collect())],
                ..Default::default()
            })
        }
        _ => metadata(partitions, NodeId(1)),
    }
}

#[test]
fn neither_a_full_response_nor_a_quota_restarts_a_comparison() {
    let (mut copier, now) = (copier(20, 1 << 20, None), Instant(0));
    for turn in 0..200 {
        for (channel, request) in copier.poll(now) {
            let response = match request {
                Request::Fetch(_) if turn % 3 == 0 => Response::Fetch(FetchResponse {
                    throttle_time_ms: 1,
                    ..Default::default()
                }),
                request => respond_sparingly(request, 20),
            };
            copier.receive(now, channel, Ok(response));
        }
    }
    let ends = copier.progress(topic().id).map(|it| it.end);
    assert_eq!(Vec::from_iter(ends), [Some(1); 20]);
}

/// Runs a minute in which the source ends below its copy, and has this leader in each second.
fn stop_of_shorter(leader_at: fn(u64) -> i32) -> Option<Stop> {
    let mut copier = copier(1, 1 << 20, None);
    for ms in (0..60_000).step_by(10) {
        let now = Instant(0).plus_millis(ms);
        for (channel, request) in copier.poll(now) {
            let response = match request {
                Request::Metadata(_) => metadata(1, NodeId(leader_at(ms / 1_000))),
                _ => end_at([5, 9][channel.side as usize]),
            };
            copier.receive(now, channel, Ok(response));
        }
    }
    copier.stop_of(topic().id).cloned()
}

#[test]
fn only_a_leader_that_stays_proves_a_source_shorter() {
    assert_eq!(stop_of_shorter(|_| 1), Some(Stop::Shorter(0, 5)));
    assert_eq!(stop_of_shorter(|second| second as i32 / 7 % 2), None);
}
