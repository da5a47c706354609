//! Writes the broker's log and the commands' error messages to standard error.
//!
//! A broker logs lines with a time and a level, and never blocks on its reader: see [`NonBlocking`]. A command writes
//! plain lines, and waits until they are written.

use std::io::{self, Write};
use std::sync::{LazyLock, OnceLock};
use std::time::SystemTime;

use tracing::Level;

use crate::logging::escape;
use crate::logging::nonblocking::NonBlocking;

static STDERR: LazyLock<NonBlocking<io::Stderr>> =
    LazyLock::new(|| NonBlocking::new(io::stderr(), dropped));
static STDOUT: LazyLock<NonBlocking<io::Stdout>> =
    LazyLock::new(|| NonBlocking::new(io::stdout(), dropped));

/// Formats the log line that replaces dropped lines. The writer calls this under its lock, so it cannot use [`log`].
fn dropped(count: u64) -> String {
    let time = humantime::format_rfc3339_micros(SystemTime::now());
    let text =
        format!("{count} log lines were dropped here, because standard error did not take them");
    match STYLE.get() {
        Some(Style::Json) => {
            format!("{{\"timestamp\":\"{time}\",\"level\":\"WARN\",\"message\":\"{text}\"}}\n")
        }
        _ => format!("{time}  WARN {text}\n"),
    }
}

/// The log's writer. It gets each line in one call.
#[derive(Debug)]
struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.write(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Text for people, or JSON for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    Text,
    Json,
}

/// The log's style. It is set only if this process runs a broker.
static STYLE: OnceLock<Style> = OnceLock::new();

/// Enables [`log`].
pub fn start_log(style: Style) {
    STYLE.get_or_init(|| style);
    let log = tracing_subscriber::fmt()
        // If the node is built together with the simulator, feature unification would turn colours on, even in files.
        .with_ansi(false)
        .with_target(false)
        .with_writer(|| Stderr);
    // This fails only if the log is already set up.
    let _ = match style {
        Style::Text => log.try_init(),
        Style::Json => log.json().flatten_event(true).try_init(),
    };
}

/// Writes one line to the broker's log.
pub fn log(level: Level, text: &str) {
    let text = escape::line(text);
    match level {
        Level::ERROR => tracing::error!("{text}"),
        Level::WARN => tracing::warn!("{text}"),
        _ => tracing::info!("{text}"),
    }
}

/// Writes `seedlog: TEXT` to standard error. A command blocks until it is written; a broker does not.
pub fn report_error(text: &str) {
    let line = format!("seedlog: {}\n", escape::line(text));
    match STYLE.get() {
        // A JSON log must have an object on every line, including the last.
        Some(Style::Json) => log(Level::ERROR, text),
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
