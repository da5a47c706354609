//! The wall clock by which records are taken for old. A time source that goes astray sets it days ahead, and
//! all that a log holds would be deleted before anybody could put that right.

use crate::time::{Instant, Now};

/// The wall clock has jumped if it differs from the time that passed by more than this, ms.
const JUMP_MS: i64 = 60_000;
/// Then it must go evenly for so long before it is believed, ms.
const DOUBTED_MS: u64 = 300_000;

/// What the wall clock says, and what it would say without its jumps, until they have stayed for a while. A record is
/// no older than from the later of the two when it was written to the earlier one now: whichever is wrong, none is
/// taken for old before its time. A clock that is wrong when the broker starts cannot be told from a right one.
#[derive(Clone, Copy, Debug)]
pub struct SteadyClock {
    last: Now,
    /// The earlier and the later time, ms since 1970.
    between: (i64, i64),
    doubted_until: Instant,
}

impl SteadyClock {
    /// A clock that is believed. It is in doubt nonetheless: machines start before their time source answers.
    pub(super) fn new(now: Now) -> SteadyClock {
        SteadyClock {
            last: now,
            between: (now.wall_ms, now.wall_ms),
            doubted_until: now.mono.plus_millis(DOUBTED_MS),
        }
    }

    /// Look at the clock: at least once a minute, and whenever something is written.
    pub(super) fn read(&mut self, now: Now, has_bug: bool) {
        // Blocks may be less than a millisecond apart: rounded one by one, no time would pass between them.
        let passed = (now.mono.0 / 1_000_000).saturating_sub(self.last.mono.0 / 1_000_000);
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        let expected = self.last.wall_ms.saturating_add(passed);
        if now.wall_ms.saturating_sub(expected).saturating_abs() > JUMP_MS {
            self.doubted_until = now.mono.plus_millis(DOUBTED_MS);
        }
        let (early, late) = self.between;
        let (early, late) = (early.saturating_add(passed), late.saturating_add(passed));
        self.between = match self.is_sure(now) {
            true => (now.wall_ms, now.wall_ms),
            false if has_bug => (early, late),
            false => (early.min(now.wall_ms), late.max(now.wall_ms)),
        };
        self.last = now;
    }

    /// The clock as it would be after a look at it now.
    pub(super) fn at(mut self, now: Now) -> SteadyClock {
        self.read(now, false);
        self
    }

    /// It has gone evenly for a while.
    pub(super) fn is_sure(&self, now: Now) -> bool {
        now.mono >= self.doubted_until
    }

    /// What time it is at least, ms since 1970: by this records grow old.
    pub(super) fn earliest_ms(&self) -> i64 {
        self.between.0
    }

    /// What time it is at most: this is noted for what is written.
    pub(super) fn latest_ms(&self) -> i64 {
        self.between.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// So many seconds after the start, with a wall clock that is so much ahead.
    fn at(second: u64, ahead_ms: i64) -> Now {
        Now {
            mono: Instant(second * 1_000_000_000),
            wall_ms: second as i64 * 1_000 + ahead_ms,
        }
    }

    /// What is read every five seconds from `from` on, less the time that has passed, and when that is sure.
    fn read(clock: &mut SteadyClock, from: u64, ahead_ms: i64) -> (Vec<(i64, i64)>, Option<u64>) {
        let (mut ahead, mut sure_at) = (Vec::new(), None);
        for second in (from..from + 400).step_by(5) {
            let now = at(second, ahead_ms);
            clock.read(now, false);
            let passed = second as i64 * 1_000;
            ahead.push((clock.earliest_ms() - passed, clock.latest_ms() - passed));
            sure_at = sure_at.or(clock.is_sure(now).then_some(second));
        }
        ahead.dedup();
        (ahead, sure_at)
    }

    #[test]
    fn a_jump_is_believed_after_a_while() {
        let mut clock = SteadyClock::new(at(0, 0));
        assert_eq!(read(&mut clock, 5, 0), (vec![(0, 0)], Some(300)));
        let ahead = vec![(0, DAY_MS), (DAY_MS, DAY_MS)];
        assert_eq!(read(&mut clock, 405, DAY_MS), (ahead, Some(705)));
        let back = vec![(0, DAY_MS), (0, 0)];
        assert_eq!(read(&mut clock, 805, 0), (back, Some(1_105)));
    }

    #[test]
    fn time_passes_however_often_it_is_read() {
        // The later time must go on by itself where the wall clock is behind, the earlier one always.
        for ahead_ms in [0, -DAY_MS] {
            let mut clock = SteadyClock::new(at(0, 0));
            for us in (400..=10_000_000).step_by(400) {
                let now = Now {
                    mono: Instant(us * 1_000),
                    wall_ms: us as i64 / 1_000 + ahead_ms,
                };
                clock.read(now, false);
            }
            assert_eq!(
                (clock.earliest_ms(), clock.latest_ms()),
                (10_000 + ahead_ms, 10_000)
            );
        }
    }

    #[test]
    fn a_clock_that_is_put_right_bit_by_bit_is_believed_at_once() {
        let mut clock = SteadyClock::new(at(0, 0));
        read(&mut clock, 0, 0);
        for (second, ahead_ms) in [(400, 59_000), (405, 100_000)] {
            clock.read(at(second, ahead_ms), false);
            let time_ms = second as i64 * 1_000 + ahead_ms;
            assert_eq!((clock.earliest_ms(), clock.latest_ms()), (time_ms, time_ms));
        }
    }
}
