//! Cases of the field, bytes in and bytes out: requests written by hand go through the codec into a
//! running core, and the bytes of its answers are read to the last one. What they must say is what
//! Apache Kafka 4.3 answered to the same bytes, or what is better where it stands beside it; the
//! numbers are those of the field's report. `core/tests/produce.rs` has the same at the core's level
//! for every compression.

mod admin;
mod batches;
pub mod broker;
mod calls;
#[path = "../../core/tests/memory_broker/disk.rs"]
mod disk;
mod doubles;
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
#[path = "../../core/tests/memory_broker/turns.rs"]
mod turns;
