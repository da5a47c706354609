//! Reads the lines of standard input for `seedlog produce`.
//!
//! A file can be read twice, and so can a pipe that ends soon enough to be held in memory. Any other input is a stream.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use seedlog_base::config::encoding::{DecodeError, Decoder};
use seedlog_core::limits::Limits;

use super::line_error::LineError;
use crate::error::CommandError;
use crate::interrupt::stop_signal;

/// Bytes that are read at a time.
const PIECE_BYTES: usize = 64 << 10;
/// No request may be longer.
const LINE_BYTES_MAX: usize = Limits::DEFAULT.request_max_bytes;
/// A pipe that ends within this time and size is treated as a file: `cat FILE | seedlog produce`.
const HOLD_FOR: Duration = Duration::from_secs(1);
const HELD_BYTES_MAX: usize = 32 << 20;
/// Ctrl-C also ends the writer of a pipe, and the pipe's end may be seen before the signal. So much later at most.
const SIGNAL_LAG: Duration = Duration::from_millis(200);

fn failed(error: impl Into<io::Error>) -> CommandError {
    CommandError::io("standard input", error.into())
}

fn is_any_ready(fds: &mut [PollFd], timeout: Option<Duration>) -> Result<bool, CommandError> {
    let timeout = timeout.and_then(|it| Timespec::try_from(it).ok());
    loop {
        match poll(fds, timeout.as_ref()) {
            Err(Errno::INTR) => {}
            outcome => return outcome.map(|ready| ready > 0).map_err(failed),
        }
    }
}

/// The reason why `produce` stops before the end of its input.
#[derive(Debug)]
pub enum Stop {
    /// The line that was read last is invalid.
    BadLine(LineError),
    Failed(CommandError),
}

impl From<CommandError> for Stop {
    fn from(failure: CommandError) -> Stop {
        Stop::Failed(failure)
    }
}

/// The outcome of a wait for input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Woken {
    Readable,
    TimedOut,
    Stopped,
}

/// What the lines hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Any bytes, of which only LF has a meaning.
    Raw,
    /// Keys and values, whose bytes are not converted.
    Bytes,
    /// Text, which a byte order mark may declare as UTF-16.
    Json,
}

/// The bytes of standard input.
#[derive(Debug)]
pub struct Input {
    stdin: File,
    /// Becomes readable at a stop signal.
    stop: UnixStream,
    /// The initial position, if the input is a file.
    start: Option<u64>,
    /// The first bytes of a pipe.
    held: Vec<u8>,
    /// Whether the pipe ended after `held`.
    is_all_held: bool,
    content: Content,
}

impl Input {
    /// Takes standard input, and waits briefly for the end of a pipe.
    pub fn open(content: Content) -> Result<Input, CommandError> {
        let mut stdin = File::from(io::stdin().as_fd().try_clone_to_owned().map_err(failed)?);
        let is_file = stdin.metadata().map_err(failed)?.is_file();
        let mut input = Input {
            start: is_file.then(|| stdin.stream_position().ok()).flatten(),
            stdin,
            stop: stop_signal()
                .map_err(|e| CommandError::io("cannot install signal handlers", e))?,
            held: Vec::new(),
            is_all_held: false,
            content,
        };
        if input.start.is_none() && !input.stdin.is_terminal() {
            input.hold()?;
        }
        Ok(input)
    }

    fn hold(&mut self) -> Result<(), CommandError> {
        let (until, mut piece) = (Instant::now() + HOLD_FOR, vec![0; PIECE_BYTES]);
        // Untouched pages cost nothing, and growing would leave each smaller copy resident.
        self.held.reserve(HELD_BYTES_MAX + PIECE_BYTES);
        while !self.is_all_held && self.held.len() <= HELD_BYTES_MAX {
            let left = until.saturating_duration_since(Instant::now());
            if self.wait(Some(left))? != Woken::Readable {
                break;
            }
            let size = self.stdin.read(&mut piece).map_err(failed)?;
            self.held.extend_from_slice(&piece[..size]);
            self.is_all_held = size == 0;
        }
        Ok(())
    }

    fn wait(&self, timeout: Option<Duration>) -> Result<Woken, CommandError> {
        let mut both = [
            PollFd::new(&self.stdin, PollFlags::IN),
            PollFd::new(&self.stop, PollFlags::IN),
        ];
        Ok(match is_any_ready(&mut both, timeout)? {
            false => Woken::TimedOut,
            true if both[1].revents().is_empty() => Woken::Readable,
            true => Woken::Stopped,
        })
    }

    /// Fails if a stop signal has come, which may be the reason why the input has ended.
    pub fn check_not_stopped(&self) -> Result<(), CommandError> {
        let lag = self.start.map_or(SIGNAL_LAG, |_| Duration::ZERO);
        if is_any_ready(&mut [PollFd::new(&self.stop, PollFlags::IN)], Some(lag))? {
            Err(CommandError::Interrupted)
        } else {
            Ok(())
        }
    }

    /// Whether [`Input::lines`] may be called more than once.
    pub fn is_repeatable(&self) -> bool {
        self.start.is_some() || self.is_all_held
    }

    /// The bytes of a repeatable input.
    pub fn size(&self) -> u64 {
        match (self.start, self.stdin.metadata()) {
            (Some(start), Ok(file)) => file.len().saturating_sub(start),
            _ => self.held.len() as u64,
        }
    }

    /// The lines from the first one on.
    pub fn lines(&self) -> Result<Lines<'_>, CommandError> {
        if let Some(start) = self.start {
            (&self.stdin).seek(SeekFrom::Start(start)).map_err(failed)?;
        }
        Ok(Lines {
            input: self,
            held: &self.held,
            decoder: match self.content {
                Content::Raw => Decoder::raw(),
                Content::Bytes => Decoder::of_bytes(),
                Content::Json => Decoder::default(),
            },
            piece: vec![0; PIECE_BYTES],
            text: Vec::new(),
            taken: 0,
            end: None,
            number: 0,
            progress: ProgressBar::hidden(),
        })
    }
}

/// One pass over the input.
#[derive(Debug)]
pub struct Lines<'a> {
    input: &'a Input,
    /// The held bytes that are not decoded yet.
    held: &'a [u8],
    decoder: Decoder,
    piece: Vec<u8>,
    /// Decoded text, of which `taken` bytes were returned.
    text: Vec<u8>,
    taken: usize,
    /// Set once nothing follows `text`, because the input has ended or cannot be decoded.
    end: Option<Result<(), DecodeError>>,
    /// The number of the line that was read last.
    pub number: u64,
    /// Counts the bytes that are read.
    pub progress: ProgressBar,
}

impl Lines<'_> {
    /// The next line without its LF or CR LF. `idle` is called before a wait for more input.
    pub fn next(
        &mut self,
        mut idle: impl FnMut() -> Result<(), CommandError>,
    ) -> Result<Option<&[u8]>, Stop> {
        self.number += 1;
        let is_raw = self.input.content == Content::Raw;
        let mut length = 0;
        loop {
            let unseen = &self.text[self.taken + length..];
            let found = unseen.iter().position(|it| *it == b'\n');
            length += found.unwrap_or(unseen.len());
            if length > LINE_BYTES_MAX {
                return Err(Stop::BadLine(LineError::TooLong {
                    max_bytes: LINE_BYTES_MAX,
                }));
            }
            let line = self.taken..self.taken + length;
            match (found, self.end) {
                (Some(_), _) => {
                    self.taken = line.end + 1;
                    let line = &self.text[line];
                    return Ok(Some(
                        line.strip_suffix(b"\r").filter(|_| !is_raw).unwrap_or(line),
                    ));
                }
                (None, Some(Err(why))) => return Err(Stop::BadLine(why.into())),
                (None, Some(Ok(()))) => {
                    self.taken = line.end;
                    let line = &self.text[line];
                    // A file with CR line endings would become a single record.
                    if self.number == 1 && !is_raw && line.trim_ascii().contains(&b'\r') {
                        return Err(Stop::BadLine(LineError::CarriageReturns));
                    }
                    return Ok((length > 0).then_some(line));
                }
                (None, None) => self.read_more(&mut idle)?,
            }
        }
    }

    fn read_more(
        &mut self,
        mut idle: impl FnMut() -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        self.text.drain(..std::mem::take(&mut self.taken));
        let piece;
        if !self.held.is_empty() || self.input.is_all_held {
            (piece, self.held) = self.held.split_at(self.held.len().min(PIECE_BYTES));
        } else {
            let mut woken = self.input.wait(Some(Duration::ZERO))?;
            if woken == Woken::TimedOut {
                idle()?;
                woken = self.input.wait(None)?;
            }
            if woken == Woken::Stopped {
                return Err(CommandError::Interrupted);
            }
            let size = (&self.input.stdin).read(&mut self.piece).map_err(failed)?;
            piece = &self.piece[..size];
        }
        self.progress.inc(piece.len() as u64);
        let decoded = self.decoder.push(piece, &mut self.text);
        self.end = (piece.is_empty() || decoded.is_err()).then_some(decoded);
        Ok(())
    }
}
