//! The errors after which a client tries again, and what must have happened for a broker to return each.

use seedlog_core::api::InitProducerIdResponse;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::scene::Scene;
use crate::cluster::findings::{require, Verdict, Violation};
use crate::cluster::history::Promise;
use crate::cluster::troubles::UNFIT_US;

/// What a request depends on.
#[derive(Clone, Copy, Debug)]
pub enum Subject {
    /// The leader of this partition.
    Partition(PartitionId),
    /// The coordinator of a group that this partition holds.
    Group(PartitionId),
    /// Knowing who that coordinator is.
    Coordinator(PartitionId),
    /// The controller, through the broker that was asked.
    Controller,
    /// The controller, for a move of replicas.
    Reassignment,
}

impl Scene<'_> {
    /// A trouble during the last call explains this error.
    pub fn explains(&self, subject: Subject, error: ErrorCode) -> bool {
        use ErrorCode::*;
        let (troubles, since_us) = (&self.history.troubles, self.call.sent_us);
        let node = self.call.node.0 as usize;
        let is_asked_well = troubles.are_well(1 << node, since_us);
        match (subject, error) {
            (Subject::Partition(id) | Subject::Group(id), KafkaStorageError) => {
                troubles.has_failed(node, id, since_us)
            }
            (Subject::Partition(id), FencedLeaderEpoch) if self.old_routes.contains(&id) => true,
            (
                Subject::Partition(id),
                NotLeaderOrFollower
                | UnknownTopicId
                | UnknownTopicOrPartition
                | FencedLeaderEpoch
                | UnknownLeaderEpoch
                | OffsetNotAvailable
                | NotEnoughReplicas
                | RequestTimedOut,
            )
            | (
                Subject::Group(id),
                NotCoordinator
                | CoordinatorNotAvailable
                | CoordinatorLoadInProgress
                | RequestTimedOut,
            ) => !self.is_steady(id),
            // An offset is committed for a topic that the coordinator has not heard of yet.
            (Subject::Group(_), UnknownTopicOrPartition) => {
                !is_asked_well || troubles.has_new_partitions(since_us)
            }
            (Subject::Coordinator(id), CoordinatorNotAvailable) => {
                let leader = troubles.partitions.get(&id).map(|it| it.leader);
                !is_asked_well || leader.is_none_or(|it| !troubles.is_steady(id, it, since_us))
            }
            (Subject::Reassignment, KafkaStorageError) => {
                troubles.has_controller_failed(since_us.saturating_sub(UNFIT_US))
            }
            (Subject::Reassignment, _) => self.explains(Subject::Controller, error),
            (Subject::Controller, KafkaStorageError) => troubles.has_controller_failed(since_us),
            (
                Subject::Controller,
                RequestTimedOut | CoordinatorLoadInProgress | CoordinatorNotAvailable,
            ) => !is_asked_well,
            // Not all brokers are registered.
            (Subject::Controller, InvalidReplicationFactor | InvalidReplicaAssignment) => {
                !troubles.are_well(u8::MAX, since_us)
                    && (self.plan.observers > 0 || !self.history.unregistered.is_empty())
            }
            _ => false,
        }
    }

    /// This error asks an idempotent producer to send a batch again, because the leader has forgotten its earlier ones.
    /// That takes their deletion, or a day without another.
    pub fn has_forgotten_producer(&self, id: PartitionId, error: ErrorCode) -> bool {
        let is_trimmed = self
            .history
            .logs
            .get(&id)
            .is_some_and(|it| it.start_asked > 0);
        error == ErrorCode::NotEnoughReplicas && (is_trimmed || self.history.may_expire_producers())
    }

    /// The broker of the last call may have been a former leader within its lease, which lacks its successor's batches.
    pub fn may_be_deposed(&self, id: PartitionId) -> bool {
        !self.has_led(id)
            && self
                .history
                .troubles
                .may_have_former_leader(id, self.call.sent_us)
    }

    /// Judges OUT_OF_ORDER_SEQUENCE_NUMBER for a producer's oldest batch. As in Kafka, a replica that began behind a committed
    /// batch cannot recognise its retry.
    pub fn judge_refused_oldest(
        &mut self,
        id: PartitionId,
        producer: i64,
        sequence: i32,
    ) -> Verdict {
        if self.may_be_deposed(id) {
            return Ok(());
        }
        let below = self.history.log(id).restarted_at;
        require!(
            below > 0,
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

    /// Judges the response to an InitProducerId without a transactional id, and returns the id if it has one.
    pub fn producer_id(&mut self, told: &InitProducerIdResponse) -> Result<Option<i64>, Violation> {
        self.allows("InitProducerId", Subject::Controller, told.error, &[])?;
        if told.error != ErrorCode::None {
            return Ok(None);
        }
        self.history.producer_id(told.producer_id)?;
        Ok(Some(told.producer_id))
    }

    /// The response has no error, one of the `refusals` that its request may get, or one that a trouble explains.
    pub fn allows(
        &self,
        api: &str,
        subject: Subject,
        error: ErrorCode,
        refusals: &[ErrorCode],
    ) -> Verdict {
        require!(
            error == ErrorCode::None || refusals.contains(&error) || self.explains(subject, error),
            "implausible",
            "n{} answers {api} with {}, and nothing since {} us explains that: {subject:?}",
            self.call.node.0,
            error.name(),
            self.call.sent_us
        );
        Ok(())
    }
}
