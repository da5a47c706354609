//! Holds the write that would open a transaction in a partition, until the coordinator grants it (KIP-890).
//!
//! Without that, a late batch could open a transaction that no coordinator will end. A grant lasts until the
//! transaction's marker or the end of the leadership, and is checked again at the append. Writes wait by producer and
//! partition: a queue for the whole partition would hold up other producers.

use std::collections::BTreeMap;

use super::network::{self, is_current, leads};
use crate::contract::peer::{
    Address, CoordinatorPosition, Enlist, EnlistPartition, Enlisted, PartitionMarker, PeerMessage,
};
use crate::contract::{ShardEvent, TransactionEvent, TransactionRef};
use crate::datagrams::{self, Backoff, PARTITIONS_PER_DATAGRAM, leader_of};
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, ProducerIdAndEpoch};
use crate::partition::Replica;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// A partition and a producer id.
type Key = (PartitionId, i64);

/// A batch or an offset commit of a transaction. `T` is its request.
#[derive(Clone, Debug)]
pub struct Write<T> {
    pub transaction: TransactionRef,
    pub producer: ProducerIdAndEpoch,
    pub request: T,
}

/// Writes whose wait is over, in order. One without an error passes [`Verifier::admit`] again.
/// COORDINATOR_NOT_AVAILABLE says that no coordinator has answered.
pub type Released<T> = Vec<(Write<T>, Option<ErrorCode>)>;

#[derive(Clone, Copy, Debug)]
struct Grant {
    leader_epoch: i32,
    producer_epoch: i16,
    position: CoordinatorPosition,
}

/// The waiting writes of one producer in one partition. The verification request is about the first.
#[derive(Clone, Debug)]
struct Wait<T> {
    writes: Vec<Write<T>>,
    leader_epoch: i32,
    /// Responses with lower tokens belong to earlier requests.
    first_token: u64,
    /// The number of writes when the first request was sent. A refusal may be older than the add of a later write.
    covered: Option<usize>,
    /// The newest marker of this producer that was appended since the request was sent.
    marker: Option<CoordinatorPosition>,
    /// The coordinator of the last request, and its epoch.
    sent_to: Option<(Address, i32)>,
    backoff: Backoff,
    due: Instant,
    until: Instant,
}

impl<T> Wait<T> {
    fn coordinator(&self, turn: &Turn) -> Option<(Address, i32)> {
        let id = &self.writes.first()?.transaction.id;
        leader_of(turn, network::coordinator_of(turn.image, id)?)
    }

    /// Releases all writes. The error applies to those that the request covered.
    fn release(self, error: Option<ErrorCode>) -> Released<T> {
        let first = self
            .writes
            .first()
            .map(|it| (it.producer, it.transaction.id.clone()));
        let each = self.writes.into_iter().enumerate().map(|(nth, write)| {
            let is_covered = self.covered.is_some_and(|it| nth < it)
                && first == Some((write.producer, write.transaction.id.clone()));
            let error = match error {
                Some(ErrorCode::CoordinatorNotAvailable) => error,
                _ if !is_covered => None,
                Some(ErrorCode::ProducerFenced) => Some(ErrorCode::InvalidProducerEpoch),
                Some(ErrorCode::InvalidTxnState) if write.transaction.knows_abortable => {
                    Some(ErrorCode::TransactionAbortable)
                }
                _ => error,
            };
            (write, error)
        });
        each.collect()
    }
}

/// The grants of a shard's partitions, and the writes that wait for one.
#[derive(Clone, Debug)]
pub struct Verifier<T> {
    grants: BTreeMap<Key, Grant>,
    waits: BTreeMap<Key, Wait<T>>,
    timers: Timers<Key>,
    next_token: u64,
}

impl<T> Verifier<T> {
    pub fn new() -> Self {
        Verifier {
            grants: BTreeMap::new(),
            waits: BTreeMap::new(),
            timers: Timers::default(),
            next_token: 0,
        }
    }

    fn grant(&self, replica: &Replica, producer_id: i64) -> Option<&Grant> {
        let grant = self.grants.get(&(replica.log().id(), producer_id));
        grant.filter(|it| it.leader_epoch == replica.leader_epoch())
    }

    /// The position at which the producer was granted this partition.
    pub fn granted(&self, replica: &Replica, producer_id: i64) -> Option<CoordinatorPosition> {
        self.grant(replica, producer_id).map(|it| it.position)
    }

    /// Whether this leader must ask the coordinator before it appends a batch of this producer.
    pub fn needs_grant(&self, replica: &Replica, producer: ProducerIdAndEpoch) -> bool {
        let open = replica.log().open_transaction(producer.id);
        let granted = self.grant(replica, producer.id);
        replica.leader_epoch() >= 0
            && open.map(|it| it.producer_epoch) != Some(producer.epoch)
            && granted.map(|it| it.producer_epoch) != Some(producer.epoch)
            && !planted!(replica.log(), BatchOpensWithoutGrant)
    }

    /// Returns the write if it may go on now. Unless it `is_new`, the log will not append it, so it needs no grant.
    pub fn admit(
        &mut self,
        turn: &Turn,
        replica: &Replica,
        write: Write<T>,
        is_new: bool,
    ) -> Option<T> {
        let key = (replica.log().id(), write.producer.id);
        if let Some(wait) = self.waits.get_mut(&key) {
            wait.writes.push(write);
            return None;
        }
        if !is_new || !self.needs_grant(replica, write.producer) {
            return Some(write.request);
        }
        let wait = Wait {
            writes: vec![write],
            leader_epoch: replica.leader_epoch(),
            first_token: self.next_token,
            covered: None,
            marker: None,
            sent_to: None,
            backoff: Backoff::default(),
            due: Instant(0),
            until: turn.after_ms(turn.config.limits.timeout_min_ms),
        };
        self.timers.set(wait.due, key);
        self.waits.insert(key, wait);
        None
    }

    fn request_again(&mut self, key: Key) {
        if let Some(wait) = self.waits.get_mut(&key) {
            let before = std::mem::replace(&mut wait.due, Instant(0));
            self.timers.shift(Some(before), Some(wait.due), key);
            wait.backoff = Backoff::default();
        }
    }

    fn end_wait(&mut self, key: Key, error: Option<ErrorCode>) -> Released<T> {
        let Some(wait) = self.waits.remove(&key) else {
            return Vec::new();
        };
        self.timers.cancel(wait.due, key);
        wait.release(error)
    }

    /// Sends the verification requests that are due, one for all partitions of a producer. Releases the writes that
    /// have waited too long, and all writes if `__transaction_state` does not exist.
    pub fn send(&mut self, turn: &mut Turn) -> Released<T> {
        let mut released = Vec::new();
        let mut requests = BTreeMap::<_, Vec<_>>::new();
        while let Some(key @ (id, _)) = self.timers.pop_due(turn.now.mono) {
            let has_coordinators = turn.image.transactions_topic().is_some();
            let Some(wait) = self
                .waits
                .get_mut(&key)
                .filter(|it| has_coordinators && turn.now.mono < it.until)
            else {
                released.extend(self.end_wait(key, Some(ErrorCode::CoordinatorNotAvailable)));
                continue;
            };
            wait.sent_to = wait.coordinator(turn);
            wait.due = wait.backoff.next(turn.now.mono).min(wait.until);
            self.timers.set(wait.due, key);
            if let Some(((to, _), first)) = wait.sent_to.zip(wait.writes.first()) {
                wait.covered.get_or_insert(wait.writes.len());
                let about = (
                    to,
                    first.producer,
                    first.transaction.id.clone(),
                    first.transaction.adds,
                );
                let error = ErrorCode::None;
                requests
                    .entry(about)
                    .or_default()
                    .push(EnlistPartition { id, error });
            }
        }
        assert_eq!(self.timers.len(), self.waits.len(), "a wait has no timer");
        for ((to, producer, id, adds), all) in requests {
            for partitions in all.chunks(PARTITIONS_PER_DATAGRAM) {
                let request = Enlist {
                    token: self.next_token,
                    transactional_id: id.to_string(),
                    producer_id: producer.id,
                    producer_epoch: producer.epoch,
                    adds,
                    partitions: partitions.to_vec(),
                };
                self.next_token += 1;
                datagrams::send(turn, to, PeerMessage::Enlist(request));
            }
        }
        released
    }

    /// Takes a coordinator's response.
    pub fn receive(&mut self, turn: &mut Turn, response: &Enlisted) -> Released<T> {
        let mut released = Vec::new();
        let position = response.position;
        if !is_current(turn.image, position) {
            return released;
        }
        for &EnlistPartition { id, error } in &response.partitions {
            let key = (id, response.producer_id);
            let Some(wait) = self
                .waits
                .get_mut(&key)
                .filter(|it| it.first_token <= response.token)
            else {
                continue;
            };
            // The transaction has ended while its grant was on the way (KAFKA-14884).
            let is_void = wait.marker > Some(position) && !planted!(turn, GrantOutlivesMarker);
            if error == ErrorCode::None && is_void {
                turn.note(ShardEvent::Transaction(TransactionEvent::VoidGrant));
                wait.first_token = self.next_token;
                self.request_again(key);
                continue;
            }
            if let (ErrorCode::None, Some(first)) = (error, wait.writes.first()) {
                let grant = Grant {
                    leader_epoch: wait.leader_epoch,
                    producer_epoch: first.producer.epoch,
                    position,
                };
                self.grants.insert(key, grant);
            }
            released.extend(self.end_wait(key, (error != ErrorCode::None).then_some(error)));
        }
        released
    }

    /// A coordinator's marker was appended, which ends its producer's grant.
    pub fn marked(&mut self, marker: &PartitionMarker) {
        self.revoke(marker.id, marker.producer_id);
        if let Some(wait) = self.waits.get_mut(&(marker.id, marker.producer_id)) {
            wait.marker = wait.marker.max(Some(marker.position));
        }
    }

    pub fn revoke(&mut self, id: PartitionId, producer_id: i64) {
        self.grants.remove(&(id, producer_id));
    }

    /// Forgets the partitions that this broker no longer leads, and asks new coordinators at once.
    pub fn metadata_changed(&mut self, turn: &Turn) -> Released<T> {
        self.grants
            .retain(|(id, _), it| leads(turn, *id, it.leader_epoch));
        let mut released = Vec::new();
        for key in Vec::from_iter(self.waits.keys().copied()) {
            let wait = &self.waits[&key];
            if !leads(turn, key.0, wait.leader_epoch) {
                released.extend(self.end_wait(key, None));
            } else if wait.coordinator(turn) != wait.sent_to {
                self.request_again(key);
            }
        }
        released
    }

    /// Releases all writes with an error, because the broker stops.
    pub fn stop(&mut self) -> Released<T> {
        self.timers = Timers::default();
        let waits = std::mem::take(&mut self.waits).into_values();
        waits
            .flat_map(|it| it.release(Some(ErrorCode::CoordinatorNotAvailable)))
            .collect()
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// The number of producers whose writes wait.
    pub fn unfinished(&self) -> usize {
        self.waits.len()
    }
}
