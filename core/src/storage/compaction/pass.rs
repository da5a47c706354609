//! One pass of compaction over one log (Kafka's `Cleaner.java`).
//!
//! First the keys of what is new are gathered, as many as there is memory for. Then all segments up to there are read
//! from the log's start on, and written anew without the records that are replaced, some adjacent ones into one. They
//! are swapped in that order, so a tombstone never goes before what it replaces. A pass has one read or job under way,
//! and its writes beside that; it says what it needs next, and is told the outcome.

use bytes::Bytes;

use crate::batch::header_alone;
use crate::config::Config;
use crate::disk::DiskRequest;
use crate::log::{ColdRead, Log, ReadPlan, Segment, SegmentName};
use crate::work::keys::{KeyMap, Run, ENTRY_BYTES};
use crate::work::{Filter, WorkRequest, WorkResult};

/// Bytes that are read, and given to a job, at once.
const PIECE_BYTES: u64 = 1 << 20;
/// Entries of a leaf at most: merging takes as much memory again as a few leaves have.
const LEAF_MAX: u64 = 1 << 17;

/// What a pass needs next.
#[derive(Debug)]
pub enum Next {
    Read(ColdRead),
    Work(WorkRequest),
    /// The new segment is whole: once its writes are done, this makes it durable.
    Sync(DiskRequest),
    /// It is over.
    Done,
    /// The log has changed under it.
    Overtaken,
}

/// A segment that is being written, in place of others that end at this offset.
#[derive(Clone, Debug)]
struct Output {
    segment: Segment,
    old: Vec<SegmentName>,
    end: i64,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Keys are gathered.
    Index,
    /// What was gathered is merged into this leaf next; those before it have become these.
    Merge(usize, Vec<Run>),
    Rewrite(Option<Output>),
}

#[derive(Clone, Debug)]
pub struct Pass {
    /// The end of the segments that it may touch.
    to: i64,
    map: KeyMap,
    /// Keys that are not in the map's leaves yet.
    runs: Vec<Run>,
    /// No more keys are gathered.
    is_indexed: bool,
    phase: Phase,
    /// The offset at which it reads on.
    next: i64,
}

fn entries(runs: &[Run]) -> u64 {
    runs.iter().map(|it| it.len() as u64).sum()
}

impl Pass {
    /// Over the segments below `to`.
    pub fn begin(log: &mut Log, to: i64, secret: [u8; 16]) -> Pass {
        let first = log.begin_cleaning(to);
        Pass {
            to,
            map: KeyMap {
                secret,
                first,
                end: first,
                leaves: Vec::new(),
            },
            runs: Vec::new(),
            is_indexed: false,
            phase: Phase::Index,
            next: first,
        }
    }

    /// The end of the segments that it may touch.
    pub fn to(&self) -> i64 {
        self.to
    }

    /// Entries that there is memory for yet.
    fn room(&self, config: &Config) -> u64 {
        (config.limits.key_bytes / ENTRY_BYTES)
            .max(1)
            .saturating_sub(entries(&self.map.leaves) + entries(&self.runs))
    }

    /// What it needs next; nothing of it is under way but writes.
    pub fn next(&mut self, log: &mut Log, config: &Config) -> Next {
        let (room, leaf_max) = (
            self.room(config),
            LEAF_MAX
                .min(config.limits.key_bytes / ENTRY_BYTES / 4)
                .max(1),
        );
        match &mut self.phase {
            Phase::Index => {
                self.is_indexed |= self.next >= self.to;
                // Merging goes through all leaves, so it waits for a share of them.
                let is_worth = entries(&self.runs) > leaf_max.max(entries(&self.map.leaves) / 4);
                let is_over = self.is_indexed || room <= entries(&self.map.leaves) / 16;
                if !self.runs.is_empty()
                    && (is_worth || is_over && !planted!(config, LastKeysNotLookedUp))
                {
                    self.phase = Phase::Merge(0, Vec::new());
                } else if is_over {
                    (self.phase, self.next) = (Phase::Rewrite(None), log.start());
                } else {
                    return self.read(log, config);
                }
            }
            Phase::Merge(leaf, merged) if *leaf >= self.map.leaves.len().max(1) => {
                (self.map.leaves, self.runs) = (std::mem::take(merged), Vec::new());
                self.phase = Phase::Index;
            }
            Phase::Merge(leaf, _) => {
                let span = self.map.span(*leaf);
                // The job has the only other hold on the old leaf, which goes with it.
                let old = self.map.leaves.get_mut(*leaf).map(std::mem::take);
                let runs = old.into_iter().chain(self.runs.iter().cloned()).collect();
                return Next::Work(WorkRequest::MergeKeys {
                    runs,
                    span,
                    leaf_max: leaf_max as usize,
                });
            }
            Phase::Rewrite(None) => match log.begin_segment(self.next, self.to.min(self.map.end)) {
                Some((segment, old, end)) => {
                    self.next = self.next.max(log.start());
                    self.phase = Phase::Rewrite(Some(Output { segment, old, end }));
                }
                None => return Next::Done,
            },
            Phase::Rewrite(Some(output)) if self.next >= output.end => {
                return Next::Sync(log.sync_rewritten(output.segment.name()));
            }
            Phase::Rewrite(Some(_)) => return self.read(log, config),
        }
        self.next(log, config)
    }

    fn read(&self, log: &Log, config: &Config) -> Next {
        let bytes = PIECE_BYTES.min(config.limits.key_bytes) as usize;
        match log.below(self.to).read(self.next, bytes, true) {
            Ok(ReadPlan::Cold(read)) => Next::Read(read),
            Ok(ReadPlan::Empty | ReadPlan::Records(_)) | Err(_) => Next::Overtaken,
        }
    }

    /// The job for verified batches that were read. Records are no older than `earliest_ms` makes them, and get a
    /// horizon that counts from `latest_ms`.
    pub fn job(
        &mut self,
        log: &Log,
        config: &Config,
        batches: Vec<Bytes>,
        (earliest_ms, latest_ms): (i64, i64),
    ) -> WorkRequest {
        let Phase::Rewrite(Some(output)) = &self.phase else {
            let map = KeyMap {
                leaves: Vec::new(),
                ..self.map
            };
            return WorkRequest::IndexKeys {
                batches,
                map,
                room: self.room(config) as usize,
            };
        };
        let batches = batches.into_iter().filter_map(|batch| {
            let head = header_alone(&batch).ok()?;
            self.next = head.next_offset();
            // Segments follow each other without a gap, and a reader is led on to the next.
            Some((
                batch,
                head.next_offset() == output.end || log.keeps_header(&head),
            ))
        });
        WorkRequest::Filter(Box::new(Filter {
            batches: batches.collect(),
            map: self.map.clone(),
            now_ms: earliest_ms.saturating_sub(log.horizon_delay_ms()),
            horizon_ms: latest_ms.saturating_add(log.config().tombstone_ms).max(0),
            cleaned_by_all: log.cleaned_by_all(),
            levels: log.config().compression,
            drops_tombstones_at_once: planted!(config, TombstoneDroppedInFirstPass),
        }))
    }

    /// A job is done. Returns what is to be written; `None` if its batches have no records that can be read.
    pub fn worked(
        &mut self,
        log: &Log,
        config: &Config,
        result: WorkResult,
    ) -> Option<Vec<DiskRequest>> {
        match (result, &mut self.phase) {
            (
                WorkResult::Keys {
                    entries,
                    end,
                    is_full,
                },
                Phase::Index,
            ) => {
                // Where there was room, the offsets are too far apart for one pass.
                self.is_indexed |= is_full && end - self.map.first > i64::from(u32::MAX);
                self.runs.extend((!entries.is_empty()).then_some(entries));
                (self.map.end, self.next) = (end, end);
            }
            (WorkResult::Merged(leaves), Phase::Merge(leaf, merged)) => {
                merged.extend(leaves);
                *leaf += 1;
            }
            (
                WorkResult::Filtered {
                    batches,
                    horizon_ms,
                },
                Phase::Rewrite(Some(Output { segment, .. })),
            ) => {
                let horizons = horizon_ms.into_iter().chain([segment.horizon_ms]);
                segment.horizon_ms = horizons.filter(|it| *it >= 0).min().unwrap_or(-1);
                return log.add_rewritten(segment, batches, config.limits.rows_per_page);
            }
            _ => return None,
        }
        Some(Vec::new())
    }

    /// The new segment is durable. Returns the segments that it has replaced, unless the log has changed under it.
    pub fn swap(&mut self, log: &mut Log) -> Option<Vec<SegmentName>> {
        let Phase::Rewrite(Some(Output { segment, old, .. })) = &self.phase else {
            return None;
        };
        let old = log
            .swap(segment.clone(), old, self.map.end)
            .then(|| old.clone())?;
        self.phase = Phase::Rewrite(None);
        Some(old)
    }

    /// There was no memory for the keys of all that it might have compacted.
    pub fn has_left_some(&self) -> bool {
        self.map.end < self.to
    }

    /// The segment that it has begun, and not swapped in.
    pub fn unfinished(&self) -> Option<SegmentName> {
        match &self.phase {
            Phase::Rewrite(Some(output)) => Some(output.segment.name()),
            Phase::Index | Phase::Merge(..) | Phase::Rewrite(None) => None,
        }
    }
}
