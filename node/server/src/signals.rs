//! Handles the signals that stop the process (SIGINT, SIGTERM and SIGHUP), and keeps SIGXFSZ from stopping it.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that request a shutdown.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if the parent process has set SIGHUP to be ignored (`nohup`).
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the handlers. It must be called inside a runtime.
    pub fn listen() -> io::Result<Signals> {
        let hangup = SignalKind::hangup();
        let ignored = seedlog_base::os::is_ignored(hangup.as_raw_value());
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: if ignored { None } else { Some(signal(hangup)?) },
        })
    }

    /// Waits for the next signal.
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
        // A closing terminal causes two SIGHUPs, from the shell and from the kernel. The second must not force an exit.
        self.hangup = None;
    }
}

/// Makes a write beyond `ulimit -f` fail with EFBIG, instead of ending the process silently with SIGXFSZ. It must be
/// called inside a runtime, and the handler stays installed.
pub fn survive_file_size_limit() -> io::Result<()> {
    signal(SignalKind::from_raw(libc::SIGXFSZ)).map(drop)
}
