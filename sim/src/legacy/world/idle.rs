//! Hours in which no client does anything. The broker closes idle connections, forgets producers after a day and
//! keeps every record; then clients go on where they were, and faults strike again.

use seedlog_core::shard::Shard;

use super::cluster::Rest;
use super::event::Event;
use super::paths::part_of;
use super::view::View;
use crate::legacy::plan::{MISLED_HOURS, PRODUCER_HOURS};

/// Kafka's `connections.max.idle.ms`, microseconds.
const CONNECTION_IDLE_US: u64 = 600_000_000;

impl View<'_> {
    /// The plan has idle hours, and they are yet to pass.
    pub(super) fn is_to_idle(&self) -> bool {
        self.plan.idle_hours > 0 && self.history.round_us == 0
    }

    pub(super) fn stand_idle(&mut self) {
        self.progress.rest = Rest::Idle;
        self.at(self.plan.resumes_us(), Event::Resume);
    }

    /// The client has sent nothing for so long that its connection may be closed.
    pub(super) fn is_idle(&self, client: usize) -> bool {
        let sent_us = self.clients[client].sent_us;
        self.node.troubles.waited_us(sent_us, self.now_us) >= CONNECTION_IDLE_US
    }

    /// The hours have passed.
    pub(super) fn resume(&mut self) {
        self.mark("hours-passed");
        if let Some(client) = self.clients.iter().position(|it| it.conn.is_some()) {
            let text = format!("client {client} has its connection after hours");
            self.history.violate("not-expired", text);
        }
        if self.plan.idle_hours + MISLED_HOURS >= PRODUCER_HOURS {
            self.expire_producers();
        }
        self.look_at_starts();
        self.keep_audit();
        (self.progress.rest, self.history.round_us) = (Rest::Before, self.now_us);
        for client in 0..self.clients.len() {
            self.clients[client].resume(self.plan);
            self.at(self.now_us, Event::Act { client });
        }
    }

    /// Producers of all batches so far may be forgotten. After more than a day they must be, unless a wall clock
    /// that was days ahead has dated them.
    fn expire_producers(&mut self) {
        let must = self.plan.idle_hours > PRODUCER_HOURS && !self.history.clock.was_set();
        let shards = self.node.shards.iter();
        for replica in shards.flat_map(Shard::replicas) {
            let part = part_of(replica.log().dir());
            if let Some(known) = part.and_then(|part| self.history.partitions.get_mut(&part)) {
                known.producers_from = replica.log().end();
            }
            if let Some((id, ..)) = replica
                .log()
                .producers()
                .remembered()
                .next()
                .filter(|_| must)
            {
                let text = format!(
                    "{}: producer {id} is known after a day",
                    replica.log().dir()
                );
                self.history.violate("not-expired", text);
            }
        }
        if must {
            self.mark("producers-expired");
        }
    }
}
