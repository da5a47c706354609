//! The version that needs only POSIX. `linux.rs` describes each item.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::net::TcpStream;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::SocketAddr;
use std::process::{Command, Stdio};

use memmap2::MmapMut;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::io::{Errno, Result};
use rustix::net::SendFlags;
use rustix::process::{Pid, Signal};

use super::LOCAL_CONNECT;

pub const IS_PORTABLE: bool = true;

pub const O_DIRECT: Option<OFlags> = None;
pub const O_TMPFILE: Option<OFlags> = None;
/// A Rust program ignores SIGPIPE anyway.
pub const MSG_NOSIGNAL: SendFlags = SendFlags::empty();

/// The callers cope with this error, which some file systems of Linux return too.
pub fn allocate(_: &File, _: u64) -> Result<()> {
    Err(Errno::OPNOTSUPP)
}

pub use {allocate as allocate_ahead, allocate as unshare};

pub fn drop_cached(_: &File, _: Range<u64>) -> Result<()> {
    Ok(())
}

pub fn write_back(_: &File, _: Range<u64>, _: bool) -> io::Result<()> {
    Ok(())
}

pub fn bytes_read_by_thread() -> u64 {
    0
}

pub fn file_system_magic(_: &File) -> Result<Option<u32>> {
    Ok(None)
}

pub fn syncfs(_: &File) -> Result<()> {
    Err(Errno::NOSYS)
}

pub fn is_nocow(_: &File) -> bool {
    false
}

pub fn advise_huge_pages(_: &MmapMut) {}

pub fn has_swap() -> bool {
    false
}

pub fn grow_pipe(_: impl AsFd, _: usize) {}

/// `nice` would slow the whole process down.
pub fn nice_thread(_: i32) {}

/// With `SO_REUSEADDR`, macOS binds 127.0.0.1 beside a program that listens on all addresses, and takes its clients.
pub fn check_no_listener(address: std::net::SocketAddr) -> io::Result<()> {
    if address.port() != 0 && TcpStream::connect_timeout(&address, LOCAL_CONNECT).is_ok() {
        return Err(Errno::ADDRINUSE.into());
    }
    Ok(())
}

pub fn set_tcp_user_timeout(_: impl AsFd, _: u32) -> Result<()> {
    Ok(())
}

pub fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The caller must watch its parent itself. [`processes`] finds its orphans.
pub fn become_reaper(_: Signal) -> Result<()> {
    Ok(())
}

pub fn check_processes() -> io::Result<()> {
    if processes().is_empty() {
        Err(io::Error::other("/bin/ps lists no processes"))
    } else {
        Ok(())
    }
}

/// While the leader of a process group lives, it counts as the parent of the other members: an orphan stays in its group.
pub fn processes() -> Vec<(Pid, Pid)> {
    let mut ps = Command::new("/bin/ps");
    ps.args([
        "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=",
    ]);
    let Ok(ps) = ps.stdin(Stdio::null()).stdout(Stdio::piped()).spawn() else {
        return Vec::new();
    };
    let own = Pid::from_child(&ps);
    let listed = ps.wait_with_output().map_or(Vec::new(), |it| it.stdout);
    let row = |line: &str| {
        let mut fields = line.split_whitespace();
        let mut next = || Pid::from_raw(fields.next()?.parse().ok()?);
        let (pid, parent, group) = (next()?, next()?, next()?);
        let is_alive = pid != own && !fields.next()?.starts_with('Z');
        is_alive.then_some((pid, parent, group))
    };
    let rows = Vec::from_iter(String::from_utf8_lossy(&listed).lines().filter_map(row));
    let alive: HashSet<Pid> = rows.iter().map(|it| it.0).collect();
    let with_parent = |(pid, parent, group)| {
        let is_led = pid != group && alive.contains(&group);
        (pid, if is_led { group } else { parent })
    };
    rows.into_iter().map(with_parent).collect()
}

pub struct Poller(Vec<OwnedFd>);

impl Poller {
    pub fn new(sockets: &[BorrowedFd]) -> io::Result<Poller> {
        let owned = sockets.iter().map(BorrowedFd::try_clone_to_owned);
        owned.collect::<io::Result<_>>().map(Poller)
    }

    pub fn wait(
        &mut self,
        timeout: Option<&Timespec>,
    ) -> io::Result<impl Iterator<Item = usize> + '_> {
        let mut all = Vec::from_iter(self.0.iter().map(|it| PollFd::new(it, PollFlags::IN)));
        match poll(&mut all, timeout) {
            Ok(_) | Err(Errno::INTR) => {
                Ok((0..all.len()).filter(move |it| !all[*it].revents().is_empty()))
            }
            Err(errno) => Err(errno.into()),
        }
    }
}
