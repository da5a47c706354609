//! The event loop of one shard's thread.
//!
//! Each turn feeds the waiting events and client requests to the core, and lets it settle. It then dispatches the
//! core's effects to the disk threads, the CPU pool, other shards, peers and client sockets.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH};

use seedlog_core::config::{ClientListener, Config};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{CloseReason, Effects, Halt, Input, Note};
use seedlog_core::ids::{CallId, ConnId, PartitionId, ShardId};
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};
use seedlog_net::server::{Connection, Waiting};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::time::Sleep;
use tracing::Level;

use crate::disk::executor::Executor;
use crate::disk::space::Space;
use crate::http::Inquiries;
use crate::logging::events;
use crate::logging::rate_limit::{Folded, Rarely};
use crate::logging::writer::log;
use crate::server::acceptor::Place;
use crate::server::event::{Event, Inquiry};
use crate::server::journal_startup::Rings;
use crate::server::peers::Peers;
use crate::server::sockets::{self, Intake, Link, Tasks};

/// The fairness limits of one turn: connections polled, and request bytes decoded per connection.
const CONNS_PER_TURN: usize = 256;
const BYTES_PER_CONN: u64 = 256 << 10;
/// A request that the codec handles without the core counts as this many bytes, for the work of building its response.
const ANSWERED_HERE: u64 = 4 << 10;
/// Responses are sent before the end of a turn once this many are waiting.
const REPLIES_AT_ONCE: usize = 64;
/// The limit for unsent ApiVersions responses, which the core does not account for.
const UNTOLD_BYTES: usize = 16 << 10;
/// The maximum time that a clean shutdown waits for clients to read their responses.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// The loop yields to the socket tasks at least once in this many turns.
const SOCKETS_EVERY: u64 = 8;
/// The event buffer keeps this capacity between turns.
const EVENTS_KEPT: usize = 64;
/// Invariants are checked once in this many turns.
const CHECK_EVERY: u64 = 4096;

/// The channels and shared state that connect a shard's thread to the rest of the broker.
pub struct Lanes {
    /// This shard's incoming events.
    pub events: UnboundedReceiver<Event>,
    /// The sending end of `events` of every shard, this one included.
    pub shards: Vec<UnboundedSender<Event>>,
    /// Other brokers, if there are any.
    pub peers: Option<Arc<Peers>>,
    /// The prefix of this shard's log lines.
    pub label: String,
    /// Disk operations.
    pub disk: Executor,
    /// CPU jobs.
    pub work: crate::server::cpu_pool::Jobs,
    /// Reports this shard's halt to the main thread.
    pub halted: UnboundedSender<(ShardId, Halt)>,
    /// Reports [`Note::Ready`] and [`Note::HandedOver`] to the main thread.
    pub stages: UnboundedSender<Note>,
    /// The origin of the monotonic clock of all shards.
    pub started: StdInstant,
    /// The size and free space of the data directory's file system.
    pub space: Arc<Space>,
    /// The state that the HTTP server reports.
    pub health: Arc<crate::http::Health>,
    /// Admits the shard to read its journal.
    pub rings: Rings,
}

/// A client connection and its tasks.
struct Client {
    link: Rc<Link>,
    tasks: Tasks,
    peer: SocketAddr,
}

/// The kinds of requests that have separate memory budgets.
const KINDS: [Waiting; 4] = {
    const fn kind(produce: bool, small: bool) -> Waiting {
        Waiting { produce, small }
    }
    [
        kind(true, true),
        kind(true, false),
        kind(false, true),
        kind(false, false),
    ]
};

struct Loop {
    me: ShardId,
    config: Config,
    started: StdInstant,
    shard: Shard,
    lanes: Lanes,
    /// The events of a turn; empty between turns.
    events: Vec<Event>,
    /// Set to the core's deadline. Moving it to a later time costs next to nothing, and a new one may cost a system call.
    timer: Pin<Box<Sleep>>,
    intake: Rc<Intake>,
    clients: BTreeMap<ConnId, Client>,
    /// Connections whose next request waits for its memory budget, by [`KINDS`].
    blocked: [VecDeque<ConnId>; KINDS.len()],
    next_conn: u64,
    turns: u64,
    /// The last partition whose invariants were checked.
    checked: Option<PartitionId>,
    closing: Rarely,
    damage: Folded,
    full_disk: events::FullDisk,
    inquiries: Inquiries,
}

fn now(started: StdInstant) -> Now {
    let wall = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Now {
        mono: Instant(started.elapsed().as_nanos() as u64),
        wall_ms: wall.as_millis() as i64,
    }
}

/// Describes why the core has closed a connection.
fn reason(why: CloseReason) -> &'static str {
    match why {
        CloseReason::UnansweredFailure => {
            "a produce request with acks=0 failed, and closing is the only way to report that"
        }
        CloseReason::Idle => "the client was idle for connections.max.idle.ms",
        CloseReason::StalledRequest => "the client stalled in the middle of a request",
        CloseReason::StalledReader => "the client does not read its responses",
    }
}

/// Runs a shard until it halts.
pub async fn run(config: Config, listeners: Vec<ClientListener>, seed: [u8; 32], lanes: Lanes) {
    let started = lanes.started;
    let me = config.shard;
    if lanes.peers.is_some() {
        tokio::spawn(crate::server::memory::purge_this_thread());
    }
    let mut out = Effects::default();
    let mut recovering = lanes.rings.admit(&config).await;
    let shard = Shard::boot_with_listeners(config.clone(), listeners, seed, now(started), &mut out);
    let mut this = Loop {
        me,
        config,
        started,
        shard,
        lanes,
        events: Vec::new(),
        timer: Box::pin(tokio::time::sleep_until(started.into())),
        intake: Intake::new(),
        clients: BTreeMap::new(),
        blocked: Default::default(),
        // The shard id in the top bits makes connection ids unique across shards.
        next_conn: u64::from(me.0) << 48,
        turns: 0,
        checked: None,
        damage: Folded::default(),
        full_disk: events::FullDisk::default(),
        inquiries: Inquiries::default(),
        closing: Rarely::every(Duration::from_secs(5)),
    };
    let mut over = this.hand_out(&mut out);
    let halt = loop {
        match over {
            Some(halt) => break halt,
            None => over = this.turn(&mut out).await,
        }
        recovering.take_if(|_| this.shard.has_recovered());
    };
    if halt == Halt::Clean {
        // Send the queued responses before the process exits.
        let drained = async {
            for client in this.clients.values() {
                client.link.drained().await;
            }
        };
        let _ = tokio::time::timeout(DRAIN_MAX, drained).await;
    }
    let _ = this.lanes.halted.send((me, halt));
}

impl Loop {
    /// Waits until there is work. Returns the event that ended the wait, if there was one.
    async fn wait(&mut self) -> Option<Event> {
        if self.turns.is_multiple_of(SOCKETS_EVERY) {
            // Under a steady stream of events, sockets would otherwise wait for up to 128 of them (tokio's budget).
            tokio::task::yield_now().await;
        }
        let deadline = self.shard.next_deadline();
        let deadline = deadline.map(|at| self.started + Duration::from_nanos(at.0));
        if self.intake.has_noted() || deadline.is_some_and(|at| at <= StdInstant::now()) {
            // There is work already, but sockets and timers must still be polled.
            tokio::task::yield_now().await;
            return None;
        }
        if self.intake.has_sent() {
            // This happens after every response, and polling the sockets first would cost more than the turn.
            return None;
        }
        if let Some(at) = deadline.filter(|at| *at != self.timer.deadline().into_std()) {
            self.timer.as_mut().reset(at.into());
        }
        tokio::select! {
            biased;
            event = self.lanes.events.recv() => event,
            () = self.intake.stirred.notified() => None,
            () = &mut self.timer, if deadline.is_some() => None,
        }
    }

    /// Waits for work and runs one turn. Returns the halt, if the shard has halted.
    async fn turn(&mut self, out: &mut Effects) -> Option<Halt> {
        let mut events = std::mem::take(&mut self.events);
        events.extend(self.wait().await);
        while let Ok(event) = self.lanes.events.try_recv() {
            events.push(event);
        }
        let now = now(self.started);
        for event in events.drain(..) {
            match event {
                Event::Input(Input::Peer(datagram)) => self.hear(now, datagram, out),
                Event::Input(input) => self.shard.handle(now, input, out),
                Event::Peer(datagram, _room) => self.hear(now, datagram, out),
                Event::Inquiry(inquiry) => self.inquire(now, inquiry, out),
                Event::Accepted(stream, place) => self.accept(now, stream, place, out),
            }
        }
        events.shrink_to(EVENTS_KEPT);
        self.events = events;
        for (conn, bytes) in self.intake.take_sent() {
            self.shard.handle(now, Input::Sent { conn, bytes }, out);
        }
        self.look_at_clients(now, out);
        self.shard.settle(now, out);
        self.turns += 1;
        if self.turns.is_multiple_of(CHECK_EVERY) {
            self.checked = self.shard.check_sample(self.checked);
        }
        let over = self.hand_out(out);
        self.intake.set_room(self.shard.appetite().frame_bytes);
        if (0..KINDS.len()).any(|kind| !self.blocked[kind].is_empty() && self.has_room(kind)) {
            self.intake.stirred.notify_one();
        }
        over
    }

    fn hear(&mut self, now: Now, datagram: Box<Datagram>, out: &mut Effects) {
        if let Some(other) = self.inquiries.hear(&self.shard, datagram, &mut out.peers) {
            self.shard.handle(now, Input::Peer(other), out);
        }
    }

    fn inquire(&mut self, now: Now, inquiry: Inquiry, out: &mut Effects) {
        match inquiry {
            Inquiry::Call(request, caller) => {
                let (conn, call, request) = (self.new_conn(), CallId(0), *request);
                self.inquiries.call(conn, caller);
                self.shard.handle(now, Input::Connect { conn }, out);
                let held = request.heap_bytes();
                self.shard.handle(
                    now,
                    Input::Client {
                        conn,
                        call,
                        request,
                        held,
                    },
                    out,
                );
            }
            Inquiry::HighWatermarks(partitions, answers) => {
                out.peers
                    .extend(self.inquiries.ask(&self.shard, partitions, answers))
            }
        }
    }

    fn new_conn(&mut self) -> ConnId {
        self.next_conn += 1;
        ConnId(self.next_conn - 1)
    }

    /// Whether a request of this kind may be decoded now.
    fn has_room(&self, kind: usize) -> bool {
        let Waiting { produce, small } = KINDS[kind];
        self.shard.appetite().of(produce, small) > 0
    }

    fn accept(&mut self, now: Now, stream: std::net::TcpStream, place: Place, out: &mut Effects) {
        let Ok(stream) = TcpStream::from_std(stream) else {
            return;
        };
        // A connection that is already closed has no address.
        let (Ok(local), Ok(peer)) = (stream.local_addr(), stream.peer_addr()) else {
            return;
        };
        let _ = stream.set_nodelay(true);
        let _ = rustix::net::sockopt::set_socket_keepalive(&stream, true);
        let (conn, listener) = (self.new_conn(), place.listener);
        let host = local.ip().to_string();
        let codec = Connection::new(host, local.port(), self.config.limits)
            .with_peer(&peer.ip().to_string());
        let (link, tasks) = sockets::serve(conn, stream, place, codec, &self.intake);
        self.clients.insert(conn, Client { link, tasks, peer });
        self.shard
            .handle(now, Input::ConnectTo { conn, listener }, out);
    }

    /// Decodes the requests that have arrived, as far as the memory budgets allow.
    fn look_at_clients(&mut self, now: Now, out: &mut Effects) {
        let mut noted = self.intake.take_noted();
        let later = noted.split_off(noted.len().min(CONNS_PER_TURN));
        // Rotate the order of the kinds, because the first may use up a shared budget.
        for kind in (0..KINDS.len()).map(|kind| (kind + self.turns as usize) % KINDS.len()) {
            let blocked = match self.has_room(kind) {
                true => self.blocked[kind].len().min(CONNS_PER_TURN),
                false => 0,
            };
            for conn in self.blocked[kind].drain(..blocked) {
                if let Some(client) = self.clients.get(&conn) {
                    let lists = client.link.blocked.get();
                    client.link.blocked.set(lists & !(1 << kind));
                    noted.push_back(conn);
                }
            }
        }
        // Requeue the deferred connections now, so that they precede this turn's connections in the next turn.
        for conn in later {
            if let Some(client) = self.clients.get(&conn) {
                client.link.looked_at();
                client.link.note();
            }
        }
        for conn in noted {
            self.look_at_client(now, conn, out);
            // Send responses early. The core releases a closed connection's memory, but its responses still occupy it
            // here.
            if out.replies.len() >= REPLIES_AT_ONCE {
                self.answer(out);
            }
        }
    }

    fn look_at_client(&mut self, now: Now, conn: ConnId, out: &mut Effects) {
        let Some(link) = self.clients.get(&conn).map(|client| client.link.clone()) else {
            return;
        };
        link.looked_at();
        if let Some(close) = link.take_broken() {
            return self.refuse(now, &link, conn, &close.reason, out);
        }
        let decoded = self.decode(now, &link, conn, out);
        if link.unsent_apart() > 0 {
            link.flush();
        }
        if let Err(close) = decoded {
            return self.refuse(now, &link, conn, &close.reason, out);
        }
        let (buffered, whole) = {
            let codec = link.codec.borrow();
            (codec.buffered_bytes(), codec.has_frame())
        };
        if link.told.replace((buffered, whole)) != (buffered, whole) {
            let bytes = buffered as u64;
            let receiving = Input::Receiving { conn, bytes, whole };
            self.shard.handle(now, receiving, out);
        }
        link.has_told();
        // A client that has closed its sending side (`nc -N`) still gets its responses, as with Kafka.
        if link.is_lost() || (!whole && link.has_ended() && link.is_answered()) {
            self.clients.remove(&conn);
            return self.shard.handle(now, Input::Hangup { conn }, out);
        }
        if link.is_leaving() && !link.told_leaving.replace(true) {
            self.shard.handle(now, Input::Leaving { conn }, out);
        }
        if !whole {
            link.read_on();
        }
    }

    /// Decodes a client's requests and passes them to the core, up to its share of a turn.
    fn decode(
        &mut self,
        now: Now,
        link: &Link,
        conn: ConnId,
        out: &mut Effects,
    ) -> Result<(), seedlog_net::server::Close> {
        let mut taken = 0;
        let mut codec = link.codec.borrow_mut();
        if let Some(image) = self.shard.image() {
            codec.tell_level(image);
        }
        while let Some(mut waiting) = codec.waiting() {
            // Only produce requests run concurrently. Any other request behind an in-flight one would just wait in the
            // budget for small requests, and many of them would block those that can be served at once.
            waiting.small &= waiting.produce || codec.pending_calls() == 0;
            let kind = KINDS.iter().position(|kind| *kind == waiting);
            let kind = kind.unwrap_or_default();
            if !self.has_room(kind) {
                let lists = link.blocked.get();
                if lists & 1 << kind == 0 {
                    link.blocked.set(lists | 1 << kind);
                    self.blocked[kind].push_back(conn);
                }
                break;
            }
            let most = UNTOLD_BYTES + self.config.limits.unsent_per_connection as usize;
            let is_full = || link.unsent() > most || link.unsent_apart() > UNTOLD_BYTES;
            if is_full() {
                link.flush();
                if is_full() {
                    // The connection is polled again once the socket has drained.
                    break;
                }
            }
            if taken >= BYTES_PER_CONN {
                link.note();
                break;
            }
            match codec.decode()? {
                Some(call) => {
                    taken += call.held;
                    let input = Input::Client {
                        conn,
                        call: call.call,
                        request: call.request,
                        held: call.held,
                    };
                    self.shard.handle(now, input, out);
                }
                None => {
                    taken += ANSWERED_HERE;
                    link.answer(codec.take_output(), 0);
                }
            }
        }
        Ok(())
    }

    /// Closes a connection that has sent an invalid request, as Kafka does.
    fn refuse(&mut self, now: Now, link: &Rc<Link>, conn: ConnId, why: &str, out: &mut Effects) {
        // Earlier requests still get their responses.
        self.answer(out);
        if let Some(client) = self.clients.remove(&conn) {
            client.tasks.end_gracefully(link.clone());
            self.tell_closed(client.peer, why);
        }
        self.shard.handle(now, Input::Hangup { conn }, out);
    }

    fn tell_closed(&mut self, peer: SocketAddr, why: &str) {
        let text = format!("closed the connection from {peer}: {why}");
        self.closing.log(Level::INFO, &text);
    }

    /// Dispatches the effects of a turn. Returns the halt, if the shard has halted.
    fn hand_out(&mut self, out: &mut Effects) -> Option<Halt> {
        for op in out.disk.drain(..) {
            self.lanes.disk.submit(op);
        }
        for job in out.work.drain(..) {
            self.lanes.work.send(self.me, job);
        }
        for (to, message) in out.neighbours.drain(..) {
            let input = Input::Neighbour {
                from: self.me,
                message,
            };
            // This fails only if the shard has ended, and then the broker is stopping.
            let _ = self.lanes.shards[usize::from(to.0)].send(Event::Input(input));
        }
        for datagram in out.peers.drain(..) {
            if datagram.to.node == self.config.node {
                if let Some(to) = datagram.receiver(self.config.quorum()) {
                    let input = Input::Peer(Box::new(datagram));
                    let _ = self.lanes.shards[usize::from(to.0)].send(Event::Input(input));
                }
            } else if let Some(peers) = &self.lanes.peers {
                peers.send(datagram);
            } else {
                out.halt = Some(Halt::Fatal(events::needs_peer_port(datagram.to.node)));
            }
        }
        self.answer(out);
        if let (Some(seen), true) = (&self.lanes.health.cluster, self.config.is_quorum()) {
            seen.look(self.config.node, self.shard.image(), &out.notes);
        }
        for note in out.notes.drain(..) {
            if let Some(seen) = &self.lanes.health.cluster {
                seen.note(self.config.shard, &note);
            }
            if let (Note::PeerAddress { node, address }, Some(peers)) = (&note, &self.lanes.peers) {
                peers.locate(*node, address);
            }
            if matches!(note, Note::Ready | Note::HandedOver) {
                // This fails only if the main thread has already stopped.
                let _ = self.lanes.stages.send(note.clone());
            }
            if let Some(text) = events::text(&self.config, &note) {
                let (level, text) = (events::level(&note), format!("{}{text}", self.lanes.label));
                match note {
                    Note::FaultyRange { .. } => self.damage.log(level, &text),
                    Note::DiskFull => self.full_disk.began(level, &text),
                    Note::DiskFullOver => self.full_disk.ended(level, text),
                    _ => log(level, &text),
                }
            }
        }
        out.halt.take().map(|halt| match halt {
            Halt::Fatal(reason) => Halt::Fatal(events::refusal(
                &self.config,
                reason,
                self.shard.halt_cause(),
                self.lanes.peers.is_some(),
            )),
            other => other,
        })
    }

    /// Writes responses to their sockets, and closes the connections that the core has given up.
    fn answer(&mut self, out: &mut Effects) {
        let mut written = Vec::new();
        for (conn, call, mut response) in out.replies.drain(..) {
            if let Some(client) = self.clients.get(&conn) {
                let link = &client.link;
                self.lanes.space.fill_in(&mut response);
                let held = response.held_bytes();
                let mut codec = link.codec.borrow_mut();
                codec.reply(call, response);
                link.answer(codec.take_output(), held);
                if codec.has_frame() || link.has_ended() {
                    // The next request may have waited for this response, or this was the last one.
                    link.note();
                }
                if written.last() != Some(&conn) {
                    written.push(conn);
                }
            } else if let Some(caller) = self.inquiries.caller(conn) {
                // The scrape may have timed out.
                let _ = caller.send(response);
                let _ = self.lanes.shards[usize::from(self.me.0)]
                    .send(Event::Input(Input::Hangup { conn }));
            }
        }
        for client in written.iter().filter_map(|conn| self.clients.get(conn)) {
            client.link.flush();
        }
        for (conn, why) in out.closes.drain(..) {
            self.inquiries.caller(conn);
            let Some(client) = self.clients.remove(&conn) else {
                continue;
            };
            self.tell_closed(client.peer, reason(why));
            if why.is_graceful() {
                client.tasks.end_gracefully(client.link);
            }
        }
    }
}
