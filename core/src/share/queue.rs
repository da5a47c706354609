//! One group's state for one partition: which offsets are done, and the delivery counts and locks of the open ones.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::span::{AttemptContext, PendingId, Span, SpanState, len, push};
use crate::api::{AcknowledgeType, OpenOffsets};
use crate::contract::{OpenRange, QueueValue, Worker};
use crate::image::ShareConfig;
use crate::time::Instant;

fn overlap(one: &Range<i64>, other: &Range<i64>) -> Range<i64> {
    one.start.max(other.start)..one.end.min(other.end)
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

impl Budget {
    fn may_take(&self, span: &Span) -> bool {
        span.state == SpanState::Available
            && span.range.dead_letter.is_some() == self.takes_dead_letters
    }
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
    /// The offsets that were given up without a dead letter, until they are reported.
    discarded: Vec<OpenRange>,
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
            push(&mut queue.spans, Span::available(range));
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
            push(&mut unlocked, Span::available(it.range.clone()));
        }
        QueueValue::encode_ranges(unlocked.iter().map(|it| &it.range))
    }

    /// Whether the queue has locks or delays, which only its memory holds.
    pub fn has_soft_state(&self) -> bool {
        self.spans.iter().any(|it| it.state != SpanState::Available)
    }

    /// When the next lock or delay ends.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.spans.iter().filter_map(Span::deadline).min()
    }

    pub fn take_discarded(&mut self) -> Vec<OpenRange> {
        std::mem::take(&mut self.discarded)
    }

    /// Describes the open offsets for an operator.
    pub fn describe(&self, now: Instant) -> impl Iterator<Item = OpenOffsets> + '_ {
        self.spans.iter().map(move |it| OpenOffsets {
            member_id: it.holder().map(|it| it.member.clone()),
            remaining_ms: it.deadline().map_or(0, |at| at.millis_since(now) as i64),
            ..it.range.describe()
        })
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
                    self.discarded
                        .extend(piece.range.dead_letter.map(|_| piece.range));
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
        let (start, most, halvings) = match later.iter().find(|it| budget.may_take(it)) {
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
        fetch: PendingId,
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
            .filter(|it| budget.may_take(it))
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
        let mut acquired = Vec::new();
        self.update(&taken, |span, ()| {
            span.state = SpanState::Saving(fetch);
            span.range.count = span
                .range
                .count
                .saturating_add(span.range.dead_letter.is_none().into());
            acquired.push(span.range.clone());
            true
        });
        // Dead letters keep their counts. A loaded queue still saves before they leave, which fences an earlier leader.
        self.changes = self.changes.max((!acquired.is_empty()).into());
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
                let state = SpanState::Saving(fetch);
                push(&mut self.spans, Span { range, state });
            }
            is_complete = count == unopened;
        }
        (acquired, is_complete)
    }

    /// Calls `change` for the offsets that [`Queue::acquire`] has returned to this fetch, and that it still has. They are
    /// done unless it returns true.
    fn update_acquired(
        &mut self,
        acquired: &[OpenRange],
        fetch: PendingId,
        mut change: impl FnMut(&mut Span) -> bool,
    ) {
        let ranges = Vec::from_iter(acquired.iter().map(|it| (it.offsets.clone(), ())));
        self.update(&ranges, |span, ()| {
            span.fetch() != Some(fetch) || change(span)
        });
    }

    /// Moves the offsets of a fetch one step towards their worker.
    pub fn advance(&mut self, acquired: &[OpenRange], fetch: PendingId, state: &SpanState) {
        self.update_acquired(acquired, fetch, |it| {
            it.state.clone_from(state);
            true
        });
    }

    /// Counts the attempts of a fetch whose records have left for this worker.
    pub fn deliver(
        &mut self,
        acquired: &[OpenRange],
        fetch: PendingId,
        worker: &Arc<Worker>,
        cx: &mut AttemptContext,
    ) {
        self.update_acquired(acquired, fetch, |it| it.deliver(worker, cx));
    }

    /// Frees the offsets of a fetch that will not deliver them, and lowers their counts again.
    pub fn take_back(&mut self, acquired: &[OpenRange], fetch: PendingId) {
        self.update_acquired(acquired, fetch, |it| {
            it.take_back();
            true
        });
    }

    /// Returns the parts of these offsets that this member does not hold.
    pub fn not_held(&self, offsets: &Range<i64>, member: &str) -> Vec<Range<i64>> {
        let spans = self.spans[self.window(offsets)].iter();
        let own = spans.filter(|it| it.holder().is_some_and(|it| it.member == member));
        let (mut gaps, mut next) = (Vec::new(), offsets.start);
        for span in own {
            gaps.extend(Some(next..span.range.offsets.start).filter(|it| !it.is_empty()));
            next = span.range.offsets.end;
        }
        gaps.extend(Some(next..offsets.end).filter(|it| !it.is_empty()));
        gaps
    }

    /// Applies a member's acknowledgements to the offsets that it holds.
    pub fn acknowledge(
        &mut self,
        all: &[(Range<i64>, AcknowledgeType)],
        member: &str,
        cx: &mut AttemptContext,
    ) {
        self.update(all, |span, kind| {
            span.holder().is_none_or(|it| it.member != member) || span.acknowledge(kind, cx)
        });
    }

    /// Releases the locks of the workers that `is_gone` names.
    pub fn release_held(&mut self, is_gone: impl Fn(&Worker) -> bool, cx: &mut AttemptContext) {
        self.update_in(0..self.end, |span| match &span.state {
            SpanState::Locked(worker, _) if is_gone(worker) => span.release(cx),
            _ => true,
        });
    }

    /// Ends the locks and the delays whose time is over.
    pub fn expire(&mut self, cx: &mut AttemptContext) {
        self.update_in(0..self.end, |span| match span.state {
            SpanState::Locked(_, at) if at <= cx.now => {
                cx.report.timed_out += span.len();
                span.fail(cx)
            }
            SpanState::Delayed(at) if at <= cx.now => {
                span.state = SpanState::Available;
                true
            }
            _ => true,
        });
    }

    /// Shortens the delays to what these configs would give a record that fails now.
    pub fn shorten_delays(&mut self, now: Instant, config: &ShareConfig) {
        self.update_in(0..self.end, |span| {
            if let SpanState::Delayed(at) = &mut span.state {
                *at = now
                    .plus_millis(config.backoff_ms(span.range.count))
                    .min(*at);
            }
            true
        });
    }

    /// Finishes offsets that have no record to deliver, except for locked ones and dead letters. Returns how many it has
    /// finished.
    pub fn skip(&mut self, offsets: Range<i64>) -> u64 {
        let (open, end) = (self.open, self.end);
        self.update_in(offsets.clone(), |span| {
            span.is_acquired() || span.range.dead_letter.is_some()
        });
        if offsets.contains(&self.end) {
            (self.end, self.changes) = (offsets.end, self.changes + 1);
        }
        open - self.open + len(&(end..self.end))
    }

    /// Finishes the dead letters that wait for a topic which their group no longer names.
    pub fn drop_dead_letters(&mut self) {
        self.update_in(0..self.end, |span| {
            span.is_acquired() || span.range.dead_letter.is_none()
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

#[cfg(test)]
mod tests;
