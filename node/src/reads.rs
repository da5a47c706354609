//! Reads of segments for consumers, followers and compaction, on threads of their own: none queues behind write-behind.
//!
//! A large read of what the page cache lacks goes past it, into the memory from which the socket takes it. That saves a new page and
//! a copy for every 4 KiB. All else goes through the cache, where the kernel reads ahead and readers share what was read.
//!
//! A file is opened for each read, so nothing here is out of date when another thread renames, cuts or unlinks it.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::fs::{fcntl_setfl, OFlags};
use seedlog_core::disk::Path as Name;

use crate::handle::{open_to_read, read_exact, ALIGNED};
use crate::huge_pages::Pool;
use crate::memory::is_cached;
use crate::planted::has_bug;

/// For the direct reads of all shards. While it is used up, reads go through the page cache.
pub static BUFFERS: Pool = Pool::new(48 << 20);
/// Smaller reads would wait for the device too often, and leave too much of a huge page unused.
const DIRECT_FROM: usize = 512 << 10;
/// For so long after a read of a segment its appends stay in the page cache, since that consumer will come to them.
const FOLLOWED_FOR: Duration = Duration::from_secs(10);
/// Bytes that are read twice in so long have several readers.
const SHARED_WITHIN: Duration = Duration::from_millis(500);
/// Large reads that a shard remembers.
const RECENT_MAX: usize = 256;

/// The last reads of a shard's segments, which all its disk threads know.
#[derive(Clone, Debug, Default)]
pub struct Recent(Arc<Mutex<Reads>>);

#[derive(Debug, Default)]
struct Reads {
    large: VecDeque<(Name, Range<u64>, Instant)>,
    /// When each file was last read.
    files: BTreeMap<Name, Instant>,
    pruned_at: Option<Instant>,
}

impl Recent {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Somebody reads this segment.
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

    /// Remember a large read. True unless its middle was only just read.
    fn is_first(&self, name: &Name, range: Range<u64>, now: Instant) -> bool {
        let (middle, large) = (range.start.midpoint(range.end), &mut self.reads().large);
        let is_shared = large.iter().any(|(file, range, at)| {
            range.contains(&middle) && file == name && now < *at + SHARED_WITHIN
        });
        large.truncate(RECENT_MAX - 1);
        large.push_front((name.clone(), range, now));
        !is_shared
    }

    /// Read these bytes of a file below `root`; fewer come only where it ends.
    pub fn read(
        &self,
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
        crate::memory::check_fits(len)?;
        // Both ends of an append are in the cache, whichever way the rest has gone.
        let inside = [1, 3].map(|fifths| offset + len as u64 * fifths / 5);
        let is_cold = len >= DIRECT_FROM
            && self.is_first(name, range, now)
            && !inside.iter().all(|at| is_cached(&file, *at));
        self.follow(name, now);
        if is_cold {
            if let Some(bytes) = read_direct(&file, offset, len) {
                return Ok(bytes);
            }
            if !has_bug("fallback-stays-direct") {
                fcntl_setfl(&file, OFlags::empty())?;
            }
        }
        Ok(read_exact(&file, offset, len)?.into())
    }
}

/// `None` where that does not work: the caller reads through the cache, and it is that read whose error counts.
fn read_direct(file: &File, offset: u64, len: usize) -> Option<Bytes> {
    let before = (offset % ALIGNED as u64) as usize;
    let blocks = (before + len).next_multiple_of(ALIGNED);
    fcntl_setfl(file, OFlags::DIRECT).ok()?;
    let mut buffer = BUFFERS.take(blocks)?;
    let taken = file
        .read_at(&mut buffer.as_mut()[..blocks], offset - before as u64)
        .ok()?;
    let before = if has_bug("read-from-block-start") {
        0
    } else {
        before
    };
    // Behind what was read stand the records of the buffer's last user.
    (taken >= before + len || has_bug("stale-buffer-sent"))
        .then(|| Bytes::from_owner(buffer).slice(before..before + len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::{cache_can_be_seen, Segment, MIB};

    /// A test that uses up [`BUFFERS`] would send the reads of the others through the page cache.
    static POOL_USER: Mutex<()> = Mutex::new(());

    fn read(recent: &Recent, segment: &Segment, range: Range<u64>, now: Instant) {
        let name = segment.path.to_str().expect("text").into();
        let read = recent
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
        let _alone = POOL_USER.lock();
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
        let _alone = POOL_USER.lock();
        let mut segment = Segment::new("shorter");
        segment.append(&[MIB], false);
        let file = File::open(&segment.path).expect("open");
        assert_eq!(read_direct(&file, 1, MIB as usize).map(|it| it.len()), None);
    }

    /// Slow readers keep their answers until the pool is used up, and then let go of some.
    #[test]
    fn answers_keep_their_bytes_while_other_buffers_are_lent_again_or_none_is_left() {
        let _alone = POOL_USER.lock();
        let (mut segment, mut kept) = (Segment::new("slow"), Vec::new());
        let name = segment.path.to_str().expect("text").into();
        for nth in 0..45 {
            let from = segment.held.len();
            segment.append(&[MIB + nth * 1_009], false);
            let range = from as u64..segment.held.len() as u64;
            let bytes = Recent::default().read(Path::new(""), &name, range, Instant::now());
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
        let _alone = POOL_USER.lock();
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
        let asked = [("1", now), ("1", now + FOLLOWED_FOR), ("0", now)];
        assert_eq!(
            asked.map(|(name, at)| recent.is_followed(name, at)),
            [true, false, false]
        );
        recent.follow(&"2".into(), now + FOLLOWED_FOR);
        assert_eq!(recent.reads().files.len(), 1);
    }
}
