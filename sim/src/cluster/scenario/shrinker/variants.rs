//! Generates plans that resemble a failing one but have few faults.
//!
//! Delta debugging cannot shrink a failure that needs two events to coincide, because removing any fault moves them
//! apart. But the failure is far more likely with the same settings and the faults just before it than in a random
//! plan. So the shrinker searches for it again among such plans, under other seeds.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::lines::Lines;

/// The most time that clients get before the first fault, in a variant whose faults were moved earlier.
const LEAD_US: u64 = 600_000;
/// The most faults from the end of a plan that a variant repeats.
const REPEATED: u64 = 5;

/// Returns the `nth` variant of a plan with more than `most` faults. The variant has at most `most`, and another seed.
/// The plan counts time in units of `tick_us`.
pub fn variant(plan: &Lines, nth: u64, most: usize, tick_us: u64) -> Lines {
    let lead = LEAD_US / tick_us;
    let mut stream = ChaCha8Rng::seed_from_u64(nth);
    let mut below = |end: u64| stream.next_u64() % end.max(1);
    let mut faults = plan.faults();
    let repeats = below(3) == 0;
    if repeats {
        faults.drain(..faults.len().saturating_sub(1 + below(REPEATED) as usize));
    }
    // Keep either the last faults or random ones: an early fault may have left a state that the failure needs.
    let any = below(2) == 0;
    while faults.len() > most {
        let among = if any { below(faults.len() as u64) } else { 0 };
        faults.remove(below(among + 1) as usize);
    }
    let mut timed: Vec<(usize, u64)> = faults.iter().map(|at| (*at, plan.time(*at))).collect();
    let first = timed.first().map_or(0, |(_, time)| *time);
    let last = timed.last().map_or(0, |(_, time)| *time);
    if repeats {
        let period = last - first + below(lead);
        for at in 0..most / faults.len() * faults.len() - faults.len() {
            timed.push((timed[at].0, timed[at].1 + period));
        }
    }
    if repeats || below(2) == 0 {
        let earlier = first.saturating_sub(below(lead));
        timed.iter_mut().for_each(|(_, time)| *time -= earlier);
    }
    let end = timed.last().map_or(0, |(_, time)| *time) + lead;
    let mut lines = plan.with_faults(&timed).with_value("seed", |_| nth);
    if end < last && below(4) > 0 {
        // Shorter runs let the shrinker try more variants.
        let share = |all: u64| all.saturating_mul(end).div_ceil(last);
        lines = lines.with_value("operations", share);
    }
    if below(3) == 0 {
        // With one shard, all clients contend for one journal and one set of pools.
        lines = lines.with_value("shards", |_| 1);
    }
    lines
}
