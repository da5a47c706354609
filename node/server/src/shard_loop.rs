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

use seedlog_base::logging::closes::{self, CloseLog};
use seedlog_base::logging::events;
use seedlog_base::random;
use seedlog_base::transport::Transport;
use seedlog_core::config::{ClientListener, Config};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{Effects, Halt, Input, Origin, ShardEvent};
use seedlog_core::ids::{ConnId, NodeId, PartitionId, RequestId, ShardId};
use seedlog_core::image::DeadLetterConfigs;
use seedlog_core::metadata::settings_request;
use seedlog_core::principal::Identity;
use seedlog_core::secret::Secret;
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};
use seedlog_disk::executor::Executor;
use seedlog_handle::Handle;
use seedlog_handle::event::{Accepted, Event, Query};
use seedlog_handle::metrics::report::ShardReport;
use seedlog_handle::metrics::shard_queries::PendingQueries;
use seedlog_net::server::Connection;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::time::Sleep;

use crate::budgets::Budget;
use crate::journal_startup::JournalAdmission;
use crate::logins::Logins;
use crate::peers::Peers;
use crate::proxy::{self, Proxy};
use crate::remote::RemoteLink;
use crate::reporter::{Reporter, Requester};
use crate::sockets::{self, ClientSocket, ShardSockets, Tasks};

/// The fairness limits of one turn: connections polled, and request bytes decoded per connection.
const CONNS_PER_TURN: usize = 256;
const BYTES_PER_CONN: u64 = 256 << 10;
/// A request that the codec handles without the core counts as this many bytes, for the work of building its response.
const LOCAL_REQUEST_COST: u64 = 4 << 10;
/// Responses are sent before the end of a turn once this many are waiting.
const REPLIES_AT_ONCE: usize = 64;
/// The limit for unsent ApiVersions responses, which the core does not account for.
const UNTRACKED_BYTES_MAX: usize = 16 << 10;
/// The maximum time that a clean shutdown waits for clients to read their responses.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// The loop yields to the socket tasks at least once in this many turns.
const SOCKETS_EVERY: u64 = 8;
/// The event buffer keeps this capacity between turns.
const EVENTS_KEPT: usize = 64;
/// Invariants are checked once in this many turns.
const CHECK_EVERY: u64 = 4096;

/// The channels and shared state that connect a shard's thread to the rest of the broker.
pub struct ShardContext {
    /// This shard's incoming events.
    pub events: UnboundedReceiver<Event>,
    /// The sending end of `events` of every shard, this one included.
    pub shards: Vec<UnboundedSender<Event>>,
    /// The peer links, if the node has a peer port.
    pub peers: Option<Arc<Peers>>,
    /// The broker's id, if the process runs several. Its log lines then start with that id.
    pub label: Option<NodeId>,
    /// Disk operations.
    pub disk: Executor,
    /// CPU jobs.
    pub work: crate::cpu_pool::Jobs,
    /// Checks of passwords and tokens.
    pub logins: Logins,
    pub remote: RemoteLink,
    /// Reports this shard's halt to the main thread.
    pub halted: UnboundedSender<(ShardId, Halt)>,
    /// Reports [`ShardEvent::Ready`] and [`ShardEvent::HandedOver`] to the main thread.
    pub stages: UnboundedSender<ShardEvent>,
    /// The origin of the monotonic clock of all shards.
    pub started: StdInstant,
    /// The state that the broker's threads share.
    pub handle: Arc<Handle>,
    /// Admits the shard to read its journal.
    pub journal_admission: JournalAdmission,
    pub memory_limit: u64,
}

/// A client connection and its tasks.
struct Client {
    socket: Rc<ClientSocket>,
    tasks: Tasks,
    peer: SocketAddr,
}

struct ShardLoop {
    me: ShardId,
    config: Config,
    listeners: Vec<ClientListener>,
    started: StdInstant,
    shard: Shard,
    context: ShardContext,
    /// The events of a turn; empty between turns.
    events: Vec<Event>,
    /// The timer for the core's next deadline. Resetting it is nearly free, while a new one may cost a system call.
    timer: Pin<Box<Sleep>>,
    sockets: Rc<ShardSockets>,
    clients: BTreeMap<ConnId, Client>,
    /// Connections whose next request waits for its memory budget, by [`Budget`].
    blocked: [VecDeque<ConnId>; Budget::ALL.len()],
    next_conn: u64,
    turns: u64,
    /// The last turn has queued datagrams, which other tasks of this thread write.
    has_sent_datagrams: bool,
    /// The last partition whose invariants were checked.
    checked: Option<PartitionId>,
    closing: CloseLog,
    reporter: Reporter,
    queries: PendingQueries,
    proxy: Proxy,
}

fn mono(started: StdInstant) -> Instant {
    Instant(started.elapsed().as_nanos() as u64)
}

fn now(started: StdInstant) -> Now {
    let wall = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    Now {
        mono: mono(started),
        wall_ms: wall.as_millis() as i64,
    }
}

/// Runs a shard until it halts.
pub async fn run(
    config: Config,
    listeners: Vec<ClientListener>,
    seed: [u8; 32],
    context: ShardContext,
) {
    let started = context.started;
    let me = config.shard;
    let links = (!config.is_quorum()).then_some(me.0);
    let links = (context.peers.as_ref()).map(|it| it.serve_on_this_thread(links));
    if links.is_some() {
        tokio::spawn(seedlog_base::memory::purge_this_thread());
    }
    let mut out = Effects::default();
    let mut recovering = context.journal_admission.admit(&config).await;
    let time = now(started);
    let mut shard =
        Shard::boot_with_listeners(config.clone(), listeners.clone(), seed, time, &mut out);
    if context.memory_limit < seedlog_base::memory::SMALL_BELOW && !config.is_quorum() {
        shard.fit_to_memory(context.memory_limit);
    }
    context.remote.attach_to(&mut shard);
    let mut this = ShardLoop {
        me,
        proxy: Proxy::new(&config, context.handle.clone(), context.peers.clone()),
        config,
        started,
        shard,
        reporter: Reporter::new(context.label, context.handle.status.clone(), &listeners),
        listeners,
        context,
        events: Vec::new(),
        timer: Box::pin(tokio::time::sleep_until(started.into())),
        sockets: ShardSockets::new(),
        clients: BTreeMap::new(),
        blocked: Default::default(),
        // The shard id in the top bits makes connection ids unique across shards.
        next_conn: u64::from(me.0) << 48,
        turns: 0,
        has_sent_datagrams: false,
        checked: None,
        queries: PendingQueries::default(),
        closing: CloseLog::default(),
    };
    let mut halted = this.dispatch_effects(now(started), &mut out);
    let halt = loop {
        match halted {
            Some(halt) => break halt,
            None => halted = this.turn(&mut out).await,
        }
        recovering.take_if(|_| this.shard.has_recovered());
    };
    this.reporter.audit.flush();
    if halt == Halt::Clean {
        // Send the queued responses before the process exits.
        let drained = async {
            for client in this.clients.values() {
                client.socket.drained().await;
            }
        };
        let _ = tokio::time::timeout(DRAIN_MAX, drained).await;
        if let Some(links) = &links {
            links.flush().await;
        }
    }
    // The next incarnation of this shard may start as soon as the halt is reported.
    drop(links);
    let _ = this.context.halted.send((me, halt));
}

impl ShardLoop {
    /// Waits until there is work. Returns the event that ended the wait, if there was one.
    async fn wait(&mut self) -> Option<Event> {
        let has_next_turn = self.sockets.has_sent() || !self.context.events.is_empty();
        let has_datagrams = std::mem::take(&mut self.has_sent_datagrams);
        if (has_datagrams && has_next_turn) || self.turns.is_multiple_of(SOCKETS_EVERY) {
            // Under a steady stream of events, sockets would otherwise wait for up to 128 of them (tokio's budget).
            tokio::task::yield_now().await;
        }
        let deadline = self.shard.next_deadline();
        let deadline = deadline.map(|at| self.started + Duration::from_nanos(at.0));
        if self.sockets.has_ready() || deadline.is_some_and(|at| at <= StdInstant::now()) {
            // There is work already, but sockets and timers must still be polled.
            tokio::task::yield_now().await;
            return None;
        }
        if self.sockets.has_sent() {
            // This happens after every response, and polling the sockets first would cost more than the turn.
            return None;
        }
        if let Some(at) = deadline.filter(|at| *at != self.timer.deadline().into_std()) {
            self.timer.as_mut().reset(at.into());
        }
        tokio::select! {
            biased;
            event = self.context.events.recv() => event,
            () = self.sockets.wakeup.notified() => None,
            () = &mut self.timer, if deadline.is_some() => None,
        }
    }

    /// Waits for work and runs one turn. Returns the halt, if the shard has halted.
    async fn turn(&mut self, out: &mut Effects) -> Option<Halt> {
        let mut events = std::mem::take(&mut self.events);
        events.extend(self.wait().await);
        while let Ok(event) = self.context.events.try_recv() {
            events.push(event);
        }
        let now = now(self.started);
        for event in events.drain(..) {
            match event {
                Event::Input(Input::Peer(datagram)) => self.handle_datagram(now, datagram, out),
                Event::Input(input) => {
                    if let (Input::Disk { op, .. }, Some(counters)) =
                        (&input, &mut self.reporter.counters)
                    {
                        counters.syncs.finish(*op, now.mono);
                    }
                    self.shard.handle(now, input, out)
                }
                Event::Peer(datagram, _permit) => self.handle_datagram(now, datagram, out),
                Event::Remote(op, result) => self.shard.handle_remote(now, op, result),
                Event::Query(query) => self.handle_query(now, query, out),
                Event::Accepted(accepted) => self.accept(now, *accepted, out),
                Event::Proxy(node, request) => {
                    self.with_proxy(now, out, |it, turn| it.route(turn, node, request))
                }
                Event::HttpLogin(login) => {
                    self.with_proxy(now, out, |it, turn| it.log_in(turn, *login))
                }
                Event::Authorizer(caller) => {
                    if let Some(security) = self.shard.image().map(|it| it.security()) {
                        let is_set = *security.authorizer() != Default::default();
                        let _ = caller.send(is_set.then(|| security.mode()));
                    }
                }
            }
        }
        events.shrink_to(EVENTS_KEPT);
        self.events = events;
        let at = self.started + Duration::from_nanos(now.mono.0);
        let sockets = self.clients.values().map(|it| &*it.socket);
        for report in self.sockets.probe(at, sockets) {
            self.shard.handle(now, report, out);
        }
        for (conn, bytes) in self.sockets.take_sent() {
            self.shard.handle(now, Input::Sent { conn, bytes }, out);
        }
        self.poll_clients(now, out);
        self.shard.settle(now, out);
        self.turns += 1;
        if self.turns.is_multiple_of(CHECK_EVERY) {
            self.checked = self.shard.check_sample(self.checked);
        }
        let halted = self.dispatch_effects(now, out);
        self.sockets
            .set_budget(self.shard.read_budget().frame_bytes);
        let may_go_on =
            |it: Budget| !self.blocked[it as usize].is_empty() && it.is_available(&self.shard);
        if Budget::ALL.into_iter().any(may_go_on) {
            self.sockets.wakeup.notify_one();
        }
        halted
    }

    fn with_proxy<T>(
        &mut self,
        now: Now,
        out: &mut Effects,
        act: impl FnOnce(&mut Proxy, &mut proxy::Turn) -> T,
    ) -> T {
        let (shard, reporter) = (&mut self.shard, &mut self.reporter);
        act(
            &mut self.proxy,
            &mut proxy::Turn {
                shard,
                reporter,
                now,
                out,
            },
        )
    }

    fn handle_datagram(&mut self, now: Now, datagram: Box<Datagram>, out: &mut Effects) {
        let other = self.with_proxy(now, out, |it, turn| it.handle_datagram(turn, datagram));
        if let Some(other) = other.and_then(|it| {
            self.queries
                .handle_datagram(&self.shard, it, &mut out.peers)
        }) {
            self.shard.handle(now, Input::Peer(other), out);
        }
    }

    fn handle_query(&mut self, now: Now, query: Query, out: &mut Effects) {
        match query {
            Query::Request(request, caller) => {
                let (conn, call, request) = (self.new_conn(), RequestId(0), *request);
                self.queries.register(conn, caller);
                let origin = Box::new(Origin {
                    identity: Identity::BROKER,
                    ..Origin::default()
                });
                self.shard
                    .handle(now, Input::ConnectTo { conn, origin }, out);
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
            Query::HighWatermarks(partitions, responses) => out.peers.extend(
                self.queries
                    .request_high_watermarks(&self.shard, partitions, responses),
            ),
            Query::DeadLetterConfigs(writer) => drop(
                self.shard
                    .image()
                    .map(|it| writer.send(DeadLetterConfigs::of(it))),
            ),
            Query::SettingsRequest(caller) => {
                if let Some(image) = self.shard.image() {
                    let _ = caller.send(settings_request(self.shard.config(), image));
                }
            }
            Query::Rights(query, caller) if self.shard.image().is_some() => {
                let (identity, operation, resource) =
                    (&query.identity, query.operation, query.resource);
                let decide = |name: &String| match query.audited_as {
                    Some(api) => {
                        self.shard
                            .authorize(now, identity, api, (operation, resource, name), out)
                    }
                    None => self.shard.permits(identity, operation, resource, name),
                };
                let _ = caller.send(query.names.iter().map(decide).collect());
            }
            Query::Rights(..) => {}
            Query::Report(limits, scrape) => {
                // The scrape may have timed out while the shard stalled.
                let counters = self
                    .reporter
                    .counters
                    .as_ref()
                    .filter(|_| !scrape.is_closed());
                if let Some(report) =
                    counters.and_then(|it| ShardReport::new(&self.shard, it, limits, now))
                {
                    let _ = scrape.send(report);
                }
            }
        }
    }

    fn new_conn(&mut self) -> ConnId {
        self.next_conn += 1;
        ConnId(self.next_conn - 1)
    }

    fn accept(&mut self, now: Now, accepted: Accepted, out: &mut Effects) {
        let Ok(stream) = TcpStream::from_std(accepted.stream) else {
            return;
        };
        // A connection that is already closed has no address.
        let (Ok(local), Ok(peer)) = (stream.local_addr(), stream.peer_addr()) else {
            return;
        };
        let _ = stream.set_nodelay(true);
        let _ = rustix::net::sockopt::set_socket_keepalive(&stream, true);
        let mut entropy = [0; 32];
        if let Err(error) = random::fill(&mut entropy) {
            return self.closing.log(peer, &error.to_string());
        }
        let (conn, listener) = (self.new_conn(), accepted.permit.listener);
        if let Some(counters) = &mut self.reporter.counters {
            counters.requests.counts.accepted_connections += 1;
        }
        let host = local.ip().to_string();
        let mut codec = Connection::new(host, local.port(), self.config.limits)
            .with_peer(&peer.ip().to_string());
        if !self.listeners[listener].mechanisms.is_empty() {
            codec = codec.with_login();
        }
        let stream = Transport::new(stream, accepted.tls);
        let (socket, tasks) = sockets::serve(conn, stream, accepted.permit, codec, &self.sockets);
        self.clients.insert(
            conn,
            Client {
                socket,
                tasks,
                peer,
            },
        );
        let identity = Identity {
            principal: accepted.principal,
            address: Some(peer.ip().to_canonical()),
        };
        let origin = Box::new(Origin {
            listener,
            identity,
            entropy: Secret::new(&entropy),
            handshake_ms: accepted.handshake_ms,
        });
        self.shard
            .handle(now, Input::ConnectTo { conn, origin }, out);
    }

    /// Decodes the requests that have arrived, as far as the memory budgets allow.
    fn poll_clients(&mut self, now: Now, out: &mut Effects) {
        let mut ready = self.sockets.take_ready();
        let later = ready.split_off(ready.len().min(CONNS_PER_TURN));
        // Requeue the deferred connections now, so that they precede this turn's connections in the next turn.
        for conn in later {
            if let Some(client) = self.clients.get(&conn) {
                client.socket.clear_ready();
                client.socket.mark_ready();
            }
        }
        // Connections that have waited for memory go first. Rotate the budgets, because some share a pool.
        let mut budgets = Budget::ALL;
        budgets.rotate_left(self.turns as usize % Budget::ALL.len());
        for budget in budgets {
            for _ in 0..self.blocked[budget as usize].len().min(CONNS_PER_TURN) {
                if let Some(conn) = self.unblock(budget) {
                    self.serve_client(now, conn, out);
                }
            }
        }
        for conn in ready {
            self.serve_client(now, conn, out);
        }
    }

    /// Takes the connection that has waited longest for this budget, if some of it is free.
    fn unblock(&mut self, budget: Budget) -> Option<ConnId> {
        if !budget.is_available(&self.shard) {
            return None;
        }
        let conn = self.blocked[budget as usize].pop_front()?;
        let lists = &self.clients.get(&conn)?.socket.blocked;
        lists.set(lists.get() & !(1 << budget as u8));
        Some(conn)
    }

    fn serve_client(&mut self, now: Now, conn: ConnId, out: &mut Effects) {
        self.poll_client(now, conn, out);
        // Send responses early. The core releases a closed connection's memory, but its responses still occupy it here.
        if out.replies.len() >= REPLIES_AT_ONCE {
            self.send_responses(out);
        }
    }

    fn poll_client(&mut self, now: Now, conn: ConnId, out: &mut Effects) {
        let Some((socket, peer)) = self
            .clients
            .get(&conn)
            .map(|it| (it.socket.clone(), it.peer))
        else {
            return;
        };
        socket.clear_ready();
        if let Some(close) = socket.take_broken() {
            return self.close_invalid(now, &socket, conn, &close.reason, out);
        }
        let decoded = self.decode(now, &socket, (conn, peer), out);
        if socket.unsent_untracked() > 0 {
            socket.flush();
        }
        if let Err(close) = decoded {
            return self.close_invalid(now, &socket, conn, &close.reason, out);
        }
        let (buffered, whole) = {
            let codec = socket.codec.borrow();
            (codec.buffered_bytes(), codec.has_frame())
        };
        if socket.reported.replace((buffered, whole)) != (buffered, whole) {
            let bytes = buffered as u64;
            let receiving = Input::Receiving { conn, bytes, whole };
            self.shard.handle(now, receiving, out);
        }
        socket.mark_reported();
        // A client that has closed its sending side (`nc -N`) still gets its responses, as with Kafka.
        if socket.is_lost() || (!whole && socket.has_ended() && socket.all_responses_sent()) {
            self.remove_client(conn);
            return self.shard.handle(now, Input::Hangup { conn }, out);
        }
        if socket.is_leaving() && !socket.reported_leaving.replace(true) {
            self.shard.handle(now, Input::Leaving { conn }, out);
        }
        if !whole {
            socket.resume_reading();
        }
    }

    /// Decodes a client's requests and passes them to the core, up to its share of a turn.
    fn decode(
        &mut self,
        now: Now,
        socket: &ClientSocket,
        (conn, peer): (ConnId, SocketAddr),
        out: &mut Effects,
    ) -> Result<(), seedlog_net::server::Close> {
        let mut taken = 0;
        let mut codec = socket.codec.borrow_mut();
        if let Some(image) = self.shard.image() {
            codec.set_feature_level(image);
        }
        while let Some(waiting) = codec.waiting() {
            let budget = Budget::of(waiting, codec.pending_requests() > 0);
            if !budget.is_available(&self.shard) {
                let (lists, bit) = (socket.blocked.get(), 1 << budget as u8);
                if lists & bit == 0 {
                    socket.blocked.set(lists | bit);
                    self.blocked[budget as usize].push_back(conn);
                }
                break;
            }
            let max_bytes = UNTRACKED_BYTES_MAX + self.config.limits.unsent_per_connection as usize;
            let is_full =
                || socket.unsent() > max_bytes || socket.unsent_untracked() > UNTRACKED_BYTES_MAX;
            if is_full() {
                socket.flush();
                if is_full() {
                    // The connection is polled again once the socket has drained.
                    break;
                }
            }
            if taken >= BYTES_PER_CONN {
                socket.mark_ready();
                break;
            }
            taken += self.decode_one(now, socket, &mut codec, (conn, peer), out)?;
        }
        Ok(())
    }

    /// Decodes one request. Returns the bytes that it counts against the connection's share of the turn.
    fn decode_one(
        &mut self,
        now: Now,
        socket: &ClientSocket,
        codec: &mut Connection,
        (conn, peer): (ConnId, SocketAddr),
        out: &mut Effects,
    ) -> Result<u64, seedlog_net::server::Close> {
        let pending = codec.pending_requests();
        let decoded = codec.decode()?;
        if let Some(id) = codec.take_client_id() {
            self.shard.handle(now, Input::ClientId { conn, id }, out);
        }
        Ok(match decoded {
            Some(call) => {
                let requester = Requester {
                    client_id: codec.last_header().1,
                    address: peer,
                    is_http_admin: false,
                };
                self.reporter.request(
                    &self.shard,
                    now.mono,
                    (conn, call.call),
                    &call.request,
                    requester,
                );
                let input = Input::Client {
                    conn,
                    call: call.call,
                    request: call.request,
                    held: call.held,
                };
                self.shard.handle(now, input, out);
                call.held
            }
            None => {
                let output = codec.take_output();
                // The codec has only cut the bytes that arrived behind a frame of the login.
                if output.is_empty() && codec.pending_requests() == pending {
                    return Ok(0);
                }

                if let Some(counters) = &mut self.reporter.counters {
                    counters.requests.count_local(codec.last_header().0);
                }
                socket.queue_response(output, 0);
                LOCAL_REQUEST_COST
            }
        })
    }

    /// Closes a connection that has sent an invalid request, as Kafka does.
    fn close_invalid(
        &mut self,
        now: Now,
        socket: &Rc<ClientSocket>,
        conn: ConnId,
        why: &str,
        out: &mut Effects,
    ) {
        // Earlier requests still get their responses.
        self.send_responses(out);
        if let Some(client) = self.remove_client(conn) {
            client.tasks.end_gracefully(socket.clone());
            self.closing.log(client.peer, why);
        }
        self.shard.handle(now, Input::Hangup { conn }, out);
    }

    fn remove_client(&mut self, conn: ConnId) -> Option<Client> {
        self.reporter.closed(conn);
        self.clients.remove(&conn)
    }

    /// Dispatches the effects of a turn. Returns the halt, if the shard has halted.
    fn dispatch_effects(&mut self, now: Now, out: &mut Effects) -> Option<Halt> {
        self.reporter.before_effects(&self.shard);
        for op in out.disk.drain(..) {
            if let Some(counters) = &mut self.reporter.counters {
                counters.syncs.begin(&op, || mono(self.started));
            }
            self.context.disk.submit(op);
        }
        for job in out.work.drain(..) {
            self.context.work.send(self.me, job);
        }
        self.context.remote.dispatch(&mut self.shard);
        for job in out.logins.drain(..) {
            // The thread outlives every sender.
            let _ = self.context.logins.send((self.me, job));
        }
        for (conn, is_paused) in out.pauses.drain(..) {
            if let Some(client) = self.clients.get(&conn) {
                client.socket.set_paused(is_paused);
            }
        }
        for (to, message) in out.neighbours.drain(..) {
            let input = Input::Neighbour {
                from: self.me,
                message,
            };
            // This fails only if the shard has ended, and then the broker is stopping.
            let _ = self.context.shards[usize::from(to.0)].send(Event::Input(input));
        }
        for datagram in out.peers.drain(..) {
            if datagram.to.node == self.config.node {
                if let Some(to) = datagram.receiver(self.config.quorum()) {
                    let input = Input::Peer(Box::new(datagram));
                    let _ = self.context.shards[usize::from(to.0)].send(Event::Input(input));
                }
            } else if let Some(peers) = &self.context.peers {
                peers.send(datagram);
                self.has_sent_datagrams = true;
            } else {
                out.halt = Some(Halt::Fatal(events::needs_peer_port(datagram.to.node)));
            }
        }
        self.send_responses(out);
        self.report_events(now, out);
        out.halt.take().map(|halt| match halt {
            Halt::Fatal(reason) => Halt::Fatal(events::halt_message(
                &self.config,
                reason,
                self.shard.halt_cause(),
                self.context.peers.is_some(),
            )),
            other => other,
        })
    }

    /// Passes the events of a turn to the metrics, the peer links, the main thread and the log.
    fn report_events(&mut self, now: Now, out: &mut Effects) {
        self.reporter.turn(&self.shard, now.mono, &out.notes);
        self.reporter.discarded(self.shard.take_discarded());
        for note in out.notes.drain(..) {
            if let (ShardEvent::PeerAddress { node, address }, Some(peers)) =
                (&note, &self.context.peers)
            {
                peers.set_registered(*node, address);
            }
            if matches!(note, ShardEvent::Ready | ShardEvent::HandedOver) {
                // This fails only if the main thread has already stopped.
                let _ = self.context.stages.send(note);
            }
        }
    }

    /// Ends a connection that has no socket, in the next turn.
    fn hang_up(&self, conn: ConnId) {
        let own = &self.context.shards[usize::from(self.me.0)];
        let _ = own.send(Event::Input(Input::Hangup { conn }));
    }

    /// Writes responses to their sockets, and closes the connections that the core has given up.
    fn send_responses(&mut self, out: &mut Effects) {
        let mut written = Vec::new();
        for (conn, call, mut response) in out.replies.drain(..) {
            if let Some(client) = self.clients.get(&conn) {
                let socket = &client.socket;
                // The core has charged the response as it was before the driver added to it.
                let held = response.held_bytes();
                self.context.handle.status.fill_in(&mut response);
                self.reporter
                    .response(&self.shard, || mono(self.started), (conn, call), &response);
                let mut codec = socket.codec.borrow_mut();
                let awaited_login = codec.awaits_login();
                codec.reply(call, response);
                if awaited_login && !codec.awaits_login() {
                    socket.set_authenticated();
                }
                socket.queue_response(codec.take_output(), held);
                if codec.has_frame() || socket.has_ended() {
                    // The next request may have waited for this response, or this was the last one.
                    socket.mark_ready();
                }
                if written.last() != Some(&conn) {
                    written.push(conn);
                }
            } else if let Some(caller) = self.queries.take_caller(conn) {
                // The scrape may have timed out.
                let _ = caller.send(response);
                self.hang_up(conn);
            } else if Proxy::owns(conn) {
                self.context.handle.status.fill_in(&mut response);
                self.reporter
                    .response(&self.shard, || mono(self.started), (conn, call), &response);
                if self.proxy.respond(&self.shard, (conn, call), response) {
                    self.has_sent_datagrams = true;
                    self.reporter.closed(conn);
                    self.hang_up(conn);
                }
            }
        }
        for client in written.iter().filter_map(|conn| self.clients.get(conn)) {
            client.socket.flush();
        }
        for (conn, why) in out.closes.drain(..) {
            self.queries.take_caller(conn);
            self.proxy.closed(conn);
            let Some(client) = self.remove_client(conn) else {
                continue;
            };
            self.closing.log(client.peer, closes::reason(why));
            if why.is_graceful() {
                client.tasks.end_gracefully(client.socket);
            }
        }
    }
}
