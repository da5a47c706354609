//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! File I/O: the data directory, and the threads that execute the core's disk requests.
//!
//! Start with `executor.rs`, which routes each request to a thread, and `worker/`, which executes it.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod completions;
pub mod data_dir;
pub mod deletion;
pub mod executor;
pub mod handle;
pub mod huge_pages;
mod journal_zeroing;
pub mod last_run;
mod open_files;
mod pacing;
mod planted;
pub mod reads;
pub mod shard_config;
pub mod slow_disk;
pub mod syncs;
pub mod worker;
