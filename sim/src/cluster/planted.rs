//! Searches cluster seeds for one that finds a planted bug. `core/src/planted/list.rs` lists the bugs.

use seedlog_core::planted::{Bug, Finder};

use super::scenario::plan::Plan;
use super::world::Options;
use super::world::driver::run;

/// The number of seeds after which a bug counts as missed.
const SEEDS_MAX: usize = 2_000;
/// Entries of the form `BUG:SEED`. A seed that has found a bug is likely to find it again, so it is tried first.
const LAST_FOUND: &str = include_str!("last_found.txt");

/// Returns the seeds that `last_found.txt` lists for this bug.
#[doc(hidden)]
pub fn last_found(bug: u16) -> impl Iterator<Item = u64> {
    let words = LAST_FOUND.split_whitespace();
    words.filter_map(move |it| it.strip_prefix(&format!("{bug}:"))?.parse().ok())
}

/// Returns the options that plant each bug which cluster seeds must find.
pub fn all() -> Vec<Options> {
    let found_by = |finder, clients_only| {
        let bugs = Bug::ALL.iter();
        let found = bugs.filter(move |bug| bug.finders().contains(&finder));
        found.map(move |bug| Options {
            bug: bug.number(),
            clients_only,
            trace: false,
        })
    };
    found_by(Finder::ClusterSeeds, false)
        .chain(found_by(Finder::ClusterClients, true))
        .chain(found_by(Finder::TransactionSeeds, false))
        .chain(found_by(Finder::QueueSeeds, false))
        .chain(found_by(Finder::TieringSeeds, false))
        .chain(found_by(Finder::MirrorSeeds, false))
        .collect()
}

/// Returns the seeds to try for this bug, in order.
pub fn seeds(bug: u16) -> Vec<u64> {
    let known = Bug::ALL.iter().find(|it| it.number() == bug);
    let finders = known.map_or(&[][..], |it| it.finders());
    let fits = |seed: &u64| {
        let features = [
            (Finder::TransactionSeeds, "transactions"),
            (Finder::QueueSeeds, "queues"),
            (Finder::TieringSeeds, "tiering"),
            (Finder::MirrorSeeds, "mirror"),
        ];
        let mut needed = features
            .iter()
            .filter(|(finder, _)| finders.contains(finder));
        needed.all(|(_, name)| Plan::of_seed(*seed).has_feature(name))
    };
    let mut seeds = Vec::from_iter((0..).filter(fits).take(SEEDS_MAX));
    // A single broker meets its local faults more often, so two in three of the first seeds have a single broker.
    if finders.contains(&Finder::Seeds) {
        let is_single = |seed| Plan::of_seed(seed).brokers == 1;
        seeds.sort_by_cached_key(|&seed| if is_single(seed) { seed } else { 8 * seed });
    }
    let first = Vec::from_iter(last_found(bug));
    seeds.sort_by_key(|it| !first.contains(it));
    seeds
}

/// Returns the plan of the first seed that breaks a rule with this bug and none without it, and the broken rule.
pub fn search(options: Options) -> Option<(Plan, &'static str)> {
    seeds(options.bug).into_iter().find_map(|seed| {
        let plan = Plan::of_seed(seed);
        let rule = run(&plan, options).rule()?;
        let holds_without_bug = run(&plan, Options::default()).rule().is_none();
        holds_without_bug.then_some((plan, rule))
    })
}

/// Whether a planted bug has this number.
pub fn is_known(bug: u16) -> bool {
    Bug::ALL.iter().any(|it| it.number() == bug)
}
