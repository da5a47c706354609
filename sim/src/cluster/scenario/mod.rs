//! Plans, which determine a cluster's run completely.
//!
//! - `plan.rs`, `workload.rs`, `expect.rs`: a plan as data; `language/`, `line.rs`: a plan as text
//! - `shape/`: generates the plan of a seed
//! - `shrink.rs`, `shrinker/`: reduce a failing plan to a small one

pub mod expect;
pub mod language;
pub mod line;
pub mod plan;
pub mod shape;
pub mod shrink;
pub mod shrinker;
pub mod workload;
