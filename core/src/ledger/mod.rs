//! Ledgers: state machines whose state is the fold of a partition's log. Metadata is one, and groups are
//! another. A [`Ledger`] says what records mean and what to answer; [`Ledgers`] loads it wherever this broker leads,
//! and holds every answer back until what it rests on is committed.
//!
//! It never appends and never changes a role: it proposes batches, and is told what became of them. The rules are
//! design.md section 2; Kafka's `CoordinatorRuntime` has the same states. A whole ledger in one file is
//! `sim/src/replicas/counters.rs`.
//!
//! Departure from the design: a decision changes soft state before its batch is appended. A rebalance is all soft
//! state, and the size of its record is known only once it is decided. So a batch waits for room, and where none will
//! come the ledger is told, and makes that part of its soft state anew.

mod clock;
mod following;
mod leading;
mod loading;
mod rules;
mod runtime;

pub(crate) use clock::LOOK_MS;
pub(crate) use following::Following;
pub use leading::Proposal;
pub use rules::{Context, Decision, Ledger, Reads, Ticket};
pub use runtime::{Event, Ledgers};
