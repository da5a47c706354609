//! Code that exists only for planted bugs.

use super::table::{Producers, SequenceCheck};
use crate::batch::BatchHeader;
use crate::error_code::ErrorCode;
use crate::planted::Knobs;

/// The wrong result that a planted bug makes of the `right` one, if any.
pub fn planted_check(
    knobs: &Knobs,
    table: &Producers,
    header: &BatchHeader,
    log_end: i64,
    right: SequenceCheck,
) -> Option<SequenceCheck> {
    use SequenceCheck::{Duplicate, Next, Refused};
    let out_of_order = Refused(ErrorCode::OutOfOrderSequenceNumber);
    let starts_late = || header.base_sequence > 0 && !table.knows(header.producer_id);
    Some(match right {
        Refused(ErrorCode::InvalidProducerEpoch) if planted!(knobs, AcceptOldProducerEpoch) => Next,
        Refused(_) if planted!(knobs, OverlapTakenForDuplicate) && table.overlaps(header) => {
            Duplicate(log_end - 1, log_end)
        }
        Next if planted!(knobs, SequenceDoesNotWrap) && table.has_wrapped(header) => out_of_order,
        Next if planted!(knobs, UnknownProducerMustStartAtZero) && starts_late() => out_of_order,
        _ => return None,
    })
}

#[doc(hidden)]
impl Producers {
    /// Whether the producer's sequence wrapped to 0 with this batch or with the one before.
    pub fn has_wrapped(&self, header: &BatchHeader) -> bool {
        self.last_sequences(header)
            .is_some_and(|(first, last)| first > last || last > header.base_sequence)
    }

    /// Whether this batch begins with the last sequence that its producer has used.
    pub fn overlaps(&self, header: &BatchHeader) -> bool {
        self.last_sequences(header)
            .is_some_and(|(_, last)| last == header.base_sequence)
    }

    /// The first and last sequence of the producer's last batch in the epoch of `header`.
    fn last_sequences(&self, header: &BatchHeader) -> Option<(i32, i32)> {
        let producer = self
            .get(header.producer_id)
            .filter(|it| it.epoch() == header.producer_epoch)?;
        producer
            .sequences()
            .last()
            .map(|(first, last, ..)| (first, last))
    }
}
