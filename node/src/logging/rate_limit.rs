//! Limits how often a recurring error is logged, so that a client or a failing disk cannot flood the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tracing::Level;

use crate::logging::writer::log;

/// Logs each distinct line once. It suits errors that recur at every retry.
#[derive(Debug)]
pub struct LogOnce {
    logged: BTreeSet<String>,
    further: RateLimited,
}

impl Default for LogOnce {
    fn default() -> LogOnce {
        LogOnce {
            logged: BTreeSet::new(),
            further: RateLimited::every(Duration::from_secs(600)),
        }
    }
}

impl LogOnce {
    /// The number of lines that are remembered. Unauthenticated peers can cause any number of distinct lines.
    const KEPT: usize = 64;

    /// Logs the line, unless it was logged before.
    pub fn log(&mut self, level: Level, text: String) {
        if self.logged.contains(&text) {
            return;
        }
        if self.logged.len() == LogOnce::KEPT {
            return self.further.log(level, &text);
        }
        log(level, &text);
        self.logged.insert(text);
    }
}

/// Logs at most one line per interval, whatever its text, and counts the suppressed ones. It suits lines that clients
/// can cause.
#[derive(Debug)]
pub struct RateLimited {
    pause: Duration,
    last: Option<Instant>,
    suppressed: u64,
}

impl RateLimited {
    /// Allows one line per `pause`.
    pub fn every(pause: Duration) -> RateLimited {
        RateLimited {
            pause,
            last: None,
            suppressed: 0,
        }
    }

    /// Logs the line, unless another was logged within the interval.
    pub fn log(&mut self, level: Level, text: &str) {
        if self.last.is_some_and(|last| last.elapsed() < self.pause) {
            self.suppressed += 1;
            return;
        }
        self.last = Some(Instant::now());
        match std::mem::take(&mut self.suppressed) {
            0 => log(level, text),
            more => log(
                level,
                &format!("{text} ({more} earlier lines were suppressed)"),
            ),
        }
    }
}

/// Logs each distinct line at most once in ten seconds, and counts the suppressed repeats.
#[derive(Debug, Default)]
pub struct RateLimitedByText(BTreeMap<String, RateLimited>);

impl RateLimitedByText {
    /// Logs the line, unless the same text was logged within the interval.
    pub fn log(&mut self, level: Level, text: &str) {
        if self.0.len() >= 1_000 && !self.0.contains_key(text) {
            self.0.pop_first();
        }
        let line = self
            .0
            .entry(text.into())
            .or_insert(RateLimited::every(Duration::from_secs(10)));
        line.log(level, text);
    }
}
