//! A replica of a partition: a [`Log`], and the role that this broker has for it.
//!
//! The log knows offsets, bytes and what is durable here. The role knows the leader epoch and the high watermark,
//! and so what clients may see. Whatever needs both is a method of [`Replica`]. It never touches the journal or a
//! file, and nothing but the commit rule in `role.rs` moves a high watermark (Kafka's `Partition.scala`).

mod role;

use bytes::Bytes;

use crate::error_code::ErrorCode;
use crate::log::{Admitted, Ages, AppendError, Appended, Log, Prefix, Retention};
use role::Role;

/// One replica. Log start <= high watermark <= log end, once it is open.
#[derive(Clone, Debug)]
pub struct Replica {
    log: Log,
    role: Role,
}

impl Replica {
    /// A replica that is offline, and of whose log nothing counts as committed yet.
    pub fn new(log: Log) -> Replica {
        let role = Role::default();
        Replica { log, role }
    }

    /// Its log, with what is not committed.
    pub fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// What consumers may see of the log.
    pub fn committed(&self) -> Prefix<'_> {
        self.log.below(self.high_watermark())
    }

    /// Everything below this offset is committed.
    pub fn high_watermark(&self) -> i64 {
        self.role.high_watermark()
    }

    /// The epoch in which this broker leads; -1 if it does not.
    pub fn leader_epoch(&self) -> i32 {
        self.role.leader_epoch().unwrap_or(-1)
    }

    /// No committed metadata knows it, and none says that it was deleted: it is kept and not served.
    pub fn is_quarantined(&self) -> bool {
        self.role.is_quarantined()
    }

    /// Metadata makes this broker the leader in `epoch`.
    pub(crate) fn lead(&mut self, epoch: i32) {
        self.role = std::mem::take(&mut self.role).lead(epoch);
    }

    /// See [`Replica::is_quarantined`].
    pub(crate) fn quarantine(&mut self) {
        self.role = std::mem::take(&mut self.role).quarantine();
    }

    /// Everything below `end` is durable here. True if the high watermark moved.
    pub(crate) fn made_durable(&mut self, end: i64) -> bool {
        self.log.made_durable(end);
        self.role.commit(&self.log)
    }

    /// Everything below `end` is written, and its topic opted out of waiting for a sync. True if the high
    /// watermark moved.
    pub(crate) fn made_written(&mut self, end: i64) -> bool {
        self.log.made_written(end);
        self.role.commit(&self.log)
    }

    /// [`Log::append`] in the leader's epoch.
    pub(crate) fn append(
        &mut self,
        records: &Bytes,
        admitted: &Admitted,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.log
            .append(records, admitted, self.leader_epoch(), now_ms)
    }

    /// [`Log::epoch_end`] as the leader answers it.
    pub(crate) fn epoch_end(&self, asked: i32) -> (i32, i64) {
        self.log.epoch_end(asked, self.leader_epoch())
    }

    /// [`Log::diverging`] as the leader answers it.
    pub(crate) fn diverging(
        &self,
        last: i32,
        offset: i64,
    ) -> Result<Option<(i32, i64)>, ErrorCode> {
        self.log.diverging(last, offset, self.leader_epoch())
    }

    /// What retention asks for now. The configs of a quarantined replica are not known, so all of it stays.
    pub(crate) fn retention(&self, ages: &Ages) -> Retention {
        match self.is_quarantined() {
            true => Retention::default(),
            false => self.log.retention(ages, self.high_watermark()),
        }
    }

    /// Panics if an invariant is broken (P1, P2 of `failures.md`).
    pub fn check(&self) {
        let (log, id, high_watermark) = (&self.log, self.log.id(), self.high_watermark());
        assert!(
            log.start() <= high_watermark,
            "{id:?}: log start above watermark"
        );
        // What opted out of syncing may be seen before it is durable, up to `flush.messages` of it.
        let unsynced = high_watermark - log.durable_end();
        let allowed = match log.config().opts_out_of_syncing() {
            true => log.config().flush_messages - 1,
            false => 0,
        };
        assert!(
            unsynced <= allowed,
            "{id:?}: {unsynced} records below the watermark are not durable"
        );
        log.check();
    }
}
