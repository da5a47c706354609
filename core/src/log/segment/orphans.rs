//! Files of segments that no manifest lists, looked for in a partition's folder before the first
//! write-behind of a life.
//!
//! A write-behind that a crash cut short leaves such files: all that is in them stands in the journal
//! too. So does a journal that is older than its files, be it that an operator put it back or that a disk
//! lost it and gave up an old one: then they may hold what was acknowledged and stands nowhere else.
//! Nothing is removed because nobody lists it (design.md section 3). One thing proves that a file is of
//! no use: what is in it, where that was read and the journal holds all of it. Every other file, one that
//! cannot be read too, gets another name, which no segment ever has, and is kept until an operator decides.
//!
//! What a compaction had begun is of no use where all that it was made of is still there: in listed segments.
//!
//! A name below the end of what is listed proves nothing: where a look failed, the journal may have come to
//! that end without the folder having been looked through. A name that a manifest gives as to be unlinked
//! proves nothing at or above that end: a write-behind that failed had begun it, and one that did not fail
//! may have begun it again since.

use std::collections::BTreeSet;

use bytes::BytesMut;

use super::writer::Job;
use crate::contract::Aside;
use crate::disk::{DiskDone, DiskError, DiskRequest, DiskResult, Path};
use crate::log::format::batch_index::{BatchEntry, Owner, ENTRY_LEN};
use crate::log::look::{Look, Place, Step, Stray, Verdict};
use crate::log::{Log, SegmentName};

/// What a file's name that was set aside ends with; a number follows where one of that name is there.
pub const SET_ASIDE: &str = ".unlisted";
/// Bytes that are compared at a time, whole rows.
const PIECE: usize = ENTRY_LEN << 14;

/// What a look comes to, so far.
#[derive(Clone, Debug, PartialEq)]
pub enum OrphanScanStep {
    /// This is to be done next.
    Ask(DiskRequest),
    /// It cannot go on.
    Failed(DiskError),
    /// The driver answered something else than was asked.
    Wrong(DiskDone),
    /// It is over.
    Over {
        /// What stands aside now.
        aside: Aside,
        /// The tail is to be written behind next.
        to_write: bool,
    },
}

/// A segment's file, or its side file, that was set aside.
fn is_aside(name: &str) -> bool {
    let of_segment = |(name, _): (&str, &str)| SegmentName::of_file(name).is_some();
    name.rsplit_once(SET_ASIDE).is_some_and(of_segment)
}

/// These bytes of a file hold nothing but what is in `known`. A power cut may have taken some of it: there
/// are zeroes. A batch of other records has another checksum, so that it differs in more than zeroes.
fn is_copy(found: &[u8], known: &[u8]) -> bool {
    let mut pairs = found.iter().zip(known);
    found.len() <= known.len() && pairs.all(|(found, known)| found == known || *found == 0)
}

impl Log {
    /// It is read back. Below its tail all segments are listed, and no write-behind begins one there again,
    /// so that what a manifest names as to be unlinked holds; from there on it is left to the look.
    pub(in crate::log) fn read_back(&mut self) {
        let first = self.tail.front().map(|batch| batch.row.base);
        let listed_to = first.unwrap_or(self.log_end);
        self.listed = planted!(self, SkipOrphanScanWithoutTail) && self.tail.is_empty();
        let trusts = planted!(self, UnlinkReusedSegmentName);
        self.gone.retain(|it| it.base < listed_to || trusts);
    }

    /// Begin to look through the folder, before the tail is written behind if it is `to_write`.
    pub fn begin_orphan_scan(&mut self, to_write: bool) -> DiskRequest {
        self.job_number += 1;
        let leaving = self.gone.clone();
        self.job = Some(Job::Looking(Look {
            to_write,
            leaving,
            ..Look::default()
        }));
        let dir = self.dir.as_str().into();
        DiskRequest::List { dir }
    }

    /// What the look had asked for is done. Once it is over, what is of no use is doomed.
    pub fn orphan_scan_step(&mut self, result: DiskResult) -> OrphanScanStep {
        let Some(Job::Looking(mut look)) = self.job.take() else {
            return OrphanScanStep::Over {
                aside: Aside::default(),
                to_write: false,
            };
        };
        let aside = match (look.step, result) {
            (Step::Listing, Ok(DiskDone::Listing(files))) => {
                self.begin_comparing(&mut look, files);
                self.next_of_look(&mut look)
            }
            (Step::Comparing, Ok(DiskDone::Data(found))) => {
                self.compare(&mut look, &found);
                self.next_of_look(&mut look)
            }
            // It cannot be told what is in it.
            (Step::Comparing, Err(_)) => {
                look.left.last_mut().into_iter().for_each(Stray::give_up);
                self.next_of_look(&mut look)
            }
            (Step::Renaming, Ok(DiskDone::Done)) => {
                look.renamed();
                self.next_of_look(&mut look)
            }
            (Step::Syncing, Ok(DiskDone::Done)) => None,
            (_, Err(error)) => return OrphanScanStep::Failed(error),
            (_, Ok(done)) => return OrphanScanStep::Wrong(done),
        };
        match aside {
            Some(request) => {
                self.job = Some(Job::Looking(look));
                OrphanScanStep::Ask(request)
            }
            None => OrphanScanStep::Over {
                to_write: look.to_write,
                aside: self.end_look(look),
            },
        }
    }

    fn begin_comparing(&mut self, look: &mut Look, files: Vec<(String, u64)>) {
        let is_whole = self.segments.iter().all(|it| {
            let found = files.binary_search_by(|(name, _)| name.cmp(&format!("{}.log", it.name())));
            found.is_ok_and(|at| files[at].1 >= it.size)
        });
        for (name, size) in files {
            let aside = is_aside(&name);
            look.aside.0 += u64::from(aside);
            look.aside.1 += size * u64::from(aside);
            if let Some(segment) = SegmentName::of_file(&name) {
                self.cleanings = self.cleanings.max(segment.cleaning);
                if !self.is_listed(segment)
                    && !self.is_dropped(segment)
                    && !look.leaving.contains(&segment)
                {
                    look.add_file(segment, name.clone(), size);
                }
            }
            look.names.insert(name);
        }
        // An append that is under way is no proof yet.
        let durable = self
            .tail
            .iter()
            .take_while(|it| it.row.next <= self.durable_end);
        let bases: Vec<i64> = durable.map(|batch| batch.row.base).collect();
        for stray in &mut look.left {
            let empty = stray.files.iter().all(|(_, size)| *size == 0);
            let is_compacted = stray.name.cleaning > 0;
            let is_needless = is_compacted && is_whole && stray.name.base < self.tail_start();
            if empty || is_needless || planted!(self, RemoveOrphansUnread) {
                stray.verdict = Verdict::Useless;
                continue;
            }
            match bases.binary_search(&stray.name.base) {
                // No segment is ever begun with a batch that was written through.
                Ok(index) if !is_compacted && index >= self.through_count() => {
                    (stray.first, stray.place.index) = (index, index)
                }
                _ => stray.verdict = Verdict::Unknown,
            }
        }
        look.left.reverse();
    }

    fn compare(&self, look: &mut Look, found: &[u8]) {
        let Some(stray) = look.left.last_mut() else {
            return;
        };
        let wanted = stray.piece_len();
        let rows = stray.files[stray.file].0.ends_with(".seal");
        let known = self.copy_of(rows, &mut stray.place, wanted);
        stray.at += wanted as u64;
        if found.len() != wanted || !is_copy(found, &known) {
            stray.give_up();
        }
    }

    /// The next bytes of a segment that begins in the tail, or of its rows.
    fn copy_of(&self, rows: bool, place: &mut Place, len: usize) -> BytesMut {
        let mut out = BytesMut::with_capacity(len);
        let owner = Owner::of(self.cluster, self.id);
        while out.len() < len {
            let batch = self.tail.get(place.index);
            let Some(batch) = batch.filter(|it| it.row.next <= self.durable_end) else {
                break;
            };
            let size = batch.row.size as usize;
            if rows {
                let position = place.position;
                let row = BatchEntry {
                    position,
                    ..batch.row
                };
                row.encode(owner, &mut out);
                place.taken = size;
            } else {
                let mut skipped = place.taken;
                for piece in &batch.pieces {
                    let from = skipped.min(piece.len());
                    skipped -= from;
                    let more = (len - out.len()).min(piece.len() - from);
                    out.extend_from_slice(&piece[from..from + more]);
                    place.taken += more;
                }
            }
            if place.taken == size {
                let position = place.position + size as u64;
                *place = Place {
                    index: place.index + 1,
                    position,
                    taken: 0,
                };
            }
        }
        out.truncate(len);
        out
    }

    fn next_of_look(&self, look: &mut Look) -> Option<DiskRequest> {
        let path = |name: &str| -> Path { format!("{}/{name}", self.dir).into() };
        while let Some(stray) = look.left.last_mut() {
            if stray.verdict == Verdict::Useless {
                look.useless.insert(stray.name);
                look.left.pop();
                continue;
            }
            if stray.verdict == Verdict::Unknown {
                // Both files of a segment stay together.
                if let Some((name, _)) = stray.files.get(stray.file) {
                    let (from, to) = (path(name), path(&free_name(&look.names, name)));
                    look.step = Step::Renaming;
                    return Some(DiskRequest::Rename { from, to });
                }
                look.left.pop();
                continue;
            }
            let Some((name, size)) = stray.files.get(stray.file) else {
                stray.verdict = Verdict::Useless;
                continue;
            };
            if stray.at < *size {
                look.step = Step::Comparing;
                return Some(DiskRequest::Read {
                    file: path(name),
                    offset: stray.at,
                    len: stray.piece_len() as u64,
                    past_cache: false,
                });
            }
            stray.next_file();
        }
        // Also for those of a life that ended before this was done: then a segment may take the name. And copies of
        // batches that are about to leave the tail may have been unlinked by such a life: were they to come back with a
        // power cut, nothing would tell what they are.
        look.step = Step::Syncing;
        let dir = self.dir.as_str().into();
        (look.aside.0 > 0 || self.batches_below_start() > 0).then_some(DiskRequest::SyncDir { dir })
    }

    fn end_look(&mut self, look: Look) -> Aside {
        self.job = None;
        self.listed = true;
        // Held back while this was under way.
        self.drop_passed();

        self.to_drop.extend(&look.useless);
        let (files, bytes) = look.aside;
        Aside {
            now: look.set_aside,
            files,
            bytes,
        }
    }
}

impl Look {
    fn add_file(&mut self, segment: SegmentName, name: String, size: u64) {
        // A listing is sorted by name: the files of a segment follow each other.
        if let Some(stray) = self.left.last_mut().filter(|stray| stray.name == segment) {
            return stray.files.push((name, size));
        }
        self.left.push(Stray {
            name: segment,
            files: vec![(name, size)],
            file: 0,
            at: 0,
            place: Place::default(),
            first: 0,
            verdict: Verdict::Open,
        });
    }

    fn renamed(&mut self) {
        let Some(stray) = self.left.last_mut() else {
            return;
        };
        let (name, size) = &stray.files[stray.file];
        self.names.insert(free_name(&self.names, name));
        self.set_aside.push(name.clone());
        self.aside.0 += 1;
        self.aside.1 += size;
        stray.file += 1;
    }
}

impl Stray {
    fn piece_len(&self) -> usize {
        let size = self.files.get(self.file).map_or(0, |(_, size)| *size);
        size.saturating_sub(self.at).min(PIECE as u64) as usize
    }

    fn next_file(&mut self) {
        self.file += 1;
        self.at = 0;
        self.place = Place {
            index: self.first,
            ..Place::default()
        };
    }

    fn give_up(&mut self) {
        (self.verdict, self.file) = (Verdict::Unknown, 0);
    }
}

/// A name beside this one that no file has.
fn free_name(names: &BTreeSet<String>, name: &str) -> String {
    let mut free = format!("{name}{SET_ASIDE}");
    let mut number = 1;
    while names.contains(&free) {
        number += 1;
        free = format!("{name}{SET_ASIDE}{number}");
    }
    free
}
