//! Sockets of one shard. A task per connection reads and cuts frames; answers are written as soon as
//! they are there, and what a socket does not take at once waits for a second task.
//!
//! All of it runs on the shard's own thread, so that connections share one buffer to read into and an
//! idle one holds no memory for its reads. Nothing is read from a connection that has a whole request
//! waiting: what a client sends beyond that stays in its socket, and TCP tells it to wait.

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

/// Bytes of one read.
const READ_BYTES: usize = 256 << 10;
/// From so many missing bytes on, a frame is read into its own memory.
const DIRECT_FROM: usize = 16 << 10;
/// Behind a frame that was larger than a read, no more than this is read of the next before its length is known: nearly all of it
/// then goes into its own memory.
const HEAD_BYTES: usize = 4 << 10;
/// What a connection may have waiting although no more may arrive: a small request is always heard.
const SMALL_BYTES: usize = 16 << 10;
/// Slices of one write.
const SLICES: usize = 64;
/// Up to so many bytes are written as one slice.
const JOINED_BYTES: usize = 512;
/// While nothing is read, so often it is looked whether the client is still there.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A client that sends no more is still answered. It may as well be gone, which only an answer shows: after so many
/// looks without one it counts as that.
const LOOKS_AFTER_END: u32 = 5;
/// A connection that is closed for a reason of its own has so long to take its last answers.
const LAST_ANSWERS: Duration = Duration::from_secs(1);
/// All such connections together may leave so many bytes to be taken: the core counts them no more.
const LAST_BYTES: usize = 8 << 20;

/// Another one reads on if who does has read nothing for so long.
const LENT_FOR: Duration = Duration::from_millis(500);

/// Who reads on although no more may arrive.
#[derive(Clone, Copy)]
struct Lent {
    to: ConnId,
    /// When it last read something.
    at: Instant,
    /// Its request is whole, and waits to be decoded: were another one let in meanwhile, whole requests would
    /// pile up without a bound.
    whole: bool,
}

/// What connections and their shard's loop tell each other.
pub struct Intake {
    /// Connections to look at.
    noted: RefCell<VecDeque<ConnId>>,
    /// There is one.
    pub stirred: Notify,
    /// Bytes that may yet arrive before the core says how many more.
    room: Cell<u64>,
    /// Bytes that arrived on connections which the loop has not looked at since.
    untold: Cell<u64>,
    opened: Notify,
    /// Who reads on although no more may arrive, until its request is decoded: one at a time, or a request
    /// larger than what a shard has room for would never be whole.
    lent: Cell<Option<Lent>>,
    /// Bytes that closed connections have yet to take.
    last_bytes: Cell<usize>,
    /// What sockets took: bytes as the core counts them.
    sent: RefCell<Vec<(ConnId, u64)>>,
    buffer: RefCell<Vec<u8>>,
}

impl Intake {
    /// Nothing is there yet.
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

    /// The connections to look at, for this turn.
    pub fn take_noted(&self) -> VecDeque<ConnId> {
        self.noted.take()
    }

    /// There are connections to look at.
    pub fn has_noted(&self) -> bool {
        !self.noted.borrow().is_empty()
    }

    /// Sockets took something that the core is yet to be told of.
    pub fn has_sent(&self) -> bool {
        !self.sent.borrow().is_empty()
    }

    /// What sockets took since this was last asked.
    pub fn take_sent(&self) -> Vec<(ConnId, u64)> {
        self.sent.take()
    }

    /// So many bytes more may arrive, less what the core has not been told of yet.
    pub fn set_room(&self, room: u64) {
        let room = room.saturating_sub(self.untold.get());
        if self.room.replace(room) == 0 && room > 0 {
            self.opened.notify_waiters();
        }
    }

    fn is_open(&self) -> bool {
        self.room.get() > 0
    }

    /// It may read on although no more may arrive, unless another one does.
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

    /// It has read something, and may have a whole request now.
    fn read_on_loan(&self, conn: ConnId, whole: bool) {
        if self.is_lent_to(conn) {
            self.lent.set(Some(Lent {
                to: conn,
                at: Instant::now(),
                whole,
            }));
        }
    }

    /// Its request is decoded, or never will be.
    fn take_back(&self, conn: ConnId) {
        if self.is_lent_to(conn) {
            self.lent.set(None);
            self.opened.notify_waiters();
        }
    }

    /// All connections may be read between two turns of the loop, and not all are looked at in one.
    fn took(&self, bytes: u64) {
        self.room.set(self.room.get().saturating_sub(bytes));
        self.untold.set(self.untold.get() + bytes);
    }
}

/// An answer on its way out.
struct Answer {
    pieces: VecDeque<Bytes>,
    /// What the core holds for it and has not been told of.
    held: u64,
    /// The core knows nothing of it.
    apart: bool,
}

/// A client connection.
pub struct Link {
    conn: ConnId,
    stream: TcpStream,
    /// Its frames and calls.
    pub codec: RefCell<Connection>,
    intake: Rc<Intake>,
    answers: RefCell<VecDeque<Answer>>,
    unsent: Cell<usize>,
    /// Of those, bytes of answers that the core knows nothing of.
    apart: Cell<usize>,
    /// See [`HEAD_BYTES`].
    sends_large: Cell<bool>,
    /// It stands in [`Intake::noted`].
    noted: Cell<bool>,
    /// Nothing more will be read.
    ended: Cell<bool>,
    /// Nothing it is answered arrives.
    lost: Cell<bool>,
    /// The client has closed its side while there was still something to read.
    leaving: Cell<bool>,
    /// The socket took something since this was last looked at.
    moved: Cell<bool>,
    broken: RefCell<Option<Close>>,
    may_read: Notify,
    may_write: Notify,
    /// Nothing waits to be written any more, or nothing can be.
    emptied: Notify,
    /// Bytes that arrived since the loop last looked at it.
    untold: Cell<u64>,
    /// The core was told that so much is waiting here, and whether a whole request is.
    pub told: Cell<(usize, bool)>,
    /// The lists in which it stands as its next request waits for room: a bit for each kind.
    pub blocked: Cell<u8>,
    /// The core was told that the client leaves.
    pub told_leaving: Cell<bool>,
    /// Dropped after `stream`: a connection that is closed and yet takes its last answers has its
    /// descriptor still.
    _place: Place,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.has_told();
        self.intake.take_back(self.conn);
    }
}

/// A connection's tasks; they end with it.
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
    /// Read no more, and end once the last answers are out, or after a while; at once if too much waits
    /// to be taken.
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

/// Start a connection.
pub fn serve(
    conn: ConnId,
    (stream, place): (TcpStream, Place),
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
    /// Have the loop look at this connection.
    pub fn note(&self) {
        if !self.noted.replace(true) {
            self.intake.noted.borrow_mut().push_back(self.conn);
            self.intake.stirred.notify_one();
        }
    }

    /// The loop looks at it.
    pub fn looked_at(&self) {
        self.noted.set(false);
    }

    /// The core knows of what has arrived here.
    pub fn has_told(&self) {
        let told = self.untold.take();
        self.intake.untold.set(self.intake.untold.get() - told);
    }

    /// What was waiting has been taken: more may be read.
    pub fn read_on(&self) {
        if self.intake.lent.get().is_some_and(|lent| lent.whole) {
            self.intake.take_back(self.conn);
        }
        self.may_read.notify_one();
    }

    /// Nothing more comes from this connection than what waits in its codec.
    pub fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Every call of it was answered, and the socket has taken that.
    pub fn is_answered(&self) -> bool {
        self.unsent.get() == 0 && self.codec.borrow().pending_calls() == 0
    }

    /// Nobody takes its answers any more: nor is there a use for what waits in its codec.
    pub fn is_lost(&self) -> bool {
        self.lost.get()
    }

    /// The client has closed its side, maybe before all it sent was read.
    pub fn is_leaving(&self) -> bool {
        self.leaving.get() || self.ended.get()
    }

    /// Why it must be closed, if what came cannot be a request.
    pub fn take_broken(&self) -> Option<Close> {
        self.broken.take()
    }

    /// Bytes of answers that the socket has not taken.
    pub fn unsent(&self) -> usize {
        self.unsent.get()
    }

    /// Bytes of them that the core knows nothing of.
    pub fn unsent_apart(&self) -> usize {
        self.apart.get()
    }

    /// Queue an answer, for which the core holds so much.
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

    /// Write what the socket takes now; the rest follows when it takes more.
    pub fn flush(&self) {
        if !self.write_some() {
            self.may_write.notify_one();
        }
    }

    /// Wait until everything queued is written, or cannot be.
    pub async fn drained(&self) {
        while self.unsent.get() > 0 && !self.lost.get() {
            self.emptied.notified().await;
        }
    }

    /// False if the socket takes no more now.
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

    /// One system call at most. `send` goes straight to the socket, and `writev` through the kernel's layer of files,
    /// which costs more than copying a few bytes together.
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

    /// The socket is broken. A request that is whole would wait for room of answers that never leave.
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

    /// Read what is there. The bytes read, or none if there are none now.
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

    /// Whether the client has closed its side, or the connection is broken.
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
        // Others have their turn.
        tokio::task::yield_now().await;
    }
    link.end();
    look_after_end(link).await;
}

/// A client that has closed its side waits for its answers, or is gone.
async fn look_after_end(link: Rc<Link>) {
    let mut quiet = 0;
    while quiet < LOOKS_AFTER_END {
        tokio::time::sleep(LOOK_EVERY).await;
        link.look().await;
        // What waits for room is not held against it, nor what it has yet to take: the core watches over that.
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
        // Who waits for room of this connection's answers goes on.
        link.note();
    }
}
