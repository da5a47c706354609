//! `bugs`: prints the list of planted bugs.

use std::process::ExitCode;

use seedlog_core::planted::Bug;

use super::say::say;

/// Prints one table row per bug: its label, its name, the tests that find it, and its description.
pub fn list() -> ExitCode {
    say("| bug | name | found by | what |\n|---|---|---|---|\n");
    for bug in Bug::ALL {
        let finders = Vec::from_iter(bug.finders().iter().map(|it| format!("{it:?}")));
        let label = bug.label();
        let finders = finders.join(", ");
        let what = bug.description();
        say(&format!("| {label} | {bug:?} | {finders} | {what} |\n"));
    }
    ExitCode::SUCCESS
}

/// Parses the value of `--bug`.
pub fn find(text: &str) -> Result<Bug, String> {
    Bug::find(text).ok_or_else(|| format!("no bug is called {text}; `seedlog-sim bugs` lists them"))
}
