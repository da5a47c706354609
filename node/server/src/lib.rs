//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The running broker: it drives the sans-IO core with threads, sockets and timers.
//!
//! Start with `broker.rs`, which starts and stops the shards, and `shard_loop.rs`, which runs one of them.
#![allow(missing_docs, reason = "the crate offers no API")]

mod acceptor;
mod bootstrap;
pub mod broker;
mod budgets;
mod cluster_configs;
mod cpu_pool;
mod dead_letters;
pub mod descriptors;
pub mod error;
mod exposure;
mod handshakes;
mod journal_startup;
pub mod jwks_download;
mod lifecycle;
mod logins;
pub mod options;
pub mod panics;
pub mod peers;
mod proxy;
mod remote;
mod reporter;
mod shard_loop;
mod shutdown;
pub mod signals;
mod sockets;
mod systemd;
pub mod tokens;
