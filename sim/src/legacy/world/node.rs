//! A node: one machine with its clock and its disk, and the broker's process on it while there is one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use seedlog_core::ids::NodeId;

use super::marks::Monitor;
use super::unlisted::Strays;
use crate::kernel::Machine;
use crate::legacy::check::troubles::Troubles;
use crate::legacy::plan::Plan;

/// What a disk that is not slow takes at most for an operation.
pub const SLOWEST_US: u64 = 2_000;

/// What the judge knows of the running process.
#[derive(Clone, Default)]
pub struct Process {
    /// Where in its journal each shard wrote its last block.
    pub heads: BTreeMap<usize, u64>,
    /// Partitions move to other shards.
    pub moving: bool,
    /// How many shards have ended.
    pub over: usize,
    /// It served when it was asked to stop. A broker that is stopped while it starts owes no answers.
    pub served: bool,
}

/// One machine, and what the judge knows of it.
#[derive(Clone, Default)]
pub struct Node {
    pub machine: Machine,
    pub monitor: Monitor,
    /// Its place among the world's nodes.
    pub place: usize,
    /// The place of its cluster among the world's.
    pub cluster: usize,
    /// What its operator has set.
    pub settings: seedlog_core::config::Settings,
    /// Its tails are written behind for their memory, long before the ring needs it.
    pub has_little_memory: bool,
    /// See `Limits::through_bytes`.
    pub through_bytes: u64,
    pub process: Process,
    /// Shards that the next start, and this one, is told to have.
    pub wanted: u16,
    pub wanted_before: u16,
    /// When the last `long-stall` ends.
    pub long_stall_until: u64,
    /// The metadata's journal before there were topics, and with how many shards.
    pub first_journal: Option<(u16, Bytes)>,
    /// Until then some reads of the compacted topic are late.
    pub reads_late_until: u64,
    pub troubles: Troubles,
    /// When the broker began to start, if it does not serve yet.
    pub starts_since: Option<u64>,
    /// Files that a fault took away.
    pub lost: BTreeSet<String>,
    /// Files of which a read brought, or could bring, something else than was written, or nothing.
    pub misread: BTreeSet<String>,
    pub strays: Strays,
    /// Moves that are yet to be cut: (how many, the fault's value).
    pub cuts: (u64, u64),
}

impl Node {
    /// The machine of a plan before its first start, at this place in the world and in this cluster.
    pub fn new(plan: &Plan, place: usize, cluster: usize) -> Node {
        let machine = Machine {
            id: NodeId(plan.node),
            clock: plan.clock,
            disk_us: SLOWEST_US,

            ..Machine::default()
        };
        Node {
            machine,
            monitor: Monitor::new(&plan.topics),
            place,
            cluster,
            settings: crate::legacy::load::script::settings(plan),
            has_little_memory: plan.seed % 100 >= 80,
            through_bytes: plan.through_bytes(),
            troubles: Troubles::new(plan.clock),
            wanted: plan.shards,
            wanted_before: plan.shards,
            ..Node::default()
        }
    }
}

impl Deref for Node {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Machine {
        &mut self.machine
    }
}
