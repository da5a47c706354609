//! Deterministic simulator of Seedlog.
//!
//! [`world::World`] is a value with its own event queue, clock, links and disk; [`run`] steps it,
//! inside madsim (which catches a stray clock, random draw or thread) or plainly, with the same hash.

#[cfg(not(madsim))]
compile_error!("build with --cfg madsim: a RUSTFLAGS variable replaces .cargo/config.toml");

pub mod campaign;
pub mod check;
mod choices;
pub mod cluster;
pub mod disk;
pub mod draws;
mod kernel;
pub mod load;
pub mod plan;
pub mod planted;
pub mod replicas;
pub mod report;
pub mod run;
pub mod scenario;
#[cfg(test)]
#[path = "../tests/seed_count.rs"]
mod seed_count;
pub mod shrink;
pub mod tasks;
pub mod trace;
pub mod world;
