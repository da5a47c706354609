//! Erases old frames from the journal's file. The ring overwrites them only on its next lap, which an idle shard never
//! takes, so a deleted record would stay readable there.
//!
//! A round marks the pages that hold frames, and waits for `Limits::wipe_ms`. A checkpoint then frees their blocks, and the
//! round writes zeroes over the marked pages. A new block clears the marks of its pages, so a busy ring costs nothing.

use std::ops::Range;

use bytes::Bytes;

use crate::contract::DiskAction;
use crate::disk::{DiskRequest, DiskResult};
use crate::format::ring::PAGE;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::time::Instant;
use crate::turn::Turn;

/// A block may have to wait for one write of zeroes, so these are small, and have pauses between them.
const PAGES_PER_WRITE: usize = 256;
const PAUSE_MS: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Page {
    Blank,
    /// It has frames that are newer than the present round.
    Written,
    /// The present round erases it.
    Marked,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Step {
    #[default]
    Idle,
    /// The ring may overwrite the marked pages by itself until this time.
    Waiting(Instant),
    /// A checkpoint is freeing the marked pages.
    Freeing,
    /// The next zeroes are written at this time.
    Paused(Instant),
    Writing,
}

/// The pages of the journal that hold frames, and the round that erases some of them.
#[derive(Clone, Debug, Default)]
pub struct Wipe {
    pages: Vec<Page>,
    has_written: bool,
    step: Step,
    /// No block from this one on has a marked page.
    first_kept: u64,
    /// No page before this one is marked.
    cursor: usize,
}

impl Wipe {
    /// Records that these pages have new contents.
    pub(super) fn written(&mut self, pages: Range<u64>, has_frames: bool) {
        let pages = pages.start as usize..pages.end as usize;
        if self.pages.len() < pages.end {
            self.pages.resize(pages.end, Page::Blank);
        }
        self.pages[pages].fill(if has_frames {
            Page::Written
        } else {
            Page::Blank
        });
        self.has_written |= has_frames;
    }

    /// The block before which a checkpoint must free the ring, while the round waits for that.
    pub fn horizon(&self) -> Option<u64> {
        (self.step == Step::Freeing).then_some(self.first_kept)
    }

    pub fn is_writing(&self) -> bool {
        self.step == Step::Writing
    }

    pub fn is_due(&self) -> bool {
        !matches!(self.step, Step::Idle | Step::Waiting(_))
    }

    pub fn deadline(&self) -> Option<Instant> {
        match self.step {
            Step::Waiting(until) | Step::Paused(until) => Some(until),
            Step::Idle | Step::Freeing | Step::Writing => None,
        }
    }

    fn begin_round(&mut self, due_at: Instant, first_kept: u64) {
        let written = self.pages.iter_mut().filter(|it| **it == Page::Written);
        written.for_each(|it| *it = Page::Marked);
        self.has_written = false;
        self.step = Step::Waiting(due_at);
        self.first_kept = first_kept;
        self.cursor = 0;
    }

    /// Takes the next adjacent marked pages.
    fn take_marked(&mut self) -> Option<Range<usize>> {
        let first = self.cursor
            + self.pages[self.cursor..]
                .iter()
                .position(|it| *it == Page::Marked)?;
        let later = self.pages[first..].iter().take(PAGES_PER_WRITE);
        self.cursor = first + later.take_while(|it| **it == Page::Marked).count();
        self.pages[first..self.cursor].fill(Page::Blank);
        Some(first..self.cursor)
    }
}

impl Storage {
    /// Whether the shard serves. A start that may still be refused must leave the data directory unchanged.
    pub(in crate::storage) fn may_wipe(&self, has_metadata: bool) -> bool {
        has_metadata
            && self.is_ready()
            && !self.lifecycle.is_stopping()
            && !self.reshard.is_active()
    }

    /// Begins a round, or asks for its checkpoint when it is due. The metadata log holds no records of clients.
    pub(in crate::storage) fn plan_wipe(&mut self, turn: &Turn) {
        if turn.config.is_quorum() || !self.may_wipe(turn.has_metadata()) {
            return;
        }
        let wipe = &mut self.journal.wipe;
        match wipe.step {
            Step::Idle if wipe.has_written => {
                wipe.begin_round(
                    turn.after_ms(turn.config.limits.wipe_ms),
                    self.journal.ring.next_seq(),
                );
            }
            Step::Waiting(until) if until <= turn.now.mono => wipe.step = Step::Freeing,
            _ => {}
        }
    }

    /// Writes the next zeroes, once a durable block has freed all marked pages.
    pub(in crate::storage) fn wipe(&mut self, turn: &mut Turn) {
        let journal = &self.journal;
        let is_due = match journal.wipe.step {
            Step::Freeing => {
                let oldest = journal.ring.live().front().map_or(0, |it| it.seq);
                planted!(turn, JournalWipedBeforeItIsFreed => journal.tail, else oldest)
                    >= journal.wipe.first_kept
            }
            Step::Paused(until) => until <= turn.now.mono,
            Step::Idle | Step::Waiting(_) | Step::Writing => false,
        };
        if !is_due || !self.may_wipe(turn.has_metadata()) {
            return;
        }
        let Some(pages) = self.journal.wipe.take_marked() else {
            self.journal.wipe.step = Step::Idle;
            return self.plan_wipe(turn);
        };
        self.journal.wipe.step = Step::Writing;
        // The driver keeps the order of a file's changes, so a later block may take these pages at once.
        let request = DiskRequest::Write {
            file: self.journal.path.clone(),
            offset: pages.start as u64 * PAGE,
            pieces: vec![Bytes::from_static(&[0; PAGE as usize]); pages.len()],
            sync: true,
        };
        self.ops.submit(turn, request, DiskTask::Wipe);
    }

    pub(in crate::storage) fn wiped(&mut self, turn: &mut Turn, result: DiskResult) {
        self.journal.wipe.step = Step::Paused(turn.after_ms(PAUSE_MS));
        if let Err(error) = result {
            self.journal_failed(turn, DiskAction::Write, error);
        }
    }
}
