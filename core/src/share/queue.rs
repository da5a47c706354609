//! One group's state for one partition: which offsets are done, and the delivery counts and locks of the open ones.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::api::AcknowledgeType;
use crate::contract::{DeadLetter, OpenRange, QueueReport, QueueValue, Worker};
use crate::error_code::ErrorCode;
use crate::image::ShareConfig;
use crate::time::Instant;

fn len(offsets: &Range<i64>) -> u64 {
    (offsets.end - offsets.start).max(0) as u64
}

fn overlap(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
}

#[derive(Clone, Debug, PartialEq)]
struct Lock {
    worker: Arc<Worker>,
    /// `None` while the delivery waits for its save.
    expires_at: Option<Instant>,
}

/// Consecutive open offsets with the same state and lock.
#[derive(Clone, Debug, PartialEq)]
struct Span {
    range: OpenRange,
    lock: Option<Lock>,
}

impl Span {
    fn len(&self) -> u64 {
        len(&self.range.offsets)
    }

    /// The holder, once the offsets have been delivered to it.
    fn worker(&self) -> Option<&Worker> {
        let lock = self.lock.as_ref().filter(|it| it.expires_at.is_some());
        lock.map(|it| &*it.worker)
    }

    fn is_available(&self, budget: &Budget) -> bool {
        self.lock.is_none() && self.range.dead_letter.is_some() == budget.takes_dead_letters
    }

    /// Returns how often the next delivery of these offsets is halved. The last attempt delivers a single one. So a record
    /// that kills its worker takes no others with it to the delivery limit (KAFKA-17541).
    fn halvings(&self, config: &ShareConfig) -> Option<u32> {
        let (count, limit) = (self.range.count, config.delivery_limit);
        match count {
            _ if count == 0 || self.range.dead_letter.is_some() => None,
            _ if count >= limit - 1 => Some(u64::BITS - 1),
            _ => u32::try_from(count - (limit + 1) / 2).ok().map(|it| it + 1),
        }
    }

    /// Returns whether the offsets stay open, as dead letters.
    fn give_up(&mut self, cause: DeadLetter, config: &ShareConfig) -> bool {
        (self.lock, self.range.dead_letter) = (None, Some(cause));
        config.has_dead_letters
    }

    /// Ends an attempt that has not succeeded. Returns whether the offsets stay open.
    fn release(&mut self, config: &ShareConfig, report: &mut QueueReport) -> bool {
        self.lock = None;
        if self.range.dead_letter.is_some() {
            return config.has_dead_letters;
        }
        if self.range.count < config.delivery_limit {
            return true;
        }
        report.exhausted += self.len();
        self.give_up(DeadLetter::DeliveryLimit, config)
    }
}

/// What a fetch may still acquire.
#[derive(Clone, Copy, Debug, Default)]
pub struct Budget {
    pub records: u64,
    pub bytes: usize,
    /// See [`crate::contract::QueueFetch`].
    pub is_record_limit: bool,
    pub takes_dead_letters: bool,
    pub has_records: bool,
}

/// The next read of a fetch.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The available offsets that the read must cover.
    pub offsets: Range<i64>,
    /// The fetch takes these offsets and nothing else, because they have failed often.
    pub is_throttled: bool,
}

/// A queue. An offset is open from its first delivery until it is done.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Queue {
    /// The first offset that has never been delivered. All offsets below it that no span has are done.
    end: i64,
    spans: Vec<Span>,
    open: u64,
    /// Counts the changes of the stored state, which does not include the locks.
    changes: u64,
}

impl Queue {
    /// A queue that begins at this offset, and is not stored yet.
    pub fn new(end: i64) -> Queue {
        Queue {
            end,
            changes: 1,
            ..Queue::default()
        }
    }

    /// All open offsets are available, even at the delivery limit: a failover never discards a record.
    pub fn load(value: &QueueValue) -> Option<Queue> {
        let mut queue = Queue {
            end: value.end,
            ..Queue::default()
        };
        for range in value.ranges()? {
            queue.open += len(&range.offsets);
            push(&mut queue.spans, Span { range, lock: None });
        }
        Some(queue)
    }

    pub fn end(&self) -> i64 {
        self.end
    }

    pub fn open(&self) -> u64 {
        self.open
    }

    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Encodes [`QueueValue::open`].
    pub fn encode_ranges(&self) -> Bytes {
        let mut unlocked = Vec::new();
        for it in &self.spans {
            let range = it.range.clone();
            push(&mut unlocked, Span { range, lock: None });
        }
        QueueValue::encode_ranges(unlocked.iter().map(|it| &it.range))
    }

    pub fn has_locks(&self) -> bool {
        self.spans.iter().any(|it| it.lock.is_some())
    }

    pub fn next_expiry(&self) -> Option<Instant> {
        self.spans
            .iter()
            .filter_map(|it| it.lock.as_ref()?.expires_at)
            .min()
    }

    /// The positions of the spans that overlap these offsets.
    fn window(&self, offsets: &Range<i64>) -> Range<usize> {
        let from = self
            .spans
            .partition_point(|it| it.range.offsets.end <= offsets.start);
        let to = self
            .spans
            .partition_point(|it| it.range.offsets.start < offsets.end);
        from..to.max(from)
    }

    /// Calls `change` for the open offsets in these ascending ranges. They are done unless it returns true.
    fn update<T: Copy>(
        &mut self,
        ranges: &[(Range<i64>, T)],
        mut change: impl FnMut(&mut Span, T) -> bool,
    ) {
        let Some((first, last)) = ranges.first().zip(ranges.last()) else {
            return;
        };
        let window = self.window(&(first.0.start..last.0.end));
        if window.is_empty() {
            return;
        }
        // A changed span may merge with a neighbour.
        let window = window.start.saturating_sub(1)..self.spans.len().min(window.end + 1);
        let (mut ranges, mut updated) = (ranges.iter().peekable(), Vec::new());
        for span in &self.spans[window.clone()] {
            let Range { mut start, end } = span.range.offsets;
            while start < end {
                while ranges.next_if(|it| it.0.end <= start).is_some() {}
                let (until, tag) = match ranges.peek() {
                    Some((range, tag)) if range.start <= start => (range.end, Some(*tag)),
                    Some((range, _)) => (range.start, None),
                    None => (end, None),
                };
                let mut piece = span.clone();
                piece.range.offsets = start..until.min(end);
                start = piece.range.offsets.end;
                let before = piece.range.clone();
                if tag.is_none_or(|tag| change(&mut piece, tag)) {
                    self.changes += u64::from(piece.range != before);
                    push(&mut updated, piece);
                } else {
                    (self.open, self.changes) = (self.open - piece.len(), self.changes + 1);
                }
            }
        }
        self.spans.splice(window, updated);
    }

    fn update_in(&mut self, offsets: Range<i64>, mut change: impl FnMut(&mut Span) -> bool) {
        if !offsets.is_empty() {
            self.update(&[(offsets, ())], |span, ()| change(span));
        }
    }

    /// Names the lowest available offsets from `from` on, if they begin below `visible_end`.
    pub fn plan(
        &self,
        from: i64,
        visible_end: i64,
        budget: &Budget,
        config: &ShareConfig,
    ) -> Option<Plan> {
        let later = &self.spans[self.window(&(from..i64::MAX))];
        let (start, most, halvings) = match later.iter().find(|it| it.is_available(budget)) {
            Some(it) => {
                let offsets = overlap(&it.range.offsets, &(from..i64::MAX));
                (offsets.start, len(&offsets), it.halvings(config))
            }
            None if budget.takes_dead_letters || self.end < from => return None,
            None => (self.end, config.open_max.saturating_sub(self.open), None),
        };
        let most = most.min(budget.records);
        if start >= visible_end || most == 0 || (halvings.is_some() && budget.has_records) {
            return None;
        }
        let count = (most >> halvings.unwrap_or(0)).max(1);
        Some(Plan {
            offsets: start..start.saturating_add_unsigned(count),
            is_throttled: halvings.is_some(),
        })
    }

    /// Locks the available `offsets` of one batch for a fetch, and raises their counts. Returns what it has locked, and
    /// whether that was all. The fetch must otherwise leave the later batches alone.
    pub fn acquire(
        &mut self,
        offsets: Range<i64>,
        plan: &Plan,
        budget: &Budget,
        worker: &Arc<Worker>,
        config: &ShareConfig,
    ) -> (Vec<OpenRange>, bool) {
        let mut left = if budget.is_record_limit {
            budget.records
        } else {
            u64::MAX
        };
        let (mut taken, mut is_complete) = (Vec::new(), true);
        for span in self.spans[self.window(&offsets)]
            .iter()
            .filter(|it| it.is_available(budget))
        {
            let wanted = overlap(&span.range.offsets, &offsets);
            let may_take = plan.is_throttled || span.halvings(config).is_none();
            let count = if may_take { len(&wanted).min(left) } else { 0 };
            taken.extend((count > 0).then(|| (wanted.start..wanted.start + count as i64, ())));
            (left, is_complete) = (left - count, count == len(&wanted));
            if !is_complete {
                break;
            }
        }
        let lock = Some(Lock {
            worker: worker.clone(),
            expires_at: None,
        });
        let mut acquired = Vec::new();
        self.update(&taken, |span, ()| {
            span.lock.clone_from(&lock);
            span.range.count = span
                .range
                .count
                .saturating_add(span.range.dead_letter.is_none().into());
            acquired.push(span.range.clone());
            true
        });
        if is_complete && offsets.contains(&self.end) && !budget.takes_dead_letters {
            let unopened = len(&(self.end..offsets.end));
            let (wanted, places) = (
                unopened.min(left),
                config.open_max.saturating_sub(self.open),
            );
            // A batch is sent whole however few of its records are acquired, so only a fetch's first is cut for places.
            let count = if places < wanted && budget.has_records {
                0
            } else {
                wanted.min(places)
            };
            let range = OpenRange {
                offsets: self.end..self.end + count as i64,
                count: 1,
                dead_letter: None,
            };
            if count > 0 {
                (self.end, self.open, self.changes) =
                    (range.offsets.end, self.open + count, self.changes + 1);
                acquired.push(range.clone());
                push(&mut self.spans, Span { range, lock });
            }
            is_complete = count == unopened;
        }
        (acquired, is_complete)
    }

    /// Starts the locks of offsets that [`Queue::acquire`] has returned, and that now leave for their holder.
    pub fn deliver(&mut self, acquired: &[OpenRange], expires_at: Instant) {
        let ranges = Vec::from_iter(acquired.iter().map(|it| (it.offsets.clone(), ())));
        self.update(&ranges, |span, ()| {
            span.lock
                .iter_mut()
                .for_each(|it| it.expires_at = Some(expires_at));
            true
        });
    }

    /// Frees offsets that [`Queue::acquire`] has returned, and that will not be delivered. Lowers their counts by `by`.
    pub fn take_back(&mut self, acquired: &[OpenRange], by: i16) {
        let ranges = Vec::from_iter(acquired.iter().map(|it| (it.offsets.clone(), ())));
        self.update(&ranges, |span, ()| {
            span.lock = None;
            span.range.count -= if span.range.dead_letter.is_none() {
                by
            } else {
                0
            };
            true
        });
    }

    /// Whether this member holds all of these offsets.
    fn is_held(&self, offsets: &Range<i64>, member: &str) -> bool {
        let spans = self.spans[self.window(offsets)].iter();
        let own = spans.filter(|it| it.worker().is_some_and(|it| it.member == member));
        own.map(|it| len(&overlap(&it.range.offsets, offsets)))
            .sum::<u64>()
            == len(offsets)
    }

    /// Applies all of a member's acknowledgements, or none. A renewed lock lasts until `renewed_until`.
    pub fn acknowledge(
        &mut self,
        all: &[(Range<i64>, AcknowledgeType)],
        member: &str,
        renewed_until: Instant,
        config: &ShareConfig,
        report: &mut QueueReport,
    ) -> Result<(), ErrorCode> {
        let is_valid = |(offsets, kind): &(Range<i64>, AcknowledgeType)| {
            self.is_held(offsets, member) && (config.may_renew || *kind != AcknowledgeType::Renew)
        };
        if !all.iter().all(is_valid) {
            return Err(ErrorCode::InvalidRecordState);
        }
        self.update(all, |span, kind| match kind {
            AcknowledgeType::Renew => {
                span.lock
                    .iter_mut()
                    .for_each(|it| it.expires_at = Some(renewed_until));
                true
            }
            AcknowledgeType::Release => {
                report.released += span.range.dead_letter.map_or(span.len(), |_| 0);
                span.release(config, report)
            }
            _ if span.range.dead_letter.is_some() => {
                report.dead_lettered += if kind == AcknowledgeType::Accept {
                    span.len()
                } else {
                    0
                };
                false
            }
            AcknowledgeType::Accept | AcknowledgeType::Gap => {
                report.accepted += span.len();
                false
            }
            AcknowledgeType::Reject => {
                report.rejected += span.len();
                span.give_up(DeadLetter::Rejected, config)
            }
        });
        Ok(())
    }

    /// Releases the offsets that have been delivered to the holders that `is_gone` names.
    pub fn release_held(
        &mut self,
        is_gone: impl Fn(&Worker) -> bool,
        config: &ShareConfig,
        report: &mut QueueReport,
    ) {
        self.update_in(0..self.end, |span| {
            !span.worker().is_some_and(&is_gone) || {
                report.released += span.len();
                span.release(config, report)
            }
        });
    }

    /// Releases the offsets whose locks have timed out.
    pub fn expire(&mut self, now: Instant, config: &ShareConfig, report: &mut QueueReport) {
        self.update_in(0..self.end, |span| {
            span.lock
                .as_ref()
                .and_then(|it| it.expires_at)
                .is_none_or(|at| at > now)
                || {
                    report.timed_out += span.len();
                    span.release(config, report)
                }
        });
    }

    /// Finishes offsets that have no record to deliver, except for locked ones and dead letters. Returns how many it has
    /// finished.
    pub fn skip(&mut self, offsets: Range<i64>) -> u64 {
        let (open, end) = (self.open, self.end);
        self.update_in(offsets.clone(), |span| {
            span.lock.is_some() || span.range.dead_letter.is_some()
        });
        if offsets.contains(&self.end) {
            (self.end, self.changes) = (offsets.end, self.changes + 1);
        }
        open - self.open + len(&(end..self.end))
    }

    /// Finishes the dead letters that wait for a topic which their group no longer names.
    pub fn drop_dead_letters(&mut self) {
        self.update_in(0..self.end, |span| {
            span.lock.is_some() || span.range.dead_letter.is_none()
        });
    }

    /// Forgets the offsets from `end` on, because the log has other records there now.
    pub fn truncate(&mut self, end: i64) {
        self.update_in(end..self.end, |_| false);
        if end < self.end {
            (self.end, self.changes) = (end, self.changes + 1);
        }
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        let mut previous = 0;
        for Span { range, .. } in &self.spans {
            assert!(
                previous <= range.offsets.start && !range.offsets.is_empty(),
                "spans are out of order"
            );
            previous = range.offsets.end;
        }
        assert!(previous <= self.end, "an offset is open beyond the end");
        assert_eq!(
            self.open,
            self.spans.iter().map(Span::len).sum(),
            "open offsets are miscounted"
        );
    }
}

/// Appends a span, or extends the last one.
fn push(spans: &mut Vec<Span>, span: Span) {
    match spans.last_mut() {
        Some(last) if last.range.is_continued_by(&span.range) && last.lock == span.lock => {
            last.range.offsets.end = span.range.offsets.end
        }
        _ => spans.push(span),
    }
}

#[cfg(test)]
mod tests;
