//! The white box of transactions. It replays every partition's committed batches, and compares the brokers with that.
//!
//! - `partition.rs`: one log's transactions, its last stable offset, and the outcome of each batch
//! - `ledgers.rs`: the state that the records of `__transaction_state` and `__consumer_offsets` produce
//! - `judge.rs`: the rules

mod judge;
mod ledgers;
mod partition;

pub use judge::Judge;
pub use ledgers::is_unfinished;
pub use partition::LogTransactions;
