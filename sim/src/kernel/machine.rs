//! One machine with its clock and its disk, and the broker's process on it while there is one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::config::ClientListener;
use seedlog_core::contract::{Input, LoginJob};
use seedlog_core::disk::{DiskOp, DiskRequest};
use seedlog_core::ids::{ConnId, NodeId};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;
use seedlog_core::work::WorkJob;

use super::clock::Clock;
use super::link::{Lent, Link};
use super::pending::Prompt;
use super::trace::Actor;
use crate::disk::SimDisk;

/// What can be due on a connection.
#[derive(Clone, Copy, Debug)]
pub enum LinkEvent {
    ToServer,
    ToClient,
    /// The broker notices that the client is gone.
    Dies,
}

/// What can be due on a machine. An event of a past `life` is void.
#[derive(Clone, Debug)]
pub enum Event {
    Turn {
        life: u64,
        shard: usize,
    },
    Timer {
        life: u64,
        shard: usize,
        at_us: u64,
    },
    Input {
        life: u64,
        shard: usize,
        input: Input,
    },
    Disk {
        life: u64,
        shard: usize,
        op: DiskOp,
    },
    Work {
        life: u64,
        shard: usize,
        job: WorkJob,
    },
    Login {
        life: u64,
        shard: usize,
        job: LoginJob,
    },
    Link(ConnId, LinkEvent),
}

/// What the driver keeps for a shard.
#[derive(Clone, Debug, Default)]
pub struct Thread {
    pub inbox: VecDeque<Input>,
    /// A turn is in the queue.
    pub is_scheduled: bool,
    /// When its timer fires. Any other timer in the queue is void.
    pub timer_us: Option<u64>,
    pub paused_until: u64,
    /// It takes no more turns.
    pub has_halted: bool,
    pub turns: u64,
    /// Turns in a row that did nothing, and asked for the next at once.
    pub spins: u32,
    /// Turns in a row after which something waited for room that was there.
    pub in_vain: u32,
    /// When a turn last began without room for some requests.
    pub full_us: u64,
    /// The operations that a fault has made fail. The shard may halt for these.
    pub failed: Vec<DiskRequest>,
    /// The index files that it has read, until their entries are checked.
    pub rows_given: Vec<String>,
    /// The connection that is read although the shard has no budget.
    pub lent: Option<Lent>,
}

/// A machine. It has no shards while no process runs. Times are microseconds of the world.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// Its place in its cluster, which keys its random draws.
    pub index: usize,
    pub id: NodeId,
    pub clock: Clock,
    pub disk: SimDisk,
    /// Its named listeners. Without any, it has one that is open.
    pub listeners: Vec<ClientListener>,
    /// The longest that a healthy disk takes for an operation.
    pub disk_us: u64,
    /// Rises when a process starts, and when it ends.
    pub life: u64,
    pub shards: Vec<Shard>,
    pub threads: Vec<Thread>,
    pub links: BTreeMap<ConnId, Link>,
    /// When the process was asked to stop.
    pub stopping_since: Option<u64>,
    /// The inputs that all its processes have handled.
    pub inputs: u64,
    /// madsim's tasks take its shards' turns, and these shards have one due.
    pub has_tasks: bool,
    pub owed: BTreeSet<usize>,
    /// When the last operation on each path ends, by the path's number.
    pub last_done: BTreeMap<u64, u64>,
    /// When the last message arrives in each direction of a connection, or between two shards.
    pub link_free: BTreeMap<(ConnId, bool), u64>,
    /// The whole machine stands still until then.
    pub paused_until: u64,
    pub stalled_until: u64,
    /// Until then, disk operations take so many times as long.
    pub slow: (u64, u64),
    /// When the last of those operations ends.
    pub slow_end: u64,
    /// The files whose bytes a fault has changed.
    pub changed: BTreeSet<String>,
    pub prompt: Prompt,
}

impl Machine {
    pub fn is_up(&self) -> bool {
        !self.shards.is_empty()
    }

    pub fn is_ready(&self) -> bool {
        self.is_up() && self.shards.iter().all(Shard::is_ready)
    }

    /// The replicas of topics on all its shards.
    pub fn topic_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.shards.iter().flat_map(Shard::replicas)
    }

    /// The present process's disk operations among these events.
    pub fn disk_requests<'a>(&self, events: impl Iterator<Item = &'a Event>) -> Vec<DiskRequest> {
        let request = |event: &Event| match event {
            Event::Disk { life, op, .. } if *life == self.life => Some(op.request.clone()),
            _ => None,
        };
        events.filter_map(request).collect()
    }

    /// A shard's number among all shards of the cluster.
    pub fn key(&self, shard: usize) -> u64 {
        (self.index << 8 | shard) as u64
    }

    pub fn actor(&self, shard: usize) -> Actor {
        Actor::Shard(self.key(shard) as u16)
    }
}
