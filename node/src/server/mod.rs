//! The running broker: it drives the sans-IO core with threads, sockets and timers.
//!
//! Start with `broker.rs`, which starts and stops the shards, and `shard_loop.rs`, which runs one of them.

pub mod acceptor;
pub mod admission;
pub mod awaited;
mod bootstrap;
pub mod broker;
pub mod cpu_pool;
pub mod descriptors;
pub mod error;
pub mod event;
mod exposure;
mod handshakes;
pub mod health;
pub mod journal_startup;
pub mod jwks_download;
pub mod jwt;
pub mod lifecycle;
pub mod logins;
pub mod memory;
pub mod options;
pub mod panics;
pub mod peers;
mod proxy;
pub mod reporter;
pub mod shard_loop;
pub mod signals;
pub mod sockets;
pub mod subject;
mod systemd;
pub mod tokens;
mod transport;
