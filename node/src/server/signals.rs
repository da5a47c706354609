//! Signals that ask for a stop, and one that must not bring one about.

use std::io::IsTerminal;
use std::os::unix::net::UnixStream;
use std::process::exit;
use std::time::Duration;
use std::{fs, io, thread};

use tokio::runtime::Builder;
use tokio::signal::unix::{signal, Signal, SignalKind};

use crate::logging::writer::tell;

/// What a shell says of a process that SIGINT ended.
const INTERRUPTED: i32 = 130;

/// Signals that ask for a stop.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// The terminal is gone. Not there where it was said to be ignored (`nohup`).
    hangup: Option<Signal>,
}

impl Signals {
    /// Hear them from now on, in a runtime.
    pub fn listen() -> io::Result<Signals> {
        let hangup = SignalKind::hangup();
        let ignored = fs::read_to_string("/proc/self/status").is_ok_and(|status| {
            let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
            let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
            mask.is_some_and(|mask| mask >> (hangup.as_raw_value() - 1) & 1 == 1)
        });
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: if ignored { None } else { Some(signal(hangup)?) },
        })
    }

    /// Wait for one.
    pub async fn recv(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => drop(hangup.recv().await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            () = hangup => {}
        }
        // The shell tells of a terminal that is gone, and then the system does: nobody asks for haste by that.
        self.hangup = None;
    }
}

/// Have a write beyond `ulimit -f` fail like any other (EFBIG). SIGXFSZ would end the process without a word. Call it in a
/// runtime; tokio keeps a handler for good.
pub fn survive_file_size_limit() -> io::Result<()> {
    signal(SignalKind::from_raw(libc::SIGXFSZ)).map(drop)
}

/// For a command that waits for other things as well: what is given can be read once a signal has come. A second
/// one ends the process.
pub fn asked_to_stop() -> io::Result<UnixStream> {
    let (told, tells) = UnixStream::pair()?;
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    thread::spawn(move || {
        runtime.block_on(async {
            signals.recv().await;
            drop(tells);
            if io::stderr().is_terminal() {
                thread::spawn(|| {
                    thread::sleep(Duration::from_secs(1));
                    tell("still finishing; press Ctrl-C again to exit immediately");
                });
            }
            signals.recv().await;
            exit(INTERRUPTED)
        })
    });
    Ok(told)
}
