//! Tests which topics a Metadata request creates, and how requests that name a partition twice are split.

use super::*;
use crate::config::Config;
use crate::contract::PartitionResult;
use crate::gateway::handlers::metadata::{AUTO_CREATED_PARTITIONS, Cluster};
use crate::ids::Uuid;

/// Topics `a`, `b` and `c` of two partitions.
fn image() -> Image {
    let mut image = Image::default();
    for (byte, name) in (1..).zip(["a", "b", "c"]) {
        image.add_topic(Uuid([byte; 16]), name, 2);
    }
    image
}

fn config(default_partitions: u32) -> Config {
    Config {
        default_partitions,
        ..Config::of_tests()
    }
}

/// Returns the topics that this Metadata request would create.
fn created(config: &Config, request: &MetadataRequest) -> Vec<String> {
    let image = &image();
    Cluster { config, image }.topics_to_create(request)
}

fn by_name(name: &str) -> TopicRef {
    TopicRef {
        name: name.into(),
        id: Uuid::ZERO,
    }
}

fn by_id(byte: u8) -> TopicRef {
    TopicRef {
        name: String::new(),
        id: Uuid([byte; 16]),
    }
}

fn parts(topics: Vec<TopicRef>) -> MetadataRequest {
    MetadataRequest {
        topics: Some(topics.into_iter().map(Into::into).collect()),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    }
}

#[test]
fn one_request_creates_a_thousand_partitions_at_most() {
    assert_eq!(AUTO_CREATED_PARTITIONS, 1_000, "as in docs/limits.md");
    let names = (0..2_000).map(|at| by_name(&format!("new-{at:04}")));
    let request = parts(names.collect());
    for (default_partitions, count) in [(1, 1_000), (3, 333), (1_000, 1), (5_000, 1)] {
        let names = created(&config(default_partitions), &request);
        assert_eq!(names.len(), count, "{default_partitions}");
        assert_eq!(names[0], "new-0000");
    }
}

#[test]
fn only_what_may_exist_and_does_not_is_created_once() {
    let mut config = config(1);
    let topics = ["b", "x", "", "a b", "x", "y"].map(by_name);
    let request = parts(topics.to_vec());
    assert_eq!(created(&config, &request), ["x", "y"]);
    for id in [1, 9] {
        let beside = parts([&topics[..], &[by_id(id)]].concat());
        assert!(created(&config, &beside).is_empty(), "only ids count");
    }
    let quiet = MetadataRequest {
        allow_auto_topic_creation: false,
        ..request.clone()
    };
    assert!(created(&config, &quiet).is_empty());
    let all = MetadataRequest {
        topics: None,
        ..request.clone()
    };
    assert!(created(&config, &all).is_empty());
    config.auto_create_topics = false;
    assert!(created(&config, &request).is_empty());
}

#[test]
fn metadata_lists_a_topic_once_however_it_is_named() {
    let reported = |topics: &[TopicRef]| -> Vec<(String, u8, i16)> {
        let config = &config(1);
        let image = &image();
        let reported = Cluster { config, image }.describe(&parts(topics.to_vec()));
        let reported = reported.topics;
        let reported = reported.into_iter();
        reported
            .map(|topic| (topic.name().to_string(), topic.id.0[0], topic.error.code()))
            .collect()
    };
    let connection = |name: &str, id, code| (name.to_string(), id, code);
    let names = ["b", "a", "no", "b", "no"].map(by_name);
    let wanted = [
        connection("b", 2, 0),
        connection("a", 1, 0),
        connection("no", 0, 3),
    ];
    assert_eq!(reported(&names), wanted);
    let both = |name: &str, byte| TopicRef {
        name: name.into(),
        ..by_id(byte)
    };
    let ids = [both("b", 1), by_id(2), by_name("b"), both("no", 9)];
    let ids = [&ids[..], &[by_id(9), by_id(1), both("a", 2)]].concat();
    let wanted = [
        connection("a", 1, 0),
        connection("b", 2, 0),
        connection("", 9, 100),
    ];
    assert_eq!(reported(&ids), wanted);
}

fn query(index: i32, timestamp: i64) -> PartitionOffsetQuery {
    PartitionOffsetQuery {
        index,
        current_leader_epoch: -1,
        timestamp,
    }
}

/// Returns the errors that a ListOffsets gets before any shard is involved, by topic. -1 marks a partition that goes to
/// a shard.
fn is_scheduled(topics: &[(&str, &[(i32, i64)])]) -> Vec<(String, Vec<(i32, i16)>)> {
    let topics = topics.iter().map(|(name, parts)| {
        let parts = parts.iter().map(|(index, time)| query(*index, *time));
        (by_name(name), parts.collect())
    });
    let request = ListOffsetsRequest {
        topics: topics
            .map(|(topic, partitions)| TopicOffsetQuery { topic, partitions })
            .collect(),
        timeout_ms: -1,
        isolation: 0,
    };
    let (mut partial, parts) = split(&image(), Request::ListOffsets(request), || false);
    let asked: Vec<u32> = parts.iter().map(|(slot, _, _)| *slot).collect();
    for slot in asked {
        let index = partial.slots[slot as usize].0;
        let found = PartitionOffset {
            offset: 5,
            ..PartitionOffset::none(index, ErrorCode::None)
        };
        partial.put(slot, PartitionResult::Offset(found));
    }
    let Response::ListOffsets(response) = partial.take() else {
        panic!("another answer");
    };
    let topics = response.topics.into_iter();
    topics
        .map(PerTopic::into_parts)
        .map(|(topic, parts)| {
            let parts = parts.iter().map(|part| match part.offset {
                5 => (part.index, -1),
                _ => (part.index, part.error.code()),
            });
            (topic.name, parts.collect())
        })
        .collect()
}

#[test]
fn a_partition_that_list_offsets_names_twice_is_refused_once_and_not_looked_up() {
    let connection = |name: &str, parts: &[(i32, i16)]| (name.to_string(), parts.to_vec());
    let reported = is_scheduled(&[("a", &[(0, -1), (1, -1), (0, -2), (0, -1)])]);
    assert_eq!(reported, [connection("a", &[(0, 42), (1, -1)])]);
    // Duplicates are also found across two entries of a topic, and for unknown partitions and timestamps.
    let reported = is_scheduled(&[
        ("a", &[(0, -1)]),
        ("b", &[(0, -1)]),
        ("a", &[(0, -1), (1, 0)]),
    ]);
    let first = connection("a", &[(0, 42), (1, -1)]);
    assert_eq!(reported, [first, connection("b", &[(0, -1)])]);
    let reported = is_scheduled(&[("no", &[(0, -1), (0, -1)]), ("a", &[(1, -9), (1, -9)])]);
    assert_eq!(
        reported,
        [connection("no", &[(0, 42)]), connection("a", &[(1, 42)])]
    );
    let reported = is_scheduled(&[("no", &[(0, -1)]), ("a", &[(1, -9), (7, -1)])]);
    assert_eq!(
        reported,
        [
            connection("no", &[(0, 3)]),
            connection("a", &[(1, 35), (7, 3)])
        ]
    );
}

/// The topics and partitions of a response, and the request for each partition.
type Shown = (Vec<(String, Vec<i32>)>, Vec<PartitionRequest>);

fn shown(request: Request) -> Shown {
    let (partial, parts) = split(&image(), request, || false);
    let mut slots = partial.slots.iter().map(|(index, _)| *index);
    let topics = partial.topics.iter();
    let topics = topics.map(|(topic, count)| {
        let parts = slots.by_ref().take(*count).collect();
        (topic.name.clone(), parts)
    });
    (
        topics.collect(),
        parts.into_iter().map(|(.., part)| part).collect(),
    )
}

fn deletes(topics: &[(&str, &[(i32, i64)])]) -> Shown {
    let topics = topics.iter();
    let start = |&(index, offset): &(i32, i64)| NewLogStart { index, offset };
    let topics = topics
        .map(|(name, parts)| TopicLogStarts::new(by_name(name), parts.iter().map(start).collect()));
    shown(Request::DeleteRecords(DeleteRecordsRequest {
        topics: topics.collect(),
        timeout_ms: 0,
    }))
}

fn connection(name: &str, parts: &[i32]) -> (String, Vec<i32>) {
    (name.to_string(), parts.to_vec())
}

#[test]
fn of_a_partition_that_is_named_twice_the_last_question_counts() {
    let (topics, parts) = deletes(&[("a", &[(1, 5), (0, 7), (1, 6)]), ("b", &[])]);
    assert_eq!(topics, [connection("a", &[1, 0])]);
    assert_eq!(
        parts,
        [PartitionRequest::Delete(6), PartitionRequest::Delete(7)]
    );
    let (topics, parts) = deletes(&[
        ("b", &[]),
        ("a", &[(1, 5)]),
        ("b", &[(0, 1)]),
        ("a", &[(0, 2), (1, 6)]),
    ]);
    assert_eq!(topics, [connection("a", &[1, 0]), connection("b", &[0])]);
    assert_eq!(parts, [6, 2, 1].map(PartitionRequest::Delete));
    // Partitions that are not in ascending order are no duplicates.
    let (topics, parts) = deletes(&[("b", &[(1, 5), (0, 6)]), ("a", &[(0, 1)])]);
    assert_eq!(topics, [connection("b", &[1, 0]), connection("a", &[0])]);
    assert_eq!(parts, [5, 6, 1].map(PartitionRequest::Delete));
}

#[test]
fn a_fetch_keeps_the_order_in_which_it_reads() {
    let part = |index, fetch_offset| PartitionFetch {
        index,
        fetch_offset,
        ..PartitionFetch::default()
    };
    let of = |topic: TopicRef, partitions: &[PartitionFetch]| TopicFetch {
        topic,
        partitions: partitions.to_vec(),
    };
    for by in [by_name as fn(&str) -> TopicRef, |name: &str| {
        by_id(name.as_bytes()[0] - b'a' + 1)
    }] {
        let (topics, parts) = shown(Request::Fetch(FetchRequest {
            by_id: !by("a").id.is_zero(),
            topics: vec![
                of(by("a"), &[part(0, 1)]),
                of(by("a"), &[part(1, 2)]),
                of(by("b"), &[part(0, 3)]),
                of(by("c"), &[]),
                of(by("b"), &[part(0, 4), part(1, 5)]),
                of(by("a"), &[part(1, 6), part(7, 7)]),
            ],
            ..FetchRequest::default()
        }));
        let last = connection("a", &[7]);
        assert_eq!(
            topics,
            [connection("a", &[0, 1]), connection("b", &[0, 1]), last]
        );
        let asked = [part(0, 1), part(1, 6), part(0, 4), part(1, 5)];
        assert_eq!(parts, asked.map(PartitionRequest::Fetch));
    }
}

#[test]
fn an_offset_for_a_leader_epoch_is_answered_as_often_as_it_is_asked() {
    let request = OffsetForLeaderEpochRequest {
        topics: vec![
            TopicEpochQuery::new(
                by_name("a"),
                vec![
                    EpochQuery {
                        index: 0,
                        current_leader_epoch: -1,
                        leader_epoch: 0,
                    },
                    EpochQuery {
                        index: 0,
                        current_leader_epoch: -1,
                        leader_epoch: 1,
                    },
                ],
            ),
            TopicEpochQuery::new(by_name("b"), vec![]),
            TopicEpochQuery::new(
                by_name("a"),
                vec![EpochQuery {
                    index: 0,
                    current_leader_epoch: -1,
                    leader_epoch: 0,
                }],
            ),
        ],
    };
    let (topics, parts) = shown(Request::OffsetForLeaderEpoch(request));
    assert_eq!(
        topics,
        [
            connection("a", &[0, 0]),
            connection("b", &[]),
            connection("a", &[0])
        ]
    );
    assert_eq!(parts.len(), 3);
}
