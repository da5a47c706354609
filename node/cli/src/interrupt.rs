//! Lets `produce` and `consume` finish their work after Ctrl-C or SIGTERM, instead of dying at once.

use std::io::{self, IsTerminal};
use std::os::unix::net::UnixStream;
use std::process::exit;
use std::thread;
use std::time::Duration;

use seedlog_base::logging::writer::report_error;
use seedlog_server::signals::Signals;
use tokio::runtime::Builder;

/// The exit code that a shell reports for a process ended by SIGINT.
const INTERRUPTED: i32 = 130;

/// Returns a socket that becomes readable at the first stop signal, so that a command can poll it. A second signal
/// exits the process.
pub fn stop_signal() -> io::Result<UnixStream> {
    let (readable, writer) = UnixStream::pair()?;
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    thread::spawn(move || {
        runtime.block_on(async {
            signals.recv().await;
            drop(writer);
            if io::stderr().is_terminal() {
                thread::spawn(|| {
                    thread::sleep(Duration::from_secs(1));
                    report_error("still finishing; press Ctrl-C again to exit immediately");
                });
            }
            signals.recv().await;
            exit(INTERRUPTED)
        })
    });
    Ok(readable)
}
