//! Transactions: the coordinator, a ledger on `__transaction_state`, and its exchange with the leaders of a
//! transaction's partitions.
//!
//! Three rules ensure that every open transaction has a coordinator that will end it:
//!
//! 1. A partition opens a transaction only after the coordinator has committed that the partition belongs to it
//!    (`verifier.rs`).
//! 2. A marker is sent only after the outcome is committed (`marker_sender.rs`).
//! 3. An id begins its next transaction only after all markers of the last one are committed (`transitions.rs`).
//!
//! Start at `transitions.rs`. The partition's own state is in `log/`, and pending offsets are in `group/`.

mod activity;
mod coordinator;
mod describe;
mod marker_sender;
mod network;
mod participants;
mod record;
mod requests;
mod routing;
mod state;
mod transitions;
mod verifier;

pub(crate) use coordinator::{Reply, TransactionCoordinator};
pub(crate) use marker_sender::MarkerSender;
pub(crate) use network::coordinator_of;
pub(crate) use participants::{Opening, Participants, check_abort};
pub use record::{Record, TransactionState, TransactionTopic, TransactionValue};
pub(crate) use requests::{Command, id_of};
pub(crate) use routing::{join, split};
pub use state::Transactions;
pub(crate) use verifier::{Released, Write};
