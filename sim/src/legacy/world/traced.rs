//! How a run's events reach its trace, and what becomes of a panic.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::view::View;
use crate::kernel::panic_text;
use crate::legacy::plan::Fault;
use crate::legacy::report::Report;

use crate::kernel::trace::{Actor, Kind};

impl View<'_> {
    /// The last checks, and what the run came to.
    pub fn finish(&mut self) -> Report {
        if !self.is_cut() {
            self.guarded(View::last_checks);
        }
        self.sum_up()
    }

    /// The run ended before its end: what it has left open says nothing.
    pub(super) fn is_cut(&self) -> bool {
        self.progress.aborted || (self.settings.first_only && !self.history.violations.is_empty())
    }

    /// A panic in there is a broken invariant, and the end of the run.
    pub(super) fn guarded(&mut self, act: impl FnOnce(&mut Self)) {
        let done = catch_unwind(AssertUnwindSafe(|| act(self)));
        if let Err(panic) = &done {
            self.progress.aborted = true;
            self.history.violate("invariant", panic_text(&**panic));
        }
        self.trace_verdicts();
    }

    /// What was judged since the last event.
    fn trace_verdicts(&mut self) {
        let seen = self.progress.verdicts_seen;
        for (rule, text) in &self.history.violations[seen..] {
            self.trace
                .event(Actor::World, Kind::Verdict, (rule, text), || {
                    format!("{rule}: {text}")
                });
        }
        self.progress.verdicts_seen = self.history.violations.len();
    }

    pub(super) fn trace_fault(&mut self, fault: &Fault) {
        let (name, value) = (fault.kind.name(), fault.value);
        self.trace
            .event(Actor::World, Kind::Fault, (name, value), || {
                format!("{name} {value}")
            });
    }

    /// The disk is not what it was, or did not do what it was told, in this file.
    pub(super) fn trace_damage(&mut self, file: &str) {
        self.trace.event(Actor::Disk, Kind::Damage, file, || {
            format!("{file} is damaged")
        });
    }

    pub(super) fn mark(&mut self, name: &'static str) {
        *self.report.marks.entry(name).or_default() += 1;
        self.trace
            .event(Actor::World, Kind::Mark, name, || name.to_string());
    }

    fn sum_up(&mut self) -> Report {
        let report = &mut *self.report;
        report.events = self.node.inputs;
        self.trace.event(
            Actor::World,
            Kind::End,
            (&report.marks, report.undecided),
            || {
                String::from(if report.undecided {
                    "undecided"
                } else {
                    "over"
                })
            },
        );
        (report.hash, report.checkpoints, report.trace) = self.trace.take();
        report.simulated_us = self.now_us;
        report.acks = self.history.acks;
        report.records = self.history.records();
        report.reads = self.history.reads;
        report.definite = self.history.definite;
        report.unknown = self.history.unknown;
        report.violations = std::mem::take(&mut self.history.violations);
        // Tasks may still take a turn.
        self.progress.verdicts_seen = 0;
        std::mem::take(report)
    }
}
