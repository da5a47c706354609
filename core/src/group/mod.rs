//! Groups of consumers and their committed offsets: the second ledger, on the partitions of `__consumer_offsets`.
//!
//! It never appends and never knows a connection. `ledger/` loads it wherever this broker leads such a partition, and
//! holds each answer back until what it rests on is committed. The rules are those of Kafka 4.3's group coordinator;
//! each file names its own, and says where it differs.
//!
//! - `record.rs` folds to `state.rs`; `assignment.rs` sets of partitions; `embedded.rs` what consumers put into bytes
//! - `coordinator.rs` the ledger; `step.rs` one decision; `deadlines.rs` timers; `standing.rs` which protocol answers
//! - `classic/` and `consumer/` the two protocols; `offsets.rs` commits and expiry; `describe.rs` for administrators
//! - `routing.rs` what a gateway needs to know

mod assignment;
mod classic;
mod consumer;
mod coordinator;
mod deadlines;
mod describe;
pub mod embedded;
mod live;
mod offsets;
mod record;
mod routing;
mod state;
mod step;

pub(crate) use coordinator::{Command, GroupCoordinator};
pub use record::{Change, Record};
pub use routing::partition_of;
pub(crate) use routing::{join, refusal, split};
pub use state::Groups;
