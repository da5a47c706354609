//! Reads segments for consumers, followers and compaction, and chooses between direct I/O and the page cache.
//!
//! A large read of uncached data goes directly into the memory from which the socket sends it. That saves a new page
//! and a copy per 4 KiB. All other reads use the page cache, where the kernel reads ahead and readers share the data.
//!
//! Each read opens its file again, because another thread may rename, truncate or unlink it. Only the windows of
//! `read_ahead.rs` outlive a read.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::fs::{fcntl_setfl, OFlags};
use seedlog_base::memory::is_cached;
use seedlog_base::os;
use seedlog_core::disk::{DiskRequest, Path as Name};

use crate::handle::{open_to_read, read_exact};
use crate::planted::planted;
use crate::read_ahead::{Blocks, Windows, KEPT_FOR, RESERVE};

/// Smaller reads would wait for the device too often, and leave too much of a huge page unused.
const DIRECT_FROM: usize = 512 << 10;
/// For this long after a read, a segment's appends stay in the page cache, because that consumer will reach them.
const FOLLOWED_FOR: Duration = Duration::from_secs(10);
/// Two reads within this time count as related: they either share their bytes or form a sequence.
const SHARED_WITHIN: Duration = Duration::from_millis(500);
/// The number of large reads that a shard remembers.
const RECENT_MAX: usize = 256;
/// There are no buffers for more windows than this.
const PLANNED_MAX: usize = 16;

/// The recent segment reads of a shard, shared by all its disk threads.
#[derive(Clone, Debug, Default)]
pub struct Recent(Arc<Mutex<Reads>>);

#[derive(Debug, Default)]
struct Reads {
    large: VecDeque<(Name, Range<u64>, Instant)>,
    /// When each file was last read.
    files: BTreeMap<Name, Instant>,
    pruned_at: Option<Instant>,
    windows: Windows,
}

/// How a large read relates to the recent ones.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Pattern {
    /// A recent read covered its midpoint.
    Shared,
    /// It starts where a recent read ended.
    Sequential,
    Random,
}

/// The read state of one disk thread.
#[derive(Debug, Default)]
pub struct Reader {
    recent: Recent,
    /// The ranges that sequential readers are expected to request next.
    planned: VecDeque<(Name, Range<u64>)>,
    /// Whether windows that this thread has read may still be listed.
    has_windows: bool,
}

impl Recent {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a consumer has recently read this segment.
    pub fn is_followed(&self, name: &str, now: Instant) -> bool {
        self.reads()
            .files
            .get(name)
            .is_some_and(|at| now < *at + FOLLOWED_FOR)
    }

    fn follow(&self, name: &Name, now: Instant) {
        let mut reads = self.reads();
        if reads.pruned_at.is_none_or(|at| at + FOLLOWED_FOR <= now) {
            reads.pruned_at = Some(now);
            reads.files.retain(|_, at| now < *at + FOLLOWED_FOR);
        }
        reads.files.insert(name.clone(), now);
    }

    /// See [`Windows::after`].
    pub fn after(&self, request: &DiskRequest) {
        self.reads().windows.after(request);
    }

    /// Records a large read, and classifies it.
    fn classify(&self, name: &Name, range: Range<u64>, now: Instant) -> Pattern {
        let (middle, large) = (range.start.midpoint(range.end), &mut self.reads().large);
        let mut before = large
            .iter()
            .filter(|(file, _, at)| now < *at + SHARED_WITHIN && file == name);
        let pattern = if before.clone().any(|it| it.1.contains(&middle)) {
            Pattern::Shared
        } else if before.any(|it| it.1.end == range.start) {
            Pattern::Sequential
        } else {
            Pattern::Random
        };
        large.truncate(RECENT_MAX - 1);
        large.push_front((name.clone(), range, now));
        pattern
    }
}

impl Reader {
    /// Creates a reader that shares `recent` with the other threads of its shard.
    pub fn new(recent: Recent) -> Reader {
        Reader {
            recent,
            ..Reader::default()
        }
    }

    /// The state that is shared with the shard's other threads.
    pub fn recent(&self) -> &Recent {
        &self.recent
    }

    /// Reads a range of a file below `root`. The result is shorter only at the end of the file.
    pub fn read(
        &mut self,
        root: &Path,
        name: &Name,
        range: Range<u64>,
        now: Instant,
    ) -> io::Result<Bytes> {
        let (file, size) = open_to_read(&root.join(&**name), OFlags::NONBLOCK)?;
        let (offset, len) = (
            range.start,
            range.end.min(size).saturating_sub(range.start) as usize,
        );
        seedlog_base::memory::check_fits(len)?;
        // Probe the inside of the range, because both ends of an append are always cached.
        let inside = [1, 3].map(|fifths| offset + len as u64 * fifths / 5);
        let pattern = (len >= DIRECT_FROM).then(|| self.recent.classify(name, range, now));
        let is_cold = pattern.is_some_and(|it| it != Pattern::Shared)
            && !inside.iter().all(|at| is_cached(&file, *at));
        self.recent.follow(name, now);
        self.planned
            .retain(|it| (&it.0, it.1.start) != (name, offset));
        let window = self.recent.reads().windows.take(name, offset, now);
        if is_cold || window.is_some() {
            if let Some(bytes) = read_direct(&file, offset, len, window) {
                let next = offset + len as u64..size.min(offset + 2 * len as u64);
                if is_cold
                    && pattern == Some(Pattern::Sequential)
                    && !next.is_empty()
                    && self.planned.len() < PLANNED_MAX
                {
                    self.planned.push_back((name.clone(), next));
                }
                return Ok(bytes);
            }
            if !planted!(FallbackStaysDirect) {
                fcntl_setfl(&file, OFlags::empty())?;
            }
        }
        Ok(read_exact(&file, offset, len)?.into())
    }

    /// How long the thread may wait for a job before it must call [`Reader::idle`]. `None` means forever.
    pub fn idle_after(&self) -> Option<Duration> {
        if self.planned.is_empty() {
            self.has_windows.then_some(KEPT_FOR)
        } else {
            Some(Duration::ZERO)
        }
    }

    /// Drops expired windows, and reads one planned window. An error is ignored: the real read will meet it.
    pub fn idle(&mut self, root: &Path, now: Instant) {
        self.has_windows = self.recent.reads().windows.expire(now);
        let Some((name, range)) = self.planned.pop_front() else {
            return;
        };
        let (path, len) = (root.join(&*name), (range.end - range.start) as usize);
        let Some(blocks) = Blocks::new(range.start, len, RESERVE) else {
            return;
        };
        let number = self.recent.reads().windows.begin(name, range, now);
        let opened = os::O_DIRECT.and_then(|it| open_to_read(&path, it | OFlags::NONBLOCK).ok());
        let blocks = opened.and_then(|(file, _)| blocks.fill(&file, len));
        self.recent.reads().windows.end(number, blocks);
        self.has_windows = true;
    }
}

/// Reads with direct I/O. Returns `None` on any failure: the caller then reads through the page cache, and reports that
/// read's error.
fn read_direct(file: &File, offset: u64, len: usize, window: Option<Blocks>) -> Option<Bytes> {
    fcntl_setfl(file, os::O_DIRECT?).ok()?;
    let ahead = window.and_then(|it| it.read(file, len));
    ahead.or_else(|| Blocks::new(offset, len, 0)?.read(file, len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::{cache_can_be_seen, Segment, MIB};
    use crate::read_ahead::POOL_USER;

    fn read(recent: &Recent, segment: &Segment, range: Range<u64>, now: Instant) {
        let name = segment.name();
        let read = Reader::new(recent.clone())
            .read(Path::new(""), &name, range.clone(), now)
            .expect("read");
        let within = |at: u64| segment.held.len().min(at as usize);
        assert!(
            read == segment.held[within(range.start)..within(range.end)],
            "{range:?}"
        );
    }

    #[test]
    fn a_read_gives_exactly_its_bytes_with_a_last_block_that_is_not_on_the_device_yet() {
        let _exclusive = POOL_USER.lock();
        let mut segment = Segment::new("exact");
        segment.append(&[5 * MIB + 77], false);
        for range in [
            4 * MIB + 1..6 * MIB,
            0..2 * MIB,
            4_095..2 * MIB + 1,
            7..16,
            6 * MIB..7 * MIB,
        ] {
            read(&Recent::default(), &segment, range, Instant::now());
        }
    }

    #[test]
    fn a_file_that_has_become_shorter_gives_nothing_of_the_buffers_last_user() {
        let _exclusive = POOL_USER.lock();
        let mut segment = Segment::new("shorter");
        segment.append(&[MIB], false);
        let file = File::open(&segment.path).expect("open");
        assert_eq!(
            read_direct(&file, 1, MIB as usize, None).map(|it| it.len()),
            None
        );
    }

    /// Slow consumers hold their responses until the pool is used up, and then release some.
    #[test]
    fn responses_keep_their_bytes_while_buffers_are_reused_or_exhausted() {
        let _exclusive = POOL_USER.lock();
        let (mut segment, mut kept) = (Segment::new("slow"), Vec::new());
        let name = segment.name();
        for nth in 0..45 {
            let from = segment.held.len();
            segment.append(&[MIB + nth * 1_009], false);
            let range = from as u64..segment.held.len() as u64;
            let bytes = Reader::default().read(Path::new(""), &name, range, Instant::now());
            kept.push((from..segment.held.len(), bytes.expect("read")));
            if nth >= 30 {
                kept.swap_remove(nth as usize % 20);
            }
            assert!(
                kept.iter()
                    .all(|(range, bytes)| bytes[..] == segment.held[range.clone()]),
                "{nth}"
            );
        }
    }

    #[test]
    fn pages_are_taken_only_once_bytes_have_a_second_reader() {
        let _exclusive = POOL_USER.lock();
        let (mut segment, recent, now) =
            (Segment::new("shared"), Recent::default(), Instant::now());
        segment.append(&[MIB], false);
        let (blind, file) = (
            !cache_can_be_seen("reads"),
            File::open(&segment.path).expect("open"),
        );
        for (at, wanted) in [
            (now, blind),
            (now + SHARED_WITHIN, blind),
            (now + SHARED_WITHIN, true),
        ] {
            read(&recent, &segment, 0..MIB, at);
            assert!(
                blind || is_cached(&file, MIB / 2) == wanted,
                "{:?}",
                at - now
            );
        }
    }

    #[test]
    fn a_segment_is_followed_for_a_while_after_a_read() {
        let (recent, now) = (Recent::default(), Instant::now());
        recent.follow(&"1".into(), now);
        let requested = [("1", now), ("1", now + FOLLOWED_FOR), ("0", now)];
        assert_eq!(
            requested.map(|(name, at)| recent.is_followed(name, at)),
            [true, false, false]
        );
        recent.follow(&"2".into(), now + FOLLOWED_FOR);
        assert_eq!(recent.reads().files.len(), 1);
    }
}
