//! This node as a member of a cluster: it elects a controller with the other voters or observes them, registers with
//! the controller, and passes its clients' requests on. While it is the controller, this room says what is to be decided.
//!
//! The metadata log itself is a partition like any other, with the Majority rule (`partition/`, `replication/`).
//! A broker that is alone has no such room.
//!
//! - On every node: `member.rs` the door; `election.rs` Raft's election, and brokers' sessions; `lease.rs` how long
//!   shards may serve reads; `forwarding.rs` clients' requests
//! - On the controller: `controlling.rs` what comes next; `view.rs` what it knows of nodes; `voters.rs` changes of the
//!   voters; `admin.rs` operators' other requests about nodes

mod admin;
mod controlling;
mod election;
#[cfg(test)]
mod exploration;
mod forwarding;
pub(crate) mod lease;
mod member;
mod view;
mod voters;

pub(crate) use member::Member;
