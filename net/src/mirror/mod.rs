//! Copies committed records to a mirror topic, at their own offsets. This module is not part of the crate's API.
//!
//! A driver sends the requests of [`Copier::poll`], and reports their results. It also creates the topics, and copies
//! everything but records.
//!
//! - `batches.rs`: reads the source's batches, and clears their producers
//! - `comparison.rs`: compares the source with its copy
//! - `partition.rs`: the next step of one partition
//! - `copier.rs`, `calls.rs`: the leaders, and the requests that carry the steps of many partitions

mod batches;
mod calls;
mod comparison;
mod copier;
mod partition;
#[cfg(test)]
mod tests;

pub use batches::{Codecs, Unreadable};
pub use calls::{Channel, Lane, append_request, is_throttled};
pub use comparison::{Comparison, Difference, Side};
pub use copier::{Copier, Event, Limits, MirroredTopic, Stop};
pub use partition::{Progress, Totals, Trouble};
