//! The broker's metrics.
//!
//! Each shard counts in plain fields of its own (`requests.rs`, `syncs.rs`), so shards share no cache line. A scrape
//! (`scrape.rs`) asks every shard for a report (`report.rs`), and adds the reports up. Nothing runs between scrapes.

pub mod cluster;
pub mod groups;
pub mod histogram;
pub mod lag_watch;
pub mod options;
pub mod page;
pub mod process;
mod queues;
pub mod registry;
pub mod report;
pub mod requests;
pub mod scrape;
pub mod security;
pub mod shard_queries;
pub mod syncs;
mod tiers;
pub mod transactions;
