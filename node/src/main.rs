//! `seedlog`: the broker and its command line.

mod acceptor;
mod alter;
mod blocking;
mod broker;
mod check;
mod chosen;
mod cli;
mod commands;
mod consume;
mod disk;
mod event;
mod executor;
mod folder;
mod group;
mod inspect;
mod limits;
mod metrics;
mod notes;
mod open_files;
mod operator;
mod panics;
mod place;
mod produce;
mod record_text;
mod shard_loop;
mod signals;
mod sockets;
mod space;
mod syncs;
mod throttle;
mod work;

use std::process::ExitCode;

/// Buffers of megabytes come and go: with glibc's allocator a consumer costs the broker twice the CPU time (page
/// faults), and memory after a load is twice as large (node/BENCHMARKS.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
