//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The schema registry without its routes. Three rules shape it:
//!
//! 1. An id never names two schemas.
//! 2. The state (`state/`) is the replay of one topic. Replay parses no schema, so no new library can change history.
//! 3. Schemas and records are parsed in a child process (`process.rs`), because a crafted one can overflow a library's
//!    stack or take all memory. `job.rs` says what that process does, and `avro/`, `protobuf/` and `json_schema/` do it.
//!
//! Only `process.rs` does I/O.
#![allow(missing_docs, reason = "the crate offers no API")]

mod avro;
pub mod decoder;
pub mod error;
pub mod job;
mod json_schema;
mod json_text;
pub mod process;
mod protobuf;
pub mod schema;
pub mod state;
#[cfg(test)]
mod testing;
pub mod wire;
pub mod worker;
