//! The white box: the checkers that look into the brokers. Their rules fall into three classes.
//!
//! 1. Safety is always judged, by replaying ("folding") the committed logs. `monitor/` and `commits.rs` collect those
//!    logs from the replicas. `responses/` compares each response with them, and `restart/` and `audit.rs` the files.
//! 2. A retriable error or a timeout is allowed during faults. `clients/errors.rs` lists those errors.
//! 3. Availability is judged only while the cluster is sound, as `soundness.rs` defines that.
//!
//! `rules.rs` states every rule, and `report/excuses.rs` lists every exception.

pub mod audit;
pub mod availability;
pub mod balance;
pub mod commits;
mod configs;
pub mod contents;
pub mod decisions;
pub mod group_requests;
pub mod groups;
pub mod mirrors;
pub mod monitor;
pub mod promises;
pub mod queues;
pub mod responses;
pub mod restart;
pub mod retention;
pub mod rules;
pub mod security;
mod soundness;
pub mod table;
pub mod tiers;
pub mod transactions;
pub mod versions;
pub mod voters;
