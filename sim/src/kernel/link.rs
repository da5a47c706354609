//! One connection between a client and the broker.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use seedlog_core::ids::ConnId;
use seedlog_net::server::Connection as Server;

use crate::choices::Choices;

/// Bytes of answers that are in a client's socket at most.
pub const SOCKET_BYTES: usize = 16 << 10;
/// Another connection reads on if the one that may has read nothing for so long (`sockets.rs`).
pub const LENT_FOR_US: u64 = 500_000;

/// The connection that is read although no more may arrive at its shard.
#[derive(Clone, Copy, Debug)]
pub struct Lent {
    pub to: ConnId,
    /// When it last read something.
    pub at: u64,
    /// Its request is whole, and waits to be decoded.
    pub whole: bool,
}

impl Lent {
    /// It begins.
    pub fn new(to: ConnId, at: u64) -> Lent {
        let whole = false;
        Lent { to, at, whole }
    }

    /// It makes nothing of it.
    pub fn is_left(&self, now_us: u64) -> bool {
        !self.whole && now_us >= self.at + LENT_FOR_US
    }
}

/// An answer on its way out, and what the core holds for it and has not been told of.
#[derive(Clone, Debug)]
pub struct Answer {
    pub bytes: Bytes,
    pub held: u64,
}

/// A connection, as the network and the broker's end of it see it.
#[derive(Clone, Debug)]
pub struct Link {
    pub client: usize,
    pub shard: usize,
    pub server: Server,
    /// On their way to the broker; whether some are about to arrive.
    pub to_server: BytesMut,
    pub carries_up: bool,
    /// In the broker's socket.
    pub arrived: BytesMut,
    pub answers: VecDeque<Answer>,
    pub unsent: usize,
    /// In the client's socket or on their way there.
    pub to_client: BytesMut,
    pub carries_down: bool,
    /// The client reads nothing before this time.
    pub reads_from: u64,
    /// The client has closed its side, or the connection is reset.
    pub closed: bool,
    pub told_leaving: bool,
    pub told: usize,
    pub told_whole: bool,
    /// Its next request waits for room in its pool.
    pub blocked: bool,
    /// It is not read, as no more bytes may arrive.
    pub starved: bool,
    /// When that was last seen.
    pub starved_us: u64,
    /// Bytes to the broker, and to the client, vanish.
    pub dead: [bool; 2],
    /// Calls that came after the operator had stopped the broker: it answers none of them.
    pub too_late: usize,
}

impl Link {
    pub fn new(client: usize, shard: usize, server: Server) -> Link {
        Link {
            client,
            shard,
            server,
            to_server: BytesMut::new(),
            carries_up: false,
            arrived: BytesMut::new(),
            answers: VecDeque::new(),
            unsent: 0,
            to_client: BytesMut::new(),
            carries_down: false,
            reads_from: 0,
            closed: false,
            told_leaving: false,
            told: 0,
            told_whole: false,
            blocked: false,
            starved: false,
            starved_us: 0,
            dead: [false; 2],
            too_late: 0,
        }
    }

    /// Its client reads nothing now.
    pub fn reads_nothing(&self, now_us: u64) -> bool {
        self.reads_from > now_us
    }

    /// Answers wait for its socket.
    pub fn is_full(&self) -> bool {
        self.unsent > 0
    }

    /// The client reads bytes from its socket: mostly all, otherwise any number.
    pub fn take_for_client(&mut self, choice: &mut Choices) -> Bytes {
        self.carries_down = false;
        let all = self.to_client.len();
        let some = match choice.chance(2, 3) {
            true => all,
            false => choice.between(1, all.max(1) as u64) as usize,
        };
        self.to_client.split_to(some.min(all)).freeze()
    }

    /// The socket takes some of what was answered. Returns bytes as the core counts them, if any answer
    /// moved.
    pub fn flush(&mut self) -> Option<u64> {
        let mut sent = None;
        while let Some(answer) = self.answers.front_mut() {
            let room = SOCKET_BYTES.saturating_sub(self.to_client.len());
            let taken = room.min(answer.bytes.len());
            if taken == 0 && !answer.bytes.is_empty() {
                break;
            }
            self.to_client
                .extend_from_slice(&answer.bytes.split_to(taken));
            self.unsent -= taken;
            let whole = answer.bytes.is_empty();
            let told = match whole {
                true => answer.held,
                false => answer.held.min(taken as u64),
            };
            answer.held -= told;
            *sent.get_or_insert(0) += told;
            if whole {
                self.answers.pop_front();
            }
        }
        sent.filter(|sent| *sent > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;
    use seedlog_core::limits::Limits;

    #[test]
    fn a_socket_takes_what_it_has_room_for() {
        let mut link = Link::new(0, 0, Server::new("sim".into(), 9092, Limits::DEFAULT));
        let long = Bytes::from(vec![7; SOCKET_BYTES + 10]);
        link.unsent = long.len() + 4;
        link.answers.push_back(Answer {
            bytes: long,
            held: SOCKET_BYTES as u64 + 500,
        });
        link.answers.push_back(Answer {
            bytes: Bytes::from_static(b"more"),
            held: 64,
        });
        assert_eq!(link.flush(), Some(SOCKET_BYTES as u64));
        assert_eq!(link.flush(), None, "it is full");
        link.to_client.advance(12);
        // The rest of the first is counted with its last byte; the second has begun.
        assert_eq!(link.flush(), Some(500 + 2));
        link.to_client.clear();
        assert_eq!((link.flush(), link.unsent), (Some(62), 0));
    }
}
