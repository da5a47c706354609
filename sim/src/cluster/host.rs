//! What the kernel needs from a cluster.

use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{CloseReason, Effects, Halt, Note};
use seedlog_core::disk::{DiskRequest, DiskResult};
use seedlog_core::ids::ConnId;
use seedlog_core::time::Now;

use super::findings::{Verdict, Violation};
use super::node::Place;
use super::world::{Event, World};
use crate::check::history::History;
use crate::kernel::{self, Host, Machine, Parts};

/// A cluster as one of its nodes sees it.
pub struct NodeHost<'a> {
    world: &'a mut World,
    node: usize,
}

impl World {
    pub fn host(&mut self, node: usize) -> NodeHost<'_> {
        NodeHost { world: self, node }
    }
}

impl NodeHost<'_> {
    /// Runs a check of this shard. The step ends with the first rule that is broken.
    fn judge(&mut self, shard: usize, check: impl FnOnce(&mut World, Place) -> Verdict) {
        if self.world.broken.is_none() {
            let place = self.world.nodes[self.node].place(shard);
            let verdict = check(self.world, place);
            self.world.broken = self.world.broken.take().or(verdict.err());
        }
    }
}

impl Host for NodeHost<'_> {
    fn machine(&self) -> &Machine {
        &self.world.nodes[self.node]
    }

    fn parts(&mut self) -> Parts<'_> {
        let World {
            nodes,
            draws,
            trace,
            ..
        } = self.world;
        Parts {
            machine: &mut nodes[self.node],
            draws,
            trace,
        }
    }

    fn now_us(&self) -> u64 {
        self.world.now_us
    }

    fn now(&self) -> Now {
        self.world.nodes[self.node].now(self.world.now_us)
    }

    fn schedule(&mut self, at_us: u64, event: kernel::Event) {
        self.world
            .queue
            .push(at_us, Event::Kernel(self.node, event));
    }

    fn events(&self) -> impl Iterator<Item = &kernel::Event> {
        self.world.queue.iter().filter_map(|event| match event {
            Event::Kernel(node, event) if *node == self.node => Some(event),
            _ => None,
        })
    }

    fn count(&mut self, name: &'static str) {
        let name = match name {
            // A fault has that name.
            "split" => "bytes-split",
            "ring-stalled" => "ring-full",
            name => name,
        };
        self.world.findings.count(name);
    }

    fn violate(&mut self, rule: &'static str, text: String) {
        self.judge(0, |_, place| {
            Err((rule, format!("n{}: {text}", place.node)))
        });
    }

    fn looks_inside(&self) -> bool {
        !self.world.options.clients_only
    }

    fn load(&self) -> &History {
        &self.world.history.load
    }

    fn stood_still_us(&self, since_us: u64) -> Option<u64> {
        let is_well = self
            .world
            .history
            .troubles
            .are_well(1 << self.node, since_us);
        (is_well && self.looks_inside()).then_some(0)
    }

    fn run_disk(&mut self, shard: usize, request: &DiskRequest) -> DiskResult {
        let place = self.world.nodes[self.node].place(shard);
        self.world.disk_op(place, request)
    }

    /// A replica with peers stores its high watermark lazily, so that may go back at a start.
    fn settled(&mut self, shard: usize, out: &Effects, _went_back: Option<Violation>) {
        self.judge(shard, |world, place| world.look_at_turn(place, out));
    }

    fn turned(&mut self, _: usize) {
        self.world.spring_faults(self.node);
    }

    fn send_to_peer(&mut self, datagram: &Datagram) {
        self.judge(0, |world, _| world.send(datagram));
    }

    fn noted(&mut self, shard: usize, note: &Note) {
        self.judge(shard, |world, place| world.note(place, note));
    }

    fn closed(&mut self, shard: usize, conn: ConnId, why: CloseReason) {
        self.judge(shard, |world, place| {
            world.closed_by_broker(place, conn, why)
        });
    }

    fn rejected(&mut self, conn: ConnId, reason: String) {
        self.judge(0, |world, place| world.rejected(place.node, conn, reason));
    }

    fn halted(&mut self, shard: usize, halt: Halt) {
        self.judge(shard, |world, place| world.halted(place, &halt));
    }

    fn reached_client(&mut self, conn: ConnId) {
        self.judge(0, |world, place| world.read_responses(place.node, conn));
    }
}
