//! A scenario's `expect` lines, which add to the rules that every run must keep.

use std::fmt;

use crate::cluster::report::findings::Findings;

/// The counts that an `expect` line can bound.
pub const COUNTS: [&str; 45] = [
    "acknowledged",
    "read-back",
    "deleted",
    "lost",
    "consumed",
    "taken-over",
    "leader-elected",
    "controller-elected",
    "isr-shrunk",
    "isr-grown",
    "not-enough-replicas",
    "truncated",
    "compacted",
    "repaired",
    "transaction-committed",
    "transaction-aborted",
    "transaction-timed-out",
    "transaction-fenced",
    "aborted-dropped",
    "copied",
    "request-held",
    "late-end-refused",
    "http-acknowledged",
    "http-failed",
    "http-in-doubt",
    "http-merged",
    "http-concurrent",
    "http-resent",
    "http-late",
    "http-repeated",
    "http-restarted",
    "queue-delivered",
    "queue-redelivered",
    "queue-accepted",
    "queue-rejected",
    "queue-exhausted",
    "queue-taken-over",
    "queue-reset",
    "lock-timed-out",
    "queue-dead-lettered",
    "queue-default-letter",
    "queue-backed-off",
    "journal-wiped",
    "topic-grew",
    "recovered-from-stale-survivor",
];

pub const COMPARISONS: [&str; 3] = [">=", "<=", "="];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expectation {
    Holds,
    Fails(&'static str),
    Count {
        name: &'static str,
        comparison: &'static str,
        bound: u64,
    },
}

impl fmt::Display for Expectation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expectation::Holds => write!(out, "expect holds"),
            Expectation::Fails(rule) => write!(out, "expect fails {rule}"),
            Expectation::Count {
                name,
                comparison,
                bound,
            } => write!(out, "expect {name} {comparison} {bound}"),
        }
    }
}

fn count(name: &str, found: &Findings) -> u64 {
    match name {
        "acknowledged" => found.records.acknowledged,
        "read-back" => found.records.read_back,
        "deleted" => found.records.deleted,
        "lost" => found.records.lost,
        _ => found.counters.get(name).copied().unwrap_or(0),
    }
}

impl Expectation {
    /// Describes the actual result if the run misses this expectation.
    fn miss(self, found: &Findings) -> Option<String> {
        let verdict = || {
            let rule = found.rule();
            rule.map_or("it holds".into(), |rule| format!("it fails {rule}"))
        };
        match self {
            Expectation::Holds => found.rule().is_some().then(verdict),
            Expectation::Fails(rule) => (found.rule() != Some(rule)).then(verdict),
            Expectation::Count {
                name,
                comparison,
                bound,
            } => {
                let count = count(name, found);
                let is_met = match comparison {
                    ">=" => count >= bound,
                    "<=" => count <= bound,
                    _ => count == bound,
                };
                (!is_met).then(|| format!("it is {count}"))
            }
        }
    }
}

/// Returns one line for each expectation that the run misses. Unless a failure is expected, every rule must hold.
///
/// A scenario with expectations also requires that each fault strikes as written. Otherwise the scenario could pass
/// without testing what it describes.
pub fn unmet(expected: &[Expectation], found: &Findings) -> Vec<String> {
    let is_verdict = |it: &Expectation| !matches!(it, Expectation::Count { .. });
    let implied = (!expected.iter().any(is_verdict)).then_some(&Expectation::Holds);
    let all = implied.into_iter().chain(expected);
    let mut unmet = Vec::from_iter(all.filter_map(|it| Some(format!("{it}: {}", it.miss(found)?))));
    if !expected.is_empty() {
        unmet.extend(found.not_as_planned.iter().cloned());
    }
    unmet
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_expectation_can_be_missed() {
        let bound = |comparison, bound| Expectation::Count {
            name: "repaired",
            comparison,
            bound,
        };
        let mut found = Findings::default();
        found.counters.insert("repaired", 2);
        let met = [bound(">=", 2), bound("<=", 2), bound("=", 2)];
        assert_eq!(unmet(&met, &found), [""; 0]);
        let missed = [bound(">=", 3), bound("<=", 1), bound("=", 1)];
        assert_eq!(unmet(&missed, &found).len(), 3);
        let fails = [Expectation::Fails("lost")];
        assert_eq!(unmet(&fails, &found), ["expect fails lost: it holds"]);
        found.violation = Some(("lost", String::new()));
        assert_eq!(unmet(&fails, &found), [""; 0]);
        assert_eq!(unmet(&met, &found), ["expect holds: it fails lost"]);
        found.not_as_planned.push("its cue never came".into());
        assert_eq!(unmet(&fails, &found), ["its cue never came"]);
    }
}
