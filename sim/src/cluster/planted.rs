//! Searches the seeds of clusters for a planted bug. `core/src/planted/list.rs` lists the bugs.

use seedlog_core::planted::{Bug, Finder};

use super::scenario::plan::Plan;
use super::world::driver::run;
use super::world::Options;

/// A bug that so many seeds do not show is missed.
const SEEDS_MAX: u64 = 2_000;

/// The options that plant each bug that the seeds of clusters find.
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
        .collect()
}

/// The seeds that are searched for this bug, in their order.
pub fn seeds(bug: u16) -> Vec<u64> {
    let mut bugs = Bug::ALL.iter().filter(|it| it.number() == bug);
    match bugs.any(|it| it.finders().contains(&Finder::TransactionSeeds)) {
        true => (0..)
            .filter(|it| Plan::of_seed(*it).has_transactions())
            .take(SEEDS_MAX as usize)
            .collect(),
        false => (0..SEEDS_MAX).collect(),
    }
}

/// The plan of the first seed that breaks a rule with this bug and none without it, and that rule.
pub fn search(options: Options) -> Option<(Plan, &'static str)> {
    seeds(options.bug)
        .into_iter()
        .map(Plan::of_seed)
        .find_map(|plan| {
            let rule = run(&plan, options).rule()?;
            run(&plan, Options::default())
                .rule()
                .is_none()
                .then_some((plan, rule))
        })
}

/// Whether a planted bug has this number.
pub fn is_known(bug: u16) -> bool {
    Bug::ALL.iter().any(|it| it.number() == bug)
}
