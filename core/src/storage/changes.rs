//! Changes to a replica other than produced batches: its role, its peers' progress, epochs, replicated and ledger
//! batches, truncation, the log start and faulty ranges. A partition that is not hosted here is left alone.

use bytes::Bytes;

use super::Storage;
use super::journal::Change;
use super::replicas::Requester;
use crate::error_code::ErrorCode;
use crate::format::frame::{Frame, JournalRecord};
use crate::ids::{NodeId, PartitionId};
use crate::log::{Committed, Log, OffsetRange, ValidatedBatch};
use crate::metadata::METADATA;
use crate::partition::{Leadership, Replica, Watermark};
use crate::turn::Turn;

impl Storage {
    /// Applies `change`, which returns whether the high watermark has advanced, and tells the shard and replication.
    pub(super) fn change_replica(
        &mut self,
        id: PartitionId,
        change: impl FnOnce(&mut Replica) -> bool,
    ) {
        let mut is_shared = false;
        let is_hosted = self.replicas.change(id, |replica| {
            let was_only = replica.is_only();
            let has_advanced = change(replica);
            is_shared = !(was_only && replica.is_only());
            has_advanced
        });
        if is_hosted && is_shared {
            self.backlog.touch(id);
        }
    }

    /// Whether this broker leads the partition, and no other has a replica of it.
    pub(super) fn is_only_replica(&self, id: PartitionId) -> bool {
        self.replica(id).is_some_and(Replica::is_only)
    }

    /// Stages frames of a partition, after its `Create` frame.
    pub(super) fn stage(
        &mut self,
        id: PartitionId,
        frames: impl IntoIterator<Item = Bytes>,
        change: Change,
    ) {
        self.backlog.staged();
        if !self.is_only_replica(id) {
            self.backlog.touch(id);
        }
        self.stage_create(id);
        self.journal.stage(id, frames, change);
        self.consider_through(id);
    }

    /// Lets `act` change a log, and stages the journal record that it returns.
    fn stage_record(
        &mut self,
        id: PartitionId,
        change: Change,
        act: impl FnOnce(&mut Log) -> Option<JournalRecord>,
    ) {
        let log = self.replicas.log_mut(&id);
        if let Some(frame) = log.and_then(|log| act(log).map(|record| log.frame(record))) {
            self.stage(id, [frame], change);
        }
    }

    /// Whether this broker leads the partition, and cannot commit for lack of replicas.
    pub(crate) fn is_under_min_isr(&self, id: PartitionId) -> bool {
        self.replica(id).is_some_and(Replica::is_under_min_isr)
    }

    /// Makes this broker the leader. This writes nothing: a log records an epoch with its first batch, or through
    /// [`Storage::begin_epoch`].
    pub fn lead(&mut self, id: PartitionId, leadership: Leadership) {
        let is_shared = !leadership.only;
        self.lead_after(id, leadership, is_shared);
    }

    /// Works like [`Storage::lead`]. `is_shared` says that another broker may have led before.
    pub(super) fn lead_after(&mut self, id: PartitionId, leadership: Leadership, is_shared: bool) {
        self.change_replica(id, |replica| {
            if is_shared && leadership.epoch != replica.leader_epoch() {
                replica.log_mut().lead_shared();
            }
            replica.lead(leadership)
        });
    }

    /// Makes this broker a follower in `epoch`. Requests that wait for the high watermark end.
    pub fn resign(&mut self, id: PartitionId, epoch: i32) {
        self.change_replica(id, |replica| {
            replica.follow(epoch);
            false
        });
    }

    /// Takes a follower's durable end or the leader's high watermark, each limited to the prefix that both logs are
    /// known to share. A watermark of another epoch is ignored.
    pub fn receive_watermark(&mut self, id: PartitionId, from: NodeId, watermark: Watermark) {
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        let moved = replica.receive_watermark(from, watermark);
        // Nothing follows for a partition's leader until its slowest follower has reported.
        if moved || replica.leader_epoch() < 0 || id == METADATA {
            self.change_replica(id, |_| moved);
        }
    }

    /// Records the start of the current leader epoch in the journal.
    pub fn begin_epoch(&mut self, id: PartitionId) {
        let epoch = self
            .replica(id)
            .map(Replica::leader_epoch)
            .filter(|epoch| *epoch >= 0);
        self.stage_record(id, Change::Noted, |log| Some(log.begin_epoch(epoch?)));
    }

    /// Whether a `Truncate` frame can be written without freeing a block first. A truncation holds the log's blocks
    /// until its frame is durable, so a frame that waited for free space could deadlock.
    pub fn has_space_to_truncate(&self) -> bool {
        let frame = Frame {
            partition: PartitionId::default(),
            generation: 0,
            fact: JournalRecord::Truncate(0),
        };
        self.journal.is_sure_to_write(frame.encode().len())
    }

    /// Removes the batches that end after `offset`. The replica must not be the leader, and
    /// [`Storage::has_space_to_truncate`] must be true.
    ///
    /// # Errors
    /// If that would remove a committed record.
    pub fn truncate(&mut self, turn: &Turn, id: PartitionId, offset: i64) -> Result<(), Committed> {
        assert!(
            self.replica(id).is_none_or(|it| it.leader_epoch() < 0),
            "a leader truncates"
        );
        let Some(log) = self.replicas.log_mut(&id).filter(|log| offset < log.end()) else {
            return Ok(());
        };
        let record = log.truncate(offset, self.journal.open_seq(), turn.now.wall_ms)?;
        let change = Change::Truncated(log.position().generation);
        assert!(
            self.has_space_to_truncate(),
            "a truncation without journal space"
        );
        self.stage_record(id, change, |_| Some(record));
        Ok(())
    }

    /// Appends a batch from the leader with [`Log::append_replicated`], and stages its frame.
    ///
    /// # Errors
    /// Those of the log; NOT_LEADER_OR_FOLLOWER; KAFKA_STORAGE_ERROR while the journal has no space.
    pub fn append_replicated(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        after: i64,
        batch: &Bytes,
    ) -> Result<(), ErrorCode> {
        if !self.has_space_to_follow(turn, id, batch) || self.is_too_much_to_take(turn, id, batch) {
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

    /// Appends the batches of a ledger, which has checked for journal space. A `snapshot` starts a new segment, so that
    /// the earlier segments can be deleted whole.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, with nothing appended.
    pub fn append_own(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        batches: &[Bytes],
        snapshot: bool,
    ) -> Result<(), ErrorCode> {
        self.stage_record(id, Change::Noted, |log| snapshot.then(|| log.roll()));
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

    /// Moves the log start to a committed offset once its frame is durable. `requester` then gets a
    /// [`Released::Start`](super::Released::Start).
    pub fn stage_log_start(&mut self, id: PartitionId, offset: i64, requester: Option<Requester>) {
        // A follower adopts what its leader has chosen, perhaps under a newer pointer.
        let leader = self.replica(id).filter(|it| it.leader_epoch() >= 0);
        let offset = offset.min(leader.map_or(offset, Replica::log_start_max));
        self.stage_record(id, Change::LogStart(offset, requester), |log| {
            log.start_staged(offset);
            Some(JournalRecord::LogStart(offset))
        });
    }

    /// Reports that a client's read found these offsets faulty or intact. With other replicas this only raises a
    /// suspicion for the scrubber, because a mark moves leadership and the page cache may hold what the disk has lost.
    pub fn report_range(&mut self, id: PartitionId, range: OffsetRange, faulty: bool) {
        if self.is_only_replica(id) {
            self.mark_range(id, range, faulty);
        } else if let Some(log) = self.replicas.log_mut(&id).filter(|_| faulty) {
            log.suspect(range);
        }
    }

    /// Records the range as faulty or intact. Without journal space it does nothing, and the next read tries again.
    pub(super) fn mark_range(&mut self, id: PartitionId, range: OffsetRange, faulty: bool) {
        if self.has_space_for(0, false) {
            self.stage_record(id, Change::Noted, |log| log.mark_range(range, faulty));
        }
    }
}
