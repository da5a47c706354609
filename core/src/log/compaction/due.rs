//! Decides when a log is due for a compaction pass.
//!
//! Ages count from when records were appended. Kafka uses their timestamps (`LogCleanerManager.java`), so a producer's
//! clock can have records compacted before `min.compaction.lag.ms`, or never.

use crate::log::{Log, Segment};

/// Whether a log needs a compaction pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionDue {
    /// A pass is due over the segments below this offset.
    pub to: Option<i64>,
    /// The wall time of the next check if the log does not change, in ms. `None` means never.
    pub again_ms: Option<i64>,
}

impl Log {
    /// A pass is due if the dirty ratio is reached, if a dirty segment has waited for `max.compaction.lag.ms`, or if a
    /// tombstone has expired. It ends at or below the last stable offset.
    pub fn compaction_due(&self, now_ms: i64) -> CompactionDue {
        let config = &self.config;
        if !config.compacts || self.job().is_some() {
            return CompactionDue {
                to: None,
                again_ms: config.compacts.then_some(now_ms),
            };
        }
        let is_dirty = |it: &&Segment| it.end > self.cleaner.cleaned_to;
        let overdue_ms = |it: &Segment| it.begun_ms.saturating_add(config.max_lag_ms);
        let ripe_ms = |it: &Segment| it.last_ms.min(now_ms).saturating_add(config.min_lag_ms);
        // The last segment counts as closed if an overdue pass needs it, or if a pass has written it.
        let is_closed =
            |it: &Segment| it.cleaning > 0 || (overdue_ms(it) <= now_ms && !self.is_pinned());
        let closed = self.segments.len()
            - usize::from(self.segments.last().is_some_and(|it| !is_closed(it)));
        let is_ripe =
            |it: &&Segment| ripe_ms(it) <= now_ms || planted!(self, IgnoreMinCompactionLag);
        let stable = if self.has_transactions() && !planted!(self, CompactionPassesStableOffset) {
            self.last_stable_offset(self.stable_end())
        } else {
            i64::MAX
        };
        let closed = self.segments[..closed].partition_point(|it| it.end <= stable);
        let ripe = &self.segments[..self.segments[..closed].iter().take_while(is_ripe).count()];
        let dirty: u64 = ripe.iter().filter(is_dirty).map(|it| it.size).sum();
        let all: u64 = ripe.iter().map(|it| it.size).sum();
        let is_dirty_enough = dirty > 0
            && u128::from(dirty) * 1_000_000
                >= u128::from(all) * u128::from(config.dirty_millionths);
        let deadline_ms = |segments: &[Segment]| {
            let horizons = segments
                .iter()
                .filter(|it| it.end <= self.cleaned_by_all())
                .map(|it| it.horizon_ms)
                .filter(|it| *it >= 0 && !planted!(self, DeleteHorizonStartsNoPass))
                .map(|it| it.saturating_add(self.cleaner.horizon_delay_ms));
            horizons
                .chain(segments.iter().find(is_dirty).map(overdue_ms))
                .min()
        };
        if is_dirty_enough || deadline_ms(ripe).is_some_and(|at| at <= now_ms) {
            return CompactionDue {
                to: ripe.last().map(|it| it.end),
                again_ms: Some(now_ms),
            };
        }
        let ripens_ms = self.segments[ripe.len()..closed].first().map(ripe_ms);
        let again_ms = deadline_ms(&self.segments)
            .into_iter()
            .chain(ripens_ms)
            .min();
        CompactionDue {
            to: None,
            again_ms: again_ms.filter(|at| *at < i64::MAX),
        }
    }
}
