//! Implements the kernel's `Host` for one node of a cluster.

use seedlog_core::api::{FetchRequest, FetchResponse};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{
    CloseReason, Effects, Halt, Input, Note, RemoteOpId, RemoteRequest, TierEvent,
};
use seedlog_core::disk::{DiskRequest, DiskResult};
use seedlog_core::ids::{CallId, ConnId, PartitionId};
use seedlog_core::time::Now;

use super::node::ShardAddress;
use super::store::LATENCY_US;
use super::{Event, World};
use crate::choices::Choices;
use crate::cluster::check::commits::ReplicaOffsets;
use crate::cluster::report::findings::Verdict;
use crate::kernel::{self, Host, Machine, Parts};

/// The world as one of its nodes sees it.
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
    /// Runs a check on this shard, unless a rule is already broken. The step ends with the first violation.
    fn judge(&mut self, shard: usize, check: impl FnOnce(&mut World, ShardAddress) -> Verdict) {
        if self.world.broken.is_none() {
            let place = self.world.nodes[self.node].place(shard);
            let verdict = check(self.world, place);
            self.world.broken = self.world.broken.take().or(verdict.err());
        }
    }
}

impl Host for NodeHost<'_> {
    const LONG_WAIT_US: u64 = 100_000;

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
            // The name of this counter would clash with that of a fault.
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

    fn readable_us(
        &self,
        isolation: i8,
        (id, offset): (PartitionId, i64),
        from_us: u64,
    ) -> Option<u64> {
        let monitor = &self.world.monitor;
        // A fetch may name a deleted topic by its id.
        monitor.newest().partition(id)?;
        let is_tracked = !monitor.lossy.contains(&id);
        let commits = monitor.commits.get(&id).filter(|_| is_tracked)?;
        let offsets = commits.offsets.get(&self.node)?;
        let is_readable = |it: &ReplicaOffsets| match isolation {
            0 => offset < it.watermark,
            _ => offset < it.stable,
        };
        if offsets.before(from_us).is_some_and(is_readable) {
            return Some(from_us);
        }
        let mut later = offsets.since(from_us).iter();
        later.find_map(|(at_us, it)| is_readable(it).then_some(*at_us))
    }

    fn removed_us(&self, topic: &str, index: i32) -> Option<u64> {
        let key = (self.node, topic.into());
        let (at_us, partitions) = *self.world.monitor.deleted_us.get(&key)?;
        (index < partitions as i32).then_some(at_us)
    }

    fn created_us(&self, topic: &str) -> Option<u64> {
        let key = (self.node, topic.into());
        self.world.monitor.created_us.get(&key).map(|it| it.0)
    }

    fn batch_sizes(&self, id: PartitionId, from: i64) -> impl Iterator<Item = (i64, u64)> {
        let monitor = &self.world.monitor;
        let is_whole = monitor.topics.contains_key(&id.topic) && !monitor.compacts(id);
        let commits = monitor.commits.get(&id).filter(|_| is_whole).into_iter();
        commits
            .flat_map(move |it| it.batches.range(from..))
            .map(|(base, (header, _))| (*base, header.size as u64))
    }

    fn long_job_us(&mut self, draw: &mut Choices) -> Option<u64> {
        let node = &self.world.nodes[self.node];
        let left_us = node.slow_jobs_until.saturating_sub(self.world.now_us);
        (left_us > 0 && draw.chance(1, 2)).then(|| draw.between(1, left_us.min(node.slow_job_us)))
    }

    fn overtaken_until(&mut self, request: &DiskRequest) -> Option<u64> {
        let now_us = self.world.now_us;
        let until_us = self.world.nodes[self.node]
            .slow_jobs_until
            .min(now_us + 1_500_000);
        if now_us >= until_us
            || !matches!(request, DiskRequest::Read { file, .. } if file.starts_with("topics/"))
        {
            return None;
        }
        let mut draw = self.world.draws.of("late-read", self.node as u64);
        draw.chance(1, 8)
            .then(|| draw.between(now_us + 1, until_us))
    }

    fn take_whole_fetch(
        &mut self,
        conn: ConnId,
        call: CallId,
    ) -> Option<(FetchRequest, FetchResponse)> {
        self.world.responses.whole_fetches.remove(&(conn, call))
    }

    fn handling(&mut self, shard: usize, input: &Input) {
        self.judge(shard, |world, place| world.look_at_input(place, input));
    }

    fn stood_still_us(&self, since_us: u64) -> Option<u64> {
        let is_well =
            self.world.history.is_sound_since(since_us) && !self.world.is_frozen(self.machine().id);
        (is_well && self.looks_inside()).then_some(0)
    }

    fn run_disk(&mut self, shard: usize, request: &DiskRequest) -> DiskResult {
        let place = self.world.nodes[self.node].place(shard);
        self.world.disk_op(place, request)
    }

    fn settled(&mut self, shard: usize, out: &Effects) {
        self.judge(shard, |world, place| world.look_at_turn(place, out));
    }

    fn turned(&mut self, _: usize) {
        self.world.trigger_faults(self.node);
    }

    fn send_to_peer(&mut self, datagram: &Datagram) {
        self.judge(0, |world, _| world.send(datagram));
    }

    fn send_to_store(&mut self, shard: usize, op: RemoteOpId, request: RemoteRequest) {
        self.judge(shard, |world, place| {
            world.send_to_store(place, op, request)
        });
    }

    fn remote_read_us(&self, id: PartitionId, offset: i64) -> u64 {
        // An index, a page, a table and a chunk, each with a request and a response.
        let read_us = u64::from(offset < self.world.tiers.local_start(id)) * 4 * 2 * LATENCY_US;
        // In a cache that one index can fill, a part waits for room for up to ten times as long as a Get.
        let is_small = self
            .machine()
            .remote
            .is_some_and(|it| it.cache_bytes < 1 << 20);
        read_us * if is_small { 11 } else { 1 }
    }

    fn noted_tier_event(&mut self, shard: usize, event: &TierEvent) {
        self.judge(shard, |world, place| world.note_tier_event(place, event));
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
