//! This node's membership in a cluster. It elects a controller with the other voters or observes them, registers with
//! the controller, and forwards its clients' admin requests. On the active controller, it also chooses what is decided
//! next.
//!
//! The metadata log itself is an ordinary partition with the majority commit rule (`partition/`, `replication/`). A
//! single broker is a cluster with one voter. Start at `member.rs`.

mod admin;
mod balancing;
mod controlling;
mod election;
#[cfg(test)]
mod exploration;
mod forwarding;
pub(crate) mod lease;
mod lineage;
mod member;
mod tier_commits;
mod view;
mod voters;

pub(crate) use election::SESSION_MS;
pub(crate) use member::Member;
