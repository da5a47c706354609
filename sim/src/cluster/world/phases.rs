//! Liveness checks: the goal of each phase of a run, and its deadline.

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{METADATA, OFFSETS_TOPIC, PartitionState};
use seedlog_core::partition::Replica;

use super::node::Node;
use super::{Event, World};
use crate::cluster::check::balance;
use crate::cluster::check::monitor::min_isr;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::workload::BROKER_SESSION_MS;

const LOOK_EVERY_US: u64 = 50_000;
/// The longest time without a controller after the faults: five of the shortest election timeouts.
const CONTROLLER_WITHIN_US: u64 = 5_000_000;
/// The time until the cluster notices a stalled node, unless the broker session is longer.
const STALL_MS: u64 = 5_000;
/// The time that a broken but running minority gets to unseat the controller.
const FROZEN_FOR_US: u64 = 8_000_000;
/// The deadline for a write to every partition. A converged cluster must have no self-sustaining backlog.
const WRITES_WITHIN_US: u64 = 5_000_000;
/// The number of recent writes over which goodput is measured.
const GOODPUT_OF: usize = 10;
/// The most datagrams per second from one shard to another at rest. Heartbeats account for at most 15.
const CHATTER_MAX: u64 = 25;
const PHASE_WITHIN_US: u64 = 30_000_000;
/// The deadline of the reading phase, which includes group drills and compaction. Those have their own deadlines.
const READING_WITHIN_US: u64 = 60_000_000;
/// What each archived batch adds to that. A fetch gets one chunk, and a seed's chunks are as small as a batch.
const ARCHIVED_BATCH_US: u64 = 20_000;
/// The longest idle time with the power on. A cluster that idles for longer is powered off meanwhile.
const POWERED_FOR_S: u64 = 3_600;
/// The longest retention time that a run waits out at its end.
const AWAITED_RETENTION_MS: u64 = 5_000;
/// The deadline for retention: `AWAITED_RETENTION_MS` and two retention checks, which run every 5 s.
const DELETED_WITHIN_US: u64 = 15_000_000;
const STOP_WITHIN_US: u64 = 10_000_000;
/// The limit on events between two periodic checks. More are a storm of messages that trigger each other.
const EVENTS_MAX: u64 = 100_000;
/// The time for which the metadata of a cluster at rest must not change. It exceeds every timeout of the quorum.
const CALM_US: u64 = 2_000_000;
/// The time without changes after which the balancer is done. It waits up to 3 s for a broker whose disk was full.
const BALANCED_US: u64 = 4_000_000;

impl World {
    pub fn is_over(&self) -> bool {
        self.history.phase == Phase::Over
    }

    pub fn count_event(&mut self) -> Verdict {
        self.events += 1;
        require!(
            self.events < EVENTS_MAX,
            "busy-loop",
            "{EVENTS_MAX} events in {LOOK_EVERY_US} us"
        );
        Ok(())
    }

    pub fn look(&mut self) -> Verdict {
        self.events = 0;
        self.after(LOOK_EVERY_US, Event::Look);
        self.look_at_availability();
        self.check_default_min_isr()?;
        self.look_at_deletions();
        self.note_skews();
        self.stops_end()?;
        self.leaders_agree_with_archives()?;
        self.followers_know_producers()?;
        if self.has_disk_outage()? {
            return Ok(());
        }
        if self.history.phase == Phase::Minority && !self.is_minority_frozen() {
            return self.begin(Phase::Healed);
        }
        if self.history.phase == Phase::Idle {
            return self.stay_idle();
        }
        let phase = self.history.phase;
        let spent_us = self.now_us - self.history.phase_since_us;
        let known_us = spent_us.saturating_sub(if self.is_minority_stalled() {
            self.stall_noticed_us()
        } else {
            0
        });
        let since_fault_us = self.now_us.saturating_sub(self.drill_fault_until_us);
        self.is_controlled(spent_us.min(since_fault_us), known_us.min(since_fault_us))?;
        if phase == Phase::Writing && spent_us > WRITES_WITHIN_US {
            self.takes_writes()?;
        }
        if phase == Phase::Resting && spent_us > DELETED_WITHIN_US && !self.history.is_fork {
            self.inside(self.old_records_are_deleted(AWAITED_RETENTION_MS))?;
        }
        if phase == Phase::Chaos {
            return self.look_at_chaos();
        }
        self.look_at_progress(phase, known_us)
    }

    /// Ends a phase that has reached its goal. The cluster has been able to detect its broken nodes for `known_us`.
    fn look_at_progress(&mut self, phase: Phase, known_us: u64) -> Verdict {
        let (reached, next) = match phase {
            Phase::Minority if self.plan.frozen > 0 && known_us < FROZEN_FOR_US => return Ok(()),
            Phase::Minority
                if self.availability.settled_us.is_some() && self.history.sound_us.is_none() =>
            {
                return Ok(());
            }
            Phase::Minority => (self.takes_writes(), Phase::Healed),
            Phase::Healed if self.plan.idle_s > 0 && self.history.idle_until_us == 0 => {
                (self.has_converged(), Phase::Idle)
            }
            Phase::Chaos | Phase::Healed | Phase::Idle => (self.has_converged(), Phase::Writing),
            // The last writes with acks=0 must be committed before everything is read.
            Phase::Writing
                if self.plan.has_mixed_load()
                    && self
                        .history
                        .has_mixed_load(self.now_us.saturating_sub(300_000)) =>
            {
                return Ok(());
            }
            Phase::Writing => (
                self.takes_writes()
                    .and(self.inside(self.transactions.all_have_ended(&self.monitor)))
                    .and(self.clients_are_done()),
                Phase::Reading,
            ),
            Phase::Reading => (
                self.all_is_read()
                    .and(self.inside(self.queues_are_drained()))
                    .and(self.inside(self.copies_are_level()))
                    .and(self.clients_are_done()),
                Phase::Resting,
            ),
            Phase::Resting if self.plan.expiry_days > 0 => (self.is_at_rest(), Phase::Expiring),
            Phase::Resting => (self.is_at_rest(), Phase::Over),
            Phase::Expiring | Phase::Over => (
                self.has_converged()
                    .and_then(|()| self.inside(self.old_state_has_expired())),
                Phase::Over,
            ),
        };
        self.proceed(reached, next)
    }

    fn look_at_chaos(&mut self) -> Verdict {
        if self.now_us < self.plan.chaos_ms * 1_000 {
            self.roll();
            return self.stays_steady();
        }
        if self.history.is_recovered {
            return self.proceed(self.clients_are_done(), Phase::Healed);
        }
        if self.plan.sustained > 0 && self.awaits_goodput()? {
            return Ok(());
        }
        // A broker whose directory is not admitted has no vote, so it would add to the broken minority.
        let keeps_vote = |it: &Node| self.has_vote(it) && !it.has_damage_coming;
        let can_freeze =
            self.plan.dead > 0 && self.is_whole().is_ok() && self.nodes.iter().all(keeps_vote);
        self.begin(if can_freeze {
            Phase::Minority
        } else {
            Phase::Healed
        })
    }

    fn is_at_rest(&mut self) -> Verdict {
        self.is_calm_for(CALM_US)?;
        self.has_converged()?;
        if self.options.clients_only {
            return Ok(());
        }
        if self.plan.has_members() {
            self.groups.check_empty()?;
        }
        if !self.history.is_fork {
            self.old_records_are_deleted(AWAITED_RETENTION_MS)?;
            self.table_is_compacted()?;
            self.backlogs_are_drained(AWAITED_RETENTION_MS)?;
            self.has_no_orphans()?;
        }
        self.leaks_nothing()
    }

    /// Returns the longest time until a stalled controller resigns. `CONTROLLER_WITHIN_US` starts after that.
    fn stall_noticed_us(&self) -> u64 {
        let shards = self.nodes.iter().flat_map(|it| &it.shards);
        let configs = shards
            .filter_map(|it| it.image())
            .flat_map(|it| it.cluster_configs());
        let sessions = configs
            .filter(|it| it.key == BROKER_SESSION_MS)
            .filter_map(|it| it.value.parse().ok());
        sessions.fold(STALL_MS, u64::max) * 1_000 + 2_000_000
    }

    /// Begins the next phase if the current one has `reached` its goal. Fails if the goal is overdue.
    fn proceed(&mut self, reached: Verdict, next: Phase) -> Verdict {
        let phase = self.history.phase;
        let within_us = match phase {
            Phase::Reading => READING_WITHIN_US + self.tiers.batches() * ARCHIVED_BATCH_US,
            _ => PHASE_WITHIN_US,
        };
        match reached {
            Ok(()) => self.begin(next),
            Err((rule, text)) if self.now_us > self.history.phase_since_us + within_us => {
                Err((rule, format!("{}: {text}", phase.words())))
            }
            Err(_) => Ok(()),
        }
    }

    /// Checks that a cluster without faults keeps its controller and its leaders, however long it idles.
    fn stay_idle(&mut self) -> Verdict {
        if self.now_us >= self.history.idle_until_us {
            if self.plan.idle_s <= POWERED_FOR_S {
                // The markers of timed-out transactions come late.
                let awaited_ms = (self.plan.idle_s * 1_000).saturating_sub(20_000);
                self.inside(self.old_records_are_deleted(awaited_ms))?;
                // No request has come that could make up for a lost timer.
                self.inside(self.transactions.all_have_ended(&self.monitor))?;
            }
            self.controlled_us = self.now_us;
            return self.begin(Phase::Healed);
        }
        let since_us = self.history.phase_since_us + CALM_US;
        for (id, partition) in &self.history.metadata.partitions {
            require!(
                partition.elected_us <= since_us,
                "unseated",
                "{id:?} has an election in an idle cluster"
            );
        }
        Ok(())
    }

    /// Checks that a controller is elected in time. The phase is `spent_us` old, and broken nodes have been detectable
    /// for `known_us`.
    fn is_controlled(&mut self, spent_us: u64, known_us: u64) -> Verdict {
        let phase = self.history.phase;
        if phase == Phase::Chaos || self.has_controller() {
            self.controlled_us = self.now_us;
            return Ok(());
        }
        let without_us = spent_us.min(self.now_us - self.controlled_us);
        // A decommissioning continues after the faults, and a controller resigns once it is no longer a voter.
        let last = self.monitor.last_leader(METADATA);
        let has_left = last.is_some_and(|it| self.monitor.voters.newest() & 1 << it == 0);
        let waited_us = if has_left {
            without_us
        } else {
            known_us.max(without_us)
        };
        require!(
            waited_us <= CONTROLLER_WITHIN_US,
            "no-controller",
            "for {} ms {}",
            spent_us / 1_000,
            phase.words()
        );
        Ok(())
    }

    /// Checks that mild faults, such as slow disks, unseat no controller and fence no broker. That would add more work.
    fn stays_steady(&mut self) -> Verdict {
        if !self.plan.is_mild() {
            return Ok(());
        }
        let image = self.monitor.newest();
        let is_up = |it: &Node| it.serves() && image.unfenced(it.id).is_some();
        let is_whole = self.has_controller() && self.nodes.iter().all(is_up);
        let epoch = image.controller().map(|it| it.epoch).filter(|_| is_whole);
        if let Some(before) = std::mem::replace(&mut self.steady_epoch, epoch) {
            self.findings.count("steady-look");
            require!(
                epoch == Some(before),
                "unseated",
                "a broker or the controller of epoch {before} is gone"
            );
        }
        Ok(())
    }

    /// Whether the run must still wait, under load after the faults, for replicas to catch up and writes to succeed.
    fn awaits_goodput(&mut self) -> Result<bool, Violation> {
        self.nodes.iter_mut().for_each(|node| node.disk.heal());
        let name = self.plan.workload.first_topic();
        let plain = self.monitor.newest().named(name);
        let is_in_sync = plain
            .is_some_and(|(_, it)| it.states().all(|(_, it)| it.isr.len() == it.replicas.len()));
        let last = self.history.goodput.iter().rev().take(GOODPUT_OF);
        let good = last.filter(|it| **it).count();
        if is_in_sync && good * 10 >= GOODPUT_OF * 9 {
            self.findings.count("goodput-back");
            return Ok(false);
        }
        require!(
            self.now_us < self.damage.relieved_us.max(self.plan.chaos_ms * 1_000) + PHASE_WITHIN_US,
            "no-goodput",
            "{good} of {GOODPUT_OF} writes succeed, or a replica is out of sync"
        );
        Ok(true)
    }

    fn begin(&mut self, phase: Phase) -> Verdict {
        if self.history.phase == Phase::Resting {
            self.check_at_rest()?;
        }
        self.findings.trace("phase", format_args!("{phase:?}"));
        self.observe_phase(phase);
        self.datagrams = 0;
        self.history.begin(phase, self.now_us);
        self.nodes.iter_mut().for_each(|node| node.disk.heal());
        self.release_all();
        self.heal_store();
        // The network has recovered, so TCP now ends the connections that were cut.
        self.break_connections(|it| it.is_cut || phase == Phase::Resting);
        match phase {
            Phase::Minority | Phase::Healed => {
                if phase == Phase::Minority {
                    self.freeze()
                } else {
                    self.thaw()
                }
                self.availability.faults_until_us = 0;
                self.disturb(self.now_us);
            }
            Phase::Idle => {
                self.findings.count("idle");
                self.history.idle_until_us = self.now_us + self.plan.idle_s * 1_000_000;
                if self.plan.idle_s > POWERED_FOR_S {
                    self.power_down(self.history.idle_until_us);
                }
            }
            Phase::Expiring => {
                self.findings.count("days-passed");
                let until_us = self.now_us + self.plan.expiry_days * 86_400_000_000;
                self.history.idle_until_us = until_us;
                self.history.phase_since_us = until_us;
                self.note_journal_starts();
                self.power_down(until_us);
            }
            Phase::Chaos | Phase::Writing | Phase::Reading | Phase::Resting | Phase::Over => {}
        }
        Ok(())
    }

    fn check_at_rest(&mut self) -> Verdict {
        let spent_us = self.now_us - self.history.phase_since_us;
        let shards = u64::from(self.nodes.iter().map(|it| it.wanted_shards).sum::<u16>());
        let most = (shards.pow(2) + self.plan.brokers.pow(2)) * CHATTER_MAX * spent_us / 1_000_000;
        require!(
            self.datagrams <= most,
            "chatter",
            "{} datagrams in {spent_us} us of rest",
            self.datagrams
        );
        if self.history.is_recovered {
            return Ok(());
        }
        self.history.keeps_last_values()?;
        self.history.has_unacknowledged()?;
        self.history.is_copied_once(&self.plan.workload)?;
        self.inside(self.audit())?;
        let verdict = self.check_queue_after_unclean_election();
        self.inside(verdict)?;
        self.inside(self.security.check_denials_held(&self.monitor))?;
        self.check_only_copy()
    }

    /// Checks that each clean stop ends in time. A stop may wait for the node's own disk and threads, but for no peer.
    fn stops_end(&self) -> Verdict {
        for node in &self.nodes {
            let Some(requested_us) = node.stopping_since else {
                continue;
            };
            let pauses = node.threads.iter().map(|it| it.paused_until);
            let faults = pauses.chain([
                node.slow.0,
                node.stalled_until,
                node.full_until,
                node.blocked_us,
            ]);
            let due_us = faults.fold(requested_us, u64::max) + STOP_WITHIN_US;
            require!(
                self.now_us < due_us,
                "clean-stop",
                "{:?} was asked to stop at {} ms",
                node.id,
                requested_us / 1_000
            );
        }
        Ok(())
    }

    pub fn replica(&self, node: NodeId, id: PartitionId) -> Option<&Replica> {
        self.nodes[node.0 as usize]
            .replicas()
            .find(|it| it.log().id() == id)
    }

    pub fn has_controller(&self) -> bool {
        let last = self.monitor.last_leader(METADATA);
        let replica = last.and_then(|node| self.replica(self.nodes[node].id, METADATA));
        replica.is_some_and(|it| it.leader_epoch() >= 0)
    }

    fn of_clients(&self) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
        let image = self.monitor.newest();
        let is_shared = move |name: &str, index| {
            self.plan.is_used(name, index)
                && ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name)
                && !self.plan.is_private(name)
                && !self.plan.is_of_tenants(name)
        };
        let all = self.monitor.partitions();
        all.filter(move |(id, _)| {
            image
                .topic_of(*id)
                .is_some_and(|it| is_shared(it.name(), id.index))
        })
    }

    /// Checks that every partition has acknowledged a write in this phase, unless it needs a broken node for that.
    fn takes_writes(&self) -> Verdict {
        let lives = |node: &&NodeId| self.history.frozen & 1 << node.0 == 0;
        for (id, state) in self.of_clients() {
            let has_copies =
                state.replicas.iter().filter(lives).count() >= min_isr(self.monitor.newest(), id);
            // At least min ISR replicas always stay eligible, unless their directories are lost (KIP-966).
            let dead = state.replicas.iter().filter(|it| !lives(it)).count() as u64;
            let can_lead = (dead < self.plan.least_copies && !self.plan.loses_directories())
                || state.isr.iter().chain(&state.elr).any(|it| lives(&it));
            let is_due = has_copies && can_lead;
            require!(
                !is_due || self.history.done.contains(&id),
                "no-writes",
                "{id:?} has {}",
                state.words()
            );
        }
        Ok(())
    }

    fn all_is_read(&self) -> Verdict {
        for (id, state) in self.of_clients() {
            require!(
                self.history.done.contains(&id),
                "no-reads",
                "{id:?} has {}",
                state.words()
            );
        }
        Ok(())
    }

    fn clients_are_done(&self) -> Verdict {
        let phase = self.history.phase;
        let busy = self.clients.iter().find(|it| !it.is_done(phase));
        let busy = busy.map(|it| &it.name);
        require!(busy.is_none(), "not-served", "{} is not done", busy.words());
        Ok(())
    }

    fn is_calm_for(&self, span_us: u64) -> Verdict {
        let since_us = self.monitor.changed_us.max(self.history.phase_since_us);
        require!(
            self.now_us >= since_us + span_us,
            "no-rest",
            "the metadata keeps changing"
        );
        Ok(())
    }

    fn has_converged(&self) -> Verdict {
        require!(self.has_controller(), "no-controller", "there is none");
        for node in &self.nodes {
            require!(node.serves(), "not-ready", "{:?} does not serve", node.id);
        }
        self.is_whole()?;
        self.is_balanced()?;
        let sets = &self.monitor.voters;
        require!(
            sets.all(|it| it == sets.newest()),
            "not-level",
            "the nodes disagree about the voters"
        );
        let voters: Vec<NodeId> = self.nodes.iter().map(|it| it.id).collect();
        self.check_converged(METADATA, &voters)?;
        for (id, state) in self.monitor.partitions() {
            let is_full = state.isr.len() == state.replicas.len()
                && state.leader.0 >= 0
                && state.target.is_empty();
            require!(is_full, "isr-not-full", "{id:?} has {}", state.words());
            self.check_converged(id, &state.replicas)?;
        }
        let newest = self.monitor.newest();
        if self.plan.mover == 0 {
            balance::check_grown(newest)?;
        }
        for shard in self.nodes.iter().flat_map(|it| &it.shards) {
            let node = shard.config().node;
            let offset = shard.image().map(|it| it.offset());
            require!(
                offset == Some(newest.offset()),
                "not-level",
                "{node:?} has the metadata up to offset {}",
                offset.words()
            );
            for id in shard.replicas().map(|it| it.log().id()) {
                let belongs = newest
                    .partition(id)
                    .is_some_and(|it| it.replicas.contains(&node));
                require!(belongs, "no-rest", "{node:?} keeps {id:?}");
            }
            require!(
                shard.unrest().is_none(),
                "no-rest",
                "{node:?}: {}",
                shard.unrest().words()
            );
        }
        require!(
            self.history.sound_us.is_some(),
            "no-rest",
            "the cluster does not stay settled"
        );
        Ok(())
    }

    /// Checks that the controller has nothing left to rebalance.
    fn is_balanced(&self) -> Verdict {
        if self.plan.balancer > 0 {
            self.is_calm_for(BALANCED_US)?;
        }
        balance::is_reached(self.monitor.newest())
    }

    /// Checks that each replica's high watermark, synced end and log end all equal the committed end.
    fn check_converged(&self, id: PartitionId, nodes: &[NodeId]) -> Verdict {
        let commits = self.monitor.commits.get(&id);
        // After a recovery, a stale survivor may have opened its log of a partition that had moved away. That log is void.
        let mut removed = commits.into_iter().flat_map(|it| &it.wiped);
        let state = self.monitor.newest().partition(id);
        let has_void_log = state.is_some_and(|it| it.loss.is_some())
            && removed.any(|(node, _)| !nodes.contains(&NodeId(*node as i32)));
        let end = if has_void_log || self.monitor.lossy.contains(&id) {
            self.replica(nodes[0], id)
                .map_or(0, Replica::high_watermark)
        } else {
            commits.map_or(0, |it| it.end)
        };
        for node in nodes {
            let ends = self
                .replica(*node, id)
                .map(|it| [it.high_watermark(), it.log().durable_end(), it.log().end()]);
            require!(
                ends == Some([end; 3]),
                "not-level",
                "{id:?} ends at {end}, and {node:?} has committed, synced and appended up to {}",
                ends.map(Vec::from).words()
            );
        }
        Ok(())
    }
}
