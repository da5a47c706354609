//! Deterministic simulator of Seedlog.
//!
//! [`cluster`] runs real brokers against simulated disks, networks, clocks and clients, and judges what they do.

#[cfg(not(madsim))]
compile_error!("build with --cfg madsim: a RUSTFLAGS variable replaces .cargo/config.toml");

mod choices;
pub mod cluster;
pub mod disk;
pub mod draws;
mod kernel;
#[allow(clippy::match_bool, reason = "the module is frozen")]
mod legacy;
pub mod replicas;
pub mod scenario;
#[cfg(test)]
#[path = "../tests/seed_count.rs"]
mod seed_count;
mod wire;

#[doc(hidden)]
pub use legacy::{campaign, check, load, plan, planted, report, run, shrink, tasks, trace, world};
