//! The client sockets of one shard.
//!
//! One task per connection reads request frames. Responses are written at once, and a second task writes whatever the
//! socket did not accept. All tasks run on the shard's thread and share one read buffer, so an idle connection holds no
//! buffer. A connection with a complete request waiting is not read, which lets TCP push back on the client.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use seedlog_core::ids::ConnId;
use seedlog_net::server::{Close, Connection};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::server::acceptor::Place;

/// The size of one read.
const READ_BYTES: usize = 256 << 10;
/// If at least this many bytes of a frame are missing, they are read straight into the frame's own memory.
const DIRECT_FROM: usize = 16 << 10;
/// After a frame that was larger than one read, only this much of the next frame is read before its length is known.
/// Nearly all of it then goes straight into its own memory.
const HEAD_BYTES: usize = 4 << 10;
/// A connection may buffer this many bytes even when the receive budget is used up, so small requests always get
/// through.
const SMALL_BYTES: usize = 16 << 10;
/// The maximum number of slices in one write.
const SLICES: usize = 64;
/// Responses up to this size are copied into one slice.
const JOINED_BYTES: usize = 512;
/// The interval at which a connection that is not being read is polled for a disconnect.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A client that has closed its sending side still gets its responses. It may also be gone, which only a write would
/// reveal. After this many polls without progress it counts as gone.
const LOOKS_AFTER_END: u32 = 5;
/// The time that a connection which the broker closes gets to read its last responses.
const LAST_ANSWERS: Duration = Duration::from_secs(1);
/// The limit for the unsent bytes of all closing connections together. The core no longer accounts for them.
const LAST_BYTES: usize = 8 << 20;

/// The overdraft passes to another connection if its owner has read nothing for this long.
const LENT_FOR: Duration = Duration::from_millis(500);

/// The permission for one connection to exceed the receive budget, so that a large request can complete.
#[derive(Clone, Copy)]
struct Lent {
    to: ConnId,
    /// When the owner last read something.
    at: Instant,
    /// The owner's request is complete and waits to be decoded. The overdraft must not pass on meanwhile, or complete
    /// requests would pile up without a bound.
    whole: bool,
}

/// The state that a shard's connections share with its event loop.
pub struct Intake {
    /// The connections that the loop must poll.
    noted: RefCell<VecDeque<ConnId>>,
    /// Wakes the loop when a connection becomes ready.
    pub stirred: Notify,
    /// The receive budget: bytes that may still be read before the core grants more.
    room: Cell<u64>,
    /// Bytes that were read but not yet reported to the core.
    untold: Cell<u64>,
    opened: Notify,
    /// Only one connection at a time has the overdraft, until its request is decoded. Without it, a request larger than
    /// the shard's budget could never complete.
    lent: Cell<Option<Lent>>,
    /// The unsent bytes of closing connections.
    last_bytes: Cell<usize>,
    /// Response bytes that sockets have accepted, in the core's accounting.
    sent: RefCell<Vec<(ConnId, u64)>>,
    buffer: RefCell<Vec<u8>>,
}

impl Intake {
    /// Creates the state for a shard without connections.
    pub fn new() -> Rc<Intake> {
        Rc::new(Intake {
            noted: RefCell::default(),
            stirred: Notify::new(),
            room: Cell::new(u64::MAX),
            untold: Cell::new(0),
            opened: Notify::new(),
            lent: Cell::new(None),
            last_bytes: Cell::new(0),
            sent: RefCell::default(),
            buffer: RefCell::new(vec![0; READ_BYTES]),
        })
    }

    /// Takes the connections to poll in this turn.
    pub fn take_noted(&self) -> VecDeque<ConnId> {
        self.noted.take()
    }

    /// Whether any connection must be polled.
    pub fn has_noted(&self) -> bool {
        !self.noted.borrow().is_empty()
    }

    /// Whether sent bytes have yet to be reported to the core.
    pub fn has_sent(&self) -> bool {
        !self.sent.borrow().is_empty()
    }

    /// Takes the bytes sent since the last call.
    pub fn take_sent(&self) -> Vec<(ConnId, u64)> {
        self.sent.take()
    }

    /// Sets the receive budget that the core grants, less the bytes that it does not know of yet.
    pub fn set_room(&self, room: u64) {
        let room = room.saturating_sub(self.untold.get());
        if self.room.replace(room) == 0 && room > 0 {
            self.opened.notify_waiters();
        }
    }

    fn is_open(&self) -> bool {
        self.room.get() > 0
    }

    /// Whether this connection has the overdraft. It receives it if no other connection is using it.
    fn lends_to(&self, conn: ConnId) -> bool {
        let lent = self.lent.get();
        if lent.is_some_and(|lent| lent.to == conn) {
            return true;
        }
        let free = lent.is_none_or(|lent| !lent.whole && lent.at.elapsed() >= LENT_FOR);
        if free {
            self.lent.set(Some(Lent {
                to: conn,
                at: Instant::now(),
                whole: false,
            }));
        }
        free
    }

    fn is_lent_to(&self, conn: ConnId) -> bool {
        self.lent.get().is_some_and(|lent| lent.to == conn)
    }

    /// Records a read by the overdraft's owner, and whether its request is now complete.
    fn read_on_loan(&self, conn: ConnId, whole: bool) {
        if self.is_lent_to(conn) {
            self.lent.set(Some(Lent {
                to: conn,
                at: Instant::now(),
                whole,
            }));
        }
    }

    /// Releases this connection's overdraft, because its request was decoded or never will be.
    fn take_back(&self, conn: ConnId) {
        if self.is_lent_to(conn) {
            self.lent.set(None);
            self.opened.notify_waiters();
        }
    }

    /// Charges a read to the budget. Any number of connections may read between two turns, and one turn does not poll
    /// them all.
    fn took(&self, bytes: u64) {
        self.room.set(self.room.get().saturating_sub(bytes));
        self.untold.set(self.untold.get() + bytes);
    }
}

/// A response that is not completely sent.
struct Answer {
    pieces: VecDeque<Bytes>,
    /// The memory that the core still accounts for this response.
    held: u64,
    /// The codec built this response, so the core does not account for it.
    apart: bool,
}

/// A client connection.
pub struct Link {
    conn: ConnId,
    stream: TcpStream,
    /// Decodes the connection's requests and orders its responses.
    pub codec: RefCell<Connection>,
    intake: Rc<Intake>,
    answers: RefCell<VecDeque<Answer>>,
    unsent: Cell<usize>,
    /// The part of `unsent` that the core does not account for.
    apart: Cell<usize>,
    /// See [`PREFIX_BYTES`].
    sends_large: Cell<bool>,
    /// Whether the connection is in [`ShardSockets::ready`].
    noted: Cell<bool>,
    /// Nothing more will be read.
    ended: Cell<bool>,
    /// Responses can no longer be delivered.
    lost: Cell<bool>,
    /// The client has closed its side while there was still something to read.
    leaving: Cell<bool>,
    /// The socket has accepted bytes since the last poll.
    moved: Cell<bool>,
    broken: RefCell<Option<Close>>,
    may_read: Notify,
    may_write: Notify,
    /// Notified when all responses are written, or none can be.
    emptied: Notify,
    /// Bytes that were read but not yet reported to the core.
    untold: Cell<u64>,
    /// What the core was last told: the number of buffered bytes, and whether a complete request is waiting.
    pub told: Cell<(usize, bool)>,
    /// The lists of blocked connections that this one is in, with one bit per kind of request.
    pub blocked: Cell<u8>,
    /// Whether the core was told that the client has closed its sending side.
    pub told_leaving: Cell<bool>,
    /// Dropped after `stream`, because a closing connection still uses its descriptor.
    _place: Place,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.has_told();
        self.intake.take_back(self.conn);
    }
}

/// A connection's tasks. Dropping this aborts them.
pub struct Tasks {
    reader: JoinHandle<()>,
    writer: JoinHandle<()>,
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.reader.abort();
        self.writer.abort();
    }
}

impl Tasks {
    /// Stops reading, and closes the connection once its responses are sent or [`CLOSE_TIMEOUT`] has passed. Closes it
    /// at once if too many bytes are unsent.
    pub fn end_gracefully(self, link: Rc<Link>) {
        self.reader.abort();
        link.intake.take_back(link.conn);
        let bytes = link.unsent();
        let intake = link.intake.clone();
        let all = intake.last_bytes.get() + bytes;
        if bytes == 0 || all > LAST_BYTES {
            return;
        }
        intake.last_bytes.set(all);
        tokio::task::spawn_local(async move {
            let _ = tokio::time::timeout(LAST_ANSWERS, link.drained()).await;
            drop((self, link));
            intake.last_bytes.set(intake.last_bytes.get() - bytes);
        });
    }
}

/// Starts the tasks of a new connection.
pub fn serve(
    conn: ConnId,
    stream: TcpStream,
    place: Place,
    codec: Connection,
    intake: &Rc<Intake>,
) -> (Rc<Link>, Tasks) {
    let link = Rc::new(Link {
        conn,
        stream,
        codec: RefCell::new(codec),
        intake: intake.clone(),
        answers: RefCell::default(),
        unsent: Cell::new(0),
        apart: Cell::new(0),
        sends_large: Cell::new(false),
        noted: Cell::new(false),
        ended: Cell::new(false),
        lost: Cell::new(false),
        leaving: Cell::new(false),
        moved: Cell::new(false),
        broken: RefCell::default(),
        may_read: Notify::new(),
        may_write: Notify::new(),
        emptied: Notify::new(),
        untold: Cell::new(0),
        told: Cell::new((0, false)),
        blocked: Cell::new(0),
        told_leaving: Cell::new(false),
        _place: place,
    });
    let tasks = Tasks {
        reader: tokio::task::spawn_local(read_all(link.clone())),
        writer: tokio::task::spawn_local(write_rest(link.clone())),
    };
    (link, tasks)
}

impl Link {
    /// Queues this connection to be polled by the loop.
    pub fn note(&self) {
        if !self.noted.replace(true) {
            self.intake.noted.borrow_mut().push_back(self.conn);
            self.intake.stirred.notify_one();
        }
    }

    /// Records that the loop has taken this connection from the queue.
    pub fn looked_at(&self) {
        self.noted.set(false);
    }

    /// Records that the core knows of all bytes read so far.
    pub fn has_told(&self) {
        let told = self.untold.take();
        self.intake.untold.set(self.intake.untold.get() - told);
    }

    /// Resumes reading after the waiting request was decoded.
    pub fn read_on(&self) {
        if self.intake.lent.get().is_some_and(|lent| lent.whole) {
            self.intake.take_back(self.conn);
        }
        self.may_read.notify_one();
    }

    /// Whether nothing more will arrive beyond what the codec has buffered.
    pub fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Whether every request has its response, and the socket has accepted them all.
    pub fn is_answered(&self) -> bool {
        self.unsent.get() == 0 && self.codec.borrow().pending_calls() == 0
    }

    /// Whether responses can no longer be delivered. Buffered requests are then useless too.
    pub fn is_lost(&self) -> bool {
        self.lost.get()
    }

    /// The client has closed its side, maybe before all it sent was read.
    pub fn is_leaving(&self) -> bool {
        self.leaving.get() || self.ended.get()
    }

    /// Takes the reason to close the connection, if it has sent an invalid frame.
    pub fn take_broken(&self) -> Option<Close> {
        self.broken.take()
    }

    /// The response bytes that the socket has not accepted yet.
    pub fn unsent(&self) -> usize {
        self.unsent.get()
    }

    /// The part of [`ClientSocket::unsent`] that the core does not account for.
    pub fn unsent_apart(&self) -> usize {
        self.apart.get()
    }

    /// Queues a response, for which the core accounts `held` bytes.
    pub fn answer(&self, pieces: Vec<Bytes>, held: u64) {
        if pieces.is_empty() && held == 0 {
            return;
        }
        let size: usize = pieces.iter().map(Bytes::len).sum();
        self.unsent.set(self.unsent.get() + size);
        let apart = held == 0;
        if apart {
            self.apart.set(self.apart.get() + size);
        }
        self.answers.borrow_mut().push_back(Answer {
            pieces: pieces.into(),
            held,
            apart,
        });
    }

    /// Writes what the socket accepts now. The writer task sends the rest.
    pub fn flush(&self) {
        if !self.write_some() {
            self.may_write.notify_one();
        }
    }

    /// Waits until all queued responses are written, or cannot be.
    pub async fn drained(&self) {
        while self.unsent.get() > 0 && !self.lost.get() {
            self.emptied.notified().await;
        }
    }

    /// Writes queued responses. Returns false if the socket would block.
    fn write_some(&self) -> bool {
        loop {
            let mut answers = self.answers.borrow_mut();
            let pieces = answers.iter().flat_map(|answer| &answer.pieces);
            match self.write(pieces.take(SLICES)) {
                Ok(size) => self.written(&mut answers, size),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => {
                    self.lose();
                    return true;
                }
            }
            if answers.is_empty() {
                return true;
            }
        }
    }

    /// Makes at most one system call. Small responses are copied together, because `send` is cheaper than `writev`,
    /// which passes through the kernel's file layer.
    fn write<'a>(&self, pieces: impl Iterator<Item = &'a Bytes> + Clone) -> io::Result<usize> {
        let (mut joined, mut size) = ([0; JOINED_BYTES], 0);
        for piece in pieces.clone() {
            let Some(room) = joined.get_mut(size..size + piece.len()) else {
                let slices = Vec::from_iter(pieces.map(|piece| IoSlice::new(piece)));
                return self.stream.try_write_vectored(&slices);
            };
            room.copy_from_slice(piece);
            size += piece.len();
        }
        match size {
            0 => Ok(0),
            _ => self.stream.try_write(&joined[..size]),
        }
    }

    fn written(&self, answers: &mut VecDeque<Answer>, mut size: usize) {
        self.unsent.set(self.unsent.get() - size);
        self.moved.set(true);
        let mut sent = 0;
        while let Some(answer) = answers.front_mut() {
            while let Some(piece) = answer.pieces.front_mut() {
                let taken = piece.len().min(size);
                piece.advance(taken);
                size -= taken;
                if answer.apart {
                    self.apart.set(self.apart.get() - taken);
                }
                let told = answer.held.min(taken as u64);
                answer.held -= told;
                sent += told;
                if !piece.is_empty() {
                    break;
                }
                answer.pieces.pop_front();
            }
            if !answer.pieces.is_empty() {
                break;
            }
            sent += answer.held;
            answers.pop_front();
        }
        if answers.is_empty() {
            self.emptied.notify_one();
        }
        if sent > 0 {
            self.intake.sent.borrow_mut().push((self.conn, sent));
        }
    }

    /// Marks the socket as broken. Otherwise a complete request would wait forever for earlier responses to drain.
    fn lose(&self) {
        self.lost.set(true);
        self.end();
    }

    fn end(&self) {
        self.ended.set(true);
        self.emptied.notify_one();
        self.intake.take_back(self.conn);
        self.note();
    }

    /// Reads once. Returns the number of bytes, or `None` if the socket would block.
    fn read_some(&self) -> io::Result<Option<usize>> {
        let mut codec = self.codec.borrow_mut();
        let open = self.intake.is_open();
        let lent = !open && self.intake.is_lent_to(self.conn);
        let read = if (open || lent) && codec.missing() >= DIRECT_FROM {
            let read = self.stream.try_read_buf(&mut codec.room());
            if let Ok(size) = read {
                codec.filled(size);
            }
            read
        } else {
            let mut buffer = self.intake.buffer.borrow_mut();
            let most = match open {
                true if self.sends_large.get() => HEAD_BYTES,
                true => READ_BYTES,
                false if lent => codec.missing().max(1),
                false => SMALL_BYTES.saturating_sub(codec.buffered_bytes()).max(1),
            };
            let read = self.stream.try_read(&mut buffer[..most]);
            if let Ok(size) = read {
                if let Err(close) = codec.arrived(&buffer[..size]) {
                    *self.broken.borrow_mut() = Some(close);
                    return Ok(Some(0));
                }
                self.sends_large.set(codec.missing() >= READ_BYTES);
            }
            read
        };
        if read.is_ok() {
            self.intake.read_on_loan(self.conn, codec.has_frame());
        }
        match read {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            read => read.map(|size| {
                self.intake.took(size as u64);
                self.untold.set(self.untold.get() + size as u64);
                Some(size)
            }),
        }
    }

    fn may_read_now(&self) -> bool {
        let codec = self.codec.borrow();
        let small = codec.buffered_bytes() < SMALL_BYTES;
        let may = self.intake.is_open() || small;
        !codec.has_frame() && (may || (codec.missing() > 0 && self.intake.lends_to(self.conn)))
    }

    /// Checks whether the client has closed its side, or the connection is broken.
    async fn look(&self) {
        let both = Interest::READABLE | Interest::WRITABLE;
        match self.stream.ready(both).await {
            Ok(ready) if ready.is_write_closed() => self.lose(),
            Ok(ready) if ready.is_read_closed() && !self.leaving.replace(true) => self.note(),
            Ok(_) => {}
            Err(_) => self.lose(),
        }
    }
}

async fn read_all(link: Rc<Link>) {
    while !link.ended.get() {
        if !link.may_read_now() {
            tokio::select! {
                () = link.may_read.notified() => {}
                () = link.intake.opened.notified() => {}
                () = tokio::time::sleep(LOOK_EVERY) => link.look().await,
            }
            continue;
        }
        if link.stream.readable().await.is_err() {
            break;
        }
        match link.read_some() {
            Ok(None) => continue,
            Ok(Some(0)) | Err(_) => break,
            Ok(Some(_)) => link.note(),
        }
        // Let other connections read.
        tokio::task::yield_now().await;
    }
    link.end();
    look_after_end(link).await;
}

/// After the client has closed its sending side, keeps the connection for as long as its responses make progress.
async fn look_after_end(link: Rc<Link>) {
    let mut quiet = 0;
    while quiet < LOOKS_AFTER_END {
        tokio::time::sleep(LOOK_EVERY).await;
        link.look().await;
        // Waiting for memory or for the client to read does not count as idle. The core has its own timeouts for both.
        let waits = link.unsent() > 0 || link.codec.borrow().has_frame();
        quiet = match link.moved.take() || waits {
            true => 0,
            false => quiet + 1,
        };
    }
    link.lose();
}

async fn write_rest(link: Rc<Link>) {
    while !link.lost.get() {
        link.may_write.notified().await;
        while !link.write_some() {
            if link.stream.writable().await.is_err() {
                return link.lose();
            }
        }
        // The next request may have waited for these responses to drain.
        link.note();
    }
}
