//! How files that may go are unlinked: see `unlinked.rs`.

use std::ops::Bound::{Excluded, Unbounded};

use crate::contract::Note;
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::ids::PartitionId;
use crate::log::SegmentName;
use crate::storage::unlinked::{Row, ACTIVE_MAX};
use crate::storage::{DiskTask, Stage, Storage};
use crate::time::Instant;
use crate::turn::Turn;

/// Segments of one partition being unlinked at a time.
const SEGMENTS_MAX: usize = 32;
/// After a failure the next try waits this long.
const RETRY_AFTER_MS: u64 = 5_000;

impl Storage {
    /// The partition has files that may go.
    pub(in crate::storage) fn wants_unlinking(&mut self, id: PartitionId) {
        let gone = |log: &&crate::log::Log| !log.to_unlink().is_empty();
        if self.replicas.log(&id).filter(gone).is_some() {
            self.unlinking.waiting.set(Instant(0), id);
        }
    }

    /// Go on with the files that may go. Not before clients are served: until then a partition may
    /// stand in two journals.
    pub(in crate::storage) fn unlink_gone(&mut self, turn: &mut Turn) {
        if self.stage != Stage::Ready || !turn.has_metadata() || self.stopping {
            return;
        }
        while self.unlinking.active.len() < ACTIVE_MAX {
            let Some(id) = self.unlinking.waiting.pop_due(turn.now.mono) else {
                return;
            };
            if !self.unlinking.active.contains_key(&id) {
                self.begin_unlinking(turn, id);
            }
        }
    }

    fn begin_unlinking(&mut self, turn: &mut Turn, id: PartitionId) {
        let Some(log) = self
            .replicas
            .log(&id)
            .filter(|it| !it.to_unlink().is_empty())
        else {
            return;
        };
        let behind = self
            .unlinking
            .failing
            .get(&id)
            .copied()
            .unwrap_or(SegmentName::at(i64::MIN));
        let next = log.to_unlink().range((Excluded(behind), Unbounded));
        let names: Vec<SegmentName> = next.copied().take(SEGMENTS_MAX).collect();
        if names.is_empty() {
            // All were tried: those that failed are tried again later.
            self.unlinking.failing.insert(id, SegmentName::at(i64::MIN));
            let at = turn.now.mono.plus_millis(RETRY_AFTER_MS);
            return self.unlinking.waiting.set(at, id);
        }
        let paths = |name: &SegmentName| [log.segment_path(*name), log.index_path(*name)];
        let files = names.iter().flat_map(paths);
        let rows =
            |file: &Path| file.ends_with(".seal") && planted!(turn, IndexOfDeletedSegmentStays);
        let files: Vec<Path> = files.filter(|file| !rows(file)).collect();
        let row = Row {
            names,
            left: files.len(),
            failed: false,
            syncing: false,
        };
        self.unlinking.active.insert(id, row);
        for file in files {
            self.disk(turn, DiskRequest::Unlink { file }, DiskTask::Unlink(id));
        }
    }

    /// An operation of these ended.
    pub(in crate::storage) fn unlink_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        let Some(row) = self.unlinking.active.get_mut(&id) else {
            return;
        };
        row.left -= 1;
        row.failed |= result.is_err();
        if row.left > 0 {
            return;
        }
        let (failed, synced) = (row.failed, row.syncing);
        let log = self.replicas.log_mut(&id);
        match log {
            Some(log) if !failed && !synced && !planted!(turn, ForgetSegmentBeforeUnlinkSync) => {
                (row.left, row.syncing) = (1, true);
                let dir = log.dir().into();
                return self.disk(turn, DiskRequest::SyncDir { dir }, DiskTask::Unlink(id));
            }
            Some(log) if !failed => {
                log.unlinked(&row.names);
                if log.to_unlink().is_empty() {
                    self.unlinking.failing.remove(&id);
                }
            }
            Some(log) => {
                let last = row
                    .names
                    .last()
                    .copied()
                    .unwrap_or(SegmentName::at(i64::MAX));
                if self.unlinking.failing.insert(id, last).is_none() {
                    let dir = log.dir().to_string();
                    turn.out.notes.push(Note::CannotRemove { dir });
                }
            }
            // Its folder goes as a whole.
            None => drop(self.unlinking.failing.remove(&id)),
        }
        self.unlinking.active.remove(&id);
        self.wants_unlinking(id);
    }
}
