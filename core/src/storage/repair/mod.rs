//! The scrubber, which finds damaged segments and repairs them from peers.
//!
//! This file chooses what to read next. Ranges in which a read has failed come first. Sweeps then read the
//! ranges that are marked faulty: one that still fails is repaired, and a mark is removed only after a successful read.
//! In between, a round reads all segments at a bounded rate. `scrub.rs` runs the reads, and `rewrite.rs` the repairs.

mod planted;
mod rewrite;
mod scrub;

pub use rewrite::piece_bytes;

use std::collections::BTreeSet;
use std::ops::Bound::Included;

use rewrite::Repair;

use crate::config::Config;
use crate::ids::PartitionId;
use crate::log::{ColdRead, Log, OffsetRange, SegmentVerifier};
use crate::storage::replicas::Replicas;
use crate::time::{Instant, earliest};

/// The pause between two suspicions, and between two sweeps. The latter doubles, up to 32 times this, while sweeps
/// repair nothing.
const PAUSE_MS: u64 = 50;
/// The longest delay of the first round. A start has other things to read.
const FIRST_ROUND_MS: u64 = 60_000;
/// The rate limit counts every read as at least this many bytes.
const READ_BYTES_MIN: u64 = 32 << 10;

/// Why a range is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// A read has failed there.
    Suspicion,
    /// The range is marked as faulty.
    Mark,
    /// The periodic scan of all segments.
    Round,
}

/// The verification of a range of offsets.
#[derive(Clone, Debug)]
struct Check {
    cause: Cause,
    verifier: SegmentVerifier,
    to: i64,
    read: Option<ColdRead>,
}

#[derive(Clone, Debug)]
enum Task {
    Check(Check),
    Repair(Repair),
}

#[derive(Clone, Debug, Default)]
pub struct Scrubber {
    task: Option<(PartitionId, Task)>,
    /// A disk operation is in flight, possibly of a task that has ended.
    waits: bool,
    /// When the scrubber next needs a turn.
    due: Option<Instant>,
    /// The disk counts as full until then, because a nearly full disk fails only now and then.
    full_until: Option<Instant>,
    /// The logs that had a faulty range at the last report.
    faulty: Vec<PartitionId>,
    /// Logs in which damage was found while the journal had no space to mark it.
    unmarked: BTreeSet<PartitionId>,
    suspicions_at: Instant,
    /// The partition and offset at which the sweep continues.
    sweep_id: PartitionId,
    sweep_offset: i64,
    sweep_at: Instant,
    fruitless_sweeps: u32,
    /// The partition of the round, and the position in it.
    round_id: PartitionId,
    round_verifier: SegmentVerifier,
    round_at: Instant,
    /// Where the segments of the round's current log ended when the round reached it. The log may grow faster than it
    /// is read.
    round_to: i64,
    /// Logs whose failed repair has been reported.
    reported: BTreeSet<PartitionId>,
}

fn check(config: &Config, cause: Cause, OffsetRange { from, to }: OffsetRange) -> Check {
    Check {
        cause,
        verifier: SegmentVerifier::new(from, piece_bytes(config)),
        to,
        read: None,
    }
}

/// When the shard's share of the scrub rate has covered `bytes`.
fn throttled_until(config: &Config, now: Instant, bytes: u64) -> Instant {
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

    /// Whether a disk operation of the scrubber is in flight.
    pub fn is_at_disk(&self) -> bool {
        self.waits
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.due.into_iter().chain(self.full_until).min()
    }

    /// Starts the next check that is due, or sets the deadline for it.
    fn begin(&mut self, config: &Config, now: Instant, logs: &mut Replicas) {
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
        let times = [
            suspected.and(Some(self.suspicions_at)),
            logs.any_faulty().then_some(self.sweep_at),
            Some(self.round_at),
        ];
        self.due = earliest(times).filter(|_| self.task.is_none());
    }

    /// The next faulty range to read again, at most to the end of its segment.
    fn next_mark(
        &mut self,
        config: &Config,
        now: Instant,
        logs: &mut Replicas,
    ) -> Option<(PartitionId, Check)> {
        if !logs.any_faulty() || now < self.sweep_at {
            return None;
        }
        while let Some(id) = logs.faulty_from(self.sweep_id) {
            let log = logs.log(&id)?;
            let resumed = if id == self.sweep_id {
                self.sweep_offset
            } else {
                0
            };
            let offset = log.start().max(resumed);
            // A mark stays until its repair is proved. Otherwise a crash could bring back the faulty files without it.
            let Some(range) = log
                .faulty()
                .iter()
                .find(|it| it.to > offset && !log.has_unproved_swap())
            else {
                self.sweep_id = id;
                self.sweep_id.index += 1;
                self.sweep_offset = 0;
                continue;
            };
            let from = range.from.max(offset);
            let to = log
                .segment_at(from)
                .map_or(range.to, |it| it.end.min(range.to));
            self.sweep_id = id;
            self.sweep_offset = to;
            return Some((id, check(config, Cause::Mark, OffsetRange { from, to })));
        }
        self.sweep_id = PartitionId::default();
        self.sweep_offset = 0;
        self.sweep_at = now.plus_millis(PAUSE_MS << self.fruitless_sweeps);
        self.fruitless_sweeps = (self.fruitless_sweeps + 1).min(5);
        None
    }

    /// The next read of the periodic scan of all segments. It is a single read, so that the checks of failed reads and
    /// of faulty ranges do not wait for the scan.
    fn next_of_round(
        &mut self,
        config: &Config,
        now: Instant,
        logs: &Replicas,
    ) -> Option<(PartitionId, Check)> {
        if now < self.round_at {
            return None;
        }
        let at = std::mem::take(&mut self.round_id);
        let mut verifier = std::mem::take(&mut self.round_verifier);
        for log in logs.logs_from(Included(at)) {
            if log.id() != at || self.round_to == 0 {
                verifier = SegmentVerifier::new(0, piece_bytes(config));
                self.round_to = log.tail_start();
            }
            if let Some(read) = verifier
                .next_read(log)
                .filter(|_| verifier.offset() < self.round_to)
            {
                let bytes = read.index_bytes() + read.expected_bytes(0) as u64;
                self.round_at = throttled_until(config, now, bytes.max(READ_BYTES_MIN));
                planted!(config, ScrubberUnthrottled => self.round_at = now);
                self.round_id = log.id();
                let check = Check {
                    cause: Cause::Round,
                    verifier,
                    to: i64::MAX,
                    read: None,
                };
                return Some((log.id(), check));
            }
        }
        (self.round_at, self.round_to) = (now.plus_millis(config.settings.scrub_interval_ms), 0);
        None
    }

    /// Ends a check. `is_faulty` says that it stopped at damage.
    fn checked(&mut self, log: &mut Log, mut check: Check, is_faulty: bool) {
        match check.cause {
            Cause::Suspicion => log.end_suspicion(),
            Cause::Mark => {}
            Cause::Round => {
                // The repair will read the rest of a faulty segment.
                if let Some(segment) = log
                    .segment_at(check.verifier.offset())
                    .filter(|_| is_faulty)
                {
                    check.verifier.skip_to(segment.end);
                }
                self.round_id = log.id();
                self.round_verifier = check.verifier;
            }
        }
    }

    /// Forgets a dropped log. The same partition may be hosted again.
    pub fn forget(&mut self, id: PartitionId) {
        self.task.take_if(|(of, _)| *of == id);
        self.reported.remove(&id);
        self.unmarked.remove(&id);
        if self.round_id == id {
            self.round_to = 0;
        }
    }

    /// Makes the next sweep due now, after a new mark or a successful repair.
    fn sweep_soon(&mut self, now: Instant) {
        (self.fruitless_sweeps, self.sweep_at) = (0, now);
    }

    /// Charges the bytes that a failed repair wrote against the scrub rate.
    fn charge_failed_repair(&mut self, config: &Config, now: Instant, bytes: u64) {
        self.sweep_at = self.sweep_at.max(throttled_until(config, now, bytes));
    }
}
