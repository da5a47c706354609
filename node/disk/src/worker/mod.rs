//! A disk worker: one thread that executes the core's disk requests in order.
//!
//! It returns every error to the core and never retries. `executor.rs` decides which worker gets a request.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use bytes::Bytes;
use memmap2::MmapMut;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::Errno;
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_base::memory::check_fits;
use seedlog_base::os;
use seedlog_core::contract::Input;
use seedlog_core::disk::{DiskDone, DiskError, DiskOp, DiskRequest, DiskResult};
use tracing::Level;

use crate::completions::Completions;
use crate::deletion::Deleter;
use crate::handle::{Handle, IoFailure, WriteBuffer, not_a_file, open_to_read, read_exact};
use crate::huge_pages::{ALIGNED, HUGE_PAGE};
use crate::journal_zeroing::UnwrittenRange;
use crate::open_files::OpenFiles;
use crate::pacing::Pacer;
use crate::planted::planted;
use crate::reads::Reader;
use crate::slow_disk::SlowDisk;
use crate::syncs::Syncs;

/// The minimum time between two log lines about a worker's failed operations.
const WARN_INTERVAL: Duration = Duration::from_secs(10);
/// An idle worker frees its write buffer after this time. Otherwise an idle broker would keep a huge page for each journal.
const BUFFER_KEPT_FOR: Duration = Duration::from_millis(500);
/// The size of one write of zeroes, on a file system without `fallocate`.
const ZEROES_AT_ONCE: usize = 1 << 20;

/// The file or directory that a request refers to.
pub fn path_of(request: &DiskRequest) -> &str {
    match request {
        DiskRequest::List { dir } | DiskRequest::SyncDir { dir } => dir,
        DiskRequest::Read { file, .. }
        | DiskRequest::Write { file, .. }
        | DiskRequest::Sync { file }
        | DiskRequest::Allocate { file, .. }
        | DiskRequest::Truncate { file, .. }
        | DiskRequest::Unlink { file } => file,
        DiskRequest::RemoveDir { dir } => dir,
        DiskRequest::Rename { from, .. } => from,
        DiskRequest::SyncMany { .. } => "",
    }
}

/// Whether this file is a segment or its batch index.
pub fn is_segment(name: &str) -> bool {
    name.ends_with(".log") || name.ends_with(".seal")
}

fn operation_name(request: &DiskRequest) -> &'static str {
    match request {
        DiskRequest::List { .. } => "list",
        DiskRequest::Read { .. } => "read",
        DiskRequest::Write { .. } => "write",
        DiskRequest::Sync { .. } | DiskRequest::SyncDir { .. } => "sync",
        DiskRequest::SyncMany { .. } => "sync of written segments",
        DiskRequest::Allocate { .. } => "allocate",
        DiskRequest::Truncate { .. } => "truncate",
        DiskRequest::Rename { .. } => "rename",
        DiskRequest::Unlink { .. } | DiskRequest::RemoveDir { .. } => "remove",
    }
}

/// An item in a worker's queue.
#[derive(Debug)]
pub enum Job {
    Op(DiskOp),
    /// Signals another worker that all earlier jobs are done.
    Signal(Sender<()>),
    /// Blocks later jobs until another worker has signalled.
    Await(Receiver<()>),
}

/// State that the workers of all shards share, because they write to one device.
#[derive(Clone, Debug, Default)]
pub struct Device {
    pub slow_disk: SlowDisk,
    pub pacer: Pacer,
    pub reader: Reader,
    pub deleter: Deleter,
}

/// The state of one worker thread.
pub struct Worker {
    root: PathBuf,
    syncs: Syncs,
    open: OpenFiles,
    /// The sync after a failed allocation reported a lost write. The kernel reports that only once, so every later
    /// synced write must fail.
    lost: bool,
    buffer: WriteBuffer,
    device: Device,
    unwritten: UnwrittenRange,
    /// Limits the log, because a failing disk fails many operations.
    warnings: RateLimited,
}

type Outcome = Result<DiskDone, IoFailure>;

/// Checks that a read fits in memory. A journal is read in pieces but kept whole, so its full `size` counts.
pub fn check_memory(name: &str, size: u64, wanted: usize) -> io::Result<()> {
    check_fits(if name.ends_with(".ring") {
        size as usize
    } else {
        wanted
    })
}

/// The error for a dangling link. If it counted as absent, a new journal would replace the link and the old one would
/// be lost.
fn dangling_link(name: &str) -> io::Error {
    io::Error::other(format!(
        "{name} is a link to a missing file; is its disk mounted?"
    ))
}

/// Returns the sorted names and sizes of the files directly in `dir`. A missing directory counts as empty.
pub fn list(root: &Path, dir: &str) -> Result<Vec<(String, u64)>, IoFailure> {
    let entries = match fs::read_dir(root.join(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        // Shards share the journal directory, so another shard may rename or unlink a file between `readdir` and
        // `stat`.
        let Ok(name) = entry.file_name().into_string() else {
            // The broker never creates a name that is not UTF-8, and cannot unlink it. Removing the directory then
            // fails, which is logged.
            continue;
        };
        let is_journal = dir == "journal" && name.ends_with(".ring");
        let meta = match fs::metadata(entry.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if is_journal && entry.path().is_symlink() {
                    return Err(dangling_link(&name).into());
                }
                continue;
            }
            other => other?,
        };
        if meta.is_file() {
            files.push((name, meta.len()));
        } else if is_journal {
            // An entry with a journal's name must never count as absent. Other entries, such as `lost+found`, are
            // skipped.
            return Err(not_a_file(&name).into());
        }
    }
    files.sort();
    Ok(files)
}

impl IoFailure {
    /// Splits the failure into the error for the core and the text for the log. A missing file is not logged.
    pub fn split(self) -> (DiskError, Option<String>) {
        match self {
            IoFailure::Short(written) => (
                DiskError::Short(written),
                Some(format!("short write of {written} bytes")),
            ),
            IoFailure::System(error) => match error.kind() {
                io::ErrorKind::NotFound => (DiskError::NotFound, None),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                    (DiskError::NoSpace, Some(error.to_string()))
                }
                _ => (DiskError::Io, Some(error.to_string())),
            },
        }
    }
}

impl Worker {
    /// Creates a worker that keeps up to `files` files open.
    pub fn new(root: &Path, files: usize) -> io::Result<Worker> {
        Ok(Worker {
            root: root.to_path_buf(),
            syncs: Syncs::of(root)?,
            open: OpenFiles::new(files),
            lost: false,
            buffer: WriteBuffer::default(),
            device: Device::default(),
            unwritten: UnwrittenRange::default(),
            warnings: RateLimited::every(WARN_INTERVAL),
        })
    }

    /// Executes jobs in order, until the shard is gone.
    pub fn run(mut self, device: Device, receive: &Receiver<Job>, done: &Completions) {
        self.device = device;
        while let Some(job) = self.next_job(receive) {
            let goes_on = match job {
                Job::Op(DiskOp { op, request }) => {
                    let result = self.execute(&request);
                    done.send(Input::Disk { op, result })
                }
                Job::Signal(other) => other.send(()).is_ok(),
                Job::Await(other) => other.recv().is_ok(),
            };
            if !goes_on {
                return;
            }
        }
    }

    fn next_job(&mut self, receive: &Receiver<Job>) -> Option<Job> {
        self.wind_down(receive).or_else(|| receive.recv().ok())
    }

    /// Frees the write buffer, unless a job arrives first.
    fn wind_down(&mut self, receive: &Receiver<Job>) -> Option<Job> {
        if self.buffer.is_large() {
            match receive.recv_timeout(BUFFER_KEPT_FOR) {
                Err(RecvTimeoutError::Timeout) => self.buffer = WriteBuffer::default(),
                other => return other.ok(),
            }
        }
        None
    }

    /// Executes one request, and logs the cause of a failure.
    pub fn execute(&mut self, request: &DiskRequest) -> DiskResult {
        let outcome = self.try_execute(request);
        self.unwritten.after(request, outcome.is_ok());
        outcome.map_err(|failure| {
            let (error, message) = failure.split();
            if let Some(message) = message {
                let (call, name) = (operation_name(request), path_of(request));
                self.warnings
                    .log(Level::WARN, &format!("{call} {name}: {message}"));
            }
            error
        })
    }

    fn try_execute(&mut self, request: &DiskRequest) -> Outcome {
        let done = match request {
            DiskRequest::List { dir } => return list(&self.root, dir).map(DiskDone::Listing),
            DiskRequest::Read {
                file,
                offset,
                len,
                past_cache,
            } => {
                return Ok(DiskDone::Data(if *past_cache {
                    self.read_from_device(file, *offset, *len)?
                } else {
                    self.device
                        .reader
                        .read(self.root.join(&**file), *offset, *len)?
                }));
            }
            DiskRequest::Write {
                file,
                offset,
                pieces,
                sync,
            } => {
                let done = self.write(file, *offset, pieces, *sync);
                // Close the file, because this worker would not notice when another one unlinks it.
                if request.is_write_through() && !planted!(WriteThroughKeepsFileOpen) {
                    self.open.remove(file);
                }
                return done;
            }
            DiskRequest::Sync { file } => self
                .handle(file, false)
                .and_then(|it| it.file().sync_data()),
            DiskRequest::SyncMany { files, dirs } => self.syncs.many(files, dirs),
            DiskRequest::SyncDir { dir } => self.syncs.dir(dir),
            DiskRequest::Allocate { file, len } => {
                let mut lost = false;
                let done = self
                    .handle(file, true)
                    .and_then(|it| allocate_all(it.buffered()?, *len, &mut lost));
                self.lost |= lost;
                done.map(|before| self.unwritten.allocated(file, before..*len))
            }
            DiskRequest::Truncate { file, len } => self
                .handle(file, false)
                .and_then(|it| it.file().set_len(*len)),
            DiskRequest::Rename { from, to } => {
                self.open.remove(from);
                self.open.remove(to);
                fs::rename(self.root.join(&**from), self.root.join(&**to))
            }
            DiskRequest::RemoveDir { dir } => match fs::remove_dir(self.root.join(&**dir)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                other => other,
            },
            DiskRequest::Unlink { file } => {
                self.open.remove(file);
                let Device { deleter, pacer, .. } = &self.device;
                match deleter.unlink(&self.root, file, pacer) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    other => other,
                }
            }
        };
        done.map(|()| DiskDone::Done).map_err(IoFailure::from)
    }

    fn handle(&mut self, name: &str, create: bool) -> io::Result<&mut Handle> {
        open(&mut self.open, &self.root, name, create)
    }

    fn read_from_device(&self, name: &str, offset: u64, len: u64) -> io::Result<Bytes> {
        let path = self.root.join(name);
        let (file, size) = open_to_read(&path, OFlags::NONBLOCK)?;
        let wanted = len.min(size.saturating_sub(offset));
        check_memory(name, size, wanted as usize)?;
        // A cached page may hold a bad read that the device would not repeat, and consumers would get it for ever.
        // Linux keeps a large page that the range covers only in part.
        let page = HUGE_PAGE as u64;
        os::drop_cached(
            &file,
            offset / page * page..(offset + wanted).next_multiple_of(page),
        )?;
        let direct = os::O_DIRECT.filter(|it| fcntl_setfl(&file, *it).is_ok());
        if let Some(bytes) = direct.and_then(|_| read_direct(&file, offset, wanted as usize)) {
            return Ok(bytes);
        }
        fcntl_setfl(&file, OFlags::empty())?;
        Ok(read_exact(&file, offset, wanted as usize)?.into())
    }

    fn write(&mut self, name: &str, offset: u64, pieces: &[Bytes], sync: bool) -> Outcome {
        let size: usize = pieces.iter().map(Bytes::len).sum();
        self.device.slow_disk.wait(size as u64);
        if sync && self.lost {
            let text = "an earlier write was lost";
            return Err(io::Error::other(text).into());
        }
        // Acknowledgements wait for write-through as they do for journal blocks, so both count as journal load.
        if (sync && is_segment(name)) || name.ends_with(".ring") {
            self.device.pacer.record_block(size, Instant::now());
        }
        let whole = size.is_multiple_of(ALIGNED) && offset.is_multiple_of(ALIGNED as u64);
        let handle = open(&mut self.open, &self.root, name, true)?;
        if is_segment(name) {
            check_continues(handle.file(), offset)?;
        }
        if is_segment(name) && !sync {
            handle.append(offset, pieces, &self.device.pacer)?;
        } else if whole && sync && name.ends_with(".ring") {
            let zeroes = self
                .unwritten
                .zeroes_after(name, offset..offset + size as u64);
            let pieces = Vec::from_iter(pieces.iter().cloned().chain(zeroes));
            handle.write_blocks(offset, &pieces, &mut self.buffer)?;
        } else {
            handle.write(offset, pieces)?;
        }
        if sync {
            handle.file().sync_data()?;
        }
        Ok(DiskDone::Done)
    }
}

/// Reads with direct I/O. Returns `None` on any failure: the caller then reads through the page cache, and reports
/// that read's error.
fn read_direct(file: &File, offset: u64, wanted: usize) -> Option<Bytes> {
    let before = (offset % ALIGNED as u64) as usize;
    let (start, end) = (offset - before as u64, before + wanted);
    // Dropping a mapping frees it at once. The allocator would keep the memory of all journals for a second, just
    // when recovery builds its logs.
    let mut buffer = MmapMut::map_anon(end.next_multiple_of(ALIGNED)).ok()?;
    let mut taken = 0;
    while taken < end {
        let rest = buffer.get_mut(taken..)?;
        match file.read_at(rest, start + taken as u64).ok()? {
            0 => return None,
            more => taken += more,
        }
    }
    let from = if planted!(ReadFromBlockStart) {
        0
    } else {
        before
    };
    Some(Bytes::from_owner(buffer).slice(from..from + wanted))
}

/// Returns the open file. With `create`, a missing file and its directories are created.
fn open<'a>(
    files: &'a mut OpenFiles,
    root: &Path,
    name: &str,
    create: bool,
) -> io::Result<&'a mut Handle> {
    if files.get(name).is_none() {
        files.evict_for_one();
        let path = root.join(name);
        let mut options = OpenOptions::new();
        // Opened this way, a named pipe does not block.
        options
            .read(true)
            .write(true)
            .create(create)
            .truncate(false);
        let file = match options.open(&path) {
            Err(error) if create && error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(path.parent().unwrap_or(root))?;
                options.open(&path)?
            }
            other => other?,
        };
        if !file.metadata()?.is_file() {
            return Err(not_a_file(name));
        }
        files.keep(name, Handle::new(file));
    }
    files
        .get(name)
        .ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Checks that a segment file still exists and reaches `offset`. Records appended to a removed file would be lost once
/// the journal drops them.
fn check_continues(file: &File, offset: u64) -> io::Result<()> {
    let meta = file.metadata()?;
    if meta.nlink() > 0 && meta.len() >= offset {
        Ok(())
    } else {
        Err(io::Error::other("the file was removed or truncated"))
    }
}

/// Grows a file to `len`, or leaves it as it was. ext4 keeps a partial allocation on a full disk, which would leave no
/// space for anything else.
///
/// Returns the previous length. Sets `lost` if the sync reports that an earlier write was lost.
fn allocate_all(file: &File, len: u64, lost: &mut bool) -> io::Result<u64> {
    let before = file.metadata()?.len();
    allocate(file, len).map(|()| before).inspect_err(|_| {
        // If the truncation fails too, the disk merely stays full. The sync consumes the error of zeroes that found no
        // space, which would otherwise fail the next journal block.
        let _ = file.set_len(before);
        let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
        *lost = file
            .sync_all()
            .is_err_and(|error| !full.contains(&error.kind()));
    })
}

/// Reserves disk space for a file up to `len`.
fn allocate(file: &File, len: u64) -> io::Result<()> {
    match os::allocate(file, len) {
        // 9p, NFS before 4.2, and macOS.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => fill_up(file, len)?,
        done => done?,
    }
    file.sync_all()
}

/// Writes zeroes from the end of a file up to `len`, to reserve space on a file system without `fallocate`.
fn fill_up(file: &File, len: u64) -> io::Result<()> {
    let zeroes = vec![0; ZEROES_AT_ONCE];
    let mut at = file.metadata()?.len();
    while at < len {
        let piece = (len - at).min(ZEROES_AT_ONCE as u64);
        file.write_all_at(&zeroes[..piece as usize], at)?;
        at += piece;
    }
    Ok(())
}

#[cfg(test)]
mod background_tests;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use seedlog_core::disk::Path as DiskPath;
    use seedlog_core::ids::OpId;

    use super::*;
    use crate::executor::Executor;

    #[test]
    fn a_direct_write_lands_in_the_file_it_names() {
        let root = std::env::temp_dir().join(format!("seedlog-direct-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(root.join("journal")).expect("made");
        let mut worker = Worker::new(&root, 1).expect("open");
        let page = |byte: u8| Bytes::from(vec![byte; ALIGNED]);
        let mut write = |name: &str, byte: u8| {
            let pieces = vec![page(byte)];
            let file: DiskPath = format!("journal/{name}").into();
            let len = ALIGNED as u64;
            // A direct write creates nothing.
            let made = worker.execute(&DiskRequest::Allocate {
                file: file.clone(),
                len,
            });
            let written = worker.execute(&DiskRequest::Write {
                file,
                offset: 0,
                pieces,
                sync: true,
            });
            assert_eq!((made, written), (Ok(DiskDone::Done), Ok(DiskDone::Done)));
        };
        for (name, byte) in [("a.ring", 1), ("a.ring", 2), ("b.ring", 3), ("note", 4)] {
            write(name, byte);
        }
        for (name, byte) in [("a.ring", 2), ("b.ring", 3), ("note", 4)] {
            let held = fs::read(root.join("journal").join(name)).expect("read");
            assert!(held == page(byte), "{name} holds {:?}", held.first());
        }
        fs::remove_dir_all(&root).expect("removed");
    }

    #[test]
    fn a_huge_page_is_kept_while_jobs_come_and_no_longer() {
        let mut worker = Worker::new(&std::env::temp_dir(), 1).expect("open");
        worker.buffer = WriteBuffer::large();
        let (send, receive) = std::sync::mpsc::channel();
        let job = Job::Signal(std::sync::mpsc::channel().0);
        send.send(job).expect("sent");
        assert!(worker.wind_down(&receive).is_some() && worker.buffer.is_large());
        assert!(worker.wind_down(&receive).is_none() && !worker.buffer.is_large());
    }

    #[test]
    fn a_segment_that_was_removed_or_cut_is_not_written_on() {
        let root = std::env::temp_dir().join(format!("seedlog-gone-{}", std::process::id()));
        fs::create_dir_all(&root).expect("made");
        let mut worker = Worker::new(&root, 1).expect("open");
        let mut write = |name: &str, offset| {
            worker.execute(&DiskRequest::Write {
                file: name.into(),
                offset,
                pieces: vec![Bytes::from("four")],
                sync: false,
            })
        };
        let (done, failed) = (Ok(DiskDone::Done), Err(DiskError::Io));
        for name in ["0.seal", "0.log"] {
            assert_eq!(
                [write(name, 0), write(name, 4)],
                [done.clone(), done.clone()]
            );
            fs::remove_file(root.join(name)).expect("removed");
        }
        // The first is still open, and the second is not.
        assert_eq!(write("0.log", 8), failed);
        assert_eq!(write("0.seal", 8), failed);
        fs::remove_dir_all(&root).expect("removed");
    }

    #[test]
    fn a_file_is_filled_up_with_zeroes_and_keeps_what_it_holds() {
        let path = std::env::temp_dir().join(format!("seedlog-fill-{}", std::process::id()));
        fs::write(&path, b"held").expect("written");
        let file = OpenOptions::new().write(true).open(&path).expect("open");
        let len = 2 * ZEROES_AT_ONCE + 100;
        // A file that is already longer keeps its length.
        for requested in [len, 10] {
            fill_up(&file, requested as u64).expect("filled");
            let held = fs::read(&path).expect("read");
            assert_eq!((held.len(), &held[..4]), (len, &b"held"[..]));
            assert!(held[4..].iter().all(|byte| *byte == 0));
        }
        fs::remove_file(&path).expect("removed");
    }

    #[test]
    fn disk_errors_are_logged_except_for_a_missing_file() {
        let split = |error: rustix::io::Errno| IoFailure::from(io::Error::from(error)).split();
        assert_eq!(split(Errno::NOENT), (DiskError::NotFound, None));
        for (errno, message, why) in [
            (Errno::NOSPC, DiskError::NoSpace, "No space left"),
            (Errno::DQUOT, DiskError::NoSpace, "quota"),
            (Errno::IO, DiskError::Io, "Input/output error"),
            (Errno::ROFS, DiskError::Io, "Read-only"),
        ] {
            let (error, text) = split(errno);
            assert_eq!(error, message, "{errno}");
            assert!(text.is_some_and(|text| text.contains(why)), "{errno}");
        }
        assert_eq!(IoFailure::Short(7).split().0, DiskError::Short(7));
    }

    #[test]
    fn an_empty_directory_is_removed_and_a_missing_one_counts_as_synced() {
        let root = std::env::temp_dir().join(format!("seedlog-rmdir-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(root.join("topics")).expect("made");
        let mut worker = Worker::new(&root, 1).expect("open");
        let (dir, file): (DiskPath, DiskPath) = ("topics/a-0".into(), "topics/a-0/x.log".into());
        let pieces = vec![Bytes::from_static(b"x")];
        let write = DiskRequest::Write {
            file: file.clone(),
            offset: 0,
            pieces,
            sync: false,
        };
        let remove = DiskRequest::RemoveDir { dir: dir.clone() };
        let sync = DiskRequest::SyncMany {
            files: vec![file.clone()],
            dirs: vec![dir.clone()],
        };
        let steps = [
            (remove.clone(), Ok(DiskDone::Done)),
            (write, Ok(DiskDone::Done)),
            (remove.clone(), Err(DiskError::Io)),
            (DiskRequest::Unlink { file }, Ok(DiskDone::Done)),
            (remove, Ok(DiskDone::Done)),
            (DiskRequest::List { dir }, Ok(DiskDone::Listing(Vec::new()))),
            (sync, Ok(DiskDone::Done)),
        ];
        for (step, (request, wanted)) in steps.into_iter().enumerate() {
            assert_eq!(worker.execute(&request), wanted, "step {step}");
        }
        assert!(!root.join("topics/a-0").exists());
        fs::remove_dir_all(&root).expect("removed");
    }

    #[test]
    fn a_listing_outlives_what_other_shards_rename_meanwhile() {
        let root = std::env::temp_dir().join(format!("seedlog-list-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        let journal = root.join("journal");
        fs::create_dir_all(&journal).expect("made");
        fs::write(journal.join("shard-0.ring"), b"mine").expect("written");
        // Enough files to make it likely that one is renamed between `readdir` and `stat`.
        let theirs: Vec<_> = (1..64)
            .map(|n| journal.join(format!("shard-{n}.ring.new")))
            .collect();
        let renamed = AtomicUsize::new(0);
        let listed = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !listed.load(Ordering::Relaxed) {
                    for file in &theirs {
                        fs::write(file, b"").expect("written");
                        fs::rename(file, file.with_extension("")).expect("renamed");
                        renamed.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
            let mut worker = Worker::new(&root, 1).expect("open");
            let mine = ("shard-0.ring".to_string(), 4);
            let dir: DiskPath = "journal".into();
            let mut results = Vec::new();
            while results.len() < 300 || renamed.load(Ordering::Relaxed) < 2000 {
                results.push(worker.execute(&DiskRequest::List { dir: dir.clone() }));
            }
            listed.store(true, Ordering::Relaxed);
            for result in results {
                let lists_mine =
                    matches!(&result, Ok(DiskDone::Listing(files)) if files.contains(&mine));
                assert!(lists_mine, "{result:?}");
            }
        });
        fs::remove_dir_all(&root).expect("removed");
    }

    #[test]
    fn operations_on_one_file_end_in_order_and_do_what_they_say() {
        let root = std::env::temp_dir().join(format!("seedlog-disk-{}", std::process::id()));
        let _ = fs::remove_dir_all(&root);
        fs::create_dir_all(&root).expect("made");
        let (send, mut receive) = tokio::sync::mpsc::unbounded_channel();
        let done = Completions::to(send);
        let executor =
            Executor::start(&root, 0, false, 1, done, &Device::default()).expect("started");
        let file: seedlog_core::disk::Path = "topics/a-0/x".into();
        let pieces = vec![Bytes::from_static(b"hello "), Bytes::from_static(b"world")];
        let requests = [
            DiskRequest::Read {
                file: file.clone(),
                offset: 0,
                len: 9,
                past_cache: false,
            },
            DiskRequest::Write {
                file: file.clone(),
                offset: 2,
                pieces,
                sync: true,
            },
            DiskRequest::Read {
                file: file.clone(),
                offset: 0,
                len: 100,
                past_cache: false,
            },
            DiskRequest::Truncate {
                file: file.clone(),
                len: 4,
            },
            DiskRequest::Read {
                file: file.clone(),
                offset: 1,
                len: 100,
                past_cache: false,
            },
            DiskRequest::Unlink { file: file.clone() },
            DiskRequest::Unlink { file: file.clone() },
            DiskRequest::Read {
                file,
                offset: 0,
                len: 1,
                past_cache: true,
            },
        ];
        for (op, request) in (0..).map(OpId).zip(requests) {
            executor.submit(DiskOp { op, request });
        }
        let mut results = Vec::new();
        while results.len() < 8 {
            match receive.blocking_recv() {
                Some(Input::Disk { op, result }) => {
                    assert_eq!(op, OpId(results.len() as u64));
                    results.push(result);
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(results[0], Err(DiskError::NotFound));
        assert_eq!(
            results[2],
            Ok(DiskDone::Data(Bytes::from_static(b"\0\0hello world")))
        );
        assert_eq!(results[4], Ok(DiskDone::Data(Bytes::from_static(b"\0he"))));
        assert_eq!(results[6], Ok(DiskDone::Done));
        assert_eq!(results[7], Err(DiskError::NotFound));
        fs::remove_dir_all(&root).expect("removed");
    }
}
