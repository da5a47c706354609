//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The lowest layer of the node: its configuration, its log, and its use of memory, randomness and TLS.
#![allow(missing_docs, reason = "the crate offers no API")]

#[cfg(not(target_os = "linux"))]
compile_error!(
    "Seedlog runs on Linux only. On macOS and Windows use Docker: `docker build -t seedlog .`, then `docker run -p 9092:9092 seedlog`"
);

pub mod config;
pub mod logging;
pub mod memory;
pub mod random;
pub mod security;
pub mod stream;
pub mod tls;
pub mod transport;
