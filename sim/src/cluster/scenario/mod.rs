//! What decides a run.
//!
//! - `plan.rs`, `workload.rs`, `expect.rs`: a run as data; `language/`, `line.rs`: as text
//! - `shape/`: the plan of a seed
//! - `shrink.rs`, `shrinker/`: a failing plan made small

pub mod expect;
pub mod language;
pub mod line;
pub mod plan;
pub mod shape;
pub mod shrink;
pub mod shrinker;
pub mod workload;
