//! The list of fetches that wait for records.

use std::collections::BTreeSet;

/// Fetches that wait, by the tokens of their calls: the one that came first is the first.
#[derive(Clone, Debug, Default)]
pub struct Parked {
    pub(super) waiting: BTreeSet<u64>,
    /// Those of them with other calls behind them on their connections.
    pub(super) blocking: BTreeSet<u64>,
}

impl Parked {
    /// Rows, for reports.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.blocking.len()
    }

    pub fn contains(&self, token: u64) -> bool {
        self.waiting.contains(&token)
    }

    /// A call was heard on a connection with these open ones.
    pub fn queued_behind(&mut self, open: &BTreeSet<u64>) {
        let parked = open.iter().filter(|token| self.waiting.contains(token));
        self.blocking.extend(parked);
    }
}
