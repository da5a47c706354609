//! Validates the acknowledgements of one partition (`KafkaApis.validateAcknowledgementBatches`).

use crate::api::{AcknowledgeType, AcknowledgementBatch};
use crate::contract::Acknowledgements;

/// Returns the runs of equal acknowledgements, or `None` if the batches are malformed.
pub fn parse(batches: &[AcknowledgementBatch], may_renew: bool) -> Option<Acknowledgements> {
    let mut all = Acknowledgements::new();
    for batch in batches {
        let (first, end) = (batch.first_offset, batch.last_offset.checked_add(1)?);
        if first < all.last().map_or(0, |it| it.0.end) || end <= first {
            return None;
        }
        let each = match batch.types.len() as i64 {
            1 => end - first,
            count if count == end - first => 1,
            _ => return None,
        };
        for (nth, code) in (0..).zip(&batch.types) {
            let kind = AcknowledgeType::from_code(*code)
                .filter(|it| may_renew || *it != AcknowledgeType::Renew)?;
            let offsets = first + nth..first + nth + each;
            match all.last_mut() {
                Some(last) if (last.0.end, last.1) == (offsets.start, kind) => {
                    last.0.end = offsets.end
                }
                _ => all.push((offsets, kind)),
            }
        }
    }
    Some(all)
}
