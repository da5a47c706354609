//! Turns queued records into batches, and the leaders' responses into outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seedlog_core::api::{PartitionProduced, Request, Response};
use seedlog_core::batch::sequence_after;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::{Bug, Knobs};
use seedlog_core::principal::Identity;
use seedlog_core::time::{Backoff, Instant};

use super::in_flight::{InFlightBatch, Session, Target};
use super::partition::{Partition, PendingBatch, Slot};
use super::requests::{Failure, Outcome, RecordRef, Requests, Ticket, Written};
use crate::records::{self, Record};

/// The usual timeout for [`Producer::new`], after which a request's remaining records fail.
pub const TIMEOUT_MS: u64 = 30_000;
/// The most batches in flight to one partition.
const SLOTS_MAX: usize = 64;
/// The idle time after which a partition's state is dropped.
const IDLE_MS: u64 = 300_000;
/// The wait before a producer id is requested again.
const ID_BACKOFF_MS: u64 = 100;

/// The records of one request.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The client.
    pub identity: Identity,
    /// The topic's name.
    pub topic: Arc<str>,
    /// Each record with its partition index. The records of one partition keep their order.
    pub records: Vec<(i32, Record)>,
    /// The client's own producer id, epoch and first sequence. The records then become one batch.
    pub producer: Option<records::Producer>,
}

/// Identifies one batch across all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attempt(u64);

/// An action that the driver must carry out.
#[derive(Clone, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "an action lives for one poll, and about half are sends"
)]
pub enum Action {
    /// Send this Produce to the partition's leader as this client, and call [`Producer::responded`] exactly once.
    Send {
        /// The batch.
        attempt: Attempt,
        /// The client.
        identity: Identity,
        /// The topic's name and the partition's index.
        target: (Arc<str>, i32),
        /// The request.
        request: Request,
    },
    /// Send InitProducerId to any broker, and call [`Producer::add_producer_id`] exactly once.
    RequestProducerId,
    /// Respond to this request. The list has an outcome for each record, in order.
    Finish(Ticket, Vec<Outcome>),
}

#[derive(Clone, Copy, Debug)]
struct SlotId {
    id: i64,
    /// The first epoch that no partition has seen.
    epoch: i16,
}

/// The producer ids of the slots.
#[derive(Clone, Debug, Default)]
struct Ids {
    of_slots: BTreeMap<usize, SlotId>,
    unused: Option<i64>,
    /// The time at which to request a producer id.
    due: Option<Instant>,
    is_requested: bool,
}

impl Ids {
    /// Returns a producer id and epoch that no batch has used, or `None` if a new id must be requested first.
    fn take(&mut self, now: Instant, slot: usize) -> Option<records::Producer> {
        if self
            .of_slots
            .get(&slot)
            .is_none_or(|it| it.epoch == i16::MAX)
        {
            let Some(id) = self.unused.take() else {
                self.due = self.due.or((!self.is_requested).then_some(now));
                return None;
            };
            // Skip epoch 0, which clients use with their own ids: a client that misuses this id shares no sequence.
            self.of_slots.insert(slot, SlotId { id, epoch: 1 });
        }
        let SlotId { id, epoch } = self.of_slots.get_mut(&slot)?;
        *epoch += 1;
        Some((*id, *epoch - 1, 0))
    }
}

/// See the [module](super).
#[derive(Clone, Debug)]
pub struct Producer {
    timeout_ms: u64,
    knobs: Knobs,
    session: Option<Session>,
    requests: Requests,
    partitions: BTreeMap<Target, Partition>,
    /// The partitions that may be able to start a batch.
    changed: BTreeSet<Target>,
    /// The partitions that wait for a producer id.
    without_id: BTreeSet<Target>,
    ids: Ids,
    in_flight: BTreeMap<Attempt, InFlightBatch>,
    resends: BTreeSet<(Instant, Attempt)>,
    next_attempt: u64,
    swept_at: Instant,
}

impl Producer {
    /// Creates a producer whose requests time out after `timeout_ms`.
    pub fn new(timeout_ms: u64, knobs: Knobs) -> Producer {
        Producer {
            timeout_ms,
            knobs,
            session: None,
            requests: Requests::default(),
            partitions: BTreeMap::new(),
            changed: BTreeSet::new(),
            without_id: BTreeSet::new(),
            ids: Ids::default(),
            in_flight: BTreeMap::new(),
            resends: BTreeSet::new(),
            next_attempt: 0,
            swept_at: Instant(0),
        }
    }

    /// Creates a producer whose requests never time out. Its driver decides when to [`Producer::abandon`] a batch.
    #[doc(hidden)]
    pub fn with_session(session: Session, knobs: Knobs) -> Producer {
        Producer {
            session: Some(session),
            ..Producer::new(u64::MAX, knobs)
        }
    }

    /// Like [`Producer::submit`], for a driver that has gathered one batch and has only one identity.
    #[doc(hidden)]
    pub fn submit_batch(&mut self, now: Instant, target: Target, records: Vec<Record>) -> Ticket {
        let ticket = (self.requests).add(records.len(), now.plus_millis(self.timeout_ms));
        let partition = self.partitions.entry(target.clone());
        let partition = partition.or_insert_with(|| Partition::new(now));
        let queue = partition.queue_of(Identity::BROKER);
        queue.pending.push_back(PendingBatch {
            refs: Vec::from_iter((0..records.len()).map(|index| RecordRef { ticket, index })),
            records,
            is_closed: true,
            ..PendingBatch::default()
        });
        self.changed.insert(target);
        ticket
    }

    /// Queues a request. Exactly one [`Action::Finish`] follows.
    pub fn submit(&mut self, now: Instant, request: Submission) -> Ticket {
        let deadline = now.plus_millis(self.timeout_ms);
        let ticket = self.requests.add(request.records.len(), deadline);
        let count = request.records.len();
        let mut records = request.records.into_iter();
        while let [(index, _), others @ ..] = records.as_slice() {
            let target = (request.topic.clone(), *index);
            let first = count - records.len();
            let last = first + others.iter().take_while(|it| it.0 == *index).count();
            let partition = self.partitions.entry(target.clone());
            let partition = partition.or_insert_with(|| Partition::new(now));
            let identity = match partition.queues.keys().next() {
                Some(other) if self.knobs.plants(Bug::ProxyMergesIdentities) => other,
                _ => &request.identity,
            };
            let queue = partition.queue_of(identity.clone());
            for (index, (_, record)) in (first..=last).zip(&mut records) {
                queue.push(record, RecordRef { ticket, index }, request.producer);
            }
            partition.used_at = now;
            // The partition may still lack a producer id: a failed id request is retried only while a request waits.
            self.changed.insert(target);
        }
        ticket
    }

    /// Takes the result of [`Action::RequestProducerId`], which is `None` after an error.
    pub fn add_producer_id(&mut self, now: Instant, id: Option<i64>) {
        (self.ids.unused, self.ids.is_requested) = (id, false);
        match id {
            None if self.requests.next_deadline().is_some() => {
                self.ids.due = Some(now.plus_millis(ID_BACKOFF_MS))
            }
            // If all requests have timed out, this drops their queues, so that idle partitions can be forgotten.
            _ => self.changed.append(&mut self.without_id),
        }
    }

    /// Takes the result of [`Action::Send`]. Without a response, the error is LEADER_NOT_AVAILABLE if the request was not
    /// sent, and REQUEST_TIMED_OUT if it may have been.
    pub fn responded(
        &mut self,
        now: Instant,
        attempt: Attempt,
        response: Result<Response, ErrorCode>,
    ) {
        let Some(mut batch) = self.in_flight.remove(&attempt) else {
            return;
        };
        let produced = only_partition(response);
        if produced.error == ErrorCode::None {
            return self.acknowledge(batch, &produced);
        }
        batch.fail(produced.error, produced.error_message);
        if batch.failure.is_retriable() && !batch.refs.is_empty() {
            batch.due = Some(batch.backoff.next(now));
            if self.knobs.plants(Bug::ProxyResendsWithNewSequence) {
                batch.producer.2 = sequence_after(batch.producer.2, batch.records.len() as i32);
            }
            self.resends.extend(batch.due.map(|due| (due, attempt)));
            self.in_flight.insert(attempt, batch);
        } else {
            self.give_up(batch);
        }
    }

    /// Like [`Producer::responded`] with an error, but the batch is not resent whole.
    #[doc(hidden)]
    pub fn abandon(&mut self, attempt: Attempt, error: ErrorCode) {
        if let Some(mut batch) = self.in_flight.remove(&attempt) {
            batch.fail(error, None);
            self.give_up(batch);
        }
    }

    fn acknowledge(&mut self, batch: InFlightBatch, produced: &PartitionProduced) {
        let (id, epoch, sequence) = batch.producer;
        let next = sequence_after(sequence, batch.records.len() as i32);
        // The records of expired requests are still in the batch, at its front.
        let expired = batch.records.len() - batch.refs.len();
        let is_wrong = self.knobs.plants(Bug::ProxyTellsFirstOffsets);
        self.requests.resolve(&batch.refs, |nth, nth_of_request| {
            let nth = if is_wrong { nth_of_request } else { nth };
            Ok(Written {
                offset: produced.base_offset + (expired + nth) as i64,
                append_time_ms: Some(produced.log_append_time_ms).filter(|it| *it >= 0),
            })
        });
        self.release(&batch, Some((id, epoch, next)));
    }

    fn give_up(&mut self, mut batch: InFlightBatch) {
        let has_session = self.session.is_some();
        match self.partitions.get_mut(&batch.target) {
            Some(partition) if batch.may_be_split(has_session) => {
                let expired = batch.records.len() - batch.refs.len();
                let records = batch.records.split_off(expired);
                if let Some(queue) = partition.queues.get_mut(&batch.identity) {
                    queue.split(records, std::mem::take(&mut batch.refs), batch.splits);
                }
            }
            Some(partition) if has_session => partition.failure = Some(batch.failure.clone()),
            _ => {}
        }
        self.requests
            .resolve(&batch.refs, |_, _| Err(batch.failure.clone()));
        let is_kept = has_session || self.knobs.plants(Bug::ProxyKeepsEpochInDoubt);
        self.release(&batch, is_kept.then_some(batch.producer));
    }

    /// Frees the batch's slot, and lets its client send the next one.
    fn release(&mut self, batch: &InFlightBatch, producer: Option<records::Producer>) {
        if let Some(partition) = self.partitions.get_mut(&batch.target) {
            if let Some(slot) = batch.slot {
                partition.slots[slot] = Slot {
                    producer,
                    is_busy: false,
                };
            }
            partition.release(&batch.identity);
            self.changed.insert(batch.target.clone());
        }
    }

    /// Fails the remaining records of the requests that have timed out, up to `last`.
    fn expire(&mut self, last: Ticket) {
        let unsent = Failure::new(ErrorCode::RequestTimedOut, false);
        let partitions = self.partitions.values_mut();
        for queue in partitions.flat_map(|it| it.queues.values_mut()) {
            self.requests
                .resolve(&queue.expire(last), |_, _| Err(unsent.clone()));
        }
        for batch in self.in_flight.values_mut() {
            let count = batch.refs.partition_point(|it| it.ticket <= last);
            let expired = Vec::from_iter(batch.refs.drain(..count));
            // The batch may still be written if an attempt is in flight, or if it has records of a later request.
            let goes_on = batch.due.is_none() || !batch.refs.is_empty();
            self.requests.resolve(&expired, |_, _| {
                Err(Failure {
                    is_in_doubt: batch.failure.is_in_doubt || goes_on,
                    ..batch.failure.clone()
                })
            });
        }
    }

    /// Starts a batch for the next client of a partition. Returns `None` if none can start now.
    fn start(&mut self, now: Instant, target: &Target) -> Option<InFlightBatch> {
        let partition = self.partitions.get_mut(target)?;
        if let Some(failure) = &partition.failure {
            for queue in partition.queues.values_mut() {
                let refs = queue.expire(Ticket(u64::MAX));
                self.requests.resolve(&refs, |_, _| Err(failure.clone()));
            }
        }
        let (identity, queue) = loop {
            let identity = partition.ready.front()?;
            if partition
                .queues
                .get(identity)
                .is_some_and(|it| !it.pending.is_empty())
            {
                break (identity.clone(), partition.queues.get_mut(identity)?);
            }
            partition.queues.remove(identity);
            partition.ready.pop_front();
        };
        let (slot, producer) = match queue.pending.front()?.producer {
            Some(own) => (None, own),
            None => {
                let slots = &mut partition.slots;
                if slots.len() < SLOTS_MAX && slots.iter().all(|it| it.is_busy) {
                    slots.push(Slot::default());
                }
                let free = slots.iter().position(|it| !it.is_busy)?;
                let first = self.session.as_ref().map(|it| (it.id, it.epoch, 0));
                let known = slots[free].producer.or(first);
                let Some(producer) = known.or_else(|| self.ids.take(now, free)) else {
                    self.without_id.insert(target.clone());
                    return None;
                };
                slots[free].is_busy = true;
                (Some(free), producer)
            }
        };
        partition.ready.pop_front();
        let pending = queue.pending.pop_front()?;
        Some(InFlightBatch {
            target: target.clone(),
            identity,
            records: pending.records,
            refs: pending.refs,
            splits: pending.splits,
            slot,
            producer,
            due: None,
            failure: Failure::new(ErrorCode::RequestTimedOut, self.session.is_some()),
            backoff: Backoff::default(),
        })
    }

    fn send(&mut self, attempt: Attempt, batch: InFlightBatch) -> Action {
        let action = Action::Send {
            attempt,
            identity: batch.identity.clone(),
            target: batch.target.clone(),
            request: batch.request(self.session.as_ref()),
        };
        self.in_flight
            .insert(attempt, InFlightBatch { due: None, ..batch });
        action
    }

    /// Returns the actions that are due. Call it after any other method, and at [`Producer::next_deadline`].
    pub fn poll(&mut self, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        if let Some(last) = self.requests.last_expired(now) {
            self.expire(last);
        }
        while let Some(&(due, attempt)) = self.resends.first().filter(|it| it.0 <= now) {
            self.resends.remove(&(due, attempt));
            match self.in_flight.remove(&attempt) {
                Some(batch) if batch.refs.is_empty() => self.give_up(batch),
                Some(batch) => actions.push(self.send(attempt, batch)),
                None => {}
            }
        }
        for target in std::mem::take(&mut self.changed) {
            while let Some(batch) = self.start(now, &target) {
                self.next_attempt += 1;
                actions.push(self.send(Attempt(self.next_attempt), batch));
            }
        }
        if self.ids.due.take_if(|due| *due <= now).is_some() {
            self.ids.is_requested = true;
            actions.push(Action::RequestProducerId);
        }
        // A session cannot begin a partition again with a new epoch, so it must keep its sequences.
        if self.session.is_none() && now.millis_since(self.swept_at) >= IDLE_MS {
            self.swept_at = now;
            let is_used = |it: &Partition| now.millis_since(it.used_at) < IDLE_MS;
            self.partitions
                .retain(|_, it| is_used(it) || !it.queues.is_empty());
        }
        let finished = self.requests.take_finished().into_iter();
        actions.extend(finished.map(|(ticket, outcomes)| Action::Finish(ticket, outcomes)));
        actions
    }

    /// Returns when [`Producer::poll`] next has work, if no other method is called before.
    pub fn next_deadline(&self) -> Option<Instant> {
        let resend = self.resends.first().map(|it| it.0);
        [self.requests.next_deadline(), resend, self.ids.due]
            .into_iter()
            .flatten()
            .min()
    }
}

/// Returns the result for the only partition of a Produce.
fn only_partition(response: Result<Response, ErrorCode>) -> PartitionProduced {
    let found = response.and_then(|response| match response {
        Response::Produce(it) => {
            let mut all = it.topics.into_iter().flat_map(|it| it.partitions);
            all.next().ok_or(ErrorCode::UnknownServerError)
        }
        _ => Err(ErrorCode::UnknownServerError),
    });
    found.unwrap_or_else(|error| PartitionProduced {
        error,
        ..PartitionProduced::default()
    })
}
