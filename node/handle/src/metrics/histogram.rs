//! A histogram with fixed buckets, for one thread.

const BOUNDS: usize = 16;

/// The upper bounds of a histogram's buckets.
#[derive(Debug)]
pub struct Buckets {
    bounds: [u64; BOUNDS],
    /// The observed units in one exported unit.
    per_unit: f64,
}

/// Observes microseconds, and exports seconds.
pub const LATENCY: Buckets = Buckets {
    bounds: [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 10_000_000, 30_000_000,
    ],
    per_unit: 1e6,
};

/// The powers of two from 256 bytes to 8 MiB.
pub const SIZE: Buckets = {
    let (mut bounds, mut nth) = ([0; BOUNDS], 0);
    while nth < BOUNDS {
        bounds[nth] = 256 << nth;
        nth += 1;
    }
    Buckets {
        bounds,
        per_unit: 1.0,
    }
};

/// Counts observations by bucket.
#[derive(Clone, Debug)]
pub struct Histogram {
    buckets: &'static Buckets,
    counts: [u64; BOUNDS + 1],
    sum: u64,
}

impl Histogram {
    /// An empty histogram.
    pub fn new(buckets: &'static Buckets) -> Histogram {
        Histogram {
            buckets,
            counts: [0; BOUNDS + 1],
            sum: 0,
        }
    }

    /// Counts one value.
    pub fn observe(&mut self, value: u64) {
        self.counts[self.buckets.bounds.partition_point(|it| *it < value)] += 1;
        self.sum = self.sum.wrapping_add(value);
    }

    /// Adds the observations of a histogram with the same buckets.
    pub fn add(&mut self, other: &Histogram) {
        self.counts
            .iter_mut()
            .zip(other.counts)
            .for_each(|(own, more)| *own += more);
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// The sum of all values, in the exported unit.
    pub fn sum(&self) -> f64 {
        self.sum as f64 / self.buckets.per_unit
    }

    /// Each bucket's upper bound in the exported unit, and its own count.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let bounds = self
            .buckets
            .bounds
            .iter()
            .map(|it| *it as f64 / self.buckets.per_unit);
        bounds.chain([f64::INFINITY]).zip(self.counts).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let mut histogram = Histogram::new(&LATENCY);
        [100, 101, 31_000_000]
            .into_iter()
            .for_each(|it| histogram.observe(it));
        let used = histogram.buckets().into_iter().filter(|it| it.1 > 0);
        assert_eq!(
            Vec::from_iter(used),
            [(0.0001, 1), (0.00025, 1), (f64::INFINITY, 1)]
        );
        assert_eq!(histogram.sum(), 31.000201);
    }
}
