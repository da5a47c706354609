//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The broker's two HTTP servers: the metrics port (`metrics.rs`), and the HTTP API with its console.
//!
//! The API is a Kafka client inside the broker, on one thread. `server.rs` serves the connections, `path.rs` parses a
//! request's path, and `routes.rs` admits the request and calls its handler. Handlers make Kafka requests under the
//! client's identity (`client.rs`), which a shard runs or passes to another broker. So the core decides every right,
//! quota and acknowledgement.
#![allow(missing_docs, reason = "the crate offers no API")]

mod admin;
mod batches;
mod body;
mod client;
mod console;
mod consumers;
mod error;
mod format;
mod guard;
mod http_request;
mod json;
mod login;
mod login_tokens;
mod memory;
pub mod metrics;
mod offset_check;
mod page;
mod path;
mod produce;
mod queues;
mod reader;
mod records;
mod registry;
mod reply;
mod routes;
mod scalars;
mod search;
pub mod server;
mod shown;
mod socket;
mod tail;
mod topics;
mod workers;
