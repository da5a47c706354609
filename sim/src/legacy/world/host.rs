//! What the kernel needs from a single broker's world.

use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{CloseReason, Effects, Halt, Input, Note};
use seedlog_core::disk::{DiskRequest, DiskResult};
use seedlog_core::ids::{ConnId, PartitionId, ShardId};
use seedlog_core::time::Now;

use super::event::Event;
use super::view::View;
use crate::choices::Choices;
use crate::kernel::{self, Host, Machine, Parts};
use crate::legacy::check::watch::Watch;
use crate::legacy::trace::stray::Stray;

impl Host for View<'_> {
    fn machine(&self) -> &Machine {
        self.node
    }

    fn parts(&mut self) -> Parts<'_> {
        Parts {
            machine: self.node,
            draws: self.draws,
            trace: self.trace,
        }
    }

    fn now_us(&self) -> u64 {
        self.now_us
    }

    fn now(&self) -> Now {
        View::now(self)
    }

    fn schedule(&mut self, at_us: u64, event: kernel::Event) {
        self.at(at_us, Event::Kernel(event));
    }

    fn events(&self) -> impl Iterator<Item = &kernel::Event> {
        self.all_events().filter_map(|event| match event {
            Event::Kernel(event) => Some(event),
            _ => None,
        })
    }

    fn count(&mut self, name: &'static str) {
        self.mark(name);
    }

    fn violate(&mut self, rule: &'static str, text: String) {
        self.progress.aborted |= rule == "busy-loop";
        self.history.violate(rule, text);
    }

    fn looks_inside(&self) -> bool {
        self.settings.watch == Watch::All
    }

    fn readable_us(&self, isolation: i8, at: (PartitionId, i64), from_us: u64) -> Option<u64> {
        self.node.monitor.readable(isolation, at, from_us)
    }

    fn removed_us(&self, topic: &str, index: i32) -> Option<u64> {
        self.node
            .monitor
            .removed(super::paths::part_of(&format!("topics/{topic}-{index}."))?)
    }

    fn batch_sizes(&self, id: PartitionId, from: i64) -> impl Iterator<Item = (i64, u64)> {
        let known = self
            .node
            .monitor
            .part(id)
            .and_then(|it| self.history.partitions.get(&it));
        known
            .into_iter()
            .flat_map(move |it| it.sizes.range(from..))
            .map(|(base, bytes)| (*base, *bytes))
    }

    fn stood_still_us(&self, since_us: u64) -> Option<u64> {
        let troubles = &self.node.troubles;
        let serves = self.node.starts_since.is_none();
        serves.then(|| troubles.idle_us(self.now_us) - troubles.idle_us(since_us))
    }

    fn run_disk(&mut self, shard: usize, request: &DiskRequest) -> DiskResult {
        self.disk_op(shard, request)
    }

    fn overtaken_until(&mut self, request: &DiskRequest) -> Option<u64> {
        self.late_read(request)
    }

    /// Now and then a batch holds as much as it may, and others wait for it.
    fn long_job_us(&mut self, draw: &mut Choices) -> Option<u64> {
        let is_long = draw.chance(1, 50) && !self.plan.faults.is_empty();
        let took_us = is_long.then(|| draw.between(100_000, 1_500_000))?;
        self.node
            .troubles
            .works_long(self.now_us, self.now_us + took_us);
        self.mark("long-job");
        Some(took_us)
    }

    fn settled(&mut self, shard: usize, _: &Effects) {
        let node = &mut *self.node;
        let went_back = node.monitor.look(
            self.now_us,
            ShardId(shard as u16),
            &node.machine.shards[shard],
        );
        if !self.looks_inside() {
            return;
        }
        if let Some((rule, text)) = went_back {
            self.history.violate(rule, text);
        }
    }

    fn turned(&mut self, shard: usize) {
        self.close_damage(shard);
        self.look_at_ending();
    }

    fn send_to_peer(&mut self, datagram: &Datagram) {
        self.history
            .violate("datagram", format!("it has no peers: {datagram:?}"));
    }

    fn noted(&mut self, _: usize, note: &Note) {
        self.note(note);
    }

    fn closed(&mut self, _: usize, conn: ConnId, why: CloseReason) {
        self.closed_by_broker(conn, why);
    }

    fn halted(&mut self, shard: usize, halt: Halt) {
        View::halted(self, shard, halt);
    }

    fn reached_client(&mut self, conn: ConnId) {
        self.at_client_end(conn);
    }

    fn deliver(&mut self, shard: usize, input: Input) {
        kernel::queue_input(self, shard, input);
        if self.diverges(Stray::ExtraDraw) {
            self.draws.of("wake", shard as u64);
        }
    }
}
