//! What other rooms may do to a replica, beside producing to it: its role changes, others are heard, and its log
//! begins an epoch, follows a leader, is cut at either end, or turns out to be damaged.
//!
//! Nothing happens if the partition is not hosted here.

use bytes::Bytes;

use super::journal::Change;
use super::{Released, Storage};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionId};
use crate::log::format::frame::{Frame, JournalRecord};
use crate::log::{Committed, Log, OffsetRange, ValidatedBatch};
use crate::partition::{Leadership, Replica, Watermark};
use crate::turn::Turn;

impl Storage {
    /// `change` says whether the high watermark moved; others are told where it is.
    pub(super) fn change_replica(
        &mut self,
        id: PartitionId,
        change: impl FnOnce(&mut Replica) -> bool,
    ) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            self.unreplicated.touch(id);
            let moved = change(replica);
            self.released.push_back(Released::Visible {
                id,
                watermark: replica.watermark(),
                moved,
            });
        }
    }

    /// Stage frames of a partition, behind its first one.
    pub(super) fn stage(
        &mut self,
        id: PartitionId,
        frames: impl IntoIterator<Item = Bytes>,
        change: Change,
    ) {
        self.unreplicated.staged(id);
        self.stage_create(id);
        self.journal.stage(id, frames, change);
        self.consider_through(id);
    }

    /// Stage what `act` has changed of a log, if anything.
    fn stage_fact(
        &mut self,
        id: PartitionId,
        change: Change,
        act: impl FnOnce(&mut Log) -> Option<JournalRecord>,
    ) {
        let log = self.replicas.log_mut(&id);
        if let Some(frame) = log.and_then(|log| act(log).map(|fact| log.frame(fact))) {
            self.stage(id, [frame], change);
        }
    }

    /// This broker leads. Nothing is written: a log learns of an epoch with its first batch, or by
    /// [`Storage::begin_epoch`].
    pub fn lead(&mut self, id: PartitionId, leadership: Leadership) {
        let has_peers = self.unreplicated.has_peers();
        self.change_replica(id, |replica| {
            // Also the only replica may have been a follower, before a reassignment and a restart.
            if has_peers && leadership.epoch != replica.leader_epoch() {
                replica.log_mut().lead_shared();
            }
            replica.lead(leadership)
        });
    }

    /// Another broker leads in this epoch. What waited for the high watermark ends.
    pub fn resign(&mut self, id: PartitionId, epoch: i32) {
        self.change_replica(id, |replica| {
            replica.follow(epoch);
            false
        });
    }

    /// A follower tells its durable end, or the leader its high watermark, as far as both logs are known to be the
    /// same. What is of another epoch is dropped.
    pub fn receive_watermark(&mut self, id: PartitionId, from: NodeId, told: Watermark) {
        self.change_replica(id, |replica| replica.heard(from, told));
    }

    /// The journal is to say that the leader's epoch has begun.
    pub fn begin_epoch(&mut self, id: PartitionId) {
        let epoch = self
            .replica(id)
            .map(Replica::leader_epoch)
            .filter(|epoch| *epoch >= 0);
        self.stage_fact(id, Change::Noted, |log| Some(log.begin_epoch(epoch?)));
    }

    /// The journal has room for a truncation. That keeps the log's blocks until its frame is durable: were the frame to
    /// wait for the ring to be freed, each would wait for the other.
    pub fn has_space_to_truncate(&self) -> bool {
        let frame = Frame {
            partition: PartitionId::default(),
            generation: 0,
            fact: JournalRecord::Truncate(0),
        };
        self.journal.is_sure_to_write(frame.encode().len())
    }

    /// Cut off the batches that end after this offset. The replica must not be leading, and there must be room
    /// ([`Storage::has_space_to_truncate`]).
    ///
    /// # Errors
    /// If a committed record would go.
    pub fn truncate(&mut self, turn: &Turn, id: PartitionId, offset: i64) -> Result<(), Committed> {
        assert!(
            self.replica(id).is_none_or(|it| it.leader_epoch() < 0),
            "a leader truncates"
        );
        let Some(log) = self.replicas.log_mut(&id).filter(|log| offset < log.end()) else {
            return Ok(());
        };
        let fact = log.truncate(offset, self.journal.open_seq(), turn.now.wall_ms)?;
        let change = Change::Truncated(log.position().generation);
        assert!(self.has_space_to_truncate(), "a truncation without room");
        self.stage_fact(id, change, |_| Some(fact));
        Ok(())
    }

    /// [`Log::append_replicated`] on a follower.
    ///
    /// # Errors
    /// As there; NOT_LEADER_OR_FOLLOWER; KAFKA_STORAGE_ERROR while the journal has no room.
    pub fn append_replicated(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        after: i64,
        batch: &Bytes,
    ) -> Result<(), ErrorCode> {
        if !self.has_space_for(batch.len(), false)
            || self.is_too_much_to_carry(turn, id, batch.len())
        {
            return Err(ErrorCode::KafkaStorageError);
        }
        let replica = self.replicas.get_mut(&id).filter(|it| it.is_follower());
        let log = replica.ok_or(ErrorCode::NotLeaderOrFollower)?.log_mut();
        let frames = log
            .append_replicated(after, batch, turn.now.wall_ms)
            .map_err(|error| error.code)?;
        let change = Change::Batches(log.position());
        self.stage(id, frames, change);
        Ok(())
    }

    /// Append batches of a ledger, which has asked for room before; a `snapshot` begins a segment, so that those before
    /// it can go as a whole.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, and nothing is appended.
    pub fn append_own(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        batches: &[Bytes],
        snapshot: bool,
    ) -> Result<(), ErrorCode> {
        self.stage_fact(id, Change::Noted, |log| snapshot.then(|| log.roll()));
        for batch in batches {
            let replica = self
                .replicas
                .get_mut(&id)
                .ok_or(ErrorCode::NotLeaderOrFollower)?;
            let appended = ValidatedBatch::own(batch)
                .and_then(|it| replica.append(batch, &it, turn.now.wall_ms));
            let frames = appended.map_err(|error| error.code)?.frames;
            let change = Change::Batches(replica.log().position());
            self.stage(id, frames.into_iter().flatten(), change);
        }
        Ok(())
    }

    /// The log starts at this committed offset once that is durable; the ask is answered then.
    pub fn stage_log_start(&mut self, id: PartitionId, offset: i64, ask: Option<(u64, u32)>) {
        self.stage_fact(id, Change::LogStart(offset, ask), |log| {
            log.start_staged(offset);
            Some(JournalRecord::LogStart(offset))
        });
    }

    /// A client's read has found these offsets `faulty`, or whole. In a cluster only the scrubber's word counts: a mark
    /// moves leaders, and the page cache may hold what the disk has lost.
    pub fn report_range(&mut self, id: PartitionId, range: OffsetRange, faulty: bool) {
        match self.unreplicated.has_peers() {
            false => self.mark_range(id, range, faulty),
            true if faulty => self
                .replicas
                .log_mut(&id)
                .into_iter()
                .for_each(|it| it.suspect(range)),
            true => {}
        }
    }

    /// The journal is to say so. Without room in the journal it is left to the next read.
    pub(super) fn mark_range(&mut self, id: PartitionId, range: OffsetRange, faulty: bool) {
        if self.has_space_for(0, false) {
            self.stage_fact(id, Change::Noted, |log| log.mark_range(range, faulty));
        }
    }
}
