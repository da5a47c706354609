//! The journal's file: found, made, and grown.

use super::{Journal, RETRY_AFTER_MS};
use crate::contract::DiskAction;
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::log::format::ring::{file_header, Owner, Ring, FIRST_PAGE, PAGE};
use crate::storage::{shards_to_run, DiskTask, Stage, Storage};
use crate::turn::Turn;

/// What a journal's name ends with while it is being made.
const DRAFT: &str = ".new";

impl Storage {
    /// Ask the disk for what is there.
    pub fn begin(&mut self, turn: &mut Turn) {
        let dir = "journal".into();
        self.disk(turn, DiskRequest::List { dir }, DiskTask::ListJournal);
    }

    /// Files of shards that do not run are the quorum's to remove: a journal that was never whole, and the checkpoints of
    /// one that is gone. So is a draft beside its journal, which a power cut can leave: that shard makes none again.
    pub(in crate::storage) fn note_leftovers(&mut self, turn: &Turn, files: &[(String, u64)]) {
        for (name, _) in files.iter().filter(|_| turn.config.is_quorum()) {
            let endings = [".ring.new", ".checkpoints0", ".checkpoints1"];
            let journal = endings
                .iter()
                .find_map(|it| Some(format!("{}.ring", name.strip_suffix(it)?)));
            let is_made = |journal| files.iter().any(|(other, _)| other == journal);
            if (name.ends_with(".ring.new") && journal.as_ref().is_some_and(is_made))
                || shards_to_run(0, journal.as_deref()) > turn.config.running
            {
                self.leftovers.push(format!("journal/{name}").into());
            }
        }
    }

    /// Remove them. Only once the broker has started is it known that no journal of theirs was lost.
    pub fn unlink_leftovers(&mut self, turn: &mut Turn) {
        for file in std::mem::take(&mut self.leftovers) {
            let task = DiskTask::Leftover(file.clone());
            self.disk(turn, DiskRequest::Unlink { file }, task);
        }
    }

    /// Set up a journal that was just made.
    pub(in crate::storage) fn format_journal(&mut self, turn: &mut Turn) {
        let ring = self.draws.number();
        // A shard that is not wanted runs only because one after it has a journal: a start with more shards found no
        // room for this one. The start that goes back to fewer must not need that room.
        let bytes = if turn.config.is_wanted() {
            turn.config.journal_initial_bytes
        } else {
            0
        };
        let pages = (bytes / PAGE).max(16);
        self.journal = Journal::new(
            self.journal.path().clone(),
            Ring::fresh(ring, pages),
            self.draws.number(),
        );
        let header = file_header(ring, pages, &self.owner(turn));
        // Under its own name there is never half a journal: it is whole before it is called so.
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
        self.stage = Stage::Formatting { left: 5 };
        for request in requests {
            self.disk(turn, request, DiskTask::Format);
        }
    }

    /// The name of a journal that is being made.
    pub(in crate::storage) fn draft(&self) -> Path {
        format!("{}{DRAFT}", self.journal.path()).into()
    }

    /// Who this shard's journal belongs to.
    pub(in crate::storage) fn owner(&self, turn: &mut Turn) -> Owner {
        Owner {
            cluster: turn.config.cluster_id,
            directory: turn.config.directory_id,
            // The quorum's number changes with the number of shards.
            shard: if turn.config.is_quorum() {
                u16::MAX
            } else {
                turn.config.shard.0
            },
        }
    }

    pub(in crate::storage) fn formatted(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            return self.journal_failed(turn, DiskAction::Create, error);
        }
        let Stage::Formatting { left } = &mut self.stage else {
            return;
        };
        *left -= 1;
        // Each step only once the one before it is done.
        match *left {
            // File and name are synced already.
            0 => {
                self.stage = Stage::Opening { fresh: true };
                self.journal_open(turn, result);
            }
            1 => {
                let dir = "journal".into();
                self.disk(turn, DiskRequest::SyncDir { dir }, DiskTask::Format);
            }
            2 => {
                let (from, to) = (self.draft(), self.journal.path().clone());
                self.disk(turn, DiskRequest::Rename { from, to }, DiskTask::Format);
            }
            _ => {}
        }
    }

    pub(in crate::storage) fn grow(&mut self, turn: &mut Turn) {
        let journal = &mut self.journal;
        let max = turn.config.journal_max_bytes / PAGE;
        let able =
            !self.growing && journal.ring().can_grow() && turn.now.mono >= self.no_growth_until;
        if !able || journal.ring().capacity() >= max {
            return;
        }
        let wanted = (journal.ring().capacity() * 2)
            .max(journal.ring().next_page() + journal.wanted_pages() + 1)
            .min(max);
        self.growing = true;
        if planted!(turn, RingGrowsBeforeFile) {
            journal.grown(wanted);
        }
        let request = DiskRequest::Allocate {
            file: journal.path().clone(),
            len: wanted * PAGE,
        };
        self.disk(turn, request, DiskTask::Grow(wanted));
    }

    /// The file has grown; a full disk only means that the ring stays as it is.
    pub(in crate::storage) fn grown(&mut self, turn: &mut Turn, pages: u64, result: DiskResult) {
        match result {
            Ok(_) => {
                self.set_disk_full(turn, false);
                self.write_headers(turn, vec![0, 1], pages);
            }
            Err(DiskError::NoSpace) if !planted!(turn, HaltOnFullDiskWhileGrowing) => {
                self.growing = false;
                self.no_growth_until = turn.now.mono.plus_millis(RETRY_AFTER_MS);
                self.set_disk_full(turn, true);
            }
            Err(error) => self.journal_failed(turn, DiskAction::Grow, error),
        }
    }

    /// Write these copies of the file's header, which say that there are so many pages: one after the
    /// other, so that a crash spares the next. Then the ring may use the pages, or what was recovered is
    /// opened. A page of the ring among them has the header of a torn block, and is erased.
    pub(in crate::storage) fn write_headers(
        &mut self,
        turn: &mut Turn,
        mut copies: Vec<u64>,
        pages: u64,
    ) {
        if copies.is_empty() {
            return match self.stage {
                Stage::Opening { fresh } => self.open_journal(turn, fresh),
                _ => {
                    self.growing = false;
                    self.journal.grown(pages);
                }
            };
        }
        let page = copies.remove(0);
        let bytes = match page < FIRST_PAGE {
            true => file_header(self.journal.ring().id(), pages, &self.owner(turn)),
            false => vec![0; PAGE as usize].into(),
        };
        let request = DiskRequest::Write {
            file: self.journal.path().clone(),
            offset: page * PAGE,
            pieces: vec![bytes],
            sync: true,
        };
        let left = copies;
        self.disk(turn, request, DiskTask::Header { left, pages });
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
