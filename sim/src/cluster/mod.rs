//! Simulates whole clusters of real shards under faults: seed -> [`Plan`] -> [`run`] -> [`Findings`].
//!
//! - `scenario/`: a run's plan as data and as text, the generator of plans, and the shrinker
//! - `world/`: nodes, links and connections, and the phases of a run
//! - `faults/`: the injection of faults
//! - `clients/`, `history/`: the black-box checks, which see only what clients have sent and received
//! - `check/`: the white-box checks, which replay the committed logs and inspect the brokers
//! - `report/`: findings, floors, failure cards and timelines

mod check;
mod clients;
mod faults;
mod history;
pub mod planted;
mod report;
pub(crate) mod scenario;
#[cfg(test)]
mod tests;
mod world;

pub use history::ndjson::judge_history;
pub use report::findings::{Findings, TRACE_KINDS};
pub use report::floors::too_few;
pub use report::records::Records;
pub use report::timeline::{Explanation, explain};
pub use scenario::language::format_scenario;
pub use scenario::line::TextError;
pub use scenario::plan::Plan;
pub use scenario::shrink::{shrink_failure, shrink_while};
pub use world::Options;
pub use world::driver::{run, run_inside_madsim};
