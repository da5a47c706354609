//! Faults that damage segments within the budget of `damage_budget.rs`, and the checks of the brokers' reaction.
//!
//! A broker repairs bit rot within milliseconds of finding it. A [`DiskOutage`] tests a broker that cannot repair: the
//! fault and the chaos phase last until the broker has reacted. Beyond the budget, a broker must report the damage and
//! keep all safety rules. Then one copy is restored, and all replicas must recover, because none may have discarded data.

use seedlog_core::contract::Note;
use seedlog_core::disk::DiskRequest;
use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::METADATA;

use super::damaged_files::{DamageKind, DiskOutage, FileDamage, log_of};
use crate::choices::Choices;
use crate::cluster::check::voters::is_majority;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Kind;
use crate::cluster::scenario::workload::UNCLEAN;
use crate::cluster::world::World;
use crate::cluster::world::node::{ShardAddress, replicas_of};
use crate::disk::faults::FaultKind;
use crate::disk::is_compacted;

const REACTS_WITHIN_US: u64 = 30_000_000;
/// The fewest bytes that the scrubber charges for a read, less a tenth for clock drift.
const READ_BYTES_MIN: u64 = 29_000;

impl World {
    fn arm_file_error(&mut self, node: usize, mut draw: Choices) {
        use FaultKind::*;
        let of_reads = draw.pick(&[ReadError, ShortRead, MisdirectedRead]);
        let kind = draw.pick(&[
            of_reads,
            of_reads,
            WriteError,
            ShortWrite,
            SyncError,
            CompactedError,
        ]);
        // For the other kinds, a value below 2 would aim the error at a journal.
        let value = draw.between(if kind == CompactedError { 0 } else { 2 }, 3);
        self.nodes[node].disk.arm(kind, value);
    }

    /// Damages a node's log between these offsets. Returns false if that is impossible or exceeds the budget.
    pub fn damage_batch(
        &mut self,
        node: usize,
        (id, first, last): (PartitionId, u64, u64),
        is_passing: bool,
    ) -> bool {
        let mut draw = self.draws.of("wound", node as u64);
        let drawn = DamageKind::draw(&mut draw);
        let kind = if is_passing {
            DamageKind::FlipBatch
        } else {
            drawn
        };
        let offset = draw.between(first, last) as i64;
        let mut damaged_file = FileDamage::at(&self.nodes[node], id, offset, kind, &mut draw);
        damaged_file
            .iter_mut()
            .for_each(|it| it.is_passing = is_passing);
        damaged_file.is_some_and(|it| self.apply_damage(it))
    }

    pub fn damage_disk(&mut self, kind: Kind, node: usize, mut draw: Choices) {
        self.review_damage();
        let is_free = self.damage.outage.is_none();
        let logs = self.nodes[node]
            .replicas()
            .filter(|it| kind != Kind::StuckRot || it.leader_epoch() >= 0);
        let logs = logs
            .map(|it| it.log())
            .filter(|it| it.start() < it.tail_start());
        // The budget cannot know which copies an unclean election leaves.
        let unclean = self.monitor.newest().named(UNCLEAN).map(|it| it.0);
        let logs = logs.filter(|it| Some(it.id().topic) != unclean);
        // The metadata log rarely has segments, so it gets ten times the weight.
        let logs =
            logs.flat_map(|it| std::iter::repeat_n(it, if it.id() == METADATA { 10 } else { 1 }));
        let logs =
            Vec::from_iter(logs.map(|it| (it.id(), it.start() as u64, it.tail_start() as u64 - 1)));
        match (kind, (!logs.is_empty()).then(|| draw.pick(&logs))) {
            (Kind::FileError, _) => self.arm_file_error(node, draw),
            (Kind::StuckFull, _) if is_free => self.damage.outage = Some(DiskOutage::Full(node)),
            (Kind::StuckFolder, _) if is_free => {
                let name = self.plan.workload.first_topic();
                let plain = self.monitor.newest().named(name);
                self.damage.outage = plain
                    .map(|(topic, _)| DiskOutage::Folder(node, PartitionId { topic, index: 0 }));
            }
            (Kind::StuckRot, Some(log)) if is_free => {
                self.damage.outage = self
                    .damage_batch(node, log, false)
                    .then_some(DiskOutage::Stuck(node, log.0));
            }
            (Kind::Ruin, Some((id, first, last))) if is_free => {
                let offset = draw.between(first, last);
                if self.damage_batch(node, (id, offset, offset), true) {
                    self.damage.outage = Some(DiskOutage::Ruin(id, offset as i64));
                    (0..self.nodes.len()).for_each(|other| {
                        _ = self.damage_batch(other, (id, offset, offset), false)
                    });
                }
            }
            (Kind::Rot, Some(_)) => {
                for _ in 0..draw.between(1, 4) {
                    let log = draw.pick(&logs);
                    for next in 0..draw.pick(&[1, 3, 6, 12]) {
                        self.damage_batch((node + next) % self.nodes.len(), log, false);
                    }
                }
            }
            _ => {}
        }
    }

    /// Applies the current outage to a disk operation. Returns whether the operation fails at once.
    pub fn apply_disk_outage(&mut self, node: usize, request: &DiskRequest) -> bool {
        match (self.damage.outage, request) {
            (Some(DiskOutage::Full(of)), _) if of == node => {
                let node = &mut self.nodes[node];
                (node.disk.room, node.full_until) = (Some(0), node.full_until.max(self.now_us));
                false
            }
            (Some(DiskOutage::Folder(of, id)), DiskRequest::Write { file, .. }) if of == node => {
                let fails = !is_compacted(file)
                    && log_of(&self.nodes[node], id).is_some_and(|it| file.starts_with(it.dir()));
                if fails {
                    self.damage.blocked_life = Some(self.nodes[node].life);
                    self.nodes[node].blocked_us = self.now_us;
                }
                fails
            }
            (Some(DiskOutage::Stuck(of, id)), DiskRequest::Write { file, .. }) if of == node => {
                is_compacted(file)
                    && log_of(&self.nodes[node], id).is_some_and(|it| file.starts_with(it.dir()))
            }
            _ => false,
        }
    }

    /// Whether the node leads this log although an undamaged replica could take over.
    fn blocks_successor(&self, node: usize, id: PartitionId) -> bool {
        let others = match self.monitor.newest().partition(id) {
            // A node that cannot store the metadata which names its successor has no followers any more.
            Some(state) if state.leader.0 as usize != node => return false,
            Some(state) => state.isr.clone(),
            None => self
                .holders(id)
                .into_iter()
                .filter(|it| self.monitor.voters.newest() & 1 << it.0 != 0)
                .collect(),
        };
        let is_whole = |other| self.damage.of_replica(other, id).next().is_none();
        let mut replicas = self.nodes[node].replicas();
        let mut others = others.iter().map(|it| it.0 as usize);
        replicas.any(|it| it.log().id() == id && it.leads_others())
            && others.any(|it| it != node && is_whole(it))
    }

    fn has_reacted(&self, outage: DiskOutage) -> Verdict {
        let mut damaged_files = self.damage.damaged_files.iter();
        match outage {
            DiskOutage::Ruin(id, offset) => {
                let is_reported = |damaged_file: &FileDamage| {
                    let mut refused = self.damage.refused.iter();
                    refused.any(|(node, dir)| {
                        *node == damaged_file.node && damaged_file.file.starts_with(dir)
                    })
                };
                let silent = damaged_files
                    .find(|it| it.id == id && it.offsets.contains(&offset) && !is_reported(it));
                require!(
                    silent.is_none(),
                    "silent-damage",
                    "no broker reports the {}",
                    silent.words()
                );
            }
            DiskOutage::Stuck(node, id) => {
                let damaged_file = damaged_files
                    .find(|it| (it.node, it.id) == (node, id) && self.blocks_successor(node, id));
                require!(
                    damaged_file.is_none(),
                    "unfit-leads",
                    "the leader has {}",
                    damaged_file.words()
                );
            }
            DiskOutage::Folder(node, id) => {
                let knows = self.damage.blocked_life == Some(self.nodes[node].life);
                require!(
                    !(knows && self.blocks_successor(node, id)),
                    "unfit-leads",
                    "n{node} cannot write {id:?}"
                );
            }
            // The full node and the unadmitted ones leave no majority of voters, so no new leader can be chosen.
            DiskOutage::Full(node)
                if !is_majority(
                    !(self.monitor.unadmitted | 1 << node),
                    self.monitor.voters.newest(),
                ) => {}
            DiskOutage::Full(node) => {
                let life = self.nodes[node].life;
                let shards = self.nodes[node].shards.iter().enumerate();
                let full =
                    shards.filter(|(shard, _)| self.damage.full.contains(&(node, life, *shard)));
                let mut ids = full
                    .flat_map(|it| replicas_of(it.1))
                    .map(|it| it.log().id());
                let led = ids.find(|id| self.blocks_successor(node, *id));
                require!(
                    led.is_none(),
                    "unfit-leads",
                    "n{node} is full, and leads {}",
                    led.words()
                );
            }
        }
        Ok(())
    }

    /// Whether a disk outage prolongs the chaos phase. Ends the outage once the brokers have reacted.
    pub fn has_disk_outage(&mut self) -> Result<bool, Violation> {
        self.review_damage();
        if self.damage.outage.is_none() || self.now_us < self.plan.chaos_ms * 1_000 {
            return Ok(false);
        }
        match self.damage.outage.map(|it| self.has_reacted(it)) {
            Some(Err(_)) if self.now_us < self.plan.chaos_ms * 1_000 + REACTS_WITHIN_US => {
                return Ok(true);
            }
            verdict => verdict.unwrap_or(Ok(()))?,
        }
        if self.damage.damaged_files.iter().any(|it| it.is_passing) {
            self.findings.count("refused-beyond-budget");
        }
        (self.damage.outage, self.damage.relieved_us) = (None, self.now_us);
        Ok(false)
    }

    /// Checks that no replica is damaged, or considers itself damaged.
    pub fn is_whole(&self) -> Verdict {
        require!(
            self.damage.damaged_files.is_empty(),
            "not-repaired",
            "{}",
            self.damage.damaged_files.words()
        );
        for node in &self.nodes {
            let marked = node.logs().find(|it| it.is_in_doubt_from(0));
            require!(
                marked.is_none(),
                "not-repaired",
                "{} takes {} for damaged",
                node.id.words(),
                marked.map(|it| it.id()).words()
            );
        }
        Ok(())
    }

    /// Records a broker's event about damage. Returns whether an injected fault explains the event.
    pub fn note_damage(&mut self, place: ShardAddress, note: &Note) -> Result<bool, Violation> {
        let key = (place.node, place.life, place.shard);
        match note {
            Note::DiskFull => drop(self.damage.full.insert(key)),
            Note::DiskFullOver => drop(self.damage.full.remove(&key)),
            Note::CannotRepair { dir, .. } => {
                self.damage.refused.insert((place.node, dir.clone()));
            }
            Note::Repaired { file } => {
                let is_metadata = log_of(&self.nodes[place.node], METADATA)
                    .is_some_and(|it| file.starts_with(it.dir()));
                self.findings.count(if is_metadata {
                    "repaired-metadata"
                } else if file.contains("__consumer_offsets") {
                    "repaired-offsets"
                } else {
                    "repaired"
                });
            }
            Note::Scrubbed { .. } => {
                let config = self.nodes[place.node].shards[0].config();
                let least_us = READ_BYTES_MIN * 1_000_000 * u64::from(config.shards + 1)
                    / config.settings.scrub_bytes;
                let last = self.damage.scrubbed_us.entry(key).or_default();
                require!(
                    last[0] + least_us <= self.now_us,
                    "scrub-rate",
                    "{} has read three times since {} us",
                    place.words(),
                    last[0]
                );
                *last = [last[1], self.now_us];
            }
            _ => {}
        }
        Ok(match note {
            // Only this very file may be faulty. Otherwise a second repair would hide a first one that has gone wrong.
            Note::FaultyRange { file } => {
                self.damage
                    .struck
                    .contains(&(place.node, place.life, file.clone()))
            }
            Note::Repaired { file: text }
            | Note::CannotRepair { dir: text, .. }
            | Note::CannotCompact { dir: text, .. }
            | Note::CannotLoad { why: text }
            | Note::CannotReplicate { why: text } => self.damage.explains(place, text),
            _ => false,
        })
    }
}
