//! `seedlog`: the broker and its command line.

#[cfg(not(target_os = "linux"))]
compile_error!(
    "Seedlog runs on Linux only. On macOS and Windows use Docker: `docker build -t seedlog .`, then `docker run -p 9092:9092 seedlog`"
);

mod acceptor;
mod alter;
mod arguments;
mod bench;
mod blocking;
mod broker;
mod check;
mod chosen;
mod cli;
mod close_name;
mod cluster;
mod cluster_id;
mod cluster_key;
mod commands;
mod consume;
mod disk;
mod encoding;
mod escape;
mod event;
mod executor;
mod folder;
mod format2;
mod group;
mod handle;
mod huge_pages;
mod inspect;
mod limits;
mod listeners;
mod memory;
mod metrics;
mod migration;
mod notes;
mod open_files;
mod operate;
mod operator;
mod outlet;
mod output;
mod pace;
mod panics;
mod peers;
mod place;
mod planted;
mod produce;
mod read_ahead;
mod reads;
mod record_json;
mod record_text;
mod rings;
mod routing;
mod shard_loop;
mod signals;
mod sockets;
mod space;
mod syncs;
mod throttle;
mod topic;
mod units;
mod unwritten;
mod work;

use std::process::ExitCode;

fn main() -> ExitCode {
    memory::share_one_arena();
    cli::run()
}
