//! The consumer group protocol (KIP-848): the coordinator computes the assignment, and each member converges on it
//! through its own heartbeats while the others keep consuming.
//!
//! The group epoch rises when members, subscriptions or topics change. The target assignment carries the group epoch
//! that it was computed for. A member takes that epoch once it has revoked the partitions outside its target, and
//! receives a partition once no other member owns it. All of this is hard state; only timers and the matches of regular
//! expressions are soft.
//!
//! The rules follow Kafka's `GroupMetadataManager.java` and `CurrentAssignmentBuilder.java`.

pub(super) mod assignor;
mod draft;
mod heartbeat;
mod migration;
mod re2;
mod topics;

pub use draft::{Draft, preferred_assignor};
pub use heartbeat::{Refusal, check_heartbeat, sorted_unique};
pub use topics::{Subscribed, compile as compile_pattern};
