//! The producer of the HTTP API. It merges requests into batches, and resends a batch without writing it twice.
//!
//! The driver submits requests, carries out [`Producer::poll`]'s actions, and reports the result of each. The driver
//! also finds the partitions' leaders.
//!
//! There is no linger timer. Each client has at most one batch in flight to a partition, and its later records form the
//! next one. A batch never mixes clients, because the leader checks its sender's ACLs and quotas.
//!
//! The command line runs the same producer with a hidden `Session`.

mod in_flight;
mod partition;
mod producer;
mod requests;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use in_flight::{Session, produce_request};
#[doc(hidden)]
pub use partition::{BATCH_BYTES, size_bound};
pub use producer::{Action, Attempt, Producer, Submission, TIMEOUT_MS};
pub use requests::{Failure, Outcome, Ticket, Written};
