//! The fault `lose-quorum`: in a copy of the world most voters are lost, and an operator recovers the cluster.
//!
//! Records that no survivor knew to be committed may be lost. All others must stay, and the cluster must work again.

use seedlog_core::ids::NodeId;
use seedlog_core::image::{Record, decode_records};
use seedlog_core::metadata::METADATA;
use seedlog_core::shard::{LOCAL_STORE, RecoveryRefusal, Takeover};

use super::damaged_files::log_of;
use crate::choices::Choices;
use crate::cluster::check::audit::stored_bytes;
use crate::cluster::check::monitor::partitions_of;
use crate::cluster::check::restart::Restarted;
use crate::cluster::clients::Client;
use crate::cluster::history::batches_of;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::plan::Plan;
use crate::cluster::world::node::Node;
use crate::cluster::world::{Event, Options, World};
use crate::disk::SimDisk;
use crate::kernel::queue::Queue;

/// The lost nodes come back after this time: one with its old directory, and the others with empty ones.
const REPLACED_AFTER_US: u64 = 3_000_000;
/// The fault strikes again after this time if no voter could take the cluster over.
const RETRY_US: u64 = 300_000;

fn metadata_end(restarted: &Restarted) -> Option<(i32, i64)> {
    restarted
        .replica(METADATA)
        .map(|it| (it.log().last_epoch(), it.log().end()))
}

/// Whether the metadata log has the last record of the snapshot with which it starts. A follower on a full disk may have
/// only a part, and `seedlog recover` refuses such a node.
fn has_whole_snapshot(restarted: &Restarted) -> bool {
    let Some(log) = restarted.replica(METADATA).map(|it| it.log()) else {
        return false;
    };
    let batches = batches_of(&stored_bytes(log, &restarted.disk)).unwrap_or_default();
    let records = batches.into_iter().flat_map(|it| it.1);
    let values = records.filter(|it| it.offset >= log.start());
    let mut records = values.filter_map(|it| decode_records(it.value?)).flatten();
    records.any(|it| matches!(it, Record::Controller(_)))
}

impl World {
    /// Changes `disk` as `seedlog recover` does. All other nodes are lost, except those in `keep`.
    pub fn take_over(
        &self,
        node: usize,
        restarted: &Restarted,
        disk: &mut SimDisk,
        keep: &[NodeId],
    ) -> Result<(), RecoveryRefusal> {
        let node = &self.nodes[node];
        let ids = self.nodes.iter().map(|it| it.id);
        let lost = Vec::from_iter(ids.filter(|it| *it != node.id && !keep.contains(it)));
        let takeover = Takeover::new(
            disk.bytes(LOCAL_STORE).unwrap_or_default(),
            node.id,
            node.directory(),
            metadata_end(restarted).ok_or(RecoveryRefusal::NoCluster)?,
            keep,
            &lost,
        )?;
        for (offset, page) in takeover.writes {
            disk.patch(LOCAL_STORE, offset as usize, &page);
        }
        Ok(())
    }

    /// Draws the surviving voters, up to half of all. Each is a broker with an undamaged directory, and most often
    /// they are those that know least.
    fn draw_survivors(&self, draw: &mut Choices) -> Vec<usize> {
        let voters = self.monitor.voters.newest();
        let damaged_files = &self.damage.damaged_files;
        let is_whole = |it: &&Node| {
            voters & 1 << it.index != 0
                && it.serves()
                && !it.is_restored
                && !self.history.unregistered.contains(&it.id)
                && !damaged_files
                    .iter()
                    .any(|damaged_file| damaged_file.node == it.index)
                && log_of(it, METADATA).is_some_and(|log| {
                    log.start().max(log.pending_start()) < self.monitor.applied_by(it.place(0))
                })
        };
        let brokers = &self.nodes[..self.plan.holders() as usize];
        let mut whole = Vec::from_iter(brokers.iter().filter(is_whole).map(|it| it.index));
        whole.sort_by_cached_key(|_| draw.below(1 << 20));
        if draw.chance(5, 6) {
            whole.sort_by_key(|it| self.monitor.applied_by(self.nodes[*it].place(0)));
        }
        whole.truncate(draw.pick(&[1, 3]).min(voters.count_ones() as usize / 2));
        whole
    }

    pub fn lose_quorum(&mut self, value: u64) -> Verdict {
        let survivors = self.draw_survivors(&mut Choices::new(value, "survivors", 0));
        let mut disks =
            Vec::from_iter((0..self.nodes.len()).map(|it| self.disk_after_power_cut(it)));
        let restarted = survivors
            .iter()
            .map(|it| (*it, self.restart_on(*it, disks[*it].clone())));
        let longest = restarted.max_by_key(|(_, it)| metadata_end(it));
        let longest = longest.filter(|(_, it)| has_whole_snapshot(it));
        let taken = longest.map(|(first, restarted)| {
            let others = survivors.iter().filter(|it| **it != first);
            let keep = Vec::from_iter(others.map(|it| self.nodes[*it].id));
            self.take_over(first, &restarted, &mut disks[first], &keep)
        });
        require!(
            taken != Some(Err(RecoveryRefusal::NoCluster)),
            "recovery",
            "a survivor has metadata, but does not know its cluster's voters"
        );
        let is_taken = taken == Some(Ok(()));
        if !is_taken && self.now_us + RETRY_US < self.plan.chaos_ms * 1_000 {
            self.after(RETRY_US, Event::LoseQuorum(value));
            return Ok(());
        }
        if !is_taken {
            self.findings
                .not_as_planned
                .push("lose-quorum: no voter could take the cluster over".into());
            return Ok(());
        }
        let mut fork = self.after_takeover(&survivors, disks);
        let verdict = fork
            .run()
            .and_then(|()| self.check_recovery(&survivors, &fork));
        let applied = survivors
            .iter()
            .map(|it| self.monitor.applied_by(self.nodes[*it].place(0)));
        let is_stale = applied.max() < Some(self.monitor.newest().offset());
        self.findings.count("quorum-recovered");
        self.count_forks_of(&fork);
        self.findings
            .count_if("recovered-from-stale-survivor", is_stale);
        self.end_fork(fork, verdict, "a recovery of the quorum")
    }

    /// Builds the recovered world. Committed logs may shrink, so the white box is off and the clients know no offsets.
    pub(super) fn after_takeover(&self, survivors: &[usize], disks: Vec<SimDisk>) -> World {
        let plan = Plan {
            chaos_ms: (self.now_us + REPLACED_AFTER_US) / 1_000,
            pace_ms: 400,
            nap_ms: 0,
            ..self.plan_of_fork()
        };
        let options = Options {
            clients_only: true,
            ..self.options
        };
        let mut fork = World::new(&plan, options);
        fork.queue = Queue::default();
        fork.now_us = self.now_us;
        fork.findings = self.findings.clone();
        fork.history = self.history.after_recovery(self.now_us);
        // A disk may hold a deletion up to the high watermark that no client has heard of.
        for (id, log) in &mut fork.history.logs {
            log.requested_start = log.requested_start.max(self.requested_start(*id));
        }
        fork.clients = Client::after_recovery();
        fork.store = self.store.healed();
        fork.tiers = self.tiers.after_recovery(None);
        let returns = self.nodes.iter().position(|it| {
            !survivors.contains(&it.index)
                && it.serves()
                && self.monitor.voters.of(it.index).count_ones() > 1
        });
        for (old, disk) in self.nodes.iter().zip(disks) {
            let node = &mut fork.nodes[old.index];
            let is_lost = !survivors.contains(&old.index);
            node.disk = disk;
            node.life = old.life + 1;
            node.clock = old.clock;
            node.wipes = old.wipes;
            node.wanted_shards = old.wanted_shards;
            node.is_lost = is_lost;
            if is_lost && returns != Some(old.index) {
                fork.wipe(old.index);
            }
            let down_us = if is_lost { REPLACED_AFTER_US } else { 0 };
            fork.keep_down(old.index, self.now_us + down_us);
        }
        (0..fork.clients.len()).for_each(|it| fork.after(0, Event::Act(it)));
        fork.after(0, Event::Look);
        fork
    }

    fn check_recovery(&mut self, survivors: &[usize], fork: &World) -> Verdict {
        let applied = survivors
            .iter()
            .map(|it| self.monitor.applied_by(self.nodes[*it].place(0)))
            .max();
        let known = self.monitor.images[&applied.unwrap_or(-1)].clone();
        for (id, before) in partitions_of(&known) {
            let name = self.monitor.name_of(id);
            let Some(state) = fork.monitor.newest().partition(id) else {
                require!(
                    !self.plan.workload.topic_names().contains(&name),
                    "recovery",
                    "{id:?} is gone"
                );
                continue;
            };
            let log = log_of(&fork.nodes[state.leader.0 as usize], id)
                .expect("the cluster has converged");
            require!(
                log.open_transactions().next().is_none(),
                "hanging-transaction",
                "{id:?} keeps an open transaction"
            );
            // A move that the survivors had not applied may or may not have taken effect.
            if self.plan.mover + self.plan.balancer > 0 || self.monitor.lossy.contains(&id) {
                continue;
            }
            let is_lost = |node: &NodeId| !survivors.contains(&(node.0 as usize));
            if before.replicas.iter().any(is_lost) {
                require!(
                    state.leader_epoch > self.history.metadata.partitions[&id].leader_epoch,
                    "two-leaders",
                    "{id:?} repeats a leader epoch"
                );
                require!(
                    state.loss.is_some(),
                    "recovery",
                    "{id:?} has lost a replica, and records no loss"
                );
            }
            let held = survivors
                .iter()
                .filter_map(|it| self.monitor.offsets_on(*it, id));
            let owed = held
                .filter(|it| it.watermark > it.start)
                .map(|it| it.watermark.min(it.durable))
                .max()
                .unwrap_or(0);
            require!(
                log.end() >= owed,
                "recovery",
                "{id:?} ends at {}, and a survivor had committed {owed}",
                log.end()
            );
            if owed > 0 && !log.config().compacts {
                self.check_files(log, &fork.nodes[state.leader.0 as usize].disk, owed)?;
            }
        }
        Ok(())
    }
}
