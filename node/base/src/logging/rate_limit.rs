//! Limits how often a recurring error is logged, so that a client or a failing disk cannot flood the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tracing::Level;

use crate::logging::line::Line;
use crate::logging::writer::{is_enabled, log};

static SUPPRESSED: AtomicU64 = AtomicU64::new(0);

/// The number of lines that [`RateLimited`] has suppressed in this process.
pub fn suppressed_lines() -> u64 {
    SUPPRESSED.load(Relaxed)
}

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

/// Logs a limited number of lines per interval, whatever their text, and counts the suppressed ones. It suits lines
/// that clients can cause.
#[derive(Debug)]
pub struct RateLimited {
    lines: u32,
    interval: Duration,
    /// When the current interval began, and the lines that were logged in it.
    current: Option<(Instant, u32)>,
    suppressed: u64,
}

impl RateLimited {
    /// Allows one line per `pause`.
    pub fn every(pause: Duration) -> RateLimited {
        RateLimited::new(1, pause)
    }

    /// Allows this many lines per interval.
    pub fn new(lines: u32, interval: Duration) -> RateLimited {
        RateLimited {
            lines,
            interval,
            current: None,
            suppressed: 0,
        }
    }

    /// [`RateLimited::log_line`] for a line without fields.
    pub fn log(&mut self, level: Level, text: &str) {
        self.log_line(Line::plain(level, text));
    }

    /// Logs the line, unless the interval has had all its lines.
    pub fn log_line(&mut self, line: Line) {
        if is_enabled(line.level) {
            self.write_with(Line::log, line);
        }
    }

    /// Passes the line to `write`, unless the interval has had all its lines.
    pub fn write_with(&mut self, write: fn(Line), mut line: Line) {
        self.current.take_if(|it| it.0.elapsed() >= self.interval);
        let (_, logged) = self.current.get_or_insert_with(|| (Instant::now(), 0));
        if *logged == self.lines {
            self.suppressed += 1;
            SUPPRESSED.fetch_add(1, Relaxed);
            return;
        }
        *logged += 1;
        if let more @ 1.. = std::mem::take(&mut self.suppressed) {
            line.message += &format!(" ({more} earlier lines were suppressed)");
        }
        write(line);
    }
}

/// Logs each distinct line at most once in ten seconds, and counts the suppressed repeats.
#[derive(Debug, Default)]
pub struct RateLimitedByText(BTreeMap<String, RateLimited>);

impl RateLimitedByText {
    /// Logs the line, unless the same text was logged within the interval.
    pub fn log(&mut self, line: Line) {
        let text = &line.message;
        if self.0.len() >= 1_000 && !self.0.contains_key(text) {
            self.0.pop_first();
        }
        let limit = self
            .0
            .entry(text.into())
            .or_insert(RateLimited::every(Duration::from_secs(10)));
        limit.log_line(line);
    }
}
