//! Reduces a failing plan to a small one that fails in the same way.
//!
//! The shrinker sees a plan only as lines of words and numbers. It removes lines and lowers numbers, and skips every
//! candidate that does not parse or is not smaller. A plan can therefore gain fields without a change here.

use std::collections::BTreeSet;

pub mod lines;
mod variants;

use lines::Lines;

/// The most faults of a plan that counts as small.
pub const FAULTS_MAX: usize = 10;
/// The number of variants that a round tries while the plan has more than `FAULTS_MAX` faults.
const VARIANTS: u64 = 1_500;

/// A plan that can be written as lines of words and numbers, and read back.
pub(crate) trait Shrinkable: Clone {
    /// The unit of a fault's time, in microseconds.
    const TICK_US: u64;
    /// Whether a fault's other numbers only seed random draws, so that no value but 0 is simpler than another.
    const HAS_OPAQUE_NUMBERS: bool;

    fn write(&self) -> String;
    fn read(text: &str) -> Option<Self>;
}

struct Shrinker<'a, P> {
    /// Returns whether a candidate fails in the same way as the original plan.
    fails: &'a mut dyn FnMut(&P) -> bool,
    has_time: &'a dyn Fn() -> bool,
    best: Lines,
    plan: P,
    tried: BTreeSet<String>,
}

/// Returns the smallest plan that still `fails`, among those found while `has_time` is true.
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
    // Fewer operations make more faults removable, and vice versa. Repeat until a round removes no line.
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

    /// Adopts these lines if they parse to a smaller plan that fails in the same way. Returns whether it did.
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

    /// Removes ever smaller chunks of the fault lines (delta debugging).
    fn fewer_faults(&mut self) {
        let mut parts = 1;
        loop {
            let faults = self.best.faults();
            if faults.is_empty() || parts > faults.len() || self.is_late() {
                return;
            }
            let size = faults.len().div_ceil(parts);
            // Start at the end, because the faults after the failure can all be removed.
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

    /// Tries variants with other seeds while too many faults remain. Each round tries different variants.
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

    /// Tries to remove each line that is neither a fault nor fixed.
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

    /// Shortens the lists and lowers the numbers in the lines that are not faults, in the order of `Lines::shape`.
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

    /// Rounds the faults' times, and simplifies their other numbers.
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

    /// Lowers one number. Tries 0, 1 and 2 first, and then bisects.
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
