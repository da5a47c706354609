//! Whole clusters of real shards under faults: seed -> [`Plan`] -> [`run`] -> [`Findings`].
//!
//! - `plan.rs`, `text.rs`, `shape.rs`, `shrink.rs`: a run as data and as text, how a seed draws one, and how it is made small
//! - `world.rs`, `node.rs`, `links.rs`: what there is; `turns.rs`, `lives.rs`, `calls.rs`: how it works
//! - `faults.rs`, `ordeals.rs`: what goes wrong; `phases.rs`: what must come right again, and by when
//! - `wounds.rs`, `atlas.rs`, `damage.rs`: damaged disks, and their repair; `hostile.rs`: peers that lie
//! - `monitor.rs`, `commits.rs`, `voters.rs`, `audit.rs`: the white box; `clients/`, `history.rs`, `ndjson.rs`: the black box
//! - `findings.rs`, `floors.rs`, `dump.rs`: what a run tells; `planted.rs`: the bugs that it must find

mod atlas;
mod audit;
mod calls;
mod clients;
mod commits;
mod damage;
mod dump;
mod faults;
mod findings;
mod floors;
mod history;
mod links;
mod lives;
mod monitor;
mod ndjson;
mod node;
mod ordeals;
mod phases;
mod plan;
pub mod planted;
mod shape;
mod shrink;
#[cfg(test)]
mod stories;
mod text;
mod turns;
mod voters;
mod world;
mod wounds;

pub use findings::{Findings, TRACE_KINDS};
pub use floors::too_few;
pub use ndjson::judge_history;
pub use plan::Plan;
pub use shrink::shrink_failure;
pub use world::{run, run_inside_madsim, Options};

#[cfg(test)]
mod hostile;
#[cfg(test)]
mod rejections;
#[cfg(test)]
mod tests;
