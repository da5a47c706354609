//! Clients read their responses, now and then slowly. Also what explains a connection that the broker closes.

use seedlog_core::contract::Input;
use seedlog_core::ids::ConnId;

use super::view::View;
use crate::kernel::{Event, Host, LinkEvent, Sockets};

/// A little more than `pressed_stall_ms`.
const HELD_UP_US: u64 = 700_000;

impl View<'_> {
    /// Requests of this shard's connections may have stood still for as long as it bears when its pools are
    /// used up: one of them is dead, or takes no answers, or the disk or the process stood still, or they
    /// wait for room themselves.
    pub(super) fn is_held_up(&self, shard: usize) -> bool {
        let since = self.now_us.saturating_sub(HELD_UP_US);
        let mut links = self.node.links.values().filter(|link| link.shard == shard);
        links.any(|link| link.dead[0] || link.reads_from > since)
            || self.node.paused_until > since
            || self.node.troubles.writes_since(since, self.now_us)
            || self.node.threads[shard].full_us == self.now_us
    }

    /// The broker itself has not read this connection in that time, as requests waited for room. That they have
    /// found some a moment ago does not give the client its time back.
    pub(super) fn was_left_unread(&self, conn: ConnId) -> bool {
        let since = self.now_us.saturating_sub(HELD_UP_US);
        self.node.links.get(&conn).is_some_and(|link| {
            (link.starved || link.starved_us > since)
                && self.node.threads[link.shard].full_us > since
        })
    }

    /// The shard knows that a whole request of this connection is there.
    pub(super) fn is_known_whole(&self, conn: ConnId) -> bool {
        let told = self
            .node
            .links
            .get(&conn)
            .filter(|link| link.reported_whole);
        let on_its_way =
            |input: &Input| matches!(input, Input::Receiving { conn: other, .. } if *other == conn);
        told.is_some_and(|link| !self.node.threads[link.shard].inbox.iter().any(on_its_way))
    }

    /// Some of the answers reach their client, unless it reads nothing now.
    pub(super) fn at_client_end(&mut self, conn: ConnId) {
        let now = self.now_us;
        let calm = self.plan.faults.is_empty();
        let is_drilled = self.history.groups.are_drilled();
        let mut choice = self.draws.of("split-down", conn.0);
        let Some(link) = self.link(conn) else {
            return;
        };
        let client = link.client;
        if choice.chance(1, 400) && !is_drilled {
            // Where nothing fails, not so long that the broker gives it up (`stalled_reader_ms`).
            let longest = if calm { 300_000 } else { 1_200_000 };
            let wait = choice.between(20_000, longest);
            let before = link.reads_from.max(now);
            link.reads_from = now + wait;
            let slower = link.reads_from.saturating_sub(before);
            self.clients[client].slow_us += slower;
            self.mark("slow-reader");
        }
        let Some(link) = self.link(conn) else {
            return;
        };
        if link.reads_from > now {
            let at = link.reads_from;
            return self.schedule(at, Event::Link(conn, LinkEvent::ToClient));
        }
        let bytes = link.take_for_client(&mut choice);
        let dead = link.dead[1];
        if self.clients[client].conn != Some(conn) {
            // Nobody is there any more: the answer to these bytes is a reset.
            return self.reset_link(conn, 0);
        }
        self.flush_link(conn, (1, 400));
        if !dead {
            self.at_client(client, conn, bytes);
        }
    }
}
