//! The coordinator's side of markers: sends them for each committed Prepare record until every leader has confirmed.
//!
//! It never gives up. A confirmation counts only from the newest leader epoch that was addressed. So no later leader
//! inherits the producer's next transaction while a marker of this one is still on its way to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::network::{coordinator_at, leads, send_markers};
use super::record::TransactionValue;
use super::requests::Command;
use crate::contract::peer::{Address, CoordinatorPosition, PartitionMarker, PeerMessage};
use crate::datagrams::{Backoff, leader_of};
use crate::ids::PartitionId;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// A prepared transaction.
#[derive(Clone, Debug)]
struct Prepared {
    id: Arc<str>,
    /// The marker, without its partition and leader epoch.
    marker: PartitionMarker,
    /// The partitions that have not confirmed, each with the leader epoch that was addressed last, or -1.
    unmarked: BTreeMap<PartitionId, i32>,
    backoff: Backoff,
    /// `None` while the coordinator writes the Complete record.
    due: Option<Instant>,
}

/// The prepared transactions of a shard's coordinators.
#[derive(Clone, Debug, Default)]
pub struct MarkerSender {
    prepared: BTreeMap<CoordinatorPosition, Prepared>,
    timers: Timers<CoordinatorPosition>,
}

impl MarkerSender {
    /// Takes on a transaction whose Prepare record is committed at this position.
    pub fn begin(&mut self, position: CoordinatorPosition, id: &str, value: &TransactionValue) {
        assert!(value.state.is_prepared(), "markers without an outcome");
        if self.prepared.contains_key(&position) {
            return;
        }
        let prepared = Prepared {
            id: id.into(),
            marker: PartitionMarker {
                position,
                producer_id: value.producer_id,
                producer_epoch: value.producer_epoch,
                is_commit: value.state.is_commit() == Some(true),
                ..PartitionMarker::default()
            },
            unmarked: value.partitions().map(|id| (id, -1)).collect(),
            backoff: Backoff::default(),
            due: None,
        };
        self.prepared.insert(position, prepared);
        self.schedule(position, Instant(0));
    }

    fn schedule(&mut self, position: CoordinatorPosition, at: Instant) {
        if let Some(prepared) = self.prepared.get_mut(&position) {
            self.timers
                .shift(prepared.due.replace(at), Some(at), position);
        }
    }

    /// Counts a leader's confirmation. After the last one, [`MarkerSender::send`] returns the transaction.
    pub fn marked(&mut self, turn: &Turn, marker: &PartitionMarker) {
        let mut position = marker.position;
        if planted!(turn, EarlierMarkedCounts) {
            let mut all = self.prepared.iter();
            let own = all.find(|(_, it)| it.marker.producer_id == marker.producer_id);
            position = own.map_or(position, |(position, _)| *position);
        }
        let Some(prepared) = self.prepared.get_mut(&position) else {
            return;
        };
        if prepared.unmarked.get(&marker.id) == Some(&marker.leader_epoch) {
            prepared.unmarked.remove(&marker.id);
            if prepared.unmarked.is_empty() {
                self.schedule(position, Instant(0));
            }
        }
    }

    /// Forgets a transaction whose Complete record is committed.
    pub fn completed(&mut self, position: CoordinatorPosition) {
        if let Some(prepared) = self.prepared.remove(&position) {
            assert!(prepared.unmarked.is_empty(), "a partition lacks its marker");
            self.timers.shift(prepared.due, None, position);
        }
    }

    /// The log has not taken the Complete record, so it is tried again later.
    pub fn not_completed(&mut self, turn: &Turn, position: CoordinatorPosition) {
        if let Some(prepared) = self.prepared.get_mut(&position) {
            let at = prepared.backoff.next(turn.now.mono);
            self.schedule(position, at);
        }
    }

    /// Sends again at once where the metadata names a new leader, or a topic is gone.
    pub fn metadata_changed(&mut self, turn: &Turn) {
        let is_outdated = |(id, addressed): (&PartitionId, &i32)| match leader_of(turn, *id) {
            Some((_, epoch)) => epoch != *addressed,
            None => turn.image.partition(*id).is_none(),
        };
        for (position, prepared) in &mut self.prepared {
            if prepared.unmarked.iter().any(is_outdated) {
                prepared.backoff = Backoff::default();
                let at = Some(Instant(0));
                self.timers
                    .shift(std::mem::replace(&mut prepared.due, at), at, *position);
            }
        }
    }

    /// Sends the markers that are due. Returns the commands that complete the transactions with none left.
    pub fn send(&mut self, turn: &mut Turn) -> Vec<(PartitionId, CoordinatorPosition, Command)> {
        let mut by_leader = BTreeMap::<Address, Vec<PartitionMarker>>::new();
        let mut complete = Vec::new();
        while let Some(position) = self.timers.pop_due(turn.now.mono) {
            let own = coordinator_at(turn.image, position);
            let own = own.filter(|id| leads(turn, *id, position.epoch));
            let Some((own, prepared)) = own.zip(self.prepared.get_mut(&position)) else {
                self.prepared.remove(&position);
                continue;
            };
            prepared.due = None;
            prepared
                .unmarked
                .retain(|id, _| turn.image.partition(*id).is_some());
            planted!(turn, LeaderlessPartitionGetsNoMarker => prepared.unmarked.retain(|id, _| leader_of(turn, *id).is_some()));
            if prepared.unmarked.is_empty() {
                let command = Command::Complete(prepared.id.clone(), position.offset);
                complete.push((own, position, command));
                continue;
            }
            for (id, addressed) in &mut prepared.unmarked {
                if let Some((leader, leader_epoch)) = leader_of(turn, *id) {
                    *addressed = leader_epoch;
                    by_leader.entry(leader).or_default().push(PartitionMarker {
                        id: *id,
                        leader_epoch,
                        ..prepared.marker
                    });
                }
            }
            let at = prepared.backoff.next(turn.now.mono);
            self.schedule(position, at);
        }
        send_markers(turn, by_leader, PeerMessage::Markers);
        complete
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// The number of prepared transactions.
    pub fn unfinished(&self) -> usize {
        self.prepared.len()
    }
}
