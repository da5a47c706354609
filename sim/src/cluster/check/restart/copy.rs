//! Starts a broker on a copy of a node's disk. The broker has no peers, and its disk operations take no time.

use std::collections::VecDeque;

use seedlog_core::api::*;
use seedlog_core::config::Config;
use seedlog_core::contract::{Effects, Halt, Input, NeighbourMessage};
use seedlog_core::ids::{CallId, ConnId, PartitionId, ShardId};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};

use crate::choices::Choices;
use crate::cluster::world::World;
use crate::cluster::world::node::replicas_of;
use crate::disk::SimDisk;
use crate::draws::Draws;
use crate::kernel::Host;

/// The most inputs that the broker may handle before it is idle. More indicate a busy loop.
const INPUTS_MAX: usize = 200_000;
pub const CONN: ConnId = ConnId(1);

#[derive(Default)]
pub struct Restarted {
    pub shards: Vec<Shard>,
    pub disk: SimDisk,
    /// The reason why the broker has refused to start.
    pub refusal: Option<String>,
    inputs: VecDeque<(usize, Input)>,
    /// The metadata updates that are withheld from the shards, so that their logs stay as they were recovered.
    withheld: Option<Vec<(usize, Input)>>,
    response: Option<Response>,
    now: Now,
    calls: u64,
}

impl World {
    /// Returns a copy of this node's disk as a power cut at this moment would leave it.
    pub fn disk_after_power_cut(&mut self, node: usize) -> SimDisk {
        let mut draws = Draws::new(self.draws.of("power-cut", node as u64).below(u64::MAX));
        let host = self.host(node);
        let mut disk = host.machine().disk.clone();
        disk.abandon(&host.machine().disk_requests(host.events()), &mut draws);
        disk.power_loss(&mut draws);
        disk.heal();
        disk
    }

    /// Recovers this node's logs from `disk`.
    pub fn restart_on(&self, node: usize, disk: SimDisk) -> Restarted {
        self.restart_with(node, self.nodes[node].wanted_shards, disk)
    }

    /// Recovers this node's logs from `disk`, with this number of shards.
    pub fn restart_with(&self, node: usize, shards: u16, disk: SimDisk) -> Restarted {
        let node = &self.nodes[node];
        let first = node.config(&self.plan, self.options.bug, shards, &disk);
        let mut broker = Restarted {
            disk,
            withheld: Some(Vec::new()),
            now: node.now(self.now_us),
            ..Restarted::default()
        };
        let mut seeds = Choices::new(self.plan.seed, "restart", self.now_us);
        for shard in 0..=first.running {
            let config = Config {
                shard: ShardId(shard),
                ..first.clone()
            };
            let mut out = Effects::default();
            let listeners = node.listeners.clone();
            let booted =
                Shard::boot_with_listeners(config, listeners, seeds.seed(), broker.now, &mut out);
            broker.shards.push(booted);
            broker.carry_out(shard.into(), out);
        }
        broker.run();
        broker
    }
}

impl Restarted {
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.shards.iter().flat_map(replicas_of)
    }

    pub fn replica(&self, id: PartitionId) -> Option<&Replica> {
        self.replicas().find(|it| it.log().id() == id)
    }

    /// Delivers the withheld metadata, and runs for up to five seconds. Returns whether `is_done` has become true.
    pub fn serve(&mut self, is_done: impl Fn(&Restarted) -> bool) -> bool {
        self.inputs
            .extend(self.withheld.take().into_iter().flatten());
        (0..50).any(|_| {
            self.run();
            self.now.mono = self.now.mono.plus_millis(100);
            self.now.wall_ms += 100;
            is_done(self)
        })
    }

    pub fn give(&mut self, input: Input) {
        self.inputs.push_back((0, input));
        self.run();
    }

    /// Sends a request. Returns its response, or `None` if the request waits for time to pass.
    pub fn send(&mut self, request: Request) -> Option<Response> {
        self.calls += 1;
        self.give(Input::Client {
            conn: CONN,
            call: CallId(self.calls),
            request,
            held: 100,
        });
        self.response.take()
    }

    fn run(&mut self) {
        for _ in 0..INPUTS_MAX {
            if let Some((shard, input)) = self.inputs.pop_front() {
                self.turn(shard, Some(input));
                continue;
            }
            (0..self.shards.len()).for_each(|it| self.turn(it, None));
            let is_busy = |it: &Shard| it.next_deadline() == Some(Instant(0));
            let is_idle = self.inputs.is_empty() && !self.shards.iter().any(is_busy);
            if is_idle || self.refusal.is_some() {
                return;
            }
        }
        panic!("a broker on a copy of the disk does not come to rest");
    }

    fn turn(&mut self, shard: usize, input: Option<Input>) {
        let mut out = Effects::default();
        if let Some(input) = input {
            self.shards[shard].handle(self.now, input, &mut out);
        }
        self.shards[shard].settle(self.now, &mut out);
        self.carry_out(shard, out);
    }

    fn carry_out(&mut self, shard: usize, out: Effects) {
        for op in out.disk {
            let result = self.disk.run(&op.request);
            self.inputs
                .push_back((shard, Input::Disk { op: op.op, result }));
        }
        for job in out.work {
            let result = seedlog_core::work::run(&job.request);
            self.inputs
                .push_back((shard, Input::Work { id: job.id, result }));
        }
        for (to, message) in out.neighbours {
            let is_metadata = matches!(message, NeighbourMessage::Published { .. });
            let from = ShardId(shard as u16);
            let input = (usize::from(to.0), Input::Neighbour { from, message });
            match self.withheld.as_mut().filter(|_| is_metadata) {
                Some(withheld) => withheld.push(input),
                None => self.inputs.push_back(input),
            }
        }
        for (conn, _, response) in out.replies {
            let bytes = response.held_bytes();
            self.inputs.push_back((shard, Input::Sent { conn, bytes }));
            self.response = Some(response);
        }
        if let Some(Halt::Fatal(reason)) = out.halt {
            self.refusal.get_or_insert(reason);
        }
    }
}
