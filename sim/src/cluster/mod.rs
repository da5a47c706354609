//! Whole clusters of real shards under faults: seed -> [`Plan`] -> [`run`] -> [`Findings`].
//!
//! - `plan.rs`, `shape.rs`, `shrink.rs`: a run as data, how a seed draws one, and how it is made small
//! - `world.rs`, `node.rs`, `links.rs`: what there is; `turns.rs`, `lives.rs`, `calls.rs`: how it works
//! - `faults.rs`: what goes wrong; `phases.rs`: what must come right again, and by when
//! - `monitor.rs`, `commits.rs`, `audit.rs`: the white box; `clients/`, `history.rs`: the black box
//! - `findings.rs`, `dump.rs`: what a run tells; `planted.rs`: the bugs that it must find

mod audit;
mod calls;
mod clients;
mod commits;
mod dump;
mod faults;
mod findings;
mod history;
mod links;
mod lives;
mod monitor;
mod node;
mod phases;
mod plan;
mod shape;
mod shrink;
mod turns;
mod world;

pub use findings::Findings;
pub use plan::Plan;
pub use shrink::shrink;
pub use world::{run, Options};

#[cfg(test)]
mod planted;
#[cfg(test)]
mod tests;
