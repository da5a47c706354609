//! Searches the seeds of a single broker for a planted bug. `core/src/planted/list.rs` lists the bugs.

use std::time::{Duration, Instant};

use seedlog_core::planted::{Bug, Finder, Knobs};

use super::campaign::cpu_seconds;
use super::plan::Plan;
use super::report::Report;
use super::run::{Mode, Run, Watch, on_a_thread};

/// A planted bug.
#[derive(Clone, Debug)]
pub struct Planted {
    /// Its number.
    pub name: String,
    /// The client histories alone must show it too.
    pub dotted: bool,
    /// What it does.
    pub what: &'static str,
    /// Its knob.
    pub knobs: Knobs,
}

impl From<Bug> for Planted {
    fn from(bug: Bug) -> Planted {
        Planted {
            name: bug.label(),
            dotted: bug.finders().contains(&Finder::SeedClients),
            what: bug.description(),
            knobs: Knobs::with(bug),
        }
    }
}

/// Every planted bug that the seeds of a single broker find.
pub fn all() -> Vec<Planted> {
    let bugs = Bug::ALL.iter().copied();
    let found = bugs.filter(|bug| bug.finders().contains(&Finder::Seeds));
    found.map(Planted::from).collect()
}

/// The planted bug with this name, label or number, whatever finds it.
pub fn by_name(name: &str) -> Option<Planted> {
    Bug::find(name).map(Planted::from)
}

/// What showed a bug.
#[derive(Clone, Debug, Default)]
pub struct Finding {
    /// The rule that broke, if one did.
    pub rule: Option<String>,
    /// Seeds run.
    pub seeds: u64,
    /// CPU time of this process, where the system tells it; else time.
    pub time: Duration,
    /// The seed that showed it.
    pub shown_by: Option<u64>,
    /// That seed holds with the bug off.
    pub clean: bool,
}

impl Finding {
    /// The bug was found, and it is the bug that was found.
    pub fn counts(&self) -> bool {
        self.rule.is_some() && self.clean
    }
}

/// A bug that so many seeds do not show is missed.
const SEEDS_MAX: u64 = 2_000;

/// Run the seeds from `first` on with the bug in, until a rule breaks or seeds or time are used up.
pub fn search(bug: &Planted, watch: Watch, first: u64, budget: Duration) -> Finding {
    let (started, cpu) = (Instant::now(), cpu_seconds());
    let used = || {
        let used = cpu.and_then(|before| Some(cpu_seconds()? - before));
        used.map_or_else(|| started.elapsed(), Duration::from_secs_f64)
    };
    let mut finding = Finding::default();
    while finding.rule.is_none() && finding.seeds < SEEDS_MAX && used() < budget {
        let seed = first + finding.seeds;
        let plan = Plan::of(seed);
        let run = Run {
            knobs: bug.knobs,
            watch,
            first_only: watch == Watch::All,
            ..Run::of(plan.clone())
        };
        let report = run.report();
        finding.seeds += 1;
        finding.rule = broken(&report, watch);
        if finding.rule.is_some() {
            finding.shown_by = Some(seed);
            let off = on_a_thread(plan, Knobs::default(), Mode::Madsim, watch);
            finding.clean = off.violations.is_empty() && !off.undecided;
        }
    }
    finding.time = used();
    finding
}

/// Rules over what clients sent, were told and read: what they could have noticed without a look into
/// the broker or its disk.
const OF_CLIENTS: [&str; 31] = [
    "acks-0",
    "answer-shape",
    "api-versions",
    "epoch-end",
    "hung-call",
    "leader-epoch",
    "low-watermark",
    "metadata",
    "producer-id",
    "topic-id",
    "unexpected-answer",
    "H1",
    "H2",
    "H4",
    "H5",
    "H6",
    "closed",
    "duplicate",
    "inconsistent-offsets",
    "admin",
    "lost-write",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "poll-skip",
    "retained-too-short",
    "storage-error",
    "unexpected-error",
    "unknown-without-fault",
    "unseen",
    "wire",
    "wrong-time",
];

/// The first broken rule; for client histories alone, the first of theirs. A rule that is on no list is
/// not one of theirs. That a run is not over within its bound, clients see: they are not served any more.
fn broken(report: &Report, watch: Watch) -> Option<String> {
    let mut rules = report.violations.iter().map(|(rule, _)| *rule);
    let found = match watch {
        Watch::All => rules.next(),
        Watch::ClientsOnly => rules.find(|rule| OF_CLIENTS.contains(rule)),
    };
    let over = || report.undecided.then_some("undecided");
    found.or_else(over).map(str::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_believed_only_what_they_could_see() {
        let report = |rules: &[&'static str]| Report {
            violations: rules.iter().map(|rule| (*rule, String::new())).collect(),
            ..Report::default()
        };
        let inside = report(&["halt", "P2", "P7", "power-cut", "invariant", "a new rule"]);
        assert_eq!(broken(&inside, Watch::ClientsOnly), None);
        assert_eq!(broken(&inside, Watch::All).as_deref(), Some("halt"));
        let both = report(&["halt", "H1"]);
        assert_eq!(broken(&both, Watch::ClientsOnly).as_deref(), Some("H1"));
        let mut never = inside;
        never.undecided = true;
        let found = broken(&never, Watch::ClientsOnly);
        assert_eq!(found.as_deref(), Some("undecided"));
    }
}
