//! Takes the requests of gateways, applies acknowledgements, and responds once the changes of a request are stored.

use std::sync::Arc;

use super::hosted::{PendingId, QueueKey, Waiter};
use super::pending::{acknowledge_response, Fetch, Part, PendingRequest, Phase};
use super::Queues;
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
            QueueRequest::CloseConnection if !planted!(turn, CloseFreesOtherConnection) => {
                self.release(turn, &worker, |it| *it == *worker)
            }
            QueueRequest::CloseConnection | QueueRequest::CloseSession => {
                self.release(turn, &worker, |it| it.member == worker.member)
            }
            QueueRequest::Fetch(request) => {
                self.cancel(turn, caller);
                let pending = self.open_request(caller, worker, Some(Fetch::new(request)));
                self.fetches.insert(caller, pending);
                self.runnable.push_back(pending);
            }
            QueueRequest::Acknowledge(parts) => {
                let pending = self.open_request(caller, worker.clone(), None);
                for (id, all) in parts {
                    let key = QueueKey::new(id, &worker.group);
                    let outcome = self.acknowledge(turn, storage, &key, &worker, all);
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

    /// Returns whether the acknowledgements have changed the stored state. Releases and renewals usually do not.
    fn acknowledge(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        key: &QueueKey,
        worker: &Worker,
        all: Acknowledgements,
    ) -> Result<bool, ErrorCode> {
        let replica = self.leading(turn, storage, key)?;
        let hosted = self.all.get_mut(key).ok_or(ErrorCode::InvalidRecordState)?;
        hosted.refresh(turn, key, replica, &mut self.report);
        let (queue, config) = hosted.queue_mut().ok_or(ErrorCode::InvalidRecordState)?;
        let (before, renewed_until) = (
            queue.changes(),
            self.clock.time().plus_millis(config.lock_ms),
        );
        queue.acknowledge(
            &all,
            &worker.member,
            renewed_until,
            config,
            &mut self.report,
        )?;
        let start = replica.log().start();
        if planted!(turn, AckBelowStartFinishesLater)
            && all
                .iter()
                .any(|it| it.0.start < start && it.1 == AcknowledgeType::Accept)
        {
            queue.skip(start..queue.end() + 1);
        }
        Ok(queue.changes() > before)
    }

    /// Releases the locks of a worker's group that `is_gone` names.
    fn release(&mut self, turn: &Turn, worker: &Worker, is_gone: impl Fn(&Worker) -> bool) {
        let from = self
            .by_group
            .range((worker.group.clone(), PartitionId::default())..);
        for (group, id) in from.take_while(|it| it.0 == worker.group) {
            let key = QueueKey::new(*id, group);
            let Some(hosted) = self.all.get_mut(&key) else {
                continue;
            };
            hosted.refresh_config(turn, &key);
            if let Some((queue, config)) = hosted.queue_mut() {
                queue.release_held(&is_gone, config, &mut self.report);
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
