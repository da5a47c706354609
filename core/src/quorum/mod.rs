//! This broker as a member of a cluster: it elects a controller with the others, registers with it, and passes its
//! clients' requests on. While it is the controller, this room says what is to be decided next.
//!
//! The metadata log itself is a partition like any other, with the Majority rule (`partition/`, `replication/`).
//! Every broker is a voter, and the voters are fixed. A broker that is alone has no such room.
//!
//! - `election.rs` Raft's election, and brokers' sessions; `forwarding.rs` clients' requests; `member.rs` the door

mod election;
mod forwarding;
mod member;

pub(crate) use member::Member;
