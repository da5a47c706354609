//! The group coordinator: consumer groups and their committed offsets, as a ledger on `__consumer_offsets`.
//!
//! The coordinator never appends and knows no connection. `ledger/` loads it for each partition that this broker leads,
//! and holds every response until the records behind it are committed. The rules are Kafka 4.3's, and each file says
//! where it differs. Start at `coordinator.rs`; `classic/` and `consumer/` hold the two protocols of consumer groups,
//! and `share/` the share groups.

mod assignment;
mod classic;
mod consumer;
mod coordinator;
mod deadlines;
mod describe;
pub mod embedded;
mod entry;
mod offsets;
mod pending;
mod record;
mod routing;
mod share;
mod state;
mod step;
mod view;

pub(crate) use consumer::compile_pattern;
pub(crate) use coordinator::{Command, GroupCoordinator, Reply};
pub use record::{Change, Record};
pub(crate) use routing::offset_fetch_error;
pub use routing::partition_of;
pub(crate) use routing::{coordinator_of, join, refusal, split};
pub use share::ShareRecord;
pub(crate) use share::check_heartbeat as check_share_heartbeat;
pub use state::Groups;
