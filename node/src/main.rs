//! The `seedlog` binary: the broker and its command line.
//!
//! `server`, `disk` and `http` drive the sans-IO core with real sockets, files and threads. `cli` parses the arguments,
//! and uses `client` to talk to a broker and `offline` to read a data directory.

#[cfg(not(target_os = "linux"))]
compile_error!(
    "Seedlog runs on Linux only. On macOS and Windows use Docker: `docker build -t seedlog .`, then `docker run -p 9092:9092 seedlog`"
);

mod cli;
mod client;
mod config;
mod disk;
mod http;
mod logging;
mod metrics;
mod offline;
mod random;
mod server;

use std::process::ExitCode;

fn main() -> ExitCode {
    server::memory::share_one_arena();
    cli::run()
}
