//! Answers where each leader epoch of a log ends, like Kafka's `LeaderEpochFileCache`.

use super::Log;
use crate::error_code::ErrorCode;

impl Log {
    /// The end of the prefix that this log may share with a leader whose `epoch` ends at `end` (KIP-279).
    pub(crate) fn shared_end(&self, epoch: i32, end: i64) -> i64 {
        let later = self.epochs().iter().find(|(it, _)| *it > epoch);
        later.map_or(end, |(_, start)| end.min(*start))
    }

    /// Answers OffsetForLeaderEpoch: the largest known epoch that is not above the requested one, and the offset at
    /// which the next epoch begins. Returns (-1, -1) for -1 and for a future epoch.
    ///
    /// An epoch below all known ones ends where the first of them begins, because a consumer at that offset has lost
    /// nothing. As in Kafka, the leader's own epoch counts from its start. Until its first record it begins at the log
    /// end.
    pub fn epoch_end(&self, requested: i32, leader_epoch: i32) -> (i32, i64) {
        if requested == -1 || requested > leader_epoch {
            return (-1, -1);
        }
        if requested == leader_epoch {
            return (requested, self.log_end);
        }
        let last = requested;
        let last = planted!(self, OldEpochLooksEmpty => last.saturating_sub(1), else last);
        let later = self.epochs.partition_point(|(epoch, _)| *epoch <= last);
        let end = self.epochs.get(later);
        let end = end.map_or(self.log_end, |(_, start)| *start);
        let floor = later.checked_sub(1).and_then(|at| self.epochs.get(at));
        if floor.is_none() && planted!(self, EpochBelowAllIsUnknown) {
            return (-1, -1);
        }
        (floor.map_or(requested, |(epoch, _)| *epoch), end)
    }

    /// Checks whether a reader's log has diverged from this one (KIP-595). The reader's last record has the epoch
    /// `last`, and it continues at `offset`. On divergence, returns the largest epoch of this log that is not above
    /// `last`, and its end. A negative `last` skips the check.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE for a future epoch, or if the log starts after `offset`.
    pub fn diverging(
        &self,
        last: i32,
        offset: i64,
        leader_epoch: i32,
    ) -> Result<Option<(i32, i64)>, ErrorCode> {
        if last < 0 {
            return Ok(None);
        }
        let (epoch, end) = self.epoch_end(last, leader_epoch);
        if epoch == -1 || offset < self.log_start {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let beyond = end < offset || (planted!(self, FalseDivergenceAtEpochEnd) && end == offset);
        Ok((epoch < last || beyond).then_some((epoch, end)))
    }

    /// The epoch of the last batch, even if that was deleted, or -1.
    pub fn last_epoch(&self) -> i32 {
        let last = self
            .epochs
            .iter()
            .rfind(|(_, start)| *start < self.log_end || *start == self.log_start);
        last.map_or(-1, |(epoch, _)| *epoch)
    }

    /// Records that `epoch` begins at `offset`, and forgets the entries that contradict this: an epoch without a
    /// record, or one that a replay has not reached yet.
    pub(super) fn assign_epoch(&mut self, epoch: i32, offset: i64) {
        let is_in = |epochs: &[(i32, i64)]| epochs.last().is_some_and(|(last, _)| *last == epoch);
        if !is_in(&self.epochs) {
            self.epochs
                .retain(|(kept, start)| *kept == epoch || (*kept < epoch && *start < offset));
        }
        if !is_in(&self.epochs) {
            self.epochs.push((epoch, offset));
        }
    }

    /// Forgets the epochs that ended before the log start. The first remaining one then begins there.
    pub(super) fn trim_epochs(&mut self) {
        let start = self.log_start;
        let later = self
            .epochs
            .iter()
            .rposition(|(_, first)| *first <= start)
            .unwrap_or(0);
        self.epochs.drain(..later);
        if let Some((_, first)) = self.epochs.first_mut() {
            *first = (*first).max(start);
        }
    }

    /// The epoch of the batch that ends at this offset, or -1.
    pub(crate) fn epoch_before(&self, end: i64) -> i32 {
        self.epochs
            .iter()
            .rfind(|(_, start)| *start < end)
            .map_or(-1, |(epoch, _)| *epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionId, Uuid};

    fn log(log_end: i64, epochs: &[(i32, i64)]) -> Log {
        let id = PartitionId {
            topic: Uuid([7; 16]),
            index: 0,
        };
        Log {
            log_end,
            epochs: epochs.to_vec(),
            ..Log::empty(id, Uuid([1; 16]), "topics/a-0".into())
        }
    }

    /// Asserts the results of `LeaderEpochFileCache.endOffsetFor`, given as (requested epoch, returned epoch, end
    /// offset).
    fn answers(log: &Log, leader_epoch: i32, wanted: &[(i32, i32, i64)]) {
        for (requested, epoch, end) in wanted {
            let answer = log.epoch_end(*requested, leader_epoch);
            assert_eq!(answer, (*epoch, *end), "{requested} of {:?}", log.epochs);
        }
    }

    #[test]
    fn an_epoch_ends_where_the_next_one_kept_begins() {
        let kept = log(30, &[(3, 10), (5, 20)]);
        let below = [(-1, -1, -1), (0, 0, 10), (2, 2, 10)];
        let among = [(3, 3, 20), (4, 3, 20), (5, 5, 30), (7, 5, 30)];
        let above = [(9, 9, 30), (10, -1, -1), (i32::MAX, -1, -1)];
        for wanted in [&below[..], &among, &above] {
            answers(&kept, 9, wanted);
        }
    }

    #[test]
    fn a_reader_that_went_another_way_is_told_where() {
        // The expected values are Kafka's answers for epoch 0 at offset 0 and epoch 2 at offset 2.
        let log = Log {
            log_start: 1,
            ..log(3, &[(0, 1), (2, 2)])
        };
        for (last, offset, answer) in [
            (-1, 0, Ok(None)),
            (-7, 90, Ok(None)),
            (0, 1, Ok(None)),
            (0, 2, Ok(None)),
            (0, 3, Ok(Some((0, 2)))),
            (1, 1, Ok(Some((0, 2)))),
            (1, 9, Ok(Some((0, 2)))),
            (2, 3, Ok(None)),
            (2, 4, Ok(Some((2, 3)))),
            (3, 2, Err(ErrorCode::OffsetOutOfRange)),
            (0, 0, Err(ErrorCode::OffsetOutOfRange)),
            (1, 0, Err(ErrorCode::OffsetOutOfRange)),
        ] {
            assert_eq!(log.diverging(last, offset, 2), answer, "{last} at {offset}");
        }
    }

    #[test]
    fn a_log_without_a_record_answers_for_epochs_gone_by() {
        answers(
            &log(0, &[]),
            2,
            &[(-1, -1, -1), (0, 0, 0), (1, 1, 0), (2, 2, 0), (3, -1, -1)],
        );
        // All ten records are of epoch 2, so epoch 1 ends at offset 0.
        answers(&log(10, &[(2, 0)]), 2, &[(1, 1, 0), (2, 2, 10)]);
    }

    #[test]
    fn an_emptied_log_says_where_it_ends() {
        let mut emptied = log(12, &[(1, 0), (2, 7)]);
        emptied.log_start = 7;
        emptied.trim_epochs();
        answers(&emptied, 2, &[(0, 0, 7), (1, 1, 7), (2, 2, 12)]);
        emptied.log_start = 12;
        emptied.trim_epochs();
        answers(
            &emptied,
            2,
            &[(0, 0, 12), (1, 1, 12), (2, 2, 12), (3, -1, -1)],
        );
        // After a restart the leader appends. The epoch without records is forgotten, and is still answered.
        answers(
            &emptied,
            4,
            &[(1, 1, 12), (2, 2, 12), (3, 2, 12), (4, 4, 12)],
        );
        emptied.assign_epoch(4, 12);
        emptied.log_end = 15;
        answers(&emptied, 4, &[(2, 2, 12), (3, 3, 12), (4, 4, 15)]);
    }
}
