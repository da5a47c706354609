//! A set of offsets, as a bounded number of ranges.

use std::ops::Range;

const RANGES_MAX: usize = 250;

/// Beyond [`RANGES_MAX`] ranges, the set closes its smallest gap. So it may gain offsets, but never loses one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSet(Vec<Range<i64>>);

impl OffsetSet {
    /// Adds a range. Returns how many of its offsets the set had already.
    pub fn insert(&mut self, new: Range<i64>) -> u64 {
        if new.is_empty() {
            return 0;
        }
        let first = self.0.partition_point(|it| it.end < new.start);
        let end = self.0.partition_point(|it| it.start <= new.end);
        let (mut merged, mut known) = (new.clone(), 0);
        for old in &self.0[first..end] {
            known += old.end.min(new.end).abs_diff(old.start.max(new.start));
            merged = merged.start.min(old.start)..merged.end.max(old.end);
        }
        self.0.splice(first..end, [merged]);
        if self.0.len() > RANGES_MAX {
            let gap = |at: &usize| self.0[*at].start.abs_diff(self.0[at - 1].end);
            let smallest = (1..self.0.len()).min_by_key(gap).unwrap_or(1);
            self.0[smallest - 1].end = self.0.remove(smallest).end;
        }
        known
    }

    /// The parts of a range that are not in the set.
    pub fn gaps(&self, within: Range<i64>) -> Vec<Range<i64>> {
        let (mut gaps, mut next) = (Vec::new(), within.start);
        for range in &self.0 {
            gaps.push(next..range.start.min(within.end));
            next = next.max(range.end);
        }
        gaps.push(next..within.end);
        gaps.retain(|it| !it.is_empty());
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_merge_and_count_their_overlap() {
        let mut set = OffsetSet::default();
        let known = [5..10, 20..30, 10..12, 8..22, 40..40].map(|it| set.insert(it));
        assert_eq!(known, [0, 0, 0, 6, 0]);
        assert_eq!(set.gaps(0..50), [0..5, 30..50]);
        assert_eq!(set.gaps(6..29), []);
    }

    #[test]
    fn a_full_set_keeps_every_offset_and_its_largest_gap() {
        let mut set = OffsetSet::default();
        let starts = (0..1_000).map(|it| it * 2).chain([5_000]);
        starts.clone().for_each(|it| _ = set.insert(it..it + 1));
        assert_eq!(set.0.len(), RANGES_MAX);
        assert!(starts.clone().all(|it| set.gaps(it..it + 1).is_empty()));
        assert_eq!(set.gaps(0..5_001).last(), Some(&(1_999..5_000)));
    }
}
