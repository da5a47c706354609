//! Writing behind: committed batches go from memory into segment files, the files are synced, and a
//! manifest then frees their journal blocks.

use std::collections::{BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};

use super::writer::Job;
use crate::config::Knobs;
use crate::disk::{DiskRequest, Path};
use crate::log::format::batch_index::{BatchEntry, Owner, ENTRY_LEN};
use crate::log::{Log, Segment, SegmentName, TailBatch};
use crate::time::Instant;

impl Log {
    /// Begin writing every durable and committed tail batch behind. Returns the operations; none if there is
    /// nothing to do, or if a manifest must first take out what the log start has passed. Segments roll
    /// by size and age here, as if each batch had been written when it was appended: `written` says
    /// when that was, by the block it is in. No more than `most` are begun beside the first.
    ///
    /// With `one_segment` it ends where a second one would begin. That is for a full disk: a job that fails keeps nothing, and
    /// retention drops a tail's older part only once that is a segment.
    pub fn begin_write_behind(
        &mut self,
        written: &dyn Fn(u64) -> i64,
        (most, rows_per_page): (u64, u64),
        one_segment: bool,
        rolled: &mut u64,
    ) -> Vec<DiskRequest> {
        if self.job.is_some()
            || self.is_pinned()
            || self.batches_below_start() > 0
            || self
                .tail
                .front()
                .is_none_or(|b| b.row.next > self.stable_end())
        {
            return Vec::new();
        }
        let durable = self.stable_end();
        self.job_number += 1;
        self.before_job = self.segments.last().cloned();
        let mut requests = Vec::new();
        let mut files = Vec::new();
        let mut created = false;
        let mut pieces: (Vec<Bytes>, BytesMut, u64, u64) = Default::default();
        let (mut end, mut known) = (0, (u64::MAX, 0));
        let owner = Owner::of(self.cluster, self.id);
        let mut batches = std::mem::take(&mut self.tail);
        for batch in batches
            .iter_mut()
            .take_while(|batch| batch.row.next <= durable)
        {
            // Batches of one block follow each other.
            if known.0 != batch.seq {
                known = (batch.seq, written(batch.seq));
            }
            let at_ms = self.appended_ms(batch, known.1);
            self.rolls = *rolled < most;
            if self.must_roll(&batch.row, at_ms, 0) {
                if one_segment && !pieces.0.is_empty() {
                    break;
                }
                self.finish_pieces(&mut requests, &mut files, &mut pieces);
                *rolled += u64::from(!self.segments.is_empty());
                self.start_segment(batch.row.base, at_ms, &mut requests);
                created = true;
            }
            let Some(segment) = self.segments.last_mut() else {
                break;
            };
            if pieces.0.is_empty() {
                (pieces.2, pieces.3) = (segment.size, segment.row_count);
            }
            batch.row.position = segment.size;
            batch.row.encode(owner, &mut pieces.1);
            pieces.0.extend(batch.pieces.iter().cloned());
            segment.add(&batch.row, at_ms, rows_per_page);
            if planted!(self.knobs, SegmentMaxTimestampFromLastBatch) {
                segment.max_timestamp = batch.row.max_timestamp;
            }
            end = batch.row.next;
        }
        self.tail = batches;
        self.finish_pieces(&mut requests, &mut files, &mut pieces);
        self.job = Some(Job::Writing {
            pending: requests.len(),
            end,
            files,
            created,
        });
        requests
    }

    /// This batch, appended at this wall time, begins a new segment. So many bytes stand `between` the last one and it.
    pub(in crate::log) fn must_roll(&self, row: &BatchEntry, at_ms: i64, between: u64) -> bool {
        let Some(segment) = self.segments.last() else {
            return true;
        };
        let full = segment.size + between + u64::from(row.size) > self.config.segment_bytes as u64;
        // One that was begun while the wall clock was far ahead is as good as old.
        let age = at_ms.saturating_sub(segment.begun_ms).saturating_abs();
        let old = age >= self.config.segment_ms;
        let asked = row.base == self.roll_at;
        // Retention drops whole segments, so a log's only one rolls however many others have.
        let rolls = self.rolls || self.segments.len() == 1;
        self.roll_next || (rolls && segment.size > 0 && (full || old || asked))
    }

    fn start_segment(&mut self, base: i64, at_ms: i64, requests: &mut Vec<DiskRequest>) {
        let name = SegmentName::at(base);
        // A write-behind that failed may have left a file of this name. What was there before this life is
        // gone or has another name since the folder was looked through.
        requests.push(DiskRequest::Unlink {
            file: self.segment_path(name),
        });
        requests.push(DiskRequest::Unlink {
            file: self.index_path(name),
        });
        // The name is in use again: an older file of it is unlinked now, not later.
        self.to_drop.remove(&name);
        self.gone.remove(&name);
        self.roll_next = false;
        self.segments.push(Segment::empty(base, at_ms));
    }

    fn finish_pieces(
        &self,
        requests: &mut Vec<DiskRequest>,
        files: &mut Vec<Path>,
        pieces: &mut (Vec<Bytes>, BytesMut, u64, u64),
    ) {
        let Some(segment) = self.segments.last().filter(|_| !pieces.0.is_empty()) else {
            return;
        };
        let (data, rows, at, row) = std::mem::take(pieces);
        let (file, side) = (
            self.segment_path(segment.name()),
            self.index_path(segment.name()),
        );
        files.extend([file.clone(), side.clone()]);
        requests.push(DiskRequest::Write {
            file,
            offset: at,
            pieces: data,
            sync: false,
        });
        let offset = row * ENTRY_LEN as u64;
        requests.push(DiskRequest::Write {
            file: side,
            offset,
            pieces: vec![rows.freeze()],
            sync: false,
        });
    }

    /// An operation of the job ended well. The caller has files synced when the job stands at
    /// [`Job::Written`], and ends it at [`Job::Synced`].
    pub fn advance_job(&mut self, knobs: &Knobs) {
        self.job = match self.job.take() {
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

    /// What a written job needs synced: its files, and its folder if that has a new entry.
    pub fn begin_sync(&mut self) -> Option<(Vec<Path>, Option<Path>)> {
        match self.job.take() {
            Some(Job::Written {
                end,
                files,
                created,
            }) => {
                self.job = Some(Job::Syncing { end });
                Some((files, created.then(|| self.dir.as_str().into())))
            }
            other => {
                self.job = other;
                None
            }
        }
    }

    /// The write-behind has synced the batches below `end`: they leave the tail. A manifest is to follow.
    pub fn job_done(&mut self, end: i64) {
        (self.job, self.before_job) = (None, None);
        let end = end + i64::from(planted!(self, ManifestTakesOneOffsetMore));
        let count = self.tail.partition_point(|batch| batch.row.next <= end);
        // Readers are mostly near the end, so the rows of the last page stay.
        if let Some(base) = self
            .segments
            .last()
            .and_then(|it| it.index.last())
            .map(|page| page.base)
        {
            let before = self
                .page_at(self.tail_start() - 1)
                .map(|page| self.rows.take(page.from.base));
            let mut rows = before
                .filter(|_| base < self.tail_start())
                .unwrap_or_default();
            if rows.last().map_or(base, |row| row.next) >= self.tail_start() {
                rows.extend(
                    self.tail
                        .range(..count)
                        .map(|it| it.row)
                        .filter(|row| row.base >= base),
                );
            }
            self.rows.keep(rows);
        }
        self.leave_tail(count);
        // The log start may have passed the segment that was being written.
        self.drop_passed();
    }

    /// So many batches leave the tail. Their blocks are needed until a manifest says so.
    pub(crate) fn leave_tail(&mut self, count: usize) {
        let Some(last) = self.tail.range(..count).next_back().map(|it| it.row) else {
            return;
        };
        if let Some(seq) = self.tail_seq() {
            self.needs_block(seq);
        }
        let heads = self
            .tail
            .range(..count)
            .filter_map(TailBatch::producer_head);
        self.producers.advance(
            heads,
            if planted!(self, ManifestProducersAtLogEnd) {
                self.log_end
            } else {
                last.next
            },
        );
        self.end_generation = last.generation;
        self.tail_bytes -= self
            .tail
            .drain(..count)
            .map(|it| u64::from(it.row.size))
            .sum::<u64>();
        self.trim_backdated();
        if self.tail.is_empty() {
            self.tail = VecDeque::new();
        }
    }

    /// The segments that were dropped since the last call: their files may go. No start lists them again, as a durable
    /// log start has passed them or no manifest ever had them.
    pub(crate) fn release_dropped(&mut self) -> BTreeSet<SegmentName> {
        self.gone.extend(&self.to_drop);
        std::mem::take(&mut self.to_drop)
    }

    /// The files of these dropped segments are durably gone: no manifest names them any more.
    pub(crate) fn unlinked(&mut self, names: &[SegmentName]) {
        for name in names {
            self.gone.remove(name);
        }
    }

    /// Whether segments roll by size and age.
    pub(crate) fn allow_rolls(&mut self, rolls: bool) {
        self.rolls = rolls;
    }

    /// A write or sync of the job failed. The files it touched are not trusted beyond what the last
    /// manifest says; the batches are still in the journal and go to a new segment next time.
    pub fn job_failed(&mut self) {
        self.job = None;
        if planted!(self, FailedWriteBehindKeepsSegments) {
            return;
        }
        self.forget_begun();
        // The log start may have passed the segment that the job kept: a manifest that lists it would
        // leave a gap before the tail.
        self.drop_passed();
    }

    /// The requests of a write-behind or a write-through go out now.
    pub(crate) fn job_began(&mut self, now: Instant) {
        self.written_behind_at = now;
    }

    fn forget_begun(&mut self) {
        let Some(first) = self.tail.front().map(|batch| batch.row.base) else {
            return;
        };
        self.roll_next = true;
        // Files that were begun go, unless the next try begins them anew.
        let begun = self.segments.iter().map(Segment::name);
        self.to_drop.extend(begun.filter(|it| it.base >= first));
        self.segments.retain(|segment| segment.base < first);
        if let (Some(last), Some(before)) = (self.segments.last_mut(), self.before_job.take()) {
            if last.end > first
                && last.base == before.base
                && !planted!(self.knobs, FailedWriteBehindKeepsGrowth)
            {
                *last = before;
            }
        }
    }
}
