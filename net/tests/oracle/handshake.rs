//! Tests ApiVersions with the other codec as the client.

use bytes::BytesMut;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Encodable, Request};
use seedlog_core::api::table::APIS;
use seedlog_core::image::{ControllerRecord, Image, LevelRecord, Record};

use super::{answer_body, generated, read_theirs, server, their_frame};

/// Returns the response. The request is sent twice, to check that the connection stays usable.
fn ask<R: Request>(version: i16, request: &R) -> R::Response {
    let mut server = server();
    let mut body = BytesMut::new();
    request.encode(&mut body, version).expect("a request");
    let [first, second] = [(); 2].map(|()| {
        server
            .receive(their_frame::<R>(version, &body))
            .expect("understood");
        answer_body::<R>(&mut server, version)
    });
    assert_eq!(first, second);
    read_theirs(first, version).expect("readable")
}

fn named(name: &'static str, version: &'static str) -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(name.into())
        .with_client_software_version(version.into())
}

#[test]
fn the_table_is_advertised_by_rising_keys_and_beside_it_only_the_version_of_groups() {
    assert!(APIS.is_sorted_by_key(|api| api.key));
    for version in 0..=4 {
        let answer = ask(version, &named("oracle", "1"));
        let told = answer
            .api_keys
            .iter()
            .map(|it| (it.api_key, it.min_version, it.max_version));
        assert!(told.eq(APIS.map(|api| (api.key, api.advertised_min, api.max))));
        let mut rest = ApiVersionsResponse::default();
        if version >= 3 {
            let finalized = api_versions_response::FinalizedFeatureKey::default()
                .with_name("group.version".into())
                .with_min_version_level(1)
                .with_max_version_level(1);
            rest = rest
                .with_finalized_features_epoch(0)
                .with_finalized_features(vec![finalized]);
        }
        // Earlier clients cannot read a range that begins at 0 (KAFKA-17011).
        if version >= 4 {
            let supported = api_versions_response::SupportedFeatureKey::default()
                .with_name("group.version".into())
                .with_max_version(1);
            rest = rest.with_supported_features(vec![supported]);
        }
        assert_eq!(answer.with_api_keys(Vec::new()), rest);
    }
}

#[test]
fn the_versions_of_transactions_and_share_groups_are_told_from_their_feature_levels_on() {
    let told = |name: &str, level, version| {
        let mut server = server();
        let mut image = Image::default();
        let mut body = BytesMut::new();
        let controller = Record::Controller(ControllerRecord::default());
        image.apply(&[controller, Record::Level(LevelRecord { level })], 1);
        server.set_feature_level(&image);
        named("oracle", "1")
            .encode(&mut body, version)
            .expect("a request");
        server
            .receive(their_frame::<ApiVersionsRequest>(version, &body))
            .expect("understood");
        let body = answer_body::<ApiVersionsRequest>(&mut server, version);
        let answer: ApiVersionsResponse = read_theirs(body, version).expect("readable");
        let supported = answer
            .supported_features
            .iter()
            .find(|it| &*it.name == name);
        let finalized = answer
            .finalized_features
            .iter()
            .find(|it| &*it.name == name);
        (
            supported.map(|it| (it.min_version, it.max_version)),
            finalized.map(|it| it.max_version_level),
        )
    };
    for (name, level, max) in [("transaction.version", 5, 2), ("share.version", 7, 1)] {
        assert_eq!(told(name, level - 1, 4), (None, None));
        assert_eq!(told(name, level, 4), (Some((0, max)), Some(max)));
        assert_eq!(told(name, level, 3), (None, Some(max)));
    }
    assert_eq!(told("share.version", 8, 4), (Some((0, 2)), Some(2)));
}

#[test]
fn only_the_oldest_versions_of_produce_are_advertised_and_refused() {
    let mut refused = Vec::new();
    for api in &APIS {
        let versions = api.advertised_min..=api.max;
        let closes = |version: &i16| server().receive(generated::request(api, *version)).is_err();
        refused.extend(versions.filter(closes).map(|version| (api.key, version)));
    }
    assert_eq!(refused, [(0, 0), (0, 1), (0, 2)]);
}

#[test]
fn clients_with_names_unfit_for_metrics_are_refused() {
    let told = |(name, version)| {
        let answer = ask(3, &named(name, version));
        (answer.error_code, answer.api_keys.len())
    };
    for client in [("a-b.c", "1"), ("a", "0.1-x"), ("9", "9")] {
        assert_eq!(told(client), (0, APIS.len()), "{client:?}");
    }
    for client in [
        ("my client", "1"),
        ("a_b", "1"),
        ("", "1"),
        ("a", ""),
        ("-a", "1"),
        ("a", "1."),
    ] {
        assert_eq!(told(client), (42, 0), "{client:?}");
    }
}

/// The other tests take their versions from the API table, so they would not notice a version removed from it.
const SERVED_ONCE: &[(ApiKey, i16, i16)] = &[
    (ApiKey::Produce, 0, 13),
    (ApiKey::Fetch, 4, 18),
    (ApiKey::ListOffsets, 1, 11),
    (ApiKey::Metadata, 0, 13),
    (ApiKey::FindCoordinator, 0, 6),
    (ApiKey::SaslHandshake, 0, 1),
    (ApiKey::ApiVersions, 0, 4),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::DeleteRecords, 0, 2),
    (ApiKey::InitProducerId, 0, 5),
    (ApiKey::OffsetForLeaderEpoch, 2, 4),
    (ApiKey::SaslAuthenticate, 0, 2),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::OffsetCommit, 2, 10),
    (ApiKey::OffsetFetch, 1, 10),
    (ApiKey::JoinGroup, 0, 9),
    (ApiKey::Heartbeat, 0, 4),
    (ApiKey::LeaveGroup, 0, 5),
    (ApiKey::SyncGroup, 0, 5),
    (ApiKey::DescribeGroups, 0, 6),
    (ApiKey::ListGroups, 0, 5),
    (ApiKey::DescribeAcls, 1, 3),
    (ApiKey::CreateAcls, 1, 3),
    (ApiKey::DeleteAcls, 1, 3),
    (ApiKey::AlterClientQuotas, 0, 1),
    (ApiKey::AlterUserScramCredentials, 0, 0),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::AlterReplicaLogDirs, 1, 2),
    (ApiKey::DescribeLogDirs, 1, 5),
    (ApiKey::DeleteGroups, 0, 2),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeClientQuotas, 0, 1),
    (ApiKey::DescribeUserScramCredentials, 0, 0),
    (ApiKey::DescribeCluster, 0, 2),
    (ApiKey::DescribeProducers, 0, 0),
    (ApiKey::ConsumerGroupHeartbeat, 0, 1),
    (ApiKey::ConsumerGroupDescribe, 0, 1),
    (ApiKey::ListConfigResources, 0, 1),
    (ApiKey::DescribeTopicPartitions, 0, 0),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::AlterPartitionReassignments, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::UnregisterBroker, 0, 0),
    (ApiKey::AddRaftVoter, 0, 0),
    (ApiKey::RemoveRaftVoter, 0, 0),
    (ApiKey::AddPartitionsToTxn, 0, 3),
    (ApiKey::AddOffsetsToTxn, 0, 4),
    (ApiKey::EndTxn, 0, 5),
    (ApiKey::WriteTxnMarkers, 1, 2),
    (ApiKey::TxnOffsetCommit, 0, 5),
    (ApiKey::DescribeTransactions, 0, 0),
    (ApiKey::ListTransactions, 0, 2),
    (ApiKey::ShareGroupHeartbeat, 1, 1),
    (ApiKey::ShareGroupDescribe, 1, 1),
    (ApiKey::ShareFetch, 1, 2),
    (ApiKey::ShareAcknowledge, 1, 2),
    (ApiKey::DescribeShareGroupOffsets, 0, 1),
    (ApiKey::AlterShareGroupOffsets, 0, 0),
    (ApiKey::DeleteShareGroupOffsets, 0, 0),
];

#[test]
fn a_version_that_was_served_once_is_still_served() {
    let told = ask(0, &named("oracle", "1")).api_keys;
    for &(key, min, max) in SERVED_ONCE {
        let api = told.iter().find(|it| it.api_key == key as i16);
        let covers = api.is_some_and(|it| it.min_version <= min && max <= it.max_version);
        assert!(covers, "{key:?}: {api:?}");
    }
}
