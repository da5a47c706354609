//! The consumer and the group member of the command line and the HTTP API. This module is not part of the crate's API.
//!
//! A driver sends the requests that [`Consumer`] builds, and reports their results. The driver also finds leaders and
//! coordinators, and decides how long it retries.

mod batches;
mod member;
mod positions;
mod requests;
mod share;
#[cfg(test)]
mod tests;

pub use batches::{ReadError, ReadLimits, append_time, batches, read_partition};
pub use member::{Member, Subscription, is_fenced};
pub use positions::Consumer;
pub use requests::*;
pub use share::{Outcomes, Unreadable, Worker, queues_request, read_acquired};
