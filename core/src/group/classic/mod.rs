//! The classic group protocol: members join, the coordinator picks a leader, and the leader's assignment goes to all
//! members (Kafka's `ClassicGroup.java`).
//!
//! | from | when | to |
//! |---|---|---|
//! | Empty | a member joins | PreparingRebalance, for at least the initial delay |
//! | PreparingRebalance | all members have joined, or the rebalance times out | CompletingRebalance |
//! | PreparingRebalance | the same, and no member is left | Empty |
//! | CompletingRebalance | the leader syncs | Stable |
//! | CompletingRebalance, Stable | a member joins, leaves, changes or fails to sync | PreparingRebalance |
//!
//! All of this is soft state. The coordinator writes a record when the group becomes stable or empty, and when a static
//! member gets a new id. No member receives an assignment before its record is committed. Subscriptions and assignments
//! are opaque bytes here.

mod members;
mod rebalance;
mod requests;

pub use members::{ClassicGroup, Phase, check_join, check_protocol, join_error, sync_error};
