//! Writes lines without blocking to a stream that may stall, such as a full pipe or a terminal held by Ctrl-S.
//!
//! Lines that the stream does not accept wait in a bounded backlog, which a background thread writes. When the backlog
//! is full, whole lines are dropped, and a notice in their place gives their number.

use std::os::fd::AsFd;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, mem, thread};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// A pipe that is ready takes this many bytes without a wait.
const AT_ONCE: usize = rustix::pipe::PIPE_BUF;
/// The backlog takes no further line once it holds this many bytes.
const BACKLOG_BYTES: usize = 256 << 10;
/// The size to which any process may grow a pipe, unless `fs.pipe-max-size` was lowered.
const PIPE_BYTES: usize = 1 << 20;
/// How long a process that ends waits for the stream to take the backlog.
const LAST_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Backlog {
    bytes: Vec<u8>,
    /// Lines dropped after `bytes`.
    dropped: u64,
    /// Dropped lines for which a notice was queued.
    noticed: u64,
    has_thread: bool,
    /// Set when the process is about to exit. Its last lines may exceed the backlog's limit.
    is_ending: bool,
}

/// A stream and its backlog.
#[derive(Debug)]
pub struct NonBlocking<S> {
    stream: S,
    /// Formats the line that stands for this many dropped lines.
    notice: fn(u64) -> String,
    backlog: Mutex<Backlog>,
    drained: Condvar,
}

/// Whether the stream can be read or written without a wait.
pub fn is_ready(stream: &impl AsFd, what: PollFlags) -> io::Result<bool> {
    Ok(poll(&mut [PollFd::new(stream, what)], Some(&Timespec::default()))? > 0)
}

impl<S: AsFd + Sync> NonBlocking<S> {
    /// Wraps a stream. `notice` formats the line that replaces dropped lines.
    pub fn new(stream: S, notice: fn(u64) -> String) -> NonBlocking<S> {
        NonBlocking {
            stream,
            notice,
            backlog: Mutex::default(),
            drained: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes, queues or counts one line, which includes its end.
    pub fn write(&'static self, line: &[u8]) {
        let mut backlog = self.lock();
        if backlog.bytes.len() >= BACKLOG_BYTES && !backlog.is_ending {
            backlog.dropped += 1;
            return;
        }
        let dropped = self.queue_notice(&mut backlog);
        backlog.bytes.extend_from_slice(line);
        if backlog.has_thread {
            return;
        }
        match self.write_now(&backlog.bytes) {
            Ok(taken) => drop(backlog.bytes.drain(..taken)),
            // A file on a full disk may take lines again later.
            Err(_) => {
                (backlog.bytes, backlog.dropped) = (Vec::new(), dropped + 1);
                backlog.noticed -= dropped;
            }
        }
        if !backlog.bytes.is_empty() {
            let thread = thread::Builder::new().name("log".into());
            backlog.has_thread = thread.spawn(|| self.drain()).is_ok();
        }
    }

    /// The number of lines that were dropped so far.
    pub fn dropped(&self) -> u64 {
        let backlog = self.lock();
        backlog.noticed + backlog.dropped
    }

    /// Returns the number of lines that the notice stands for.
    fn queue_notice(&self, backlog: &mut Backlog) -> u64 {
        let dropped = mem::take(&mut backlog.dropped);
        backlog.noticed += dropped;
        if dropped > 0 {
            backlog.bytes.extend((self.notice)(dropped).bytes());
        }
        dropped
    }

    /// Returns how many bytes the stream took without a wait.
    fn write_now(&self, bytes: &[u8]) -> Result<usize, Errno> {
        let mut taken = 0;
        while taken < bytes.len() && is_ready(&self.stream, PollFlags::OUT).unwrap_or(false) {
            let piece = &bytes[taken..bytes.len().min(taken + AT_ONCE)];
            match rustix::io::write(&self.stream, piece) {
                Ok(size) => taken += size,
                Err(Errno::AGAIN | Errno::INTR) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(taken)
    }

    fn drain(&self) {
        let mut backlog = self.lock();
        while !backlog.bytes.is_empty() {
            self.queue_notice(&mut backlog);
            let bytes = mem::take(&mut backlog.bytes);
            drop(backlog);
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                // An interrupted wait only brings the next try forward.
                let _ = poll(&mut [PollFd::new(&self.stream, PollFlags::OUT)], None);
                let Ok(taken) = self.write_now(rest) else {
                    break;
                };
                rest = &rest[taken..];
            }
            backlog = self.lock();
            backlog.dropped += rest.iter().filter(|it| **it == b'\n').count() as u64;
        }
        backlog.has_thread = false;
        self.drained.notify_all();
    }

    /// Runs `last_lines`, whose lines are never dropped, and gives the stream a short time to take the backlog.
    pub fn finish(&self, last_lines: impl FnOnce()) {
        self.lock().is_ending = true;
        last_lines();
        let backlog = self.lock();
        if backlog.has_thread {
            // A parent may read the pipe only after the process has ended.
            crate::os::grow_pipe(&self.stream, PIPE_BYTES);
            drop((self.drained).wait_timeout_while(backlog, LAST_WAIT, |it| it.has_thread));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, PipeReader, PipeWriter};

    use super::*;

    fn unread() -> (
        &'static NonBlocking<PipeWriter>,
        io::Lines<BufReader<PipeReader>>,
    ) {
        let (reader, writer) = io::pipe().expect("a pipe");
        let writer = NonBlocking::new(writer, |count| format!("dropped {count}\n"));
        (Box::leak(Box::new(writer)), BufReader::new(reader).lines())
    }

    /// Longer than a pipe takes at once.
    fn numbered(number: u64) -> String {
        format!("{number} {}", "x".repeat(3 * AT_ONCE))
    }

    #[test]
    fn every_line_arrives_whole_and_in_order_or_is_counted() {
        for is_ending in [false, true] {
            let (writer, lines) = unread();
            (0..200).for_each(|it| writer.write(format!("{}\n", numbered(it)).as_bytes()));
            assert!(writer.lock().bytes.len() < BACKLOG_BYTES + 4 * AT_ONCE);
            if is_ending {
                writer.finish(|| writer.write(b"the reason\n"));
            }
            let (mut lines, mut next, mut dropped) = (lines.map(|it| it.expect("text")), 0, 0);
            while next < 200 {
                let line = lines.next().expect("a line");
                if let Some(count) = line.strip_prefix("dropped ") {
                    let count: u64 = count.parse().expect("a number");
                    next += count;
                    dropped += count;
                } else {
                    assert!(line == numbered(next), "line {next}");
                    next += 1;
                }
            }
            assert_eq!((next, dropped > 0), (200, true));
            assert_eq!(writer.dropped(), dropped);
            if is_ending {
                assert_eq!(lines.next().as_deref(), Some("the reason"));
            }
        }
    }
}
