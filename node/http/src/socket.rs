//! A client's socket, and the deadlines that keep a slow client from holding it.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use seedlog_base::stream::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep};

/// The time for a request's head, from its first byte.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for a client to take all that waits for it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Idle(Instant),
    Head(Instant),
    /// A request runs. Its handler has its own deadlines.
    Busy,
}

/// What a connection waits for, and since when.
pub struct Progress {
    phase: Cell<Phase>,
    blocked_since: Cell<Option<Instant>>,
}

/// Marks a connection as busy until it is dropped.
pub struct Busy(Rc<Progress>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.phase.set(Phase::Idle(Instant::now()));
    }
}

impl Progress {
    pub fn begin_request(self: &Rc<Self>) -> Busy {
        self.phase.set(Phase::Busy);
        Busy(self.clone())
    }

    /// Completes when a deadline has passed, with the phase at that time.
    pub async fn overdue(&self) -> Phase {
        loop {
            sleep(CHECK_INTERVAL).await;
            let is_late = match self.phase.get() {
                Phase::Idle(since) => since.elapsed() >= IDLE_TIMEOUT,
                Phase::Head(since) => since.elapsed() >= HEAD_TIMEOUT,
                Phase::Busy => false,
            };
            match self.blocked_since.get() {
                Some(since) if since.elapsed() >= WRITE_TIMEOUT => return Phase::Busy,
                None if is_late => return self.phase.get(),
                _ => {}
            }
        }
    }
}

pub struct Socket {
    stream: Stream,
    progress: Rc<Progress>,
}

impl Socket {
    pub fn new(stream: Stream) -> (Socket, Rc<Progress>) {
        let progress = Rc::new(Progress {
            phase: Cell::new(Phase::Idle(Instant::now())),
            blocked_since: Cell::new(None),
        });
        let socket = Socket {
            stream,
            progress: progress.clone(),
        };
        (socket, progress)
    }

    fn note<T>(&self, poll: Poll<T>) -> Poll<T> {
        if poll.is_pending() && self.progress.blocked_since.get().is_none() {
            self.progress.blocked_since.set(Some(Instant::now()));
        }
        poll
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if let Phase::Idle(_) = self.progress.phase.get() {
            self.progress.phase.set(Phase::Head(Instant::now()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.stream.poll_write(context, slices);
        self.note(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// hyper calls this only after it has written all that it holds.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.stream.poll_flush(context);
        ready!(self.note(flushed))?;
        self.progress.blocked_since.set(None);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = &mut self.stream.tls {
            tls.send_close_notify();
        }
        ready!(self.as_mut().poll_flush(context))?;
        Pin::new(&mut self.stream.tcp).poll_shutdown(context)
    }
}
