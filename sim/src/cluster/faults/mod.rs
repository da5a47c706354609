//! Resolves the target of each planned fault, and injects the fault.

mod backups;
mod damage;
mod damage_budget;
pub mod damaged_files;
mod held;
mod journals;
mod outages;
mod recovery;

use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::METADATA;

use super::scenario::plan::{Fault, Kind, Target, UNTIL_END};
use super::scenario::workload::{CoordinatorKey, QUEUE_GROUPS};
use super::world::links::LinkFault;
use super::world::node::Node;
use super::world::{Event, World};
use crate::choices::Choices;
use crate::disk::SimDisk;
use crate::disk::faults::FaultKind;
use crate::draws::Draws;
use crate::kernel;

/// The value for `SimDisk::arm` that aims an error at a journal's ring file.
const RING: u64 = 1;

/// The clock skews. With more, a broker would refuse timestamps (an hour behind) or expire producers (a day ahead).
const SKEWS_S: [i64; 7] = [-3_000, -60, -2, 0, 2, 60, 40_000];

/// Injects a disk fault that damages no stored data.
fn inject_disk_fault(node: &mut Node, kind: Kind, until_us: u64, mut draw: Choices) {
    use FaultKind::*;
    match kind {
        Kind::SlowJobs => {
            node.slow_jobs_until = node.slow_jobs_until.max(until_us);
            // With the shorter jobs, a compaction can overtake a read.
            node.slow_job_us = draw.pick(&[20_000, 1_500_000]);
        }
        Kind::SlowDisk => node.slow = (node.slow.0.max(until_us), 100),
        Kind::StalledDisk => node.stalled_until = node.stalled_until.max(until_us),
        Kind::FullDisk => (node.disk.room, node.full_until) = (Some(draw.below(4_096)), until_us),
        Kind::JournalError => node
            .disk
            .arm(draw.pick(&[WriteError, ShortWrite, SyncError]), RING),
        _ => {
            let kinds = [
                ListError,
                RenameError,
                SyncDirError,
                UnlinkError,
                RemoveDirError,
                GrowthError,
                BootReadError,
            ];
            node.disk.arm(draw.pick(&kinds), draw.below(100));
        }
    }
}

impl World {
    pub fn fault(&mut self, fault: Fault) {
        let end_us = self.plan.chaos_ms * 1_000;
        if self.now_us >= end_us {
            return;
        }
        match fault.target {
            Target::CoordinatorOf(key) if fault.kind == Kind::ResetQueue => {
                return self.order_reset(key);
            }
            Target::Next(_) => return self.awaiting_cue.push(fault),
            Target::Member { group, index } => return self.strike_member(fault, group, index),
            _ => {}
        }
        let mut draw = Choices::new(self.plan.seed, "fault", fault.value);
        let any = draw.below(1 << 16) as usize;
        let aimed = self.node_of(fault.target, any);
        let node = aimed.unwrap_or(any) % self.nodes.len();
        if fault.kind == Kind::Wipe && !self.can_spare(node) {
            return self.not_as_planned(fault, "the cluster could not spare its data directory");
        }
        if aimed.is_none() {
            let why = format!("no node was found in that role, so it struck n{node}");
            self.not_as_planned(fault, &why);
        }
        if matches!(fault.kind, Kind::Restore | Kind::JournalDamage) && self.plan.has_rot() {
            self.not_as_planned(fault, "it is left out of a plan that damages segments");
        }
        let peer = fault
            .peer
            .map(|it| self.node_of(it, any).filter(|it| *it != node));
        if peer == Some(None) {
            return self.not_as_planned(fault, "no other node was found at the cut's other end");
        }
        let damaged_before = self.findings.counters.get("wound").copied();
        self.last_struck = node;
        self.findings.count(fault.kind.name());
        let text = self.plan.fault_text(&fault);
        self.findings
            .trace("fault", format_args!("n{node}: {text}"));
        let until_us = end_us.min(self.now_us + fault.for_ms * 1_000);
        match fault.kind {
            kind if kind.strikes_copy() => {}
            // A cut is recorded once its other end is drawn.
            Kind::Cut | Kind::CutOneWay => {}
            Kind::Blackout => self.observe_blackout(until_us),
            kind => self.observe_node_fault(node, kind.name(), until_us),
        }
        match peer.flatten() {
            Some(peer) => self.cut_link(fault.kind, node, peer, until_us),
            None => self.strike(fault.kind, node, until_us, draw),
        }
        let damages = matches!(fault.kind, Kind::Rot | Kind::StuckRot | Kind::Ruin);
        if damages && self.findings.counters.get("wound").copied() == damaged_before {
            self.not_as_planned(fault, "it found no segment that it was allowed to damage");
        }
    }

    /// Returns the node that has the target's role now. `any` chooses among followers.
    fn node_of(&self, target: Target, any: usize) -> Option<usize> {
        let image = self.monitor.newest();
        let partition = |topic: usize, index| {
            let (topic, _) = image.named(self.plan.workload.topic_names()[topic])?;
            Some(PartitionId { topic, index })
        };
        let leader = |id: Option<PartitionId>| self.monitor.last_leader(id?);
        let follower = |id: Option<PartitionId>| {
            let state = image.partition(id?)?;
            let replicas = state.replicas.iter().map(|it| it.0 as usize);
            let followers = Vec::from_iter(replicas.filter(|it| Some(*it) != leader(id)));
            followers.get(any % 2).or(followers.first()).copied()
        };
        match target {
            Target::Node(node) => Some(node),
            Target::Same => Some(self.last_struck),
            Target::Controller => self.monitor.last_leader(METADATA),
            Target::Leader => leader(partition(0, 0)),
            Target::Follower => follower(partition(0, 0)),
            Target::LeaderOf { topic, index } => leader(partition(topic, index)),
            Target::FollowerOf { topic, index } => follower(partition(topic, index)),
            Target::CoordinatorOf(key) => {
                leader(Some(match &self.plan.workload.coordinator_keys()[key] {
                    CoordinatorKey::Group(group) => {
                        self.history.metadata.offsets_partition_of(group)
                    }
                    CoordinatorKey::TransactionalId(id) => self.history.metadata.coordinator_of(id),
                }))
            }
            Target::Next(_) | Target::Member { .. } => None,
        }
    }

    /// Crashes or stops a consumer. Unlike a node, it stays down after the faults end, unless the fault has a duration.
    fn strike_member(&mut self, fault: Fault, group: usize, index: usize) {
        let name = format!("{}/{index}", self.plan.workload.groups[group].name);
        let until_us = match fault.for_ms {
            UNTIL_END => u64::MAX,
            for_ms => (self.plan.chaos_ms * 1_000).min(self.now_us + for_ms * 1_000),
        };
        let text = self.plan.fault_text(&fault);
        self.findings.trace("fault", format_args!("{name}: {text}"));
        let client = self.clients.iter().position(|it| it.name == name);
        let client = client.expect("each member has a client");
        self.clients[client].end_process(fault.kind == Kind::Stop, until_us);
        self.observe_client_fault(client, fault.kind.name(), until_us);
        self.close_connections(client);
    }

    /// Tells the operator of queues to reset one of the group at this position in the coordinators' keys.
    fn order_reset(&mut self, key: usize) {
        let key = &self.plan.workload.coordinator_keys()[key];
        self.findings.count(Kind::ResetQueue.name());
        let group = QUEUE_GROUPS.into_iter().find(|it| *it == key.name());
        self.history.queues.ordered_resets.extend(group);
    }

    pub fn not_as_planned(&mut self, fault: Fault, why: &str) {
        let fault = self.plan.fault_text(&fault);
        self.findings.not_as_planned.push(format!("{fault}: {why}"));
    }

    /// Schedules one waiting fault for each cue that this node has just given. The fault follows at once, or about a
    /// disk write or a round trip later.
    pub fn trigger_faults(&mut self, node: usize) {
        while let Some(cue) = self.monitor.cues.pop() {
            let is_cued = |it: &Fault| it.target == Target::Next(cue);
            if let Some(at) = self.awaiting_cue.iter().position(is_cued) {
                let planned = self.awaiting_cue.remove(at);
                let fault = Fault {
                    target: Target::Node(node),
                    ..planned
                };
                let delay_us = [0, 0, 1, 5][fault.value as usize % 4] * (fault.value % 10_000);
                if self.now_us + delay_us >= self.plan.chaos_ms * 1_000 {
                    self.not_as_planned(planned, "its cue came only after the faults had ended");
                }
                self.findings.count(cue.name());
                self.after(delay_us, Event::Fault(fault));
            }
        }
    }

    /// Whether the cluster must survive the loss of this node's directory.
    pub fn can_spare(&self, index: usize) -> bool {
        let id = self.nodes[index].id;
        let mut states = self.monitor.partitions().map(|(_, state)| state);
        let has_other_copies = states.all(|it| it.isr.iter().chain(&it.elr).any(|it| *it != id));
        let has_last_three =
            |voters: u8| self.nodes.len() >= 3 && voters >> (self.nodes.len() - 3) == 7;
        has_other_copies
            && self.is_within_budget(Some(index))
            && self.monitor.voters.all(has_last_three)
            && self.nodes.iter().all(|it| it.id == id || self.has_vote(it))
    }

    /// Whether the node may vote: the cluster has admitted its directory, and the node has stored that.
    pub fn has_vote(&self, node: &Node) -> bool {
        node.has_served && self.monitor.voteless & 1 << node.index == 0
    }

    pub fn strike(&mut self, kind: Kind, index: usize, until_us: u64, mut draw: Choices) {
        if !kind.strikes_copy() {
            self.disturb(until_us);
        }
        let node = &mut self.nodes[index];
        match kind {
            Kind::Crash => self.kill(index, until_us),
            Kind::PowerLoss => self.cut_power(index, until_us, &mut draw),
            Kind::Blackout => {
                for index in 0..self.nodes.len() {
                    self.cut_power(index, draw.between(self.now_us, until_us), &mut draw);
                }
            }
            Kind::RollingRestart => {
                self.rolling = (0..self.nodes.len())
                    .rev()
                    .map(|it| (index + it) % self.nodes.len())
                    .collect()
            }
            Kind::Oracle => self.after(0, Event::Fork(draw.below(u64::MAX))),
            Kind::LoseQuorum => self.after(0, Event::LoseQuorum(draw.below(u64::MAX))),
            Kind::RestoreTopic => self.after(0, Event::RestoreTopic(draw.below(u64::MAX))),
            Kind::RestoreCluster => self.back_up_cluster(until_us),
            Kind::StoreOutage
            | Kind::SlowStore
            | Kind::FlakyStore
            | Kind::LyingStore
            | Kind::PrivateStore => self.inject_store_fault(kind, index, until_us, draw),
            Kind::ClockJump => self.jump_clock(index, draw.pick(&SKEWS_S)),
            Kind::Stop | Kind::HandOver => {
                self.request_stop(index, until_us, kind == Kind::HandOver)
            }
            // The damage budget does not track the damage in a backup.
            Kind::Restore | Kind::JournalDamage if self.plan.has_rot() => {}
            Kind::JournalDamage => self.stop_for_journal_damage(index, until_us, draw),
            Kind::Restore => self.restore(index, until_us),
            Kind::ForeignSegment => self.place_foreign(index, until_us, draw),
            Kind::Reshard => {
                let other = (node.wanted_shards + draw.below(2) as u16) % 3 + 1;
                (node.wanted_shards, node.was_resharded) = (other, true);
                self.kill(index, until_us);
            }
            Kind::Wipe => {
                self.kill(index, until_us);
                self.wipe(index);
            }
            Kind::Pause | Kind::PauseShard => pause(node, kind, until_us, draw),
            Kind::SlowJobs
            | Kind::SlowDisk
            | Kind::StalledDisk
            | Kind::FullDisk
            | Kind::JournalError
            | Kind::FolderError => inject_disk_fault(node, kind, until_us, draw),
            Kind::FileError
            | Kind::Rot
            | Kind::StuckRot
            | Kind::StuckFolder
            | Kind::StuckFull
            | Kind::Ruin => self.damage_disk(kind, index, draw),
            Kind::HoldMetadata if self.plan.brokers == 1 => {
                node.hold_metadata(until_us.min(self.now_us + 1_000_000))
            }
            Kind::FalseHint => self.hint(index, 80),
            Kind::Disconnect | Kind::CutClients | Kind::SlowClients | Kind::HoldRequest => {
                self.inject_client_fault(kind, index, until_us, draw)
            }
            _ => self.inject_link_fault(kind, index as u64, until_us, draw),
        }
    }

    fn stop_for_journal_damage(&mut self, index: usize, until_us: u64, mut draw: Choices) {
        self.nodes[index].has_damage_coming = true;
        if draw.chance(2, 3) {
            self.request_stop(index, until_us, false)
        } else {
            self.kill(index, until_us)
        }
    }

    fn jump_clock(&mut self, index: usize, skew_s: i64) {
        self.nodes[index].set_clock(skew_s, self.options.bug);
        self.note_skews();
    }

    /// Gives a node that is down an empty directory, as an operator would.
    pub fn wipe(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        (node.disk, node.has_served) = (SimDisk::default(), false);
        node.wipes += 1;
        node.is_lost = false;
        node.first_journal = None;
        (node.backup, node.is_restored, node.damaged_journal) = (None, false, None);
        self.damage.damaged_files.retain(|it| it.node != index);
        self.damage.foreign.retain(|it, _| it.0 != index);
        self.monitor.wiped(index, node.directory());
    }

    /// Injects a fault into a group's coordinator in the middle of a drill.
    pub fn strike_coordinator(&mut self, home: PartitionId, kind: Kind) {
        let Some(node) = self.monitor.last_leader(home) else {
            return;
        };
        let mut draw = self.draws.of("blow", 0);
        // A pause outlasts every member's session timeout.
        let until_us = self.now_us
            + if kind == Kind::Pause {
                2_500_000
            } else {
                draw.between(10_000, 1_500_000)
            };
        self.drill_fault_until_us = until_us;
        self.findings.count("drill-blow");
        self.findings
            .trace("fault", format_args!("n{node}: {} in a drill", kind.name()));
        self.observe_node_fault(node, kind.name(), until_us);
        self.strike(kind, node, until_us, draw);
    }

    /// Restores a backup that is detectable, because all other nodes have applied a later start. Otherwise takes one.
    fn restore(&mut self, index: usize, until_us: u64) {
        let starts_of = |node: &Node, at: &Node| {
            let image = at.shards.last()?.image()?;
            Some(image.brokers().get(&node.id)?.incarnation)
        };
        let can_restore = |node: &Node| {
            node.backup.as_ref().is_some_and(|(_, starts)| {
                self.nodes
                    .iter()
                    .all(|it| it.id == node.id || starts_of(node, it) > Some(*starts))
                    && self.can_spare(node.id.0 as usize)
            })
        };
        if let Some(index) = self.nodes.iter().position(can_restore) {
            self.findings
                .trace("fault", format_args!("n{index} is restored"));
            self.kill(index, until_us);
            let node = &mut self.nodes[index];
            (node.is_restored, node.was_restored, node.has_served) = (true, true, false);
            node.is_resharding = false;
            return self.monitor.wiped(index, node.directory());
        }
        // A restored sole voter would elect itself before it hears from any peer.
        let starts = starts_of(&self.nodes[index], &self.nodes[index])
            .filter(|_| self.monitor.voters.of(index).count_ones() > 2);
        self.kill(index, until_us.min(self.now_us + 100_000));
        let node = &mut self.nodes[index];
        if node.backup.is_none() {
            node.backup = starts.map(|it| (node.disk.clone(), it));
        }
    }

    fn cut_power(&mut self, index: usize, until_us: u64, draw: &mut Choices) {
        self.kill(index, until_us);
        self.nodes[index]
            .disk
            .power_loss(&mut Draws::new(draw.below(u64::MAX)));
        kernel::count_fired(&mut self.host(index));
    }

    fn cut_link(&mut self, kind: Kind, node: usize, peer: usize, until_us: u64) {
        self.observe_node_fault(node, &format!("{} to n{peer}", kind.name()), until_us);
        self.links.faults.push(LinkFault {
            kind,
            near: 1 << node,
            far: 1 << peer,
            percent: 100,
            until_us,
        });
    }

    fn inject_link_fault(&mut self, kind: Kind, node: u64, until_us: u64, mut draw: Choices) {
        let brokers = self.plan.brokers;
        let mut near: u8 = 1 << node;
        while kind == Kind::Split && u64::from(near.count_ones()) < brokers / 2 {
            let other = draw.below(brokers);

            near |= 1 << other;
        }
        if matches!(kind, Kind::Cut | Kind::CutOneWay) {
            let peer = (node + draw.between(1, brokers.max(2) - 1)) % brokers;
            return self.cut_link(kind, node as usize, peer as usize, until_us);
        }
        let far = !near;
        let percent = draw.pick(&[3, 15, 50]);
        self.links.faults.push(LinkFault {
            kind,
            near,
            far,
            percent,
            until_us,
        });
    }
}

fn pause(node: &mut Node, kind: Kind, until_us: u64, mut draw: Choices) {
    let one = draw.below(node.threads.len().max(1) as u64) as usize;
    for (shard, thread) in node.threads.iter_mut().enumerate() {
        if kind == Kind::Pause || shard == one {
            thread.paused_until = thread.paused_until.max(until_us);
        }
    }
}
