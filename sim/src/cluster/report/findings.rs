//! The result of a run: its verdict, its counters and its trace.

use std::collections::BTreeMap;
use std::fmt::{Arguments, Write as _};

use seedlog_core::ids::Uuid;

use crate::cluster::Records;

/// The kinds of events in a trace. The second word of each line is one of them.
pub const TRACE_KINDS: [&str; 12] = [
    "phase", "fault", "life", "note", "role", "image", "log", "status", "control", "bulk",
    "client", "disk",
];

/// The name of a broken rule, and a description of the violation.
pub type Violation = (&'static str, String);

/// The result of a check.
pub type Verdict = Result<(), Violation>;

/// Returns a violation of this rule from the calling function, unless the condition holds.
macro_rules! require {
    ($holds:expr, $rule:expr, $($text:tt)*) => {
        let holds: bool = $holds;
        if !holds {
            return Err(($rule, format!($($text)*)));
        }
    };
}
pub(crate) use require;

/// The outcome of a run. A run ends at the first broken rule.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The broken rule, and a description of the violation.
    pub violation: Option<Violation>,
    /// The hash of every input and effect, with its time.
    pub hash: u64,
    /// The simulated time that the run has reached, in microseconds.
    pub now_us: u64,
    /// The number of times that each counted event has happened.
    pub counters: BTreeMap<&'static str, u64>,
    /// A line for each event, if a trace was requested.
    pub trace: Option<String>,
    /// The state of every replica when the rule was broken.
    pub dump: String,
    /// The counts of the acknowledged records, by outcome.
    pub records: Records,
    /// Each fault that was not injected as planned, with the reason.
    pub not_as_planned: Vec<String>,
}

impl Findings {
    /// Returns the name of the broken rule.
    pub fn rule(&self) -> Option<&'static str> {
        self.violation.as_ref().map(|(rule, _)| *rule)
    }

    pub(crate) fn count(&mut self, name: &'static str) {
        self.count_many(name, 1);
    }

    pub(crate) fn count_if(&mut self, name: &'static str, has_happened: bool) {
        self.count_many(name, has_happened.into());
    }

    pub(crate) fn count_many(&mut self, name: &'static str, count: u64) {
        if count > 0 {
            *self.counters.entry(name).or_default() += count;
        }
    }

    /// Replaces the topic id in each partition name, or the four letters that [`readable`] leaves, with its name.
    pub(crate) fn name_topics(&mut self, names: &BTreeMap<Uuid, String>) {
        let violation = self.violation.iter_mut().map(|it| &mut it.1);
        for text in violation.chain(&mut self.trace).chain([&mut self.dump]) {
            for (id, name) in names {
                let id = id.to_base64();
                for written in [&id[..], &id[..4]] {
                    *text = text.replace(&format!("{written}/"), &format!("{name}/"));
                }
            }
        }
    }

    pub(crate) fn trace(&mut self, kind: &str, text: Arguments) {
        if let Some(trace) = &mut self.trace {
            assert!(TRACE_KINDS.contains(&kind), "{kind} is no kind of event");
            let seconds = self.now_us / 1_000_000;
            let us = self.now_us % 1_000_000;
            let text = readable(&text.to_string());
            let _ = writeln!(trace, "{seconds}.{us:06} {kind} {text}");
        }
    }
}

/// Removes the payloads from debug output, and shortens the names of brokers and partitions.
pub fn readable(mut text: &str) -> String {
    let mut kept = String::new();
    while let Some(at) = text.find("b\"\\") {
        kept += &text[..at];
        kept += "..";
        let mut end = at + 2;
        while let Some(byte) = text.as_bytes().get(end).filter(|it| **it != b'"') {
            end += 1 + usize::from(*byte == b'\\');
        }
        text = text.get(end + 1..).unwrap_or_default();
    }
    kept += text;
    let kept = rewrite(&kept, ["NodeId(", ")"], |node| format!("n{node}"));
    rewrite(&kept, ["PartitionId { topic: ", " }"], |id| {
        let topic = id[..4].replace("AAAA", "meta");
        format!("{topic}/{}", id.rsplit(' ').next().unwrap_or_default())
    })
}

fn rewrite(text: &str, [open, close]: [&str; 2], short: fn(&str) -> String) -> String {
    let mut parts = text.split(open);
    let first = parts.next().unwrap_or_default().to_string();
    let parts = parts.filter_map(|part| part.split_once(close));
    parts.fold(first, |all, (inner, rest)| all + &short(inner) + rest)
}
