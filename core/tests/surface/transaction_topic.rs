//! Tests the creation and the protection of `__transaction_state`, and the feature level that it needs.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::{
    FEATURE, Image, TRANSACTION_FEATURE, TRANSACTIONS_SINCE, TRANSACTIONS_TOPIC,
};
use seedlog_core::limits::Limits;

use super::broker::{Broker, ask, named};
use super::configs::alter;

fn find(broker: &mut Broker) -> Coordinator {
    let request = FindCoordinatorRequest {
        keys: vec!["x".into()],
        key_type: 1,
        ..Default::default()
    };
    ask!(broker, FindCoordinator, request)
        .coordinators
        .remove(0)
}

/// Sends UpdateFeatures, and returns the error message if it is refused.
pub fn update(broker: &mut Broker, feature: &str, level: i16) -> Option<String> {
    let request = UpdateFeaturesRequest {
        updates: vec![FeatureUpdate {
            feature: feature.into(),
            level,
            allow_downgrade: true,
            upgrade_type: 2,
        }],
        ..Default::default()
    };
    ask!(broker, UpdateFeatures, request).error_message
}

fn image(broker: &Broker) -> &Image {
    broker.shards[0].image().expect("ready")
}

#[test]
fn the_first_lookup_creates_a_compacted_and_synced_topic_whatever_the_defaults_are() {
    let settings = [
        ("transaction.state.log.num.partitions", "4"),
        ("transaction.state.log.segment.bytes", "2000000"),
    ];
    let mut broker = Broker::with(&settings, Limits::DEFAULT);
    assert!(image(&broker).named(TRANSACTIONS_TOPIC).is_none());
    assert_eq!(find(&mut broker).error, ErrorCode::None);
    broker.restart();
    let (_, topic) = image(&broker).transactions_topic().expect("created");
    let config = topic.effective();
    assert_eq!((topic.partitions(), config.segment_bytes), (4, 2_000_000));
    assert!(config.compacts && config.keeps_all);
}

#[test]
fn no_client_deletes_grows_or_weakens_the_topic() {
    let mut broker = Broker::start();
    find(&mut broker);
    let before = image(&broker).clone();
    let id = before.transactions_topic().expect("created").0;
    for topic in [
        named(TRANSACTIONS_TOPIC).into(),
        TopicToDelete { name: None, id },
    ] {
        let request = DeleteTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        assert_eq!(
            ask!(broker, DeleteTopics, request).topics[0].error,
            ErrorCode::InvalidRequest
        );
    }
    let request = CreatePartitionsRequest {
        topics: vec![TopicGrowth {
            name: TRANSACTIONS_TOPIC.into(),
            total: 60,
            assignments: None,
        }],
        ..Default::default()
    };
    assert_eq!(
        ask!(broker, CreatePartitions, request).topics[0].error,
        ErrorCode::InvalidPartitions
    );
    let change = [(OPERATION_SET, "cleanup.policy", "delete")];
    let error = alter(&mut broker, (RESOURCE_TOPIC, TRANSACTIONS_TOPIC), &change);
    assert_eq!(error, ErrorCode::InvalidConfig);
    assert_eq!(image(&broker).topics(), before.topics());
}

#[test]
fn a_lower_level_has_no_coordinator_and_cannot_return_once_the_topic_exists() {
    let mut broker = Broker::start();
    let lower = TRANSACTIONS_SINCE - 1;
    assert_eq!(update(&mut broker, FEATURE, lower), None);
    let told = find(&mut broker);
    assert_eq!(told.error, ErrorCode::CoordinatorNotAvailable);
    assert!(
        told.error_message
            .is_some_and(|it| it.contains("`seedlog cluster upgrade`"))
    );
    let request = MetadataRequest {
        topics: Some(vec![named(TRANSACTIONS_TOPIC).into()]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    assert_eq!(
        ask!(broker, Metadata, request).topics[0].error,
        ErrorCode::UnknownTopicOrPartition
    );
    assert_eq!(update(&mut broker, FEATURE, TRANSACTIONS_SINCE), None);
    assert_eq!(find(&mut broker).error, ErrorCode::None);
    for level in 1..=lower {
        let why = update(&mut broker, FEATURE, level).expect("refused");
        assert!(why.contains("has no transactions"), "{why}");
    }
    // An older build refuses a snapshot with such a record.
    let levels = image(&broker).records().into_iter().map(|it| it.level());
    assert_eq!(levels.max(), Some(TRANSACTIONS_SINCE));
}

#[test]
fn the_version_of_transactions_cannot_be_set() {
    let why = update(&mut Broker::start(), TRANSACTION_FEATURE, 1).expect("refused");
    assert!(
        why.starts_with("transaction.version cannot be set"),
        "{why}"
    );
}
