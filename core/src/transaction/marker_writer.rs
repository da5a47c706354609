//! The leader's side of markers: decides which to append, and confirms each once it is committed.
//!
//! A marker is appended even if its producer has nothing open. A replica may still hold an uncommitted batch of that
//! producer from an earlier epoch, and only a commit in this epoch proves that it has cut the batch off.

use std::collections::{BTreeMap, BTreeSet};

use super::network::{is_current, send_markers};
use crate::batch::Marker;
use crate::contract::peer::{Address, CoordinatorPosition, PartitionMarker, PeerMessage};
use crate::contract::{ShardEvent, TransactionEvent};
use crate::ids::PartitionId;
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::turn::Turn;

/// What follows once a marker is committed.
#[derive(Clone, Debug)]
enum OnCommit {
    Confirm(Address, PartitionMarker),
    Report(TransactionEvent),
}

/// The markers of a shard's partitions that are not confirmed yet.
#[derive(Clone, Debug, Default)]
pub struct MarkerWriter {
    uncommitted: BTreeSet<(PartitionId, CoordinatorPosition)>,
    waiters: Waiters<OnCommit>,
    confirmations: BTreeMap<Address, Vec<PartitionMarker>>,
}

impl MarkerWriter {
    /// Takes a coordinator's marker. `granted` is the position of its producer's grant for this partition. Returns the
    /// marker if it is to be appended; [`MarkerWriter::appended`] follows if that succeeds.
    pub fn receive(
        &mut self,
        turn: &mut Turn,
        from: Address,
        marker: &PartitionMarker,
        replica: &Replica,
        granted: Option<CoordinatorPosition>,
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
        // Under the older protocol the producer's next transaction has the same epoch (KAFKA-19446).
        let is_late = (granted > Some(marker.position) && !planted!(turn, MarkerStampIgnored))
            || epoch > Some(marker.producer_epoch);
        if is_late {
            turn.out
                .notes
                .push(ShardEvent::Transaction(TransactionEvent::LateMarker));
            self.confirmations.entry(from).or_default().push(*marker);
            return None;
        }
        planted!(turn, RepeatedMarkerRefused => open?);
        Some(Marker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            is_commit: marker.is_commit,
            coordinator_epoch: marker.position.epoch,
        })
    }

    /// Confirms the marker once its partition is committed so far.
    pub fn appended(&mut self, from: Address, marker: PartitionMarker, until: Watermark) {
        self.uncommitted.insert((marker.id, marker.position));
        self.waiters
            .park(marker.id, until, OnCommit::Confirm(from, marker));
    }

    /// Reports the abort of a hanging transaction once it is committed. A leader that has been replaced may have missed
    /// the real marker, and commits nothing.
    pub fn report_on_commit(&mut self, id: PartitionId, until: Watermark, event: TransactionEvent) {
        self.waiters.park(id, until, OnCommit::Report(event));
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
                OnCommit::Report(event) => turn.out.notes.push(ShardEvent::Transaction(event)),
            }
        }
    }

    pub fn has_confirmations(&self) -> bool {
        !self.confirmations.is_empty()
    }

    /// Sends the confirmations of this turn.
    pub fn send(&mut self, turn: &mut Turn) {
        send_markers(
            turn,
            std::mem::take(&mut self.confirmations),
            PeerMessage::Marked,
        );
    }

    /// The number of markers that wait for their commit.
    pub fn unfinished(&self) -> usize {
        self.uncommitted.len()
    }
}
