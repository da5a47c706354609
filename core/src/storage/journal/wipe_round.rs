//! The pages of the journal that hold frames, and the round that erases some of them. `wipe.rs` drives the rounds.

use std::ops::Range;

use crate::time::Instant;

/// A block may have to wait for one write of zeroes, so these are small.
const PAGES_PER_WRITE: usize = 256;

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

    /// Begins a round that is due at `due_at`, or ends the wait of the present one.
    pub(super) fn plan(&mut self, now: Instant, due_at: Instant, next_block: u64) {
        match self.step {
            Step::Idle if self.has_written => {
                let written = self.pages.iter_mut().filter(|it| **it == Page::Written);
                written.for_each(|it| *it = Page::Marked);
                self.has_written = false;
                self.step = Step::Waiting(due_at);
                self.first_kept = next_block;
                self.cursor = 0;
            }
            Step::Waiting(until) if until <= now => self.step = Step::Freeing,
            _ => {}
        }
    }

    /// Takes the next adjacent marked pages. Without any, the round ends.
    pub(super) fn next_write(&mut self) -> Option<Range<usize>> {
        self.step = Step::Idle;
        let mut rest = self.pages[self.cursor..].iter();
        let first = self.cursor + rest.position(|it| *it == Page::Marked)?;
        let later = self.pages[first..].iter().take(PAGES_PER_WRITE);
        self.cursor = first + later.take_while(|it| **it == Page::Marked).count();
        self.pages[first..self.cursor].fill(Page::Blank);
        self.step = Step::Writing;
        Some(first..self.cursor)
    }

    pub(super) fn pause(&mut self, until: Instant) {
        self.step = Step::Paused(until);
    }

    /// Whether the pause after a write is over.
    pub(super) fn has_paused(&self, now: Instant) -> bool {
        matches!(self.step, Step::Paused(until) if until <= now)
    }
}
