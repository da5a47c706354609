//! Seedlog's core: every decision that can lose or reorder a record, as deterministic state machines that do no I/O
//! and read no clock.
//!
//! A [`shard::Shard`] is the part of a broker that one thread runs. A driver passes it [`contract::Input`]s, ends
//! each turn with [`shard::Shard::settle`], and carries out the [`contract::Effects`]. `seedlog-node` is the driver
//! for real sockets and disks, and `seedlog-sim` for simulated ones.
//!
//! `docs/architecture.md` has the durability and replication rules, and `docs/code-map.md` a code map and a glossary.
//!
//! # Features
//!
//! - `work`: the compression codecs, which a driver needs to run CPU jobs.
//! - `planted`: the sites of [planted bugs](planted). A broker for production leaves it off.

// Unit tests share files with `tests/driver`, which name this crate.
#[cfg(test)]
extern crate self as seedlog_core;

// First, so that every module has its macro.
#[macro_use]
pub mod planted;

mod access;
pub mod api;
mod authorizer;
pub mod balance;
pub mod batch;
mod broker;
pub mod codec;
pub mod config;
pub mod contract;
mod datagrams;
#[doc(hidden)]
pub mod decoders;
mod dense;
pub mod disk;
pub mod error_code;
pub mod format;
mod gateway;
pub mod group;
pub mod ids;
pub mod image;
pub mod ledger;
mod legacy;
pub mod limits;
pub mod log;
pub mod metadata;
pub mod partition;
pub mod pools;
pub mod principal;
mod quorum;
mod replication;
mod requests;
pub mod sasl;
#[cfg(test)]
mod search;
pub mod secret;
pub mod seed;
pub mod shard;
mod share;
pub mod storage;
mod tier;
pub mod time;
mod timers;
pub mod transaction;
pub mod turn;
pub mod work;
