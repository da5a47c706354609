//! The journal's file: found, made, and grown. And the file that says that there was one.

use super::journal::{Journal, RETRY_AFTER_MS};
use super::{shards_to_run, DiskTask, Released, Stage, Storage};
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::log::journal::{file_header, Owner, Ring, PAGE};
use crate::turn::Turn;

/// In the data folder itself: the broker has started before. Without it the loss of its only journal,
/// or of the folder of all of them (a disk that is not mounted), would be taken for a new data folder.
const FOUNDED: &str = "founded";
/// What a journal's name ends with while it is being made.
const DRAFT: &str = ".new";

impl Storage {
    /// Ask first what a later loss could not be told from.
    pub fn look_for_founded(&mut self, turn: &mut Turn) {
        let request = DiskRequest::Read {
            file: FOUNDED.into(),
            offset: 0,
            len: PAGE,
            past_cache: true,
        };
        self.disk(turn, request, DiskTask::FindFounded);
    }

    /// It is there, whatever it holds, or it is not.
    pub fn founded_before(&mut self, turn: &mut Turn, result: DiskResult) {
        let founded = match result {
            Ok(_) => true,
            Err(DiskError::NotFound) => false,
            Err(error) => return self.halt(turn, format!("{FOUNDED}: cannot be read: {error:?}")),
        };
        self.released.push_back(Released::FoundedBefore(founded));
        self.list_journal(turn);
    }

    pub fn list_journal(&mut self, turn: &mut Turn) {
        let dir = "journal".into();
        self.disk(turn, DiskRequest::List { dir }, DiskTask::ListJournal);
    }

    /// A crash may have cut short how a journal was made. A shard that makes one begins with its draft;
    /// those of shards that do not run are nobody's but shard 0's.
    pub fn unlink_drafts(&mut self, turn: &mut Turn, files: &[(String, u64)]) {
        if self.ledger.is_none() {
            return;
        }
        let running = turn.config.running;
        for (name, _) in files {
            let journal = name.strip_suffix(DRAFT).filter(|it| it.ends_with(".ring"));
            if journal.is_some_and(|journal| shards_to_run(0, [journal]) > running) {
                let file = format!("journal/{name}").into();
                self.disk(turn, DiskRequest::Unlink { file }, DiskTask::Draft);
            }
        }
    }

    /// Set up a journal that was just made.
    pub fn format_journal(&mut self, turn: &mut Turn) {
        let ring = self.draws.number();
        // A shard that is not wanted runs only because one after it has a journal: a start with more shards found no
        // room for this one. The start that goes back to fewer must not need that room.
        let wanted = turn.config.shard.0 < turn.config.shards;
        let bytes = if wanted {
            turn.config.journal_initial_bytes
        } else {
            0
        };
        let pages = (bytes / PAGE).max(16);
        self.journal = Journal::new(self.journal.path.clone(), Ring::fresh(ring, pages));
        self.journal.ring.incarnation = self.draws.number();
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
    pub fn draft(&self) -> Path {
        format!("{}{DRAFT}", self.journal.path).into()
    }

    /// Who this shard's journal belongs to.
    pub fn owner(&self, turn: &mut Turn) -> Owner {
        Owner {
            cluster: turn.config.cluster_id,
            directory: turn.config.directory_id,
            shard: turn.config.shard.0,
        }
    }

    pub fn formatted(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            return self.halt(
                turn,
                format!("{}: cannot be made: {error:?}", self.journal.path),
            );
        }
        let Stage::Formatting { left } = &mut self.stage else {
            return;
        };
        *left -= 1;
        // Each step only once the one before it is done.
        match *left {
            0 => self.open_journal(turn, true),
            1 => {
                let dir = "journal".into();
                self.disk(turn, DiskRequest::SyncDir { dir }, DiskTask::Format);
            }
            2 => {
                let (from, to) = (self.draft(), self.journal.path.clone());
                self.disk(turn, DiskRequest::Rename { from, to }, DiskTask::Format);
            }
            _ => {}
        }
    }

    pub fn grow(&mut self, turn: &mut Turn, pages: u64) {
        let journal = &mut self.journal;
        let max = turn.config.journal_max_bytes / PAGE;
        let able =
            !journal.growing && journal.ring.can_grow() && turn.now.mono >= journal.no_growth_until;
        if !able || journal.ring.capacity >= max {
            return;
        }
        let wanted = (journal.ring.capacity * 2)
            .max(journal.ring.next_page + pages + 1)
            .min(max);
        journal.growing = true;
        if turn.has_bug(110) {
            journal.ring.capacity = wanted;
        }
        let request = DiskRequest::Allocate {
            file: journal.path.clone(),
            len: wanted * PAGE,
        };
        self.disk(turn, request, DiskTask::Grow(wanted));
    }

    /// The file has grown; a full disk only means that the ring stays as it is.
    pub fn grown(&mut self, turn: &mut Turn, pages: u64, result: DiskResult) {
        match result {
            Ok(_) => {
                self.set_disk_full(turn, false);
                self.write_headers(turn, vec![0, 1], pages);
            }
            Err(DiskError::NoSpace) if !turn.has_bug(88) => {
                self.journal.growing = false;
                self.journal.no_growth_until = turn.now.mono.plus_millis(RETRY_AFTER_MS);
                self.set_disk_full(turn, true);
            }
            Err(error) => self.halt(
                turn,
                format!("{}: growing failed: {error:?}", self.journal.path),
            ),
        }
    }

    /// Write these copies of the file's header, which say that there are so many pages: one after the
    /// other, so that a crash spares the next. Then the ring may use the pages, or what was recovered is
    /// opened.
    pub fn write_headers(&mut self, turn: &mut Turn, mut copies: Vec<u64>, pages: u64) {
        if copies.is_empty() {
            return match self.stage {
                Stage::Opening { fresh } => self.open_journal(turn, fresh),
                _ => {
                    self.journal.growing = false;
                    self.journal.ring.capacity = pages;
                }
            };
        }
        let request = DiskRequest::Write {
            file: self.journal.path.clone(),
            offset: copies.remove(0) * PAGE,
            pieces: vec![file_header(
                self.journal.ring.ring,
                pages,
                &self.owner(turn),
            )],
            sync: true,
        };
        let left = copies;
        self.disk(turn, request, DiskTask::Header { left, pages });
    }

    pub fn header_written(
        &mut self,
        turn: &mut Turn,
        left: Vec<u64>,
        pages: u64,
        result: DiskResult,
    ) {
        if let Err(error) = result {
            let path = &self.journal.path;
            return self.halt(
                turn,
                format!("{path}: its header cannot be written: {error:?}"),
            );
        }
        self.write_headers(turn, left, pages);
    }

    /// A copy of the journal's first page, under another name.
    pub fn write_founded(&mut self, turn: &mut Turn) {
        let ring = &self.journal.ring;
        let page = file_header(ring.ring, ring.capacity, &self.owner(turn));
        let request = DiskRequest::Write {
            file: FOUNDED.into(),
            offset: 0,
            pieces: vec![page],
            sync: true,
        };
        self.disk(turn, request, DiskTask::WriteFounded { named: false });
    }

    /// That is written, or its name is durable too.
    pub fn founded(&mut self, turn: &mut Turn, named: bool, result: DiskResult) {
        if let Err(error) = result {
            return self.halt(turn, format!("{FOUNDED}: cannot be made: {error:?}"));
        }
        if !named {
            let dir = "".into();
            let task = DiskTask::WriteFounded { named: true };
            return self.disk(turn, DiskRequest::SyncDir { dir }, task);
        }
        self.released.push_back(Released::Founded);
    }
}
