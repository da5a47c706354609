//! Tests configs that change while the broker runs, and configs that decide which batches a log accepts.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{HEADER_LEN, complete, parse_header, verify};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::work::plain;

use super::broker::{Broker, ask, fetch_of};

pub type Resource = (i8, &'static str);

const TOPIC: Resource = (RESOURCE_TOPIC, "t");
const BROKERS: Resource = (RESOURCE_BROKER, "");
const GROUP: Resource = (RESOURCE_GROUP, "g");
const SESSION: &str = "consumer.session.timeout.ms";

fn changes(
    (resource_type, name): Resource,
    all: &[(i8, &str, &str)],
) -> IncrementalAlterConfigsRequest {
    let configs = all.iter().map(|&(operation, name, value)| ConfigChange {
        name: name.into(),
        operation,
        value: Some(value.into()),
    });
    IncrementalAlterConfigsRequest {
        resources: vec![ConfigChanges {
            resource_type,
            resource_name: name.into(),
            configs: configs.collect(),
        }],
        validate_only: false,
    }
}

pub fn alter(broker: &mut Broker, resource: Resource, all: &[(i8, &str, &str)]) -> ErrorCode {
    ask!(broker, IncrementalAlterConfigs, changes(resource, all)).results[0].error
}

pub fn set(broker: &mut Broker, resource: Resource, name: &str, value: &str) {
    let error = alter(broker, resource, &[(OPERATION_SET, name, value)]);
    assert_eq!(error, ErrorCode::None, "{name}={value}");
}

/// Describes a config through another shard than the one that receives the changes.
fn described(broker: &mut Broker, (resource_type, name): Resource, key: &str) -> DescribedConfig {
    let request = DescribeConfigsRequest {
        resources: vec![ConfigQuery {
            resource_type,
            resource_name: name.into(),
            keys: Some(vec![key.into()]),
        }],
        include_synonyms: true,
        include_documentation: true,
    };
    let mut told = ask!(broker, 1, DescribeConfigs, request).results.remove(0);
    assert_eq!((told.error, told.configs.len()), (ErrorCode::None, 1));
    told.configs.remove(0)
}

fn value(broker: &mut Broker, resource: Resource, key: &str) -> (String, i8) {
    let told = described(broker, resource, key);
    (told.value.expect("a value"), told.source)
}

/// Returns the error for a record of 2,000 bytes. All partitions of the topic, on both shards, must agree.
fn verdict(broker: &mut Broker) -> ErrorCode {
    let large = broker.batch(&[None], &[7; 2_000]);
    let all = [0, 1, 2, 3].map(|index| broker.produce("t", index, &large).error);
    assert_eq!(all, [all[0]; 4]);
    all[0]
}

#[test]
fn a_change_is_in_force_on_every_shard_when_it_is_answered_and_after_a_power_cut() {
    let mut broker = Broker::start();
    broker.create("t", 4, &[]);
    assert_eq!(verdict(&mut broker), ErrorCode::None);
    set(&mut broker, TOPIC, "max.message.bytes", "1000");
    assert_eq!(verdict(&mut broker), ErrorCode::MessageTooLarge);
    broker.restart();
    assert_eq!(verdict(&mut broker), ErrorCode::MessageTooLarge);
    alter(
        &mut broker,
        TOPIC,
        &[(OPERATION_DELETE, "max.message.bytes", "")],
    );
    assert_eq!(verdict(&mut broker), ErrorCode::None);
}

#[test]
fn what_is_set_for_all_brokers_counts_where_a_topic_says_nothing() {
    let mut broker = Broker::start();
    broker.create("t", 4, &[]);
    set(&mut broker, BROKERS, "message.max.bytes", "1000");
    assert_eq!(verdict(&mut broker), ErrorCode::MessageTooLarge);
    broker.restart();
    assert_eq!(verdict(&mut broker), ErrorCode::MessageTooLarge);
    set(&mut broker, TOPIC, "max.message.bytes", "3000");
    assert_eq!(verdict(&mut broker), ErrorCode::None);
}

#[test]
fn a_config_is_described_with_its_source_and_all_that_it_hides() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let told = |broker: &mut Broker| value(broker, TOPIC, "retention.ms");
    assert_eq!(told(&mut broker), ("604800000".into(), SOURCE_DEFAULT));
    set(&mut broker, BROKERS, "log.retention.ms", "2000");
    assert_eq!(told(&mut broker), ("2000".into(), SOURCE_CLUSTER));
    set(&mut broker, TOPIC, "retention.ms", "1000");
    assert_eq!(told(&mut broker), ("1000".into(), SOURCE_TOPIC));
    let told = described(&mut broker, TOPIC, "retention.ms");
    let synonyms = told.synonyms.iter();
    assert_eq!(
        Vec::from_iter(synonyms.map(|it| (&*it.name, it.value.as_deref(), it.source))),
        [
            ("retention.ms", Some("1000"), SOURCE_TOPIC),
            ("log.retention.ms", Some("2000"), SOURCE_CLUSTER),
            ("log.retention.ms", Some("604800000"), SOURCE_DEFAULT),
        ]
    );
    assert_eq!((told.config_type, told.read_only), (5, false));
    let started = described(
        &mut broker,
        (RESOURCE_BROKER, "0"),
        "offsets.topic.num.partitions",
    );
    assert_eq!(
        (started.value.as_deref(), started.source, started.read_only),
        (Some("3"), SOURCE_STATIC, true)
    );
}

#[test]
fn what_is_refused_or_only_validated_changes_nothing() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let good = (OPERATION_SET, "retention.ms", "1");
    for bad in [
        (OPERATION_SET, "segment.bytes", "many"),
        (OPERATION_SET, "segment.bytes", "-1"),
        (OPERATION_SET, "cleanup.policy", "shred"),
        (OPERATION_SET, "compression.type", "rar"),
        (OPERATION_SET, "min.cleanable.dirty.ratio", "1.5"),
        (OPERATION_SET, "no.such.key", "1"),
        (OPERATION_APPEND, "segment.ms", "1"),
    ] {
        let error = alter(&mut broker, TOPIC, &[good, bad]);
        assert_eq!(error, ErrorCode::InvalidConfig, "{bad:?}");
    }
    assert_eq!(
        alter(&mut broker, TOPIC, &[good, good]),
        ErrorCode::InvalidRequest
    );
    let error = alter(&mut broker, (RESOURCE_TOPIC, "nowhere"), &[good]);
    assert_eq!(error, ErrorCode::UnknownTopicOrPartition);
    let fixed = (OPERATION_SET, "num.partitions", "2");
    assert_eq!(
        alter(&mut broker, BROKERS, &[fixed]),
        ErrorCode::InvalidRequest
    );
    let tried = IncrementalAlterConfigsRequest {
        validate_only: true,
        ..changes(TOPIC, &[good])
    };
    assert_eq!(
        ask!(broker, IncrementalAlterConfigs, tried).results[0].error,
        ErrorCode::None
    );
    assert_eq!(value(&mut broker, TOPIC, "retention.ms").1, SOURCE_DEFAULT);
}

#[test]
fn lists_are_edited_from_their_default_and_the_older_request_replaces_all() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    for (operation, item, list) in [
        (OPERATION_APPEND, "compact", "delete,compact"),
        (OPERATION_APPEND, "compact", "delete,compact"),
        (OPERATION_SUBTRACT, "delete", "compact"),
    ] {
        alter(&mut broker, TOPIC, &[(operation, "cleanup.policy", item)]);
        assert_eq!(value(&mut broker, TOPIC, "cleanup.policy").0, list);
    }
    let request = AlterConfigsRequest {
        resources: vec![ConfigReplacement {
            resource_type: RESOURCE_TOPIC,
            resource_name: "t".into(),
            configs: vec![NewConfig::new("retention.ms", "1")],
        }],
        validate_only: false,
    };
    assert_eq!(
        ask!(broker, AlterConfigs, request).results[0].error,
        ErrorCode::None
    );
    assert_eq!(value(&mut broker, TOPIC, "retention.ms").0, "1");
    assert_eq!(
        value(&mut broker, TOPIC, "cleanup.policy").1,
        SOURCE_DEFAULT
    );
}

#[test]
fn a_group_has_configs_within_the_bounds_of_the_broker() {
    let mut broker = Broker::start();
    for outside in ["44999", "60001"] {
        let error = alter(&mut broker, GROUP, &[(OPERATION_SET, SESSION, outside)]);
        assert_eq!(error, ErrorCode::InvalidConfig);
    }
    set(&mut broker, GROUP, SESSION, "50000");
    broker.restart();
    assert_eq!(
        value(&mut broker, GROUP, SESSION),
        ("50000".into(), SOURCE_GROUP)
    );
    assert_eq!(
        value(&mut broker, (RESOURCE_GROUP, "other"), SESSION),
        ("45000".into(), SOURCE_DEFAULT)
    );
}

/// Compresses the records of this batch with zstd.
fn packed(batch: &Bytes) -> Bytes {
    let records = zstd::encode_all(&batch[HEADER_LEN..], 3).expect("memory");
    let mut out = [&batch[..HEADER_LEN], &records].concat();
    out[22] |= 4;
    complete(&mut out);
    out.into()
}

#[test]
fn batches_are_written_anew_in_the_compression_of_their_topic() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let batch = broker.batch(&[Some(b"k"), None], &[7; 500]);
    let mut next = 0;
    for (name, codecs) in [
        ("producer", [0, 4]),
        ("uncompressed", [0, 0]),
        ("gzip", [1, 1]),
        ("snappy", [2, 2]),
        ("lz4", [3, 3]),
        ("zstd", [4, 4]),
    ] {
        set(&mut broker, TOPIC, "compression.type", name);
        for (sent, codec) in [batch.clone(), packed(&batch)].iter().zip(codecs) {
            assert_eq!(broker.produce("t", 0, sent).base_offset, next, "{name}");
            let fetched = ask!(broker, Fetch, fetch_of("t", &[(0, next)]));
            let read = Bytes::from(fetched.topics[0].partitions[0].records.concat());
            let head = parse_header(&read).expect("a batch");
            assert!(verify(&read).is_ok(), "{name}");
            assert_eq!((head.attributes, head.base_offset), (codec, next), "{name}");
            let records = plain(codec, &read.slice(HEADER_LEN..), 1 << 20).ok();
            assert_eq!(records, Some(batch.slice(HEADER_LEN..)), "{name}");
            next += 2;
        }
    }
}

#[test]
fn a_batch_that_grows_beyond_the_largest_when_it_is_written_anew_is_refused() {
    let mut broker = Broker::start();
    let configs = [
        ("compression.type", "uncompressed"),
        ("max.message.bytes", "1000"),
    ];
    broker.create("t", 1, &configs);
    let told = [2_000, 500].map(|size| {
        let told = broker.produce("t", 0, &packed(&broker.batch(&[None], &vec![7; size])));
        (told.error, told.base_offset)
    });
    assert_eq!(
        told,
        [(ErrorCode::MessageTooLarge, -1), (ErrorCode::None, 0)]
    );
}

#[test]
fn a_compacted_topic_names_the_records_without_a_key_and_takes_none_of_their_batch() {
    for compression in ["producer", "gzip"] {
        let mut broker = Broker::start();
        let configs = [
            ("cleanup.policy", "compact"),
            ("compression.type", compression),
        ];
        broker.create("t", 1, &configs);
        let batch = broker.batch(&[Some(b"k"), None, Some(b""), None], b"v");
        for sent in [&batch, &packed(&batch)] {
            let told = broker.produce("t", 0, sent);
            let named = Vec::from_iter(told.record_errors.iter().map(|it| it.index));
            assert_eq!((told.error, named), (ErrorCode::InvalidRecord, vec![1, 3]));
        }
        set(&mut broker, TOPIC, "cleanup.policy", "delete");
        assert_eq!(broker.produce("t", 0, &batch).base_offset, 0);
    }
}

#[test]
fn a_single_broker_follows_its_settings_unless_a_request_overrides_them() {
    let mut broker = Broker::start();
    let none: [&str; 0] = [];
    broker.create("t", 4, &[]);
    let retention = |broker: &mut Broker| value(broker, TOPIC, "retention.ms").0;
    for (hours, ms) in [("1", "3600000"), ("2", "7200000")] {
        assert_eq!(broker.restart_with(&[("log.retention.hours", hours)]), none);
        assert_eq!(retention(&mut broker), ms);
        let told = value(&mut broker, (RESOURCE_BROKER, "0"), "log.retention.hours");
        assert_eq!(told, (hours.into(), SOURCE_STATIC));
    }
    set(&mut broker, BROKERS, "log.retention.ms", "5000");
    assert_eq!(
        broker.restart_with(&[("log.retention.hours", "3")]),
        ["log.retention.ms"]
    );
    assert_eq!(retention(&mut broker), "5000");
    alter(
        &mut broker,
        BROKERS,
        &[(OPERATION_DELETE, "log.retention.ms", "")],
    );
    assert_eq!(retention(&mut broker), "10800000");
    assert_eq!(broker.restart_with(&[("message.max.bytes", "1000")]), none);
    assert_eq!(retention(&mut broker), "604800000");
    assert_eq!(verdict(&mut broker), ErrorCode::MessageTooLarge);
}

#[test]
fn the_min_isr_follows_the_settings_and_cannot_be_deleted() {
    let name = "min.insync.replicas";
    let mut broker = Broker::with(&[(name, "2")], Default::default());
    assert_eq!(broker.restart_with(&[(name, "3")]), [""; 0]);
    broker.restart_with(&[]);
    let deleted = alter(&mut broker, BROKERS, &[(OPERATION_DELETE, name, "")]);
    assert_eq!(deleted, ErrorCode::InvalidConfig);
    assert_eq!(
        value(&mut broker, BROKERS, name),
        ("3".into(), SOURCE_CLUSTER)
    );
}

#[test]
fn the_default_replication_factor_counts_for_topics_and_not_for_groups() {
    let mut broker = Broker::with(&[("default.replication.factor", "3")], Default::default());
    let topic = |name: &str| NewTopic {
        name: name.into(),
        partitions: 1,
        replication_factor: -1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic("t"), topic("__consumer_offsets")],
        ..Default::default()
    };
    let told = ask!(broker, CreateTopics, request).topics;
    assert_eq!(
        [told[0].error, told[1].error],
        [ErrorCode::InvalidReplicationFactor, ErrorCode::None]
    );
}

#[test]
fn a_topic_with_one_replica_is_described_with_the_min_isr_in_force() {
    let mut broker = Broker::start();
    let name = "min.insync.replicas";
    set(&mut broker, BROKERS, name, "2");
    broker.create("t", 1, &[]);
    assert_eq!(value(&mut broker, TOPIC, name).0, "1");
    set(&mut broker, TOPIC, name, "3");
    assert_eq!(value(&mut broker, TOPIC, name).0, "3");
}
