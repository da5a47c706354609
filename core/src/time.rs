//! The core's time: a monotonic instant and a wall clock, both passed in by the driver.

/// Monotonic time of this process, in nanoseconds since an arbitrary start. Timeouts use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// The instant `millis` milliseconds later; saturates at the end of time.
    pub fn plus_millis(self, millis: u64) -> Instant {
        Instant(self.0.saturating_add(millis.saturating_mul(1_000_000)))
    }

    /// Returns the whole milliseconds since `earlier`, or 0 if that is in the future.
    pub fn millis_since(self, earlier: Instant) -> u64 {
        self.0.saturating_sub(earlier.0) / 1_000_000
    }

    /// The instant `millis` milliseconds earlier; saturates at the beginning of time.
    pub fn minus_millis(self, millis: u64) -> Instant {
        Instant(self.0.saturating_sub(millis.saturating_mul(1_000_000)))
    }
}

/// Exponential back-off: the wait between attempts doubles from `FIRST_MS` up to `LONGEST_MS`.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff<const FIRST_MS: u64, const LONGEST_MS: u64> {
    wait_ms: u64,
}

impl<const FIRST_MS: u64, const LONGEST_MS: u64> Backoff<FIRST_MS, LONGEST_MS> {
    /// Returns the time of the next attempt.
    pub fn next(&mut self, now: Instant) -> Instant {
        self.wait_ms = (2 * self.wait_ms).clamp(FIRST_MS, LONGEST_MS);
        now.plus_millis(self.wait_ms)
    }
}

/// The two clocks of one turn, read once by the driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic clock: deadlines and timeouts.
    pub mono: Instant,
    /// Wall clock in milliseconds since 1970: record timestamps, retention and expiry only.
    pub wall_ms: i64,
}

impl Now {
    /// Returns the wall clock, ignoring any forward jump since `earlier`.
    pub(crate) fn wall_ms_believed_since(self, earlier: Now) -> i64 {
        let passed_ms = self.mono.millis_since(earlier.mono) as i64;
        self.wall_ms.min(earlier.wall_ms.saturating_add(passed_ms))
    }
}

/// The earliest of these deadlines or blocks.
#[inline(always)]
pub(crate) fn earliest<T: Copy + Ord, const N: usize>(all: [Option<T>; N]) -> Option<T> {
    all.iter().fold(None, |first, next| match (first, *next) {
        (Some(first), Some(next)) => Some(next.min(first)),
        (first, next) => first.or(next),
    })
}
