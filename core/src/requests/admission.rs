//! Admits writes to the journal, and blocks them while it lacks space.

use std::collections::VecDeque;

use super::Requests;
use super::pending::{Batch, Blocked};
use crate::config::Config;
use crate::ids::{Caller, ConnId};
use crate::storage::Storage;

/// The index of the queue for an admin write.
fn queue_of(write: &Blocked) -> usize {
    usize::from(!write.frees_space())
}

fn admin_fits(storage: &Storage, write: &Blocked) -> bool {
    storage.admin_space(write.frees_space()).is_some()
}

impl Requests {
    /// Returns the write if it may run now. Otherwise queues it, behind earlier writes or until the journal has space.
    pub fn admit(&mut self, config: &Config, storage: &Storage, write: Blocked) -> Option<Blocked> {
        let keeps_order = !planted!(config, SmallBatchOvertakesBlocked);
        let Blocked::Batch(batch) = write else {
            let queue = &mut self.blocked_admin[queue_of(&write)];
            let is_behind = keeps_order && !queue.is_empty();
            if !is_behind && admin_fits(storage, &write) {
                return Some(write);
            }
            if let Blocked::Admin(caller, ..) = &write {
                self.blocked_callers.insert(*caller);
            }
            queue.push_back(write);
            return None;
        };
        let pending = self.pending.get(&batch.at.request);
        // A small batch must stay behind a blocked large one of its connection.
        let large = pending.is_some_and(|it| it.large || self.blocked_batches.holds_large(it.conn));
        let is_behind = keeps_order && self.blocked_batches.has_precedence(large);
        if !is_behind && self.batch_fits(config, storage, &batch, large) {
            self.blocked_batches.passed(&batch);
            return Some(Blocked::Batch(batch));
        }
        let conn = pending.map_or(ConnId(0), |it| it.conn);
        self.blocked_batches.push(conn, large, batch);
        None
    }

    fn batch_fits(&self, config: &Config, storage: &Storage, batch: &Batch, large: bool) -> bool {
        let large = large && !self.blocked_batches.is_large_due();
        !storage.batch_must_wait(config, batch.journal_bytes(config), large)
    }

    /// The first blocked admin write that fits now.
    fn next_admin(&self, storage: &Storage) -> Option<&Blocked> {
        let mut fronts = self.blocked_admin.iter().filter_map(VecDeque::front);
        fronts.find(|it| admin_fits(storage, it))
    }

    /// The first blocked batch that fits now, with whether it is in the large class.
    fn next_fitting(&self, config: &Config, storage: &Storage) -> Option<(bool, &Batch)> {
        let mut fronts = self.blocked_batches.fronts();
        fronts.find(|(large, batch)| self.batch_fits(config, storage, batch, *large))
    }

    /// Takes a blocked admin write that fits now.
    pub fn resume_admin(&mut self, storage: &Storage) -> Option<Blocked> {
        let write = self.blocked_admin[queue_of(self.next_admin(storage)?)].pop_front()?;
        if let Blocked::Admin(caller, ..) = &write {
            self.blocked_callers.remove(caller);
        }
        Some(write)
    }

    /// Takes a blocked batch that fits now.
    pub fn resume_batch(&mut self, config: &Config, storage: &Storage) -> Option<Batch> {
        let (large, _) = self.next_fitting(config, storage)?;
        self.blocked_batches.pop(large)
    }

    /// Whether a blocked write fits now.
    pub fn can_resume(&self, config: &Config, storage: &Storage) -> bool {
        self.next_admin(storage).is_some() || self.next_fitting(config, storage).is_some()
    }

    /// Whether a blocked write needs a checkpoint, and not only the end of the running sync.
    pub fn waits_for_journal_space(&self, config: &Config, storage: &Storage) -> bool {
        let mut batches = self.blocked_batches.fronts();
        self.blocked_admin.iter().any(|it| !it.is_empty())
            || batches
                .any(|(large, batch)| !storage.has_space_for(batch.journal_bytes(config), large))
    }

    /// Drops the caller's controller request if it is still blocked. Returns whether it was.
    pub fn withdraw(&mut self, caller: Caller) -> bool {
        let was_blocked = self.blocked_callers.remove(&caller);
        if was_blocked {
            for queue in &mut self.blocked_admin {
                queue.retain(|it| !matches!(it, Blocked::Admin(of, ..) if *of == caller));
            }
        }
        was_blocked
    }
}
