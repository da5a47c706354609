//! The partition leaders' side of transactions: decides which writes and markers a log takes, and confirms each marker
//! once it is committed.
//!
//! A marker is appended even if its producer has nothing open. A replica may still hold an uncommitted batch of that
//! producer from an earlier epoch, and only a commit in this epoch proves that it has cut the batch off.

use std::collections::{BTreeMap, BTreeSet};

use super::network::{is_current, send_markers};
use super::verifier::{Released, Verifier, Write};
use crate::batch::{BatchHeader, Marker};
use crate::contract::peer::{Address, CoordinatorPosition, Enlisted, PartitionMarker, PeerMessage};
use crate::contract::{ShardEvent, TransactionEvent};
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, ProducerIdAndEpoch};
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::time::Instant;
use crate::turn::Turn;

/// What follows once a marker is committed.
#[derive(Clone, Debug)]
enum OnCommit {
    Confirm(Address, PartitionMarker),
    Report(TransactionEvent),
}

/// Whether a producer may append a new transactional batch.
pub enum Opening {
    Allowed,
    /// The coordinator has not granted the partition, or the grant has ended.
    Refused,
    /// This abort marker must be appended first. The producer's transaction of an older epoch is still open, because an
    /// unclean election has lost its marker.
    AfterAbort(Marker),
}

/// The partitions that a shard leads, as participants in transactions. `T` is a request that may wait for a grant.
#[derive(Clone, Debug)]
pub struct Participants<T> {
    verifier: Verifier<T>,
    /// The coordinators' markers that are appended and not committed.
    uncommitted: BTreeSet<(PartitionId, CoordinatorPosition)>,
    waiters: Waiters<OnCommit>,
    confirmations: BTreeMap<Address, Vec<PartitionMarker>>,
}

/// Checks an operator's abort, which must name the epoch of an open transaction.
pub fn check_abort(replica: &Replica, marker: Marker) -> Result<(), ErrorCode> {
    match replica.log().open_transaction(marker.producer_id) {
        None => Err(ErrorCode::InvalidTxnState),
        Some(open) if open.producer_epoch == marker.producer_epoch => Ok(()),
        Some(_) => Err(ErrorCode::InvalidProducerEpoch),
    }
}

impl<T> Participants<T> {
    pub fn new() -> Self {
        Participants {
            verifier: Verifier::new(),
            uncommitted: BTreeSet::new(),
            waiters: Waiters::default(),
            confirmations: BTreeMap::new(),
        }
    }

    /// Returns the write if it may go on now. A batch comes with its header: one that the log will not append, such as
    /// a duplicate, needs no grant. Below min ISR its wait for one would hold memory that other partitions need.
    pub fn admit(
        &mut self,
        turn: &Turn,
        replica: &Replica,
        write: Write<T>,
        header: Option<BatchHeader>,
    ) -> Option<T> {
        let is_new = header.is_none_or(|it| replica.would_append(&it));
        self.verifier.admit(turn, replica, write, is_new)
    }

    /// Checks the grant again at the append. The transaction may have ended while its write waited.
    pub fn opening(&self, replica: &Replica, producer: ProducerIdAndEpoch) -> Opening {
        if self.verifier.needs_grant(replica, producer) {
            return Opening::Refused;
        }
        match replica.log().open_transaction(producer.id) {
            Some(open) if open.producer_epoch < producer.epoch && replica.leader_epoch() >= 0 => {
                let granted = self.verifier.granted(replica, producer.id);
                Opening::AfterAbort(Marker {
                    producer_id: producer.id,
                    producer_epoch: open.producer_epoch,
                    is_commit: false,
                    coordinator_epoch: granted.map_or(-1, |it| it.epoch),
                })
            }
            _ => Opening::Allowed,
        }
    }

    /// Takes a coordinator's response to a request for grants.
    pub fn receive_grants(&mut self, turn: &mut Turn, response: &Enlisted) -> Released<T> {
        self.verifier.receive(turn, response)
    }

    /// Takes a coordinator's marker, and returns the marker to append: an abort, if a commit meets a hanging
    /// transaction. [`Participants::marker_appended`] follows if the append succeeds.
    pub fn receive_marker(
        &mut self,
        turn: &mut Turn,
        from: Address,
        marker: &PartitionMarker,
        replica: &Replica,
    ) -> Option<Marker> {
        let log = replica.log();
        let is_ours = marker.leader_epoch >= 0 && marker.leader_epoch == replica.leader_epoch();
        if !is_ours
            || !is_current(turn.image, marker.position)
            || self.uncommitted.contains(&(marker.id, marker.position))
        {
            return None;
        }
        let open = log.open_transaction(marker.producer_id);
        let epoch = open
            .map(|it| it.producer_epoch)
            .or(log.producer_epoch(marker.producer_id));
        let granted = self.verifier.granted(replica, marker.producer_id);
        // Under the older protocol the producer's next transaction has the same epoch (KAFKA-19446).
        let is_late = (granted > Some(marker.position) && !planted!(turn, MarkerStampIgnored))
            || epoch > Some(marker.producer_epoch);
        if is_late {
            turn.note(ShardEvent::Transaction(TransactionEvent::LateMarker));
            self.confirmations.entry(from).or_default().push(*marker);
            return None;
        }
        planted!(turn, RepeatedMarkerRefused => open?);
        // A commit raises the epoch by one at most. An unclean election has lost the marker of anything older.
        let is_hanging =
            open.is_some_and(|it| it.producer_epoch < marker.producer_epoch.saturating_sub(1));
        Some(Marker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            is_commit: marker.is_commit && !is_hanging,
            coordinator_epoch: marker.position.epoch,
        })
    }

    /// Ends the producer's grant, and confirms the marker once its partition is committed so far.
    pub fn marker_appended(&mut self, from: Address, marker: PartitionMarker, until: Watermark) {
        self.verifier.marked(&marker);
        assert_eq!(
            until.epoch, marker.leader_epoch,
            "a marker was appended in another leader epoch"
        );
        let is_new = self.uncommitted.insert((marker.id, marker.position));
        assert!(is_new, "a marker is appended again before its commit");
        self.waiters
            .park(marker.id, until, OnCommit::Confirm(from, marker));
    }

    /// Reports the abort of a hanging transaction once it is committed. A leader that has been replaced may have missed
    /// the real marker, and commits nothing.
    pub fn report_on_commit(&mut self, id: PartitionId, until: Watermark, event: TransactionEvent) {
        self.waiters.park(id, until, OnCommit::Report(event));
    }

    /// Ends the grant of a producer whose transaction an operator has aborted.
    pub fn revoke(&mut self, id: PartitionId, producer_id: i64) {
        self.verifier.revoke(id, producer_id);
    }

    /// The partition's high watermark has moved, or its leadership has ended.
    pub fn follow(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark) {
        while let Some((waiter, outcome)) = self.waiters.release(id, now) {
            if let OnCommit::Confirm(_, marker) = &waiter {
                self.uncommitted.remove(&(id, marker.position));
            }
            match waiter {
                _ if outcome != Outcome::Definite => {}
                OnCommit::Confirm(to, marker) => {
                    self.confirmations.entry(to).or_default().push(marker)
                }
                OnCommit::Report(event) => turn.note(ShardEvent::Transaction(event)),
            }
        }
    }

    /// See [`Verifier::metadata_changed`].
    pub fn metadata_changed(&mut self, turn: &Turn) -> Released<T> {
        self.verifier.metadata_changed(turn)
    }

    /// Sends the confirmations of this turn.
    pub fn send_confirmations(&mut self, turn: &mut Turn) {
        let confirmations = std::mem::take(&mut self.confirmations);
        send_markers(turn, confirmations, PeerMessage::Marked);
    }

    /// See [`Verifier::send`].
    pub fn request_grants(&mut self, turn: &mut Turn) -> Released<T> {
        self.verifier.send(turn)
    }

    /// See [`Verifier::stop`].
    pub fn stop(&mut self) -> Released<T> {
        self.verifier.stop()
    }

    /// When a turn is needed without input. Confirmations count only while the broker `runs`.
    pub fn next_deadline(&self, runs: bool) -> Option<Instant> {
        let confirms = runs && !self.confirmations.is_empty();
        confirms
            .then_some(Instant(0))
            .or(self.verifier.next_deadline())
    }

    /// The number of markers that wait for their commit, and of producers that wait for a grant.
    pub fn unfinished(&self) -> usize {
        self.uncommitted.len() + self.verifier.unfinished()
    }
}
