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
use seedlog_base::transport::Transport;
use seedlog_core::contract::Input;
use seedlog_core::ids::ConnId;
use seedlog_handle::admission::EVICTED;
use seedlog_handle::permit::ConnectionPermit;
use seedlog_net::server::{Close, Connection};
use tokio::io::Interest;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The size of one read.
const READ_BYTES: usize = 256 << 10;
/// If at least this many bytes of a frame are missing, they are read straight into the frame's own memory.
const DIRECT_FROM: usize = 16 << 10;
/// After a frame that was larger than one read, only this much of the next frame is read before its length is known.
/// Nearly all of it then goes straight into its own memory.
const PREFIX_BYTES: usize = 4 << 10;
/// A connection may buffer this many bytes even when the receive budget is used up, so small requests always get
/// through.
const SMALL_BYTES: usize = 16 << 10;
/// The size of one read before the login, so that an unauthenticated client buffers little beyond one frame.
const LOGIN_READ_BYTES: usize = 4 << 10;
/// The maximum number of slices in one write.
const SLICES: usize = 64;
/// Responses up to this size are copied into one slice.
const JOINED_BYTES: usize = 512;
/// The interval at which a connection that is not being read is polled for a disconnect.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Full sockets are tried at most this often.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A client that has closed its sending side still gets its responses. It may also be gone, which only a write would
/// reveal. After this many polls without progress it counts as gone.
const POLLS_AFTER_EOF: u32 = 5;
/// The time that a connection which the broker closes gets to read its last responses.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The limit for the unsent bytes of all closing connections together. The core no longer accounts for them.
const CLOSING_BYTES_MAX: usize = 8 << 20;

/// The overdraft passes to another connection if its owner has read nothing for this long.
const OVERDRAFT_TIMEOUT: Duration = Duration::from_millis(500);

/// The permission for one connection to exceed the receive budget, so that a large request can complete.
#[derive(Clone, Copy)]
struct Overdraft {
    owner: ConnId,
    /// When the owner last read something.
    last_read_at: Instant,
    /// The owner's request is complete and waits to be decoded. The overdraft must not pass on meanwhile, or complete
    /// requests would pile up without a bound.
    is_complete: bool,
}

/// The state that a shard's connections share with its event loop.
pub struct ShardSockets {
    /// The connections that the loop must poll.
    ready: RefCell<VecDeque<ConnId>>,
    /// Wakes the loop when a connection becomes ready.
    pub wakeup: Notify,
    /// The receive budget: bytes that may still be read before the core grants more.
    budget: Cell<u64>,
    /// Bytes that were read but not yet reported to the core.
    unreported: Cell<u64>,
    budget_available: Notify,
    /// Only one connection at a time has the overdraft, until its request is decoded. Without it, a request larger than
    /// the shard's budget could never complete.
    overdraft: Cell<Option<Overdraft>>,
    /// The last overdraft ended without a complete request, so waiting for the next one may take any time.
    has_overdraft_failed: Cell<bool>,
    /// The unsent bytes of closing connections.
    closing_bytes: Cell<usize>,
    /// Response bytes that sockets have accepted, in the core's accounting.
    sent: RefCell<Vec<(ConnId, u64)>>,
    probe_at: Cell<Instant>,
    buffer: RefCell<Vec<u8>>,
}

impl ShardSockets {
    /// Creates the state for a shard without connections.
    pub fn new() -> Rc<ShardSockets> {
        Rc::new(ShardSockets {
            ready: RefCell::default(),
            wakeup: Notify::new(),
            budget: Cell::new(u64::MAX),
            unreported: Cell::new(0),
            budget_available: Notify::new(),
            overdraft: Cell::new(None),
            has_overdraft_failed: Cell::new(false),
            closing_bytes: Cell::new(0),
            sent: RefCell::default(),
            probe_at: Cell::new(Instant::now()),
            buffer: RefCell::new(vec![0; READ_BYTES]),
        })
    }

    /// Takes the connections to poll in this turn.
    pub fn take_ready(&self) -> VecDeque<ConnId> {
        self.ready.take()
    }

    /// Whether any connection must be polled.
    pub fn has_ready(&self) -> bool {
        !self.ready.borrow().is_empty()
    }

    /// Whether sent bytes have yet to be reported to the core.
    pub fn has_sent(&self) -> bool {
        !self.sent.borrow().is_empty()
    }

    /// Finds the clients that only seem stalled, before the core closes any. It writes to the full sockets, which shows
    /// a slow reader's progress. It returns the reports for the senders that wait for the receive budget.
    pub fn probe<'a>(
        &self,
        now: Instant,
        sockets: impl Iterator<Item = &'a ClientSocket>,
    ) -> Vec<Input> {
        let mut reports = Vec::new();
        if now < self.probe_at.get() {
            return reports;
        }
        self.probe_at.set(now + PROBE_INTERVAL);
        for socket in sockets.filter(|it| !it.lost.get()) {
            if socket.unsent() > 0 && socket.write_some() {
                socket.mark_ready();
            }
            // Otherwise thousands of senders that stall in turn could keep the budget for half a second each.
            if !self.has_overdraft_failed.get() {
                reports.extend(socket.left_unread());
            }
        }
        reports
    }

    /// Takes the bytes sent since the last call.
    pub fn take_sent(&self) -> Vec<(ConnId, u64)> {
        self.sent.take()
    }

    /// Sets the receive budget that the core grants, less the bytes that it does not know of yet.
    pub fn set_budget(&self, budget: u64) {
        let budget = budget.saturating_sub(self.unreported.get());
        if self.budget.replace(budget) == 0 && budget > 0 {
            self.budget_available.notify_waiters();
        }
    }

    fn has_budget(&self) -> bool {
        self.budget.get() > 0
    }

    /// Whether this connection has the overdraft. It receives it if no other connection is using it.
    fn try_take_overdraft(&self, conn: ConnId) -> bool {
        let overdraft = self.overdraft.get();
        if overdraft.is_some_and(|overdraft| overdraft.owner == conn) {
            return true;
        }
        let free = overdraft.is_none_or(|overdraft| {
            !overdraft.is_complete && overdraft.last_read_at.elapsed() >= OVERDRAFT_TIMEOUT
        });
        if free {
            if overdraft.is_some() {
                self.has_overdraft_failed.set(true);
            }
            self.overdraft.set(Some(Overdraft {
                owner: conn,
                last_read_at: Instant::now(),
                is_complete: false,
            }));
        }
        free
    }

    fn has_overdraft(&self, conn: ConnId) -> bool {
        self.overdraft
            .get()
            .is_some_and(|overdraft| overdraft.owner == conn)
    }

    /// Records a read by the overdraft's owner, and whether its request is now complete.
    fn update_overdraft(&self, conn: ConnId, is_complete: bool) {
        if self.has_overdraft(conn) {
            self.overdraft.set(Some(Overdraft {
                owner: conn,
                last_read_at: Instant::now(),
                is_complete,
            }));
        }
    }

    /// Releases this connection's overdraft, because its request was decoded or never will be.
    fn release_overdraft(&self, conn: ConnId) {
        if let Some(overdraft) = self.overdraft.get().filter(|it| it.owner == conn) {
            self.has_overdraft_failed.set(!overdraft.is_complete);
            self.overdraft.set(None);
            self.budget_available.notify_waiters();
        }
    }

    /// Charges a read to the budget. Any number of connections may read between two turns, and one turn does not poll
    /// them all.
    fn charge(&self, bytes: u64) {
        self.budget.set(self.budget.get().saturating_sub(bytes));
        self.unreported.set(self.unreported.get() + bytes);
    }
}

/// A response that is not completely sent.
struct QueuedResponse {
    pieces: VecDeque<Bytes>,
    /// The memory that the core still accounts for this response.
    held: u64,
    /// The codec built this response, so the core does not account for it.
    untracked: bool,
}

/// A client connection.
pub struct ClientSocket {
    conn: ConnId,
    stream: Transport,
    /// Decodes the connection's requests and orders its responses.
    pub codec: RefCell<Connection>,
    sockets: Rc<ShardSockets>,
    responses: RefCell<VecDeque<QueuedResponse>>,
    unsent: Cell<usize>,
    /// The part of `unsent` that the core does not account for.
    untracked: Cell<usize>,
    /// See [`PREFIX_BYTES`].
    sends_large: Cell<bool>,
    /// Whether the connection is in [`ShardSockets::ready`].
    ready: Cell<bool>,
    /// Whether nothing more will be read.
    ended: Cell<bool>,
    /// Responses can no longer be delivered.
    lost: Cell<bool>,
    /// Whether the client has closed its sending side, with bytes still to be read.
    leaving: Cell<bool>,
    /// The socket has accepted bytes since the last poll.
    has_progressed: Cell<bool>,
    broken: RefCell<Option<Close>>,
    may_read: Notify,
    may_write: Notify,
    /// Notified when all responses are written, or none can be.
    emptied: Notify,
    /// Bytes that were read but not yet reported to the core.
    unreported: Cell<u64>,
    /// What the core was last told: the number of buffered bytes, and whether a complete request is waiting.
    pub reported: Cell<(usize, bool)>,
    /// The lists of blocked connections that this one is in, with one bit per budget.
    pub blocked: Cell<u8>,
    /// Whether the core was told that the client has closed its sending side.
    pub reported_leaving: Cell<bool>,
    /// Dropped after `stream`, because a closing connection still uses its descriptor.
    permit: ConnectionPermit,
}

impl Drop for ClientSocket {
    fn drop(&mut self) {
        self.mark_reported();
        self.sockets.release_overdraft(self.conn);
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
    pub fn end_gracefully(self, socket: Rc<ClientSocket>) {
        self.reader.abort();
        socket.sockets.release_overdraft(socket.conn);
        let bytes = socket.unsent();
        let sockets = socket.sockets.clone();
        let all = sockets.closing_bytes.get() + bytes;
        if bytes == 0 || all > CLOSING_BYTES_MAX {
            return;
        }
        sockets.closing_bytes.set(all);
        tokio::task::spawn_local(async move {
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, socket.drained()).await;
            drop((self, socket));
            sockets
                .closing_bytes
                .set(sockets.closing_bytes.get() - bytes);
        });
    }
}

/// Starts the tasks of a new connection.
pub fn serve(
    conn: ConnId,
    stream: Transport,
    permit: ConnectionPermit,
    codec: Connection,
    sockets: &Rc<ShardSockets>,
) -> (Rc<ClientSocket>, Tasks) {
    let awaits_login = codec.awaits_login();
    let socket = Rc::new(ClientSocket {
        conn,
        stream,
        codec: RefCell::new(codec),
        sockets: sockets.clone(),
        responses: RefCell::default(),
        unsent: Cell::new(0),
        untracked: Cell::new(0),
        sends_large: Cell::new(false),
        ready: Cell::new(false),
        ended: Cell::new(false),
        lost: Cell::new(false),
        leaving: Cell::new(false),
        has_progressed: Cell::new(false),
        broken: RefCell::default(),
        may_read: Notify::new(),
        may_write: Notify::new(),
        emptied: Notify::new(),
        unreported: Cell::new(0),
        reported: Cell::new((0, false)),
        blocked: Cell::new(0),
        reported_leaving: Cell::new(false),
        permit,
    });
    let tasks = Tasks {
        reader: if awaits_login {
            tokio::task::spawn_local(read_until_evicted(socket.clone()))
        } else {
            tokio::task::spawn_local(read_all(socket.clone()))
        },
        writer: tokio::task::spawn_local(write_rest(socket.clone())),
    };
    (socket, tasks)
}

impl ClientSocket {
    /// Queues this connection to be polled by the loop.
    pub fn mark_ready(&self) {
        if !self.ready.replace(true) {
            self.sockets.ready.borrow_mut().push_back(self.conn);
            self.sockets.wakeup.notify_one();
        }
    }

    /// Records that the loop has taken this connection from the queue.
    pub fn clear_ready(&self) {
        self.ready.set(false);
    }

    /// Records that the core knows of all bytes read so far.
    pub fn mark_reported(&self) {
        let reported = self.unreported.take();
        self.sockets
            .unreported
            .set(self.sockets.unreported.get() - reported);
    }

    /// The repeated report of a partial request, if the client has sent much more of it than the shard has read.
    fn left_unread(&self) -> Option<Input> {
        let (bytes, whole) = self.reported.get();
        if whole || bytes < SMALL_BYTES {
            return None;
        }
        let codec = self.codec.borrow();
        let waits =
            !codec.awaits_login() && self.stream.unread() >= codec.missing().min(SMALL_BYTES);
        waits.then_some(Input::Receiving {
            conn: self.conn,
            bytes: bytes as u64,
            whole,
        })
    }

    /// Resumes reading after the waiting request was decoded.
    pub fn resume_reading(&self) {
        if self
            .sockets
            .overdraft
            .get()
            .is_some_and(|overdraft| overdraft.is_complete)
        {
            self.sockets.release_overdraft(self.conn);
        }
        self.may_read.notify_one();
    }

    /// Stops or resumes the reading and decoding of requests, for a quota.
    pub fn set_paused(&self, is_paused: bool) {
        self.codec.borrow_mut().set_paused(is_paused);
        if !is_paused {
            self.may_read.notify_one();
            self.mark_ready();
        }
    }

    /// Records that the client has logged in.
    pub fn set_authenticated(&self) {
        self.permit.admitted.set_authenticated();
    }

    /// Whether nothing more will arrive beyond what the codec has buffered.
    pub fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Whether every request has its response, and the socket has accepted them all.
    pub fn all_responses_sent(&self) -> bool {
        self.unsent() == 0 && self.codec.borrow().pending_requests() == 0
    }

    /// Whether responses can no longer be delivered. Buffered requests are then useless too.
    pub fn is_lost(&self) -> bool {
        self.lost.get()
    }

    /// Whether the client has closed its sending side, even if not all its bytes were read yet.
    pub fn is_leaving(&self) -> bool {
        self.leaving.get() || self.ended.get()
    }

    /// Takes the reason to close the connection, if it has sent an invalid frame.
    pub fn take_broken(&self) -> Option<Close> {
        self.broken.take()
    }

    /// The response bytes that the socket has not accepted yet.
    pub fn unsent(&self) -> usize {
        self.unsent.get() + self.stream.unflushed()
    }

    /// The part of [`ClientSocket::unsent`] that the core does not account for.
    pub fn unsent_untracked(&self) -> usize {
        self.untracked.get()
    }

    /// Queues a response, for which the core accounts `held` bytes.
    pub fn queue_response(&self, pieces: Vec<Bytes>, held: u64) {
        if pieces.is_empty() && held == 0 {
            return;
        }
        let size: usize = pieces.iter().map(Bytes::len).sum();
        self.unsent.set(self.unsent.get() + size);
        let untracked = held == 0;
        if untracked {
            self.untracked.set(self.untracked.get() + size);
        }
        self.responses.borrow_mut().push_back(QueuedResponse {
            pieces: pieces.into(),
            held,
            untracked,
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
        while self.unsent() > 0 && !self.lost.get() {
            self.emptied.notified().await;
        }
    }

    /// Writes queued responses. Returns false if the socket would block.
    fn write_some(&self) -> bool {
        loop {
            let mut responses = self.responses.borrow_mut();
            let pieces = responses.iter().flat_map(|response| &response.pieces);
            match self.write(pieces.take(SLICES)) {
                Ok(size) => self.written(&mut responses, size),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => {
                    self.lose();
                    return true;
                }
            }
            if responses.is_empty() && self.stream.unflushed() == 0 {
                return true;
            }
        }
    }

    /// Makes at most one system call. Small responses are copied together, because `send` is cheaper than `writev`,
    /// which passes through the kernel's file layer.
    fn write<'a>(&self, pieces: impl Iterator<Item = &'a Bytes> + Clone) -> io::Result<usize> {
        let (mut joined, mut size) = ([0; JOINED_BYTES], 0);
        for piece in pieces.clone() {
            let Some(space) = joined.get_mut(size..size + piece.len()) else {
                let slices = Vec::from_iter(pieces.map(|piece| IoSlice::new(piece)));
                return self.stream.try_write_vectored(&slices);
            };
            space.copy_from_slice(piece);
            size += piece.len();
        }
        match size {
            0 => self.stream.try_flush().map(|()| 0),
            _ => self.stream.try_write(&joined[..size]),
        }
    }

    fn written(&self, responses: &mut VecDeque<QueuedResponse>, mut size: usize) {
        self.unsent.set(self.unsent.get() - size);
        self.has_progressed.set(true);
        let mut sent = 0;
        while let Some(response) = responses.front_mut() {
            while let Some(piece) = response.pieces.front_mut() {
                let taken = piece.len().min(size);
                piece.advance(taken);
                size -= taken;
                if response.untracked {
                    self.untracked.set(self.untracked.get() - taken);
                }
                let reported = response.held.min(taken as u64);
                response.held -= reported;
                sent += reported;
                if !piece.is_empty() {
                    break;
                }
                response.pieces.pop_front();
            }
            if !response.pieces.is_empty() {
                break;
            }
            sent += response.held;
            responses.pop_front();
        }
        if responses.is_empty() {
            self.emptied.notify_one();
        }
        if sent > 0 {
            self.sockets.sent.borrow_mut().push((self.conn, sent));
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
        self.sockets.release_overdraft(self.conn);
        self.mark_ready();
    }

    /// Reads once. Returns the number of bytes, or `None` if the socket would block.
    fn read_some(&self) -> io::Result<Option<usize>> {
        let mut codec = self.codec.borrow_mut();
        let open = self.sockets.has_budget();
        let overdraft = !open && self.sockets.has_overdraft(self.conn);
        let read = if (open || overdraft) && !codec.awaits_login() && codec.missing() >= DIRECT_FROM
        {
            let read = self.stream.try_read_buf(&mut codec.read_buffer());
            if let Ok(size) = read {
                codec.filled(size);
            }
            read
        } else {
            let mut buffer = self.sockets.buffer.borrow_mut();
            let max_bytes = match open {
                _ if codec.awaits_login() => LOGIN_READ_BYTES,
                true if self.sends_large.get() => PREFIX_BYTES,
                true => READ_BYTES,
                false if overdraft => codec.missing().max(1),
                false => SMALL_BYTES.saturating_sub(codec.buffered_bytes()).max(1),
            };
            let read = self.stream.try_read(&mut buffer[..max_bytes]);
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
            self.sockets.update_overdraft(self.conn, codec.has_frame());
        }
        match read {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            read => read.map(|size| {
                self.sockets.charge(size as u64);
                self.unreported.set(self.unreported.get() + size as u64);
                Some(size)
            }),
        }
    }

    fn may_read_now(&self) -> bool {
        let codec = self.codec.borrow();
        let small = codec.buffered_bytes() < SMALL_BYTES;
        let may = self.sockets.has_budget() || small;
        !codec.has_frame()
            && !codec.is_paused()
            && (may || (codec.missing() > 0 && self.sockets.try_take_overdraft(self.conn)))
    }

    /// Checks whether the client has closed its side, or the connection is broken.
    async fn poll_closed(&self) {
        let both = Interest::READABLE | Interest::WRITABLE;
        match self.stream.ready(both).await {
            Ok(ready) if ready.is_write_closed() => self.lose(),
            Ok(ready) if ready.is_read_closed() && !self.leaving.replace(true) => self.mark_ready(),
            Ok(_) => {}
            Err(_) => self.lose(),
        }
    }
}

/// Reads a connection that may have to make room for others until it has logged in.
async fn read_until_evicted(socket: Rc<ClientSocket>) {
    tokio::select! {
        () = read_all(socket.clone()) => {}
        () = socket.permit.admitted.evicted() => {
            *socket.broken.borrow_mut() = Some(Close { reason: EVICTED.into() });
            socket.end();
        }
    }
}

async fn read_all(socket: Rc<ClientSocket>) {
    while !socket.ended.get() {
        if !socket.may_read_now() {
            tokio::select! {
                () = socket.may_read.notified() => {}
                () = socket.sockets.budget_available.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => socket.poll_closed().await,
            }
            continue;
        }
        if socket.stream.readable().await.is_err() {
            break;
        }
        // A quota may have paused the connection during the wait.
        if socket.codec.borrow().is_paused() {
            continue;
        }
        let read = socket.read_some();
        // TLS answers some records by itself.
        if socket.stream.unflushed() > 0 {
            socket.may_write.notify_one();
        }
        match read {
            Ok(None) => continue,
            Ok(Some(0)) | Err(_) => break,
            Ok(Some(_)) => socket.mark_ready(),
        }
        // Let other connections read.
        tokio::task::yield_now().await;
    }
    socket.end();
    wait_after_eof(socket).await;
}

/// After the client has closed its sending side, keeps the connection for as long as its responses make progress.
async fn wait_after_eof(socket: Rc<ClientSocket>) {
    let mut quiet = 0;
    while quiet < POLLS_AFTER_EOF {
        tokio::time::sleep(POLL_INTERVAL).await;
        socket.poll_closed().await;
        // Waiting for memory or for the client to read does not count as idle. The core has its own timeouts for both.
        let waits = socket.unsent() > 0 || socket.codec.borrow().has_frame();
        quiet = if socket.has_progressed.take() || waits {
            0
        } else {
            quiet + 1
        };
    }
    socket.lose();
}

async fn write_rest(socket: Rc<ClientSocket>) {
    while !socket.lost.get() {
        socket.may_write.notified().await;
        while !socket.write_some() {
            if socket.stream.writable().await.is_err() {
                return socket.lose();
            }
        }
        // The next request may have waited for these responses to drain.
        socket.mark_ready();
    }
}
