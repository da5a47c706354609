//! Follows acquired records from their save until they have left the broker. `span.rs` has the steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::hosted::QueueKey;
use super::pending::{Acquired, Leaving, PendingRequest};
use super::span::{SpanState, len};
use super::{PendingId, Queues};
use crate::contract::Worker;
use crate::ids::{Caller, PartitionId};
use crate::turn::Turn;

impl Queues {
    /// Keeps the parts of a fetch whose counts are stored, and takes the others back.
    pub(super) fn hand_to_gateway(
        &mut self,
        turn: &Turn,
        fetch: PendingId,
        pending: &mut PendingRequest,
    ) {
        let (worker, mut parts) = (&pending.worker, Vec::new());
        pending.parts.retain(|part| {
            let acquired = &part.delivery.acquired;
            let key = QueueKey::new(part.id, &worker.group);
            let hosted = self.all.get_mut(&key);
            let Some(hosted) = hosted.filter(|it| it.generation == part.generation) else {
                return acquired.is_empty();
            };
            let Some(queue) = hosted.queue_mut() else {
                return acquired.is_empty();
            };
            if !part.is_unsaved {
                queue.advance(acquired, fetch, &SpanState::Leaving(worker.clone(), fetch));
                parts.extend((!acquired.is_empty()).then(|| Acquired {
                    id: part.id,
                    generation: part.generation,
                    ranges: acquired.clone(),
                }));
            } else if planted!(turn, CancelledFetchKeepsCount) {
                queue.advance(acquired, fetch, &SpanState::Available);
            } else {
                hosted.take_back(acquired, fetch);
            }
            self.touched.insert(key);
            !part.is_unsaved
        });
        if !parts.is_empty() {
            self.leaving
                .insert(pending.caller, Leaving { fetch, parts });
        }
    }

    /// Starts the locks of a fetch's records in the `partitions` that its worker was sent, and takes the others back.
    pub(super) fn delivered(
        &mut self,
        turn: &Turn,
        caller: Caller,
        worker: &Arc<Worker>,
        partitions: &[PartitionId],
    ) {
        let Some(Leaving { fetch, parts }) = self.leaving.remove(&caller) else {
            return;
        };
        let partitions = BTreeSet::from_iter(partitions);
        for Acquired {
            id,
            generation,
            ranges,
        } in parts
        {
            let has_left = partitions.contains(&id);
            let records = ranges
                .iter()
                .filter(|it| has_left && it.dead_letter.is_none());
            self.report.delivered += records.map(|it| len(&it.offsets)).sum::<u64>();
            let key = QueueKey::new(id, &worker.group);
            let hosted = self
                .all
                .get_mut(&key)
                .filter(|it| it.generation == generation);
            let Some(hosted) = hosted else {
                continue;
            };
            if !has_left && !planted!(turn, WithheldRecordsSpendAttempts) {
                hosted.take_back(&ranges, fetch);
            } else if let Some((queue, mut cx)) =
                hosted.attempts(self.clock.time(), &mut self.report)
            {
                queue.deliver(&ranges, fetch, worker, &mut cx);
            }
            self.touched.insert(key);
        }
    }
}
