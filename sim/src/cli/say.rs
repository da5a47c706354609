//! A command's standard output and exit code.

use std::io::Write as _;
use std::process::ExitCode;

use seedlog_sim::report::Report;

/// Prints to standard output. Ignores errors, such as the closed pipe of `| head`.
pub fn say(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

pub fn code_of(report: &Report) -> ExitCode {
    ExitCode::from(match (report.violations.is_empty(), report.undecided) {
        (false, _) => 1,
        (true, true) => 2,
        (true, false) => 0,
    })
}
