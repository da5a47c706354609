//! One compaction pass over one log, like Kafka's `Cleaner`.
//!
//! The pass first builds a map of the keys in the dirty segments, as far as memory allows. It then rewrites all
//! segments from the log start to the end of that map without the superseded records, merging small neighbours.
//! Segments are swapped in oldest first, so a tombstone never goes before the values that it deletes. A pass has one
//! read or CPU job in flight at a time, plus its writes.

use bytes::Bytes;

use super::transactions::{empty_aborted, empty_markers, keeps_marker};
use crate::batch::parse_bare_header;
use crate::config::Config;
use crate::disk::DiskRequest;
use crate::log::{AbortSearch, ColdRead, Log, ReadPlan, Segment, SegmentName};
use crate::work::keys::{ENTRY_BYTES, KeyMap, Run};
use crate::work::{Filter, WorkRequest, WorkResult};

/// The bytes that one read fetches and one job processes.
const PIECE_BYTES: u64 = 1 << 20;
/// The most entries in a leaf of the key map. A merge needs extra memory for a few leaves.
const LEAF_MAX: u64 = 1 << 17;

/// What a pass needs next.
#[derive(Debug)]
pub enum Next {
    Read(ColdRead),
    Work(WorkRequest),
    /// The new segment is complete. This request makes it durable once its writes have completed.
    Sync(DiskRequest),
    /// The pass is complete.
    Done,
    /// The log has changed in a way that ends the pass.
    Overtaken,
}

/// The segment being written. It replaces the `old` ones, which end at `end`.
#[derive(Clone, Debug)]
struct Output {
    segment: Segment,
    old: Vec<SegmentName>,
    end: i64,
}

#[derive(Clone, Debug)]
enum Phase {
    /// Collecting keys.
    Index,
    /// Merging the collected keys into the leaf with this index. The earlier leaves have become the given runs.
    Merge(usize, Vec<Run>),
    Rewrite(Option<Output>),
}

#[derive(Clone, Debug)]
pub struct Pass {
    /// The pass touches only segments below this offset.
    to: i64,
    map: KeyMap,
    /// Keys that are not merged into the map's leaves yet.
    runs: Vec<Run>,
    /// No more keys are collected.
    is_indexed: bool,
    phase: Phase,
    /// The next offset to read.
    next: i64,
    /// The size of the largest batch that is being rewritten.
    largest: u64,
    /// In a log with transactions: the aborted ones among the batches that are read next.
    aborts: Option<AbortSearch>,
    /// That read, while the search loads index pages.
    planned: Option<ColdRead>,
}

fn entries(runs: &[Run]) -> u64 {
    runs.iter().map(|it| it.len() as u64).sum()
}

impl Pass {
    /// A pass over the segments below `to`. `secret` keys the hash of record keys.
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
            aborts: None,
            largest: 0,
            planned: None,
        }
    }

    /// The pass touches only segments below this offset.
    pub fn to(&self) -> i64 {
        self.to
    }

    /// How many more keys fit into memory.
    fn capacity_left(&self, config: &Config) -> u64 {
        (config.limits.key_bytes / ENTRY_BYTES)
            .max(1)
            .saturating_sub(entries(&self.map.leaves) + entries(&self.runs))
    }

    /// Returns what the pass needs next. Only writes may be in flight.
    pub fn next(&mut self, log: &mut Log, config: &Config) -> Next {
        let capacity_left = self.capacity_left(config);
        let leaf_max = LEAF_MAX
            .min(config.limits.key_bytes / ENTRY_BYTES / 4)
            .max(1);
        match &mut self.phase {
            Phase::Index => {
                self.is_indexed |= self.next >= self.to;
                // A merge rewrites every leaf, so it waits until enough new keys have gathered.
                let is_worth_merging =
                    entries(&self.runs) > leaf_max.max(entries(&self.map.leaves) / 4);
                let is_over = self.is_indexed || capacity_left <= entries(&self.map.leaves) / 16;
                if !self.runs.is_empty()
                    && (is_worth_merging || is_over && !planted!(config, LastKeysNotLookedUp))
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
                // The job gets the last reference to the old leaf, which is freed with it.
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

    fn read(&mut self, log: &Log, config: &Config) -> Next {
        let bytes = PIECE_BYTES.min(config.limits.key_bytes) as usize;
        let read = match self.planned.take() {
            Some(read) => read,
            None => match log.below(self.to).read(self.next, bytes, true) {
                Ok(ReadPlan::Cold(read @ ColdRead::Data { .. })) if log.has_transactions() => {
                    self.aborts = Some(AbortSearch::new(read.range(usize::MAX)));
                    read
                }
                Ok(ReadPlan::Cold(read)) => return Next::Read(read),
                Ok(ReadPlan::Empty | ReadPlan::Records(_)) | Err(_) => return Next::Overtaken,
            },
        };
        match self.aborts.as_mut().and_then(|it| it.advance(log)) {
            Some(page) => {
                self.planned = Some(read);
                Next::Read(page)
            }
            None => Next::Read(read),
        }
    }

    /// Builds the CPU job for verified batches. Tombstones age against `earliest_ms`, and new delete horizons count
    /// from `latest_ms`.
    pub fn job(
        &mut self,
        log: &Log,
        config: &Config,
        mut batches: Vec<Bytes>,
        earliest_ms: i64,
        latest_ms: i64,
    ) -> WorkRequest {
        if let Some(search) = self.aborts.take() {
            empty_aborted(&mut batches, &search);
        }
        let Phase::Rewrite(Some(output)) = &self.phase else {
            empty_markers(&mut batches);
            let map = KeyMap {
                leaves: Vec::new(),
                ..self.map
            };
            return WorkRequest::IndexKeys {
                batches,
                map,
                room: self.capacity_left(config) as usize,
            };
        };
        self.largest = batches.iter().map(|it| it.len() as u64).max().unwrap_or(0);
        let batches = batches.into_iter().filter_map(|batch| {
            let header = parse_bare_header(&batch).ok()?;
            self.next = header.next_offset();
            // A segment keeps its last batch even if that is empty, so that segments stay contiguous and lead a reader
            // on to the next.
            let is_last = header.next_offset() == output.end;
            if !header.is_control() {
                return Some((batch, is_last || log.keeps_header(&header)));
            }
            // No marker is left empty, because sarama and aiokafka fail on that.
            if keeps_marker(log, &self.map, &batch, &header) {
                Some((batch, true))
            } else {
                is_last.then(|| (log.closing_batch(output.end), true))
            }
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

    /// Takes a job's result, and returns the writes that follow. `None` means that the records could not be processed.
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
                // A map that is full with memory to spare has reached the offset range of one pass.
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
                // A log that stays uncompacted is better than one that no follower can copy.
                let most = config.replicated_batch_bytes_max();
                if self.largest <= most && batches.iter().any(|it| it.len() as u64 > most) {
                    return None;
                }
                let horizons = horizon_ms.into_iter().chain([segment.horizon_ms]);
                segment.horizon_ms = horizons.filter(|it| *it >= 0).min().unwrap_or(-1);
                return log.add_rewritten(segment, batches, config.limits.rows_per_page);
            }
            _ => return None,
        }
        Some(Vec::new())
    }

    /// Swaps the durable new segment in. Returns the replaced segments, or `None` if the log has changed meanwhile.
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

    /// Whether the key map covered only a part of the dirty range.
    pub fn is_partial(&self) -> bool {
        self.map.end < self.to
    }

    /// The segment that was begun but not swapped in.
    pub fn unfinished(&self) -> Option<SegmentName> {
        match &self.phase {
            Phase::Rewrite(Some(output)) => Some(output.segment.name()),
            Phase::Index | Phase::Merge(..) | Phase::Rewrite(None) => None,
        }
    }
}
