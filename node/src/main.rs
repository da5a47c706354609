//! `seedlog`: the broker and its command line.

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
mod offline;
mod server;

use std::process::ExitCode;

fn main() -> ExitCode {
    server::memory::share_one_arena();
    cli::run()
}
