//! What the scrubber of a cluster's shard reads next, and when.
//!
//! First comes what a reader suspects. Then, in sweeps, what is marked faulty: it is repaired if it still is, and loses
//! its mark only when it has been read back. In between it goes round all segments at a bounded rate.

pub(super) mod rewrite;
pub(super) mod scrub;

use std::collections::BTreeSet;
use std::ops::Bound::Included;

use super::repair::rewrite::{piece_bytes, Repair};
use super::replicas::Hosted;
use crate::config::Config;
use crate::ids::PartitionId;
use crate::log::{ColdRead, Log, OffsetRange, SegmentVerifier};
use crate::time::Instant;

/// Between two suspicions, and two sweeps, ms. The latter doubles up to 32 times that while none repairs anything.
pub const PAUSE_MS: u64 = 50;
/// A start has other things to read: the first round waits so long at most, ms.
const FIRST_ROUND_MS: u64 = 60_000;
/// A read counts as so many bytes at least.
const READ_BYTES_MIN: u64 = 32 << 10;

/// Why a range is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Suspicion,
    Mark,
    Round,
}

/// Offsets that are being verified.
#[derive(Clone, Debug)]
pub struct Check {
    pub(super) cause: Cause,
    pub(super) walk: SegmentVerifier,
    pub(super) to: i64,
    pub(super) read: Option<ColdRead>,
}

#[derive(Clone, Debug)]
pub enum Task {
    Check(Check),
    Repair(Repair),
}

#[derive(Clone, Debug, Default)]
pub struct Scrubber {
    pub(super) task: Option<(PartitionId, Task)>,
    /// An operation is at the disk, maybe of a task that is over.
    pub(super) waits: bool,
    /// When a turn is needed.
    pub(super) due: Option<Instant>,
    /// The disk counts as full until then: one that is nearly full says so only now and then.
    pub(super) full_until: Option<Instant>,
    /// Logs with a faulty range, as others were last told.
    pub(super) faulty: Vec<PartitionId>,
    /// Logs in which damage was found while the journal had no room to mark it.
    pub(super) unmarked: BTreeSet<PartitionId>,
    suspicions_at: Instant,
    /// Where the sweep and the round go on, and when.
    sweep: (PartitionId, i64),
    sweep_at: Instant,
    vain_sweeps: u32,
    round: (PartitionId, SegmentVerifier),
    round_at: Instant,
    /// Where the segments of the round's log ended when it came there: it may grow faster than it is read.
    round_to: i64,
    /// Logs of which the operator knows that they cannot be repaired.
    pub(super) told: BTreeSet<PartitionId>,
}

fn check(config: &Config, cause: Cause, OffsetRange { from, to }: OffsetRange) -> Check {
    Check {
        cause,
        walk: SegmentVerifier::new(from, piece_bytes(config)),
        to,
        read: None,
    }
}

/// When a shard has paid for so many bytes.
fn paid(config: &Config, now: Instant, bytes: u64) -> Instant {
    let rate = (config.settings.scrub_bytes / u64::from(config.shards + 1)).max(1);
    now.plus_millis(bytes.saturating_mul(1_000).div_ceil(rate))
}

impl Scrubber {
    pub fn new(config: &Config, now: Instant) -> Scrubber {
        let round_at = now.plus_millis(config.settings.scrub_interval_ms.min(FIRST_ROUND_MS));
        Scrubber {
            round_at,
            ..Scrubber::default()
        }
    }

    /// Begin what is due, or else note when something is.
    pub fn begin(&mut self, config: &Config, now: Instant, logs: &mut Hosted) {
        let suspected = logs.first_suspected();
        let found = suspected
            .filter(|_| self.suspicions_at <= now)
            .and_then(|id| {
                self.suspicions_at = now.plus_millis(PAUSE_MS);
                Some((
                    id,
                    check(config, Cause::Suspicion, logs.log(&id)?.suspected()?),
                ))
            });
        let found = found.or_else(|| self.next_mark(config, now, logs));
        let found = found.or_else(|| self.next_of_round(config, now, logs));
        self.task = found.map(|(id, it)| (id, Task::Check(it)));
        let marked = logs.faulty_from(PartitionId::default());
        let times = [
            suspected.and(Some(self.suspicions_at)),
            marked.and(Some(self.sweep_at)),
            Some(self.round_at),
        ];
        self.due = times
            .into_iter()
            .flatten()
            .min()
            .filter(|_| self.task.is_none());
    }

    fn next_mark(
        &mut self,
        config: &Config,
        now: Instant,
        logs: &mut Hosted,
    ) -> Option<(PartitionId, Check)> {
        logs.faulty_from(PartitionId::default())
            .filter(|_| self.sweep_at <= now)?;
        while let Some(id) = logs.faulty_from(self.sweep.0) {
            let log = logs.log(&id)?;
            let offset = log
                .start()
                .max(if id == self.sweep.0 { self.sweep.1 } else { 0 });
            // Else a crash could bring the faulty files back without their mark.
            let Some(range) = log
                .faulty()
                .iter()
                .find(|it| it.to > offset && !log.has_unproved_swap())
            else {
                self.sweep = (
                    PartitionId {
                        index: id.index + 1,
                        ..id
                    },
                    0,
                );
                continue;
            };
            let from = range.from.max(offset);
            let to = log
                .segment_at(from)
                .map_or(range.to, |it| it.end.min(range.to));
            self.sweep = (id, to);
            return Some((id, check(config, Cause::Mark, OffsetRange { from, to })));
        }
        self.sweep = Default::default();
        self.sweep_at = now.plus_millis(PAUSE_MS << self.vain_sweeps);
        self.vain_sweeps = (self.vain_sweeps + 1).min(5);
        None
    }

    /// One read, so that nothing else waits for a round.
    fn next_of_round(
        &mut self,
        config: &Config,
        now: Instant,
        logs: &Hosted,
    ) -> Option<(PartitionId, Check)> {
        if now < self.round_at {
            return None;
        }
        let (at, mut walk) = std::mem::take(&mut self.round);
        for log in logs.logs_from(Included(at)) {
            if log.id() != at || self.round_to == 0 {
                (walk, self.round_to) = (
                    SegmentVerifier::new(0, piece_bytes(config)),
                    log.tail_start(),
                );
            }
            if let Some(read) = walk
                .next_read(log)
                .filter(|_| walk.offset() < self.round_to)
            {
                let bytes = read.index_bytes() + read.expected_bytes(0) as u64;
                self.round_at = if planted!(config, ScrubberUnthrottled) {
                    now
                } else {
                    paid(config, now, bytes.max(READ_BYTES_MIN))
                };
                self.round.0 = log.id();
                return Some((
                    log.id(),
                    Check {
                        cause: Cause::Round,
                        walk,
                        to: i64::MAX,
                        read: None,
                    },
                ));
            }
        }
        (self.round_at, self.round_to) = (now.plus_millis(config.settings.scrub_interval_ms), 0);
        None
    }

    /// A check is over, and has ended at something faulty or not.
    pub fn checked(&mut self, log: &mut Log, mut check: Check, is_faulty: bool) {
        match check.cause {
            Cause::Suspicion => log.end_suspicion(),
            Cause::Mark => {}
            Cause::Round => {
                // Its repair reads the rest.
                if let Some(segment) = log.segment_at(check.walk.offset()).filter(|_| is_faulty) {
                    check.walk.skip_to(segment.end);
                }
                self.round = (log.id(), check.walk);
            }
        }
    }

    /// This log is gone. Another of its name may come.
    pub fn forget(&mut self, id: PartitionId) {
        self.task.take_if(|(of, _)| *of == id);
        self.told.remove(&id);
        self.unmarked.remove(&id);
        if self.round.0 == id {
            self.round_to = 0;
        }
    }

    /// Something was newly marked, or repaired: the next sweep is worth its while.
    pub fn hurry(&mut self, now: Instant) {
        (self.vain_sweeps, self.sweep_at) = (0, now);
    }

    /// A repair has failed after it had written so many bytes. Such work is bounded as a round is.
    pub fn wasted(&mut self, config: &Config, now: Instant, bytes: u64) {
        self.sweep_at = self.sweep_at.max(paid(config, now, bytes));
    }
}
