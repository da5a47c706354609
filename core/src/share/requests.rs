//! Takes the requests of gateways, applies acknowledgements, and responds once the changes of a request are stored.

use std::sync::Arc;

use super::hosted::{QueueKey, Waiter};
use super::pending::{Fetch, Part, PendingRequest, Phase, acknowledge_response};
use super::repeats::Sender;
use super::{PendingId, Queues};
use crate::api::AcknowledgeType;
use crate::contract::{Acknowledgements, QueueRequest, ShardResponse, Worker};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::storage::Storage;
use crate::turn::Turn;

/// How long a request waits for its reads, and then for its saves. The outcome of its acknowledgements is unknown after that.
const REQUEST_TIMEOUT_MS: u64 = 5_000;

impl Queues {
    /// Takes a gateway's request.
    pub fn receive(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        caller: Caller,
        worker: Arc<Worker>,
        request: QueueRequest,
    ) {
        self.begin(turn);
        match request {
            QueueRequest::CloseConnection => {
                let frees_all = planted!(turn, CloseFreesOtherConnection);
                let is_gone = |it: &Worker| {
                    it.member == worker.member && (it.conn == worker.conn || frees_all)
                };
                self.release(turn, &worker, is_gone, None)
            }
            QueueRequest::CloseSession {
                undelivered_delay_ms,
            } => {
                let is_gone = |it: &Worker| it.member == worker.member;
                self.release(turn, &worker, is_gone, undelivered_delay_ms)
            }
            QueueRequest::Delivered(partitions) => {
                self.delivered(turn, caller, &worker, &partitions)
            }
            QueueRequest::Fetch(request) => {
                self.cancel(turn, caller);
                let pending = self.open_request(caller, worker, Some(Fetch::new(request)));
                self.fetches.insert(caller, pending);
                self.runnable.push_back(pending);
            }
            QueueRequest::Acknowledge {
                parts,
                undelivered_delay_ms,
            } => {
                let pending = self.open_request(caller, worker.clone(), None);
                for (id, all) in parts {
                    let key = QueueKey::new(id, &worker.group);
                    let outcome =
                        self.acknowledge(turn, storage, &key, &worker, all, undelivered_delay_ms);
                    let part = Part {
                        id,
                        is_unsaved: outcome == Ok(true)
                            && !planted!(turn, AcceptConfirmedBeforeSave),
                        error: outcome.err().unwrap_or_default(),
                        ..Part::default()
                    };
                    self.add_part(pending, key, part);
                }
                self.respond_if_saved(turn, pending);
            }
        }
    }

    fn open_request(
        &mut self,
        caller: Caller,
        worker: Arc<Worker>,
        fetch: Option<Fetch>,
    ) -> PendingId {
        let id = self.next_number();
        let pending = PendingRequest {
            caller,
            worker,
            deadline: None,
            parts: Vec::new(),
            unsaved: 0,
            fetch,
        };
        self.pending.insert(id, pending);
        self.restart_timeout(id);
        id
    }

    pub(super) fn restart_timeout(&mut self, id: PendingId) {
        if let Some(pending) = self.pending.get_mut(&id) {
            let at = Some(self.clock.time().plus_millis(REQUEST_TIMEOUT_MS));
            self.request_deadlines
                .shift(std::mem::replace(&mut pending.deadline, at), at, id);
        }
    }

    /// Applies all acknowledgements for one queue, or none. Returns whether their confirmation rests on the stored state.
    /// That of releases and renewals usually does not.
    fn acknowledge(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        key: &QueueKey,
        worker: &Worker,
        mut all: Acknowledgements,
        undelivered_delay_ms: Option<u64>,
    ) -> Result<bool, ErrorCode> {
        const NOT_HELD: ErrorCode = ErrorCode::InvalidRecordState;
        let replica = self.leading(turn, storage, key)?;
        let hosted = self.all.get_mut(key).ok_or(NOT_HELD)?;
        let (now, generation) = (self.clock.time(), hosted.generation);
        // A repeat is confirmed only while the queue stays in memory, and the last fetch may be long ago.
        if all.iter().any(|it| it.1 != AcknowledgeType::Renew) {
            hosted.used_at = now;
        }
        hosted.refresh(turn, key, replica, now, &mut self.report);
        let (queue, mut cx) = hosted.attempts(now, &mut self.report).ok_or(NOT_HELD)?;
        let sender = |kind| Sender::new(generation, &worker.member, kind);
        let mut is_repeat = false;
        for (offsets, kind) in &all {
            let not_held = queue.not_held(offsets, &worker.member);
            let has_applied = |it| {
                self.applied.contains(sender(*kind), it)
                    && !planted!(turn, RepeatedAcknowledgementRefused)
            };
            if !not_held.iter().all(has_applied)
                || (*kind == AcknowledgeType::Renew && !cx.config.may_renew)
            {
                return Err(NOT_HELD);
            }
            is_repeat |= !not_held.is_empty();
        }
        let before = queue.changes();
        cx.undelivered_delay_ms = undelivered_delay_ms;
        planted!(turn, RenewalIgnored => all.retain(|it| it.1 != AcknowledgeType::Renew));
        queue.acknowledge(&all, &worker.member, &mut cx);
        for (offsets, kind) in &all {
            self.applied.insert(sender(*kind), offsets);
        }
        let start = replica.start();
        if planted!(turn, AckBelowStartFinishesLater)
            && all
                .iter()
                .any(|it| it.0.start < start && it.1 == AcknowledgeType::Accept)
        {
            queue.skip(start..queue.end() + 1);
        }
        Ok(queue.changes() > before || is_repeat)
    }

    /// Releases the locks of a worker's group that `is_gone` names.
    fn release(
        &mut self,
        turn: &Turn,
        worker: &Worker,
        is_gone: impl Fn(&Worker) -> bool,
        undelivered_delay_ms: Option<u64>,
    ) {
        let now = self.clock.time();
        let from = self
            .by_group
            .range((worker.group.clone(), PartitionId::default())..);
        for (group, id) in from.take_while(|it| it.0 == worker.group) {
            let key = QueueKey::new(*id, group);
            let Some(hosted) = self.all.get_mut(&key) else {
                continue;
            };
            hosted.refresh_config(turn, &key, now);
            if let Some((queue, mut cx)) = hosted.attempts(now, &mut self.report) {
                cx.undelivered_delay_ms = undelivered_delay_ms;
                queue.release_held(&is_gone, &mut cx);
                self.touched.insert(key);
            }
        }
    }

    /// Adds a part to a request. An unsaved one waits until the queue's changes so far are stored.
    pub(super) fn add_part(&mut self, id: PendingId, key: QueueKey, mut part: Part) {
        let Some(pending) = self.pending.get_mut(&id) else {
            return;
        };
        if let Some(hosted) = self.all.get_mut(&key) {
            part.generation = hosted.generation;
            part.is_unsaved &= hosted.is_dirty();
            if let Some(queue) = hosted.queue().filter(|_| part.is_unsaved) {
                let (changes, part) = (queue.changes(), pending.parts.len());
                hosted.waiters.push_back(Waiter {
                    changes,
                    pending: id,
                    part,
                });
                pending.unsaved += 1;
            }
            self.touched.insert(key);
        }
        pending.parts.push(part);
    }

    /// Ends the wait of a part: its changes are stored, or else `error` says that they may be lost.
    pub(super) fn part_ended(&mut self, turn: &mut Turn, waiter: Waiter, error: ErrorCode) {
        let Some(pending) = self
            .pending
            .get_mut(&waiter.pending)
            .filter(|it| it.unsaved > 0)
        else {
            return;
        };
        let part = &mut pending.parts[waiter.part];
        part.is_unsaved = false;
        // A fetch is merely empty then: Java throws on most errors of a partition.
        if pending.fetch.is_none() {
            part.error = error;
        }
        pending.unsaved -= 1;
        self.respond_if_saved(turn, waiter.pending);
    }

    pub(super) fn respond_if_saved(&mut self, turn: &mut Turn, id: PendingId) {
        let is_ready = |it: &PendingRequest| {
            it.unsaved == 0 && it.fetch.as_ref().is_none_or(|it| it.phase == Phase::Saving)
        };
        if self.pending.get(&id).is_some_and(is_ready) {
            self.respond(turn, id);
        }
    }

    /// Responds with the parts that are stored by now.
    pub(super) fn respond(&mut self, turn: &mut Turn, id: PendingId) {
        let Some(mut pending) = self.pending.remove(&id) else {
            return;
        };
        self.request_deadlines
            .shift(pending.deadline.take(), None, id);
        match pending.fetch {
            Some(_) => self.respond_to_fetch(turn, id, pending),
            None => turn.respond(
                pending.caller,
                ShardResponse::Admin(acknowledge_response(pending.parts)),
            ),
        }
    }
}
