//! Tests the wire protocol against a running core, with hand-written request bytes, and reads every byte of the
//! responses.
//!
//! The expected responses are those of Apache Kafka 4.3, unless a comment gives a reason to differ.
//! `core/tests/produce.rs` repeats the batch cases for every compression.

mod admin;
mod batches;
pub mod broker;
mod calls;
mod doubles;
#[path = "../../core/tests/driver/mod.rs"]
mod driver;
mod fetching;
mod frames;
mod greetings;
mod internal;
mod nulls;
mod odd_requests;
mod offsets;
mod operations;
mod producing;
mod records;
mod retaining;
mod topics;
