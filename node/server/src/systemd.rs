//! Reports the broker's state to systemd, over the datagram socket that `NOTIFY_SOCKET` names (sd_notify(3)).
//!
//! The broker sends no `WATCHDOG=1`. The main thread could vouch only for itself, and not for the shards or their disks.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use seedlog_base::logging::escape;
use seedlog_base::logging::writer::log;
use seedlog_base::os;
use tracing::Level;

/// systemd drops a message of more than 4 KiB, and a character takes up to four bytes.
const STATUS_CHARS_MAX: usize = 1000;
/// How long `READY=1` and `STOPPING=1` wait if the socket's queue is full. Unlike a status, they are sent only once.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// A shard may finish its start after the stop has begun. Nothing is reported from then on.
static IS_STOPPING: AtomicBool = AtomicBool::new(false);
static HAS_WARNED: AtomicBool = AtomicBool::new(false);

/// Says what the broker is waiting for. `systemctl status` shows the text.
pub fn status(text: &str) {
    notify("", text);
}

/// Ends the start of the service.
pub fn ready(addresses: &[std::net::SocketAddr]) {
    let addresses = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
    notify("READY=1\n", &format!("listening on {addresses}"));
}

/// Says that a clean stop has begun.
pub fn stopping() {
    notify("STOPPING=1\n", "stopping");
    IS_STOPPING.store(true, Relaxed);
}

fn notify(change: &str, status: &str) {
    let socket = std::env::var_os("NOTIFY_SOCKET");
    let Some(socket) = socket.filter(|it| !it.is_empty() && !IS_STOPPING.load(Relaxed)) else {
        return;
    };
    match send(&socket, &message(change, status), !change.is_empty()) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock && change.is_empty() => {}
        Err(error) if !HAS_WARNED.swap(true, Relaxed) => log(
            Level::WARN,
            &format!(
                "cannot notify systemd at NOTIFY_SOCKET={}: {error}",
                socket.display()
            ),
        ),
        _ => {}
    }
}

/// The status is escaped, because a line break in it would begin another assignment.
fn message(change: &str, status: &str) -> String {
    let status = String::from_iter(escape::line(status).chars().take(STATUS_CHARS_MAX));
    format!("{change}STATUS={status}\n")
}

fn send(socket: &OsStr, message: &str, may_wait: bool) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => os::abstract_address(name)?,
        [b'/', ..] => SocketAddr::from_pathname(socket)?,
        _ => return Err(io::Error::other("expected an absolute path or @NAME")),
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.set_nonblocking(!may_wait)?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::message;

    #[test]
    fn a_status_is_one_assignment_that_systemd_accepts() {
        assert_eq!(message("", "a\nREADY=1"), "STATUS=a\\nREADY=1\n");
        assert!(message("STOPPING=1\n", &"𝄞".repeat(5000)).len() < 4096);
    }
}
