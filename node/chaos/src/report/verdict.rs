//! The content of a report.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::findings::{Finding, Findings, Level, Seconds};
use crate::history::{History, Timeline};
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
    pub counts: Counts,
    /// Errors come first.
    pub findings: Vec<Finding>,
    /// How many findings of each kind there are, listed or not.
    pub kinds: BTreeMap<&'static str, usize>,
    pub unchecked: Vec<String>,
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
            counts: Counts {
                acknowledged: history.produces.acknowledged,
                fetched: history.fetches.records,
                refetched: history.fetches.refetched,
                commits: history.commits.count,
            },
            findings: found,
            kinds,
            unchecked,
            timeline: history.timeline,
        }
    }
}
