//! Consecutive open offsets of a queue, and the ways in which an attempt at them ends.
//!
//! An attempt counts only if its records have left for a worker. So a delivery takes three steps, and the lock begins
//! with the last:
//!
//! | from | when | to |
//! |---|---|---|
//! | available | a fetch acquires the offsets, which raises their count | saving |
//! | saving | the count is stored, and the gateway gets the records | leaving |
//! | leaving | the gateway has sent them | locked |
//! | leaving | the worker releases them, which may concern an earlier delivery | released |
//! | released | the gateway has sent them | as when a locked attempt fails |
//! | saving, leaving, released | the fetch ends without them, which lowers their count again | available |
//! | locked | the attempt fails below the delivery limit | available, or delayed until its backoff ends |

use std::ops::Range;
use std::sync::Arc;

use crate::api::AcknowledgeType;
use crate::contract::{DeadLetter, OpenRange, QueueReport, Worker};
use crate::image::ShareConfig;
use crate::time::Instant;

/// Names a gateway's request while it waits here.
pub type PendingId = u64;

pub fn len(offsets: &Range<i64>) -> u64 {
    (offsets.end - offsets.start).max(0) as u64
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum SpanState {
    #[default]
    Available,
    Saving(PendingId),
    Leaving(Arc<Worker>, PendingId),
    Released(PendingId),
    Locked(Arc<Worker>, Instant),
    Delayed(Instant),
}

/// Consecutive open offsets in the same state.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    pub(super) range: OpenRange,
    pub(super) state: SpanState,
}

/// What the end of an attempt depends on, and where it is counted.
pub struct AttemptContext<'a> {
    pub config: &'a ShareConfig,
    pub now: Instant,
    pub report: &'a mut QueueReport,
    /// See [`crate::api::ShareAcknowledgeRequest::undelivered_delay_ms`].
    pub undelivered_delay_ms: Option<u64>,
}

impl Span {
    pub fn available(range: OpenRange) -> Span {
        let state = SpanState::Available;
        Span { range, state }
    }

    pub fn len(&self) -> u64 {
        len(&self.range.offsets)
    }

    /// The worker that may acknowledge the offsets. Its request can overtake the gateway's report of the delivery.
    pub fn holder(&self) -> Option<&Worker> {
        match &self.state {
            SpanState::Leaving(worker, _) | SpanState::Locked(worker, _) => Some(worker),
            _ => None,
        }
    }

    /// The fetch that has acquired the offsets, until they have left.
    pub fn fetch(&self) -> Option<PendingId> {
        match self.state {
            SpanState::Saving(fetch)
            | SpanState::Leaving(_, fetch)
            | SpanState::Released(fetch) => Some(fetch),
            _ => None,
        }
    }

    pub fn is_acquired(&self) -> bool {
        !matches!(self.state, SpanState::Available | SpanState::Delayed(_))
    }

    /// When the lock or the delay ends.
    pub fn deadline(&self) -> Option<Instant> {
        match self.state {
            SpanState::Locked(_, at) | SpanState::Delayed(at) => Some(at),
            _ => None,
        }
    }

    /// Returns how often the next delivery of these offsets is halved. The last attempt delivers a single one. So a record
    /// that kills its worker takes no others with it to the delivery limit (KAFKA-17541).
    pub fn halvings(&self, config: &ShareConfig) -> Option<u32> {
        let (count, limit) = (self.range.count, config.delivery_limit);
        match count {
            _ if count == 0 || self.range.dead_letter.is_some() => None,
            _ if count >= limit - 1 => Some(u64::BITS - 1),
            _ => u32::try_from(count - (limit + 1) / 2).ok().map(|it| it + 1),
        }
    }

    /// Undoes an acquisition. The count of a dead letter has not risen with it.
    pub fn take_back(&mut self) {
        self.state = SpanState::Available;
        self.range.count -= i16::from(self.range.dead_letter.is_none());
    }

    fn delay(&mut self, now: Instant, delay_ms: u64) {
        if delay_ms > 0 {
            self.state = SpanState::Delayed(now.plus_millis(delay_ms));
        }
    }

    /// Returns whether the offsets stay open, as dead letters.
    fn give_up(&mut self, cause: DeadLetter, config: &ShareConfig) -> bool {
        self.state = SpanState::Available;
        self.range.dead_letter = Some(cause);
        config.has_dead_letters
    }

    /// Ends an attempt that has not succeeded. Returns whether the offsets stay open.
    pub fn fail(&mut self, cx: &mut AttemptContext) -> bool {
        self.state = SpanState::Available;
        if self.range.dead_letter.is_some() {
            return cx.config.has_dead_letters;
        }
        if self.range.count < cx.config.delivery_limit {
            self.delay(cx.now, cx.config.backoff_ms(self.range.count));
            return true;
        }
        cx.report.exhausted += self.len();
        self.give_up(DeadLetter::DeliveryLimit, cx.config)
    }

    /// Ends the holder's lock without an outcome. Returns whether the offsets stay open.
    pub fn release(&mut self, cx: &mut AttemptContext) -> bool {
        match cx.undelivered_delay_ms {
            _ if self.range.dead_letter.is_some() => self.fail(cx),
            Some(delay_ms) => {
                self.take_back();
                self.delay(cx.now, delay_ms.min(cx.config.lock_ms));
                true
            }
            None => {
                cx.report.released += self.len();
                let Some(fetch) = self.fetch() else {
                    return self.fail(cx);
                };
                self.state = SpanState::Released(fetch);
                true
            }
        }
    }

    /// Counts an attempt whose records have left for this worker. Returns whether the offsets stay open.
    pub fn deliver(&mut self, worker: &Arc<Worker>, cx: &mut AttemptContext) -> bool {
        if matches!(self.state, SpanState::Released(_)) {
            return self.fail(cx);
        }
        self.state = SpanState::Locked(worker.clone(), cx.now.plus_millis(cx.config.lock_ms));
        true
    }

    /// Applies the holder's acknowledgement. Returns whether the offsets stay open.
    pub fn acknowledge(&mut self, kind: AcknowledgeType, cx: &mut AttemptContext) -> bool {
        match kind {
            AcknowledgeType::Renew => {
                // Records that are leaving have no lock yet, and the fetch may still take them back.
                if let SpanState::Locked(_, until) = &mut self.state {
                    *until = cx.now.plus_millis(cx.config.lock_ms);
                }
                true
            }
            AcknowledgeType::Release => self.release(cx),
            // The writer of dead letters accepts a record once its letter is written.
            _ if self.range.dead_letter.take().is_some() => {
                cx.report.dead_lettered += self.len();
                false
            }
            AcknowledgeType::Accept | AcknowledgeType::Gap => {
                cx.report.accepted += self.len();
                false
            }
            AcknowledgeType::Reject => {
                cx.report.rejected += self.len();
                self.give_up(DeadLetter::Rejected, cx.config)
            }
        }
    }
}

/// Appends a span, or extends the last one.
pub fn push(spans: &mut Vec<Span>, span: Span) {
    match spans.last_mut() {
        Some(last) if last.range.is_continued_by(&span.range) && last.state == span.state => {
            last.range.offsets.end = span.range.offsets.end
        }
        _ => spans.push(span),
    }
}
