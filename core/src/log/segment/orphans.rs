//! Scans a partition's directory for orphan files, which belong to segments that no manifest lists. After a start,
//! the scan runs before the first write-behind, and in a compacted log at the first check of retention.
//!
//! A crash during a write-behind leaves orphans whose batches are all in the journal. A journal that is older than the
//! segment files, after a restore or a disk fault, also leaves orphans, and those may hold the only copy of
//! acknowledged records. A file is therefore never deleted just because it is unlisted. It is deleted only if it was
//! read and the journal holds all of it, or if it is compaction output whose sources are all still listed. Every other
//! file, even an unreadable one, is renamed and kept for an operator.
//!
//! A name alone proves nothing. After a failed scan, the log may have moved past an orphan's offset. And a name that a
//! manifest lists for unlinking, at or after the tail's start, may since have been reused by a successful write-behind.

use std::collections::BTreeSet;

use bytes::BytesMut;

use super::{DroppedSegments, Segment, SegmentName};
use crate::contract::Aside;
use crate::disk::{DiskDone, DiskError, DiskRequest, DiskResult, Path};
use crate::format::batch_index::{BatchEntry, ENTRY_LEN, Owner};
use crate::log::tail::Tail;
use crate::planted::Knobs;

/// The suffix of a file that was set aside. A number follows if that name is taken.
pub const SET_ASIDE: &str = ".unlisted";
/// The bytes that are compared at once. This is a whole number of index entries.
const PIECE: usize = ENTRY_LEN << 14;

/// What follows an operation of an orphan scan.
#[derive(Clone, Debug, PartialEq)]
pub enum OrphanScanStep {
    /// The next disk operation.
    Ask(DiskRequest),
    /// The scan has failed.
    Failed(DiskError),
    /// The driver returned a result of the wrong kind.
    Wrong(DiskDone),
    /// The scan is complete.
    Over {
        /// The files that are set aside in the directory.
        aside: Aside,
        /// A write-behind is to follow.
        to_write: bool,
    },
}

/// Whether this is a segment file or an index file that was set aside.
fn is_aside(name: &str) -> bool {
    let of_segment = |(name, _): (&str, &str)| SegmentName::of_file(name).is_some();
    name.rsplit_once(SET_ASIDE).is_some_and(of_segment)
}

/// Whether `found` holds nothing but the bytes in `known`, or zeros where a power cut lost them. A batch of other
/// records has another CRC, so it differs in more than zeros.
fn is_copy(found: &[u8], known: &[u8]) -> bool {
    let mut pairs = found.iter().zip(known);
    found.len() <= known.len() && pairs.all(|(found, known)| found == known || *found == 0)
}

/// The progress of a scan.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OrphanScan {
    /// A write-behind is to follow.
    to_write: bool,
    step: Step,
    /// All file names in the directory.
    names: BTreeSet<String>,
    /// The segments that were being unlinked when the scan began. The listing may still show them.
    leaving: BTreeSet<SegmentName>,
    /// The orphans that are not dealt with yet, the next one last.
    left: Vec<Orphan>,
    /// The files that this scan has set aside.
    set_aside: Vec<String>,
    /// All files that are set aside, by this scan or an earlier one.
    aside_files: u64,
    aside_bytes: u64,
    /// The orphans that may be deleted.
    useless: BTreeSet<SegmentName>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Step {
    #[default]
    Listing,
    Comparing,
    Renaming,
    Syncing,
}

/// The files of an unlisted segment.
#[derive(Clone, Debug, PartialEq)]
struct Orphan {
    name: SegmentName,
    /// Names and sizes.
    files: Vec<(String, u64)>,
    /// The index of the current file. `at` is the compared part of it, and `cursor` the same point in the tail.
    file: usize,
    at: u64,
    cursor: Cursor,
    /// The index of the tail batch at which the segment begins.
    first: usize,
    verdict: Verdict,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Verdict {
    /// The files are being compared.
    #[default]
    Open,
    /// The files may be deleted.
    Useless,
    /// The files may hold the only copy of records, and are being renamed.
    Unknown,
}

/// A position in the tail.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Cursor {
    /// The index of the batch.
    index: usize,
    /// Where that batch would be in the segment file.
    position: u64,
    /// The bytes of it that were already compared.
    taken: usize,
}

/// What a scan needs to know of its log.
pub(super) struct Known<'a> {
    pub(super) dir: &'a str,
    pub(super) owner: Owner,
    pub(super) segments: &'a [Segment],
    pub(super) dropped: &'a DroppedSegments,
    pub(super) tail: &'a Tail,
    pub(super) tail_start: i64,
    pub(super) durable_end: i64,
    /// The number of tail batches that were written through.
    pub(super) through_count: usize,
    /// The log start has passed batches of the tail, which are about to be discarded.
    pub(super) discards_batches: bool,
    pub(super) knobs: &'a Knobs,
}

impl Known<'_> {
    fn has_segment(&self, name: SegmentName) -> bool {
        self.segments
            .binary_search_by_key(&name, Segment::name)
            .is_ok()
            || self.dropped.contains(name)
    }

    /// The next `len` bytes that the data file or the index of a segment would have if it were written from the tail.
    fn copy_of(&self, is_index: bool, cursor: &mut Cursor, len: usize) -> BytesMut {
        let mut out = BytesMut::with_capacity(len);
        while out.len() < len {
            let batch = self.tail.get(cursor.index);
            let Some(batch) = batch.filter(|it| it.row.next <= self.durable_end) else {
                break;
            };
            let size = batch.row.size as usize;
            if is_index {
                let position = cursor.position;
                let entry = BatchEntry {
                    position,
                    ..batch.row
                };
                entry.encode_with(batch.aborted(), self.owner, &mut out);
                cursor.taken = size;
            } else {
                let mut skipped = cursor.taken;
                for piece in &batch.pieces {
                    let from = skipped.min(piece.len());
                    skipped -= from;
                    let more = (len - out.len()).min(piece.len() - from);
                    out.extend_from_slice(&piece[from..from + more]);
                    cursor.taken += more;
                }
            }
            if cursor.taken == size {
                let position = cursor.position + size as u64;
                *cursor = Cursor {
                    index: cursor.index + 1,
                    position,
                    taken: 0,
                };
            }
        }
        out.truncate(len);
        out
    }
}

impl OrphanScan {
    pub(super) fn new(to_write: bool, leaving: BTreeSet<SegmentName>) -> OrphanScan {
        OrphanScan {
            to_write,
            leaving,
            ..OrphanScan::default()
        }
    }

    /// The orphan segments that the completed scan has proved useless.
    pub(super) fn into_useless(self) -> BTreeSet<SegmentName> {
        self.useless
    }

    /// Takes the result of the last operation, and returns what follows.
    pub(super) fn step(&mut self, log: &Known, result: DiskResult) -> OrphanScanStep {
        match (self.step, result) {
            (Step::Listing, Ok(DiskDone::Listing(files))) => self.begin_comparing(log, files),
            (Step::Comparing, Ok(DiskDone::Data(found))) => self.compare(log, &found),
            // An unreadable file may hold anything.
            (Step::Comparing, Err(_)) => self.left.last_mut().into_iter().for_each(Orphan::give_up),
            (Step::Renaming, Ok(DiskDone::Done)) => self.renamed(),
            (Step::Syncing, Ok(DiskDone::Done)) => return self.finish(),
            (_, Err(error)) => return OrphanScanStep::Failed(error),
            (_, Ok(done)) => return OrphanScanStep::Wrong(done),
        }
        match self.next_request(log) {
            Some(request) => OrphanScanStep::Ask(request),
            None => self.finish(),
        }
    }

    fn finish(&mut self) -> OrphanScanStep {
        let aside = Aside {
            now: std::mem::take(&mut self.set_aside),
            files: self.aside_files,
            bytes: self.aside_bytes,
        };
        OrphanScanStep::Over {
            aside,
            to_write: self.to_write,
        }
    }

    fn begin_comparing(&mut self, log: &Known, files: Vec<(String, u64)>) {
        let are_segments_intact = log.segments.iter().all(|it| {
            let found = files.binary_search_by(|(name, _)| name.cmp(&format!("{}.log", it.name())));
            found.is_ok_and(|at| files[at].1 >= it.size)
        });
        for (name, size) in files {
            let aside = is_aside(&name);
            self.aside_files += u64::from(aside);
            self.aside_bytes += size * u64::from(aside);
            if let Some(segment) = SegmentName::of_file(&name)
                && !log.has_segment(segment)
                && !self.leaving.contains(&segment)
            {
                self.add_file(segment, name.clone(), size);
            }
            self.names.insert(name);
        }
        // A batch that is not durable yet proves nothing.
        let durable = log
            .tail
            .iter()
            .take_while(|it| it.row.next <= log.durable_end);
        let bases: Vec<i64> = durable.map(|batch| batch.row.base).collect();
        for orphan in &mut self.left {
            let empty = orphan.files.iter().all(|(_, size)| *size == 0);
            let is_compacted = orphan.name.cleaning > 0;
            let is_needless =
                is_compacted && are_segments_intact && orphan.name.base < log.tail_start;
            if empty || is_needless || planted!(log.knobs, RemoveOrphansUnread) {
                orphan.verdict = Verdict::Useless;
                continue;
            }
            match bases.binary_search(&orphan.name.base) {
                // No segment ever begins with a batch that was written through.
                Ok(index) if !is_compacted && index >= log.through_count => {
                    (orphan.first, orphan.cursor.index) = (index, index)
                }
                _ => orphan.verdict = Verdict::Unknown,
            }
        }
        self.left.reverse();
    }

    fn compare(&mut self, log: &Known, found: &[u8]) {
        let Some(orphan) = self.left.last_mut() else {
            return;
        };
        let wanted = orphan.piece_len();
        let is_index = orphan.files[orphan.file].0.ends_with(".seal");
        let known = log.copy_of(is_index, &mut orphan.cursor, wanted);
        orphan.at += wanted as u64;
        if found.len() != wanted || !is_copy(found, &known) {
            orphan.give_up();
        }
    }

    fn next_request(&mut self, log: &Known) -> Option<DiskRequest> {
        let path = |name: &str| -> Path { format!("{}/{name}", log.dir).into() };
        while let Some(orphan) = self.left.last_mut() {
            if orphan.verdict == Verdict::Useless {
                self.useless.insert(orphan.name);
                self.left.pop();
                continue;
            }
            if orphan.verdict == Verdict::Unknown {
                // Both files of a segment stay together.
                if let Some((name, _)) = orphan.files.get(orphan.file) {
                    let from = path(name);
                    let to = path(&free_name(&self.names, name));
                    self.step = Step::Renaming;
                    return Some(DiskRequest::Rename { from, to });
                }
                self.left.pop();
                continue;
            }
            let Some((name, size)) = orphan.files.get(orphan.file) else {
                orphan.verdict = Verdict::Useless;
                continue;
            };
            if orphan.at < *size {
                self.step = Step::Comparing;
                return Some(DiskRequest::Read {
                    file: path(name),
                    offset: orphan.at,
                    len: orphan.piece_len() as u64,
                    past_cache: false,
                });
            }
            orphan.next_file();
        }
        // The sync also covers renames before a crash, whose old names a new segment may take. And copies of batches
        // that are about to leave the tail may have been unlinked before a crash. If a power cut brought those back,
        // nothing could identify them.
        self.step = Step::Syncing;
        let dir = log.dir.into();
        (self.aside_files > 0 || log.discards_batches).then_some(DiskRequest::SyncDir { dir })
    }

    fn add_file(&mut self, segment: SegmentName, name: String, size: u64) {
        // A listing is sorted by name: the files of a segment follow each other.
        if let Some(orphan) = self.left.last_mut().filter(|orphan| orphan.name == segment) {
            return orphan.files.push((name, size));
        }
        self.left.push(Orphan {
            name: segment,
            files: vec![(name, size)],
            file: 0,
            at: 0,
            cursor: Cursor::default(),
            first: 0,
            verdict: Verdict::Open,
        });
    }

    fn renamed(&mut self) {
        let Some(orphan) = self.left.last_mut() else {
            return;
        };
        let (name, size) = &orphan.files[orphan.file];
        self.names.insert(free_name(&self.names, name));
        self.set_aside.push(name.clone());
        self.aside_files += 1;
        self.aside_bytes += size;
        orphan.file += 1;
    }
}

impl Orphan {
    fn piece_len(&self) -> usize {
        let size = self.files.get(self.file).map_or(0, |(_, size)| *size);
        size.saturating_sub(self.at).min(PIECE as u64) as usize
    }

    fn next_file(&mut self) {
        self.file += 1;
        self.at = 0;
        self.cursor = Cursor {
            index: self.first,
            ..Cursor::default()
        };
    }

    fn give_up(&mut self) {
        (self.verdict, self.file) = (Verdict::Unknown, 0);
    }
}

/// An unused name under which to set this file aside.
fn free_name(names: &BTreeSet<String>, name: &str) -> String {
    let mut free = format!("{name}{SET_ASIDE}");
    let mut number = 1;
    while names.contains(&free) {
        number += 1;
        free = format!("{name}{SET_ASIDE}{number}");
    }
    free
}
