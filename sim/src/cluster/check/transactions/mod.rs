//! The white box of transactions. It folds the committed batches of every partition, and holds the brokers to that.
//!
//! - `partition.rs`: one log's transactions, its last stable offset, and the fate of each batch
//! - `ledgers.rs`: what the records of `__transaction_state` and `__consumer_offsets` come to
//! - `judge.rs`: the rules

mod judge;
mod ledgers;
mod partition;

pub use judge::Judge;
pub use ledgers::is_unfinished;
pub use partition::Fold;
