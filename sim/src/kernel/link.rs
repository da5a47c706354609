//! One connection between a client and the broker.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use seedlog_core::ids::ConnId;
use seedlog_net::server::Connection as Server;

use crate::choices::Choices;

/// The most response bytes that a client's socket holds.
pub const SOCKET_BYTES: usize = 16 << 10;
/// The time without a read after which a connection loses its `ReadPermit` to another (see `sockets.rs`).
pub const READ_PERMIT_US: u64 = 500_000;

/// The permit for one connection to finish reading its request although its shard has no budget for more bytes.
#[derive(Clone, Copy, Debug)]
pub struct ReadPermit {
    pub to: ConnId,
    /// The time at which the connection last read something.
    pub at: u64,
    /// Whether the connection's request is complete, and waits to be decoded.
    pub whole: bool,
}

impl ReadPermit {
    /// Gives the permit to this connection at this time.
    pub fn new(to: ConnId, at: u64) -> ReadPermit {
        let whole = false;
        ReadPermit { to, at, whole }
    }

    /// Whether the connection has left the permit unused for so long that another may take it.
    pub fn is_left(&self, now_us: u64) -> bool {
        !self.whole && now_us >= self.at + READ_PERMIT_US
    }
}

/// The unsent bytes of a response, and the memory that the core holds for it until `Input::Sent` releases that.
#[derive(Clone, Debug)]
pub struct UnsentResponse {
    pub bytes: Bytes,
    pub held: u64,
}

/// The state of a connection in the network and at the broker's end.
#[derive(Clone, Debug)]
pub struct Link {
    pub client: usize,
    pub shard: usize,
    pub server: Server,
    /// The bytes in flight to the broker, and whether an arrival is scheduled.
    pub to_server: BytesMut,
    pub carries_up: bool,
    /// The unread bytes in the broker's socket.
    pub arrived: BytesMut,
    pub responses: VecDeque<UnsentResponse>,
    pub unsent: usize,
    /// The bytes in the client's socket or in flight to it, and whether an arrival is scheduled.
    pub to_client: BytesMut,
    pub carries_down: bool,
    /// The time before which the client reads nothing.
    pub reads_from: u64,
    /// Whether the client has closed its side, or the connection was reset.
    pub closed: bool,
    pub reported_leaving: bool,
    pub reported_bytes: usize,
    pub reported_whole: bool,
    /// Whether the next request waits for memory in its pool.
    pub blocked: bool,
    /// The time at which `blocked` was last set.
    pub blocked_us: u64,
    /// Whether the broker has stopped reading because the shard has no budget for more bytes.
    pub starved: bool,
    /// The time at which `starved` was last seen set.
    pub starved_us: u64,
    /// Whether bytes to the broker, and bytes to the client, are silently dropped.
    pub dead: [bool; 2],
    /// The number of requests that arrived after the broker was asked to stop. They get no response.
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
            responses: VecDeque::new(),
            unsent: 0,
            to_client: BytesMut::new(),
            carries_down: false,
            reads_from: 0,
            closed: false,
            reported_leaving: false,
            reported_bytes: 0,
            reported_whole: false,
            blocked: false,
            blocked_us: 0,
            starved: false,
            starved_us: 0,
            dead: [false; 2],
            too_late: 0,
        }
    }

    /// Whether the client is not reading at this time.
    pub fn reads_nothing(&self, now_us: u64) -> bool {
        self.reads_from > now_us
    }

    /// Whether responses wait for space in the socket.
    pub fn is_full(&self) -> bool {
        self.unsent > 0
    }

    /// Returns the bytes that the client reads from its socket: usually all, otherwise a random prefix.
    pub fn take_for_client(&mut self, choice: &mut Choices) -> Bytes {
        self.carries_down = false;
        let all = self.to_client.len();
        let some = if choice.chance(2, 3) {
            all
        } else {
            choice.between(1, all.max(1) as u64) as usize
        };
        self.to_client.split_to(some.min(all)).freeze()
    }

    /// Moves queued responses into the socket as far as they fit. Returns the bytes of the core's memory that this
    /// releases, if any.
    pub fn flush(&mut self) -> Option<u64> {
        let mut sent = None;
        while let Some(response) = self.responses.front_mut() {
            let room = SOCKET_BYTES.saturating_sub(self.to_client.len());
            let taken = room.min(response.bytes.len());
            if taken == 0 && !response.bytes.is_empty() {
                break;
            }
            self.to_client
                .extend_from_slice(&response.bytes.split_to(taken));
            self.unsent -= taken;
            let whole = response.bytes.is_empty();
            let released = if whole {
                response.held
            } else {
                response.held.min(taken as u64)
            };
            response.held -= released;
            *sent.get_or_insert(0) += released;
            if whole {
                self.responses.pop_front();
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
        link.responses.push_back(UnsentResponse {
            bytes: long,
            held: SOCKET_BYTES as u64 + 500,
        });
        link.responses.push_back(UnsentResponse {
            bytes: Bytes::from_static(b"more"),
            held: 64,
        });
        assert_eq!(link.flush(), Some(SOCKET_BYTES as u64));
        assert_eq!(link.flush(), None, "it is full");
        link.to_client.advance(12);
        // The first response's last byte releases the rest of its memory. Two bytes of the second fit as well.
        assert_eq!(link.flush(), Some(500 + 2));
        link.to_client.clear();
        assert_eq!((link.flush(), link.unsent), (Some(62), 0));
    }
}
