//! Who takes each event, and what a shard's reports mean to the judge.

use seedlog_core::contract::Note;

use super::cluster::Rest;
use super::event::Event;
use super::view::View;
use crate::kernel;
use crate::legacy::trace::stray::Stray;

/// A run is undecided if a round of its clients' work takes longer.
const END_US: u64 = 60_000_000;

impl View<'_> {
    /// The node starts, its clients act and its faults strike.
    pub(super) fn begin(&mut self) {
        self.at(0, Event::Restart);
        for client in 0..self.clients.len() {
            self.at(1000 + client as u64, Event::Act { client });
        }
        for fault in &self.plan.faults {
            self.at(fault.at_us, Event::Fault(*fault));
        }
    }

    /// Begin the run's next phase if this one is done. False if the run is over.
    pub(super) fn goes_on(&mut self) -> bool {
        self.progress.over |= self.is_cut() || self.progress.ending.is_over();
        if !self.progress.over && self.all_is_read() {
            match self.progress.rest {
                Rest::Over if self.is_to_idle() => self.stand_idle(),
                Rest::Over if self.progress.ending.begins() => self.begin_ending(),
                Rest::Over => self.progress.over = true,
                _ => self.come_to_rest(),
            }
        }
        !self.progress.over
    }

    /// An event is due.
    pub(super) fn take(&mut self, event: Event) {
        // Retention by time may take minutes after a clock was wrong. Coming to rest has a bound of its own, and to miss
        // that is a failure.
        let expires = matches!(
            self.progress.rest,
            Rest::By(_) | Rest::Expires | Rest::Emptied(_) | Rest::Idle
        );
        if self.now_us > self.history.round_us + END_US && !expires {
            (self.report.undecided, self.progress.over) = (true, true);
            return;
        }
        self.trace.at(self.now_us);
        assert!(!self.diverges(Stray::Panic), "planted");
        self.happen(event);
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Kernel(event) => kernel::take(self, event),
            Event::Stopped { life } if life == self.node.life => self.stopped(),
            Event::Stopped { .. } => {}
            Event::Act { client } => self.act(client),
            Event::Timeout { client } => self.timed_out(client),
            Event::Fault(fault) => self.fault(fault),
            Event::DiskFreed => self.node.disk.room = None,
            Event::FolderMended => self.node.disk.broken = None,
            Event::ClockPutRight => self.put_clock_right(),
            Event::Ending => self.ending(),
            Event::Resume => self.resume(),
            Event::Rest => self.look_for_rest(),
            Event::Restart => self.start_broker(),
        }
    }

    pub(super) fn note(&mut self, note: &Note) {
        match note {
            Note::Ready => {
                self.mark("ready");
                self.keep_first_journal();
                self.serves();
            }
            Note::Resharding => self.resharding(),
            Note::SegmentRolled => self.mark("segment-rolled"),
            Note::CannotRemove { .. } => self.mark("cannot-remove"),
            Note::Quarantined { dir } => self.quarantined(dir),
            Note::SetAside { .. } => self.mark("set-aside"),
            Note::Compacted => self.mark("compacted"),
            Note::CannotCompact { .. } => self.mark("cannot-compact"),
            Note::CannotLoad { .. } => self.mark("cannot-load"),
            Note::Carried => self.mark("carried"),
            Note::WrittenThrough { .. } => self.mark("written-through"),
            Note::Controller { .. }
            | Note::Scrubbed { .. }
            | Note::FaultyLogs(_)
            | Note::Repaired { .. }
            | Note::CannotRepair { .. }
            | Note::PeerAddress { .. }
            | Note::Voters(_)
            | Note::Restored
            | Note::Recovery { .. }
            | Note::SettingOverridden { .. }
            | Note::Foreign(_)
            | Note::ListenersUnregistered
            | Note::Unrepairable
            | Note::Audit(_)
            | Note::Transaction(_)
            | Note::Rebalance { .. }
            | Note::Stalled(_)
            | Note::HandedOver => {}
            // A broker without peers has no reason for these.
            Note::CannotReplicate { .. } | Note::DataLoss { .. } => {
                self.history.violate("alarm", format!("{note:?}"))
            }
            Note::CannotWrite { dir } => self.cannot_write(dir),
            Note::Retained { .. } => {
                self.mark("retained");
                if self.node.troubles.writes_since(self.now_us, self.now_us) {
                    self.mark("retained-under-fault");
                }
            }
            Note::DuplicateSequence => self.mark("duplicate-sequence"),
            Note::TornTail { .. } => self.mark("torn-tail"),
            Note::FaultyRange { .. } => self.mark("faulty-range"),
            Note::SegmentsGrow => self.mark("segments-grow"),
            Note::ProducersForgotten => self.mark("producers-forgotten"),
            Note::DiskFull => self.mark("disk-full-seen"),
            Note::DiskFullOver => self.mark("disk-full-over"),
            Note::LossyRestart => self
                .history
                .violate("lossy-restart", "a start reports lost records".into()),
        }
    }

    /// No fault of a plan takes metadata back: a partition that metadata does not know is deleted, or
    /// metadata is lost.
    fn quarantined(&mut self, dir: &str) {
        self.history.violate("quarantine", dir.to_string());
    }
}
