//! An open file, and the ways to write it.
//!
//! Journal blocks bypass the page cache (`O_DIRECT`), because only recovery reads them. Segments go through it, so that
//! free memory serves their readers. A cache of the broker's own would cost the same new pages, and could not give
//! them back to the system on demand.
//!
//! Either way, data is durable only after a sync. Only one thread uses a handle, so direct and buffered writes never
//! overlap, which open(2) warns against.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Instant;

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::Errno;
use seedlog_base::os;

use crate::huge_pages::{ALIGNED, HUGE_PAGE, HugePages};
use crate::pacing::{Pacer, WriteBack};
use crate::planted::planted;

/// The maximum number of slices in one system call (IOV_MAX).
const SLICES_MAX: usize = 1024;
/// Direct writes up to this size use no huge page. Otherwise an idle broker would hold one per journal.
const SMALL_BYTES: usize = 32 << 10;

/// The cause of a failed disk operation.
#[derive(Debug)]
pub enum IoFailure {
    /// A system call failed.
    System(io::Error),
    /// A write stopped after this many bytes.
    Short(u64),
}

impl<E: Into<io::Error>> From<E> for IoFailure {
    fn from(error: E) -> IoFailure {
        IoFailure::System(error.into())
    }
}

/// Aligned memory for one thread's direct writes, allocated at the first of them.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    small: Vec<u8>,
    large: Option<HugePages>,
}

impl WriteBuffer {
    /// Whether the buffer holds a huge page.
    pub fn is_large(&self) -> bool {
        self.large.is_some()
    }

    /// Returns the buffer for a write of this size. It may be smaller than the write.
    fn aligned(&mut self, bytes: usize) -> &mut [u8] {
        if self.large.is_none() && bytes > SMALL_BYTES {
            self.large = HugePages::new(HUGE_PAGE).ok();
        }
        self.large.as_deref_mut().unwrap_or_else(|| {
            self.small.resize(SMALL_BYTES + ALIGNED, 0);
            let start = self.small.as_ptr().align_offset(ALIGNED);
            &mut self.small[start..start + SMALL_BYTES]
        })
    }
}

/// The error for a directory, pipe or device where a regular file is expected.
pub fn not_a_file(name: &str) -> io::Error {
    io::Error::other(format!("{name} is not a regular file"))
}

/// Opens a regular file for reading. Returns it with its size.
pub fn open_to_read(path: &Path, flags: OFlags) -> io::Result<(File, u64)> {
    let file = File::options()
        .read(true)
        .custom_flags(flags.bits() as i32)
        .open(path)?;
    match file.metadata()? {
        meta if meta.is_file() => Ok((file, meta.len())),
        _ => Err(not_a_file(&path.to_string_lossy())),
    }
}

/// A file that one disk thread has open.
#[derive(Debug)]
pub struct Handle {
    file: File,
    /// Whether `O_DIRECT` is currently set on the descriptor.
    is_direct: bool,
    /// False once the file system has refused direct I/O.
    may_be_direct: bool,
}

impl Handle {
    /// Wraps a file that was opened without status flags.
    pub fn new(file: File) -> Handle {
        Handle {
            file,
            is_direct: false,
            may_be_direct: true,
        }
    }

    /// The file, for calls that transfer no data, such as a sync.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// False once the file system has refused direct I/O.
    pub fn may_be_direct(&self) -> bool {
        self.may_be_direct
    }

    /// The file, for reads and writes through the page cache.
    pub fn buffered(&mut self) -> io::Result<&File> {
        if self.is_direct {
            fcntl_setfl(&self.file, OFlags::empty())?;
            self.is_direct = false;
        }
        Ok(&self.file)
    }

    /// The file, for direct I/O; `None` where its file system has none.
    fn direct(&mut self) -> Option<&File> {
        if self.may_be_direct && !self.is_direct {
            self.is_direct = os::O_DIRECT.is_some_and(|it| fcntl_setfl(&self.file, it).is_ok());
            self.may_be_direct = self.is_direct;
        }
        self.may_be_direct.then_some(&self.file)
    }

    /// Writes the pieces consecutively from `offset`, through the page cache.
    pub fn write(&mut self, offset: u64, pieces: &[Bytes]) -> Result<(), IoFailure> {
        let file = self.buffered()?;
        let mut written = 0;
        for group in pieces.chunks(SLICES_MAX) {
            let mut slices: Vec<_> = group.iter().map(|piece| IoSlice::new(piece)).collect();
            let mut rest = &mut slices[..];
            IoSlice::advance_slices(&mut rest, 0);
            while !rest.is_empty() {
                match rustix::io::pwritev(file, rest, offset + written) {
                    Ok(0) => return Err(IoFailure::Short(written)),
                    Ok(taken) => {
                        written += taken as u64;
                        IoSlice::advance_slices(&mut rest, taken);
                    }
                    Err(Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    /// Writes whole blocks, with direct I/O if the file system supports it.
    pub fn write_blocks(
        &mut self,
        offset: u64,
        pieces: &[Bytes],
        buffer: &mut WriteBuffer,
    ) -> Result<(), IoFailure> {
        if let Some(file) = self.direct() {
            match write_via_buffer(
                file,
                buffer.aligned(pieces.iter().map(Bytes::len).sum()),
                offset,
                pieces,
            ) {
                // The device needs another alignment.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    self.may_be_direct = false;
                }
                Err(_) if planted!(IgnoreDirectWriteError) => return Ok(()),
                written => return Ok(written?),
            }
        }
        self.write(offset, pieces)
    }

    /// Appends to a segment or its batch index, and hands the bytes to the device in the slices that `pacer` allows.
    /// Otherwise they would all reach it with their sync, ahead of a journal block.
    pub fn append(
        &mut self,
        offset: u64,
        pieces: &[Bytes],
        pacer: &Pacer,
    ) -> Result<(), IoFailure> {
        let (mut done, len) = (0, pieces.iter().map(|it| it.len() as u64).sum());
        while done < len {
            let next = pacer.next_slice(len - done, Instant::now());
            std::thread::sleep(next.pause);
            let at = offset + if planted!(SlicesOverlap) { 0 } else { done };
            match self.write(at, &slice(pieces, done..done + next.bytes)) {
                Err(IoFailure::Short(written)) => return Err(IoFailure::Short(done + written)),
                written => written?,
            }
            if next.write_back != WriteBack::AtSync && !planted!(SlicesStayDirty) {
                let waits = next.write_back == WriteBack::Sync;
                os::write_back(&self.file, at..at + next.bytes, waits)?;
            }
            done += next.bytes;
        }
        Ok(())
    }
}

/// Like `read_exact_at`, but into memory that is not filled with zeroes first.
pub fn read_exact(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let at = offset + bytes.len() as u64;
        match rustix::io::pread(file, spare_capacity(&mut bytes), at) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // A vector may have more capacity than was asked for.
    bytes.truncate(len);
    Ok(bytes)
}

/// Returns a byte range of the concatenated pieces.
fn slice(pieces: &[Bytes], wanted: Range<u64>) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let mut at = 0;
    for piece in pieces {
        let end = at + piece.len() as u64;
        let (from, to) = (wanted.start.max(at), wanted.end.min(end));
        if from < to {
            parts.push(piece.slice((from - at) as usize..(to - at) as usize));
        }
        at = end;
    }
    parts
}

/// Copies the pieces through the aligned `buffer`, and writes them consecutively from `at`.
fn write_via_buffer(
    file: &File,
    buffer: &mut [u8],
    mut at: u64,
    pieces: &[Bytes],
) -> io::Result<()> {
    let mut filled = 0;
    for piece in pieces {
        let mut rest = &piece[..];
        while !rest.is_empty() {
            if filled == buffer.len() {
                file.write_all_at(buffer, at)?;
                (at, filled) = (at + filled as u64, 0);
            }
            let (now, later) = rest.split_at(rest.len().min(buffer.len() - filled));
            buffer[filled..filled + now.len()].copy_from_slice(now);
            (filled, rest) = (filled + now.len(), later);
        }
    }
    if planted!(WriteStaleBuffer) {
        filled = buffer.len();
    }
    file.write_all_at(&buffer[..filled], at)
}

#[cfg(test)]
pub use tests::{MIB, Segment, cache_can_be_seen};

#[cfg(test)]
mod tests {
    use rustix::fs::{Advice, fadvise};

    use super::*;

    pub const MIB: u64 = 1 << 20;

    impl WriteBuffer {
        /// A buffer in the state after a large write.
        pub fn large() -> WriteBuffer {
            let mut buffer = WriteBuffer::default();
            buffer.aligned(HUGE_PAGE);
            buffer
        }
    }

    /// A test segment, and the bytes that it must hold.
    pub struct Segment {
        pub path: std::path::PathBuf,
        pub handle: Handle,
        /// A second descriptor without read-ahead, for probing the page cache.
        pub other: File,
        pub held: Vec<u8>,
        pub buffer: WriteBuffer,
        pacer: Pacer,
    }

    impl Drop for Segment {
        fn drop(&mut self) {
            std::fs::remove_file(&self.path).expect("removed");
        }
    }

    impl Segment {
        /// Creates the file beside the test binary. The temporary directory may be a tmpfs, where everything is cached.
        pub fn new(name: &str) -> Segment {
            let binary = std::env::current_exe().expect("known");
            let path = binary.with_extension(format!("{name}-{}", std::process::id()));
            let mut options = File::options();
            let file = options.read(true).write(true).create_new(true).open(&path);
            let other = File::open(&path).expect("open");
            fadvise(&other, 0, None, Advice::Random).expect("advised");
            Segment {
                path,
                handle: Handle::new(file.expect("made")),
                other,
                held: Vec::new(),
                buffer: WriteBuffer::default(),
                pacer: Pacer::default(),
            }
        }

        pub fn name(&self) -> seedlog_core::disk::Path {
            self.path.to_str().expect("text").into()
        }

        /// Appends pieces of these sizes, with a pattern that reveals a misplaced byte.
        pub fn append(&mut self, sizes: &[u64]) {
            let offset = self.held.len() as u64;
            let pieces = sizes.iter().map(|size| {
                let from = self.held.len();
                self.held
                    .extend((from..from + *size as usize).map(|at| (at % 251) as u8));
                Bytes::copy_from_slice(&self.held[from..])
            });
            let pieces: Vec<_> = pieces.collect();
            let done = self.handle.append(offset, &pieces, &self.pacer);
            done.expect("written");
        }

        /// Drops the file from the page cache.
        pub fn forget(&self) {
            self.other.sync_all().expect("synced");
            self.drop_clean();
        }

        fn drop_clean(&self) {
            os::drop_cached(&self.other, 0..self.held.len() as u64 + MIB).expect("advised");
        }

        /// Whether this byte is in the page cache. The probe brings it into it.
        pub fn is_cached(&self, at: u64) -> bool {
            let before = os::bytes_read_by_thread();
            self.other.read_exact_at(&mut [0], at).expect("read");
            os::bytes_read_by_thread() == before
        }
    }

    /// Whether the tests can observe the page cache. On tmpfs or ZFS everything appears to be cached.
    pub fn cache_can_be_seen(name: &str) -> bool {
        let mut segment = Segment::new(name);
        segment.append(&[ALIGNED as u64]);
        segment.forget();
        !segment.is_cached(0)
    }

    #[test]
    fn appends_of_any_size_leave_exactly_their_bytes() {
        for pacer in [Pacer::default(), Pacer::never_idle()] {
            let mut segment = Segment::new("bytes");
            segment.pacer = pacer;
            for sizes in [
                &[MIB + 1][..],
                &[61, 0, 2 * MIB + 7, 61, 3 * MIB],
                &[5],
                &[300; 2 * SLICES_MAX],
            ] {
                segment.append(sizes);
                let len = segment.other.metadata().expect("there").len();
                assert_eq!(len, segment.held.len() as u64, "after {sizes:?}");
            }
            let read = read_exact(&segment.other, 0, segment.held.len());
            assert!(read.expect("read") == segment.held);
        }
    }

    /// Only clean pages can be dropped.
    #[test]
    fn a_paced_append_leaves_no_page_to_its_sync() {
        let mut segment = Segment::new("clean");
        segment.pacer = Pacer::never_idle();
        segment.append(&[300_000]);
        segment.drop_clean();
        assert_eq!(segment.is_cached(0), !cache_can_be_seen("paced"));
    }

    #[test]
    fn blocks_leave_exactly_their_bytes() {
        let mut segment = Segment::new("blocks");
        let pieces = [
            Bytes::from(vec![1; HUGE_PAGE]),
            Bytes::from(vec![2; ALIGNED]),
        ];
        let done = segment.handle.write_blocks(0, &pieces, &mut segment.buffer);
        done.expect("written");
        assert!(std::fs::read(&segment.path).expect("read") == pieces.concat());
    }

    /// As on a device whose blocks are larger than [`ALIGNED`].
    #[test]
    fn blocks_that_are_refused_for_their_alignment_are_written_all_the_same() {
        let mut segment = Segment::new("refused");
        let pieces = [Bytes::from_static(b"no whole block")];
        let done = segment.handle.write_blocks(1, &pieces, &mut segment.buffer);
        done.expect("written");
        let read = read_exact(&segment.other, 1, pieces[0].len());
        assert_eq!(read.expect("read"), pieces[0]);
    }

    #[test]
    fn a_direct_write_reports_its_error() {
        let mut segment = Segment::new("failed");
        let mut read_only = Handle::new(File::open(&segment.path).expect("open"));
        let pieces = [Bytes::from(vec![1; ALIGNED])];
        let done = read_only.write_blocks(0, &pieces, &mut segment.buffer);
        assert!(matches!(done, Err(IoFailure::System(_))), "{done:?}");
    }

    #[test]
    fn a_read_beyond_the_end_fails_and_is_never_short() {
        let mut segment = Segment::new("short");
        segment.append(&[100]);
        let read = read_exact(&segment.other, 90, 11);
        assert_eq!(
            read.map_err(|it| it.kind()),
            Err(io::ErrorKind::UnexpectedEof)
        );
    }
}
