//! The retriable errors of each API. They are allowed at any time during the faults, and need no specific cause.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode::{self, *};
use seedlog_core::ids::{NodeId, PartitionId};

use super::context::Context;
use crate::cluster::history::Promise;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, Violation, require};

const OF_LEADERS: &[ErrorCode] = &[
    NotLeaderOrFollower,
    UnknownTopicId,
    UnknownTopicOrPartition,
    KafkaStorageError,
    RequestTimedOut,
];
const OF_READS: &[ErrorCode] = &[FencedLeaderEpoch, UnknownLeaderEpoch, OffsetNotAvailable];
const OF_COORDINATORS: &[ErrorCode] = &[
    NotCoordinator,
    CoordinatorNotAvailable,
    CoordinatorLoadInProgress,
    RequestTimedOut,
];
const OF_CONTROLLER: &[ErrorCode] = &[RequestTimedOut, KafkaStorageError, ThrottlingQuotaExceeded];

/// Whether this error is retriable for the API with this key.
#[rustfmt::skip]
pub fn is_retriable(key: i16, error: ErrorCode) -> bool {
    use Request::*;
    let lists: [&[ErrorCode]; 2] = match Request::empty(key) {
        Some(Produce(_) | WriteTxnMarkers(_)) => [OF_LEADERS, &[NotEnoughReplicas]],
        Some(Fetch(_) | ListOffsets(_) | OffsetForLeaderEpoch(_)) => [OF_LEADERS, OF_READS],
        Some(DeleteRecords(_) | DescribeProducers(_)) => [OF_LEADERS, &[OffsetNotAvailable]],
        Some(ShareFetch(_) | ShareAcknowledge(_)) => [OF_LEADERS, &[]],
        Some(FindCoordinator(_)) => [&[CoordinatorNotAvailable], &[]],
        Some(OffsetCommit(_) | TxnOffsetCommit(_) | OffsetDelete(_) | AddPartitionsToTxn(_)) => {
            [OF_COORDINATORS, &[UnknownTopicOrPartition]]
        }
        Some(
            JoinGroup(_) | SyncGroup(_) | Heartbeat(_) | LeaveGroup(_) | ConsumerGroupHeartbeat(_) | OffsetFetch(_)
            | DeleteGroups(_) | DescribeGroups(_) | ConsumerGroupDescribe(_) | ListGroups(_) | InitProducerId(_)
            | AddOffsetsToTxn(_) | EndTxn(_) | DescribeTransactions(_) | ListTransactions(_) | ShareGroupHeartbeat(_)
            | ShareGroupDescribe(_) | DescribeShareGroupOffsets(_) | AlterShareGroupOffsets(_) | DeleteShareGroupOffsets(_)
        ) => [OF_COORDINATORS, &[]],
        // Some brokers may not be registered yet.
        Some(CreateTopics(_) | CreatePartitions(_)) => {
            [OF_CONTROLLER, &[InvalidReplicationFactor, InvalidReplicaAssignment]]
        }
        Some(request) if request.needs_controller() => [OF_CONTROLLER, &[]],
        _ => [&[], &[]],
    };
    lists.iter().any(|it| it.contains(&error))
}

impl Context<'_> {
    /// Checks that `error` is NONE, retriable, or one of the `refusals` that the request may get.
    pub fn allows(&self, error: ErrorCode, refusals: &[ErrorCode]) -> Verdict {
        require!(
            error == None || refusals.contains(&error) || self.may_retry(error),
            "implausible",
            "n{} answers {} with {}",
            self.call.node.0,
            self.api.name,
            error.name()
        );
        Ok(())
    }

    pub fn may_retry(&self, error: ErrorCode) -> bool {
        is_retriable(self.api.key, error)
    }

    /// Whether the last request may have reached a former leader within its lease, which lacks its successor's batches.
    pub fn may_be_deposed(&self, id: PartitionId) -> bool {
        self.history
            .metadata
            .may_be_deposed(id, self.call.node, self.call.sent_us)
    }

    /// Like [`Self::may_be_deposed`], and counts the excuse if it applies.
    pub fn excuses_former_leader(&mut self, id: PartitionId) -> bool {
        let applies = self.may_be_deposed(id);
        self.findings.excuses(Excuse::FormerLeader, applies)
    }

    /// Checks that OUT_OF_ORDER_SEQUENCE_NUMBER for a producer's oldest batch has an accepted cause.
    pub fn judge_refused_oldest(
        &mut self,
        id: PartitionId,
        producer: i64,
        sequence: i32,
    ) -> Verdict {
        if self.excuses_former_leader(id) {
            return Ok(());
        }
        let below = self.history.log(id).restarted_at;
        require!(
            self.findings.excuses(Excuse::BeganAnew, below > 0),
            "overtaken",
            "{id:?} refuses {sequence}, the oldest batch of producer {producer}"
        );
        self.history.promises.push(Promise::Deleted {
            id,
            producer,
            sequence,
            below,
        });
        Ok(())
    }

    /// Checks the response to an InitProducerId without a transactional id. Returns the producer id on success.
    pub fn producer_id(
        &mut self,
        response: &InitProducerIdResponse,
    ) -> Result<Option<i64>, Violation> {
        self.allows(response.error, &[])?;
        let id = (response.error == None).then_some(response.producer_id);
        id.map_or(Ok(()), |it| self.history.producer_id(it))?;
        Ok(id)
    }

    /// Checks the response to a FindCoordinator. Returns the coordinator on success.
    pub fn coordinator(
        &self,
        response: &FindCoordinatorResponse,
    ) -> Result<Option<NodeId>, Violation> {
        let response = &response.coordinators[0];
        self.allows(response.error, &[])
            .map(|()| (response.error == None).then_some(response.node))
    }
}

/// Returns the first error in a response, or NONE.
pub fn first_error(response: &Response) -> ErrorCode {
    let mut first = None;
    response.for_each_error(|it| {
        if first == None {
            first = it
        }
    });
    first
}
