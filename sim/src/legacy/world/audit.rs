//! The end of a run: a healed world, one last reader of everything; and the power-cut oracle, which
//! forks the disk, never the world.

use seedlog_core::api::PartitionFetched;
use seedlog_core::error_code::ErrorCode;

use super::cluster::Audit;
use super::fork::{Fork, Reading};
use super::view::View;
use crate::legacy::check::part::Part;
use crate::legacy::check::watch::Watch;
use crate::legacy::load::Role;
use crate::legacy::load::client::Client;
use crate::legacy::load::ops::Op;
use crate::legacy::load::records::read_batches;
use crate::replicas;

impl View<'_> {
    /// Once every client is done, faults end and client 0 reads everything.
    pub(super) fn maybe_audit(&mut self) {
        let judged = self.progress.audit.is_some() || self.progress.ending.has_begun();
        if judged || !self.clients.iter().all(Client::is_done) {
            return;
        }
        self.report.faults_ended_us.get_or_insert(self.now_us);
        self.node.disk.heal();
        self.node.troubles.heal(self.now_us);
        self.clients[0].role = Role::Consumer;
        self.begin_audit();
    }

    /// Client 0 reads everything.
    pub(super) fn begin_audit(&mut self) {
        let parts = self.history.partitions.keys().map(|part| {
            (
                *part,
                Audit {
                    start: -1,
                    next: -1,
                    ..Audit::default()
                },
            )
        });
        self.progress.audit = Some(parts.collect());
        self.at(self.now_us + 1000, super::event::Event::Act { client: 0 });
    }

    /// The last reader is done.
    pub(super) fn all_is_read(&self) -> bool {
        let open = |part: &Audit| part.end.is_none_or(|end| part.next < end);
        let audit = self.progress.audit.as_ref();
        audit.is_some_and(|audit| !audit.values().any(open))
    }

    /// What the last reader asks next.
    pub(super) fn audit_op(&mut self) -> Op {
        let open = |part: &Audit| part.end.is_none_or(|end| part.next < end);
        let next = self
            .progress
            .audit
            .iter()
            .flatten()
            .find(|(_, part)| open(part));
        let (part, offset) = next.map_or(((0, 0), 0), |(part, audit)| (*part, audit.next));
        Op::Audit { part, offset }
    }

    /// Take what the last reader was given.
    pub(super) fn audit_progress(&mut self, client: usize) {
        let Some((part, offset, fetched)) = self.clients[client].audited.take() else {
            return;
        };
        if offset < 0 {
            return self.audit_start(part, &fetched);
        }
        let Some(audit) = self
            .progress
            .audit
            .as_mut()
            .and_then(|audit| audit.get_mut(&part))
        else {
            return;
        };
        match fetched.error {
            ErrorCode::None => {
                audit.tries = 0;
                audit.end = Some(fetched.high_watermark);
                audit.start = audit.start.max(fetched.log_start_offset);
                let found = match read_batches(&fetched.records, offset, &mut |_| {}) {
                    Ok(found) => found,
                    Err(reason) => {
                        return self
                            .history
                            .violate("H2", format!("{part:?}@{offset}: {reason}"));
                    }
                };
                audit.found.extend(found.iter().map(|one| one.offset));
                audit.next = found.last().map_or(audit.next, |last| last.offset + 1);
                self.history.read(part, offset, &found);
            }
            // The log starts further on: ask where.
            ErrorCode::OffsetOutOfRange => audit.next = -1,
            ErrorCode::KafkaStorageError if audit.tries < 3 => audit.tries += 1,
            ErrorCode::KafkaStorageError => {
                audit.faulty.insert(offset);
                audit.next += 1;
                audit.start = audit.start.max(0);
            }
            code => self.history.violate(
                "unexpected-error",
                format!("{part:?}: audit {}", code.name()),
            ),
        }
    }

    /// The last reader was told where the log starts.
    fn audit_start(&mut self, part: Part, found: &PartitionFetched) {
        let Some(audit) = self
            .progress
            .audit
            .as_mut()
            .and_then(|audit| audit.get_mut(&part))
        else {
            return;
        };
        match found.error {
            ErrorCode::None => {
                audit.next = found.log_start_offset;
                audit.start = audit.start.max(found.log_start_offset);
            }
            code => {
                let text = format!("{part:?}: audit start {}", code.name());
                self.history.violate("unexpected-error", text);
            }
        }
    }

    /// Judge what the last reader found, and what the shards made of it.
    pub(super) fn keep_audit(&mut self) {
        self.compare_at_rest();
        for (part, audit) in self.progress.audit.take().unwrap_or_default() {
            let Some(end) = audit.end else { continue };
            let damaged = |offset: &&i64| self.node.troubles.is_damaged(part, **offset);
            if let Some(offset) = audit.faulty.iter().find(|offset| !damaged(offset)) {
                self.history.violate(
                    "storage-error",
                    format!("{part:?}@{offset}: no fault was placed there"),
                );
            }
            self.history
                .audit(part, audit.start.max(0), end, &audit.found, &audit.faulty);
        }
    }

    /// The run is over: judge it.
    pub(super) fn last_checks(&mut self) {
        if !self.report.undecided {
            self.keep_audit();
        }
        if self.plan.faults.is_empty() {
            self.history.all_unanswered_are_there();
        }
        if self.plan.faults.is_empty() && self.history.unknown > 0 {
            let text = format!("{} outcomes", self.history.unknown);
            self.history.violate("unknown-without-fault", text);
        }
        let kept = self.clients.iter().map(|client| &client.churn);
        let (again, back) = kept.fold((0, 0), |(again, back), churn| {
            (again + churn.made_again, back + churn.read_back)
        });
        self.report.marks.insert("topic-made-again", again);
        self.report.marks.insert("admin-read", back);
        let marks = std::mem::take(&mut self.history.marks);
        self.report.marks.extend(marks);
        if self.settings.watch == Watch::All && self.history.violations.is_empty() {
            self.change_leaders();
        }
    }

    /// What one broker never comes to has a run of its own, with the same seed. Bugs that were planted for the world's
    /// checkers stay theirs to find.
    fn change_leaders(&mut self) {
        let knobs = Some(self.settings.knobs)
            .filter(|it| it.number >= 400)
            .unwrap_or_default();
        match replicas::run(self.plan.seed, knobs, self.node.through_bytes) {
            Ok(marks) => self.report.marks.extend(marks),
            Err((rule, text)) => self.history.violate(rule, text),
        }
    }

    /// Fresh shards on a copy of the disk whose power is cut now, under these draws. That they do not start is a broken rule.
    pub(super) fn start_after_cut(&mut self, site: &str, value: u64) -> Option<Fork> {
        let mut fork = Fork::boot(self, self.fork_disk(&mut self.draws_of(site, value), true));
        match fork.fatal.take() {
            Some(reason) => {
                self.history.violate("power-cut", reason);
                None
            }
            None => Some(fork),
        }
    }

    /// 2.6: cut the power of a copy of the disk now, boot fresh shards on it, and look for everything
    /// that was acknowledged or seen.
    pub(super) fn power_cut_oracle(&mut self) {
        if self.settings.watch == Watch::ClientsOnly {
            return;
        }
        self.mark("power-cut-oracle");
        let Some(mut fork) = self.start_after_cut("oracle", self.history.acks) else {
            return;
        };
        let parts = &self.history.partitions;
        for reading in fork.read_all(parts, &mut self.history.read_before) {
            if let Some(text) = self.judge_reading(&reading) {
                return self.history.violate("power-cut", text);
            }
            if let Some(text) = fork.tables_differ(&reading) {
                return self.history.violate("P7", text);
            }
        }
    }

    /// What is wrong with a partition as it was read after a power cut.
    fn judge_reading(&mut self, reading: &Reading) -> Option<String> {
        let Reading {
            part, start, end, ..
        } = *reading;
        let damaged = |at: &i64| self.node.troubles.is_damaged(part, *at);
        let known = self.history.part(part);
        let value = |offset: &i64| reading.value_at(*offset);
        let wrong = |(offset, known): &(i64, Option<u64>)| match value(offset) {
            Some(value) => *known != Some(value),
            None => !damaged(offset),
        };
        let mut owed = known.owed_from(start);
        if let Some((offset, _)) = owed.find(wrong) {
            let told = value(&offset).map_or("gone".to_string(), |value| value.to_string());
            return Some(format!(
                "{part:?}@{offset} is {told} after a power cut ({start}..{end})"
            ));
        }
        let may_start = known.retention || start <= known.deleted_to.max(0);
        (!may_start).then(|| format!("{part:?} starts at {start} after a power cut"))
    }
}
