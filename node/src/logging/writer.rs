//! What the operator is told.
//!
//! A running broker writes a log of time, level and text, and never waits for its reader: see [`Outlet`]. A command that
//! fails writes one plain line, and waits until that is taken.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tracing::Level;

use crate::logging::escape;
use crate::logging::nonblocking::Outlet;

static STDERR: LazyLock<Outlet<io::Stderr>> = LazyLock::new(|| Outlet::new(io::stderr(), dropped));
static STDOUT: LazyLock<Outlet<io::Stdout>> = LazyLock::new(|| Outlet::new(io::stdout(), dropped));

/// The log line that stands for dropped ones. The outlet asks for it under its lock, so it cannot go through [`log`].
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

/// For people, or for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    Text,
    Json,
}

/// That of the log, if this process is a broker.
static STYLE: OnceLock<Style> = OnceLock::new();

/// Records that are done, of so many if that is known. It shows only where standard error is a terminal, until it is dropped.
pub fn progress(total: Option<u64>) -> ProgressBar {
    let (bar, template) = match total {
        Some(total) => (
            ProgressBar::new(total),
            "{wide_bar} {human_pos} of {human_len} records, {eta} left",
        ),
        None => (ProgressBar::no_length(), "{human_pos} records in {elapsed}"),
    };
    let style = ProgressStyle::with_template(template).expect("both are well formed");
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}

/// From now on [`log`] writes.
pub fn start_log(style: Style) {
    STYLE.get_or_init(|| style);
    let log = tracing_subscriber::fmt()
        // Built together with the simulator it would have colours, in files too.
        .with_ansi(false)
        .with_target(false)
        .with_writer(|| Stderr);
    // A second start would change nothing.
    let _ = match style {
        Style::Text => log.try_init(),
        Style::Json => log.json().flatten_event(true).try_init(),
    };
}

/// An event of the running broker.
pub fn log(level: Level, text: &str) {
    let text = escape::line(text);
    match level {
        Level::ERROR => tracing::error!("{text}"),
        Level::WARN => tracing::warn!("{text}"),
        _ => tracing::info!("{text}"),
    }
}

/// A line on standard error. A command waits until it is taken; a broker does not.
pub fn tell(text: &str) {
    let line = format!("seedlog: {}\n", escape::line(text));
    match STYLE.get() {
        // Whoever reads the log expects an object in every line, also in the last.
        Some(Style::Json) => log(Level::ERROR, text),
        Some(Style::Text) => STDERR.write(line.as_bytes()),
        None => drop(io::stderr().write_all(line.as_bytes())),
    }
}

/// Call this before a broker's process ends. It tells the reason of a failure, and writes out the lines that wait.
pub fn finish(reason: Option<&str>) {
    STDERR.finish(|| reason.into_iter().for_each(tell));
}

/// A broker's lines on standard output.
pub fn greet(lines: &str) {
    STDOUT.write(format!("{}\n", escape::lines(lines)).as_bytes());
}

/// Lines that would come again at every try: each is said once.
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
    /// Strangers can bring about any number of different lines: so many are remembered.
    const KEPT: usize = 64;

    /// Say it, unless it was said before.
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

/// Lines that clients can bring about: at most one in a while, and then how many were left out. They need
/// not be alike.
#[derive(Debug)]
pub struct Rarely {
    pause: Duration,
    last: Option<Instant>,
    left_out: u64,
}

impl Rarely {
    /// At most one line in so long.
    pub fn every(pause: Duration) -> Rarely {
        Rarely {
            pause,
            last: None,
            left_out: 0,
        }
    }

    /// Say it, unless something was said only just.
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

/// Lines that come again as often as a client tries: each is said once in ten seconds, and then how often it was left out.
#[derive(Debug, Default)]
pub struct Folded(BTreeMap<String, Rarely>);

impl Folded {
    /// Say it, unless the same was said only just.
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
