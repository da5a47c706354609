//! The version for Linux. `portable.rs` has the same items.

use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;

use memmap2::MmapMut;
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::fs::{Advice, FallocateFlags, IFlags, OFlags, fallocate};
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

/// Drops the clean pages of this range from the page cache.
pub fn drop_cached(file: &File, range: Range<u64>) -> Result<()> {
    let len = NonZeroU64::new(range.end.saturating_sub(range.start));
    len.map_or(Ok(()), |_| {
        rustix::fs::fadvise(file, range.start, len, Advice::DontNeed)
    })
}

/// Hands the dirty pages of this range to the device. That does not make them durable.
///
/// Linux reports a failed page once, so a later sync may succeed after an error of this call.
#[allow(unsafe_code, reason = "rustix has no sync_file_range")]
pub fn write_back(file: &File, range: Range<u64>, waits: bool) -> io::Result<()> {
    let waiting = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let flags = libc::SYNC_FILE_RANGE_WRITE | if waits { waiting } else { 0 };
    let (offset, len) = (range.start as _, (range.end - range.start) as _);
    // SAFETY: it takes no pointer.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) } == 0 {
        return Ok(());
    }
    // Some sandboxes lack the call. The sync then writes the pages.
    let error = io::Error::last_os_error();
    match Errno::from_io_error(&error) {
        Some(Errno::NOSYS) => Ok(()),
        _ => Err(error),
    }
}

/// The bytes that this thread has made devices read, with the kernel's read-ahead.
#[allow(unsafe_code, reason = "rustix has no getrusage")]
pub fn bytes_read_by_thread() -> u64 {
    // SAFETY: all zeroes are a valid `rusage`, and the call only fills it in.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &mut usage);
        usage
    };
    usage.ru_inblock as u64 * 512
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
    ) -> io::Result<impl Iterator<Item = usize> + use<'_>> {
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
