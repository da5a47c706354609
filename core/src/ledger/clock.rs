//! The clock that a ledger's timers use. It stops while the broker cannot process heartbeats, so that no session
//! expires because the broker was busy.
//!
//! That covers a paused process, heartbeats queued behind responses that wait for the disk, and a shard without memory
//! for heartbeats.

use crate::time::Instant;

/// The longest time between two readings of the clock while there are sessions. All ledgers read at the same moments.
pub(crate) const POLL_MS: u64 = 250;
/// The most time that counts between two readings. A commit that takes longer than this stops the clock.
const LATE_MS: u64 = 2 * POLL_MS;

/// The clock against which a ledger's timers are due.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    time: Instant,
    read_at: Instant,
    /// The time since which records have waited without any commit.
    uncommitted_since: Option<Instant>,
}

impl Clock {
    pub fn new(now: Instant) -> Clock {
        Clock {
            time: now,
            read_at: now,
            uncommitted_since: None,
        }
    }

    pub fn time(&self) -> Instant {
        self.time
    }

    fn is_stopped(&self, now: Instant) -> bool {
        self.uncommitted_since
            .is_some_and(|since| since.plus_millis(LATE_MS) <= now)
    }

    /// Advances the clock to `now`. Until `held_until`, a lack of journal space, memory or a lease blocked requests.
    pub fn read(&mut self, now: Instant, held_until: Instant, has_sessions: bool) {
        let before = std::mem::replace(&mut self.read_at, now);
        let from = if !has_sessions {
            before
        } else if self.is_stopped(now) {
            now
        } else {
            before.max(held_until).max(now.minus_millis(LATE_MS))
        };
        self.time.0 += now.0.saturating_sub(from.0);
    }

    /// Records whether any records wait for a commit, and whether some have just been committed.
    pub fn track_commits(&mut self, has_uncommitted: bool, has_committed: bool) {
        let since = self.uncommitted_since.filter(|_| !has_committed);
        self.uncommitted_since = has_uncommitted.then(|| since.unwrap_or(self.read_at));
    }

    /// Returns when the clock must next be read, for a timer that is due at `deadline`.
    pub fn wake_at(&self, deadline: Instant, has_sessions: bool) -> Instant {
        let left = deadline.0.saturating_sub(self.time.0);
        let due = Instant(self.read_at.0.saturating_add(left));
        let step = Instant(0).plus_millis(POLL_MS).0;
        let next_poll = Instant((self.read_at.0 / step + 1) * step);
        if !has_sessions {
            due
        } else if left > 0 && self.is_stopped(self.read_at) {
            next_poll
        } else {
            due.min(next_poll)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Instant {
        Instant(0).plus_millis(millis)
    }

    /// Returns when a timer of 6 s fires, if the clock is read at every `wake_at`.
    fn fires_at(mut clock: Clock, commit_at: Instant) -> Instant {
        let mut now = clock.read_at;
        while clock.time() < ms(6_000) {
            now = clock.wake_at(ms(6_000), true);
            clock.read(now, Instant(0), true);
            if now >= commit_at {
                clock.track_commits(false, true);
            }
        }
        now
    }

    #[test]
    fn only_time_in_which_the_broker_could_answer_counts() {
        let mut clock = Clock::new(ms(0));
        assert_eq!(fires_at(clock, ms(0)), ms(6_000));
        let mut paused = clock;
        paused.read(ms(60_000), ms(0), true);
        assert_eq!(fires_at(paused, ms(0)), ms(65_500));
        let mut held = clock;
        held.read(ms(400), ms(400), true);
        assert_eq!(fires_at(held, ms(0)), ms(6_400));
        clock.track_commits(true, false);
        assert_eq!(fires_at(clock, ms(20_000)), ms(25_750));
    }

    #[test]
    fn without_sessions_all_time_counts_and_nothing_is_woken_early() {
        let mut clock = Clock::new(ms(0));
        assert_eq!(clock.wake_at(ms(600_000), false), ms(600_000));
        clock.read(ms(600_000), ms(5), false);
        assert_eq!(clock.time(), ms(600_000));
    }
}
