//! The rights that each API needs: the table of `docs/security.md`, written independently of the broker's `access/`.
//!
//! The table covers the requests of the simulated clients, which name one topic or group each.

use seedlog_core::api::AclOperation::{self, *};
use seedlog_core::api::AclResourceType::{Cluster, Group, Topic, TransactionalId};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::model::{Model, Right};

/// Alternative rights, one of which a request needs. A client with none of them gets the error for the last.
pub type Need = Vec<Right>;

pub fn topic(operation: AclOperation, name: &str) -> Right {
    Right::On(operation, Topic, name.into())
}

pub fn group(operation: AclOperation, id: &str) -> Right {
    Right::On(operation, Group, id.into())
}

pub fn transaction(operation: AclOperation, id: &str) -> Right {
    Right::On(operation, TransactionalId, id.into())
}

pub fn cluster(operation: AclOperation) -> Right {
    Right::On(operation, Cluster, CLUSTER_RESOURCE.into())
}

pub fn error_for(need: &Need) -> ErrorCode {
    match need.last() {
        Some(Right::On(_, Topic, _)) => ErrorCode::TopicAuthorizationFailed,
        Some(Right::On(_, Group, _)) => ErrorCode::GroupAuthorizationFailed,
        Some(Right::On(_, TransactionalId, _)) => ErrorCode::TransactionalIdAuthorizationFailed,
        _ => ErrorCode::ClusterAuthorizationFailed,
    }
}

/// Returns the name of a topic that is given by name or by id.
pub fn name_of<'a>(model: &'a Model, topic: &'a TopicRef) -> &'a str {
    let known = model.topics.get(&topic.id);
    known.map_or(&topic.name, |it| &it.0)
}

fn of_configs(operation: AclOperation, resource_type: i8, name: &str) -> Right {
    match resource_type {
        RESOURCE_TOPIC => topic(operation, name),
        _ => cluster(operation),
    }
}

fn of_heartbeat(group_id: &str, names: &Option<Vec<String>>) -> Vec<Need> {
    let topics = names.iter().flatten().map(|it| topic(Describe, it));
    let all = [group(Read, group_id)].into_iter().chain(topics);
    all.map(|it| vec![it]).collect()
}

fn of_queues(model: &Model, group_id: &Option<String>, topics: &[ShareTopic]) -> Vec<Need> {
    let names = topics
        .iter()
        .filter_map(|it| model.topics.get(&it.topic_id));
    let on_group = group(Read, group_id.as_deref().unwrap_or_default());
    let all = [on_group]
        .into_iter()
        .chain(names.map(|it| topic(Read, &it.0)));
    all.map(|it| vec![it]).collect()
}

/// Returns the rights that a request needs, in the order in which a broker checks them.
#[rustfmt::skip]
pub fn needs(model: &Model, request: &Request) -> Vec<Need> {
    let on = |operation, it: &TopicRef| topic(operation, name_of(model, it));
    let one = |right| vec![vec![right]];
    let each = |rights: Vec<Right>| Vec::from_iter(rights.into_iter().map(|it| vec![it]));
    match request {
        Request::Produce(it) => each(it.transactional_id.iter().map(|it| transaction(Write, it)).chain([on(Write, &it.topics[0].topic)]).collect()),
        Request::InitProducerId(InitProducerIdRequest { transactional_id: Some(id), .. }) => one(transaction(Write, id)),
        Request::InitProducerId(_) => vec![vec![Right::WriteAnyTopic, cluster(IdempotentWrite)]],
        Request::Fetch(it) => each(it.topics.iter().map(|it| on(Read, &it.topic)).collect()),
        Request::DescribeProducers(it) => one(on(Read, &it.topics[0].topic)),
        Request::ListOffsets(it) => one(on(Describe, &it.topics[0].topic)),
        Request::Metadata(it) => each(it.topics.iter().flatten().map(|it| topic(Describe, it.name())).collect()),
        Request::DescribeTopicPartitions(it) => each(it.topics.iter().map(|it| topic(Describe, &it.name)).collect()),
        Request::OffsetForLeaderEpoch(it) => vec![vec![cluster(ClusterAction), on(Describe, &it.topics[0].topic)]],
        Request::CreateTopics(it) => vec![vec![cluster(Create), topic(Create, &it.topics[0].name)]],
        Request::DeleteTopics(it) => {
            let name = it.topics[0].name.as_deref().unwrap_or_default();
            [Describe, Delete].map(|it| vec![cluster(Delete), topic(it, name)]).into()
        }
        Request::CreatePartitions(it) => one(topic(Alter, &it.topics[0].name)),
        Request::DeleteRecords(it) => one(on(Delete, &it.topics[0].topic)),
        Request::DescribeConfigs(it) => one(of_configs(DescribeConfigs, it.resources[0].resource_type, &it.resources[0].resource_name)),
        Request::AlterConfigs(it) => one(of_configs(AlterConfigs, it.resources[0].resource_type, &it.resources[0].resource_name)),
        Request::IncrementalAlterConfigs(it) => one(of_configs(AlterConfigs, it.resources[0].resource_type, &it.resources[0].resource_name)),
        Request::FindCoordinator(it) if it.key_type == 1 => one(transaction(Describe, &it.keys[0])),
        Request::FindCoordinator(it) => one(group(Describe, &it.keys[0])),
        Request::DescribeGroups(it) => one(group(Describe, &it.groups[0])),
        Request::ConsumerGroupDescribe(it) => one(group(Describe, &it.groups[0])),
        Request::JoinGroup(it) => one(group(Read, &it.group_id)),
        Request::SyncGroup(it) => one(group(Read, &it.group_id)),
        Request::Heartbeat(it) => one(group(Read, &it.group_id)),
        Request::LeaveGroup(it) => one(group(Read, &it.group_id)),
        Request::ConsumerGroupHeartbeat(it) => of_heartbeat(&it.group_id, &it.topic_names),
        Request::OffsetCommit(it) => each(vec![group(Read, &it.group_id), on(Read, &it.topics[0].topic)]),
        Request::OffsetFetch(it) => {
            let topics = it.groups[0].topics.iter().flatten().map(|it| on(Describe, &it.topic));
            each([group(Describe, &it.groups[0].group_id)].into_iter().chain(topics).collect())
        }
        Request::OffsetDelete(it) => each(vec![group(Delete, &it.group_id), topic(Read, &it.topics[0].name)]),
        Request::DeleteGroups(it) => one(group(Delete, &it.groups[0])),
        Request::ShareGroupHeartbeat(it) => of_heartbeat(&it.group_id, &it.topic_names),
        Request::ShareGroupDescribe(it) => one(group(Describe, &it.groups[0])),
        Request::ShareFetch(it) => of_queues(model, &it.group_id, &it.topics),
        Request::ShareAcknowledge(it) => of_queues(model, &it.group_id, &it.topics),
        Request::DescribeShareGroupOffsets(it) => {
            let topics = it.groups[0].topics.iter().flatten().map(|it| topic(Describe, &it.name));
            each([group(Describe, &it.groups[0].group_id)].into_iter().chain(topics).collect())
        }
        Request::AlterShareGroupOffsets(it) => each(vec![group(Read, &it.group_id), topic(Read, &it.topics[0].name)]),
        Request::DeleteShareGroupOffsets(it) => each(vec![group(Delete, &it.group_id), topic(Read, &it.topics[0].name)]),
        Request::DescribeAcls(_) | Request::DescribeLogDirs(_) | Request::DescribeQuorum(_)
        | Request::DescribeUserScramCredentials(_) | Request::ListPartitionReassignments(_) => one(cluster(Describe)),
        Request::CreateAcls(_) | Request::DeleteAcls(_) | Request::AlterUserScramCredentials(_)
        | Request::AlterPartitionReassignments(_) | Request::AlterReplicaLogDirs(_) | Request::ElectLeaders(_)
        | Request::UpdateFeatures(_) | Request::UnregisterBroker(_) | Request::AddRaftVoter(_)
        | Request::RemoveRaftVoter(_) => one(cluster(Alter)),
        Request::DescribeClientQuotas(_) | Request::ListConfigResources(_) => one(cluster(DescribeConfigs)),
        Request::AlterClientQuotas(_) => one(cluster(AlterConfigs)),
        Request::AddPartitionsToTxn(it) => each(vec![transaction(Write, &it.transactional_id), topic(Write, &it.topics[0].name)]),
        Request::AddOffsetsToTxn(it) => each(vec![transaction(Write, &it.transactional_id), group(Read, &it.group_id)]),
        Request::TxnOffsetCommit(it) => {
            each(vec![transaction(Write, &it.transactional_id), group(Read, &it.group_id), topic(Read, &it.topics[0].name)])
        }
        Request::EndTxn(it) => one(transaction(Write, &it.transactional_id)),
        Request::DescribeTransactions(it) => one(transaction(Describe, &it.transactional_ids[0])),
        Request::WriteTxnMarkers(_) => vec![vec![cluster(ClusterAction), cluster(Alter)]],
        Request::ListGroups(_) | Request::ListTransactions(_) | Request::DescribeCluster(_) | Request::SaslHandshake(_)
        | Request::SaslAuthenticate(_) => Vec::new(),
    }
}

/// Whether this response has an error that takes precedence over the authorization error for the request's last need.
pub fn hides_last_need(response: &Response) -> bool {
    match response {
        Response::DeleteTopics(it) => it.topics[0].error == ErrorCode::UnknownTopicOrPartition,
        Response::OffsetDelete(it) => it.error != ErrorCode::None,
        Response::AlterShareGroupOffsets(it) => it.error != ErrorCode::None,
        Response::DeleteShareGroupOffsets(it) => it.error != ErrorCode::None,
        _ => false,
    }
}

macro_rules! counters {
    (
        core { $($name:ident = $key:literal, $request:ident -> $response:ident $(, $option:ident $values:tt)*;)* }
        net $answered_by_the_connection:tt
    ) => {
        /// Each API's key, with the counters of its allowed and its denied requests under `enforce`.
        pub const COUNTERS: &[(i16, [&str; 2])] = &[$(
            ($key, [concat!("allowed-", stringify!($name)), concat!("denied-", stringify!($name))]),
        )*];
    };
}

seedlog_core::with_apis!(counters);
