//! Tells which fetched batches belong to aborted transactions. The broker sends them too, and lists those transactions.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use seedlog_core::api::AbortedTransaction;
use seedlog_core::batch::BatchHeader;

/// The aborted transactions of one partition in one response.
pub struct Aborted {
    /// Those that begin after the batches so far, the next one last.
    ahead: Vec<AbortedTransaction>,
    /// The producer ids of those that have begun, and whose marker is yet to come.
    open: BTreeSet<i64>,
}

impl Aborted {
    pub fn new(listed: &[AbortedTransaction]) -> Aborted {
        let mut ahead = listed.to_vec();
        ahead.sort_by_key(|it| Reverse(it.first_offset));
        Aborted {
            ahead,
            open: BTreeSet::new(),
        }
    }

    /// Takes the next batch, and returns whether its transaction was aborted. Markers must come here too.
    pub fn covers(&mut self, header: &BatchHeader) -> bool {
        while let Some(begun) = self
            .ahead
            .pop_if(|it| it.first_offset < header.next_offset())
        {
            self.open.insert(begun.producer_id);
        }
        if header.is_control() {
            self.open.remove(&header.producer_id)
        } else {
            header.is_transactional() && self.open.contains(&header.producer_id)
        }
    }
}
