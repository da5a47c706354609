//! Starts, stops and kills the incarnations of a broker.

use seedlog_core::config::Config;
use seedlog_core::contract::{Halt, HaltCause, Input};
use seedlog_core::ids::ShardId;

use super::node::ShardAddress;
use super::{Event, World};
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Cue;
use crate::disk::concerns;
use crate::draws::Draws;
use crate::kernel::{self, Host};

impl World {
    pub fn start(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.is_up() || node.down_until > self.now_us {
            return;
        }
        self.damage_journal(index);
        self.choose_store(index);
        let node = &mut self.nodes[index];
        node.has_stopped_cleanly = false;
        // Each start takes a fresh copy: unless it reshards, a start raises the start counter that reveals a restore.
        let needs_copy = !std::mem::take(&mut node.is_resharding) && node.is_restored;
        if let Some((copy, _)) = node.backup.as_ref().filter(|_| needs_copy) {
            node.machine.disk = copy.clone();
            node.disk.heal();
            self.monitor.wiped(index, node.directory());
        }
        let first = node.config(&self.plan, self.options.bug, node.wanted_shards, &node.disk);
        let text = format_args!("n{index} starts with {} shards", first.shards);
        self.findings.trace("life", text);
        self.observe_start(index);
        let configs = (0..=first.running).map(ShardId).map(|shard| Config {
            shard,
            ..first.clone()
        });
        let seed = self.plan.seed;
        kernel::start(&mut self.host(index), seed, configs.collect());
        self.damage.inherit_damage(self.nodes[index].place(0));
        self.monitor.cues.push(Cue::Starts);
        self.trigger_faults(index);
    }

    /// Keeps this node from starting before `until_us`, and schedules a start for that time.
    pub fn keep_down(&mut self, index: usize, until_us: u64) {
        let node = &mut self.nodes[index];
        node.down_until = node.down_until.max(until_us);
        self.queue.push(node.down_until, Event::Start(index));
    }

    /// Kills the node's process. Each disk operation in flight gets a random outcome.
    pub fn kill(&mut self, index: usize, until_us: u64) {
        self.keep_down(index, until_us);
        if !self.nodes[index].is_up() {
            return;
        }
        self.findings
            .trace("life", format_args!("n{index} is gone"));
        self.observe_death(index);
        let mut draws = Draws::new(self.draws.of("death", index as u64).below(u64::MAX));
        kernel::kill(&mut self.host(index), &mut draws);
        let node = &mut self.nodes[index];
        node.last_done.clear();
        node.is_handing_over = false;
        self.disturb(self.now_us);

        self.break_connections(|it| it.node == index);
        self.hint(index, self.plan.hints_percent);
    }

    /// Notifies each other running node, with a chance of `percent`, that this broker is gone.
    pub fn hint(&mut self, index: usize, percent: u64) {
        let lost = self.nodes[index].id;
        let mut draw = self.draws.of("hint", index as u64);
        for node in self.nodes.iter().filter(|it| it.id != lost && it.is_up()) {
            let at_us = self.now_us + draw.pick(&[1_000, 20_000, 200_000]) + draw.below(5_000);
            if draw.chance(percent, 100) {
                let life = node.life;
                let shard = node.shards.len() - 1;
                let input = Input::PeerLost(lost);
                let event = kernel::Event::Input { life, shard, input };
                self.queue.push(at_us, Event::Kernel(node.index, event));
            }
        }
    }

    pub fn request_stop(&mut self, index: usize, until_us: u64, hands_over: bool) {
        self.keep_down(index, until_us);
        self.disturb(self.now_us);
        let node = &mut self.nodes[index];
        if node.is_up() && node.stopping_since.is_none() {
            node.is_handing_over = node.serves();
            node.stopping_since = Some(self.now_us);
            let quorum = node.shards.len() - 1;
            if hands_over {
                self.host(index).deliver(quorum, Input::HandOver)
            } else {
                self.shut_down(index)
            }
        }
    }

    /// Lets a node that has handed over serve for the plan's time.
    pub fn linger(&mut self, index: usize) {
        let life = self.nodes[index].life;
        match self.plan.linger_ms {
            0 => self.shut_down(index),
            ms => self.after(ms * 1_000, Event::ShutDown { node: index, life }),
        }
    }

    pub fn shut_down(&mut self, index: usize) {
        self.nodes[index].is_handing_over = false;
        for shard in 0..self.nodes[index].shards.len() {
            self.host(index).deliver(shard, Input::Shutdown);
        }
    }

    /// Stops the next node of a rolling restart, once all nodes are serving.
    pub fn roll(&mut self) {
        if self.nodes.iter().all(|it| it.serves())
            && let Some(next) = self.rolling.pop()
        {
            self.request_stop(next, self.now_us, true);
        }
    }

    /// Whether a disk operation of this shard has failed on the file that the halt's `reason` names.
    fn has_failed_on(&self, place: ShardAddress, reason: &str) -> bool {
        let file = reason.split(": ").next().unwrap_or_default();
        let failed = &self.nodes[place.node].threads[place.shard].failed;
        // The failure of a topic's file never justifies a halt.
        let is_needed = !file.starts_with("topics");
        is_needed && failed.iter().any(|it| concerns(it, file))
    }

    pub fn halted(&mut self, place: ShardAddress, halt: &Halt) -> Verdict {
        let text = format_args!("n{}.{} halts: {halt:?}", place.node, place.shard);
        self.findings.trace("life", text);
        if *halt == Halt::Clean {
            self.check_all_answered(place)?;
        }
        let has_failed = matches!(halt, Halt::Fatal(reason) if self.has_failed_on(place, reason));
        if let Halt::Fatal(reason) = halt {
            self.observe_halt(place.node, reason);
        }
        let node = &mut self.nodes[place.node];
        let cause = node.shards[place.shard].halt_cause();
        let is_removed = cause == Some(&HaltCause::Decommissioned(node.id))
            || matches!(cause, Some(HaltCause::LostInRecovery(_)));
        let refusal = match cause {
            Some(HaltCause::ShardCountFixed(stored)) => Some(*stored),
            _ => None,
        };
        // The operator restarts the node with the shard count that the refusal names.
        node.wanted_shards = refusal.unwrap_or(node.wanted_shards);
        let has_uncommitted = node
            .topic_replicas()
            .any(|it| it.high_watermark() < it.log().end());
        node.threads[place.shard].has_halted = true;
        let (has_cause, counter, down_us) = match halt {
            Halt::Clean => (node.stopping_since.is_some(), "stopped-cleanly", 10_000),
            Halt::Again => (node.was_resharded, "resharded", 100),
            Halt::Fatal(_) if refusal.is_some() => (has_uncommitted, "shards-refused", 10_000),
            Halt::Fatal(_) if is_removed => (
                node.is_lost || self.history.decommissioned.contains(&node.id),
                "decommissioned",
                200_000,
            ),
            Halt::Fatal(reason) if reason.ends_with("was unregistered") => (
                self.history.unregistered.contains(&node.id),
                "halted-unregistered",
                200_000,
            ),
            Halt::Fatal(reason) if node.damaged_journal.is_some() && !has_failed => {
                return self.refused_journal(place.node, reason);
            }
            Halt::Fatal(_) => (has_failed, "halted", 200_000),
        };
        let reason = match halt {
            Halt::Fatal(reason) => reason,
            _ => "it ends unasked",
        };
        require!(has_cause, "halt", "{} halts: {}", place.words(), reason);
        if matches!(halt, Halt::Fatal(_)) || node.threads.iter().all(|it| it.has_halted) {
            node.has_stopped_cleanly = *halt == Halt::Clean;
            self.findings.count(counter);
            if *halt == Halt::Clean {
                self.after(0, Event::Restart(place.node));
            }
            self.kill(place.node, self.now_us + down_us);
        }
        if is_removed {
            // The operator reuses the node id with an empty directory, so a new broker joins.
            self.wipe(place.node);
        }
        Ok(())
    }
}
