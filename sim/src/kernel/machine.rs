//! One simulated machine: its clock, its disk, and the broker's process if one is running.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::config::ClientListener;
use seedlog_core::contract::{Input, LoginJob, RemoteConfig, RemoteOpId, RemoteResult};
use seedlog_core::disk::{DiskOp, DiskRequest};
use seedlog_core::ids::{ConnId, NodeId};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;
use seedlog_core::work::WorkJob;

use super::clock::Clock;
use super::link::{Link, ReadPermit};
use super::pending::PendingRequests;
use super::trace::Actor;
use crate::disk::SimDisk;

/// An event on a client connection.
#[derive(Clone, Copy, Debug)]
pub enum LinkEvent {
    ToServer,
    ToClient,
    /// The broker notices that the client is gone.
    Dies,
}

/// An event on a machine. The event is ignored if its `life` is an earlier incarnation.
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
    Remote {
        life: u64,
        shard: usize,
        op: RemoteOpId,
        result: RemoteResult,
    },
    Link(ConnId, LinkEvent),
}

/// The driver's state for one shard.
#[derive(Clone, Debug, Default)]
pub struct Thread {
    pub inbox: VecDeque<Input>,
    pub remote_results: Vec<(RemoteOpId, RemoteResult)>,
    /// Whether a turn is in the event queue.
    pub is_scheduled: bool,
    /// The time at which the shard's timer fires. Any other timer event in the queue is ignored.
    pub timer_us: Option<u64>,
    pub paused_until: u64,
    /// Whether the shard has halted, and takes no more turns.
    pub has_halted: bool,
    pub turns: u64,
    /// The number of consecutive turns that did nothing and asked for another turn at once.
    pub spins: u32,
    /// The number of consecutive turns after which something waited although there was space for it.
    pub in_vain: u32,
    /// The last time at which a turn began without memory for some requests.
    pub full_us: u64,
    /// The disk operations that a fault has made fail. These may justify a halt of the shard.
    pub failed: Vec<DiskRequest>,
    /// The index files that the shard has read, and whose entries are not checked yet.
    pub rows_given: Vec<String>,
    /// The connection that may be read although the shard has no budget.
    pub lent: Option<ReadPermit>,
}

/// A simulated machine. It has no shards while no process runs. Times are in the world's microseconds.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// The machine's position in its cluster, which keys its random draws.
    pub index: usize,
    pub id: NodeId,
    pub clock: Clock,
    pub disk: SimDisk,
    /// The broker's named listeners. Without any, the broker has one listener that needs no login.
    pub listeners: Vec<ClientListener>,
    /// The config of tiered storage, if the broker has a remote store.
    pub remote: Option<RemoteConfig>,
    /// The longest time that a healthy disk takes for an operation.
    pub disk_us: u64,
    /// The incarnation number, which rises when a process starts and when it ends.
    pub life: u64,
    pub shards: Vec<Shard>,
    pub threads: Vec<Thread>,
    pub links: BTreeMap<ConnId, Link>,
    /// The time at which the process was asked to stop.
    pub stopping_since: Option<u64>,
    /// The number of inputs that all incarnations have handled.
    pub inputs: u64,
    /// Whether madsim's tasks take the shards' turns. `owed` then holds the shards that have a turn due.
    pub has_tasks: bool,
    pub owed: BTreeSet<usize>,
    /// The completion time of the last operation on each path, by the path's hash.
    pub last_done: BTreeMap<u64, u64>,
    /// The arrival time of the last message in each direction of a connection, or between two shards.
    pub link_free: BTreeMap<(ConnId, bool), u64>,
    /// The time until which the whole machine is frozen.
    pub paused_until: u64,
    pub stalled_until: u64,
    /// The time until which the disk is slow, and the factor by which it is slower.
    pub slow: (u64, u64),
    /// The completion time of the last slow disk operation.
    pub slow_end: u64,
    /// The files whose bytes a fault has changed.
    pub changed: BTreeSet<String>,
    pub prompt: PendingRequests,
}

impl Machine {
    pub fn is_up(&self) -> bool {
        !self.shards.is_empty()
    }

    pub fn is_ready(&self) -> bool {
        self.is_up() && self.shards.iter().all(Shard::is_ready)
    }

    /// Returns the replicas of topics on all shards.
    pub fn topic_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.shards.iter().flat_map(Shard::replicas)
    }

    /// Returns the running incarnation's disk operations among these events.
    pub fn disk_requests<'a>(&self, events: impl Iterator<Item = &'a Event>) -> Vec<DiskRequest> {
        let request = |event: &Event| match event {
            Event::Disk { life, op, .. } if *life == self.life => Some(op.request.clone()),
            _ => None,
        };
        events.filter_map(request).collect()
    }

    /// Returns a number for this shard that is unique in the cluster.
    pub fn key(&self, shard: usize) -> u64 {
        (self.index << 8 | shard) as u64
    }

    pub fn actor(&self, shard: usize) -> Actor {
        Actor::Shard(self.key(shard) as u16)
    }
}
