//! The leader epochs of records, and the offsets at which they end.

use super::{History, Part};

impl History {
    /// The record at this offset was appended in this leader epoch, as a batch or a lookup says.
    pub fn of_epoch(&mut self, part: Part, offset: i64, epoch: i32) {
        let epochs = &mut self.part(part).epochs;
        let before = epochs.range(..offset).next_back().map(|(_, epoch)| *epoch);
        let after = epochs.range(offset + 1..).next().map(|(_, epoch)| *epoch);
        let known = *epochs.entry(offset).or_insert(epoch);
        let falls =
            before.is_some_and(|before| before > epoch) || after.is_some_and(|after| after < epoch);
        if known != epoch || falls {
            let text = format!("{part:?}@{offset}: {before:?}, {epoch} (was {known}), {after:?}");
            self.violate("leader-epoch", text);
        }
    }

    /// The end of a leader epoch was asked for and told: batches of it and of older ones lie below, those
    /// of later ones do not.
    pub fn epoch_end(&mut self, part: Part, asked: i32, (epoch, end): (i32, i64)) {
        let (current, _) = self.epoch;
        let partition = self.part(part);
        let wrong = match epoch {
            -1 => asked <= current,
            epoch if epoch > asked => true,
            _ => {
                // Of what is deleted only the broker knows.
                let from = match partition.retention {
                    true => i64::MAX,
                    false => partition.deleted_to.max(partition.started.0),
                };
                let mut all = partition.epochs.iter();
                // Epoch 0 stands for the log's first. That of the first batch below the end is the only one it can be.
                let first = all.clone().find(|(base, _)| (from..end).contains(base));
                let asked = match (asked, first) {
                    (0, Some((_, first))) => *first,
                    _ => asked,
                };
                // One that goes on has more batches by the time its answer is heard.
                let over = asked < current;
                all.any(|(base, of)| match *of <= asked {
                    true => over && *base >= end,
                    false => *base < end && *base >= from,
                })
            }
        };
        if wrong {
            let text = format!("{part:?}: {asked} is said to be {epoch}, up to {end}");
            self.violate("epoch-end", text);
        }
    }
}
