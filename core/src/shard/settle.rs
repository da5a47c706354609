//! Ends a turn, and computes when the next one is due.

use super::dispatch::PARTS_IN_TURN;
use super::{Shard, turn};
use crate::contract::{Effects, Halt};
use crate::time::{Instant, Now, earliest};

impl Shard {
    /// Ends a turn: fires due timers, runs the queued work, and writes the journal block.
    pub fn settle(&mut self, now: Now, out: &mut Effects) {
        if self.storage.is_halted() {
            return;
        }
        let turn = turn!(self, now, out);
        self.gateway.begin_turn(turn);
        self.run_turn(now, out);
        self.gateway.report_quota_use(turn!(self, now, out));
        // Leftover work is due now, however early its deadline was.
        let due = self.next_deadline().map(|due| due.max(now.mono));
        self.gateway.awaits(due);
    }

    /// Components pass each other work through queues, so `run_pending` follows each step that can fill one. Every step
    /// that can append comes before `storage.settle`, so that the turn's frames share one block.
    fn run_turn(&mut self, now: Now, out: &mut Effects) {
        if self.config.is_quorum() && !self.stopping.is_requested() {
            let turn = turn!(self, now, out);
            self.metadata
                .advance_startup(turn, &mut self.storage, &self.gateway);
        }
        self.load_coordinators(now, out);
        self.gateway.expire_requests(turn!(self, now, out));
        self.gateway.end_pauses(turn!(self, now, out));
        self.gateway.expire_connections(turn!(self, now, out));
        // Only this call starts the partitions' parts of requests, and fires the coordinators' timers.
        self.run_pending(now, PARTS_IN_TURN, out);
        if self.storage.is_halted() {
            return;
        }
        if self.storage.is_rebooting() {
            return self.storage.advance_reboot(turn!(self, now, out));
        }
        self.step_transactions(now, out);
        self.step_queues(now, out);
        self.step_tiers(now, out);
        self.step_cluster(now, out);
        self.resume_blocked(now, out);
        self.run_pending(now, 0, out);
        let waited_for = self.waits_for_journal_space();
        self.storage.settle(turn!(self, now, out), waited_for);
        if self.stopping.is_requested() {
            self.drain_clients(now, out);
            // The shard must see its own notice that it has drained before it can halt.
            self.run_pending(now, 0, out);
            self.shut_down(out);
        }
        // The rest of the turn ends the requests that would otherwise wait, and sends their responses.
        let stopping = self.stopping.is_requested();
        self.gateway.shed_requests(turn!(self, now, out), stopping);
        if self.is_ready() && !stopping {
            self.gateway.report_congestion(turn!(self, now, out));
        }
        if !planted!(self.config, CoordinatorWaitsUnderMinIsr) {
            let is_stuck = |id| self.storage.is_under_min_isr(id);
            self.groups.end_waits(is_stuck);
            self.transactions.end_waits(is_stuck);
        }
        self.run_pending(now, 0, out);
        let is_under_min_isr = |id| self.storage.is_under_min_isr(id);
        self.requests
            .time_out_shed(turn!(self, now, out), is_under_min_isr);
        if !self.mailbox.is_empty() {
            self.run_pending(now, 0, out);
        }
    }

    /// When the driver must call `settle` again, even without input.
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.storage.is_halted() || self.storage.is_rebooting() {
            return None;
        }
        let runs = self.accepts_requests() && self.gateway.has_runnable();
        let metadata = &self.metadata;
        let member = metadata.member.as_ref();
        let loads = metadata.controller.to_load().is_some() && !self.stopping.is_requested();
        let log = member.and_then(|_| self.metadata_replica());
        let loads = loads || log.is_some_and(|it| metadata.committed.is_behind(it));
        if runs
            || loads
            || self.requests.has_parts()
            || self.requests.may_start_lookup(&self.config.limits)
        {
            return Some(Instant(0));
        }
        let drains = self.stopping.is_requested() && !self.stopping.is_drained();
        let all = [
            self.gateway.next_deadline(&self.config.limits, drains),
            self.storage.next_deadline(self.image.is_some()),
            self.deadline(&self.groups),
            self.deadline(&self.transactions),
            self.next_datagram_at(),
            self.queues.next_deadline(),
            self.tiers.next_deadline(),
            self.requests.remote_deadline(),
            member.and_then(|it| it.next_deadline()),
            self.replication.next_deadline(),
        ];
        earliest(all)
    }

    /// Responds to parked requests. Tells all shards once this one owes no response.
    fn drain_clients(&mut self, now: Now, out: &mut Effects) {
        let ready = self.is_ready();
        let turn = turn!(self, now, out);
        let owes = self.gateway.drain(turn) || (ready && self.gateway.has_queued_requests(turn));
        if !owes {
            self.stopping.drained(turn);
        }
    }

    /// Halts cleanly once no shard can send a request and all work is done.
    fn shut_down(&mut self, out: &mut Effects) {
        let unasked = self.stopping.may_end(&self.config);
        let idle = unasked
            && self.storage.is_at_rest()
            && self.requests.is_idle()
            && self.metadata.startup.running().is_none();
        if idle && self.storage.try_finish_stop() {
            out.halt = Some(Halt::Clean);
        }
    }
}
