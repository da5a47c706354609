//! The idempotent producers of one partition: what each has appended (`table.rs`, `evicted.rs`), and which refused
//! batch each must send again first (`refused.rs`). Together they decide whether a batch's sequence fits.

mod evicted;
mod planted;
mod refused;
mod table;

pub use crate::format::producer::{OpenTransaction, PRODUCER_WINDOW, Producer};
pub use refused::Refused;
pub(crate) use refused::comes_before;
pub use table::{Producers, SequenceCheck};

use evicted::Evicted;
use planted::planted_check;

use super::segment::OffsetRange;
use crate::batch::BatchHeader;
use crate::error_code::ErrorCode;
use crate::planted::Knobs;

/// A new leader gives a retriable error this often for one gap. librdkafka's retries then span 0.7 s.
const GAP_REFUSALS: u8 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct ProducerState {
    table: Producers,
    refused: Refused,
    evicted: Evicted,
    /// The log end at which this broker last took over, if the partition may have had another leader.
    led_from: Option<i64>,
    /// The end of the last gap in the offsets that this replica has copied from a compacted log.
    gap_end: i64,
    /// This replica has been a follower, so a producer's earlier batch may have gone to another leader.
    has_followed: bool,
}

impl ProducerState {
    pub fn table(&self) -> &Producers {
        &self.table
    }

    pub fn table_mut(&mut self) -> &mut Producers {
        &mut self.table
    }

    pub fn epoch(&self, producer_id: i64) -> Option<i16> {
        self.table.get(producer_id).map(Producer::epoch)
    }

    /// The number of producers that must resend a refused batch.
    pub fn refusals(&self) -> usize {
        self.refused.count()
    }

    /// The number of refusals and evicted batches.
    pub fn awaited_retries(&self) -> usize {
        self.refused.count() + self.evicted.count()
    }

    /// Begins an epoch after another broker may have led. The refusals are void, because that leader may have accepted
    /// the retries.
    pub fn lead_shared(&mut self, log_end: i64) {
        self.led_from = Some(log_end);
        self.refused = Refused::default();
    }

    pub fn follow(&mut self) {
        self.has_followed = true;
    }

    pub fn has_followed(&self) -> bool {
        self.has_followed
    }

    pub fn is_shared(&self) -> bool {
        self.led_from.is_some()
    }

    /// Records that a leader may have compacted away batches below this offset before this replica could copy them.
    pub fn skipped_to(&mut self, offset: i64) {
        self.gap_end = self.gap_end.max(offset);
    }

    /// Whether the producer may have had batches that retention or compaction removed before this replica copied them.
    fn may_be_stale(&self, header: &BatchHeader, kept: OffsetRange) -> bool {
        self.is_shared()
            && self
                .table
                .is_beyond_deleted(header, kept.from.max(self.gap_end))
    }

    /// Whether a refusal explains the gap before this batch, and the gateway may not have seen that refusal.
    pub fn is_behind_refusal(&self, header: &BatchHeader, kept: OffsetRange) -> bool {
        if self.refused.has_before(header) {
            return !self.table.knows_sequence(header.producer_id)
                || self.may_be_stale(header, kept);
        }
        // librdkafka can send a batch to the new leader before it has queued the one again that the old leader refused.
        self.led_from
            .is_some_and(|it| self.table.follows_batch_below(header, it))
            && self.refused.times(header) < GAP_REFUSALS
    }

    /// Checks the sequence of a batch for a log that holds the offsets `kept`.
    pub fn check_sequence(
        &self,
        header: &BatchHeader,
        kept: OffsetRange,
        knobs: &Knobs,
    ) -> SequenceCheck {
        // Only the broker's own batches have a producer and no sequence.
        if !header.has_producer() || header.base_sequence < 0 {
            return SequenceCheck::Next;
        }
        let out_of_order = SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber);
        let overtakes = self.refused.has_before(header);
        // For a known producer the table detects the gap.
        if overtakes
            && !self.table.knows_sequence(header.producer_id)
            && !planted!(knobs, AcceptBatchAfterRefusedOne)
        {
            return out_of_order;
        }
        let check = self.check_known(header);
        if check == out_of_order && !overtakes && self.may_be_stale(header, kept) {
            return SequenceCheck::Next;
        }
        if let Some(wrong) = planted_check(knobs, &self.table, header, kept.to, check) {
            return wrong;
        }
        check
    }

    /// Checks a batch against the table and the evicted batches.
    fn check_known(&self, header: &BatchHeader) -> SequenceCheck {
        let check = self.table.check_sequence(header);
        if check != SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber) || !self.is_shared()
        {
            return check;
        }
        let original = self.evicted.original_of(header);
        original.map_or(check, |it| {
            SequenceCheck::Duplicate(it.base_offset, it.next_offset())
        })
    }

    /// Whether nothing here shows that the producer's earlier batches have arrived.
    pub fn is_unverifiable(&self, header: &BatchHeader) -> bool {
        let follows = || {
            self.table.knows_sequence(header.producer_id)
                && self.table.check_sequence(header) == SequenceCheck::Next
        };
        header.has_producer()
            && header.base_sequence > 0
            && !follows()
            && !self.refused.is_first(header)
    }

    /// Records an appended batch, whose leader epoch begins at the offset `epoch_start`.
    pub fn appended(&mut self, header: &BatchHeader, epoch_start: i64, now_ms: i64) {
        if !header.has_producer() {
            return;
        }
        let id = header.producer_id;
        if header.is_control() {
            // A retry must not be acknowledged with an aborted offset.
            self.evicted.forget(id);
        } else {
            // A marker does not replace the batch that the producer must send again.
            self.refused.forget(id);
            let full = self
                .table
                .get(id)
                .filter(|it| it.window().len() == PRODUCER_WINDOW);
            if let Some(producer) = full.filter(|it| it.window()[0].base_offset < epoch_start) {
                self.evicted
                    .insert(id, producer.epoch(), producer.window()[0]);
            }
        }
        self.table.record(header, now_ms);
    }

    /// Goes back to the state before the tail, which now ends at this offset.
    pub fn rewind(&mut self, log_end: i64) {
        self.table.rewind();
        self.evicted.truncate(log_end);
        self.gap_end = self.gap_end.min(log_end);
    }

    /// Records a refused batch, unless it is a duplicate, which nothing has to wait for.
    pub fn refuse(&mut self, header: &BatchHeader) {
        let is_duplicate = matches!(self.check_known(header), SequenceCheck::Duplicate(..));
        if header.has_producer() && !is_duplicate {
            self.refused.record(header);
        }
    }

    /// Forgets the evicted batches, or else the oldest refusals.
    pub fn forget_retries(&mut self) {
        if std::mem::take(&mut self.evicted).count() == 0 {
            self.refused.forget_oldest();
        }
    }

    /// Ages the refusals, and expires producers as [`Producers::expire_unless`] does.
    pub fn expire(&mut self, before_ms: i64, is_open: impl Fn(i64) -> bool) -> Option<i64> {
        self.refused.tick();
        self.evicted.tick();
        self.table.expire_unless(before_ms, is_open)
    }
}
