//! A log's side of write-behind: it copies the committed part of its tail into segment files. The files are then
//! synced, the batches leave the tail, and a manifest frees their journal blocks. The first job after a start is an
//! orphan scan.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

use super::orphans::{Known, OrphanScan, OrphanScanStep};
use super::writer::Job;
use crate::contract::Aside;
use crate::disk::{DiskDone, DiskRequest, DiskResult, Path};
use crate::format::batch_index::{BatchEntry, ENTRY_LEN, Owner};
use crate::log::{Log, Segment, SegmentName, TailBatch};
use crate::planted::Knobs;
use crate::time::Instant;

/// Batches that are gathered for one write to the last segment, with their index entries.
#[derive(Default)]
struct Gathered {
    data: Vec<Bytes>,
    index: BytesMut,
    /// The byte of the segment file, and the entry of the index file, at which they begin.
    position: u64,
    first_entry: u64,
}

impl Log {
    /// Begins to write the durable, committed tail batches behind, and returns the operations. There are none if there
    /// is nothing to write, or if a manifest must first discard the batches below the log start.
    ///
    /// Segments roll by size and age as if each batch had been written when it was appended. `written` gives the time
    /// of a journal block. `rolled` counts the rolls, up to `most`.
    ///
    /// With `one_segment` the job ends where a second segment would begin. This is for a full disk: a failed job keeps
    /// nothing, and retention can drop the older part of a tail only as a segment.
    pub fn begin_write_behind(
        &mut self,
        written: &dyn Fn(u64) -> i64,
        (most, rows_per_page): (u64, u64),
        one_segment: bool,
        rolled: &mut u64,
    ) -> Vec<DiskRequest> {
        let is_blocked =
            self.writer.job.is_some() || self.is_pinned() || self.batches_below_start() > 0;
        let count = self.tail.count_up_to(self.stable_end());
        if is_blocked || count == 0 {
            return Vec::new();
        }
        self.writer.job_number += 1;
        self.writer.before_job = self.segments.last().cloned();
        let mut requests = Vec::new();
        let mut files = Vec::new();
        let mut created = false;
        let mut gathered = Gathered::default();
        let mut end = 0;
        let mut block = u64::MAX;
        let mut block_ms = 0;
        let owner = Owner::of(self.cluster, self.id);
        for at in 0..count {
            let batch = &self.tail[at];
            // Consecutive batches mostly share a block, so its time is looked up once.
            if block != batch.seq {
                (block, block_ms) = (batch.seq, written(batch.seq));
            }
            let mut entry = batch.row;
            let at_ms = self.tail.appended_ms(batch, block_ms);
            self.writer.rolls = *rolled < most;
            if self.must_roll(&entry, at_ms, 0) {
                if one_segment && !gathered.data.is_empty() {
                    break;
                }
                self.write_gathered(std::mem::take(&mut gathered), &mut requests, &mut files);
                *rolled += u64::from(!self.segments.is_empty());
                self.start_segment(entry.base, at_ms, &mut requests);
                created = true;
            }
            let Some(segment) = self.segments.last_mut() else {
                break;
            };
            if gathered.data.is_empty() {
                (gathered.position, gathered.first_entry) = (segment.size, segment.row_count);
            }
            entry.position = segment.size;
            self.tail.range_mut(at..=at).for_each(|it| it.row = entry);
            let aborted = self.tail[at].aborted();
            entry.encode_with(aborted, owner, &mut gathered.index);
            gathered.data.extend(self.tail[at].pieces.iter().cloned());
            segment.add(&entry, at_ms, rows_per_page);
            segment.add_aborted(aborted);
            planted!(self.knobs, SegmentMaxTimestampFromLastBatch => segment.max_timestamp = entry.max_timestamp);
            end = entry.next;
        }
        self.write_gathered(gathered, &mut requests, &mut files);
        self.writer.job = Some(Job::Writing {
            pending: requests.len(),
            end,
            files,
            created,
        });
        requests
    }

    /// Whether this batch, appended at `at_ms`, begins a new segment. `between` counts the bytes between the last
    /// segment's listed end and the batch.
    pub(in crate::log) fn must_roll(&self, entry: &BatchEntry, at_ms: i64, between: u64) -> bool {
        let Some(segment) = self.segments.last() else {
            return true;
        };
        let full =
            segment.size + between + u64::from(entry.size) > self.config.segment_bytes as u64;
        // A segment that was begun while the wall clock was far ahead also counts as old.
        let age = at_ms.saturating_sub(segment.begun_ms).saturating_abs();
        let old = age >= self.config.segment_ms;
        let is_requested = entry.base == self.writer.roll_at;
        // Retention drops whole segments, so a log's only segment rolls even at the shard's segment limit.
        let rolls = self.writer.rolls || self.segments.len() == 1;
        self.writer.roll_next || (rolls && segment.size > 0 && (full || old || is_requested))
    }

    fn start_segment(&mut self, base: i64, at_ms: i64, requests: &mut Vec<DiskRequest>) {
        let name = SegmentName::at(base);
        // A failed write-behind may have left files of this name. The orphan scan has dealt with those from before the
        // start.
        requests.push(DiskRequest::Unlink {
            file: self.segment_path(name),
        });
        requests.push(DiskRequest::Unlink {
            file: self.index_path(name),
        });
        // Any older files of this name are unlinked now, and must not be unlinked later.
        self.dropped.reuse(name);
        self.writer.roll_next = false;
        self.segments.push(Segment::empty(base, at_ms));
    }

    fn write_gathered(
        &self,
        gathered: Gathered,
        requests: &mut Vec<DiskRequest>,
        files: &mut Vec<Path>,
    ) {
        let Some(segment) = self.segments.last().filter(|_| !gathered.data.is_empty()) else {
            return;
        };
        let Gathered {
            data,
            index,
            position,
            first_entry,
        } = gathered;
        let writes = [
            (self.segment_path(segment.name()), position, data),
            (
                self.index_path(segment.name()),
                first_entry * ENTRY_LEN as u64,
                vec![index.freeze()],
            ),
        ];
        for (file, offset, pieces) in writes {
            files.push(file.clone());
            requests.push(DiskRequest::Write {
                file,
                offset,
                pieces,
                sync: false,
            });
        }
    }

    /// An operation of the job has succeeded. The caller syncs the files at [`Job::Written`], and ends the job at
    /// [`Job::Synced`].
    pub fn advance_job(&mut self, knobs: &Knobs) {
        self.writer.job = match self.writer.job.take() {
            Some(Job::Writing {
                pending: 1, end, ..
            }) if planted!(knobs, ManifestBeforeSegmentSync) => Some(Job::Synced { end }),
            Some(Job::Writing {
                pending: 1,
                end,
                files,
                created,
            }) => Some(Job::Written {
                end,
                files,
                created,
            }),
            Some(Job::Writing {
                pending,
                end,
                files,
                created,
            }) => Some(Job::Writing {
                pending: pending - 1,
                end,
                files,
                created,
            }),
            Some(Job::Syncing { end }) => Some(Job::Synced { end }),
            other => other,
        };
    }

    /// Returns what a written job needs synced: its files, and its directory if it has created one of them.
    pub fn begin_sync(&mut self) -> Option<(Vec<Path>, Option<Path>)> {
        match self.writer.job.take() {
            Some(Job::Written {
                end,
                files,
                created,
            }) => {
                self.writer.job = Some(Job::Syncing { end });
                Some((files, created.then(|| self.dir.as_str().into())))
            }
            other => {
                self.writer.job = other;
                None
            }
        }
    }

    /// The batches below `end` are synced in their segment, and leave the tail. A manifest must follow.
    pub fn job_done(&mut self, end: i64) {
        (self.writer.job, self.writer.before_job) = (None, None);
        let end = planted!(self, ManifestTakesOneOffsetMore => end + 1, else end);
        let count = self.tail.count_up_to(end);
        // Most readers are near the end, so the last index page stays cached.
        if let Some(base) = self
            .segments
            .last()
            .and_then(|it| it.index.last())
            .map(|page| page.base)
        {
            let before = self
                .page_at(self.tail_start() - 1)
                .map(|page| self.index_cache.take(page.from.base));
            let mut page = before
                .filter(|_| base < self.tail_start())
                .unwrap_or_default();
            if page.entries.last().map_or(base, |entry| entry.next) >= self.tail_start() {
                let entries = self.tail.range(..count).map(|it| it.row);
                page.entries
                    .extend(entries.filter(|entry| entry.base >= base));
                let aborted = self.transactions.aborted_from(base);
                page.aborted
                    .extend(aborted.take_while(|it| it.marker_offset < end));
            }
            self.index_cache.keep(page);
        }
        self.leave_tail(count);
        // The log start may have passed the segment that was being written.
        self.drop_segments_below_start();
    }

    /// Removes the `count` oldest batches from the tail. Their blocks are needed until the next manifest.
    pub(crate) fn leave_tail(&mut self, count: usize) {
        let Some(last) = self.tail.range(..count).next_back().map(|it| it.row) else {
            return;
        };
        if let Some(seq) = self.tail_seq() {
            self.needs_block(seq);
        }
        let headers = self
            .tail
            .range(..count)
            .filter_map(TailBatch::producer_header);
        let end = last.next;
        let end = planted!(self, ManifestProducersAtLogEnd => self.log_end, else end);
        let is_open = |id| self.transactions.is_open(id);
        self.producers.table_mut().advance(headers, end, is_open);
        self.transactions.advance(last.next);
        self.end_generation = last.generation;
        self.tail.remove_front(count);
    }

    /// Returns the segments dropped since the last call, whose files may be unlinked. No recovery lists them again,
    /// because a durable log start has passed them or no manifest ever had them.
    pub(crate) fn release_dropped(&mut self) -> BTreeSet<SegmentName> {
        self.dropped.release()
    }

    /// Records that the files of these segments are durably gone, so that manifests no longer name them.
    pub(crate) fn unlinked(&mut self, names: &[SegmentName]) {
        self.dropped.unlinked(names);
    }

    /// Sets whether segments roll by size and age.
    pub(crate) fn allow_rolls(&mut self, rolls: bool) {
        self.writer.rolls = rolls;
    }

    /// A write or the sync of the job has failed. Its files are not trusted beyond what the last manifest lists. The
    /// batches are still in the journal, and go to a new segment next time.
    pub fn job_failed(&mut self) {
        self.writer.job = None;
        planted!(self, FailedWriteBehindKeepsSegments => return);
        self.roll_back_job();
        // The log start may have passed the segment that the job kept: a manifest that lists it would
        // leave a gap before the tail.
        self.drop_segments_below_start();
    }

    /// Records when the requests of a write-behind or a write-through were submitted.
    pub(crate) fn job_began(&mut self, now: Instant) {
        self.writer.began_at = now;
    }

    fn roll_back_job(&mut self) {
        let Some(first) = self.tail.front().map(|batch| batch.row.base) else {
            return;
        };
        self.writer.roll_next = true;
        // The new files are dropped, unless the next try reuses their names first.
        let begun = self.segments.iter().map(Segment::name);
        self.dropped.add(begun.filter(|it| it.base >= first));
        self.segments.retain(|segment| segment.base < first);
        if let (Some(last), Some(before)) =
            (self.segments.last_mut(), self.writer.before_job.take())
            && last.end > first
            && last.base == before.base
            && !planted!(self.knobs, FailedWriteBehindKeepsGrowth)
        {
            *last = before;
        }
    }

    /// The job in progress.
    pub fn job(&self) -> Option<&Job> {
        self.writer.job.as_ref()
    }

    /// The number of the latest job. Completions of an earlier one are ignored.
    pub fn job_number(&self) -> u64 {
        self.writer.job_number
    }

    /// When the last write-behind or write-through began.
    pub fn written_behind_at(&self) -> Instant {
        self.writer.began_at
    }

    /// Whether the directory was scanned for orphan files since the broker started.
    pub fn orphans_scanned(&self) -> bool {
        self.writer.orphans_scanned
    }

    /// After recovery, leaves the dropped names from the tail's start on to the orphan scan. A later write-behind may
    /// have used such a name again, which cannot happen below the tail.
    pub(in crate::log) fn forget_reusable_names(&mut self) {
        planted!(self, SkipOrphanScanWithoutTail => self.writer.orphans_scanned = self.tail.is_empty());
        if !planted!(self, UnlinkReusedSegmentName) {
            self.dropped.spare_from(self.tail_start());
        }
    }

    /// Begins an orphan scan, and returns its first operation. `to_write` says that a write-behind is to follow.
    pub fn begin_orphan_scan(&mut self, to_write: bool) -> DiskRequest {
        self.writer.job_number += 1;
        let scan = OrphanScan::new(to_write, self.to_unlink().clone());
        self.writer.job = Some(Job::Looking(scan));
        DiskRequest::List {
            dir: self.dir().into(),
        }
    }

    /// Advances the orphan scan with the result of its last operation. At its end, the useless files are dropped.
    pub fn orphan_scan_step(&mut self, result: DiskResult) -> OrphanScanStep {
        let Some(Job::Looking(mut scan)) = self.writer.job.take() else {
            return OrphanScanStep::Over {
                aside: Aside::default(),
                to_write: false,
            };
        };
        if let Ok(DiskDone::Listing(files)) = &result {
            let names = files
                .iter()
                .filter_map(|(name, _)| SegmentName::of_file(name));
            names.for_each(|name| self.cleaner.reserve_number(name.cleaning));
        }
        let known = Known {
            dir: &self.dir,
            owner: Owner::of(self.cluster, self.id),
            segments: &self.segments,
            dropped: &self.dropped,
            tail: &self.tail,
            tail_start: self.tail_start(),
            durable_end: self.durable_end,
            through_count: self.through_count(),
            discards_batches: self.batches_below_start() > 0,
            knobs: &self.knobs,
        };
        let step = scan.step(&known, result);
        match step {
            OrphanScanStep::Ask(_) => self.writer.job = Some(Job::Looking(scan)),
            OrphanScanStep::Over { .. } => {
                self.writer.orphans_scanned = true;
                // The last segment could not be dropped during the scan.
                self.drop_segments_below_start();
                self.dropped.add(scan.into_useless());
            }
            OrphanScanStep::Failed(_) | OrphanScanStep::Wrong(_) => {}
        }
        step
    }
}
