//! The clock with which the drivers run the sans-IO producer and consumer.

use std::sync::LazyLock;
use std::time::Duration;

use seedlog_core::time::Instant;

pub fn now() -> Instant {
    static START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    Instant(START.elapsed().as_nanos() as u64)
}

/// Returns the time that is left until `deadline`.
pub fn until(deadline: Instant) -> Duration {
    Duration::from_nanos(deadline.0.saturating_sub(now().0))
}

/// The wall clock, in ms since 1970.
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::UNIX_EPOCH.elapsed();
    since.map_or(0, |it| it.as_millis() as i64)
}
