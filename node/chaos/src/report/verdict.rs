//! The content of a report.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::findings::{Finding, Findings, Level, Seconds};
use crate::history::{History, Moment, Timeline};
use crate::kind::Kind;

/// The most findings of one kind that a report lists.
const FINDINGS_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub struct Report {
    pub passed: bool,
    /// Whether a signal has ended the run early. It has not passed then.
    pub interrupted: bool,
    pub seed: Option<u64>,
    pub seconds: Seconds,
    /// How many faults of each name have struck.
    pub faults: BTreeMap<&'static str, u64>,
    /// How many of those have struck the application.
    pub app_faults: BTreeMap<&'static str, u64>,
    /// How often faults have met each of the application's dangerous moments.
    pub moments: BTreeMap<Moment, u32>,
    pub counts: Counts,
    /// Errors come first.
    pub findings: Vec<Finding>,
    /// How many findings of each kind there are, listed or not.
    pub kinds: BTreeMap<&'static str, usize>,
    pub unchecked: Vec<String>,
    /// Whether the command has ended the run itself.
    #[serde(skip)]
    pub is_of_job: bool,
    #[serde(skip)]
    pub timeline: Timeline,
}

/// What has passed the relays. The first three count records.
#[derive(Debug, Serialize)]
pub struct Counts {
    pub acknowledged: u64,
    pub fetched: u64,
    pub refetched: u64,
    pub commits: u64,
}

impl Report {
    pub fn new(
        seed: Option<u64>,
        findings: Findings,
        allowed: &BTreeSet<Kind>,
        history: History,
    ) -> Report {
        let Findings {
            mut found,
            unchecked,
        } = findings;
        found
            .iter_mut()
            .filter(|it| allowed.contains(&it.kind))
            .for_each(|it| it.level = Level::Allowed);
        found.sort_by_key(|it| (it.level, it.kind, it.at));
        let mut kinds = BTreeMap::new();
        found.retain(|it| {
            let count = kinds.entry(it.kind.name()).or_default();
            *count += 1;
            *count <= FINDINGS_MAX
        });
        Report {
            passed: found.iter().all(|it| it.level != Level::Error),
            interrupted: false,
            seed,
            seconds: Seconds(history.timeline.now()),
            faults: history.timeline.counts.clone(),
            app_faults: history.timeline.app_counts.clone(),
            moments: history.moments().into_iter().collect(),
            counts: Counts {
                acknowledged: history.produces.acknowledged,
                fetched: history.fetches.records,
                refetched: history.fetches.refetched,
                commits: history.commits.count,
            },
            findings: found,
            kinds,
            unchecked,
            is_of_job: false,
            timeline: history.timeline,
        }
    }

    /// Adds an error that has come after the verdict. No story can allow it.
    pub fn add(&mut self, finding: Finding) {
        *self.kinds.entry(finding.kind.name()).or_default() += 1;
        self.findings.insert(0, finding);
        self.passed = false;
    }

    /// The dangerous moments that no fault has met.
    pub fn untried(&self) -> Vec<&'static str> {
        let untried = self.moments.iter().filter(|it| *it.1 == 0);
        untried.map(|it| it.0.name()).collect()
    }
}
