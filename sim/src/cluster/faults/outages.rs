//! Faults that outlast the chaos phase, and the fault `power-cut-oracle`.

use seedlog_core::metadata::METADATA;

use crate::choices::Choices;
use crate::cluster::check::voters::is_majority;
use crate::cluster::report::findings::{Verdict, readable};
use crate::cluster::scenario::plan::{Kind, Plan};
use crate::cluster::world::links::LinkFault;
use crate::cluster::world::{Event, World};
use crate::kernel;
use crate::kernel::trace::{self, Actor};

/// The faults that can keep a minority broken, indexed by [`Plan::frozen`].
const FROZEN: [Kind; 8] = [
    Kind::Crash,
    Kind::Isolate,
    Kind::Deafen,
    Kind::Mute,
    Kind::Cut,
    Kind::CutBulk,
    Kind::StalledDisk,
    Kind::PauseShard,
];
/// A time that no run reaches.
const NEVER_US: u64 = 1 << 50;

impl World {
    /// Breaks a minority of the nodes until `thaw`. The minority often includes the controller.
    pub fn freeze(&mut self) {
        self.findings.count("minority-dead");
        let count = self.nodes.len();
        let mut draw = self.draws.of("dead", 0);
        let any = draw.below(1 << 16) as usize;
        let first = self
            .monitor
            .last_leader(METADATA)
            .filter(|_| draw.chance(1, 3))
            .unwrap_or(any);
        let dead = (self.plan.dead as usize).min((count - 1) / 2);
        let kind = FROZEN[self.plan.frozen as usize];
        for node in (first..first + dead).map(|it| it % count) {
            self.history.frozen |= 1 << node;
            self.findings
                .trace("fault", format_args!("n{node}: {} for good", kind.name()));
            self.observe_node_fault(node, kind.name(), NEVER_US);
            if kind == Kind::Cut {
                let near = 1 << node;
                let bridge = 1 << ((node + dead) % count);
                self.links.faults.push(LinkFault {
                    kind,
                    near,
                    far: !(near | bridge),
                    percent: 100,
                    until_us: NEVER_US,
                });
            } else {
                let draw = self.draws.of("frozen", 0);
                self.strike(kind, node, NEVER_US, draw);
            }
        }
    }

    /// Whether the broken nodes are still a minority of the voters. If a controller among them reaches a majority over
    /// its one remaining link, the nodes that it cannot reach count as the broken ones instead.
    pub fn is_minority_frozen(&mut self) -> bool {
        let controller = self.monitor.last_leader(METADATA).unwrap_or(0);
        let bridges = self
            .links
            .faults
            .iter()
            .filter(|it| it.kind == Kind::Cut && it.until_us == NEVER_US);
        let own = bridges.clone().find(|it| {
            it.near == 1 << controller && is_majority(!it.far, self.monitor.voters.of(controller))
        });
        let bridged = bridges.map(|it| it.near).reduce(|all, it| all | it);
        if let Some(frozen) = own.map(|it| it.far).or(bridged) {
            self.history.frozen = frozen;
        }
        self.monitor
            .voters
            .all(|it| is_majority(!self.history.frozen, it))
    }

    pub fn is_minority_stalled(&self) -> bool {
        let kind = FROZEN[self.plan.frozen as usize];
        self.history.frozen != 0 && matches!(kind, Kind::StalledDisk | Kind::PauseShard)
    }

    /// Ends every fault that still lasts.
    pub fn thaw(&mut self) {
        self.history.frozen = 0;
        self.links.faults.clear();

        let is_disk_op = |it: &Event| matches!(it, Event::Kernel(_, kernel::Event::Disk { .. }));
        for op in self.queue.take(|_, it| is_disk_op(it)) {
            self.after(0, op);
        }
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            let machine = &mut node.machine;
            machine.last_done.clear();
            let pauses = machine.threads.iter_mut().map(|it| &mut it.paused_until);
            for until in pauses.chain([
                &mut node.down_until,
                &mut node.full_until,
                &mut node.slow_jobs_until,
                &mut node.cut_clients.1,
                &mut node.slow_clients_until,
                &mut node.holds_requests_until,
                &mut machine.slow.0,
                &mut machine.slow_end,
                &mut machine.stalled_until,
            ]) {
                *until = self.now_us.min(*until);
            }
            let life = machine.life;
            for shard in 0..machine.shards.len() {
                self.after(0, Event::Kernel(index, kernel::Event::Turn { life, shard }));
            }
            self.after(0, Event::Start(index));
        }
    }

    /// Cuts the power of all nodes until `until_us`. Idle brokers would take too long to simulate.
    pub fn power_down(&mut self, until_us: u64) {
        self.observe_blackout(until_us);
        let draw = Choices::new(self.plan.seed, "idle", 0);
        self.strike(Kind::Blackout, 0, self.now_us, draw);
        let ends = self.monitor.commits.iter().map(|(id, it)| (*id, it.end));
        // After a clock jump, ten hours can look like a day.
        if until_us > self.now_us + 10 * 3_600_000_000 {
            self.promises.ends_before_expiry = ends.collect();
        }
        for look in self.queue.take(|_, it| matches!(it, Event::Look)) {
            self.queue.push(until_us, look);
        }
        for node in 0..self.nodes.len() {
            self.keep_down(node, until_us);
            // A day's drift on top of a jump would make a broker refuse clients' timestamps.
            self.nodes[node].correct_drift(until_us - self.now_us);
        }
    }

    /// Returns the plan for a copy of the world, which has no further faults and only has to recover.
    pub fn plan_of_fork(&self) -> Plan {
        Plan {
            chaos_ms: self.now_us / 1_000,
            dead: 0,
            idle_s: 0,
            expiry_days: 0,
            sustained: 0,
            ..Plan::clone(&self.plan)
        }
    }

    /// Runs a copy of the world in which all nodes lose power now, datagrams in flight are lost, and the faults end.
    pub fn fork(&mut self, value: u64) -> Verdict {
        let mut fork = World {
            plan: self.plan_of_fork().into(),
            ..self.clone()
        };
        fork.queue.take(|_, it| {
            matches!(
                it,
                Event::Datagram(_)
                    | Event::Fork(_)
                    | Event::LoseQuorum(_)
                    | Event::RestoreCluster(_)
                    | Event::RestoreTopic(_)
            )
        });
        fork.nodes.iter_mut().for_each(|it| it.has_tasks = false);
        fork.history.is_fork = true;
        fork.observe_blackout(self.now_us);
        let draw = Choices::new(value, "fork", 0);
        fork.strike(Kind::Blackout, 0, self.now_us, draw);
        let verdict = fork.run();
        self.end_fork(fork, verdict, "a power cut")
    }

    /// Adds the copy's hash to the trace. If the copy has failed, its findings replace those of this world.
    pub fn end_fork(&mut self, mut fork: World, verdict: Verdict, what: &str) -> Verdict {
        self.trace.event(
            Actor::World,
            trace::Kind::End,
            fork.trace.hash(),
            String::new,
        );
        verdict.map_err(|(rule, text)| {
            fork.findings.dump = readable(&fork.dump());
            self.findings = fork.findings;
            self.timeline = fork.timeline.or(self.timeline.take());
            self.history.contradicted = fork.history.contradicted;
            self.monitor.contradicted = fork.monitor.contradicted;
            let seconds = self.now_us as f64 / 1e6;
            (rule, format!("after {what} at {seconds:.6} s: {text}"))
        })
    }
}
