//! Ledgers: replicated state machines whose state is rebuilt from a partition's log. The controller, the group
//! coordinator and the transaction coordinator are ledgers.
//!
//! A [`Ledger`] defines its records and decides on requests. [`Ledgers`] loads it wherever this broker leads, and holds
//! every response until the records behind it are committed, like Kafka's `CoordinatorRuntime`. A ledger never appends
//! and never changes a role: it proposes batches, and its caller reports the outcome. `sim/src/replicas/counters.rs` is
//! a small complete example.
//!
//! A decision changes soft state before its batch is appended, because a rebalance is all soft state and the size of
//! its record is known only afterwards. So a batch waits for journal space. If the log refuses the batch, the ledger
//! rebuilds that part of its soft state.

mod clock;
mod following;
mod leading;
mod loading;
mod preview;
mod rules;
mod runtime;

pub(crate) use clock::{Clock, POLL_MS};
pub(crate) use following::Following;
pub use leading::Proposal;
pub(crate) use preview::Preview;
pub use rules::{Context, Decision, Ledger, Reads, Ticket};
pub use runtime::{Event, Ledgers};
