//! Tests mirror topics: their mark, the mirror's append, and what they refuse.

use bytes::{Bytes, BytesMut};
use seedlog_core::api::*;
use seedlog_core::batch::*;
use seedlog_core::error_code::ErrorCode::{
    self, CorruptMessage, InvalidConfig, InvalidRecord, OffsetOutOfRange, PolicyViolation,
    UnknownTopicId,
};
use seedlog_core::ids::Uuid;
use seedlog_core::image::{FEATURE, MIRROR_MEMBER_ID, MIRROR_SINCE, MIRROR_SOURCE};
use seedlog_core::limits::Limits;

use super::broker::{Broker, ask, fetch_of, named};
use super::configs::{Resource, alter};
use super::transaction_topic::update;
use super::transactional::{self, Producer};

const MARK: (&str, &str) = (MIRROR_SOURCE, "kafka/AQEBAQEBAQEBAQEBAQEBAQ");
const TOPIC: Resource = (RESOURCE_TOPIC, "t");
const COMPACTED: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("internal.segment.bytes", "1024"),
];

/// A broker with the mirror topic `t`.
struct Mirror {
    broker: Broker,
    topic: Uuid,
}

/// A batch of one record at this offset. Its timestamp is its offset.
fn batch(offset: i64, key: &[u8], bytes: usize) -> Bytes {
    let built = build_batch(BatchSpec::plain(offset), &[(Some(key), &vec![7; bytes])]);
    changed(&built, 0, &offset.to_be_bytes())
}

/// Overwrites bytes of a batch, and corrects its CRC.
fn changed(batch: &Bytes, at: usize, bytes: &[u8]) -> Bytes {
    let mut batch = BytesMut::from(&batch[..]);
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    complete(&mut batch);
    batch.freeze()
}

impl Mirror {
    fn with(configs: &[(&str, &str)]) -> Mirror {
        let mut broker = Broker::start();
        let topic = broker.create("t", 1, &[&[MARK], configs].concat());
        Mirror { broker, topic }
    }

    fn append(&mut self, expected_end: i64, end: i64, batches: &[Bytes]) -> Result<i64, ErrorCode> {
        let append = MirrorAppend {
            topic: self.topic,
            expected_end,
            end,
        };
        let records = [&[append.to_batch()], batches].concat().concat();
        match self.broker.produce("t", 0, &records.into()) {
            it if it.error == ErrorCode::None => Ok(it.base_offset),
            it => Err(it.error),
        }
    }

    /// Reads the log as a consumer would.
    fn headers(&mut self) -> Vec<BatchHeader> {
        let mut all = Vec::<BatchHeader>::new();
        loop {
            let next = all.last().map_or(0, BatchHeader::next_offset);
            let fetched = ask!(self.broker, Fetch, fetch_of("t", &[(0, next)]));
            let fetched = &fetched.topics[0].partitions[0];
            let records = fetched.records.concat();
            assert_eq!(fetched.error, ErrorCode::None);
            assert_eq!(records.is_empty(), next == fetched.high_watermark);
            let mut rest = &records[..];
            while let Ok(header) = verify(rest) {
                all.push(header);
                rest = &rest[header.size..];
            }
            if records.is_empty() {
                return all;
            }
        }
    }

    fn offsets(&mut self) -> Vec<i64> {
        Vec::from_iter(self.headers().iter().map(|it| it.base_offset))
    }

    fn offset_at(&mut self, timestamp: i64) -> Result<i64, ErrorCode> {
        let query = PartitionOffsetQuery {
            timestamp,
            ..Default::default()
        };
        let request = ListOffsetsRequest {
            topics: vec![PerTopic::new(named("t"), vec![query])],
            timeout_ms: 10_000,
            ..Default::default()
        };
        match &ask!(self.broker, ListOffsets, request).topics[0].partitions[0] {
            it if it.error == ErrorCode::None => Ok(it.offset),
            it => Err(it.error),
        }
    }

    fn promote(&mut self) {
        let deletion = [(OPERATION_DELETE, MIRROR_SOURCE, "")];
        assert_eq!(alter(&mut self.broker, TOPIC, &deletion), ErrorCode::None);
    }

    /// Whether DescribeConfigs shows the mark when it is asked for these keys.
    fn shows_mark(&mut self, keys: Option<Vec<String>>) -> bool {
        let query = ConfigQuery {
            resource_type: RESOURCE_TOPIC,
            resource_name: "t".into(),
            keys,
        };
        let request = DescribeConfigsRequest {
            resources: vec![query],
            ..Default::default()
        };
        let described = ask!(self.broker, DescribeConfigs, request);
        let configs = &described.results[0].configs;
        configs.iter().any(|it| it.value.as_deref() == Some(MARK.1))
    }

    fn commit_as(&mut self, member_id: &str) -> ErrorCode {
        let request = FindCoordinatorRequest {
            keys: vec!["g".into()],
            ..Default::default()
        };
        ask!(self.broker, FindCoordinator, request);
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            member_id: member_id.into(),
            topics: vec![TopicCommit {
                topic: named("t"),
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        };
        ask!(self.broker, OffsetCommit, request).topics[0].partitions[0].error
    }
}

#[test]
fn batches_keep_their_offsets_and_times_through_a_power_cut() {
    let mut mirror = Mirror::with(&[
        ("message.timestamp.type", "LogAppendTime"),
        ("compression.type", "zstd"),
        ("max.message.bytes", "100"),
    ]);
    let sent = [batch(3, b"a", 500), batch(9, b"b", 1)];
    assert_eq!(mirror.append(0, 10, &sent), Ok(10));
    mirror.broker.restart();
    let seen = |it: &BatchHeader| (it.base_offset, it.max_timestamp, it.attributes, it.size);
    assert_eq!(
        Vec::from_iter(mirror.headers().iter().map(seen)),
        [(3, 3, 0, sent[0].len()), (9, 9, 0, sent[1].len())]
    );
    assert_eq!(mirror.offset_at(4), Ok(9));
}

#[test]
fn a_repeated_append_and_one_for_another_topic_change_nothing() {
    let mut mirror = Mirror::with(&[]);
    let sent = [batch(0, b"a", 1)];
    assert_eq!(mirror.append(0, 1, &sent), Ok(1));
    assert_eq!(mirror.append(0, 1, &sent), Err(OffsetOutOfRange));
    assert_eq!(mirror.append(2, 3, &[]), Err(OffsetOutOfRange));
    mirror.topic = Uuid([9; 16]);
    assert_eq!(mirror.append(1, 2, &[]), Err(UnknownTopicId));
    assert_eq!(mirror.offsets(), [0]);
}

#[test]
fn only_a_gap_at_the_end_gets_a_marker() {
    let mut mirror = Mirror::with(&[]);
    assert_eq!(mirror.append(0, 8, &[batch(2, b"a", 1)]), Ok(8));
    assert_eq!(mirror.append(8, 8, &[]), Ok(8));
    let headers = mirror.headers();
    let seen = headers.iter().map(|it| (it.base_offset, it.is_control()));
    assert_eq!(Vec::from_iter(seen), [(2, false), (7, true)]);
}

#[test]
fn an_append_with_one_bad_header_is_refused_whole() {
    let mut mirror = Mirror::with(&[]);
    let (first, second) = (batch(1, b"a", 1), batch(2, b"a", 1));
    let bad = [
        batch(1, b"not above the first", 1),
        batch(5, b"beyond the end", 1),
        changed(&second, 21, &ATTRIBUTE_CONTROL.to_be_bytes()),
        changed(&second, 21, &ATTRIBUTE_TRANSACTIONAL.to_be_bytes()),
        changed(&second, 21, &5i16.to_be_bytes()),
        changed(&second, 43, &7i64.to_be_bytes()),
        changed(&second, 57, &0i32.to_be_bytes()),
        changed(&second, 57, &2i32.to_be_bytes()),
        changed(&second.slice(..HEADER_LEN), 0, &[]),
        second.slice(..second.len() - 1),
        [&second[..second.len() - 1], &[1]].concat().into(),
    ];
    for (nth, bad) in bad.into_iter().enumerate() {
        let refusal = mirror.append(0, 5, &[first.clone(), bad]);
        let is_refused = matches!(refusal, Err(InvalidRecord | CorruptMessage));
        assert!(is_refused, "{nth}: {refusal:?}");
    }
    assert_eq!(mirror.append(0, i64::MAX, &[]), Err(InvalidRecord));
    assert_eq!(mirror.append(0, 3, &[first, second]), Ok(3));
}

#[test]
fn a_long_append_is_taken_in_part_and_tells_its_end() {
    let mut mirror = Mirror::with(&[]);
    let all = Vec::from_iter((0..5_000).map(|it| batch(2 * it, b"", 0)));
    let mut end = 0;
    while end < 10_000 {
        let reached = mirror.append(end, 10_000, &all[(end as usize).div_ceil(2)..]);
        assert!(reached.is_ok_and(|it| it > end && (end > 0 || it < 10_000)));
        end = reached.unwrap_or(0);
    }
    let wanted = (0..5_000).map(|it| 2 * it).chain([9_999]);
    assert_eq!(mirror.offsets(), Vec::from_iter(wanted));
}

#[test]
fn compaction_and_lookups_cross_gaps_beyond_32_bits() {
    let mut mirror = Mirror::with(&COMPACTED);
    let keys: [&[u8]; 7] = [b"a", b"b", b"a", b"c", b"b", b"d", b"e"];
    let offset = |nth: i64| (nth << 33) + nth;
    let all = (0..).zip(keys).map(|(nth, key)| {
        let bytes = if nth < 5 { 100 } else { 900 };
        batch(offset(nth), key, bytes)
    });
    let end = offset(6) + 1;
    assert_eq!(mirror.append(0, end, &Vec::from_iter(all)), Ok(end));
    mirror.broker.pass(120_000);
    for _ in 0..2 {
        assert_eq!(mirror.offsets(), [2, 3, 4, 5, 6].map(offset));
        assert_eq!(mirror.offset_at(offset(3) + 1), Ok(offset(4)));
        mirror.broker.restart();
    }
}

#[test]
fn a_compacted_copy_follows_its_sources_start_until_the_promotion() {
    let mut mirror = Mirror::with(&COMPACTED);
    assert_eq!(mirror.append(0, 9, &[batch(1, b"a", 1)]), Ok(9));
    let trim = |mirror: &mut Mirror, offset| {
        let request = DeleteRecordsRequest {
            topics: vec![PerTopic::new(
                named("t"),
                vec![NewLogStart { index: 0, offset }],
            )],
            timeout_ms: 10_000,
        };
        ask!(mirror.broker, DeleteRecords, request).topics[0].partitions[0].error
    };
    assert_eq!(trim(&mut mirror, 5), ErrorCode::None);
    mirror.promote();
    mirror.broker.restart();
    assert_eq!(trim(&mut mirror, 6), PolicyViolation);
    assert_eq!(mirror.offset_at(-2), Ok(5));
}

#[test]
fn malformed_records_under_a_valid_crc_halt_nothing() {
    let second = batch(1, b"a", 900);
    // Its record begins with a length of two bytes, the attributes, the timestamp and the offset.
    let malformed = [
        changed(&second, HEADER_LEN, &[0xff; 12]),
        changed(&second, HEADER_LEN + 4, &[0x7e]),
        changed(&second, HEADER_LEN + 4, &[0x7f]),
        changed(&second, 21, &4i16.to_be_bytes()),
    ];
    for bad in malformed {
        let mut mirror = Mirror::with(&COMPACTED);
        let all = [
            batch(0, b"a", 900),
            bad,
            batch(2, b"b", 900),
            batch(3, b"c", 900),
        ];
        assert_eq!(mirror.append(0, 4, &all), Ok(4));
        assert!(mirror.offset_at(1).is_err());
        mirror.broker.pass(120_000);
        mirror.broker.restart();
        // A pass that cannot read a batch removes nothing.
        assert_eq!(mirror.offsets(), [0, 1, 2, 3]);
        assert_eq!(mirror.offset_at(2), Ok(2));
    }
}

#[test]
fn the_promotion_turns_the_mirror_away_and_lets_producers_in() {
    let mut mirror = Mirror::with(&[]);
    let plain = mirror.broker.batch(&[None], b"own");
    assert_eq!(mirror.append(0, 5, &[]), Ok(5));
    let refused = mirror.broker.produce("t", 0, &plain);
    assert_eq!(refused.error, PolicyViolation);
    assert!(
        refused
            .error_message
            .is_some_and(|it| it.contains("mirror promote"))
    );
    assert_eq!(mirror.commit_as(MIRROR_MEMBER_ID), ErrorCode::None);
    assert_eq!(mirror.commit_as(""), ErrorCode::None);
    mirror.promote();
    for end in [5, 6] {
        assert_eq!(mirror.append(end, 9, &[]), Err(PolicyViolation));
        assert_eq!(mirror.commit_as(MIRROR_MEMBER_ID), PolicyViolation);
        assert_eq!(mirror.broker.produce("t", 0, &plain).base_offset, end);
        mirror.broker.restart();
    }
}

#[test]
fn no_transaction_writes_to_a_mirror_topic() {
    for is_v2 in [false, true] {
        let mut broker = transactional::broker_within(&[], Limits::DEFAULT);
        broker.remove("t");
        let topic = broker.create("t", 1, &[MARK]);
        let mut producer = Producer::start(&mut broker, "x", is_v2);
        assert_eq!(producer.add(&mut broker, &[0]), [PolicyViolation]);
        assert_eq!(producer.produce(&mut broker, 0), Err(PolicyViolation));
        producer.end(&mut broker, false);
        broker.pass(30_000);
        assert_eq!(Mirror { broker, topic }.offsets(), []);
    }
}

#[test]
fn no_tool_copies_or_deletes_the_mark_by_accident() {
    let mut mirror = Mirror::with(&[]);
    let by_name = || Some(vec![MIRROR_SOURCE.into()]);
    assert!(!mirror.shows_mark(None));
    let replacement = AlterConfigsRequest {
        resources: vec![ConfigReplacement {
            resource_type: RESOURCE_TOPIC,
            resource_name: "t".into(),
            configs: Vec::new(),
        }],
        validate_only: false,
    };
    let altered = ask!(mirror.broker, AlterConfigs, replacement);
    assert_eq!(altered.results[0].error, ErrorCode::None);
    assert!(mirror.shows_mark(by_name()));
    let other = [(OPERATION_SET, MIRROR_SOURCE, "other/AQEBAQEBAQEBAQEBAQEBAQ")];
    assert_eq!(alter(&mut mirror.broker, TOPIC, &other), InvalidConfig);
    mirror.promote();
    let again = [(OPERATION_SET, MARK.0, MARK.1)];
    assert_eq!(alter(&mut mirror.broker, TOPIC, &again), InvalidConfig);
    assert!(!mirror.shows_mark(by_name()));
}

#[test]
fn mirror_topics_need_their_level_and_keep_the_cluster_there() {
    let mut broker = Broker::start();
    assert_eq!(update(&mut broker, FEATURE, MIRROR_SINCE - 1), None);
    let request = CreateTopicsRequest {
        topics: vec![NewTopic {
            name: "t".into(),
            partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: vec![NewConfig::new(MARK.0, MARK.1)],
        }],
        ..Default::default()
    };
    let refusal = ask!(broker, CreateTopics, request).topics.remove(0);
    let why = refusal.error_message.unwrap_or_default();
    assert!(why.contains("seedlog cluster upgrade"), "{why}");
    assert_eq!(update(&mut broker, FEATURE, MIRROR_SINCE), None);
    broker.create("t", 1, &[MARK]);
    broker.remove("t");
    let why = update(&mut broker, FEATURE, MIRROR_SINCE - 1).unwrap_or_default();
    assert!(why.contains("mirror topics"), "{why}");
}
