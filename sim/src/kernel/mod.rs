//! Runs a broker on a simulated machine, as `node` does on a real one. Every run uses this module for each node.
//!
//! - `machine.rs`: a node's state and events; `host.rs`: the interface to the world; `queue.rs`: the event queue
//! - `process.rs`, `effects.rs`: starts, crashes, turns and their effects
//! - `clock.rs`: a machine's clocks; `tasks.rs`: shards as madsim's tasks; `trace/`: the hash of a run
//! - `link.rs`, `sockets.rs`, `logins.rs`: clients' connections
//! - `pending.rs`, `prompt.rs`, `rows.rs`, `rest.rs`, `files.rs`, `foreign.rs`, `paths.rs`: the checks of one node

pub mod clock;
mod effects;
pub mod files;
pub mod foreign;
mod host;
mod link;
mod logins;
mod machine;

pub mod paths;
mod pending;
mod process;
mod prompt;
pub mod queue;
mod remote;
mod rest;
mod rows;
mod sockets;
pub mod tasks;
pub mod trace;

use seedlog_core::limits::Limits;

pub use effects::count_fired;
pub use host::{Host, Parts, queue_input};
pub use link::Link;
pub use machine::{Event, LinkEvent, Machine};

pub use process::{Step, kill, panic_text, start, take, turn, waits_for_tasks};
pub use rest::unrest;
pub use rows::{MIRROR_PREFIX, wrong_entry};
pub use sockets::Sockets;

/// Limits with memory pools so small that a few clients exhaust them.
pub const SMALL_POOLS: Limits = Limits {
    request_max_bytes: 1 << 20,
    produce_bytes: 8 << 10,
    request_bytes: 1 << 10,
    parked_bytes: 2 << 10,
    frame_bytes: 8 << 10,
    fetch_bytes: 96 << 10,
    reply_bytes: 32 << 10,
    small_answer_bytes: 512,
    small_request_bytes: 512,
    jobs_per_shard: 2,
    pressed_pace_bytes: 32,
    unsent_per_connection: 24 << 10,
    stalled_reader_ms: 1_000,
    ..Limits::DEFAULT
};
