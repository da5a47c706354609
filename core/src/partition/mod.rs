//! A replica of a partition: a [`Log`], and this broker's role for it (Kafka's `Partition.scala`).
//!
//! The log knows offsets, bytes and what is durable here. The role knows the leader epoch and the high watermark, and
//! so what clients may see. An operation that needs both is a method of [`Replica`]. A replica never touches the
//! journal or a file. Only the commit rule in `role.rs` moves a high watermark.

mod role;
mod tiered_replica;
mod tiering;
mod waiters;

pub use role::{CommitRule, Leadership};
pub(crate) use tiering::RESTART_BATCHES_MAX;
pub use waiters::{Outcome, Waiters, Watermark};

use bytes::Bytes;

use crate::batch::BatchHeader;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::log::{
    Ages, AppendError, Appended, Log, MirroredBatch, Position, Prefix, Retention, ValidatedBatch,
};
use role::Role;
use tiering::Tiering;

/// One replica. Once it is open, log start <= high watermark <= log end.
#[derive(Clone, Debug)]
pub struct Replica {
    log: Log,
    role: Role,
    tiering: Option<Box<Tiering>>,
}

impl Replica {
    /// An offline replica, with nothing committed yet.
    pub fn new(log: Log) -> Replica {
        let role = Role::default();
        Replica {
            log,
            role,
            tiering: None,
        }
    }

    /// The whole log, including uncommitted batches.
    pub fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// The part of the log that a read_committed consumer may see.
    pub fn stable(&self) -> Prefix<'_> {
        self.log.below(self.last_stable_offset())
    }

    /// Every transaction that begins below this offset has a committed marker. It is at most the high watermark.
    pub fn last_stable_offset(&self) -> i64 {
        self.log.last_stable_offset(self.high_watermark())
    }

    /// The part of the log that a read_uncommitted consumer may see.
    pub fn committed(&self) -> Prefix<'_> {
        self.log.below(self.high_watermark())
    }

    /// Everything below this offset is committed.
    pub fn high_watermark(&self) -> i64 {
        self.role.high_watermark()
    }

    /// The epoch in which this broker leads, or -1.
    pub fn leader_epoch(&self) -> i32 {
        self.role.leader().map_or(-1, |it| it.epoch)
    }

    /// The leader epoch and the high watermark.
    pub fn watermark(&self) -> Watermark {
        Watermark {
            epoch: self.leader_epoch(),
            offset: self.high_watermark(),
        }
    }

    /// Whether this broker leads and the partition has other replicas.
    pub fn leads_others(&self) -> bool {
        self.role.leader().is_some_and(|it| !it.only)
    }

    /// Whether this broker leads and the partition has no other replica.
    pub(crate) fn is_only(&self) -> bool {
        self.role.leader().is_some_and(|it| it.only)
    }

    /// See [`Leadership::is_under_min_isr`].
    pub fn is_under_min_isr(&self) -> bool {
        self.role.leader().is_some_and(|it| it.is_under_min_isr)
    }

    /// Whether this batch would be appended: it is its producer's next, and enough replicas are in sync.
    pub(crate) fn would_append(&self, header: &BatchHeader) -> bool {
        !self.is_under_min_isr() && self.log().accepts_sequence(header)
    }

    /// The log end when this leadership began, or 0 on a follower.
    pub fn epoch_start(&self) -> i64 {
        self.role.leader().map_or(0, |it| it.start)
    }

    /// Whether the previous leader may have reported a higher high watermark (KIP-207).
    pub fn may_be_behind(&self) -> bool {
        self.leads_others() && self.high_watermark() < self.epoch_start()
    }

    /// The other replicas that the commit rule counts, with their durable end offsets.
    pub fn counted(&self) -> &[(NodeId, i64)] {
        self.role.leader().map_or(&[], |it| &it.progress)
    }

    /// Counts a replica that is proposed for the ISR, until the partition epoch changes (Kafka's maximal ISR).
    pub(crate) fn count_in(&mut self, node: NodeId) {
        self.role.count_in(node);
    }

    /// Whether another broker leads.
    pub fn is_follower(&self) -> bool {
        self.role.is_follower()
    }

    /// Whether the metadata neither lists the partition nor proves its deletion. It is then kept and not served.
    pub fn is_quarantined(&self) -> bool {
        self.role.is_quarantined()
    }

    /// Makes this broker the leader. Returns whether the high watermark moved.
    pub(crate) fn lead(&mut self, leadership: Leadership) -> bool {
        self.log.set_cleaned_by_all((!leadership.only).then_some(0));
        self.role.lead(leadership, self.log.end());
        self.commit()
    }

    /// Makes this broker a follower in `epoch`.
    pub(crate) fn follow(&mut self, epoch: i32) {
        self.log.set_cleaned_by_all(Some(0));
        self.log.follow();
        self.role.follow(epoch);
        if let Some(tiering) = &mut self.tiering {
            tiering.wanted_start = 0;
        }
    }

    /// Records a follower's durable end on a leader, or the leader's high watermark on a follower. Both count only as
    /// far as the logs are verified to match, and only in the current epoch. Returns whether the high watermark moved.
    pub(crate) fn receive_watermark(
        &mut self,
        from: NodeId,
        Watermark { epoch, offset }: Watermark,
    ) -> bool {
        let epoch = planted!(self.log, CountProgressOfOldEpoch => epoch.max(self.leader_epoch()), else epoch);
        self.role
            .receive_watermark(from, epoch, offset.min(self.log.end()));
        self.commit()
    }

    fn commit(&mut self) -> bool {
        let moved = self.role.commit(&self.log);
        self.log.advance_committed(self.role.high_watermark());
        moved
    }

    /// See [`Replica::is_quarantined`].
    pub(crate) fn quarantine(&mut self) {
        self.role.quarantine();
    }

    /// Records that the log is durable below `end`. Returns whether the high watermark moved.
    pub(crate) fn made_durable(&mut self, end: Position) -> bool {
        self.log.made_durable(end);
        self.commit()
    }

    /// Calls [`Log::append`] with the leader's epoch. Fails unless this broker leads.
    pub(crate) fn append(
        &mut self,
        records: &Bytes,
        validated: &ValidatedBatch,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.log.append(records, validated, self.leads()?, now_ms)
    }

    /// The same for [`Log::append_mirrored`].
    pub(crate) fn append_mirrored(
        &mut self,
        batch: &MirroredBatch,
        now_ms: i64,
    ) -> Result<[Bytes; 2], AppendError> {
        Ok(self.log.append_mirrored(batch, self.leads()?, now_ms))
    }

    /// The leader's epoch, and whether it is the only replica.
    fn leads(&self) -> Result<(i32, bool), AppendError> {
        let leads = self.role.leader().map(|it| (it.epoch, it.only));
        let text = "another broker leads";
        leads.ok_or_else(|| AppendError::of_request(ErrorCode::NotLeaderOrFollower, text))
    }

    /// Returns the result of [`Log::epoch_end`] for the leader's response to a client.
    pub(crate) fn epoch_end(&self, requested: i32) -> (i32, i64) {
        let meant = self.meant_epoch(requested);
        let (epoch, end) = self.log.epoch_end(meant, self.leader_epoch());
        if meant == requested {
            (epoch, end)
        } else {
            (epoch.min(requested), end)
        }
    }

    /// Returns the result of [`Log::diverging`] for the leader's response to a client.
    pub(crate) fn diverging(
        &self,
        last: i32,
        offset: i64,
    ) -> Result<Option<(i32, i64)>, ErrorCode> {
        // Every log that has led has the records of the archive.
        if self.is_remote(offset) {
            return Ok(None);
        }
        let diverging = self
            .log
            .diverging(self.meant_epoch(last), offset, self.leader_epoch())?;
        // A replica that restarted at its log start lacks the epoch before it. A consumer there has nothing to undo.
        let is_at_start = offset == self.log.start() && !planted!(self.log, DivergeAtLogStart);
        let diverging = diverging.filter(|_| !is_at_start);
        Ok(diverging.map(|(epoch, end)| (epoch.min(last), end)))
    }

    /// Maps epoch 0 to the log's first epoch, because Kafka's partitions start in epoch 0 and ours later. Some Go
    /// clients commit every offset with epoch 0, and a Java consumer would rewind if that epoch ended at offset 0.
    fn meant_epoch(&self, requested: i32) -> i32 {
        if requested != 0 {
            return requested;
        }
        self.log.epochs().first().map_or(0, |(first, _)| *first)
    }

    /// The deletions that retention wants now. A quarantined replica keeps everything, because its configs are unknown.
    pub(crate) fn retention(&self, ages: &Ages) -> Retention {
        if self.is_quarantined() {
            Retention::default()
        } else {
            self.log.retention(ages, self.last_stable_offset())
        }
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        let log = &self.log;
        let id = self.log.id();
        let high_watermark = self.high_watermark();
        assert!(
            log.start() <= high_watermark,
            "{id:?}: log start above watermark"
        );
        // The other voters can form a majority without this one.
        let held = match self.role.rule() {
            CommitRule::Majority => log.end(),
            CommitRule::InSync => log.durable_end(),
        };
        assert!(
            high_watermark <= held,
            "{id:?}: records below the watermark are not durable"
        );
        log.check();
    }
}
