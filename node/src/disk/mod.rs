//! File I/O: the data directory, and the threads that execute the core's disk requests.
//!
//! Start with `executor.rs`, which routes each request to a thread, and `worker/`, which executes it.

pub mod data_dir;
pub mod executor;
pub mod handle;
pub mod huge_pages;
pub mod journal_zeroing;
pub mod last_run;
pub mod open_files;
pub mod pacing;
pub mod planted;
pub mod read_ahead;
pub mod reads;
pub mod slow_disk;
pub mod space;
pub mod syncs;
pub mod worker;
