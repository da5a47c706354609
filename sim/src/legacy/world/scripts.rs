//! Scripted clients take their steps, and what they and the coordinators have is compared with what a start would find.

use seedlog_core::disk::DiskRequest;
use seedlog_core::shard::Shard;

use super::event::Event;
use super::fork::Fork;
use super::paths::part_of;
use super::view::View;
use crate::legacy::check::watch::Watch;
use crate::legacy::load::client::Client;
use crate::legacy::load::moment::Moment;
use crate::legacy::load::ops::Op;
use crate::legacy::load::script::{KEYED, Next, OFFSETS, Scene, read_after_cut};
use crate::legacy::plan::{Fault, FaultKind};

/// A drill stops the process for so long, microseconds: longer than any session.
const DRILL_PAUSE_US: u64 = 2_500_000;
/// The power is cut for a copy of the disk after one in so many removals of a compacted segment.
const REMOVALS_PER_CUT: u64 = 12;

impl View<'_> {
    /// A scripted client has a connection, and nothing under way.
    pub(super) fn follow_script(&mut self, number: usize) {
        let now_us = self.now_us;
        let groups = &mut self.history.groups;
        let is_over = |it: &Client| {
            it.script
                .as_ref()
                .map_or(it.is_done(), |it| it.calm_us <= now_us)
        };
        groups.are_alone = self.clients.iter().all(is_over);
        // Scripts count their patience from the last fault. Each failed pass doubles the pause before the next, so
        // faults that wait for passes would strike ever later.
        if is_over(&self.clients[number]) {
            self.node.disk.spare_compaction();
        }
        if let Some(kind) = groups.drill.as_mut().and_then(|it| it.take_blow()) {
            self.strike(kind);
            return self.at(now_us + 1, Event::Act { client: number });
        }
        let at = Moment {
            sent_us: now_us,
            now_us,
            troubles: &self.node.troubles,
        };
        let next = match self.progress.created {
            true => {
                self.clients[number].scripted(at, self.history, |script, scene| script.next(scene))
            }
            false => Some(Next::Wait(now_us + 10_000)),
        };
        match next {
            Some(Next::Send(request, version)) => self.send(number, Op::Scripted(request, version)),
            Some(Next::Wait(until_us)) => {
                self.clients[number]
                    .script
                    .iter_mut()
                    .for_each(|it| it.wakes_us = until_us);
                self.at(until_us, Event::Act { client: number });
            }
            Some(Next::Done) | None => {
                self.clients[number].left = 0;
                self.maybe_audit();
            }
        }
    }

    fn strike(&mut self, kind: FaultKind) {
        self.mark("drill-blow");
        let value = self.draws.of("blow", 0).below(1 << 32);
        self.fault(Fault {
            at_us: self.now_us,
            kind,
            value,
        });
        if kind == FaultKind::Pause {
            self.pause_until(self.now_us + DRILL_PAUSE_US);
        }
    }

    /// A client has had answers, before which so many offsets were read early. What it was told is durable: a
    /// disk that is as quick as ever has made it so before the answer is there, whatever the broker has waited for.
    pub(super) fn judge_early_reads(&mut self, before: u64) {
        let is_slow = self.now_us < self.node.stalled_until.max(self.node.slow_end);
        if is_slow && before < self.history.groups.early_reads {
            self.cut_under_scripts();
        }
    }

    /// The disk has done this. If it has removed what compaction has replaced, what replaces that is durable.
    pub(super) fn judge_removal(&mut self, request: &DiskRequest) {
        let DiskRequest::Unlink { file } = request else {
            return;
        };
        let is_compacted = part_of(file).is_some_and(|it| matches!(it.0, KEYED | OFFSETS));
        let is_segment = is_compacted && file.ends_with(".log");
        if is_segment && self.draws.of("removal-cut", 0).chance(1, REMOVALS_PER_CUT) {
            self.cut_under_scripts();
        }
    }

    /// The power-cut oracle, for the compacted topic and for committed offsets.
    fn cut_under_scripts(&mut self) {
        if self.settings.watch == Watch::ClientsOnly || self.progress.ending.has_begun() {
            return;
        }
        self.mark("cut-under-scripts");
        let Some(mut fork) = self.start_after_cut("scripts", self.now_us) else {
            return;
        };
        let mut scene = Scene {
            at: Moment {
                // After all that clients have heard by now.
                sent_us: self.now_us + 1,
                now_us: self.now_us + 1,
                troubles: &self.node.troubles,
            },
            choice: self.draws.of("after-cut", 0),
            history: self.history,
            calm_us: u64::MAX,
            is_quiet: false,
        };
        if let Err((rule, text)) = read_after_cut(&mut scene, &mut |request| fork.ask(request)) {
            self.history
                .violate("power-cut", format!("{rule} after a power cut: {text}"));
        }
    }

    /// P7 of groups: after a power cut each coordinator that can load has what this one has.
    pub(super) fn compare_groups(&mut self) {
        let shards = || self.node.shards.iter();
        let ids = shards().flat_map(Shard::replicas).map(|it| it.log().id());
        let loaded = Vec::from_iter(
            ids.filter_map(|id| Some((id, shards().find_map(|it| it.durable_groups(id))?))),
        );
        if loaded.is_empty() {
            return;
        }
        let fork = Fork::boot(self, self.fork_disk(&mut self.draws_of("groups", 0), true));
        let pairs = loaded.iter().filter_map(|(id, live)| {
            Some((
                *live,
                fork.shards.iter().find_map(|it| it.durable_groups(*id))?,
            ))
        });
        let verdicts = Vec::from_iter(pairs.map(|(live, found)| {
            (live != found).then(|| format!("{live:?}, and after a power cut {found:?}"))
        }));
        for verdict in verdicts {
            match verdict {
                Some(text) => self.history.violate("P7", text),
                None => self.mark("groups-compared"),
            }
        }
    }
}
