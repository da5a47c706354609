//! Decides when each batch is due, how many records it has, and which partition it goes to.

use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The due times of a run at a fixed rate. The batches are numbered, and evenly spaced.
pub struct Schedule {
    began: Instant,
    batches_per_second: f64,
    /// The number of batches in the whole run.
    pub batches: u64,
}

impl Schedule {
    pub fn new(began: Instant, batches_per_second: f64, duration: Duration) -> Schedule {
        let batches = (duration.as_secs_f64() * batches_per_second)
            .round()
            .max(1.0) as u64;
        Schedule {
            began,
            batches_per_second,
            batches,
        }
    }

    /// When this batch is due. `None` if the run ends before it.
    pub fn due(&self, nth: u64) -> Option<Instant> {
        let after = || Duration::from_secs_f64(nth as f64 / self.batches_per_second);
        (nth < self.batches).then(|| self.began + after())
    }
}

/// The random choices of a run.
pub struct Choices {
    hasher: RandomState,
    drawn: u64,
    batch_records: RangeInclusive<u64>,
    /// The size of the second batch of a pair.
    opposite: Option<u64>,
}

impl Choices {
    pub fn new(batch_records: RangeInclusive<u64>) -> Choices {
        Choices {
            hasher: RandomState::new(),
            drawn: 0,
            batch_records,
            opposite: None,
        }
    }

    /// A random number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.drawn += 1;
        self.hasher.hash_one(self.drawn) % end
    }

    /// The number of records in the next batch. Sizes come in pairs around the mean, so that evenly spaced batches
    /// give the requested rate in a short run too.
    pub fn batch_records(&mut self) -> u64 {
        self.opposite.take().unwrap_or_else(|| {
            let (least, most) = self.batch_records.clone().into_inner();
            let above_least = self.below(most - least + 1);
            self.opposite = Some(most - above_least);
            least + above_least
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn batch_sizes_cover_their_range_and_keep_its_mean() {
        let mut choices = Choices::new(1..=10);
        let sizes = Vec::from_iter((0..1_000).map(|_| choices.batch_records()));
        assert_eq!(sizes.iter().sum::<u64>(), 5_500);
        assert_eq!(BTreeSet::from_iter(sizes), BTreeSet::from_iter(1..=10));
    }

    #[test]
    fn batches_are_evenly_spaced_until_the_end() {
        let began = Instant::now();
        let schedule = Schedule::new(began, 4.0, Duration::from_secs(1));
        let millis = |nth| schedule.due(nth).map(|it| (it - began).as_millis());
        assert_eq!(
            [0, 1, 3, 4].map(millis),
            [Some(0), Some(250), Some(750), None]
        );
    }
}
