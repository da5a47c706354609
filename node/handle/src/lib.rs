//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The state that the threads of a running broker share, so that the shards and the HTTP servers need not know each
//! other. A [`Handle`] sends events to the shards. Its status feeds the health checks and the metrics.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod admission;
mod awaited;
pub mod brokers;
pub mod connections;
pub mod event;
mod handle;
pub mod metrics;
pub mod permit;
mod space;
pub mod status;

pub use handle::Handle;
