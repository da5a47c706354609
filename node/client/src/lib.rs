//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! A blocking Kafka client, used by the command line.
//!
//! `connection.rs` talks to one broker, and `routing.rs` sends each request to the broker that can serve it.
//! `security.rs` says how connections encrypt and log in. `producer.rs` drives the sans-IO producer. `topics.rs`,
//! `records.rs`, `groups.rs`, `queues.rs`, `transactions.rs`, `cluster.rs` and `access.rs` wrap the requests of commands.
//! Errors are typed (`error.rs`), and carry no exit codes and no advice: the command line adds those. The console has
//! its own transport, and shares the functions that build a request or read a response. It also shares
//! `filter/`, `position.rs`, `progress.rs`, `hanging.rs` and `trouble.rs`, so that both take the same expressions, and
//! give the same counts, verdicts and words.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod access;
pub mod archives;
pub mod clock;
pub mod cluster;
pub mod connection;
pub mod error;
pub mod filter;
pub mod groups;
pub mod hanging;
pub mod http;
pub mod mirrors;
pub mod outage;
pub mod partitioner;
pub mod position;
pub mod producer;
pub mod progress;
pub mod queues;
pub mod reassign;
pub mod records;
pub mod resend;
pub mod routing;
pub mod security;
mod stream;
pub mod time;
pub mod topics;
pub mod transactions;
pub mod trouble;
