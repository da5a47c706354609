//! Prints what a running mirror does, and each lasting problem once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use serde_json::json;

use crate::output::Output;

/// A problem that lasts is printed again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(600);
/// A subject whose problem keeps changing is printed at most this often.
const PAUSE: Duration = Duration::from_secs(30);

pub struct Notices {
    output: Output,
    pub bar: ProgressBar,
    /// The last warning about each subject, and its time.
    warned: BTreeMap<String, (String, Instant)>,
}

impl Notices {
    pub fn new(output: Output, bar: ProgressBar) -> Notices {
        let warned = BTreeMap::new();
        Notices {
            output,
            bar,
            warned,
        }
    }

    /// Prints a change on standard output. `subject` is such as `topic orders`.
    pub fn say(&self, subject: &str, text: &str) {
        let json = json!({"subject": subject, "message": text});
        // The mirror goes on without a reader of its output.
        self.bar
            .suspend(|| _ = self.output.print_line(&format!("{subject}: {text}"), json));
    }

    /// Prints a problem on standard error, unless it has just been printed.
    pub fn warn(&mut self, subject: &str, text: impl ToString) {
        let text = text.to_string();
        let is_known = |(last, at): &(String, Instant)| {
            at.elapsed() < if *last == text { REPEAT_AFTER } else { PAUSE }
        };
        if !self.warned.get(subject).is_some_and(is_known) {
            self.bar
                .suspend(|| report_error(&escape::line(&format!("{subject}: {text}"))));
            self.warned.insert(subject.into(), (text, Instant::now()));
        }
    }

    /// Says so if the subject has had a problem.
    pub fn recovered(&mut self, subject: &str, text: &str) {
        if self.warned.remove(subject).is_some() {
            self.say(subject, text);
        }
    }

    pub fn forget_old(&mut self) {
        self.warned
            .retain(|_, (_, at)| at.elapsed() < 2 * REPEAT_AFTER);
    }
}
