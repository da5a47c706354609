//! The version for Linux. `portable.rs` has the same items.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;

use memmap2::MmapMut;
use rustix::buffer::spare_capacity;
use rustix::event::{epoll, poll, PollFd, PollFlags, Timespec};
use rustix::fs::{fallocate, Advice, FallocateFlags, IFlags, OFlags};
use rustix::io::{Errno, Result};
use rustix::net::SendFlags;
use rustix::process::{self, Pid, Signal};

pub const IS_PORTABLE: bool = false;

pub const O_DIRECT: Option<OFlags> = Some(OFlags::DIRECT);
pub const O_TMPFILE: Option<OFlags> = Some(OFlags::TMPFILE);
pub const MSG_NOSIGNAL: SendFlags = SendFlags::NOSIGNAL;

/// Allocates a file's blocks up to `len`, and grows it to that size.
pub fn allocate(file: &File, len: u64) -> Result<()> {
    fallocate(file, FallocateFlags::empty(), 0, len)
}

/// Like [`allocate`], but the file keeps its size.
pub fn allocate_ahead(file: &File, len: u64) -> Result<()> {
    fallocate(file, FallocateFlags::KEEP_SIZE, 0, len)
}

/// Like [`allocate`], but also copies the blocks that the file shares with another.
pub fn unshare(file: &File, len: u64) -> Result<()> {
    fallocate(file, FallocateFlags::UNSHARE_RANGE, 0, len)
}

/// Drops the file's clean pages from the page cache, from this offset on.
pub fn drop_cached(file: &File, offset: u64) -> Result<()> {
    rustix::fs::fadvise(file, offset, None, Advice::DontNeed)
}

/// The magic number of a file's file system, as statfs(2) lists it.
pub fn file_system_magic(file: &File) -> Result<Option<u32>> {
    Ok(Some(rustix::fs::fstatfs(file)?.f_type as u32))
}

pub fn syncfs(file: &File) -> Result<()> {
    rustix::fs::syncfs(file)
}

/// Whether the directory has the attribute of `chattr +C`.
pub fn is_nocow(dir: &File) -> bool {
    rustix::fs::ioctl_getflags(dir).is_ok_and(|it| it.contains(IFlags::NOCOW))
}

/// Asks for transparent huge pages. Small pages work too.
pub fn advise_huge_pages(mapping: &MmapMut) {
    let _ = mapping.advise(memmap2::Advice::HugePage);
}

pub fn has_swap() -> bool {
    rustix::system::sysinfo().totalswap > 0
}

/// Grows a pipe. Other streams stay as they are.
pub fn grow_pipe(stream: impl AsFd, bytes: usize) {
    let _ = rustix::pipe::fcntl_setpipe_size(stream, bytes);
}

/// Lowers the priority of the calling thread, if the system allows that.
pub fn nice_thread(by: i32) {
    let _ = process::nice(by);
}

/// Fails if a program listens on this address. On Linux, `bind` does that itself.
pub fn check_no_listener(_: std::net::SocketAddr) -> io::Result<()> {
    Ok(())
}

/// Closes the connection once sent data has had no acknowledgement for so long.
pub fn set_tcp_user_timeout(socket: impl AsFd, ms: u32) -> Result<()> {
    rustix::net::sockopt::set_tcp_user_timeout(socket, ms)
}

/// The address of a Unix socket that has no file.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Makes this process the parent of its descendants' orphans. It gets `signal` when its own parent ends.
pub fn become_reaper(signal: Signal) -> Result<()> {
    process::set_child_subreaper(Some(process::getpid()))?;
    process::set_parent_process_death_signal(Some(signal))
}

/// Checks that [`processes`] works. It does not in a PID namespace that has kept its parent's `/proc`.
pub fn check_processes() -> io::Result<()> {
    let own = std::process::id().to_string();
    if fs::read_link("/proc/self").is_ok_and(|it| it.as_os_str() == &own[..]) {
        Ok(())
    } else {
        Err(io::Error::other(
            "/proc is missing, or belongs to another PID namespace",
        ))
    }
}

/// Lists all processes, each with its parent.
pub fn processes() -> Vec<(Pid, Pid)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
    pids.filter_map(|it| Some((Pid::from_raw(it)?, parent_of(it)?)))
        .collect()
}

fn parent_of(pid: i32) -> Option<Pid> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may hold any bytes. The state and the parent's id follow it.
    let rest = stat.rsplit(|it| *it == b')').next()?;
    let mut fields = std::str::from_utf8(rest).ok()?.split_whitespace();
    Pid::from_raw(fields.nth(1)?.parse().ok()?)
}

/// Waits for many sockets at once.
pub struct Poller {
    epoll: OwnedFd,
    events: Vec<epoll::Event>,
}

impl Poller {
    pub fn new(sockets: &[BorrowedFd]) -> io::Result<Poller> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        for (socket, nth) in sockets.iter().zip(0..) {
            let data = epoll::EventData::new_u64(nth);
            epoll::add(&epoll, socket, data, epoll::EventFlags::IN)?;
        }
        let events = Vec::with_capacity(sockets.len());
        Ok(Poller { epoll, events })
    }

    /// Waits until a socket is readable, or for the timeout. Returns the positions of the readable ones.
    pub fn wait(
        &mut self,
        timeout: Option<&Timespec>,
    ) -> io::Result<impl Iterator<Item = usize> + '_> {
        let (epoll, now) = (&self.epoll, Timespec::default());
        // epoll rounds its timeout up to a millisecond. poll does not.
        let ready = match poll(&mut [PollFd::new(epoll, PollFlags::IN)], timeout) {
            Ok(1..) => epoll::wait(epoll, spare_capacity(&mut self.events), Some(&now)),
            other => other,
        };
        match ready {
            Ok(_) | Err(Errno::INTR) => Ok(self.events.drain(..).map(|it| it.data.u64() as usize)),
            Err(errno) => Err(errno.into()),
        }
    }
}
