//! Tests the bounds on what one admin request may add, and duplicate names in a request. `net/tests/field/admin.rs`
//! compares the responses with Kafka's.

use super::*;
use crate::ids::NodeId;
use crate::metadata::space::{MAX_PARTITIONS, PARTITIONS_BYTES};

/// Returns the bytes of this topic's record.
fn topic_bytes(topic: &NewTopic) -> u64 {
    let configs = topic.configs.iter().map(|it| ConfigEntry {
        key: it.name.clone(),
        value: it.value.clone().unwrap_or_default(),
    });
    ConfigEntry::bytes(&topic.name, &Vec::from_iter(configs))
}

fn config() -> Config {
    Config {
        default_partitions: 3,
        journal_max_bytes: 256 << 20,
        ..Config::of_tests()
    }
}

const SPACE: Space = Space {
    removing: 0,
    journal_bytes: u64::MAX,
};

fn id(byte: u8) -> Uuid {
    Uuid([byte; 16])
}

/// Builds an image from topic names and partition counts. The ids count up from 1.
fn image(topics: &[(&str, u32)]) -> Image {
    let mut image = Image::default();
    for (at, (name, partitions)) in topics.iter().enumerate() {
        image.add_topic(id(at as u8 + 1), name, *partitions);
    }
    image
}

fn new(name: &str, partitions: i32) -> NewTopic {
    NewTopic {
        name: name.to_string(),
        partitions,
        replication_factor: -1,
        ..NewTopic::default()
    }
}

/// Decides a CreateTopics. Returns the error codes in response order, and the partition count of each created topic.
fn create(image: &Image, topics: &[NewTopic], validate_only: bool) -> (Vec<i16>, Vec<u32>) {
    let request = CreateTopicsRequest {
        topics: topics.to_vec(),
        timeout_ms: 0,
        validate_only,
    };
    let request = Request::CreateTopics(request);
    let decision =
        decide(image, SPACE, &config(), &request, &mut || id(99)).expect("for the ledger");
    let made = decision.records.chunks(2).map(|records| match records {
        [Record::Topic(_), Record::Partitions(range)] => range.end(),
        other => panic!("{other:?}"),
    });
    let made = made.collect();
    let Response::CreateTopics(response) = decision.response else {
        panic!("another answer");
    };
    let codes = response.topics.iter().map(|topic| topic.error.code());
    (codes.collect(), made)
}

/// Decides a CreatePartitions. Returns the error codes and the new partition counts.
fn grow(image: &Image, topics: &[(&str, i32)], validate_only: bool) -> (Vec<i16>, Vec<u32>) {
    let topics = topics.iter();
    let request = CreatePartitionsRequest {
        topics: topics
            .map(|(name, total)| TopicGrowth {
                name: name.to_string(),
                total: *total,
                assignments: None,
            })
            .collect(),
        timeout_ms: 0,
        validate_only,
    };
    let request = Request::CreatePartitions(request);
    let decision =
        decide(image, SPACE, &config(), &request, &mut || id(99)).expect("for the ledger");
    let totals = decision.records.iter().map(|record| match record {
        Record::Partitions(range) => range.end(),
        other => panic!("{other:?}"),
    });
    let totals = totals.collect();
    let Response::CreatePartitions(response) = decision.response else {
        panic!("another answer");
    };
    let codes = response.topics.iter().map(|it| it.error.code());
    (codes.collect(), totals)
}

#[test]
fn a_request_creates_so_many_partitions_or_none() {
    let image = image(&[]);
    assert_eq!(ADDED_MAX, 10_000, "as in docs/limits.md");
    let all = create(&image, &[new("a", 10_000)], false);
    assert_eq!(all, (vec![0], vec![10_000]));
    let more = create(&image, &[new("a", 10_001)], false);
    assert_eq!(more, (vec![44], vec![]));
    // If the sum is too large, all topics are refused, as in Kafka.
    let both = create(&image, &[new("a", 9_998), new("b", 3)], false);
    assert_eq!(both, (vec![44, 44], vec![]));
    // The default count and a manual assignment add to the sum. An invalid count does not.
    let both = create(&image, &[new("a", 9_998), new("b", -1)], false);
    assert_eq!(both, (vec![44, 44], vec![]));
    let rows = (0..3).map(|index| Assignment {
        index,
        brokers: vec![NodeId(0)],
    });
    let assigned = NewTopic {
        assignments: rows.collect(),
        ..new("b", -1)
    };
    let both = create(&image, &[new("a", 9_998), assigned.clone()], false);
    assert_eq!(both, (vec![44, 44], vec![]));
    let both = create(&image, &[new("a", 9_997), assigned], false);
    assert_eq!(both, (vec![0, 0], vec![9_997, 3]));
    let both = create(&image, &[new("a", 10_000), new("b", i32::MIN)], false);
    assert_eq!(both, (vec![0, 37], vec![10_000]));
    assert_eq!(create(&image, &[new("a", 10_001)], true).0, [44]);
    assert_eq!(create(&image, &[new("a", 3)], true), (vec![0], vec![]));
}

#[test]
fn a_request_adds_so_many_partitions_and_no_more() {
    let image = image(&[("a", 1), ("b", 1)]);
    let all = grow(&image, &[("a", 10_001)], false);
    assert_eq!(all, (vec![0], vec![10_001]));
    assert_eq!(grow(&image, &[("a", 10_002)], false), (vec![44], vec![]));
    let both = grow(&image, &[("a", 9_001), ("b", 1_002)], false);
    assert_eq!(both, (vec![0, 44], vec![9_001]));
    let both = grow(&image, &[("a", 9_001), ("b", 1_001)], false);
    assert_eq!(both, (vec![0, 0], vec![9_001, 1_001]));
    // A refused topic does not count towards the limit.
    let both = grow(&image, &[("a", i32::MAX), ("b", 10_001)], false);
    assert_eq!(both, (vec![44, 0], vec![10_001]));
    assert_eq!(grow(&image, &[("a", 10_002)], true).0, [44]);
    assert_eq!(grow(&image, &[("a", 10_001)], true), (vec![0], vec![]));
}

#[test]
fn the_broker_has_room_for_so_many_partitions() {
    assert_eq!(MAX_PARTITIONS, 100_000, "as in docs/limits.md");
    let image = image(&[("a", 60_000), ("b", 39_990)]);
    assert_eq!(image.partitions(), 99_990);
    assert_eq!(create(&image, &[new("c", 10)], false).0, [0]);
    assert_eq!(create(&image, &[new("c", 11)], false).0, [44]);
    // The earlier topics of the same request count too.
    let made = create(&image, &[new("c", 9), new("d", 2), new("e", 1)], false);
    assert_eq!(made, (vec![0, 44, 0], vec![9, 1]));
    assert_eq!(grow(&image, &[("a", 60_010)], false).0, [0]);
    assert_eq!(grow(&image, &[("a", 60_011)], false).0, [44]);
    let both = grow(&image, &[("a", 60_006), ("b", 39_995)], false);
    assert_eq!(both, (vec![0, 44], vec![60_006]));
    // The partitions' frames take at most an eighth of all journals.
    let small = Config {
        journal_max_bytes: 2_048_000,
        shards: 2,
        ..config()
    };
    let empty = Image::default();
    let mut budget = Budget::new(&empty, SPACE, &small);
    assert!(budget.take(2_000, 1).is_ok());
    assert!(budget.take(1, 1).is_err());
}

#[test]
fn partitions_that_are_gone_count_until_they_are_removed() {
    let image = image(&[("a", 60_000)]);
    let config = config();
    let codes = |removing, partitions| {
        let space = Space { removing, ..SPACE };
        let mut budget = Budget::new(&image, space, &config);
        let refused = budget.take(partitions, 1).err();
        refused.map_or(0, |(error, _)| error.code())
    };
    assert_eq!(codes(39_000, 1_000), 0);
    assert_eq!(codes(39_000, 1_001), 89, "to be tried again");
    assert_eq!(codes(39_000, 40_001), 44, "there is never room");
    assert_eq!(codes(u64::from(u32::MAX), 1), 89);
}

#[test]
fn a_topic_waits_for_room_in_the_journal_and_keeps_no_other_out() {
    let configs = vec![NewConfig::new("retention.ms", "1")];
    let large = NewTopic {
        configs,
        ..new("large", 1)
    };
    let request = Request::CreateTopics(CreateTopicsRequest {
        topics: vec![new("a", 1), large.clone(), new("b", 1)],
        ..CreateTopicsRequest::default()
    });
    let space = Space {
        journal_bytes: topic_bytes(&new("a", 1)) + PARTITIONS_BYTES + topic_bytes(&large) - 1,
        ..SPACE
    };
    let decision = decide(&image(&[]), space, &config(), &request, &mut || id(99));
    let Some(Response::CreateTopics(told)) = decision.map(|it| it.response) else {
        panic!("an answer to something else");
    };
    let errors: Vec<i16> = told.topics.iter().map(|it| it.error.code()).collect();
    assert_eq!(errors, [0, 89, 0]);
}

#[test]
fn topics_take_a_sixteenth_of_the_journal_and_no_more() {
    let budget = config().journal_max_bytes / 16;
    let long = "x".repeat((budget - topic_bytes(&new("a", 1)) - topic_bytes(&new("", 1))) as usize);
    let mut image = image(&[(&long, 1)]);
    assert_eq!(create(&image, &[new("a", 1)], false).0, [0]);
    let a = new("a", 1);
    let b = new("b", 1);
    assert_eq!(create(&image, &[a.clone(), b], false).0, [0, 44]);
    let configs = vec![NewConfig::new("retention.ms", "1")];
    assert_eq!(create(&image, &[NewTopic { configs, ..a }], false).0, [44]);
    image.add_topic(id(1), &(long + "x"), 1);
    assert_eq!(create(&image, &[new("a", 1)], false).0, [44]);
}

#[test]
fn what_is_named_twice_is_told_once_and_not_done() {
    let image = image(&[("a", 1), ("b", 1)]);
    let topics = [new("x", 1), new("y", 1), new("x", 2), new("x", 1)];
    assert_eq!(create(&image, &topics, false), (vec![42, 0], vec![1]));
    // Of two names that collide, the first is created.
    let topics = [new("x.y", 1), new("x_y", 1)];
    assert_eq!(create(&image, &topics, false), (vec![0, 17], vec![1]));
    let topics = [("a", 2), ("b", 2), ("a", 3)];
    assert_eq!(grow(&image, &topics, false), (vec![42, 0], vec![2]));
}

/// Decides a DeleteTopics. Returns the entries of the response, and the ids of the deleted topics.
fn delete(image: &Image, topics: &[TopicRef]) -> (Vec<(TopicRef, i16)>, Vec<Uuid>) {
    delete_with(image, topics, &[])
}

/// Decides a DeleteTopics in which the entries at the indexes `misnamed` are invalid.
fn delete_with(
    image: &Image,
    topics: &[TopicRef],
    misnamed: &[u32],
) -> (Vec<(TopicRef, i16)>, Vec<Uuid>) {
    let mut topics: Vec<TopicToDelete> = topics.iter().cloned().map(Into::into).collect();
    for at in misnamed {
        // The entry has a null name and no id, or an empty name and an id.
        let topic = &mut topics[*at as usize];
        topic.name = (!topic.id.is_zero()).then(String::new);
    }
    let request = Request::DeleteTopics(DeleteTopicsRequest {
        topics,
        topic_names: Vec::new(),
        timeout_ms: 0,
    });
    let decision =
        decide(image, SPACE, &config(), &request, &mut || id(99)).expect("for the ledger");
    let removed = decision.records.iter().map(|record| match record {
        Record::RemoveTopic(RemoveTopicRecord { id }) => *id,
        other => panic!("{other:?}"),
    });
    let removed = removed.collect();
    let Response::DeleteTopics(response) = decision.response else {
        panic!("another answer");
    };
    let rows = response.topics.into_iter();
    let rows = rows.map(|row| {
        let topic = TopicRef {
            name: row.name.unwrap_or_default(),
            id: row.id,
        };
        let code = row.error;
        assert_eq!(row.error_message.is_some(), code != ErrorCode::None);
        (topic, code.code())
    });
    (rows.collect(), removed)
}

#[test]
fn a_deletion_removes_no_topic_twice_and_none_that_it_names_twice() {
    let image = image(&[("a", 1), ("b", 1), ("c", 1)]);
    let by_name = |name: &str| TopicRef {
        name: name.to_string(),
        id: Uuid::ZERO,
    };
    let by_id = |byte| TopicRef {
        name: String::new(),
        id: id(byte),
    };
    let both = |name: &str, byte| TopicRef {
        name: name.to_string(),
        id: id(byte),
    };
    let done = |name: &str, byte| (both(name, byte), 0);
    let told = delete(&image, &[by_name("a"), by_id(2)]);
    assert_eq!(told, (vec![done("a", 1), done("b", 2)], vec![id(1), id(2)]));
    for topics in [[by_name("a"), by_id(1)], [by_id(1), by_name("a")]] {
        assert_eq!(delete(&image, &topics), (vec![(both("a", 1), 42)], vec![]));
    }
    let topics = [by_name("a"), by_name("c"), by_name("a"), by_name("a")];
    let told = delete(&image, &topics);
    assert_eq!(told, (vec![(by_name("a"), 42), done("c", 3)], vec![id(3)]));
    let told = delete(&image, &[by_id(1), by_id(1), by_name("a")]);
    let refused = vec![(by_id(1), 42), (both("a", 1), 42)];
    assert_eq!(told, (refused, vec![]));
    let told = delete(&image, &[by_name("a"), by_name("a"), by_id(1)]);
    assert_eq!(told, (vec![(by_name("a"), 42), done("a", 1)], vec![id(1)]));
    let none = TopicRef::default();
    let two = both("b", 2);
    let topics = [none.clone(), none.clone(), two.clone(), two.clone()];
    let told = delete_with(&image, &topics, &[0, 1]);
    let refused = vec![
        (none.clone(), 42),
        (none.clone(), 42),
        (two.clone(), 42),
        (two, 42),
    ];
    assert_eq!(told, (refused, vec![]));
    // An empty name is a name like any other, so it is invalid together with an id.
    let topics = [none.clone(), none.clone(), by_id(1), by_id(2)];
    let told = delete_with(&image, &topics, &[1, 2]);
    let refused = [(none.clone(), 3), (none.clone(), 42), (by_id(1), 42)];
    assert_eq!(told.0, [&refused[..], &[done("b", 2)]].concat());
    assert_eq!(told.1, [id(2)]);
    let told = delete(&image, &[none.clone(), none.clone()]);
    assert_eq!(told, (vec![(none, 42)], vec![]));
    let told = delete(&image, &[by_name("no"), by_id(7), by_name("b")]);
    let rows = vec![(by_name("no"), 3), (by_id(7), 100), done("b", 2)];
    assert_eq!(told, (rows, vec![id(2)]));
}

#[test]
fn the_last_of_a_config_counts_and_none_is_null() {
    let image = image(&[]);
    let code = |configs: &[(&str, Option<&str>)]| {
        let configs = configs.iter();
        let configs = configs.map(|(name, value)| NewConfig {
            name: name.to_string(),
            value: value.map(str::to_string),
        });
        let topic = NewTopic {
            configs: configs.collect(),
            ..new("a", 1)
        };
        create(&image, &[topic], false).0[0]
    };
    let key = "retention.ms";
    assert_eq!(code(&[(key, Some("x")), (key, Some("5"))]), 0);
    assert_eq!(code(&[(key, Some("5")), (key, Some("x"))]), 40);
    assert_eq!(code(&[(key, None), (key, Some("5"))]), 40);
    assert_eq!(code(&[("max.message.bytes", Some("33554432"))]), 0);
    assert_eq!(code(&[("max.message.bytes", Some("33554433"))]), 40);
}

#[test]
fn no_partition_is_assigned_to_fenced_brokers_only() {
    let config = Config {
        voters: [1, 2].map(NodeId).into(),
        ..config()
    };
    let mut image = image(&[("a", 1)]);
    let members = [(1, -1), (2, 0)].map(|(node, fenced_at)| {
        Record::Member(crate::image::MemberRecord {
            node: NodeId(node),
            fenced_at,
            ..Default::default()
        })
    });
    image.apply(&members, 1);
    for (node, error) in [(1, None), (2, Some(ErrorCode::InvalidReplicaAssignment))] {
        let mut topic = new("b", -1);
        let brokers = vec![NodeId(node)];
        topic.assignments.push(Default::default());
        topic.assignments[0].brokers.clone_from(&brokers);
        let created = check_new_topic(&image, &config, &topic, &BTreeSet::new());
        let grown = check_growth(&image, &config, "a", 2, Some(&[AddedPartition { brokers }]));
        assert_eq!(
            [created.err().map(|it| it.0), grown.err().map(|it| it.0)],
            [error; 2]
        );
    }
}

#[test]
fn a_config_that_older_builds_refuse_waits_for_their_upgrade() {
    let config = Config {
        voters: vec![NodeId(0)],
        ..config()
    };
    let mut image = Image::default();
    let mut topic = new("a", 1);
    topic.configs.push(NewConfig::new("preallocate", "true"));
    assert!(check_configs(&image, &config, &topic).is_err());
    image.apply(&[Record::Level(crate::image::LevelRecord { level: 4 })], 1);
    let configs = check_configs(&image, &config, &topic).expect("taken");
    let record = topic_record(&image, &config, &topic, id(1), configs.configs);
    assert_eq!(Record::Topic(record).level(), 4);
}

#[test]
fn a_topic_that_an_older_build_has_named_like_the_coordinators_stays_its_users() {
    let config = config();
    let mut image = image(&[(TRANSACTIONS_TOPIC, 1)]);
    let level = TRANSACTIONS_SINCE;
    image.apply(&[Record::Level(crate::image::LevelRecord { level })], 1);
    assert!(image.transactions_topic().is_none());
    assert!(!image.topics()[&id(1)].effective().compacts);
    let mut set = Set::from([("cleanup.policy", "delete")]);
    assert_eq!(
        check_topic(&image, &config, TRANSACTIONS_TOPIC, &mut set),
        Ok(())
    );
    let request = DeleteTopicsRequest {
        topics: vec![TopicToDelete {
            name: None,
            id: id(1),
        }],
        ..Default::default()
    };
    image.apply(&delete_topics(&image, &request).records, 2);
    let request = CreateTopicsRequest {
        topics: vec![new(TRANSACTIONS_TOPIC, 1)],
        ..Default::default()
    };
    let budget = Budget::new(&image, SPACE, &config);
    let decision = create_topics(budget, &image, &config, &request, &mut || id(2));
    image.apply(&decision.records, 3);
    assert_eq!(image.transactions_topic().map(|it| it.0), Some(id(2)));
}
