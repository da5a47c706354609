//! Takes the requests of gateways, applies acknowledgements, and responds once the changes of a call are stored.

use std::sync::Arc;

use super::call::{acknowledge_response, Call, Fetch, Part, Phase};
use super::hosted::{CallId, QueueKey, Waiter};
use super::Queues;
use crate::api::AcknowledgeType;
use crate::contract::{Acknowledgements, Holder, QueueRequest, ShardResponse};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::storage::Storage;
use crate::turn::Turn;

/// How long a call waits for its reads, and then for its saves. The outcome of its acknowledgements is unknown after that.
const CALL_TIMEOUT_MS: u64 = 5_000;

impl Queues {
    /// Takes a gateway's request.
    pub fn receive(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        caller: Caller,
        holder: Arc<Holder>,
        request: QueueRequest,
    ) {
        self.begin(turn);
        match request {
            QueueRequest::CloseConnection if !planted!(turn, CloseFreesOtherConnection) => {
                self.release(turn, &holder, |it| *it == *holder)
            }
            QueueRequest::CloseConnection | QueueRequest::CloseSession => {
                self.release(turn, &holder, |it| it.member == holder.member)
            }
            QueueRequest::Fetch(request) => {
                self.cancel(turn, caller);
                let call = self.open_call(caller, holder, Some(Fetch::new(request)));
                self.fetches.insert(caller, call);
                self.runnable.push_back(call);
            }
            QueueRequest::Acknowledge(parts) => {
                let call = self.open_call(caller, holder.clone(), None);
                for (id, all) in parts {
                    let key = QueueKey::new(id, &holder.group);
                    let outcome = self.acknowledge(turn, storage, &key, &holder, all);
                    let part = Part {
                        id,
                        is_unsaved: outcome == Ok(true)
                            && !planted!(turn, AcceptConfirmedBeforeSave),
                        error: outcome.err().unwrap_or_default(),
                        ..Part::default()
                    };
                    self.add_part(call, key, part);
                }
                self.respond_if_saved(turn, call);
            }
        }
    }

    fn open_call(&mut self, caller: Caller, holder: Arc<Holder>, fetch: Option<Fetch>) -> CallId {
        let id = self.next_number();
        let call = Call {
            caller,
            holder,
            deadline: None,
            parts: Vec::new(),
            unsaved: 0,
            fetch,
        };
        self.calls.insert(id, call);
        self.restart_timeout(id);
        id
    }

    pub(super) fn restart_timeout(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id) {
            let at = Some(self.clock.time().plus_millis(CALL_TIMEOUT_MS));
            self.call_deadlines
                .shift(std::mem::replace(&mut call.deadline, at), at, id);
        }
    }

    /// Returns whether the acknowledgements have changed the stored state. Releases and renewals usually do not.
    fn acknowledge(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        key: &QueueKey,
        holder: &Holder,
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
            &holder.member,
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

    /// Releases the locks of a holder's group that `is_gone` names.
    fn release(&mut self, turn: &Turn, holder: &Holder, is_gone: impl Fn(&Holder) -> bool) {
        let from = self
            .by_group
            .range((holder.group.clone(), PartitionId::default())..);
        for (group, id) in from.take_while(|it| it.0 == holder.group) {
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

    /// Adds a part to a call. An unsaved one waits until the queue's changes so far are stored.
    pub(super) fn add_part(&mut self, id: CallId, key: QueueKey, mut part: Part) {
        let Some(call) = self.calls.get_mut(&id) else {
            return;
        };
        if let Some(hosted) = self.all.get_mut(&key) {
            part.generation = hosted.generation;
            part.is_unsaved &= hosted.is_dirty();
            if let Some(queue) = hosted.queue().filter(|_| part.is_unsaved) {
                let (changes, part) = (queue.changes(), call.parts.len());
                hosted.waiters.push_back(Waiter {
                    changes,
                    call: id,
                    part,
                });
                call.unsaved += 1;
            }
            self.touched.insert(key);
        }
        call.parts.push(part);
    }

    /// Ends the wait of a part: its changes are stored, or else `error` says that they may be lost.
    pub(super) fn part_ended(&mut self, turn: &mut Turn, waiter: Waiter, error: ErrorCode) {
        let Some(call) = self.calls.get_mut(&waiter.call).filter(|it| it.unsaved > 0) else {
            return;
        };
        let part = &mut call.parts[waiter.part];
        part.is_unsaved = false;
        // A fetch is merely empty then: Java throws on most errors of a partition.
        if call.fetch.is_none() {
            part.error = error;
        }
        call.unsaved -= 1;
        self.respond_if_saved(turn, waiter.call);
    }

    pub(super) fn respond_if_saved(&mut self, turn: &mut Turn, id: CallId) {
        let is_ready = |it: &Call| {
            it.unsaved == 0 && it.fetch.as_ref().is_none_or(|it| it.phase == Phase::Saving)
        };
        if self.calls.get(&id).is_some_and(is_ready) {
            self.respond(turn, id);
        }
    }

    /// Responds with the parts that are stored by now.
    pub(super) fn respond(&mut self, turn: &mut Turn, id: CallId) {
        let Some(mut call) = self.calls.remove(&id) else {
            return;
        };
        self.call_deadlines.shift(call.deadline.take(), None, id);
        match call.fetch {
            Some(_) => self.respond_to_fetch(turn, id, call),
            None => turn.respond(
                call.caller,
                ShardResponse::Admin(acknowledge_response(call.parts)),
            ),
        }
    }
}
