//! Decides where a log should start under retention by time and by size, and drops the segments below a new log start.

use super::{Log, Page, Segment};

/// What retention wants done for one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The new log start.
    pub start: Option<i64>,
    /// The tail should be written behind, because retention can drop a part of it only as a segment.
    pub write_behind: bool,
    /// The wall time of the next check if the log does not change, in ms. `None` means never.
    pub again_ms: Option<i64>,
}

impl Retention {
    /// Moves the next check forward to `at_ms`.
    pub fn again_by(&mut self, at_ms: Option<i64>) {
        self.again_ms = self.again_ms.into_iter().chain(at_ms).min();
    }
}

/// The times by which records age.
pub struct Ages<'a> {
    /// The current time in ms since 1970. A later write time comes from a clock that was ahead, and counts as now.
    pub now_ms: i64,
    /// The write time of a journal block, or the current time for a block that is not written yet.
    pub written: &'a dyn Fn(u64) -> i64,
    /// Records age by their producers' timestamps alone. Only a planted bug sets this.
    pub trust: bool,
}

/// The limits of retention, and the times to apply them by.
struct Rule<'a> {
    ages: &'a Ages<'a>,
    ms: i64,
    bytes: i64,
}

/// A size that memory knows only by the pages of the batch index.
pub(crate) struct Size {
    pub at_least: u64,
    pub estimate: u64,
}

/// The size and the times of a segment. For the active segment they include the tail.
struct Footprint {
    size: u64,
    max_timestamp: i64,
    begun_ms: i64,
    last_ms: i64,
}

impl Footprint {
    fn of(segment: &Segment) -> Footprint {
        Footprint {
            size: segment.size,
            max_timestamp: segment.max_timestamp,
            begun_ms: segment.begun_ms,
            last_ms: segment.last_ms.max(segment.begun_ms),
        }
    }
}

impl Log {
    /// Applies the topic's retention. Whole segments go, oldest first, and nothing above `last_stable`. The active
    /// segment can go too, together with the tail, so that a quiet topic expires. The log then starts at its end.
    ///
    /// A segment's age counts from its max timestamp, clamped between the append times of its first and last batch, and
    /// to at most `segment.ms` before the last. A producer with a wrong clock, or one that imports old records,
    /// therefore neither has them deleted at once nor keeps them for ever. Kafka only bounds the timestamps that it
    /// accepts (KIP-937). If a topic lifts that bound, one timestamp far in the future keeps its segment and all later
    /// ones. Here records go at the latest `retention.ms` after the segment's last append.
    pub fn retention(&self, ages: &Ages, last_stable: i64) -> Retention {
        self.retention_within(self.config.retention(), ages, last_stable)
    }

    /// [`Log::retention`] with these limits, in ms and in bytes.
    pub(crate) fn retention_within(
        &self,
        (ms, bytes): (i64, i64),
        ages: &Ages,
        last_stable: i64,
    ) -> Retention {
        let rule = &Rule { ages, ms, bytes };
        let mut due = Retention::default();
        let closed = self.closed_segments(ages.written);
        let sizes = self.segments.iter().map(|segment| segment.size);
        let mut bytes: u64 = sizes.sum::<u64>() + self.unwritten_bytes();
        let mut all = true;
        for segment in &self.segments[..closed] {
            if segment.end > last_stable {
                all = false;
                break;
            }
            let footprint = Footprint::of(segment);
            if !self.is_due(&footprint, bytes, rule) {
                all = false;
                due.again_by(self.expires_ms(&footprint, rule));
                break;
            }
            bytes -= footprint.size;
            due.start = Some(segment.end);
        }
        if self.job().is_none() && !planted!(self, RetentionSkipsActiveSegment) {
            let may_go = all && self.log_end <= last_stable;
            self.check_active_segment(closed, bytes, may_go, rule, &mut due);
        }
        let moves = |start: &i64| *start > self.log_start && *start <= last_stable;
        let newest = self.segments.iter().map(|it| it.last_ms.max(it.begun_ms));
        let mut newest = newest.chain(self.tail.back().map(|it| (ages.written)(it.seq)));
        // Times in the future are corrected once the clock is trusted.
        if newest.any(|at| at > ages.now_ms) || self.refusals() > 0 {
            due.again_by(Some(ages.now_ms));
        }
        // Compaction leaves a pinned segment alone.
        due.write_behind |= self.config.compacts && self.can_list_extents();
        // Only a manifest makes backdated times durable.
        due.write_behind |= self.tail.is_backdated() && self.job().is_none();
        due.start = due.start.filter(moves);
        due
    }

    /// The number of segments that will not grow any more.
    fn closed_segments(&self, written: &dyn Fn(u64) -> i64) -> usize {
        let count = self.segments.len();
        match self.tail.front() {
            Some(front) if self.job().is_none() => {
                let at_ms = self.tail.appended_ms(front, written(front.seq));
                let joins = self.is_pinned() || !self.must_roll(&front.row, at_ms, 0);
                count - usize::from(joins)
            }
            _ => count.saturating_sub(1),
        }
    }

    /// Applies retention to the active segment and the tail. They `may_go` if all earlier segments go and everything is
    /// committed, and `bytes` is their size then.
    fn check_active_segment(
        &self,
        closed: usize,
        bytes: u64,
        may_go: bool,
        rule: &Rule,
        due: &mut Retention,
    ) {
        let ages = rule.ages;
        let mut footprint = self.segments.get(closed).map(Footprint::of);
        if let (Some(front), Some(back)) = (self.tail.front(), self.tail.back()) {
            let [begun_ms, last_ms] =
                [front, back].map(|it| self.tail.appended_ms(it, (ages.written)(it.seq)));
            let footprint = footprint.get_or_insert(Footprint {
                size: 0,
                max_timestamp: -1,
                begun_ms,
                last_ms,
            });
            footprint.size += self.tail.bytes();
            if !planted!(self, RetentionUsesStaleWriteTime) {
                footprint.last_ms = footprint.last_ms.max(last_ms);
            }
        }
        let Some(mut footprint) = footprint.filter(|footprint| footprint.size > 0) else {
            return;
        };
        // A tail that spans `segment.ms` becomes several segments when it is written behind, as if it had rolled. A
        // written segment stays as it is, however long it grew.
        let lasted = footprint.last_ms.saturating_sub(footprint.begun_ms);
        let spans = !self.tail.is_empty() && lasted >= self.config.segment_ms;
        // No record expires before the first append does, so the tail is rarely scanned.
        let limit = rule.ms;
        let begun_ago = ages.now_ms.saturating_sub(footprint.begun_ms);
        let may_be_old = limit >= 0 && (ages.trust || begun_ago > limit);
        if may_be_old {
            let times = self.tail.iter().map(|batch| batch.row.max_timestamp);
            footprint.max_timestamp = times.fold(footprint.max_timestamp, i64::max);
        }
        if may_go && !spans && self.is_due(&footprint, bytes, rule) {
            due.start = Some(self.log_end);
            return;
        }
        due.again_by(self.expires_ms(&footprint, rule).filter(|_| may_go));
        due.again_by(
            self.tail
                .front()
                .map(|_| footprint.begun_ms.saturating_add(self.config.segment_ms)),
        );
        let old = begun_ago >= self.config.segment_ms;
        let full = self.tail.bytes() as i64 >= self.config.segment_bytes;
        due.write_behind = (old || full) && !self.tail.is_empty();
    }

    /// Whether a segment has expired, or the log is at least `retention.bytes` without it. `bytes` counts this segment
    /// and all later ones.
    fn is_due(&self, footprint: &Footprint, bytes: u64, rule: &Rule) -> bool {
        let mut limit = rule.bytes;
        planted!(self, RetentionBytesDoubled => limit = limit.saturating_mul(2));
        let left = bytes.saturating_sub(footprint.size);
        let left = planted!(self, RetentionBytesDeletesTooMuch => bytes, else left);
        let old = self
            .expires_ms(footprint, rule)
            .is_some_and(|at| rule.ages.now_ms > at);
        old || (limit >= 0 && left >= limit as u64)
    }

    /// The last wall time at which `retention.ms` keeps a segment. `None` if it is unlimited.
    fn expires_ms(&self, footprint: &Footprint, rule: &Rule) -> Option<i64> {
        let mut most_ms = rule.ms;
        planted!(self, RetentionMsTenfold => most_ms = most_ms.saturating_mul(10));
        (most_ms >= 0).then(|| {
            self.age_base_ms(footprint, rule.ages)
                .saturating_add(most_ms)
        })
    }

    /// The wall time from which a segment's age counts.
    fn age_base_ms(&self, footprint: &Footprint, ages: &Ages) -> i64 {
        if ages.trust {
            return footprint.max_timestamp.max(0);
        }
        // A wall clock that was set back makes the last append seem older than the first.
        let last = footprint.last_ms.max(footprint.begun_ms).min(ages.now_ms);
        // A segment that grew beyond `segment.ms`, at the shard's segment limit, has records much newer than its first.
        let first = last.saturating_sub(self.config.segment_ms.max(0));
        let begun = footprint.begun_ms.max(first).min(last);
        let last = planted!(self, RetentionFromSegmentStart => begun, else last);
        footprint.max_timestamp.clamp(begun, last)
    }

    /// The same for an object of an archive that has this largest timestamp, and whose last record is at `offset`.
    pub(crate) fn aged_from_ms(&self, offset: i64, max_timestamp: i64, ages: &Ages) -> Option<i64> {
        if offset >= self.tail_start() {
            let batch = self.tail.get(self.tail.count_up_to(offset))?;
            return Some(self.tail.appended_ms(batch, (ages.written)(batch.seq)));
        }
        let footprint = Footprint {
            max_timestamp,
            ..Footprint::of(self.segment_at(offset)?)
        };
        Some(self.age_base_ms(&footprint, ages))
    }

    /// The size of the batches from this offset on.
    pub(crate) fn bytes_from(&self, offset: i64) -> Size {
        let tail = self
            .tail
            .range(self.tail.count_while(|it| it.row.base < offset)..);
        let mut at_least = tail.map(|it| u64::from(it.row.size)).sum();
        let mut share = 0;
        for segment in self.synced_segments_from(offset) {
            let page = segment.pages_from(offset).next();
            let Some(Page { from, to, .. }) = page else {
                continue;
            };
            let below = if from.base < offset { to } else { from };
            at_least += segment.size - below.position;
            let after = u128::from(below.position - from.position) * (to.base - offset) as u128;
            share += (after / (to.base - from.base) as u128) as u64;
        }
        let estimate = at_least + share;
        Size { at_least, estimate }
    }

    /// Sets segment times that lie in the future, because the clock was ahead, to now. They then age from now, not from
    /// when the clock gets there again. Returns whether any has changed.
    pub fn clamp_future_times(&mut self, now_ms: i64) -> bool {
        let later = |segment: &&mut Segment| segment.last_ms.max(segment.begun_ms) > now_ms;
        let later = self.segments.iter_mut().filter(later);
        let changed = later.map(|segment| {
            segment.begun_ms = segment.begun_ms.min(now_ms);
            segment.last_ms = segment.last_ms.min(now_ms);
        });
        let changed = changed.count() > 0;
        if changed {
            self.persisted.segments_changed_from(0);
        }
        changed
    }

    /// Ages the refusals, and calls [`Producers::expire`](super::Producers::expire) for the producers that have no
    /// open transaction.
    pub(crate) fn expire_producers(&mut self, before_ms: i64) -> Option<i64> {
        let is_open = |id| self.transactions.is_open(id);
        self.producers.expire(before_ms, is_open)
    }

    fn unwritten_bytes(&self) -> u64 {
        match self.job() {
            Some(_) => 0,
            None => self.tail.bytes(),
        }
    }

    /// Applies a log start that has become durable. Returns the number of segments that this has dropped.
    pub fn start_at(&mut self, offset: i64) -> u64 {
        self.log_start = self.log_start.max(offset);
        let dropped = self.drop_segments_below_start();
        self.trim_epochs();
        self.damage.forget_below(self.log_start);
        self.forget_deleted_transactions();
        dropped
    }

    /// Drops the segments that the log start has passed, and returns their number.
    pub(super) fn drop_segments_below_start(&mut self) -> u64 {
        // The newest segment stays while a write-behind may be using it.
        let is_used = self.job().is_some()
            || (self.is_pinned() && !planted!(self, RetentionDeletesPinnedSegment));
        let most = self.segments.len().saturating_sub(usize::from(is_used));
        let passed = |segment: &Segment| segment.end <= self.log_start;
        let dropped = self.segments[..most].partition_point(passed);
        let gone = self.segments.drain(..dropped);
        self.dropped.add(gone.map(|segment| segment.name()));
        self.index_cache
            .forget_below(self.segments.first().map_or(i64::MAX, |it| it.base));
        dropped as u64
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::batch::{BatchSpec, HEADER_LEN, build_batch, parse_header};
    use crate::ids::{PartitionId, Uuid};

    /// Returns the time at which a block was written: 1,000 ms for block 1, and so on. Block 0 means staged, which is
    /// now.
    fn written(seq: u64) -> i64 {
        match seq {
            0 => 9_000,
            seq => seq as i64 * 1_000,
        }
    }

    /// Builds a log whose batches each have one record and their own block. The first `durable` are durable.
    fn with_tail(batches: u64, durable: i64) -> Log {
        let id = PartitionId {
            topic: Uuid([7; 16]),
            index: 0,
        };
        let mut log = Log::empty(id, Uuid([1; 16]), "topics/a-0".into());
        for seq in 1..=batches {
            let batch = build_batch(BatchSpec::plain(written(seq)), &[(None, b"a")]);
            let mut header = parse_header(&batch).expect("a head");
            header.base_offset = seq as i64 - 1;
            let pieces = [batch.slice(..HEADER_LEN), batch.slice(HEADER_LEN..)];
            log.push_tail(&header, 0, 0, pieces, seq);
        }
        (log.durable_end, log.committed) = (durable, log.log_end);
        log
    }

    /// Builds a segment that was written from 1,000 to 3,000 ms.
    fn segment(base: i64, end: i64) -> Segment {
        Segment {
            base,
            end,
            size: 100,
            row_count: 1,
            max_timestamp: 3_000,
            begun_ms: 1_000,
            last_ms: 3_000,
            ..Segment::default()
        }
    }

    fn due(log: &Log, now_ms: i64, written: &dyn Fn(u64) -> i64) -> Retention {
        let ages = Ages {
            now_ms,
            written,
            trust: false,
        };
        // The durable end serves as the high watermark.
        log.retention(&ages, log.durable_end)
    }

    fn start(log: &Log, now_ms: i64) -> Option<i64> {
        due(log, now_ms, &written).start
    }

    #[test]
    fn a_record_is_kept_for_retention_ms_and_not_longer() {
        // Kafka deletes a segment if now minus its largest timestamp exceeds retention.ms (`UnifiedLog.java`).
        let mut log = with_tail(3, 3);
        log.config.retention_ms = 5_000;
        assert_eq!(start(&log, 8_000), None);
        assert_eq!(start(&log, 8_001), Some(3));
        log.config.retention_ms = -1;
        assert_eq!(start(&log, i64::MAX), None);
        // Every negative size means no limit.
        for bytes in [-1, -2, i64::MIN] {
            log.config.retention_bytes = bytes;
            assert_eq!(start(&log, i64::MAX), None, "{bytes}");
        }
    }

    #[test]
    fn a_segment_that_grew_beyond_segment_ms_expires_once_nothing_is_to_be_added() {
        let mut log = with_tail(0, 0);
        (log.config.retention_ms, log.config.segment_ms) = (5_000, 1_000);
        log.segments = vec![segment(0, 3)];
        log.durable_end = 3;
        log.log_end = 3;
        assert_eq!(start(&log, 8_000), None);
        assert_eq!(start(&log, 8_001), Some(3));
    }

    #[test]
    fn the_last_records_of_a_segment_that_grew_beyond_segment_ms_do_not_expire_with_its_first() {
        let mut log = with_tail(0, 0);
        (log.config.retention_ms, log.config.segment_ms) = (5_000, 800);
        log.segments = vec![segment(0, 3)];
        log.segments[0].max_timestamp = 17;
        log.durable_end = 3;
        log.log_end = 3;
        assert_eq!(start(&log, 7_200), None);
        assert_eq!(start(&log, 7_201), Some(3));
        // A segment that spans no more than `segment.ms` ages from its first append.
        log.config.segment_ms = 2_000;
        assert_eq!(start(&log, 6_000), None);
        assert_eq!(start(&log, 6_001), Some(3));
    }

    #[test]
    fn a_segment_that_a_failed_write_behind_kept_goes_if_the_log_start_has_passed_it() {
        let mut log = with_tail(6, 3);
        let written_behind = |log: &mut Log| {
            let asked = log.begin_write_behind(&written, (u64::MAX, 4), false, &mut 0);
            assert!(!asked.is_empty() && log.job().is_some());
        };
        written_behind(&mut log);
        log.job_done(3);
        log.durable_end = 6;
        written_behind(&mut log);
        let ends = |log: &Log| -> Vec<(i64, i64)> {
            let segments = log.segments.iter();
            segments.map(|it| (it.base, it.end)).collect()
        };
        assert_eq!(ends(&log), [(0, 6)]);
        log.start_at(5);
        assert_eq!(ends(&log), [(0, 6)], "it is being written to");
        log.job_failed();
        assert_eq!(
            (ends(&log), log.to_drop()),
            (vec![], &[crate::log::SegmentName::at(0)].into())
        );
        // The log that a restart would recover is consistent too.
        log.leave_tail(log.batches_below_start());
        let mut read_back = with_tail(0, 0);
        log.committed = 5;
        read_back.adopt_manifest(log.manifest(true), 1);
        assert_eq!(
            (read_back.log_start, read_back.find_inconsistency()),
            (5, None)
        );
    }

    #[test]
    fn what_was_written_while_the_clock_was_ahead_is_kept_for_retention_ms_once_that_is_known() {
        let mut log = with_tail(0, 0);
        (log.config.retention_ms, log.config.segment_ms) = (5_000, 10_000);
        log.segments = vec![segment(0, 3), segment(3, 6)];
        log.durable_end = 6;
        log.log_end = 6;
        const YEAR: i64 = 31_536_000_000;
        (log.segments[1].begun_ms, log.segments[1].last_ms) = (YEAR, YEAR);
        // The timestamps of imported records say nothing about their age.
        log.segments[1].max_timestamp = 17;
        assert_eq!(start(&log, 100_000), Some(3));
        assert!(log.clamp_future_times(100_000) && !log.clamp_future_times(100_000));
        assert_eq!(start(&log, 105_000), Some(3));
        assert_eq!(start(&log, 105_001), Some(6));
        // The same holds in the tail.
        let mut log = with_tail(9, 9);
        (log.config.retention_ms, log.config.segment_ms) = (5_000, 10_000);
        assert_eq!(due(&log, 100_000, &|_| YEAR).start, None);
    }

    #[test]
    fn nothing_goes_that_is_not_below_the_high_watermark() {
        let mut log = with_tail(3, 2);
        (log.config.retention_ms, log.config.segment_ms) = (1, 10_000);
        let due = due(&log, 60_000, &written);
        assert_eq!((due.start, due.write_behind), (None, true), "it rolls");
        log.durable_end = 3;
        assert_eq!(start(&log, 60_000), Some(3));
        // A segment holds only locally durable batches, but may end above the high watermark.
        log.segments = vec![segment(0, 2), segment(2, 3)];
        log.tail.remove_front(3);
        for (watermark, wanted) in [(1, None), (2, Some(2)), (3, Some(3))] {
            log.durable_end = watermark;
            assert_eq!(start(&log, 60_000), wanted, "{watermark}");
        }
        log.log_start = 3;
        assert_eq!(start(&log, 60_000), None, "it is there already");
    }
}
