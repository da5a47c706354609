//! Damage after the end, beyond what one replica can bear: the broker refuses loudly and leaves the
//! file as it is, or everything is still there.

use super::ending::Stage;
use super::event::Event;
use super::view::View;
use crate::legacy::plan::{Choices, Ending};

/// The broker stands idle this long before, so that its last block is attested: damage to one that
/// is not is indistinguishable from a torn tail.
const QUIET_US: u64 = 200_000;
/// A broker goes on for up to so long on a damaged journal, which it reads only at a start.
const IN_USE_US: u64 = 8_000_000;

impl View<'_> {
    /// Everything was read once. Wait for quiet, damage a journal, start again.
    pub(super) fn begin_ending(&mut self) {
        if self.progress.ending.stage == Stage::Before {
            self.progress.ending.stage = Stage::Quiet;
            self.at(self.now_us + QUIET_US, Event::Ending);
        }
    }

    pub(super) fn ending(&mut self) {
        if !self.node.is_up() || self.node.paused_until > self.now_us {
            return self.at(self.now_us + QUIET_US, Event::Ending);
        }
        if let Stage::InUse(file) = self.progress.ending.stage.clone() {
            self.stop_broker();
            return self.damaged_by(Ending::JournalRotInUse, file);
        }
        let Some((kind, value)) = self.progress.ending.wanted.take() else {
            return;
        };
        self.keep_audit();
        if kind != Ending::JournalRotInUse {
            self.stop_broker();
        }
        let file =
            self.node
                .disk
                .damage_journal(kind, false, &mut Choices::new(value, "ending", 0));
        self.mark(kind.name());
        self.node.changed.insert(file.clone());
        if kind == Ending::JournalRotInUse {
            self.progress.ending.stage = Stage::InUse(file);
            return self.at(self.now_us + value % IN_USE_US, Event::Ending);
        }
        self.damaged_by(kind, file);
    }

    /// The broker is stopped and its file is damaged.
    fn damaged_by(&mut self, kind: Ending, file: String) {
        let bytes = self.node.disk.bytes(&file);
        self.progress.ending.stage = Stage::Damaged(kind, file, bytes, 0);
    }

    /// The broker halted on the damage. It must not have touched the file, and the next start, if
    /// somebody tries, must refuse as well.
    pub(super) fn refused(&mut self, reason: &str) {
        let Stage::Damaged(kind, file, bytes, times) = &mut self.progress.ending.stage else {
            return;
        };
        *times += 1;
        let (kind, again) = (*kind, *times < 2);
        let changed = bytes.is_some() && self.node.disk.bytes(file) != *bytes;
        if !reason.contains("journal/") {
            let text = format!("{}: the refusal names no file: {reason}", kind.name());
            self.history.violate("refusal", text);
        }
        if changed {
            let text = format!("{}: the refused file was changed", kind.name());
            self.history.violate("refusal", text);
        }
        if again {
            return self.stop_broker();
        }
        self.mark("refused");
        self.progress.ending.stage = Stage::Over;
        self.node.shards.clear();
        self.node.threads.clear();
        self.node.links.clear();
    }

    /// The broker serves in spite of the damage: then everything must be there.
    pub(super) fn look_at_ending(&mut self) {
        if !(self.progress.ending.is_on() && self.node.is_ready()) {
            return;
        }
        match &self.progress.ending.stage {
            Stage::Damaged(Ending::NewerFormat, file, ..) => {
                let text = format!("{file}: a newer format was taken for this one");
                self.history.violate("format", text);
            }
            Stage::Damaged(Ending::JournalCut, file, ..) => {
                let text =
                    format!("{file}: cut short within what was written, and taken for whole");
                self.history.violate("refusal", text);
            }
            Stage::Damaged(kind, _, _, times) if *times > 0 => {
                let text = format!("{}: refused once, then served", kind.name());
                self.history.violate("refusal", text);
            }
            _ => {}
        }
        self.mark("served-on");
        self.progress.ending.stage = Stage::Before;
        self.begin_audit();
    }
}
