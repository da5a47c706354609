//! A failing plan made small while it fails in the same way.
//!
//! It knows plans only as lines of words and numbers that a plan can be read from: lines are left out,
//! numbers made smaller, and what no plan can be read from, or what does not come out smaller, is
//! passed over. So a plan may gain fields without a word here.

use std::collections::BTreeSet;

pub mod lines;
mod variants;

use lines::Lines;

/// A small plan has no more faults than this.
pub const FAULTS_MAX: usize = 10;
/// Variants that are tried in a round while more stay.
const VARIANTS: u64 = 1_500;

/// A plan that can be written as lines of words and numbers, and read back.
pub(crate) trait Shrinkable: Clone {
    /// The unit of a fault's time, in microseconds.
    const TICK_US: u64;
    /// A fault's other numbers only key random draws, so that none but 0 is simpler than another.
    const HAS_OPAQUE_NUMBERS: bool;

    fn write(&self) -> String;
    fn read(text: &str) -> Option<Self>;
}

struct Shrinker<'a, P> {
    /// Whether a plan fails as the first one does.
    fails: &'a mut dyn FnMut(&P) -> bool,
    has_time: &'a dyn Fn() -> bool,
    best: Lines,
    plan: P,
    tried: BTreeSet<String>,
}

/// The smallest plan that still `fails`, as far as it can be found while `has_time`.
pub(crate) fn smallest<P: Shrinkable>(
    plan: &P,
    fails: &mut dyn FnMut(&P) -> bool,
    has_time: &dyn Fn() -> bool,
) -> P {
    let mut shrinker = Shrinker {
        fails,
        has_time,
        best: Lines::of(&plan.write()),
        plan: plan.clone(),
        tried: BTreeSet::new(),
    };
    // Fewer operations let more faults go, and the other way round: until no line goes any more.
    let mut rounds = 0;
    loop {
        let before = shrinker.best.len();
        shrinker.fewer_faults();
        shrinker.other_seeds(rounds);
        shrinker.fewer_lines();
        shrinker.smaller_shape();
        shrinker.rounder_faults();
        rounds += 1;
        if (shrinker.best.len() == before && rounds > 1) || shrinker.is_late() {
            return shrinker.plan;
        }
    }
}

impl<P: Shrinkable> Shrinker<'_, P> {
    fn is_late(&self) -> bool {
        !(self.has_time)()
    }

    /// Take these lines if a smaller plan can be read from them that fails in the same way.
    fn accept(&mut self, lines: &Lines) -> bool {
        let Some(plan) = P::read(&lines.by_time().text()) else {
            return false;
        };
        let lines = Lines::of(&plan.write());
        if !lines.is_smaller_than(&self.best) || self.is_late() {
            return false;
        }
        if !self.tried.insert(lines.text()) {
            return false;
        }
        let same = (self.fails)(&plan);
        if same {
            (self.best, self.plan) = (lines, plan);
        }
        same
    }

    /// Delta debugging over the fault lines: leave out ever smaller parts of them.
    fn fewer_faults(&mut self) {
        let mut parts = 1;
        loop {
            let faults = self.best.faults();
            if faults.is_empty() || parts > faults.len() || self.is_late() {
                return;
            }
            let size = faults.len().div_ceil(parts);
            // From the last on: what comes after the failure goes at once.
            let mut chunks = faults.chunks(size).rev();
            if chunks.any(|chunk| {
                let lines = self.best.without(chunk);
                self.accept(&lines)
            }) {
                parts = (parts - 1).max(1);
            } else if size == 1 {
                return;
            } else {
                parts = (parts * 2).min(faults.len());
            }
        }
    }

    /// Still too many faults: under another seed, fewer of them may do. Each round tries other variants.
    fn other_seeds(&mut self, round: u64) {
        for nth in round * VARIANTS..(round + 1) * VARIANTS {
            if self.best.faults().len() <= FAULTS_MAX || self.is_late() {
                return;
            }
            if self.accept(&variants::variant(&self.best, nth, FAULTS_MAX, P::TICK_US)) {
                self.fewer_faults();
            }
        }
    }

    /// Lines that are no faults and may be missing.
    fn fewer_lines(&mut self) {
        let mut at = 0;
        while at < self.best.len() && !self.is_late() {
            let fixed = self.best.is_fixed(at) || self.best.faults().contains(&at);
            let lines = self.best.without(&[at]);
            if fixed || !self.accept(&lines) {
                at += 1;
            }
        }
    }

    /// Clients, operations, topics, then whatever else has a number.
    fn smaller_shape(&mut self) {
        for at in self.best.shape() {
            let mut entry = 0;
            while let Some(lines) = self.best.without_entry(at, entry) {
                if !self.accept(&lines) {
                    entry += 1;
                }
            }
            for number in 0..self.best.numbers(at).len() {
                self.smaller_number(at, number);
            }
        }
    }

    /// Times to round numbers, values to small ones.
    fn rounder_faults(&mut self) {
        for at in self.best.faults() {
            for number in 0..self.best.numbers(at).len() {
                if number == 0 {
                    self.rounder_number(at, 0);
                } else if P::HAS_OPAQUE_NUMBERS {
                    let lines = self.best.with_number(at, number, 0);
                    if !self.accept(&lines) {
                        self.rounder_number(at, number);
                    }
                } else {
                    self.smaller_number(at, number);
                }
            }
        }
    }

    /// 0 or 1 at once; else closer and closer from below.
    fn smaller_number(&mut self, at: usize, number: usize) {
        let mut low = 0;
        loop {
            let Some(value) = self.best.numbers(at).get(number).copied() else {
                return;
            };
            let middle = low + value.saturating_sub(low) / 2;
            let small = [0, 1, 2].into_iter().filter(|n| low == 0 && *n < value);
            let candidates = small.chain([middle]).filter(|n| *n < value);
            let taken = { candidates }.any(|candidate| {
                let lines = self.best.with_number(at, number, candidate);
                self.accept(&lines)
            });
            if !taken {
                low = middle + 1;
            }
            if low >= value || self.is_late() {
                return;
            }
        }
    }

    fn rounder_number(&mut self, at: usize, number: usize) {
        for unit in [1_000_000, 100_000, 10_000, 1_000].map(|us| us / P::TICK_US) {
            let Some(value) = self.best.numbers(at).get(number).copied() else {
                return;
            };
            let down = value / unit * unit;
            for candidate in [down, down + unit] {
                if value % unit != 0 && self.accept(&self.best.with_number(at, number, candidate)) {
                    return;
                }
            }
        }
    }
}
