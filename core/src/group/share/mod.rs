//! The coordinator's part of share groups (KIP-932): their members, and the stored value of each queue.
//!
//! Members revoke nothing, so assignments are soft state. The leader of a partition decides about its queue (`share/`),
//! and the coordinator only stores it, by compare-and-swap. A reset is therefore one batch beside the check that the group
//! is empty.

mod assignment;
mod members;
mod queues;
mod record;
mod state;

pub use assignment::Assignment;
pub use members::{Members, check_heartbeat};
pub use record::{ShareChange, ShareRecord};
pub use state::ShareGroup;
