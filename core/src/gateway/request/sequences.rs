//! Gives a retriable error to a batch that is out of order only because the broker refused its predecessor.
//!
//! A producer has up to five batches of a partition in flight. If the first gets a retriable error, the log sees a gap
//! before the second. OUT_OF_ORDER_SEQUENCE_NUMBER would make librdkafka raise its epoch and renumber the
//! unacknowledged batches of all partitions, so that their leaders store them twice. Only the gateway sees every kind
//! of refusal.

use std::collections::BTreeSet;

use super::in_flight::Awaited;
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::fanout::partial::Sequence;
use crate::turn::Turn;

/// The errors of a Produce after which clients send the same batch again.
fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        CorruptMessage
            | UnknownTopicOrPartition
            | UnknownTopicId
            | NotLeaderOrFollower
            | RequestTimedOut
            | NotEnoughReplicas
            | KafkaStorageError
    )
}

impl Gateway {
    /// Replaces those errors in the complete results of a Produce, and remembers its retriable ones.
    pub(super) fn retry_behind_refusals(&mut self, turn: &Turn, token: u64) {
        let Some(Awaited::Partitions { partial, .. }) =
            self.in_flight.get(&token).map(|it| &it.awaits)
        else {
            return;
        };
        if partial.sequenced.is_empty()
            || !partial.any_error()
            || planted!(turn, OutOfOrderBehindRefusal)
        {
            return;
        }
        let unanswered = self.successors_of_unanswered(token);
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let Awaited::Partitions { partial, .. } = &mut in_flight.awaits else {
            return;
        };
        for batch in std::mem::take(&mut partial.sequenced) {
            let Some(PartitionResult::Produced(result)) = partial.part_mut(batch.slot) else {
                continue;
            };
            // A refusal counts once, so a client that has dropped the refused batch learns of its gap.
            let follows_refusal = self.successors.remove(&(in_flight.conn, batch.first));
            if result.error == ErrorCode::OutOfOrderSequenceNumber
                && (follows_refusal || unanswered.contains(&batch.first))
            {
                // Both codes mean that nothing was appended.
                result.error = ErrorCode::NotEnoughReplicas;
                result.error_message =
                    Some("the producer's previous batch was refused: retry".into());
                result.log_start_offset = -1;
            }
            if is_retriable(result.error) {
                self.successors.insert((in_flight.conn, batch.next()));
            }
        }
    }

    /// The sequences that follow the connection's earlier, unanswered batches. A shard reports a refusal only when the
    /// other partitions of that request have committed.
    fn successors_of_unanswered(&self, token: u64) -> BTreeSet<Sequence> {
        let in_flight = self.in_flight.get(&token);
        let connection = in_flight.and_then(|it| self.conns.get(&it.conn));
        let earlier = connection.into_iter().flat_map(|it| it.open.range(..token));
        let batches = earlier.flat_map(|it| match self.in_flight.get(it).map(|it| &it.awaits) {
            Some(Awaited::Partitions { partial, .. }) => &partial.sequenced[..],
            _ => &[],
        });
        batches.map(|it| it.next()).collect()
    }
}
