//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The lowest layer of the node: its configuration, its log, and its use of the system, memory, randomness and TLS.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod config;
pub mod http_client;
pub mod logging;
pub mod memory;
pub mod os;
pub mod random;
pub mod security;
pub mod stream;
pub mod tls;
pub mod transport;
