//! Takes a fetch through its partitions, responds with what it has acquired, and parks it if that is nothing.

use super::hosted::QueueKey;
use super::pending::{Part, PendingRequest, Phase, fetch_of, fetch_response};
use super::{PendingId, Queues};
use crate::contract::{ShardMessage, ShardResponse};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::storage::Storage;
use crate::turn::Turn;

impl Queues {
    /// Visits the partitions of a fetch until one needs a read, or until the fetch is complete.
    pub(super) fn advance(&mut self, turn: &mut Turn, storage: &Storage, id: PendingId) {
        loop {
            let Some((worker, fetch)) = fetch_of(&mut self.pending, id) else {
                return;
            };
            if fetch.phase != Phase::Reading {
                return;
            }
            let next = fetch.request.partitions.get(fetch.next).copied();
            let key_of = |partition| QueueKey::new(partition, &worker.group);
            let Some((partition, is_added)) = next.filter(|_| fetch.budget.records > 0) else {
                // This queue may have passed the turn to read to this fetch.
                self.touched.extend(next.map(|it| key_of(it.0)));
                fetch.phase = Phase::Saving;
                self.pending[&id].report_acquired(turn);
                return self.respond_if_saved(turn, id);
            };
            let key = key_of(partition);
            match self.visit(turn, storage, id, &key, is_added) {
                Ok(true) => return,
                Ok(false) => self.leave(id, key, ErrorCode::None),
                Err(error) => self.leave(id, key, error),
            }
        }
    }

    /// Moves a fetch on from this partition.
    pub(super) fn leave(&mut self, id: PendingId, key: QueueKey, error: ErrorCode) {
        if let Some(PendingRequest {
            fetch: Some(fetch),
            parts,
            ..
        }) = self.pending.get_mut(&id)
        {
            (fetch.next, fetch.from) = (fetch.next + 1, 0);
            // A client ignores the records of a partition with an error.
            if error != ErrorCode::None && parts.last().is_none_or(|it| it.id != key.id) {
                parts.push(Part {
                    id: key.id,
                    error,
                    ..Part::default()
                });
            }
        }
        self.touched.insert(key);
    }

    /// Returns whether the fetch now waits for a read of this queue.
    fn visit(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        id: PendingId,
        key: &QueueKey,
        is_added: bool,
    ) -> Result<bool, ErrorCode> {
        let replica = self.leading(turn, storage, key)?;
        self.load(turn, key, replica)?;
        let (now, is_full) = (self.clock.time(), self.is_full());
        let pending = fetch_of(&mut self.pending, id);
        let Some((hosted, (_, fetch))) = self.all.get_mut(key).zip(pending) else {
            return Ok(false);
        };
        hosted.used_at = now;
        hosted.refresh(turn, key, replica, now, &mut self.report);
        let Some(plan) = hosted.plan(replica, fetch.from, &fetch.budget, is_full, now) else {
            // Only an empty group is reset, so the first fetch after a reset is usually that of a new session.
            hosted.want_check(is_added && fetch.from == 0);
            return hosted.error().map_or(Ok(false), Err);
        };
        if hosted.reader.is_some() {
            let waits = !fetch.budget.has_records;
            hosted.readers.extend(waits.then_some(id));
            return Ok(waits);
        }
        hosted.reader = Some(id);
        self.start_read(turn, key, id, plan, replica);
        Ok(true)
    }

    /// Responds to a fetch that was removed from the requests, and puts it back if it parks.
    pub(super) fn respond_to_fetch(
        &mut self,
        turn: &mut Turn,
        id: PendingId,
        mut pending: PendingRequest,
    ) {
        self.hand_to_gateway(turn, id, &mut pending);
        let (parts, group) = (
            std::mem::take(&mut pending.parts),
            pending.worker.group.clone(),
        );
        let key = |id| QueueKey::new(id, &group);
        let Some(fetch) = &mut pending.fetch else {
            return;
        };
        if let Some(&(partition, _)) = fetch.request.partitions.get(fetch.next) {
            self.all
                .get_mut(&key(partition))
                .into_iter()
                .for_each(|it| it.readers.retain(|it| *it != id));
            self.touched.insert(key(partition));
        }
        let parks =
            fetch.request.may_park && parts.iter().all(|it| it.delivery.acquired.is_empty());
        let mut failed = Vec::from_iter(parts.iter().map(|it| it.id));
        turn.respond(pending.caller, ShardResponse::Admin(fetch_response(parts)));
        if !parks {
            self.fetches.remove(&pending.caller);
            return;
        }
        // A queue that cannot be read would wake the fetch again and again.
        failed.sort();
        fetch
            .request
            .partitions
            .retain(|it| failed.binary_search(&it.0).is_err());
        (fetch.phase, pending.unsaved) = (Phase::Parked, 0);
        let mut unloaded = None;
        for (partition, _) in &fetch.request.partitions {
            match self.all.get_mut(&key(*partition)) {
                Some(it) => drop(it.parked.insert(id, fetch.request.all_partitions)),
                None => unloaded = Some(*partition),
            }
            self.touched.insert(key(*partition));
        }
        self.pending.insert(id, pending);
        unloaded.into_iter().for_each(|it| self.wake(turn, id, it));
    }

    /// Removes a parked fetch from all its queues.
    fn unpark(&mut self, id: PendingId) {
        let Some((worker, fetch)) = fetch_of(&mut self.pending, id) else {
            return;
        };
        for (partition, _) in std::mem::take(&mut fetch.request.partitions) {
            let key = QueueKey::new(partition, &worker.group);
            // The last one to leave lets the queue set its timer for eviction.
            if self
                .all
                .get_mut(&key)
                .is_some_and(|it| it.parked.remove(&id).is_some() && it.parked.is_empty())
            {
                self.touched.insert(key);
            }
        }
    }

    /// Tells a parked fetch's gateway to start another round.
    pub(super) fn wake(&mut self, turn: &mut Turn, id: PendingId, by: PartitionId) {
        self.unpark(id);
        if let Some(PendingRequest {
            caller,
            fetch: Some(fetch),
            ..
        }) = self.pending.get_mut(&id)
        {
            fetch.phase = Phase::Woken(by);
            turn.send_to_shard(
                caller.shard,
                ShardMessage::Wake {
                    token: caller.token,
                },
            );
        }
    }

    /// Ends the caller's fetch, if it has one. A fetch that has not responded yet takes back what it has acquired.
    pub fn cancel(&mut self, turn: &mut Turn, caller: Caller) {
        let Some(id) = self.fetches.remove(&caller) else {
            return;
        };
        self.begin(turn);
        let Some(PendingRequest {
            worker,
            parts,
            fetch: Some(fetch),
            ..
        }) = self.pending.get_mut(&id)
        else {
            return;
        };
        match fetch.phase {
            Phase::Reading | Phase::Saving => {
                fetch.request.may_park = false;
                parts.iter_mut().for_each(|it| it.is_unsaved = true);
                self.respond(turn, id);
            }
            Phase::Parked => self.unpark(id),
            Phase::Woken(partition) => {
                let key = QueueKey::new(partition, &worker.group);
                if self
                    .all
                    .get_mut(&key)
                    .is_some_and(|it| it.woken.take_if(|it| *it == id).is_some())
                    && !planted!(turn, EndedFetchKeepsWakeUp)
                {
                    self.touched.insert(key);
                }
            }
        }
        self.pending.remove(&id);
    }
}
