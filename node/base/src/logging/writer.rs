//! Writes the broker's log and the commands' error messages to standard error.
//!
//! A broker logs lines with a time and a level, and never blocks on its reader: see [`NonBlocking`]. A command writes
//! plain lines, and waits until they are written.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{LazyLock, OnceLock};
use std::time::SystemTime;

use tracing::Level;

use crate::logging::escape;
use crate::logging::line::Line;
use crate::logging::nonblocking::NonBlocking;

static STDERR: LazyLock<NonBlocking<io::Stderr>> =
    LazyLock::new(|| NonBlocking::new(io::stderr(), dropped));
static STDOUT: LazyLock<NonBlocking<io::Stdout>> =
    LazyLock::new(|| NonBlocking::new(io::stdout(), dropped));

/// The lines that were logged, by the index of their level in [`LEVELS`].
static LOGGED: [AtomicU64; LEVELS.len()] = [const { AtomicU64::new(0) }; LEVELS.len()];
const LEVELS: [Level; 4] = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG];

fn formatted(line: &Line) -> String {
    let time = humantime::format_rfc3339_micros(SystemTime::now());
    match OPTIONS.get().map(|it| it.style) {
        Some(Style::Json) => line.json(time),
        _ => line.text(time),
    }
}

/// Formats the log line that replaces dropped lines. The writer calls this under its lock, so it cannot use [`log`].
fn dropped(count: u64) -> String {
    let text =
        format!("{count} log lines were dropped here, because standard error did not take them");
    formatted(&Line::event(Level::WARN, "lines_dropped", text).with("count", count))
}

/// Text for people, or JSON for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    Text,
    Json,
}

/// The least severe level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
}

/// What the log has, and in which form.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    pub style: Style,
    pub level: LogLevel,
}

/// Set only if this process runs a broker.
static OPTIONS: OnceLock<LogOptions> = OnceLock::new();

/// Enables [`log`].
pub fn start_log(options: LogOptions) {
    OPTIONS.get_or_init(|| options);
}

/// Whether lines of this level are logged.
pub fn is_enabled(level: Level) -> bool {
    OPTIONS
        .get()
        .is_some_and(|it| level <= LEVELS[it.level as usize])
}

impl Line {
    /// Writes this line to the broker's log.
    pub fn log(self) {
        if is_enabled(self.level) {
            LOGGED[LEVELS.partition_point(|it| *it < self.level)].fetch_add(1, Relaxed);
            STDERR.write(formatted(&self).as_bytes());
        }
    }
}

/// Writes a line without fields to the broker's log.
pub fn log(level: Level, text: &str) {
    Line::plain(level, text).log();
}

/// The number of lines that were logged at each level, including dropped ones.
pub fn logged_lines() -> impl Iterator<Item = (Level, u64)> {
    LEVELS
        .into_iter()
        .zip(LOGGED.iter().map(|it| it.load(Relaxed)))
}

/// The number of lines that standard error did not take.
pub fn dropped_lines() -> u64 {
    STDERR.dropped()
}

/// Writes `seedlog: TEXT` to standard error. A command blocks until it is written; a broker does not.
pub fn report_error(text: &str) {
    let line = format!("seedlog: {}\n", escape::line(text));
    match OPTIONS.get().map(|it| it.style) {
        // A JSON log must have an object on every line, including the last.
        Some(Style::Json) => Line::event(Level::ERROR, "failed", text).log(),
        Some(Style::Text) => STDERR.write(line.as_bytes()),
        None => drop(io::stderr().write_all(line.as_bytes())),
    }
}

/// Logs the reason for a failure, if any, and flushes the backlog. Call this before a broker's process exits.
pub fn finish(reason: Option<&str>) {
    STDERR.finish(|| reason.into_iter().for_each(report_error));
}

/// Writes a broker's startup banner to standard output, without blocking.
pub fn write_banner(lines: &str) {
    STDOUT.write(format!("{}\n", escape::lines(lines)).as_bytes());
}
