//! A cluster as its users have it: a plan, clients, their history and the verdict. It has one node so far.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::NodeId;

use super::ending;
use crate::draws::Draws;
use crate::kernel::trace::Trace;
use crate::legacy::check::history::History;
use crate::legacy::check::part::Part;
use crate::legacy::load::client::{self, Client};
use crate::legacy::plan::Plan;
use crate::legacy::report::Report;

/// How far the run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Clients are at work, or the last reader is.
    Before,
    /// It is to come to rest by then.
    By(u64),
    /// It has, and retention by time is taking what is left.
    Expires,
    /// It has, and all is to be at rest again by then.
    Emptied(u64),
    /// It has, and hours pass until clients come back.
    Idle,
    /// It has, or a rule is broken.
    Over,
}

/// The last reader's progress on one partition.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    pub start: i64,
    pub next: i64,
    pub end: Option<i64>,
    pub tries: u32,
    pub found: BTreeSet<i64>,
    pub faulty: BTreeSet<i64>,
}

/// Where a cluster's run stands.
#[derive(Clone, Debug)]
pub struct Progress {
    /// Connections that each client has made.
    pub connections: Vec<u64>,
    /// The plan's topics are there.
    pub created: bool,
    pub audit: Option<BTreeMap<Part, Audit>>,
    pub rest: Rest,
    pub ending: ending::State,
    pub acked_at_oracle: u64,
    /// Broken rules that are in the trace.
    pub verdicts_seen: usize,
    /// The run cannot go on: after a panic, for one.
    pub aborted: bool,
    /// Nothing happens to it any more.
    pub over: bool,
}

/// What belongs to no one machine.
#[derive(Clone)]
pub struct Cluster {
    pub plan: Plan,
    /// When something last happened to it, microseconds.
    pub now_us: u64,
    pub clients: Vec<Client>,
    pub history: History,
    pub progress: Progress,
    pub draws: Draws,
    pub trace: Trace,
    pub report: Report,
}

impl Cluster {
    /// The cluster of a plan, before its first event.
    pub fn new(plan: Plan) -> Cluster {
        let seed = plan.seed;
        let mut history = History::default();
        history.node = NodeId(plan.node);
        history.expect_topics(&plan.topics);
        let partitions = plan.topics.iter().map(|topic| u64::from(topic.partitions));
        let partitions: u64 = partitions.sum();
        let report = Report {
            seed,
            size: [u64::from(plan.shards), partitions, plan.clients as u64, 0],
            ..Report::default()
        };
        let clients = client::all_of(&plan);
        let progress = Progress {
            connections: vec![0; clients.len()],
            created: false,
            audit: None,
            rest: Rest::Before,
            ending: ending::State::of(&plan),
            acked_at_oracle: 0,
            verdicts_seen: 0,
            aborted: false,
            over: false,
        };
        Cluster {
            now_us: 0,
            clients,
            history,
            progress,
            draws: Draws::new(seed),
            trace: Trace::new(seed),
            report,
            plan,
        }
    }
}
