//! Prints the output of commands: tables on a terminal, stable lines in a pipe, or JSON.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::Style;
use seedlog_core::ids::NodeId;
use serde_json::Value;

use crate::error::CommandError;

/// A longer cell shifts only the rest of its own row.
const COLUMN_WIDTH_MAX: usize = 60;

static OUTLIVES_READER: AtomicBool = AtomicBool::new(false);

#[derive(Args, Debug)]
pub struct OutputFlags {
    /// Output format. Text has headings on a terminal, and none in a pipe.
    #[arg(long, short = 'o', default_value = "text", global = true)]
    format: Style,
}

/// The form of a command's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    Terminal,
    /// Scripts parse these lines, so their form is fixed.
    Piped,
    Json,
}

impl OutputFlags {
    /// Chooses the output from the flag, and from whether standard output is a terminal.
    pub fn output(&self) -> Output {
        match self.format {
            Style::Json => Output::Json,
            Style::Text if io::stdout().is_terminal() => Output::Terminal,
            Style::Text => Output::Piped,
        }
    }
}

impl Output {
    /// Prints one line, as text or as JSON.
    pub fn print_line(self, text: &str, json: Value) -> Result<(), CommandError> {
        match self {
            Output::Json => print_json(&json),
            _ => print_line(&escape::line(text)),
        }
    }
}

/// Prints rows as a table on a terminal, and with tabs between their cells in a pipe.
pub fn print_rows<const N: usize>(
    output: Output,
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Result<(), CommandError> {
    match output {
        Output::Terminal => print_table(headings, rows),
        _ => rows
            .into_iter()
            .try_for_each(|row| print_line(&row.map(|it| escape::line(&it)).join("\t"))),
    }
}

/// Makes [`print_line`] ignore a closed pipe. Otherwise `topic rm a b | head -1` could succeed without deleting `b`.
pub fn outlive_reader() {
    OUTLIVES_READER.store(true, Relaxed);
}

/// Prints a line. Control characters other than tabs and line ends are escaped.
pub fn print_line(text: &str) -> Result<(), CommandError> {
    match writeln!(io::stdout(), "{}", escape::lines(text)).map_err(CommandError::output) {
        Err(CommandError::OutputClosed) if OUTLIVES_READER.load(Relaxed) => Ok(()),
        other => other,
    }
}

/// Prints a JSON value on one line.
pub fn print_json(value: &Value) -> Result<(), CommandError> {
    print_line(&escape::json(&value.to_string()))
}

/// Formats node ids as a comma-separated list.
pub fn ids(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(|it| it.0.to_string())).join(",")
}

/// Brokers as a JSON array.
pub fn json_ids(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|it| it.0).collect()
}

/// A number and its noun, for this stream. A pipe always gets the plural, because scripts parse its lines.
pub fn counted(count: impl ToString, noun: &str, stream: impl IsTerminal) -> String {
    let count = count.to_string();
    let ending = if count == "1" && stream.is_terminal() {
        ""
    } else {
        "s"
    };
    format!("{count} {noun}{ending}")
}

/// A cell for a value that may be unknown.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".into(), |it| it.to_string())
}

/// Prints rows in aligned columns under their headings.
pub fn print_table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Result<(), CommandError> {
    let rows = rows.into_iter().map(|row| row.map(|it| escape::line(&it)));
    let rows = Vec::from_iter([headings.map(String::from)].into_iter().chain(rows));
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .filter(|it| *it <= COLUMN_WIDTH_MAX)
            .max()
    };
    let widths: [usize; N] = std::array::from_fn(|it| width(it).unwrap_or(0));
    rows.iter().try_for_each(|row| {
        let padded = |(cell, width): (&String, usize)| {
            cell.clone() + &" ".repeat(width.saturating_sub(cell.chars().count()) + 2)
        };
        print_line(String::from_iter(row.iter().zip(widths).map(padded)).trim_end())
    })
}

/// A progress bar that counts records. It is visible only if standard error is a terminal, and is cleared when dropped.
pub fn progress(total: Option<u64>) -> ProgressBar {
    let (bar, template) = match total {
        Some(total) => (
            ProgressBar::new(total),
            "{wide_bar} {human_pos} of {human_len} records, {eta} left",
        ),
        None => (ProgressBar::no_length(), "{human_pos} records in {elapsed}"),
    };
    styled(bar, template)
}

/// Like [`progress`], for anything that has a total. `template` is indicatif's.
pub fn bar_of(total: u64, template: &'static str) -> ProgressBar {
    styled(ProgressBar::new(total), template)
}

fn styled(bar: ProgressBar, template: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("it is well formed");
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}
