//! The offsets of a replica whose topic may be tiered, and what its disk may drop.

use super::Replica;
use super::tiering::{RESTART_BATCHES_MAX, Tiering};
use crate::batch::HEADER_LEN;
use crate::image::Archive;
use crate::image::tiering_config::TieringConfig;
use crate::log::{Ages, Retention};

impl Replica {
    /// The log start offset that clients see. In a tiered topic the records from here to [`Log::start`](crate::log::Log::start)
    /// are only in the remote store.
    #[inline]
    pub fn start(&self) -> i64 {
        match self.archived() {
            // A new leader may not know yet how much is committed.
            Some((start, _)) => start.min(self.high_watermark()),
            None => self.log.start(),
        }
    }

    /// Whether the partition's archive decides on [`Replica::start`].
    pub fn has_pointer(&self) -> bool {
        self.archived().is_some()
    }

    /// The first offset that clients can read from this replica's own disk.
    pub(crate) fn local_start(&self) -> i64 {
        self.start().max(self.log.start())
    }

    /// Whether clients can read this offset, but only from the remote store.
    pub(crate) fn is_remote(&self, offset: i64) -> bool {
        (self.start()..self.log.start()).contains(&offset)
    }

    /// The start and the end of the partition's pointer.
    #[inline]
    pub(crate) fn archived(&self) -> Option<(i64, i64)> {
        self.tiering.as_ref()?.archived
    }

    pub(crate) fn tiering(&self) -> Option<&Tiering> {
        self.tiering.as_deref()
    }

    /// Records that the store is not ahead of the pointer.
    pub(crate) fn archive_compared(&mut self) {
        if let Some(tiering) = &mut self.tiering {
            tiering.is_compared = true;
        }
    }

    /// Makes the leader commit this start for the archive.
    pub(crate) fn want_archive_start(&mut self, start: i64) {
        if let Some(tiering) = &mut self.tiering {
            tiering.wanted_start = tiering.wanted_start.max(start);
        }
    }

    /// Applies the topic's archive and configs, or with `None` the fact that the topic is not tiered.
    pub(crate) fn set_tiering(&mut self, terms: Option<(&Archive, TieringConfig)>) {
        let before = self.tiering.take();
        self.tiering = terms.map(|(archive, config)| {
            let index = self.log.id().index;
            let before =
                before.filter(|it| it.archive == archive.id() && !archive.awaits_adoption(index));
            Box::new(Tiering {
                archive: archive.id(),
                config,
                archived: archive.pointer(index).map(|it| (it.start, it.end)),
                is_compared: before.as_ref().is_some_and(|it| it.is_compared),
                wanted_start: before.map_or(0, |it| it.wanted_start),
                awaits_upload: false,
            })
        });
    }

    /// The highest log start that this replica may choose by itself.
    pub(crate) fn log_start_max(&self) -> i64 {
        match &self.tiering {
            Some(it) if !planted!(self.log, LogStartPassesArchive) => {
                it.archived.map_or(0, |(_, end)| end)
            }
            _ => i64::MAX,
        }
    }

    /// The batches below this offset are durable here, committed, and of no open transaction.
    pub(crate) fn uploadable_end(&self) -> i64 {
        self.log.stable_end().min(self.last_stable_offset())
    }

    /// An upper bound of the size of the empty batches that give a restarting follower the producers.
    pub(crate) fn restart_bytes_max(&self) -> usize {
        let batches = self
            .tiering()
            .map_or(0, |_| self.log.producers().batches_max());
        batches.min(RESTART_BATCHES_MAX) * HEADER_LEN
    }

    /// About the size of the batches that are not uploaded.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        let uploads = self.tiering().is_some_and(|it| it.uploads());
        let end = self.archived().filter(|_| uploads);
        end.map_or(0, |(_, end)| self.log.bytes_from(end).estimate)
    }

    /// Turns `whole`, the result of the topic's own limits for this log, into the deletions of a tiered replica. The
    /// leader that `decides` commits that result as a start, and only then deletes.
    pub(crate) fn tiered_retention(
        &mut self,
        ages: &Ages,
        whole: Retention,
        decides: bool,
    ) -> Retention {
        let (last_stable, start) = (self.last_stable_offset(), self.start());
        let (highest, leads) = (self.log_start_max(), self.leader_epoch() >= 0);
        let Some(tiering) = self
            .tiering
            .as_deref_mut()
            .filter(|_| !self.role.is_quarantined())
        else {
            return whole;
        };
        if decides && leads {
            tiering.wanted_start = tiering.wanted_start.max(whole.start.unwrap_or(0));
        }
        let limits = tiering.config.local_retention();
        let mut due = self.log.retention_within(limits, ages, last_stable);
        tiering.awaits_upload = due.start > Some(highest);
        if tiering.awaits_upload {
            due = self.log.retention_within(limits, ages, highest);
        }
        let waits = tiering.awaits_upload
            || whole.start.is_some()
            || !tiering.is_compared
            || highest < self.log.end();
        let deleted = Some(start.min(last_stable)).filter(|it| *it > self.log.start());
        due.start = due.start.filter(|_| tiering.is_compared).max(deleted);
        due.write_behind |= whole.write_behind;
        due.again_by(whole.again_ms);
        due.again_by((waits && leads).then_some(ages.now_ms));
        due
    }
}
