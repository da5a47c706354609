//! The simulated world: a cluster, its clients and its checkers, driven by one event queue.

mod calls;
pub mod connections;
pub mod driver;
mod host;
pub mod links;
mod lives;
mod metadata;
pub mod node;
mod phases;
mod secured;
pub mod store;
mod store_operations;
pub mod turns;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::ids::{CallId, ConnId, PartitionId};
use seedlog_core::planted::Knobs;
use seedlog_net::client;

use super::check::availability::Availability;
use super::check::balance::DefaultFactors;
use super::check::groups::StoredGroups;
use super::check::monitor::Monitor;
use super::check::promises::Promises;
use super::check::responses::arrivals::Responses;
use super::check::security::Judge;
use super::check::table::Table;
use super::check::{mirrors, queues, tiers, transactions};
use super::clients::Client;
use super::faults::damaged_files::Damage;
use super::history::proxy::Proxy;
use super::history::{History, Phase};
use super::report::excuses::Excuse;
use super::report::findings::{Findings, Verdict, Violation, readable};
use super::report::timeline::Timeline;
use super::scenario::plan::{Fault, Plan};
use super::world::links::Links;
use super::world::node::{Node, Skews};
use crate::draws::Draws;
use crate::kernel::queue::Queue;
use crate::kernel::trace::Trace;
use crate::kernel::{self, panic_text};
use crate::wire::hello::Hello;

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The number of the planted bug, or 0 for none.
    pub bug: u16,
    /// Whether the run records [`Findings::trace`].
    pub trace: bool,
    /// Whether the white-box checks are ignored. Only the clients' checks, panics and liveness then count.
    pub clients_only: bool,
}

/// The directories of all nodes at one moment.
#[derive(Clone, Debug)]
pub struct Backups {
    pub disks: Vec<crate::disk::SimDisk>,
    /// The number of wipes and of shards of each node.
    pub nodes: Vec<(u8, u16)>,
    pub tiers: tiers::Judge,
}

#[derive(Clone, Debug)]
pub enum Event {
    Start(usize),
    Kernel(usize, kernel::Event),
    Datagram(Bytes),
    Fault(Fault),
    /// A client takes its next step.
    Act(usize),
    /// A client sends a request, in the given API version if there is one.
    Send(ConnId, Box<Request>, Option<i16>),
    /// A client times out. The number is that of its request, as in `LastRequest::number`.
    Timeout(usize, u64),
    /// A client has decoded a response. `None` means that its connection is closed.
    Response(ConnId, Option<(CallId, Response)>),
    /// The fault `hold-request` releases the request that it has held on this connection.
    Release(ConnId),
    /// A copy of the world loses power and must recover. The value seeds the random draws.
    Fork(u64),
    /// The fault `lose-quorum` strikes. The value seeds the random draws.
    LoseQuorum(u64),
    /// The fault `restore-cluster` restores these backups of all nodes, in a copy of the world.
    RestoreCluster(Box<Backups>),
    /// The fault `restore-topic` strikes. The value seeds the random draws.
    RestoreTopic(u64),
    /// An operation reaches the remote store.
    Store(Box<store::Operation>),
    /// The fault `private-store` ends on this node.
    MendStore(usize),
    /// The restart check cuts the power on a copy of this node's disk.
    Restart(usize),
    /// This process of a node has served for long enough after its handover.
    ShutDown {
        node: usize,
        life: u64,
    },
    /// The periodic check of liveness, which also ends a phase that has reached its goal.
    Look,
}

/// A client's end of a connection.
#[derive(Clone)]
pub struct Connection {
    pub node: usize,
    pub codec: client::Connection,
    /// The ApiVersions exchange, until its response arrives.
    pub hello: Option<Hello>,
    pub opened_us: u64,
    /// The time of the client's last request.
    pub used_us: u64,
    /// Whether a fault silently drops the connection's bytes.
    pub is_cut: bool,
    /// Whether the connection has carried a Produce with acks=0.
    pub has_unanswered: bool,
    /// Whether the client has received a response on this connection.
    pub has_response: bool,
    /// The time at which the client sent an AddOffsetsToTxn, until a response of another API arrives.
    pub added_offsets_us: Option<u64>,
}

/// The bytes that a client has sent on a connection since the fault `hold-request` struck it.
#[derive(Clone)]
pub struct HeldRequest {
    pub node: usize,
    pub bytes: Vec<u8>,
    /// The number of the client's later request that releases these bytes.
    pub due_call: u64,
}

#[derive(Clone)]
pub struct World {
    pub plan: Arc<Plan>,
    pub options: Options,
    pub now_us: u64,
    pub queue: Queue<Event>,
    pub draws: Draws,
    pub trace: Trace,
    /// The violation that a check has found inside a kernel callback. The current step returns it.
    pub broken: Option<Violation>,
    pub nodes: Vec<Node>,
    pub links: Links,
    pub clients: Vec<Client>,
    pub connections: BTreeMap<ConnId, Connection>,
    pub held: BTreeMap<ConnId, HeldRequest>,
    /// The faults that wait for their cue, such as the next start of a broker.
    pub awaiting_cue: Vec<Fault>,
    pub last_struck: usize,
    /// The nodes that a rolling restart has yet to stop. The last one is next.
    pub rolling: Vec<usize>,
    /// The number of datagrams sent in this phase.
    pub datagrams: u64,
    /// The number of events since the last `Event::Look`.
    pub events: u64,
    /// The time at which the latest fault of a group drill ends.
    pub drill_fault_until_us: u64,
    /// The time of the last periodic check that found a controller or needed none.
    pub controlled_us: u64,
    /// The controller's epoch once all nodes are up and unfenced. Only a plan with mild faults sets it.
    pub steady_epoch: Option<i32>,
    pub damage: Damage,
    pub store: store::Store,
    pub tiers: tiers::Judge,
    pub mirrors: mirrors::Judge,
    pub monitor: Monitor,
    pub availability: Availability,
    pub default_factors: DefaultFactors,
    pub responses: Responses,
    pub skews: Skews,
    pub tables: BTreeMap<PartitionId, Table>,
    pub groups: StoredGroups,
    pub promises: Promises,
    pub queues: queues::Judge,
    pub security: Judge,
    pub transactions: transactions::Judge,
    pub history: History,
    pub findings: Findings,
    /// The timeline of events, which is recorded only to explain a run.
    pub timeline: Option<Timeline>,
}

/// Runs `steps` and returns their verdict. A panic becomes a violation.
pub fn catching_panics(steps: impl FnOnce() -> Verdict) -> Verdict {
    let ran = catch_unwind(AssertUnwindSafe(steps));
    ran.unwrap_or_else(|panic| Err(("panic", panic_text(&*panic))))
}

impl World {
    pub fn new(plan: &Plan, options: Options) -> World {
        let nodes: Vec<Node> = (0..plan.brokers).map(|it| Node::new(plan, it)).collect();
        let mut world = World {
            plan: Arc::new(plan.clone()),
            options,
            now_us: 0,
            queue: Queue::default(),
            draws: Draws::new(plan.seed),
            trace: Trace::new(plan.seed),
            broken: None,
            monitor: Monitor::new(nodes.iter().map(Node::directory).collect()),
            nodes,
            links: Links::default(),
            clients: Client::all(plan),
            awaiting_cue: Vec::new(),
            last_struck: 0,
            rolling: Vec::new(),
            datagrams: 0,
            events: 0,
            drill_fault_until_us: 0,
            controlled_us: 0,
            steady_epoch: None,
            damage: Damage::default(),
            store: store::Store::default(),
            tiers: tiers::Judge::default(),
            mirrors: mirrors::Judge::default(),
            connections: BTreeMap::new(),
            held: BTreeMap::new(),
            availability: Availability::default(),
            default_factors: DefaultFactors::default(),
            responses: Responses::default(),
            skews: Skews::default(),
            tables: BTreeMap::new(),
            groups: StoredGroups::default(),
            promises: Promises::default(),
            queues: queues::Judge::default(),
            security: Judge::default(),
            transactions: transactions::Judge::default(),
            history: History::default(),
            timeline: None,
            findings: Findings {
                trace: options.trace.then(String::new),
                ..Findings::default()
            },
        };
        for node in 0..plan.brokers {
            let at_us = world.draws.of("first-start", node).below(100_000);
            world.after(at_us, Event::Start(node as usize));
        }
        for client in 0..world.clients.len() {
            world.after(100_000, Event::Act(client));
        }
        for fault in &plan.faults {
            world.after(fault.at_ms * 1_000, Event::Fault(*fault));
        }
        world.after(0, Event::Look);
        world.add_features();
        world
    }

    /// Sets up and counts the features of the plan's `with` lines. The floors depend on those counts.
    fn add_features(&mut self) {
        for name in self.plan.feature_counters() {
            self.findings.count(name);
        }
        let knobs = Knobs {
            number: self.options.bug,
            ..Knobs::default()
        };
        self.history.knobs = knobs;
        if let Some(http) = self.plan.workload.http {
            self.history.proxy = Proxy::new(http.timeout_ms, knobs);
        }
    }

    /// Runs `steps`, and completes the findings.
    pub fn judge(&mut self, steps: impl FnOnce(&mut Self) -> Verdict) {
        if let Err((rule, text)) = catching_panics(|| steps(self)) {
            // An earlier violation takes precedence, because it may have caused a panic.
            let (rule, text) = self.broken.take().unwrap_or((rule, text));
            self.findings.violation = Some((rule, readable(&text)));
            // A failed copy of the world has already stored its own dump.
            if self.findings.dump.is_empty() {
                self.findings.dump = readable(&self.dump());
            }
        }
        if self.history.phase != Phase::Chaos {
            for fault in std::mem::take(&mut self.awaiting_cue) {
                self.not_as_planned(fault, "its cue never came");
            }
        }
        let began_anew = std::mem::take(&mut self.history.began_anew);
        self.findings.count_excuses(Excuse::BeganAnew, began_anew);
        self.findings
            .count_excuses(Excuse::LossyLog, self.monitor.lossy.len() as u64);
        let image = self.monitor.newest();
        self.findings.records = self.history.records(|id| image.partition(id).is_some());
        self.findings.name_topics(&self.monitor.names);
        self.findings.hash = self.trace.hash();
    }

    pub fn after(&mut self, us: u64, event: Event) {
        self.queue.push(self.now_us + us, event);
    }

    pub fn run(&mut self) -> Verdict {
        while !self.is_over() {
            self.step()?;
        }
        Ok(())
    }

    pub fn step(&mut self) -> Verdict {
        let (at_us, event) = self.queue.pop().expect("the next look is in the queue");
        (self.now_us, self.findings.now_us) = (at_us, at_us);
        self.trace.at(at_us);
        self.count_event()?;
        match event {
            Event::Start(node) => self.start(node),
            Event::ShutDown { node, life } if self.nodes[node].life == life => self.shut_down(node),
            Event::ShutDown { .. } => {}
            Event::Kernel(node, event) => kernel::take(&mut self.host(node), event),
            Event::Datagram(bytes) => self.receive(bytes)?,
            Event::Fault(fault) => self.fault(fault),
            Event::Act(client) => self.act(client)?,
            Event::Send(conn, request, version) => self.send_call(conn, &request, version),
            Event::Timeout(client, call) => self.time_out(client, call)?,
            Event::Release(conn) => self.release(conn),
            Event::Fork(value) => self.fork(value)?,
            Event::LoseQuorum(value) => self.lose_quorum(value)?,
            Event::RestoreCluster(backups) => self.restore_cluster(*backups)?,
            Event::RestoreTopic(value) => self.restore_topic(value)?,
            Event::Store(operation) => self.run_in_store(&operation)?,
            Event::MendStore(node) => self.mend_store(node),
            Event::Restart(node) => self.check_restart(node)?,
            Event::Response(conn, response) => self.deliver_response(conn, response)?,
            Event::Look => self.look()?,
        }
        self.broken.take().map_or(Ok(()), Err)
    }

    /// Returns the verdict of a white-box check, or success with `clients_only`.
    pub fn inside(&self, verdict: Verdict) -> Verdict {
        if self.options.clients_only {
            Ok(())
        } else {
            verdict
        }
    }
}
