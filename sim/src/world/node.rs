//! A node: one machine with its clock and its disk, and the broker's process on it while there is one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::contract::Input;
use seedlog_core::disk::DiskRequest;
use seedlog_core::ids::{ConnId, NodeId, ShardId};
use seedlog_core::shard::Shard;

use super::fetches::Prompt;
use super::monitor::Monitor;
use super::unlisted::Strays;
use crate::check::troubles::Troubles;
use crate::disk::SimDisk;
use crate::net::Sockets;
use crate::plan::{Clock, Plan};

/// The broker's process: all that a crash takes.
#[derive(Clone)]
pub struct Broker {
    pub shards: Vec<Shard>,
    pub inboxes: Vec<VecDeque<Input>>,
    pub scheduled: Vec<bool>,
    /// When a turn of each last began without room for some requests.
    pub full_us: Vec<u64>,
    /// When each shard's next deadline is set to fire; `u64::MAX` for none.
    pub timers: Vec<u64>,
    /// Turns that each shard has taken.
    pub turns: Vec<u64>,
    /// Turns in a row in which it took and did nothing, and wanted the next one at once.
    pub spins: Vec<u32>,
    /// Where in its journal it wrote its last block.
    pub heads: Vec<u64>,
    /// Turns in a row after which something waited for room that was there.
    pub in_vain: Vec<u32>,
    pub sockets: Sockets,
    /// Operations that a fault made fail, by who asked for them: a shard may halt for its own.
    pub failed: Vec<(usize, DiskRequest)>,
    /// Side files that were read, by who asked for them, until their rows are judged.
    pub rows_given: Vec<(usize, String)>,
    /// Partitions move to other shards, and how many shards are over since all have moved.
    pub moving: bool,
    pub over: usize,
    /// A clean stop is asked for: clients are heard no more.
    pub stopping: bool,
    /// It heard them before: a broker that is stopped while it starts owes no answers.
    pub served: bool,
    /// When that was, microseconds.
    pub asked_us: u64,
}

/// One machine, and what the judge knows of it.
#[derive(Clone, Default)]
pub struct Node {
    /// Its place among the world's nodes.
    pub index: usize,
    /// The place of its cluster among the world's.
    pub cluster: usize,
    pub id: NodeId,
    pub clock: Clock,
    /// What its operator has set.
    pub settings: seedlog_core::config::Settings,
    /// Its tails are written behind for their memory, long before the ring needs it.
    pub has_little_memory: bool,
    /// See `Limits::through_bytes`.
    pub through_bytes: u64,
    pub broker: Option<Broker>,
    /// Shards that the next start, and this one, is told to have.
    pub wanted: u16,
    pub wanted_before: u16,
    /// The incarnation: it rises when a process starts and when it ends.
    pub life: u64,
    pub disk: SimDisk,
    /// When the last operation on each path ends, by the path's number.
    pub last_done: BTreeMap<u64, u64>,
    pub stalled_until: u64,
    /// When the last `long-stall` ends.
    pub long_stall_until: u64,
    /// The metadata's journal before there were topics, and with how many shards.
    pub first_journal: Option<(u16, Bytes)>,
    /// Until then operations take so many times as long.
    pub slow: (u64, u64),
    /// By then all that it was given while it was slow has ended.
    pub slow_end: u64,
    /// Until then some reads of the compacted topic are late.
    pub reads_late_until: u64,
    pub paused_until: u64,
    /// When the last message on each link arrives.
    pub link_free: BTreeMap<(ConnId, bool), u64>,
    pub troubles: Troubles,
    /// When the broker began to start, if it does not serve yet.
    pub starts_since: Option<u64>,
    /// Files that a fault took away.
    pub lost: BTreeSet<String>,
    /// Files that decayed, and that a write meant for another one has reached.
    pub changed: BTreeSet<String>,
    /// Files of which a read brought, or could bring, something else than was written, or nothing.
    pub misread: BTreeSet<String>,
    pub strays: Strays,
    /// Shards whose tasks have yet to take a turn. Empty if the world takes turns itself.
    pub owed: BTreeSet<usize>,
    pub monitor: Monitor,
    pub prompt: Prompt,
    /// A start has said that records may be gone, of a topic that opted out of syncing.
    pub loss_told: bool,
    /// A sync of these shards' journals failed, and the broker may not have heard of it yet.
    pub sync_lost: BTreeSet<ShardId>,
    /// Moves that are yet to be cut: (how many, the fault's value).
    pub cuts: (u64, u64),
}

impl Node {
    /// The machine of a plan before its first start, at this place in the world and in this cluster.
    pub fn new(plan: &Plan, index: usize, cluster: usize) -> Node {
        Node {
            index,
            cluster,
            id: NodeId(plan.node),
            clock: plan.clock,
            settings: crate::load::script::settings(plan),
            has_little_memory: plan.seed % 100 >= 80,
            through_bytes: plan.through_bytes(),
            troubles: Troubles::new(plan.clock),
            wanted: plan.shards,
            wanted_before: plan.shards,
            slow: (0, 1),
            reads_late_until: 0,
            monitor: Monitor::new(&plan.topics),
            ..Node::default()
        }
    }
}
