//! The driver of every test broker in core and net: it runs the shards of one broker on one thread.
//!
//! The disk is in memory, and time moves only when the test moves it. By default the driver carries out every effect
//! at once. A test can hold back disk operations, CPU jobs, messages between shards and responses.

#![allow(dead_code, reason = "core and net each use a part of the driver")]

mod config;
pub mod disk;

pub use config::*;

use std::collections::{BTreeSet, VecDeque};

use seedlog_core::api::{Request, Response};
use seedlog_core::config::{ClientListener, Config};
use seedlog_core::contract::{
    CloseReason, Effects, Halt, Input, LoginJob, Origin, ShardEvent, ShardMessage, ShardResponse,
};
use seedlog_core::disk::{DiskOp, DiskRequest, DiskResult};
use seedlog_core::ids::{ConnId, RequestId, ShardId};
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};
use seedlog_core::work::WorkJob;

use disk::Disk;

/// Performs a disk operation in place of the driver, or returns `None` to hold it back.
type DiskHook = Box<dyn FnMut(&mut Disk, &DiskRequest) -> Option<DiskResult>>;

/// The shards of one broker, with their disk and their clock.
pub struct Driver {
    pub shards: Vec<Shard>,
    /// The queued inputs, each with the index of its shard.
    pub inputs: VecDeque<(usize, Input)>,
    pub disk: Disk,
    pub now: Now,
    /// Check the invariants after every turn, and not only when no input is queued.
    pub checks_every_turn: bool,

    disk_hook: Option<DiskHook>,
    pub held_disk_ops: Vec<(usize, DiskOp)>,
    /// While this is set, CPU jobs wait here.
    pub held_jobs: Option<Vec<(usize, WorkJob)>>,
    /// The sender and the receiver of the messages that are held back.
    stalled_link: Option<(ShardId, ShardId)>,
    pub held_messages: Vec<ShardMessage>,
    /// No socket takes any response.
    pub nobody_reads: bool,
    /// The sockets of these connections take no response.
    pub not_reading: BTreeSet<u64>,
    /// Replaces the controller's next response.
    pub next_admin_response: Option<Response>,

    /// The listeners of the next boot.
    pub listeners: Vec<ClientListener>,
    /// The login jobs, which the test must run.
    pub logins: Vec<LoginJob>,
    /// The connections that a quota has paused.
    pub paused: BTreeSet<ConnId>,

    pub responses: Vec<(ConnId, RequestId, Response)>,
    pub closes: Vec<(ConnId, CloseReason)>,
    /// The events so far, each with the index of its shard.
    pub events: Vec<(usize, ShardEvent)>,
    /// The halts since the last boot.
    pub halts: Vec<Halt>,
    /// The number of CPU jobs so far.
    pub jobs: usize,
    /// The number of times that a shard has woken a fetch.
    pub wakes: usize,

    connected: BTreeSet<ConnId>,
    requests: u64,
}

impl Driver {
    /// A driver with an empty disk and no shards.
    pub fn new() -> Driver {
        Driver {
            shards: Vec::new(),
            inputs: VecDeque::new(),
            disk: Disk::default(),
            now: Now {
                mono: Instant(1_000_000_000),
                wall_ms: 1_700_000_000_000,
            },
            checks_every_turn: true,
            disk_hook: None,
            held_disk_ops: Vec::new(),
            held_jobs: None,
            stalled_link: None,
            held_messages: Vec::new(),
            nobody_reads: false,
            not_reading: BTreeSet::new(),
            next_admin_response: None,
            listeners: Vec::new(),
            logins: Vec::new(),
            paused: BTreeSet::new(),
            responses: Vec::new(),
            closes: Vec::new(),
            events: Vec::new(),
            halts: Vec::new(),
            jobs: 0,
            wakes: 0,
            connected: BTreeSet::new(),
            requests: 0,
        }
    }

    /// Kills the running shards, and boots one shard per config and seed on the files as they are.
    pub fn boot(&mut self, shards: impl IntoIterator<Item = (Config, [u8; 32])>) {
        self.shards.clear();
        self.inputs.clear();
        self.held_disk_ops.clear();
        self.held_messages.clear();
        self.halts.clear();
        self.connected.clear();
        for (at, (config, seed)) in shards.into_iter().enumerate() {
            let mut out = Effects::default();
            let listeners = self.listeners.clone();
            self.shards.push(Shard::boot_with_listeners(
                config, listeners, seed, self.now, &mut out,
            ));
            self.carry_out(at, out);
        }
        self.run_until_halt();
    }

    /// Whether every shard serves clients.
    pub fn is_ready(&self) -> bool {
        self.shards.iter().all(Shard::is_ready)
    }

    /// The reason of a fatal halt since the last boot.
    pub fn failure(&self) -> Option<&String> {
        self.halts.iter().find_map(|halt| match halt {
            Halt::Fatal(reason) => Some(reason),
            Halt::Clean | Halt::Again => None,
        })
    }

    /// Runs turns of one input each until nothing is due at this time. Panics if a shard fails.
    pub fn run(&mut self) {
        self.run_until_halt();
        assert_eq!(self.failure(), None);
    }

    /// [`Driver::run`] for a test that expects a shard to fail. That ends the turns of all shards.
    pub fn run_until_halt(&mut self) {
        while self.failure().is_none() {
            let now = self.now;
            let next = self.inputs.pop_front();
            let is_idle = next.is_none();
            let mut turns = 0..self.shards.len();
            if let Some((at, input)) = next {
                let mut out = Effects::default();
                self.shards[at].handle(now, input, &mut out);
                self.carry_out(at, out);
                turns = at..at + 1;
            }
            for at in turns {
                let mut out = Effects::default();
                self.shards[at].settle(now, &mut out);
                if is_idle || self.checks_every_turn {
                    self.shards[at].check();
                }
                self.carry_out(at, out);
            }
            let is_due = self.next_deadline().is_some_and(|at| at <= now.mono);
            if is_idle && self.inputs.is_empty() && !is_due {
                return;
            }
        }
    }

    /// The earliest deadline of any shard.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.shards.iter().filter_map(Shard::next_deadline).min()
    }

    /// Moves both clocks forward. No turn runs.
    pub fn advance(&mut self, millis: u64) {
        self.now.mono = self.now.mono.plus_millis(millis);
        self.now.wall_ms += millis as i64;
    }

    /// Moves both clocks forward in one step, as if the process had been stopped, and then runs.
    pub fn stop_for(&mut self, millis: u64) {
        self.advance(millis);
        self.run();
    }

    /// Carries out the effects of one shard, and queues the inputs that result.
    pub fn carry_out(&mut self, at: usize, out: Effects) {
        out.disk.into_iter().for_each(|op| self.disk_op(at, op));
        self.jobs += out.work.len();
        for job in out.work {
            match &mut self.held_jobs {
                Some(held) => held.push((at, job)),
                None => self.run_job(at, &job),
            }
        }
        for (to, message) in out.neighbours {
            self.deliver(ShardId(at as u16), to, message);
        }
        // A driver of a single broker need not deliver datagrams.
        let node = self.shards[at].config().node;
        assert!(out.peers.iter().all(|it| it.to.node != node));
        for (conn, id, response) in out.replies {
            if !self.nobody_reads && !self.not_reading.contains(&conn.0) {
                let bytes = response.held_bytes();
                self.inputs.push_back((at, Input::Sent { conn, bytes }));
            }
            self.responses.push((conn, id, response));
        }
        self.logins.extend(out.logins);
        for (conn, is_paused) in out.pauses {
            let is_new = if is_paused {
                self.paused.insert(conn)
            } else {
                self.paused.remove(&conn)
            };
            assert!(is_new, "pauses and releases alternate");
        }
        self.closes.extend(out.closes);
        self.events.extend(out.notes.into_iter().map(|it| (at, it)));
        self.halts.extend(out.halt);
    }

    fn deliver(&mut self, from: ShardId, to: ShardId, mut message: ShardMessage) {
        if self.stalled_link == Some((from, to)) {
            return self.held_messages.push(message);
        }
        match &mut message {
            ShardMessage::Wake { .. } => self.wakes += 1,
            ShardMessage::Answer {
                answer: ShardResponse::Admin(response),
                ..
            } => {
                if let Some(replacement) = self.next_admin_response.take() {
                    *response = replacement;
                }
            }
            _ => {}
        }
        let input = Input::Neighbour { from, message };
        self.inputs.push_back((to.0.into(), input));
    }

    /// Holds back all messages from one shard to another, until [`Driver::resume_link`].
    pub fn stall_link(&mut self, from: u16, to: u16) {
        assert_eq!(self.stalled_link, None, "one link at a time");
        self.stalled_link = Some((ShardId(from), ShardId(to)));
    }

    /// Delivers the held messages in their order.
    pub fn resume_link(&mut self) {
        let (from, to) = self.stalled_link.take().expect("a stalled link");
        for message in std::mem::take(&mut self.held_messages) {
            self.deliver(from, to, message);
        }
        self.run();
    }

    /// Runs a CPU job, and queues its result for its shard.
    pub fn run_job(&mut self, at: usize, job: &WorkJob) {
        let result = seedlog_core::work::run(&job.request);
        self.inputs
            .push_back((at, Input::Work { id: job.id, result }));
    }

    fn disk_op(&mut self, at: usize, op: DiskOp) {
        let result = match &mut self.disk_hook {
            Some(hook) => hook(&mut self.disk, &op.request),
            None => Some(self.disk.run(op.request.clone())),
        };
        match result {
            Some(result) => self
                .inputs
                .push_back((at, Input::Disk { op: op.op, result })),
            None => self.held_disk_ops.push((at, op)),
        }
    }

    /// Passes every disk operation to `hook` from now on.
    pub fn hook_disk(
        &mut self,
        hook: impl FnMut(&mut Disk, &DiskRequest) -> Option<DiskResult> + 'static,
    ) {
        self.disk_hook = Some(Box::new(hook));
    }

    /// Holds back the disk operations for which `stalls` is true, until [`Driver::resume_disk`].
    pub fn stall_disk(&mut self, stalls: impl Fn(&DiskRequest) -> bool + 'static) {
        self.hook_disk(move |disk, request| (!stalls(request)).then(|| disk.run(request.clone())));
    }

    /// Removes the disk hook, and performs the operations that it held back.
    pub fn resume_disk(&mut self) {
        self.disk_hook = None;
        for (at, op) in std::mem::take(&mut self.held_disk_ops) {
            self.disk_op(at, op);
        }
        self.run_until_halt();
    }

    /// The index of the shard that serves a connection.
    pub fn shard_of(&self, conn: u64) -> usize {
        conn as usize % usize::from(self.shards[0].config().shards)
    }

    /// Opens a connection from this origin.
    pub fn connect(&mut self, conn: u64, origin: Origin) {
        let at = self.shard_of(conn);
        let conn = ConnId(conn);
        let origin = Box::new(origin);
        self.connected.insert(conn);
        self.inputs
            .push_back((at, Input::ConnectTo { conn, origin }));
        self.run();
    }

    /// Queues a request that holds `held` bytes. Its connection is opened on first use.
    pub fn queue(&mut self, conn: u64, request: Request, held: u64) -> RequestId {
        self.requests += 1;
        let at = self.shard_of(conn);
        let conn = ConnId(conn);
        let call = RequestId(self.requests);
        if self.connected.insert(conn) {
            self.inputs.push_back((at, Input::Connect { conn }));
        }
        let input = Input::Client {
            conn,
            call,
            request,
            held,
        };
        self.inputs.push_back((at, input));
        call
    }

    /// Closes a connection from the client's side.
    pub fn hang_up(&mut self, conn: u64) {
        let at = self.shard_of(conn);
        let conn = ConnId(conn);
        self.connected.remove(&conn);
        self.inputs.push_back((at, Input::Hangup { conn }));
        self.run();
    }

    /// Takes the response to a request, if it has come.
    pub fn take_response(&mut self, id: RequestId) -> Option<Response> {
        let at = self.responses.iter().position(|it| it.1 == id)?;
        Some(self.responses.remove(at).2)
    }

    /// Runs until a request has its response, for up to five seconds of the test's time.
    pub fn wait(&mut self, id: RequestId) -> Response {
        self.run();
        for _ in 0..500 {
            match self.take_response(id) {
                Some(response) => return response,
                None => self.stop_for(10),
            }
        }
        panic!("{id:?} was never answered");
    }
}
