//! Ledgers: state machines whose state is the fold of a partition's log. Metadata is one; groups and transactions
//! will be. A [`Ledger`] says what records mean and what to answer; [`Ledgers`] loads it wherever this broker leads,
//! and holds every answer back until what it rests on is committed.
//!
//! It never appends and never changes a role: it proposes batches, and is told what became of them. The rules are
//! design.md section 2; Kafka's `CoordinatorRuntime` has the same states. A whole ledger in one file is
//! `sim/src/replicas/counters.rs`.

mod leading;
mod loading;
mod rooms;
mod rules;

pub use leading::Proposal;
pub use rooms::{Event, Ledgers};
pub use rules::{Decision, Ledger, Reads};
