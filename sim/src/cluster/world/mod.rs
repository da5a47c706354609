//! A cluster, its clients and its judges, stepped event by event.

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
pub mod turns;

use std::collections::BTreeMap;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::ids::{CallId, ConnId, PartitionId};
use seedlog_core::planted::Knobs;
use seedlog_net::client;

use super::check::availability::Availability;
use super::check::groups::StoredGroups;
use super::check::monitor::Monitor;
use super::check::promises::Promises;
use super::check::responses::arrivals::Responses;
use super::check::security::Judge;
use super::check::table::Table;
use super::check::transactions;
use super::clients::Client;
use super::faults::wounds::Damage;
use super::history::proxy::Proxy;
use super::history::{History, Phase};
use super::report::findings::{readable, Findings, Verdict, Violation};
use super::report::timeline::Timeline;
use super::scenario::plan::{Fault, Plan};
use super::world::links::Links;
use super::world::node::Node;
use crate::draws::Draws;
use crate::kernel::queue::Queue;
use crate::kernel::trace::Trace;
use crate::kernel::{self, panic_text};
use crate::wire::hello::Hello;

/// How a plan is run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The number of a planted bug; 0 for none.
    pub bug: u16,
    /// Keep [`Findings::trace`].
    pub trace: bool,
    /// The white box says nothing: only what clients see, panics and liveness count.
    pub clients_only: bool,
}

#[derive(Clone, Debug)]
pub enum Event {
    Start(usize),
    Kernel(usize, kernel::Event),
    Datagram(Bytes),
    Fault(Fault),
    /// A client's next call.
    Act(usize),
    /// A client sends a request, in this version if it names one.
    Send(ConnId, Box<Request>, Option<i16>),
    /// A client gives up its call of this number.
    Timeout(usize, u64),
    /// A client has decoded a response. Without one, its connection is gone.
    Answer(ConnId, Option<(CallId, Response)>),
    /// The request that a fault has held on this connection goes on.
    Release(ConnId),
    /// The power-cut oracle, with a value for its draws.
    Fork(u64),
    /// The fault `lose-quorum`, with a value for its draws.
    LoseQuorum(u64),
    /// The power is cut on a copy of this node's disk.
    Restart(usize),
    /// See whether the phase is over.
    Look,
}

/// A client's end of a connection.
#[derive(Clone)]
pub struct Connection {
    pub node: usize,
    pub codec: client::Connection,
    /// Its ApiVersions request, until that is answered.
    pub hello: Option<Hello>,
    pub opened_us: u64,
    /// When the client last sent something.
    pub used_us: u64,
    /// A fault makes its bytes vanish.
    pub is_cut: bool,
    /// It has carried a Produce with acks=0.
    pub has_unanswered: bool,
    /// The broker has answered a request on it.
    pub has_response: bool,
    /// When it sent an AddOffsetsToTxn, until a later request is answered.
    pub added_offsets_us: Option<u64>,
}

/// What a client has sent on a connection since the fault `hold-request` has struck that.
#[derive(Clone)]
pub struct HeldRequest {
    pub node: usize,
    pub bytes: Vec<u8>,
    /// It arrives with the client's call of this number.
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
    /// The rule that a check has found broken in the middle of the kernel's work.
    pub broken: Option<Violation>,
    pub nodes: Vec<Node>,
    pub links: Links,
    pub clients: Vec<Client>,
    pub connections: BTreeMap<ConnId, Connection>,
    pub held: BTreeMap<ConnId, HeldRequest>,
    /// Faults that wait for their cue.
    pub lurking: Vec<Fault>,
    pub last_struck: usize,
    /// Those that a rolling restart has yet to stop, the next one last.
    pub rolling: Vec<usize>,
    /// Datagrams that were sent in this phase.
    pub datagrams: u64,
    /// Events since the last look.
    pub events: u64,
    /// When the last fault of a drill ends.
    pub blow_until_us: u64,
    /// The last look that found a controller.
    pub controlled_us: u64,
    /// In a mild plan: the controller's epoch, once all nodes were up and unfenced.
    pub steady_epoch: Option<i32>,
    pub damage: Damage,
    pub monitor: Monitor,
    pub availability: Availability,
    pub responses: Responses,
    pub tables: BTreeMap<PartitionId, Table>,
    pub groups: StoredGroups,
    pub promises: Promises,
    pub security: Judge,
    pub transactions: transactions::Judge,
    pub history: History,
    pub findings: Findings,
    /// Kept only for a run that is to be explained.
    pub timeline: Option<Timeline>,
}

/// The verdict of these steps. A panic in them is a broken rule.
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
            lurking: Vec::new(),
            last_struck: 0,
            rolling: Vec::new(),
            datagrams: 0,
            events: 0,
            blow_until_us: 0,
            controlled_us: 0,
            steady_epoch: None,
            damage: Damage::default(),
            connections: BTreeMap::new(),
            held: BTreeMap::new(),
            availability: Availability::default(),
            responses: Responses::default(),
            tables: BTreeMap::new(),
            groups: StoredGroups::default(),
            promises: Promises::default(),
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

    /// Acts on the plan's `with` lines. The floors depend on their counts.
    fn add_features(&mut self) {
        for name in self.plan.feature_counters() {
            self.findings.count(name);
        }
        if let Some(http) = self.plan.workload.http {
            let knobs = Knobs {
                number: self.options.bug,
                ..Knobs::default()
            };
            self.history.proxy = Proxy::new(http.timeout_ms, knobs);
        }
    }

    /// Takes these steps, and completes the findings.
    pub fn judge(&mut self, steps: impl FnOnce(&mut Self) -> Verdict) {
        if let Err((rule, text)) = catching_panics(|| steps(self)) {
            // A panic may follow from what was broken before it.
            let (rule, text) = self.broken.take().unwrap_or((rule, text));
            self.findings.violation = Some((rule, readable(&text)));
            // A fork has left its own.
            if self.findings.dump.is_empty() {
                self.findings.dump = readable(&self.dump());
            }
        }
        if self.history.phase != Phase::Chaos {
            for fault in std::mem::take(&mut self.lurking) {
                self.not_as_planned(fault, "its cue never came");
            }
        }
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
            Event::Kernel(node, event) => kernel::take(&mut self.host(node), event),
            Event::Datagram(bytes) => self.receive(bytes)?,
            Event::Fault(fault) => self.fault(fault),
            Event::Act(client) => self.act(client)?,
            Event::Send(conn, request, version) => self.send_call(conn, &request, version),
            Event::Timeout(client, call) => self.time_out(client, call)?,
            Event::Release(conn) => self.release(conn),
            Event::Fork(value) => self.fork(value)?,
            Event::LoseQuorum(value) => self.lose_quorum(value)?,
            Event::Restart(node) => self.check_restart(node)?,
            Event::Answer(conn, response) => self.answer(conn, response)?,
            Event::Look => self.look()?,
        }
        self.broken.take().map_or(Ok(()), Err)
    }

    /// A verdict of the white box, if that is listened to.
    pub fn inside(&self, verdict: Verdict) -> Verdict {
        match self.options.clients_only {
            true => Ok(()),
            false => verdict,
        }
    }
}
