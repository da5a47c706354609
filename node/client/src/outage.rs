//! Shortens the waits of a command that has begun while the cluster had no controller.
//!
//! Without a controller nothing elects a leader, so the usual retries would only delay the error. A process runs one
//! command, so the state is global.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Voters that have just been started elect a controller within this time.
const GRACE: Duration = Duration::from_secs(3);

struct Outage {
    seen_at: Instant,
    is_ongoing: Box<dyn Fn() -> bool + Send>,
}

fn outage() -> MutexGuard<'static, Option<Outage>> {
    static OUTAGE: Mutex<Option<Outage>> = Mutex::new(None);
    OUTAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A broker has reported an outage. `is_ongoing` asks it again.
pub fn begin(is_ongoing: impl Fn() -> bool + Send + 'static) {
    *outage() = Some(Outage {
        seen_at: Instant::now(),
        is_ongoing: Box::new(is_ongoing),
    });
}

/// Whether the outage was ongoing when a broker was last asked.
pub(crate) fn is_known() -> bool {
    outage().is_some()
}

/// Asks the broker, unless no outage is known.
pub(crate) fn is_ongoing() -> bool {
    let mut outage = outage();
    outage.take_if(|it| !(it.is_ongoing)());
    outage.is_some()
}

/// Whether retries should end.
pub(crate) fn has_lasted() -> bool {
    let is_old = outage()
        .as_ref()
        .is_some_and(|it| it.seen_at.elapsed() >= GRACE);
    is_old && is_ongoing()
}
