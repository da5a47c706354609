//! A node's clocks, with constant skew and drift. The worlds add jumps as faults.

use seedlog_core::time::Instant;

/// The true time at which a run begins, in milliseconds since 1970.
const WALL_START_MS: i64 = 1_700_000_000_000;
const MILLION: i64 = 1_000_000;

/// The difference between a node's clocks and the world's time. The default is no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// The monotonic clock's value when the run begins, in seconds.
    pub uptime_s: u64,
    /// The wall clock's lead when the run begins, in milliseconds.
    pub skew_ms: i64,
    /// The rate at which both clocks run fast, in parts per million.
    pub drift_ppm: i64,
}

impl Clock {
    /// Converts a duration in the world's microseconds to this node's.
    pub fn span_us(&self, us: u64) -> u64 {
        us.saturating_add_signed(us as i64 * self.drift_ppm / MILLION)
    }

    /// Returns the monotonic clock at this world time. It is never 0, because a shard takes 0 for "at once".
    pub fn mono(&self, now_us: u64) -> Instant {
        Instant((self.uptime_s * MILLION as u64 + self.span_us(now_us) + 1) * 1_000)
    }

    /// Returns the world time at which the monotonic clock shows `at`, to within a microsecond.
    pub fn when_us(&self, at: Instant) -> u64 {
        let span_us = (at.0 / 1_000).saturating_sub(self.uptime_s * MILLION as u64);
        span_us.saturating_mul(MILLION as u64) / (MILLION + self.drift_ppm) as u64
    }

    /// Returns the wall clock at this world time, in milliseconds since 1970.
    pub fn wall_ms(&self, now_us: u64) -> i64 {
        WALL_START_MS + self.skew_ms + (self.span_us(now_us) / 1_000) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_seems_longer_on_a_fast_clock_and_its_deadlines_come_sooner() {
        let day_us = 86_400_000_000;
        for (drift_ppm, gained_ms) in [(0, 0), (100, 8_640), (-500, -43_200)] {
            let clock = Clock {
                uptime_s: 77,
                skew_ms: -30,
                drift_ppm,
            };
            let ahead_ms = clock.wall_ms(day_us) - Clock::default().wall_ms(day_us);
            assert_eq!(ahead_ms, gained_ms - 30);
            let mono = clock.mono(day_us);
            assert_eq!(mono.0 as i64 / MILLION, 77_000 + 86_400_000 + gained_ms);
            assert!(clock.when_us(mono).abs_diff(day_us) <= 1);
        }
    }
}
