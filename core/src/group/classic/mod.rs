//! Groups of the classic protocol: members join, the coordinator chooses a leader, and what that one assigns is
//! handed to all (Kafka's `ClassicGroup.java`, and the `classicGroup` methods of `GroupMetadataManager.java`).
//!
//! | from | when | to |
//! |---|---|---|
//! | Empty | a member joins | PreparingRebalance, for the initial delay at least |
//! | PreparingRebalance | all have joined, or the rebalance timeout is over | CompletingRebalance in a new generation; Empty if none is left |
//! | CompletingRebalance | the leader syncs | Stable |
//! | either of these two | a member comes, goes or changes, or does not sync in time | PreparingRebalance |
//!
//! All of it is soft state. A record is written when the group becomes stable or empty, and when a static member gets
//! another id; nobody is told an assignment before its record is committed. What members offer and are given is opaque.

mod members;
mod rebalance;
mod requests;

pub use members::{check_join, joined_with, synced_with, ClassicGroup, Phase};
