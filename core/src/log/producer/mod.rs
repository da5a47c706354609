//! The idempotent producers of one partition: what each has appended (`table.rs`), and which refused batch each must
//! send again first (`refused.rs`). Together they decide whether a batch's sequence fits.

mod planted;
mod refused;
mod table;

pub use crate::format::producer::{OpenTransaction, Producer, PRODUCER_WINDOW};
pub use refused::Refused;
pub use table::{Producers, SequenceCheck};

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
    /// The log end at which this broker last took over, if the partition may have had another leader.
    led_from: Option<i64>,
    /// The end of the last gap in the offsets that this replica has copied from a compacted log.
    gap_end: i64,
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

    /// Begins an epoch after another broker may have led. The refusals are void, because that leader may have accepted
    /// the retries.
    pub fn lead_shared(&mut self, log_end: i64) {
        self.led_from = Some(log_end);
        self.refused = Refused::default();
    }

    pub fn is_shared(&self) -> bool {
        self.led_from.is_some()
    }

    /// Records that the leader had compacted away the batches before this offset.
    pub fn skipped_to(&mut self, offset: i64) {
        self.gap_end = offset;
    }

    /// Whether the producer may have had batches that retention or compaction removed before this replica could copy them.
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

    /// Checks the sequence of a batch for a log that holds all batches of the offsets `kept`.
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
        let check = self.table.check_sequence(header);
        if check == out_of_order && !overtakes && self.may_be_stale(header, kept) {
            return SequenceCheck::Next;
        }
        if let Some(wrong) = planted_check(knobs, &self.table, header, kept.to, check) {
            return wrong;
        }
        check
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

    /// Records an appended batch.
    pub fn appended(&mut self, header: &BatchHeader, now_ms: i64) {
        if header.has_producer() {
            self.table.record(header, now_ms);
            // A marker does not replace the batch that the producer must send again.
            if !header.is_control() {
                self.refused.forget(header.producer_id);
            }
        }
    }

    /// Records a refused batch, unless it is a duplicate, which nothing has to wait for.
    pub fn refuse(&mut self, header: &BatchHeader) {
        let is_duplicate = matches!(
            self.table.check_sequence(header),
            SequenceCheck::Duplicate(..)
        );
        if header.has_producer() && !is_duplicate {
            self.refused.record(header);
        }
    }

    pub fn forget_refusals(&mut self) {
        self.refused.forget_oldest();
    }

    /// Ages the refusals, and expires producers as [`Producers::expire_unless`] does.
    pub fn expire(&mut self, before_ms: i64, is_open: impl Fn(i64) -> bool) -> Option<i64> {
        self.refused.tick();
        self.table.expire_unless(before_ms, is_open)
    }
}
