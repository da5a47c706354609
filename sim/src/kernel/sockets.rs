//! The broker's end of its client connections. This module does what `node/server/` does with real sockets.
//!
//! A connection is not read while it is paused or has a complete request waiting, and only a little while its shard has
//! no budget for bytes. A request is decoded once its pool has memory. The shard learns how many bytes the socket has
//! taken. Bytes in flight are split and merged at any position, and either direction may die at any byte.

use bytes::Bytes;
use seedlog_core::api::Request;
use seedlog_core::contract::{Appetite, Input};
use seedlog_core::ids::ConnId;
use seedlog_net::server::Call;

use super::host::Host;
use super::link::{Link, READ_PERMIT_US, ReadPermit, UnsentResponse};
use super::machine::{Event, LinkEvent, Machine};

/// The bytes that a connection may buffer although its shard has no budget.
const SMALL_BYTES: usize = 4 << 10;
/// The unsent response bytes above which a connection's next request is not decoded.
const UNSENT_BYTES: usize = 64 << 10;
/// The time after which the broker learns that the client of a dead connection is gone.
const KEEPALIVE_US: u64 = 2_000_000;
/// The least and the most time that bytes are in flight, in microseconds.
const LATENCY_US: (u64, u64) = (50, 1_500);

impl<H: Host> Sockets for H {}

/// The sockets of a machine.
pub trait Sockets: Host {
    fn link(&mut self, conn: ConnId) -> Option<&mut Link> {
        self.parts().machine.links.get_mut(&conn)
    }

    /// Sends a client's bytes towards the broker. A client that has not seen a reset yet sends them in vain.
    fn put_on_link(&mut self, conn: ConnId, bytes: &[u8]) {
        let Some(link) = self.link(conn).filter(|it| !it.dead[0] && !it.closed) else {
            return;
        };
        link.to_server.extend_from_slice(bytes);
        carry_up(self, conn, LATENCY_US);
    }

    /// Delivers bytes in flight to the broker: usually all, otherwise a random prefix.
    fn at_server(&mut self, conn: ConnId) {
        let mut choice = self.parts().draws.of("split-up", conn.0);
        let is_stopping = self.machine().stopping_since.is_some();
        let Some(link) = self.link(conn) else {
            return;
        };
        link.carries_up = false;
        let all = link.to_server.len();
        let some = if choice.chance(2, 3) || all == 0 {
            all
        } else {
            choice.between(1, all as u64) as usize
        };
        let bytes = link.to_server.split_to(some);
        let has_more = !link.to_server.is_empty();
        link.arrived.extend_from_slice(&bytes);
        if is_stopping {
            self.count("read-while-stopping");
        }
        if has_more {
            self.count("split");
            carry_up(self, conn, (1, 400));
        }
        poll(self, conn);
    }

    /// Polls a shard's connections that had to wait. Called after each turn.
    fn look_at_waiting_links(&mut self, shard: usize) {
        let waits = |link: &Link| {
            link.shard == shard && (!link.arrived.is_empty() || link.server.has_frame())
        };
        let now_us = self.now_us();
        let rank = |link: &Link| {
            let is_overdue = link.blocked && now_us - link.blocked_us >= Self::LONG_WAIT_US;
            if is_overdue { link.blocked_us } else { now_us }
        };
        let links = self.machine().links.iter().filter(|it| waits(it.1));
        let mut waiting = Vec::from_iter(links.map(|(conn, link)| (rank(link), *conn)));
        waiting.sort_unstable();
        for (_, conn) in waiting {
            poll(self, conn);
        }
    }

    /// Queues a response. The shard holds `held` bytes of memory for it until the socket has taken it.
    fn respond_on_link(&mut self, conn: ConnId, bytes: Bytes, held: u64) {
        let is_empty = bytes.is_empty() && held == 0;
        let Some(link) = self.link(conn).filter(|_| !is_empty) else {
            return;
        };
        link.unsent += bytes.len();
        link.responses.push_back(UnsentResponse { bytes, held });
        self.flush_link(conn, LATENCY_US);
    }

    /// Moves queued responses into the socket as far as they fit.
    fn flush_link(&mut self, conn: ConnId, delay_us: (u64, u64)) {
        let Some(link) = self.link(conn) else {
            return;
        };
        let shard = link.shard;
        let sent = link.flush();
        let carries = !link.to_client.is_empty() && !link.carries_down;
        link.carries_down |= carries;
        if let Some(bytes) = sent {
            self.deliver(shard, Input::Sent { conn, bytes });
        }
        if carries {
            let at_us = self.in_order("to-client", (conn, true), delay_us);
            self.schedule(at_us, Event::Link(conn, LinkEvent::ToClient));
        }
    }

    /// Closes the client's side. The bytes that the client has already sent still arrive.
    fn close_link(&mut self, conn: ConnId) {
        let Some(link) = self.link(conn) else {
            return;
        };
        if link.dead[0] {
            return self.schedule(
                self.now_us() + KEEPALIVE_US,
                Event::Link(conn, LinkEvent::Dies),
            );
        }
        link.closed = true;
        carry_up(self, conn, LATENCY_US);
    }

    /// Resets the connection. Only the first `bytes` of the bytes in flight still reach the broker.
    fn reset_link(&mut self, conn: ConnId, bytes: usize) {
        let Some(link) = self.link(conn) else {
            return;
        };
        link.to_server.truncate(bytes);
        link.closed = true;
        carry_up(self, conn, (1, LATENCY_US.1));
    }

    /// Silently drops all further bytes to the client (direction 1), or all but the first `bytes` to the broker (0).
    fn kill_link(&mut self, conn: ConnId, direction: usize, bytes: usize) {
        if let Some(link) = self.link(conn) {
            link.dead[direction] = true;
            if direction == 0 {
                link.to_server.truncate(bytes);
            }
        }
    }

    /// Returns the number of bytes in flight to the broker.
    fn on_their_way(&mut self, conn: ConnId) -> usize {
        self.link(conn).map_or(0, |link| link.to_server.len())
    }

    /// Closes the broker's end, and notifies the shard.
    fn drop_link(&mut self, conn: ConnId) {
        let machine = self.parts().machine;
        if let Some(link) = machine.links.remove(&conn) {
            machine.threads[link.shard].lent.take_if(|it| it.to == conn);
            self.deliver(link.shard, Input::Hangup { conn });
        }
    }
}

fn carry_up(host: &mut impl Host, conn: ConnId, delay_us: (u64, u64)) {
    let Some(link) = host.link(conn) else {
        return;
    };
    if !std::mem::replace(&mut link.carries_up, true) {
        let at_us = host.in_order("to-server", (conn, false), delay_us);
        host.schedule(at_us, Event::Link(conn, LinkEvent::ToServer));
    }
}

/// Returns a connection's shard and that shard's budget, less the bytes and requests that the shard has not seen yet.
fn budget(machine: &Machine, conn: ConnId) -> Option<(usize, Appetite)> {
    let links = &machine.links;
    let index = links.get(&conn)?.shard;
    let unreported = |link: &Link| {
        link.server
            .buffered_bytes()
            .saturating_sub(link.reported_bytes)
    };
    let of_shard = links.values().filter(|link| link.shard == index);
    let unreported: usize = of_shard.map(unreported).sum();
    let shard = &machine.shards[index];
    let inbox = &machine.threads[index].inbox;
    let mut room = shard.appetite();
    room.frame_bytes = room.frame_bytes.saturating_sub(unreported as u64);
    for input in inbox {
        if let Input::Client { request, held, .. } = input {
            let [produces, others] = &mut room.large_bytes;
            let pools = match request {
                Request::Produce(_) => [&mut room.produce_bytes, produces],
                _ => [&mut room.request_bytes, others],
            };
            for left in pools {
                *left = left.saturating_sub(*held);
            }
        }
    }
    Some((index, room))
}

/// Reads and decodes as much as the budget allows. Notifies the shard of buffered bytes, and of a client that has left.
fn poll(host: &mut impl Host, conn: ConnId) -> Option<()> {
    while read(host, conn) == Some(true) && decode(host, conn) == Some(true) {}
    let machine = host.parts().machine;
    let link = machine.links.get_mut(&conn)?;
    let shard = link.shard;
    let buffered = link.server.buffered_bytes();
    let whole = link.server.has_frame();
    if !whole {
        // This connection's request is decoded, so another connection may get the permit to read without budget.
        machine.threads[shard]
            .lent
            .take_if(|it| it.to == conn && it.whole);
    }
    let before = std::mem::replace(&mut link.reported_bytes, buffered);
    if std::mem::replace(&mut link.reported_whole, whole) != whole || before != buffered {
        let bytes = buffered as u64;
        host.deliver(shard, Input::Receiving { conn, bytes, whole });
    }
    let link = host.link(conn);
    let link = link.filter(|it| it.closed && it.to_server.is_empty())?;
    if !whole && link.arrived.is_empty() {
        host.drop_link(conn);
    } else if !std::mem::replace(&mut link.reported_leaving, true) {
        host.deliver(shard, Input::Leaving { conn });
    }
    Some(())
}

/// Takes bytes from the socket if the connection may be read. Returns whether there is something to decode.
fn read(host: &mut impl Host, conn: ConnId) -> Option<bool> {
    let (shard, room) = budget(host.machine(), conn)?;
    let now_us = host.now_us();
    let machine = host.parts().machine;
    let link = machine.links.get_mut(&conn)?;
    let lent = &mut machine.threads[shard].lent;
    if link.server.has_frame() {
        return Some(true);
    }
    if link.server.is_paused() {
        return Some(false);
    }
    let missing = link.server.missing();
    let buffered = link.server.buffered_bytes();
    let most = if room.frame_bytes > 0 {
        room.frame_bytes as usize
    } else if missing > 0 && lent.is_none_or(|it| it.to == conn || it.is_left(now_us)) {
        lent.take_if(|it| it.to != conn);
        lent.get_or_insert(ReadPermit::new(conn, now_us));
        missing
    } else {
        SMALL_BYTES.saturating_sub(buffered)
    };
    let some = most.min(link.arrived.len());
    if link.starved {
        link.starved_us = now_us;
    }
    if some == 0 {
        let starved = !link.arrived.is_empty();
        if !std::mem::replace(&mut link.starved, starved) && starved {
            host.count("paused-by-frames");
            // Poll again later, because the client that has the permit may never send the rest of its request.
            host.schedule(
                now_us + READ_PERMIT_US,
                Event::Link(conn, LinkEvent::ToServer),
            );
        }
        return Some(false);
    }
    link.starved = false;
    let bytes = link.arrived.split_to(some);
    let read = link.server.arrived(&bytes);
    if let Some(lent) = lent.as_mut().filter(|it| it.to == conn) {
        (lent.at, lent.whole) = (now_us, link.server.has_frame());
    }
    Some(
        read.map_err(|close| host.violate("wire", close.reason))
            .is_ok(),
    )
}

/// Decodes the requests for which there is memory. Returns true if no complete request is left.
fn decode(host: &mut impl Host, conn: ConnId) -> Option<bool> {
    let (is_stopping, now_us) = (host.machine().stopping_since.is_some(), host.now_us());
    loop {
        let link = host.link(conn)?;
        let Some(waiting) = link.server.waiting() else {
            return Some(!link.server.has_frame());
        };
        let (shard, room) = budget(host.machine(), conn)?;
        let link = host.link(conn)?;
        let is_blocked = room.of(waiting.produce, waiting.small) == 0;
        let was_blocked = std::mem::replace(&mut link.blocked, is_blocked);
        if is_blocked {
            if !was_blocked {
                link.blocked_us = now_us;
                host.count("paused-by-appetite");
            }
            return Some(false);
        }
        if link.unsent > UNSENT_BYTES {
            host.count("paused-by-unsent");
            return Some(false);
        }
        let decoded = link.server.decode();
        let client_id = link.server.take_client_id();
        // Only quotas need the client id, and only a broker with named listeners gets quotas.
        if let Some(id) = client_id.filter(|_| !host.machine().listeners.is_empty()) {
            host.deliver(shard, Input::ClientId { conn, id });
        }
        let link = host.link(conn)?;
        match decoded {
            Ok(Some(Call {
                call,
                request,
                held,
            })) => {
                link.too_late += usize::from(is_stopping);
                host.deliver(
                    shard,
                    Input::Client {
                        conn,
                        call,
                        request,
                        held,
                    },
                );
            }
            Ok(None) => {
                let bytes = Bytes::from(link.server.take_output().concat());
                host.respond_on_link(conn, bytes, 0);
            }
            Err(close) => {
                host.rejected(conn, close.reason);
                return Some(false);
            }
        }
    }
}
