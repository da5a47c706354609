//! Creates and grows the journal file, and writes its header.

use super::RETRY_AFTER_MS;
use crate::config::Config;
use crate::contract::DiskAction;
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::format::ring::{FIRST_PAGE, Owner, PAGE, Ring, file_header};
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::storage::lifecycle::Stage;
use crate::turn::Turn;

/// The suffix of a journal that is still being created.
const DRAFT: &str = ".new";

/// The owner that the header of this shard's journal must name.
pub(super) fn owner(config: &Config) -> Owner {
    Owner {
        cluster: config.cluster_id,
        directory: config.directory_id,
        // The number of the quorum's shard changes with the shard count.
        shard: if config.is_quorum() {
            u16::MAX
        } else {
            config.shard.0
        },
    }
}

impl Storage {
    /// Starts recovery by listing the journal directory.
    pub fn begin(&mut self, turn: &mut Turn) {
        let dir = "journal".into();
        self.ops
            .submit(turn, DiskRequest::List { dir }, DiskTask::ListJournal);
    }

    /// Creates a new journal.
    pub(in crate::storage) fn format_journal(&mut self, turn: &mut Turn) {
        let ring = self.draws.number();
        // An unwanted shard runs only because a later one has a journal, after a start with more shards ran out of disk
        // space. The start that goes back to fewer shards must not need that space.
        let bytes = if turn.config.is_wanted() {
            turn.config.journal_initial_bytes
        } else {
            0
        };
        let pages = (bytes / PAGE).max(16);
        self.journal
            .attach(Ring::fresh(ring, pages), self.draws.number());
        let header = file_header(ring, pages, &owner(turn.config));
        // The file is renamed only when it is complete, so a journal is never half created.
        let file = self.draft();
        let len = pages * PAGE;
        let requests = [
            DiskRequest::Unlink { file: file.clone() },
            DiskRequest::Allocate {
                file: file.clone(),
                len,
            },
            DiskRequest::Write {
                file,
                offset: 0,
                pieces: vec![header.clone(), header],
                sync: true,
            },
        ];
        self.lifecycle.enter(Stage::Formatting { left: 5 });
        for request in requests {
            self.ops.submit(turn, request, DiskTask::Format);
        }
    }

    fn draft(&self) -> Path {
        format!("{}{DRAFT}", self.journal.path()).into()
    }

    pub(in crate::storage) fn format_step(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            return self.journal_failed(turn, DiskAction::Create, error);
        }
        let Stage::Formatting { left } = self.lifecycle.stage() else {
            return;
        };
        let left = left - 1;
        self.lifecycle.enter(Stage::Formatting { left });
        // The rename and the directory sync each wait for the step before.
        match left {
            // The file and its name are already synced.
            0 => {
                self.lifecycle.enter(Stage::Opening { fresh: true });
                self.journal_synced(turn, result);
            }
            1 => {
                let dir = "journal".into();
                self.ops
                    .submit(turn, DiskRequest::SyncDir { dir }, DiskTask::Format);
            }
            2 => {
                let from = self.draft();
                let to = self.journal.path().clone();
                self.ops
                    .submit(turn, DiskRequest::Rename { from, to }, DiskTask::Format);
            }
            _ => {}
        }
    }

    /// Doubles the file, up to the configured maximum, if growing would free space now.
    pub(in crate::storage) fn grow(&mut self, turn: &mut Turn) {
        let journal = &mut self.journal;
        let max = turn.config.journal_max_bytes / PAGE;
        let able = !journal.is_growing()
            && journal.ring().can_grow()
            && turn.now.mono >= journal.growth.paused_until;
        if !able || journal.ring().capacity() >= max {
            return;
        }
        let wanted = (journal.ring().capacity() * 2)
            .max(journal.ring().next_page() + journal.wanted_pages() + 1)
            .min(max);
        journal.growth.is_running = true;
        planted!(turn, RingGrowsBeforeFile => journal.ring.grown(wanted));
        let request = DiskRequest::Allocate {
            file: journal.path().clone(),
            len: wanted * PAGE,
        };
        self.ops.submit(turn, request, DiskTask::Grow(wanted));
    }

    /// The allocation has completed. On a full disk the ring keeps its size.
    pub(in crate::storage) fn grown(&mut self, turn: &mut Turn, pages: u64, result: DiskResult) {
        match result {
            Ok(_) => {
                self.set_disk_full(turn, false);
                self.write_headers(turn, vec![0, 1], pages);
            }
            Err(DiskError::NoSpace) if !planted!(turn, HaltOnFullDiskWhileGrowing) => {
                self.journal.growth.is_running = false;
                self.journal.growth.paused_until = turn.after_ms(RETRY_AFTER_MS);
                self.set_disk_full(turn, true);
            }
            Err(error) => self.journal_failed(turn, DiskAction::Grow, error),
        }
    }

    /// Writes the listed pages one at a time, so that a crash spares the other copy of the header. Pages 0 and 1 get a
    /// file header that names `pages` pages. Any other page begins a torn block, and is erased. Afterwards the ring may
    /// use the new pages, or recovery continues.
    pub(in crate::storage) fn write_headers(
        &mut self,
        turn: &mut Turn,
        mut to_write: Vec<u64>,
        pages: u64,
    ) {
        if to_write.is_empty() {
            return match self.lifecycle.stage() {
                Stage::Opening { fresh } => self.open_journal(turn, fresh),
                _ => {
                    self.journal.growth.is_running = false;
                    self.journal.ring.grown(pages);
                }
            };
        }
        let page = to_write.remove(0);
        let bytes = if page < FIRST_PAGE {
            file_header(self.journal.ring().id(), pages, &owner(turn.config))
        } else {
            vec![0; PAGE as usize].into()
        };
        let request = DiskRequest::Write {
            file: self.journal.path().clone(),
            offset: page * PAGE,
            pieces: vec![bytes],
            sync: true,
        };
        let left = to_write;
        self.ops
            .submit(turn, request, DiskTask::Header { left, pages });
    }

    pub(in crate::storage) fn header_written(
        &mut self,
        turn: &mut Turn,
        left: Vec<u64>,
        pages: u64,
        result: DiskResult,
    ) {
        if let Err(error) = result {
            return self.journal_failed(turn, DiskAction::WriteHeader, error);
        }
        self.write_headers(turn, left, pages);
    }
}
