//! A cluster, its clients and its judges, stepped event by event.

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::contract::Input;
use seedlog_core::disk::DiskOp;
use seedlog_core::ids::{CallId, ConnId};

use super::clients::Client;
use super::findings::{readable, Findings, Verdict};
use super::history::{History, Phase};
use super::links::Links;
use super::monitor::Monitor;
use super::node::{Node, Place};
use super::plan::{Fault, Plan};
use super::wounds::Damage;
use crate::draws::Draws;
use crate::trace::Rolling;
use crate::world::panic_text;
use crate::world::queue::Queue;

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
    Turn(Place),
    Input(Place, Input),
    Disk(Place, DiskOp),
    Datagram(Bytes),
    Fault(Fault),
    /// A client's next call.
    Act(usize),
    /// A request reaches a node.
    Request(ConnId, CallId, usize, Request),
    /// A call ends; without an answer if its connection broke or its client gave up.
    Answer(ConnId, Option<(CallId, Response)>),
    /// The power-cut oracle, with a value for its draws.
    Fork(u64),
    /// See whether the phase is over.
    Look,
}

#[derive(Clone)]
pub struct World<'a> {
    pub plan: &'a Plan,
    pub options: Options,
    pub now_us: u64,
    pub queue: Queue<Event>,
    pub draws: Draws,
    pub hash: Rolling,
    pub nodes: Vec<Node>,
    pub links: Links,
    pub clients: Vec<Client>,
    /// Faults that wait for their cue.
    pub lurking: Vec<Fault>,
    pub last_struck: usize,
    /// Those that a rolling restart has yet to stop, the next one last.
    pub rolling: Vec<usize>,
    /// Datagrams that were sent in this phase.
    pub datagrams: u64,
    /// Events since the last look.
    pub events: u64,
    /// The last look that found a controller.
    pub controlled_us: u64,
    /// In a mild plan: the controller's epoch, once all nodes were up and unfenced.
    pub steady_epoch: Option<i32>,
    pub damage: Damage,
    pub monitor: Monitor,
    pub history: History,
    pub findings: Findings,
}

/// Run a plan until all has come to rest, or a rule is broken.
pub fn run(plan: &Plan, options: Options) -> Findings {
    judge(World::new(plan, options), World::run)
}

/// The same inside madsim, whose clock follows the world's: a stray clock, draw or thread would show, or panic.
pub fn run_inside_madsim(plan: &Plan, options: Options) -> Findings {
    let steps = |world: &mut World| {
        while !world.is_over() {
            let before_us = world.now_us;
            world.step()?;
            madsim::time::advance(Duration::from_micros(world.now_us - before_us));
        }
        Ok(())
    };
    let plan = plan.clone();
    // madsim seeds the hash maps of a thread only once.
    let thread = std::thread::spawn(move || {
        let runtime = madsim::runtime::Runtime::with_seed_and_config(plan.seed, Default::default());
        runtime.block_on(async move { judge(World::new(&plan, options), steps) })
    });
    thread.join().expect("a world catches its own panics")
}

pub fn judge<'a>(mut world: World<'a>, steps: impl FnOnce(&mut World<'a>) -> Verdict) -> Findings {
    let ran = catch_unwind(AssertUnwindSafe(|| steps(&mut world)));
    if let Err((rule, text)) = ran.unwrap_or_else(|panic| Err(("panic", panic_text(&*panic)))) {
        world.findings.violation = Some((rule, readable(&text)));
        // A fork has left its own.
        if world.findings.dump.is_empty() {
            world.findings.dump = readable(&world.dump());
        }
    }
    if world.history.phase != Phase::Chaos {
        for fault in std::mem::take(&mut world.lurking) {
            world.not_as_planned(fault, "its cue never came");
        }
    }
    let image = world.monitor.newest();
    world.findings.records = world.history.records(|id| image.partition(id).is_some());
    world.findings.name_topics(&world.monitor.names);
    world.findings.hash = world.hash.0;
    world.findings
}

impl World<'_> {
    pub fn new(plan: &Plan, options: Options) -> World<'_> {
        let nodes: Vec<Node> = (0..plan.brokers).map(|it| Node::new(plan, it)).collect();
        let mut world = World {
            plan,
            options,
            now_us: 0,
            queue: Queue::default(),
            draws: Draws::new(plan.seed),
            hash: Rolling(plan.seed),
            monitor: Monitor::new(nodes.iter().map(Node::directory).collect()),
            nodes,
            links: Links::default(),
            clients: Client::all(plan),
            lurking: Vec::new(),
            last_struck: 0,
            rolling: Vec::new(),
            datagrams: 0,
            events: 0,
            controlled_us: 0,
            steady_epoch: None,
            damage: Damage::default(),
            history: History::default(),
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
        world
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
        self.count_event()?;
        match event {
            Event::Turn(place) | Event::Disk(place, _) if !self.lives(place) => {}
            Event::Start(node) => self.start(node)?,
            Event::Turn(place) => self.turn(place)?,
            Event::Input(place, input) => self.deliver(place, input),
            Event::Disk(place, op) => self.disk_op(place, op),
            Event::Datagram(bytes) => self.receive(bytes)?,
            Event::Fault(fault) => self.fault(fault),
            Event::Act(client) => self.act(client),
            Event::Request(conn, call, node, request) => self.request(conn, call, node, request),
            Event::Fork(value) => self.fork(value)?,
            Event::Answer(conn, response) => self.answer(conn, response)?,
            Event::Look => self.look()?,
        }
        Ok(())
    }

    pub fn lives(&self, place: Place) -> bool {
        let node = &self.nodes[place.node];
        node.life == place.life && node.is_up()
    }

    /// A verdict of the white box, if that is listened to.
    pub fn inside(&self, verdict: Verdict) -> Verdict {
        match self.options.clients_only {
            true => Ok(()),
            false => verdict,
        }
    }
}
