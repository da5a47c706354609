//! Runs of a single broker, whose disk holds the only copy of each record. `kernel/` runs the broker. This module has the
//! faults that no peer could repair, and the checks that only such a broker can pass.
//!
//! A world is a value: a copy goes on as the original does, and shares the disk pages that neither changes.
//!
//! - `node.rs`, `cluster.rs`, `event.rs`: what there is; `view.rs`: what one event can reach
//! - `host.rs`, `dispatch.rs`, `broker.rs`, `clock.rs`: a node at work; `clients.rs`, `scripts.rs`, `links.rs`: its clients
//! - `faults.rs`, `strays.rs`, `endings.rs`: what goes wrong; `troubles.rs`: what that excuses
//! - `stopping.rs`: checks while it runs
//! - `fork.rs`, `audit.rs`, `derived.rs`, `restore.rs`, `rest.rs`, `idle.rs`: checks on copies of the disk, and at the end

mod audit;
mod broker;
mod clients;
mod clock;
mod cluster;
mod derived;
mod dispatch;
mod ending;
mod endings;
mod event;
mod faults;
mod fold;
mod fork;
mod host;
mod idle;
mod links;
mod marks;
mod node;
mod paths;
mod rest;
mod restore;
mod rotten_start;
mod scripts;
mod stopping;
mod strays;
mod traced;
mod troubles;
mod unlisted;
mod view;

use seedlog_core::config::Knobs;

use super::check::watch::Watch;
use super::plan::Plan;
use super::report::Report;
use super::trace::stray::Stray;
use crate::kernel::{self, queue::Queue};
use cluster::Cluster;
use event::Event;
use node::Node;
use view::{Settings, View};

pub use crate::kernel::Step;

/// The whole simulated world.
#[derive(Clone)]
pub struct World {
    settings: Settings,
    now_us: u64,
    /// Events, each with the place of its node.
    queue: Queue<(usize, Event)>,
    nodes: Vec<Node>,
    clusters: Vec<Cluster>,
}

impl World {
    /// A world before its first event. Each plan is a cluster of one node; they do not speak to each other.
    pub fn new(plans: impl IntoIterator<Item = Plan>, knobs: Knobs) -> World {
        let settings = Settings {
            knobs,
            watch: Watch::All,
            first_only: false,
            stray: None,
        };
        let mut world = World {
            settings,
            now_us: 0,
            queue: Queue::default(),
            nodes: Vec::new(),
            clusters: Vec::new(),
        };
        for plan in plans {
            let node = world.nodes.len();
            world
                .nodes
                .push(Node::new(&plan, node, world.clusters.len()));
            world.clusters.push(Cluster::new(plan));
            world.view(node).begin();
        }
        world
    }

    /// Who may judge the run.
    pub fn watch(&mut self, watch: Watch) {
        self.settings.watch = watch;
    }

    /// Keep every event of the trace.
    pub fn keep_trace(&mut self) {
        self.clusters.iter_mut().for_each(|it| it.trace.keep());
    }

    /// The run is over once a rule is broken.
    pub fn stop_at_first(&mut self) {
        self.settings.first_only = true;
    }

    /// Stray from the plan.
    pub fn stray(&mut self, stray: Stray) {
        self.settings.stray = Some(stray);
    }

    fn view(&mut self, node: usize) -> View<'_> {
        let node = &mut self.nodes[node];
        let cluster = &mut self.clusters[node.cluster];
        View::new(&self.settings, &mut self.queue, node, cluster)
    }

    /// Step one event. A panic is a broken invariant, and the end of its cluster's run.
    pub fn step(&mut self) -> Step {
        let (mut goes_on, mut owed) = (false, false);
        for node in 0..self.nodes.len() {
            goes_on |= self.view(node).goes_on();
            owed |= kernel::waits_for_tasks(&self.nodes[node], self.now_us, self.queue.next_us());
        }
        if !goes_on {
            return Step::Over;
        }
        if owed {
            return Step::Idle;
        }
        let Some((time_us, (node, event))) = self.queue.pop() else {
            return Step::Over;
        };
        let passed = time_us - std::mem::replace(&mut self.now_us, time_us);
        let cluster = &mut self.clusters[self.nodes[node].cluster];
        if !cluster.progress.over {
            cluster.now_us = time_us;
            self.view(node).guarded(|view| view.take(event));
        }
        Step::Passed(passed)
    }

    /// The last checks of this node's cluster, and what its run came to.
    pub fn finish(&mut self, node: usize) -> Report {
        self.view(node).finish()
    }

    /// The shards of this node's cluster take their turns as tasks of the runtime.
    pub fn leave_turns_to_tasks(&mut self, node: usize) {
        self.view(node).report.tasks = true;
        self.nodes[node].has_tasks = true;
    }

    /// For tasks: the life of a node's broker and how many shards it runs, if it lives.
    pub fn life(&self, node: usize) -> Option<(u64, usize)> {
        let node = &self.nodes[node];
        node.is_up().then_some((node.life, node.shards.len()))
    }

    /// For tasks: the shards of a node that have yet to take a turn.
    pub fn owed(&self, node: usize) -> impl Iterator<Item = usize> + '_ {
        self.nodes[node].owed.iter().copied()
    }

    /// For tasks: a shard takes its turn, if it owes one in this life.
    pub fn task_turn(&mut self, node: usize, life: u64, shard: usize) {
        let mut view = self.view(node);
        if life == view.node.life && view.node.owed.remove(&shard) && !view.progress.aborted {
            view.guarded(|view| kernel::turn(view, shard));
        }
    }

    /// For tasks: the runtime has broken a rule at this node.
    pub fn violate(&mut self, node: usize, rule: &'static str, text: String) {
        self.view(node).history.violate(rule, text);
    }
}
