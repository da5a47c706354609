//! The broker's end of its connections. It does what `node/src/server` does with real sockets.
//!
//! It reads nothing from a connection that has a whole request waiting, and little while the shard has no budget for
//! bytes. It decodes a request once that request's pool has room. The shard learns what the socket has taken of its
//! responses. Bytes on their way are split and merged at any place, and either direction may die at any byte.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use seedlog_core::api::Request;
use seedlog_core::contract::{Appetite, Input};
use seedlog_core::ids::ConnId;
use seedlog_core::shard::Shard;
use seedlog_net::server::Call;

use super::link::{Answer, Lent, Link, LENT_FOR_US};
use crate::choices::Choices;

/// A connection may buffer so much although its shard has no budget.
const SMALL_BYTES: usize = 4 << 10;
/// So many bytes of responses that the socket has not taken hold up the next request.
const UNSENT_BYTES: usize = 64 << 10;
/// After this time the broker learns that the client of a dead connection is gone.
const KEEPALIVE_US: u64 = 2_000_000;
/// The least and the most microseconds that bytes are under way.
const LATENCY_US: (u64, u64) = (50, 1_500);

/// The connections of one broker process.
#[derive(Clone, Debug, Default)]
pub struct Sockets {
    pub links: BTreeMap<ConnId, Link>,
    /// For each shard, the connection that is read although the shard has no budget.
    lent: BTreeMap<usize, Lent>,
}

/// What can be due on a connection.
#[derive(Clone, Copy, Debug)]
pub enum LinkEvent {
    ToServer,
    ToClient,
    /// The broker notices that the client is gone.
    Dies,
}

/// The machine that a broker runs on. The provided methods are the broker's socket handling.
pub trait Host {
    fn now_us(&self) -> u64;
    /// `None` while no process runs.
    fn sockets(&mut self) -> Option<&mut Sockets>;
    /// A shard, and the inputs that it has not taken yet.
    fn shard(&self, shard: usize) -> Option<(&Shard, &VecDeque<Input>)>;
    fn is_stopping(&self) -> bool;
    fn deliver(&mut self, shard: usize, input: Input);
    fn schedule(&mut self, at_us: u64, conn: ConnId, event: LinkEvent);
    fn draw(&mut self, site: &'static str, conn: ConnId) -> Choices;
    /// When bytes arrive that are sent now. `link` is a connection, and whether they go to its client.
    fn arrival_us(&mut self, site: &'static str, link: (ConnId, bool), delay_us: (u64, u64))
        -> u64;
    fn count(&mut self, name: &'static str);
    /// The broker's codec has refused a client's bytes.
    fn malformed(&mut self, reason: String);

    fn link(&mut self, conn: ConnId) -> Option<&mut Link> {
        self.sockets()?.links.get_mut(&conn)
    }

    /// A client sends bytes.
    fn put_on_link(&mut self, conn: ConnId, bytes: &[u8]) {
        let Some(link) = self.link(conn).filter(|link| !link.dead[0]) else {
            return;
        };
        link.to_server.extend_from_slice(bytes);
        carry_up(self, conn, LATENCY_US);
    }

    /// Bytes reach the broker: mostly all that are on their way, otherwise any number.
    fn at_server(&mut self, conn: ConnId) {
        let (mut choice, is_stopping) = (self.draw("split-up", conn), self.is_stopping());
        let Some(link) = self.link(conn) else {
            return;
        };
        link.carries_up = false;
        let all = link.to_server.len();
        let some = match choice.chance(2, 3) || all == 0 {
            true => all,
            false => choice.between(1, all as u64) as usize,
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

    /// After a shard's turn, its connections that had to wait may go on.
    fn look_at_waiting_links(&mut self, shard: usize) {
        let waits = |link: &Link| {
            link.shard == shard && (!link.arrived.is_empty() || link.server.has_frame())
        };
        let links = self.sockets().into_iter().flat_map(|it| &it.links);
        for conn in Vec::from_iter(links.filter(|it| waits(it.1)).map(|it| *it.0)) {
            poll(self, conn);
        }
    }

    /// Queues a response. The shard holds `held` bytes for it until the socket has taken it.
    fn answer_on_link(&mut self, conn: ConnId, bytes: Bytes, held: u64) {
        let is_empty = bytes.is_empty() && held == 0;
        let Some(link) = self.link(conn).filter(|_| !is_empty) else {
            return;
        };
        link.unsent += bytes.len();
        link.answers.push_back(Answer { bytes, held });
        self.flush_link(conn, LATENCY_US);
    }

    /// Moves queued responses into the socket, as far as it has room.
    fn flush_link(&mut self, conn: ConnId, delay_us: (u64, u64)) {
        let Some(link) = self.link(conn) else {
            return;
        };
        let (shard, sent) = (link.shard, link.flush());
        let carries = !link.to_client.is_empty() && !link.carries_down;
        link.carries_down |= carries;
        if let Some(bytes) = sent {
            self.deliver(shard, Input::Sent { conn, bytes });
        }
        if carries {
            let at_us = self.arrival_us("to-client", (conn, true), delay_us);
            self.schedule(at_us, conn, LinkEvent::ToClient);
        }
    }

    /// The client closes its side. What it has sent still arrives.
    fn close_link(&mut self, conn: ConnId) {
        let Some(link) = self.link(conn) else {
            return;
        };
        if link.dead[0] {
            return self.schedule(self.now_us() + KEEPALIVE_US, conn, LinkEvent::Dies);
        }
        link.closed = true;
        carry_up(self, conn, LATENCY_US);
    }

    /// The connection breaks. So many of the bytes on their way still arrive.
    fn reset_link(&mut self, conn: ConnId, bytes: usize) {
        let Some(link) = self.link(conn) else {
            return;
        };
        link.to_server.truncate(bytes);
        link.closed = true;
        carry_up(self, conn, (1, LATENCY_US.1));
    }

    /// From now on nothing passes to the client (1), or nothing but so many bytes to the broker (0).
    fn kill_link(&mut self, conn: ConnId, direction: usize, bytes: usize) {
        if let Some(link) = self.link(conn) {
            link.dead[direction] = true;
            if direction == 0 {
                link.to_server.truncate(bytes);
            }
        }
    }

    /// Bytes on their way to the broker.
    fn on_their_way(&mut self, conn: ConnId) -> usize {
        self.link(conn).map_or(0, |link| link.to_server.len())
    }

    /// Closes the broker's end, and tells the shard.
    fn drop_link(&mut self, conn: ConnId) {
        let Some(sockets) = self.sockets() else {
            return;
        };
        if let Some(link) = sockets.links.remove(&conn) {
            sockets.lent.retain(|_, it| it.to != conn);
            self.deliver(link.shard, Input::Hangup { conn });
        }
    }
}

fn carry_up(host: &mut (impl Host + ?Sized), conn: ConnId, delay_us: (u64, u64)) {
    let Some(link) = host.link(conn) else {
        return;
    };
    if !std::mem::replace(&mut link.carries_up, true) {
        let at_us = host.arrival_us("to-server", (conn, false), delay_us);
        host.schedule(at_us, conn, LinkEvent::ToServer);
    }
}

/// The shard of a connection with its budget, less what has arrived and the shard does not know of.
fn budget(host: &mut (impl Host + ?Sized), conn: ConnId) -> Option<(usize, Appetite)> {
    let links = &host.sockets()?.links;
    let index = links.get(&conn)?.shard;
    let unreported = |link: &Link| link.server.buffered_bytes().saturating_sub(link.told);
    let of_shard = links.values().filter(|link| link.shard == index);
    let unreported: usize = of_shard.map(unreported).sum();
    let (shard, inbox) = host.shard(index)?;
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

/// Reads and decodes what there is room for. The shard learns what is buffered, and when the client has left.
fn poll(host: &mut (impl Host + ?Sized), conn: ConnId) -> Option<()> {
    while read(host, conn) == Some(true) && decode(host, conn) == Some(true) {}
    let sockets = host.sockets()?;
    let link = sockets.links.get_mut(&conn)?;
    let (shard, buffered) = (link.shard, link.server.buffered_bytes());
    let whole = link.server.has_frame();
    if !whole {
        // Its request is decoded, so another connection may read on.
        sockets.lent.retain(|_, it| !(it.to == conn && it.whole));
    }
    let told = std::mem::replace(&mut link.told, buffered);
    if std::mem::replace(&mut link.told_whole, whole) != whole || told != buffered {
        let bytes = buffered as u64;
        host.deliver(shard, Input::Receiving { conn, bytes, whole });
    }
    let link = host.link(conn);
    let link = link.filter(|it| it.closed && it.to_server.is_empty())?;
    if !whole && link.arrived.is_empty() {
        host.drop_link(conn);
    } else if !std::mem::replace(&mut link.told_leaving, true) {
        host.deliver(shard, Input::Leaving { conn });
    }
    Some(())
}

/// Takes bytes from the socket if the connection may be read. Returns whether there is something to decode.
fn read(host: &mut (impl Host + ?Sized), conn: ConnId) -> Option<bool> {
    let ((shard, room), now_us) = (budget(host, conn)?, host.now_us());
    let Sockets { links, lent } = host.sockets()?;
    let link = links.get_mut(&conn)?;
    if link.server.has_frame() {
        return Some(true);
    }
    let (missing, buffered) = (link.server.missing(), link.server.buffered_bytes());
    let borrower = lent.get(&shard).copied();
    let most = if room.frame_bytes > 0 {
        room.frame_bytes as usize
    } else if missing > 0 && borrower.is_none_or(|it| it.to == conn || it.is_left(now_us)) {
        let own = borrower.filter(|it| it.to == conn);
        lent.insert(shard, own.unwrap_or(Lent::new(conn, now_us)));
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
            // The connection that may read on now may never send the rest.
            host.schedule(now_us + LENT_FOR_US, conn, LinkEvent::ToServer);
        }
        return Some(false);
    }
    link.starved = false;
    let bytes = link.arrived.split_to(some);
    let read = link.server.arrived(&bytes);
    if let Some(lent) = lent.get_mut(&shard).filter(|it| it.to == conn) {
        (lent.at, lent.whole) = (now_us, link.server.has_frame());
    }
    Some(read.map_err(|close| host.malformed(close.reason)).is_ok())
}

/// Decodes the requests that there is room for. Returns true if no whole one is left.
fn decode(host: &mut (impl Host + ?Sized), conn: ConnId) -> Option<bool> {
    let is_stopping = host.is_stopping();
    loop {
        let link = host.link(conn)?;
        let Some(waiting) = link.server.waiting() else {
            return Some(!link.server.has_frame());
        };
        let (shard, room) = budget(host, conn)?;
        let link = host.link(conn)?;
        let is_blocked = room.of(waiting.produce, waiting.small) == 0;
        let was_blocked = std::mem::replace(&mut link.blocked, is_blocked);
        if is_blocked {
            if !was_blocked {
                host.count("paused-by-appetite");
            }
            return Some(false);
        }
        if link.unsent > UNSENT_BYTES {
            host.count("paused-by-unsent");
            return Some(false);
        }
        match link.server.decode() {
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
                host.answer_on_link(conn, bytes, 0);
            }
            Err(close) => {
                host.malformed(close.reason);
                return Some(false);
            }
        }
    }
}
