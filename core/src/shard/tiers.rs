//! Connects tiered storage to the driver's remote store, to the requests that read archives, and to the quorum.

use super::{Shard, turn};
use crate::contract::{
    Effects, RemoteConfig, RemoteOpId, RemoteRequest, RemoteResult, TierEvent, TierReport,
};
use crate::requests::RemoteRead;
use crate::time::Now;

impl Shard {
    /// Tells the shard that its driver has a remote store. Call it once, after the boot and before the first input. All
    /// shards of all brokers must use the same store.
    pub fn attach_store(&mut self, config: RemoteConfig) {
        self.metadata.has_store = true;
        self.tiers.attach(config, self.config.is_quorum());
    }

    /// Takes the operations on the remote store. A driver that has one calls this after each turn.
    pub fn take_remote(&mut self) -> Vec<(RemoteOpId, RemoteRequest)> {
        self.tiers.take_requests()
    }

    /// Takes the result of such an operation. Like [`Shard::handle`], it is followed by [`Shard::settle`].
    pub fn handle_remote(&mut self, now: Now, op: RemoteOpId, result: RemoteResult) {
        self.tiers.remote_done(now.mono, op, result);
    }

    /// Takes the events of tiered storage. A driver calls this after each turn, and logs them.
    pub fn take_tier_events(&mut self) -> Vec<TierEvent> {
        self.tiers.take_events()
    }

    /// What the shard has done with the remote store, and what it has left to do.
    pub fn tiers(&self) -> TierReport {
        self.tiers.report()
    }

    pub(super) fn poll_remote_read(&mut self, now: Now, mut read: RemoteRead, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let (id, cursor) = read.place();
        let polled = self.tiers.read(turn, id, cursor);
        let served = self
            .requests
            .remote_read_polled(turn, read, polled, self.storage.replica(id));
        if let Some((offsets, bytes)) = served {
            self.tiers.served(turn, id, offsets, bytes);
        }
        if self.tiers.take_news() {
            self.requests.resume_remote_reads();
        }
    }

    pub(super) fn step_tiers(&mut self, now: Now, out: &mut Effects) {
        let is_due = |at: Option<_>| at.is_some_and(|it| it <= now.mono);
        let has_work = is_due(self.tiers.next_deadline()) || self.storage.has_tier_news();
        if !has_work && !is_due(self.requests.remote_deadline()) {
            return;
        }
        loop {
            let news = self.storage.take_tier_news();
            for (id, update) in self.tiers.step(turn!(self, now, out), &self.storage, news) {
                self.storage.apply_tier_update(now.mono, id, update);
            }
            if !self.storage.has_tier_news() {
                break;
            }
        }
        if self.tiers.take_news() || is_due(self.requests.remote_deadline()) {
            self.requests.resume_remote_reads();
        }
        self.run_pending(now, 0, out);
    }
}
