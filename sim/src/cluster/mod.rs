//! Whole clusters of real shards under faults: seed -> [`Plan`] -> [`run`] -> [`Findings`].
//!
//! - `plan.rs`, `workload.rs`, `expect.rs`: a run as data; `language/`: as text
//! - `shape.rs`, `shrink.rs`: how a seed draws a plan, and how a failing plan is made small
//! - `world.rs`, `node.rs`, `links.rs`: what there is; `turns.rs`, `lives.rs`, `connections.rs`, `calls.rs`: how it works
//! - `host.rs`: what `kernel/` needs to run its brokers; `driver.rs`: who steps it
//! - `faults.rs`, `ordeals.rs`: what goes wrong; `phases.rs`: what must come right again, and by when
//! - `wounds.rs`, `atlas.rs`, `damage.rs`, `journals.rs`: damaged disks, and their repair; `hostile.rs`: peers that lie
//! - `monitor.rs`, `commits.rs`, `voters.rs`, `decisions.rs`, `coordinators.rs`, `promises.rs`, `audit.rs`: the white box
//! - `clients/`, `history.rs`, `numbered.rs`, `groups.rs`, `ndjson.rs`: the black box; `troubles.rs`, `excuses.rs`: what explains an error
//! - `tenancy.rs`, `secured.rs`, `security/`: users, ACLs and quotas, and their judge
//! - `outcomes.rs`, `transactions/`: the black and the white box of transactions; `held.rs`: their late requests
//! - `proxy.rs`: the HTTP API's producer, which `clients/http/` drives and `history/http.rs` judges
//! - `findings.rs`, `rules.rs`, `floors.rs`, `dump.rs`, `facts.rs`, `timeline/`: what a run tells; `planted.rs`: the bugs that it must find

mod atlas;
mod audit;
mod balance;
mod calls;
mod clients;
mod commits;
mod connections;
mod coordinators;
mod damage;
mod decisions;
mod driver;
mod dump;
mod excuses;
mod expect;
mod facts;
mod faults;
mod findings;
mod floors;
mod groups;
mod held;
mod history;
mod host;
mod journals;
mod language;
mod links;
mod lives;
mod monitor;
mod ndjson;
mod node;
mod numbered;
mod ordeals;
mod outcomes;
mod phases;
mod plan;
pub mod planted;
mod promises;
mod proxy;
mod rules;
mod secured;
mod security;
mod shape;
mod shrink;
#[cfg(test)]
mod stories;
mod tenancy;
mod timeline;
mod transactions;
mod troubles;
mod turns;
mod voters;
mod workload;
mod world;
mod wounds;

pub use driver::{run, run_inside_madsim};
pub use findings::{Findings, TRACE_KINDS};
pub use floors::too_few;
pub use language::format_scenario;
pub use ndjson::judge_history;
pub use plan::Plan;
pub use shrink::{shrink_failure, shrink_while};
pub use timeline::{explain, Explanation};
pub use world::Options;

#[cfg(test)]
mod hostile;
#[cfg(test)]
mod rejections;
#[cfg(test)]
mod tests;
