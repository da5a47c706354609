//! The failure card: the broken rule, what was seen, and the earlier observation that this contradicts.

use super::event::seconds;
use super::explanation::Explanation;
use crate::cluster::check::rules::{statement, telling_name};

/// The most characters of a violation on a card. A checker may print a whole image or response.
const SEEN_CHARS_MAX: usize = 600;

impl Explanation {
    /// Returns the failure card, or `None` if the run has broken no rule.
    pub fn card(&self) -> Option<String> {
        let (rule, seen) = self.findings.violation.as_ref()?;
        let mut lines = vec![format!("FAIL {}  seed {}", telling_name(rule), self.seed)];
        lines.extend(statement(rule).map(|it| format!("  rule     {it}")));
        let more = if seen.chars().count() > SEEN_CHARS_MAX {
            " ..."
        } else {
            ""
        };
        let at = seconds(self.findings.now_us);
        let seen = seen.replace('\n', " ");
        lines.push(format!("  seen     {at} s: {seen:.SEEN_CHARS_MAX$}{more}"));
        for record in &self.disputed {
            lines.push(format!("  record   {}", record.text));
        }
        if let Some(event) = self.earlier.map(|it| &self.events[it]) {
            let at = seconds(event.at_us);
            let what = self.sentence(event);
            lines.push(format!("  earlier  {at} s: {what}"));
        }
        Some(lines.join("\n") + "\n")
    }
}
