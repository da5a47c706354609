//! Groups of the consumer protocol (KIP-848): the coordinator assigns, and each member is led to its target by its
//! own heartbeats, while the others read on.
//!
//! Three epochs say how far that is. The group's rises when members, their subscriptions or their topics change. The
//! target assignment has the epoch for which it was made. A member takes that epoch once it has given up what is not
//! its target, and is given a partition once nobody else has it. All of this is hard state; soft are only timers, and
//! what regular expressions match.
//!
//! The rules are those of Kafka's `GroupMetadataManager.java` and `CurrentAssignmentBuilder.java`.

mod assignor;
mod draft;
mod heartbeat;
mod migration;
mod re2;
mod topics;

pub use draft::{preferred_assignor, Draft};
pub use heartbeat::{check_heartbeat, Refusal};
pub use topics::Subscribed;
