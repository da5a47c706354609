//! The commands that run a broker (`dev` and `start`) or prepare its data directory (`format`).
//!
//! They turn flags into the server's `Options`. `flags.rs` has the flags that `dev` and `start` share, and
//! `process.rs` sets up the log, prints the banner and chooses the exit code.

pub mod dev;
mod dev_certificates;
mod dev_files;
mod dev_secure;
pub mod flags;
pub mod format;
pub mod process;
mod security;
pub mod start;
