//! The white box. Its rules fall into three classes.
//!
//! 1. Safety is always judged, by the fold of the committed logs. `monitor/` and `commits.rs` learn those logs from the
//!    replicas. `responses/` holds each response to them, and `restart/` and `audit.rs` hold the files to them.
//! 2. A retriable error or a timeout is lawful while faults strike. `clients/errors.rs` lists those errors.
//! 3. Availability is judged only while the cluster is sound, as `soundness.rs` defines that.
//!
//! `rules.rs` states every rule, and `report/excuses.rs` lists every exception.

pub mod audit;
pub mod availability;
pub mod balance;
pub mod commits;
pub mod contents;
pub mod decisions;
mod flush;
pub mod groups;
pub mod monitor;
pub mod promises;
pub mod responses;
pub mod restart;
mod retention;
pub mod rules;
pub mod security;
mod soundness;
pub mod table;
pub mod transactions;
pub mod versions;
pub mod voters;
