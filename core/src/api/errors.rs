//! Finds the error codes in a response.

use super::{Response, ShareFetchResponse};
use crate::error_code::ErrorCode;

impl Response {
    /// Calls `found` for each error in the response: at the top level, or of a topic, a partition or a group.
    pub fn for_each_error(&self, mut found: impl FnMut(ErrorCode)) {
        visit_errors(self, &mut found);
    }
}

/// `it.error.topics.error` calls `$found` with the response's own code, and then with that of each topic.
macro_rules! walk {
    ($found:ident, $it:ident . error $($rest:tt)*) => {{
        if $it.error != ErrorCode::None {
            $found($it.error);
        }
        walk!($found, $it $($rest)*)
    }};
    ($found:ident, $it:ident . $list:ident $($rest:tt)*) => {
        for item in &$it.$list {
            walk!($found, item $($rest)*)
        }
    };
    ($found:ident, $it:ident) => { () };
}

fn visit_share_fetch(response: &ShareFetchResponse, found: &mut impl FnMut(ErrorCode)) {
    let parts = response.topics.iter().flat_map(|it| &it.partitions);
    let errors = parts.flat_map(|it| [it.error, it.acknowledge_error]);
    let all = [response.error].into_iter().chain(errors);
    all.filter(|it| *it != ErrorCode::None).for_each(found);
}

fn visit_errors(response: &Response, found: &mut impl FnMut(ErrorCode)) {
    macro_rules! visit {
        ($($path:tt)*) => { walk!(found, $($path)*) };
    }
    match response {
        Response::Nothing => {}
        Response::Produce(it) => visit!(it.topics.partitions.error),
        Response::Fetch(it) => visit!(it.error.topics.partitions.error),
        Response::ListOffsets(it) => visit!(it.topics.partitions.error),
        Response::Metadata(it) => visit!(it.topics.error.partitions.error),
        Response::OffsetCommit(it) => visit!(it.topics.partitions.error),
        Response::OffsetFetch(it) => visit!(it.groups.error.topics.partitions.error),
        Response::FindCoordinator(it) => visit!(it.coordinators.error),
        Response::JoinGroup(it) => visit!(it.error),
        Response::Heartbeat(it) => visit!(it.error),
        Response::LeaveGroup(it) => visit!(it.error.members.error),
        Response::SyncGroup(it) => visit!(it.error),
        Response::DescribeGroups(it) => visit!(it.groups.error),
        Response::ListGroups(it) => visit!(it.error),
        Response::CreateTopics(it) => visit!(it.topics.error),
        Response::DeleteTopics(it) => visit!(it.topics.error),
        Response::DeleteRecords(it) => visit!(it.topics.partitions.error),
        Response::InitProducerId(it) => visit!(it.error),
        Response::OffsetForLeaderEpoch(it) => visit!(it.topics.partitions.error),
        Response::AddPartitionsToTxn(it) => visit!(it.topics.partitions.error),
        Response::AddOffsetsToTxn(it) => visit!(it.error),
        Response::EndTxn(it) => visit!(it.error),
        Response::WriteTxnMarkers(it) => visit!(it.markers.topics.partitions.error),
        Response::TxnOffsetCommit(it) => visit!(it.topics.partitions.error),
        Response::DescribeTransactions(it) => visit!(it.transactions.error),
        Response::ListTransactions(it) => visit!(it.error),
        Response::DescribeAcls(it) => visit!(it.error),
        Response::DescribeConfigs(it) => visit!(it.results.error),
        Response::AlterConfigs(it) => visit!(it.results.error),
        Response::AlterReplicaLogDirs(it) => visit!(it.topics.partitions.error),
        Response::DescribeLogDirs(it) => visit!(it.error.dirs.error),
        Response::CreatePartitions(it) => visit!(it.topics.error),
        Response::DeleteGroups(it) => visit!(it.groups.error),
        Response::ElectLeaders(it) => visit!(it.error.topics.partitions.error),
        Response::IncrementalAlterConfigs(it) => visit!(it.results.error),
        Response::AlterPartitionReassignments(it) => visit!(it.error.topics.partitions.error),
        Response::ListPartitionReassignments(it) => visit!(it.error),
        Response::OffsetDelete(it) => visit!(it.error.topics.partitions.error),
        Response::DescribeClientQuotas(it) => visit!(it.error),
        Response::DescribeUserScramCredentials(it) => visit!(it.error.users.error),
        Response::DescribeQuorum(it) => visit!(it.error.topics.partitions.error),
        Response::UpdateFeatures(it) => visit!(it.error.results.error),
        Response::DescribeCluster(it) => visit!(it.error),
        Response::DescribeProducers(it) => visit!(it.topics.partitions.error),
        Response::UnregisterBroker(it) => visit!(it.error),
        Response::ConsumerGroupHeartbeat(it) => visit!(it.error),
        Response::ConsumerGroupDescribe(it) => visit!(it.groups.error),
        Response::ListConfigResources(it) => visit!(it.error),
        Response::DescribeTopicPartitions(it) => visit!(it.topics.error.partitions.error),
        Response::SaslHandshake(it) => visit!(it.error),
        Response::SaslAuthenticate(it) => visit!(it.error),
        Response::CreateAcls(it) => visit!(it.results.error),
        Response::DeleteAcls(it) => visit!(it.results.error),
        Response::AlterClientQuotas(it) => visit!(it.entries.error),
        Response::AlterUserScramCredentials(it) => visit!(it.results.error),
        Response::AddRaftVoter(it) => visit!(it.error),
        Response::RemoveRaftVoter(it) => visit!(it.error),
        Response::ShareGroupHeartbeat(it) => visit!(it.error),
        Response::ShareGroupDescribe(it) => visit!(it.groups.error),
        Response::ShareFetch(it) => visit_share_fetch(it, found),
        Response::ShareAcknowledge(it) => visit!(it.error.topics.partitions.error),
        Response::DescribeShareGroupOffsets(it) => visit!(it.groups.error.topics.partitions.error),
        Response::AlterShareGroupOffsets(it) => visit!(it.error.topics.partitions.error),
        Response::DeleteShareGroupOffsets(it) => visit!(it.error.topics.error),
    }
}
