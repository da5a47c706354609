//! Reads segments for consumers, followers and compaction, through the page cache.
//!
//! Linux treats a page that was written once like one that was read once, so a replay of old data would push all recent
//! data out. The pages that reads have loaded therefore get a share of the memory, and beyond it the oldest are dropped.
//!
//! Each read opens its file again, because another thread may rename, truncate or unlink it.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use rustix::fs::OFlags;
use seedlog_base::{memory, os};

use crate::handle::{open_to_read, read_exact};
use crate::planted::planted;

/// Loaded pages may take the memory divided by this.
const SHARE: u64 = 4;
/// A read counts as at least this many bytes, which bounds the list of reads.
const RANGE_MIN: u64 = 256 << 10;

/// Reads segments, and lists what that has loaded from the device. The threads of all shards share the list.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes_max: u64,
    cached: Arc<Mutex<CachedRanges>>,
}

#[derive(Debug, Default)]
struct CachedRanges {
    /// The oldest comes first.
    list: VecDeque<CachedRange>,
    bytes: u64,
}

#[derive(Debug)]
struct CachedRange {
    path: PathBuf,
    range: Range<u64>,
    bytes: u64,
}

impl Default for Reader {
    /// For tools, which read each file once.
    fn default() -> Reader {
        Reader::within(1 << 30)
    }
}

impl Reader {
    /// Creates the reader of a broker that may use `memory` bytes.
    pub fn within(memory: u64) -> Reader {
        Reader {
            bytes_max: memory / SHARE,
            cached: Arc::default(),
        }
    }

    /// Reads `len` bytes, or fewer at the end of the file.
    pub fn read(&self, path: PathBuf, offset: u64, len: u64) -> io::Result<Bytes> {
        let (file, size) = open_to_read(&path, OFlags::NONBLOCK)?;
        let len = len.min(size.saturating_sub(offset));
        memory::check_fits(len as usize)?;
        let before = os::bytes_read_by_thread();
        let read = read_exact(&file, offset, len as usize)?;
        let loaded = os::bytes_read_by_thread().saturating_sub(before);
        // The thread may have only one file open.
        drop(file);
        if loaded > 0 && !planted!(ReplayKeepsPages) {
            // The kernel's read-ahead may begin as far beyond the read as it is long.
            let range = offset..offset + len + 2 * loaded;
            for it in self.record(CachedRange {
                path,
                range,
                bytes: loaded.max(RANGE_MIN),
            }) {
                // The file may be gone, and its pages with it.
                let _ = drop_cached(&it.path, it.range);
            }
        }
        Ok(read.into())
    }

    /// Lists a range, and returns those that no longer fit.
    fn record(&self, range: CachedRange) -> Vec<CachedRange> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.bytes += range.bytes;
        cached.list.push_back(range);
        let oldest = || {
            let it = (cached.bytes > self.bytes_max).then(|| cached.list.pop_front())??;
            cached.bytes -= it.bytes;
            Some(it)
        };
        Vec::from_iter(std::iter::from_fn(oldest))
    }
}

fn drop_cached(path: &Path, range: Range<u64>) -> io::Result<()> {
    Ok(os::drop_cached(
        &open_to_read(path, OFlags::NONBLOCK)?.0,
        range,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::{MIB, Segment, cache_can_be_seen};

    /// Reads and verifies a range. Returns whether that has reached the device.
    fn loads(reader: &Reader, segment: &Segment, range: Range<u64>) -> bool {
        let before = os::bytes_read_by_thread();
        let read = reader.read(segment.path.clone(), range.start, range.end - range.start);
        let within = |at: u64| segment.held.len().min(at as usize);
        let held = &segment.held[within(range.start)..within(range.end)];
        assert!(read.expect("read") == held, "{range:?}");
        os::bytes_read_by_thread() > before
    }

    #[test]
    fn what_was_written_is_read_from_memory() {
        let mut segment = Segment::new("written");
        segment.append(&[5 * MIB + 77]);
        segment.other.sync_all().expect("synced");
        for range in [
            4 * MIB + 1..6 * MIB,
            4_095..2 * MIB + 1,
            7..16,
            6 * MIB..7 * MIB,
        ] {
            assert!(!loads(&Reader::within(0), &segment, range));
        }
    }

    #[test]
    fn what_was_loaded_serves_the_next_reader() {
        let mut segment = Segment::new("loaded");
        segment.append(&[MIB]);
        segment.forget();
        let reader = Reader::within(1 << 30);
        let twice = [(); 2].map(|()| loads(&reader, &segment, 0..MIB));
        assert_eq!(twice, [cache_can_be_seen("loaded-seen"), false]);
    }

    #[test]
    fn the_oldest_ranges_make_space_for_a_new_one() {
        let reader = Reader::within(SHARE * 3 * MIB);
        let dropped = [(0, 1), (1, 1), (2, 1), (3, 2), (4, 4)].map(|(nth, mib)| {
            let range = CachedRange {
                path: PathBuf::new(),
                range: nth..nth + 1,
                bytes: mib * MIB,
            };
            Vec::from_iter(reader.record(range).iter().map(|it| it.range.start))
        });
        assert_eq!(dropped, [vec![], vec![], vec![], vec![0, 1], vec![2, 3, 4]]);
    }

    #[test]
    fn a_read_succeeds_if_the_file_of_an_older_range_is_gone() {
        let mut segment = Segment::new("after-gone");
        segment.append(&[MIB]);
        segment.forget();
        let reader = Reader::within(SHARE * MIB);
        let path = segment.path.with_extension("gone");
        assert!(
            reader
                .record(CachedRange {
                    path,
                    range: 0..MIB,
                    bytes: MIB
                })
                .is_empty()
        );
        assert_eq!(
            loads(&reader, &segment, 0..MIB),
            cache_can_be_seen("gone-seen")
        );
    }

    #[test]
    fn a_replay_keeps_only_its_newest_pages() {
        let (mut old, mut recent) = (Segment::new("old"), Segment::new("recent"));
        old.append(&[96 * MIB]);
        old.forget();
        recent.append(&[MIB]);
        let reader = Reader::within(SHARE * 48 * MIB);
        loads(&reader, &recent, 0..MIB);
        for nth in 0..96 {
            loads(&reader, &old, nth * MIB..(nth + 1) * MIB);
        }
        let again = [(&recent, 0), (&old, 95 * MIB), (&old, 8 * MIB)];
        let again = again.map(|(segment, at)| loads(&reader, segment, at..at + MIB));
        assert_eq!(again, [false, false, cache_can_be_seen("replay")]);
    }
}
