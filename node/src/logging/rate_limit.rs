//! Limits how often a recurring error is logged, so that a client or a failing disk cannot flood the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tracing::Level;

use crate::logging::writer::log;

/// Logs each distinct line once. It suits errors that recur at every retry.
#[derive(Debug)]
pub struct Once {
    said: BTreeSet<String>,
    further: Rarely,
}

impl Default for Once {
    fn default() -> Once {
        Once {
            said: BTreeSet::new(),
            further: Rarely::every(Duration::from_secs(600)),
        }
    }
}

impl Once {
    /// The number of lines that are remembered. Unauthenticated peers can cause any number of distinct lines.
    const KEPT: usize = 64;

    /// Logs the line, unless it was logged before.
    pub fn log(&mut self, level: Level, text: String) {
        if self.said.contains(&text) {
            return;
        }
        if self.said.len() == Once::KEPT {
            return self.further.log(level, &text);
        }
        log(level, &text);
        self.said.insert(text);
    }
}

/// Logs at most one line per interval, whatever its text, and counts the suppressed ones. It suits lines that clients
/// can cause.
#[derive(Debug)]
pub struct Rarely {
    pause: Duration,
    last: Option<Instant>,
    left_out: u64,
}

impl Rarely {
    /// Allows one line per `pause`.
    pub fn every(pause: Duration) -> Rarely {
        Rarely {
            pause,
            last: None,
            left_out: 0,
        }
    }

    /// Logs the line, unless another was logged within the interval.
    pub fn log(&mut self, level: Level, text: &str) {
        if self.last.is_some_and(|last| last.elapsed() < self.pause) {
            self.left_out += 1;
            return;
        }
        self.last = Some(Instant::now());
        match std::mem::take(&mut self.left_out) {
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
pub struct Folded(BTreeMap<String, Rarely>);

impl Folded {
    /// Logs the line, unless the same text was logged within the interval.
    pub fn log(&mut self, level: Level, text: &str) {
        if self.0.len() >= 1_000 && !self.0.contains_key(text) {
            self.0.pop_first();
        }
        let line = self
            .0
            .entry(text.into())
            .or_insert(Rarely::every(Duration::from_secs(10)));
        line.log(level, text);
    }
}
