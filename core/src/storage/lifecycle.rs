//! Tracks a shard's storage from recovery to its stop or halt.

use crate::contract::{Halt, HaltCause, ShardEvent};
use crate::turn::Turn;

/// The stages, in order. A start passes through either `Reading` or `Formatting`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Looking for the journal file.
    #[default]
    Listing,
    /// Reading the journal and the checkpoint log.
    Reading,
    /// Creating a new journal, with `left` disk operations to go.
    Formatting { left: usize },
    /// Syncing what was recovered, before any promise rests on it. A `fresh` journal has no block.
    Opening { fresh: bool },
    /// The journal accepts frames.
    Ready,
    /// Stopped, cleanly or not.
    Halted,
}

#[derive(Clone, Debug, Default)]
pub struct Lifecycle {
    stage: Stage,
    is_stopping: bool,
    halt_cause: Option<HaltCause>,
    /// The broker's start waits for another `Opened` message, to be sent once all staged manifests are proved.
    owes_report: bool,
}

impl Lifecycle {
    pub fn stage(&self) -> Stage {
        self.stage
    }

    pub fn enter(&mut self, stage: Stage) {
        self.stage = stage;
    }

    pub fn is_ready(&self) -> bool {
        self.stage == Stage::Ready
    }

    pub fn request_stop(&mut self) {
        self.is_stopping = true;
    }

    /// Whether a clean stop was requested.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Halts, and reports the cause to the driver.
    pub fn fail(&mut self, turn: &mut Turn, cause: HaltCause) {
        if cause.is_unrepairable() {
            turn.note(ShardEvent::Unrepairable);
        }
        self.stage = Stage::Halted;
        turn.out.halt = Some(Halt::Fatal(cause.to_string()));
        self.halt_cause = Some(cause);
    }

    pub fn halt_cause(&self) -> Option<&HaltCause> {
        self.halt_cause.as_ref()
    }

    pub fn owe_report(&mut self) {
        self.owes_report = true;
    }

    pub fn take_owed_report(&mut self) -> bool {
        std::mem::take(&mut self.owes_report)
    }
}
