//! The wall clock by which records age, guarded against jumps. Without the guard, a time source that sets the clock
//! days ahead would make retention delete every record before an operator could react.

use crate::planted::Knobs;
use crate::time::{Instant, Now};

/// The wall clock has jumped if it differs from the elapsed monotonic time by more than this.
const JUMP_MS: i64 = 60_000;
/// After a jump the wall clock must run evenly for this long before it is trusted.
const DISTRUST_MS: u64 = 300_000;

/// Keeps a lower and an upper bound of the time: what the wall clock says, and what it would say without its recent
/// jumps. A write is dated by the upper bound and its age is measured against the lower one, so no record expires early
/// whichever is wrong. A clock that is already wrong at the start cannot be detected.
#[derive(Clone, Copy, Debug)]
pub struct GuardedClock {
    last: Now,
    earliest_ms: i64,
    latest_ms: i64,
    trusted_from: Instant,
}

impl GuardedClock {
    /// Starts from the wall clock, but does not trust it yet: machines boot before their time source answers.
    pub fn new(now: Now) -> GuardedClock {
        GuardedClock {
            last: now,
            earliest_ms: now.wall_ms,
            latest_ms: now.wall_ms,
            trusted_from: now.mono.plus_millis(DISTRUST_MS),
        }
    }

    /// Updates both bounds. Call it at least once a minute, and before every write.
    pub fn read(&mut self, now: Now, knobs: &Knobs) {
        // Reads may be less than a millisecond apart. If each interval were rounded, no time would pass.
        let passed = (now.mono.0 / 1_000_000).saturating_sub(self.last.mono.0 / 1_000_000);
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        let expected = self.last.wall_ms.saturating_add(passed);
        if now.wall_ms.saturating_sub(expected).saturating_abs() > JUMP_MS {
            self.trusted_from = now.mono.plus_millis(DISTRUST_MS);
        }
        let early = self.earliest_ms.saturating_add(passed);
        let late = self.latest_ms.saturating_add(passed);
        (self.earliest_ms, self.latest_ms) = match self.is_trusted(now) {
            true => (now.wall_ms, now.wall_ms),
            false if planted!(knobs, IgnoreClockSetBack) => (early, late),
            false => (early.min(now.wall_ms), late.max(now.wall_ms)),
        };
        self.last = now;
    }

    /// The clock as it would be after a read at `now`.
    pub fn at(mut self, now: Now) -> GuardedClock {
        self.read(now, &Knobs::default());
        self
    }

    /// Whether the wall clock has run evenly for long enough.
    pub fn is_trusted(&self, now: Now) -> bool {
        now.mono >= self.trusted_from
    }

    /// The lower bound of the time, in ms since 1970. Ages are measured against it.
    pub fn earliest_ms(&self) -> i64 {
        self.earliest_ms
    }

    /// The upper bound of the time, in ms since 1970. Writes are dated with it.
    pub fn latest_ms(&self) -> i64 {
        self.latest_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// Returns the time this many seconds after the start, with the wall clock `ahead_ms` ahead.
    fn at(second: u64, ahead_ms: i64) -> Now {
        Now {
            mono: Instant(second * 1_000_000_000),
            wall_ms: second as i64 * 1_000 + ahead_ms,
        }
    }

    /// Reads the clock every five seconds from `from` on. Returns its offsets from the elapsed time, and the second at
    /// which it trusts the wall clock.
    fn read(clock: &mut GuardedClock, from: u64, ahead_ms: i64) -> (Vec<(i64, i64)>, Option<u64>) {
        let mut ahead = Vec::new();
        let mut sure_at = None;
        for second in (from..from + 400).step_by(5) {
            let now = at(second, ahead_ms);
            clock.read(now, &Knobs::default());
            let passed = second as i64 * 1_000;
            ahead.push((clock.earliest_ms() - passed, clock.latest_ms() - passed));
            sure_at = sure_at.or(clock.is_trusted(now).then_some(second));
        }
        ahead.dedup();
        (ahead, sure_at)
    }

    #[test]
    fn a_jump_is_believed_after_a_while() {
        let mut clock = GuardedClock::new(at(0, 0));
        assert_eq!(read(&mut clock, 5, 0), (vec![(0, 0)], Some(300)));
        let ahead = vec![(0, DAY_MS), (DAY_MS, DAY_MS)];
        assert_eq!(read(&mut clock, 405, DAY_MS), (ahead, Some(705)));
        let back = vec![(0, DAY_MS), (0, 0)];
        assert_eq!(read(&mut clock, 805, 0), (back, Some(1_105)));
    }

    #[test]
    fn time_passes_however_often_it_is_read() {
        // The earliest time must always advance by itself, and the latest time must while the wall clock is behind.
        for ahead_ms in [0, -DAY_MS] {
            let mut clock = GuardedClock::new(at(0, 0));
            for us in (400..=10_000_000).step_by(400) {
                let now = Now {
                    mono: Instant(us * 1_000),
                    wall_ms: us as i64 / 1_000 + ahead_ms,
                };
                clock.read(now, &Knobs::default());
            }
            assert_eq!(
                (clock.earliest_ms(), clock.latest_ms()),
                (10_000 + ahead_ms, 10_000)
            );
        }
    }

    #[test]
    fn a_clock_that_is_put_right_bit_by_bit_is_believed_at_once() {
        let mut clock = GuardedClock::new(at(0, 0));
        read(&mut clock, 0, 0);
        for (second, ahead_ms) in [(400, 59_000), (405, 100_000)] {
            clock.read(at(second, ahead_ms), &Knobs::default());
            let time_ms = second as i64 * 1_000 + ahead_ms;
            assert_eq!((clock.earliest_ms(), clock.latest_ms()), (time_ms, time_ms));
        }
    }
}
