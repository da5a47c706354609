//! The broker's log, and the escaping of user-supplied text in all output.
//!
//! To log an event, build a `Line` (`line.rs`) and call its `log`. `events.rs` words the core's events, and
//! `metadata.rs` words the difference between two metadata images.

pub mod admin;
pub mod audit;
pub mod audit_file;
pub mod closes;
pub mod escape;
pub mod events;
pub mod line;
pub mod metadata;
pub mod nonblocking;
pub mod quorum;
pub mod rate_limit;
mod transactions;
pub mod writer;
