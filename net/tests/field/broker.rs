//! A test broker behind the wire codec: a test sends it bytes and reads bytes back.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::config::Config;
use seedlog_core::contract::Input;
use seedlog_core::disk::{DiskError, DiskRequest};
use seedlog_core::ids::ConnId;
use seedlog_core::limits::Limits;
use seedlog_net::server::Connection;

use super::batches::NOW;
use super::driver::{self, Driver};
use super::frames::{CORRELATION, In, Out};

/// A fault for journal writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Writes succeed.
    None,
    /// Writes fail, and store nothing.
    Lost,
    /// Writes are durable, but the device reports that they failed.
    DoneAllTheSame,
    /// Writes do not complete.
    Stalled,
}

/// A client's side of a connection.
struct Socket {
    server: Connection,
    /// The response bytes that the test has not read yet.
    out: Vec<u8>,
    closed: bool,
}

/// The test broker. Connection `n` belongs to shard `n` modulo the number of shards.
pub struct Broker {
    driver: Driver,
    shards: u16,
    sockets: BTreeMap<u64, Socket>,
    next_conn: u64,
    starts: u8,
}

fn is_journal_write(request: &DiskRequest) -> bool {
    matches!(request, DiskRequest::Write { file, .. } | DiskRequest::Sync { file } if file.starts_with("journal/"))
}

impl Broker {
    pub fn start(shards: u16) -> Broker {
        let mut broker = Broker {
            driver: Driver::new(),
            shards,
            sockets: BTreeMap::new(),
            next_conn: 0,
            starts: 0,
        };
        broker.driver.now.wall_ms = NOW;
        broker.kill();
        broker
    }

    /// Kills the process, and starts it again on the files as they are. The disk works again.
    pub fn kill(&mut self) {
        self.sockets.values_mut().for_each(|it| it.closed = true);
        self.driver.stall_disk(|_| false);
        self.starts += 1;
        self.driver.boot((0..=self.shards).map(|shard| {
            let config = Config {
                limits: Limits::DEFAULT.for_shards(self.shards),
                journal_max_bytes: 16 << 20,
                ..driver::config(shard, self.shards)
            };
            (config, [self.starts * 16 + shard as u8; 32])
        }));
        assert!(self.driver.is_ready(), "every shard serves");
    }

    /// Whether a shard has failed.
    pub fn has_halted(&self) -> bool {
        self.driver.failure().is_some()
    }

    /// Applies a fault to the journals' writes from now on.
    pub fn set_fault(&mut self, fault: Fault) {
        self.driver.hook_disk(move |disk, request| match fault {
            Fault::Lost if is_journal_write(request) => Some(Err(DiskError::Io)),
            Fault::DoneAllTheSame if is_journal_write(request) => {
                Some(disk.run(request.clone()).and(Err(DiskError::Io)))
            }
            Fault::Stalled if is_journal_write(request) => None,
            _ => Some(disk.run(request.clone())),
        });
        if fault == Fault::None {
            self.driver.resume_disk();
            self.run();
        }
    }

    /// Runs the shards, and passes their responses and closes to the sockets.
    fn run(&mut self) {
        self.driver.run_until_halt();
        for (conn, id, response) in self.driver.responses.drain(..) {
            let socket = self.sockets.get_mut(&conn.0).expect("a connection");
            socket.server.reply(id, response);
            socket.out.extend(socket.server.take_output().concat());
        }
        let closes = std::mem::take(&mut self.driver.closes);
        let has_halted = self.has_halted();
        for (conn, socket) in &mut self.sockets {
            socket.closed |= has_halted || closes.iter().any(|it| it.0.0 == *conn);
        }
    }

    pub fn pass(&mut self, millis: u64) {
        self.driver.advance(millis);
        self.run();
    }

    /// Returns the broker's wall clock, in ms.
    pub fn wall_ms(&self) -> i64 {
        self.driver.now.wall_ms
    }

    /// Opens a connection.
    pub fn connect(&mut self) -> u64 {
        self.next_conn += 1;
        let id = self.next_conn;
        let server = Connection::new("localhost".into(), 9092, Limits::DEFAULT);
        let socket = Socket {
            server,
            out: Vec::new(),
            closed: false,
        };
        self.sockets.insert(id, socket);
        let conn = ConnId(id);
        self.driver
            .inputs
            .push_back((self.driver.shard_of(id), Input::Connect { conn }));
        self.run();
        id
    }

    /// Delivers bytes from the client, and runs the broker without advancing the clock.
    pub fn send(&mut self, conn: u64, bytes: &[u8]) {
        let shard = self.driver.shard_of(conn);
        let Some(socket) = self.sockets.get_mut(&conn).filter(|socket| !socket.closed) else {
            return;
        };
        let received = socket.server.receive(Bytes::copy_from_slice(bytes));
        socket.out.extend(socket.server.take_output().concat());
        let id = ConnId(conn);
        while let Some(call) = socket.server.next_request() {
            let input = Input::Client {
                conn: id,
                call: call.call,
                request: call.request,
                held: call.held,
            };
            self.driver.inputs.push_back((shard, input));
        }
        if received.is_err() {
            socket.closed = true;
            self.driver
                .inputs
                .push_back((shard, Input::Hangup { conn: id }));
        }
        self.run();
    }

    pub fn is_closed(&self, conn: u64) -> bool {
        self.sockets[&conn].closed
    }

    /// Returns the connection's next complete response, without its length prefix, or `None` if there is none yet.
    pub fn answer(&mut self, conn: u64) -> Option<Vec<u8>> {
        let out = &mut self.sockets.get_mut(&conn)?.out;
        let size = i32::from_be_bytes(out.get(..4)?.try_into().expect("four bytes"));
        let frame = out.get(4..4 + size as usize)?.to_vec();
        out.drain(..4 + size as usize);
        Some(frame)
    }

    /// Sends a request and waits for its response. Returns the bytes after the correlation id.
    pub fn ask(&mut self, conn: u64, request: &Out) -> In {
        self.send(conn, &request.frame());
        self.wait(conn)
    }

    /// Waits for the connection's next response. Returns the bytes after the correlation id.
    pub fn wait(&mut self, conn: u64) -> In {
        for _ in 0..100 {
            if let Some(answer) = self.answer(conn) {
                let mut answer = In::new(answer);
                assert_eq!(answer.i32(), CORRELATION, "the answer is to this request");
                return answer;
            }
            assert!(!self.is_closed(conn), "the connection is closed");
            self.pass(10);
        }
        panic!("no answer");
    }

    /// Whether the connection is open and has no unread response bytes.
    pub fn waits(&self, conn: u64) -> bool {
        let socket = &self.sockets[&conn];
        socket.out.is_empty() && !socket.closed
    }

    /// Whether the connection is closed and has no unread response bytes.
    pub fn closed_without_a_byte(&self, conn: u64) -> bool {
        let socket = &self.sockets[&conn];
        socket.out.is_empty() && socket.closed
    }
}
