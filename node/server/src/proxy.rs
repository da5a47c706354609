//! Runs the requests and logins of HTTP clients on a shard's thread.
//!
//! Each request gets a connection of its own in the core, under its client's identity. So it passes the same ACLs,
//! quotas and memory pools as one from a socket. A request for another broker travels over the peer link, whose
//! handshake has proved that the sender is a broker.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use seedlog_base::logging::admin::HTTP_ADMIN_CLIENT_ID;
use seedlog_core::api::{Request, Response, SaslAuthenticateRequest, SaslHandshakeRequest};
use seedlog_core::config::Config;
use seedlog_core::contract::peer::{
    Address, Datagram, PROXY_SINCE, PeerMessage, Proxied, ProxiedResponse,
};
use seedlog_core::contract::{Effects, Input, Origin};
use seedlog_core::ids::{ConnId, NodeId, RequestId};
use seedlog_core::principal::Principal;
use seedlog_core::shard::Shard;
use seedlog_core::time::Now;
use seedlog_handle::event::HttpLogin;
use seedlog_handle::{Handle, connections};
use seedlog_net::server::Connection;
use tokio::sync::oneshot;

use crate::peers::Peers;
use crate::reporter::{Reporter, Requester};

/// Sets these connections' ids apart from those of the shard's sockets.
const CONN_BIT: u64 = 1 << 47;

/// The parts of the shard's loop that a proxied request passes through.
pub struct Turn<'a> {
    pub shard: &'a mut Shard,
    pub reporter: &'a mut Reporter,
    pub now: Now,
    pub out: &'a mut Effects,
}

/// A request that the core runs.
struct Running {
    codec: Connection,
    sender: Address,
    token: u64,
    omits_records: bool,
    wants_connections: bool,
}

/// The proxied requests and logins of one shard.
pub struct Proxy {
    me: Address,
    handle: Arc<Handle>,
    peers: Option<Arc<Peers>>,
    running: BTreeMap<ConnId, Running>,
    logins: BTreeMap<ConnId, oneshot::Sender<Result<(Principal, i64), String>>>,
    next_conn: u64,
}

/// Whether the core has closed this connection in this turn.
fn is_closed(out: &Effects, conn: ConnId) -> bool {
    out.closes.iter().any(|it| it.0 == conn)
}

impl Proxy {
    pub fn new(config: &Config, handle: Arc<Handle>, peers: Option<Arc<Peers>>) -> Proxy {
        Proxy {
            me: Address {
                node: config.node,
                incarnation: 0,
                shard: config.shard.0,
            },
            handle,
            peers,
            running: BTreeMap::new(),
            logins: BTreeMap::new(),
            next_conn: u64::from(config.shard.0) << 48 | CONN_BIT,
        }
    }

    fn connect(&mut self, turn: &mut Turn, origin: Origin) -> ConnId {
        self.next_conn += 1;
        let (conn, origin) = (ConnId(self.next_conn), Box::new(origin));
        turn.shard
            .handle(turn.now, Input::ConnectTo { conn, origin }, turn.out);
        conn
    }

    /// Takes a request from this broker's HTTP thread.
    pub fn route(&mut self, turn: &mut Turn, node: NodeId, request: Proxied) {
        if node == self.me.node {
            return self.run(turn, self.me, request);
        }
        let image = turn.shard.image().filter(|it| it.level() >= PROXY_SINCE);
        let Some(member) = image.and_then(|it| it.members().get(&node)) else {
            return self.refuse(self.me, request.token);
        };
        let to = Address {
            node,
            incarnation: member.incarnation,
            shard: (request.token % u64::from(member.shards.max(1))) as u16,
        };
        let (from, message) = (self.me, PeerMessage::Proxied(request));
        turn.out.peers.push(Datagram { from, to, message });
    }

    /// Handles a proxied request or response. Returns any other datagram unchanged.
    pub fn handle_datagram(
        &mut self,
        turn: &mut Turn,
        datagram: Box<Datagram>,
    ) -> Option<Box<Datagram>> {
        match datagram.message {
            PeerMessage::Proxied(request) => self.run(turn, datagram.from, request),
            PeerMessage::ProxiedResponse(response) => self.handle.proxied.deliver(response),
            _ => return Some(datagram),
        }
        None
    }

    fn run(&mut self, turn: &mut Turn, sender: Address, proxied: Proxied) {
        let identity = proxied.identity();
        let address = identity.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        // A broker without peers has no address in the metadata, so the codec fills this one in.
        let (host, port) = self.handle.status.advertised.clone();
        let mut codec =
            Connection::new(host, port, turn.shard.config().limits).with_peer(&address.to_string());
        // A socket's request waits unread while its pool is full. This one cannot, so its sender tries again.
        let waiting = codec
            .arrived(&proxied.frame)
            .ok()
            .and_then(|()| codec.waiting());
        let has_room =
            waiting.is_some_and(|it| turn.shard.read_budget().of(it.produce, it.small) > 0);
        let decoded = (has_room && turn.shard.is_ready()).then(|| codec.decode());
        let Some(Ok(Some(decoded))) = decoded else {
            return self.refuse(sender, proxied.token);
        };
        let origin = Origin {
            listener: Origin::PROXIED,
            identity,
            ..Origin::default()
        };
        let conn = self.connect(turn, origin);
        let (call, request, held) = (decoded.call, decoded.request, decoded.held);
        let client_id = codec.last_header().1;
        let requester = Requester {
            client_id,
            address: SocketAddr::new(address, 0),
            // The admin routes' client id counts only here. A client on a socket could use it to fill the log with
            // commits, and so hide changes.
            is_http_admin: client_id == HTTP_ADMIN_CLIENT_ID,
        };
        turn.reporter
            .request(turn.shard, turn.now.mono, (conn, call), &request, requester);
        let id = client_id.to_string();
        let wants_connections = connections::is_wanted_by(&request);
        for input in [
            Input::ClientId { conn, id },
            Input::Client {
                conn,
                call,
                request,
                held,
            },
        ] {
            turn.shard.handle(turn.now, input, turn.out);
        }
        let running = Running {
            codec,
            sender,
            token: proxied.token,
            omits_records: proxied.omits_records,
            wants_connections,
        };
        self.running.insert(conn, running);
    }

    /// Starts a login.
    pub fn log_in(&mut self, turn: &mut Turn, login: HttpLogin) {
        let principal = login.origin.identity.principal.clone();
        let conn = self.connect(turn, login.origin);
        if is_closed(turn.out, conn) {
            return;
        }
        let Some((mechanism, auth_bytes)) = login.sasl else {
            let _ = login.verdict.send(Ok((principal, 0)));
            return turn
                .shard
                .handle(turn.now, Input::Hangup { conn }, turn.out);
        };
        let mechanism = mechanism.name().into();
        let requests = [
            Request::SaslHandshake(SaslHandshakeRequest { mechanism }),
            Request::SaslAuthenticate(SaslAuthenticateRequest { auth_bytes }),
        ];
        for (call, request) in (0..).map(RequestId).zip(requests) {
            let held = request.heap_bytes();
            turn.shard.handle(
                turn.now,
                Input::Client {
                    conn,
                    call,
                    request,
                    held,
                },
                turn.out,
            );
        }
        self.logins.insert(conn, login.verdict);
    }

    /// Whether this is the connection of a proxied request or login.
    pub fn owns(conn: ConnId) -> bool {
        conn.0 & CONN_BIT != 0
    }

    /// Passes on one of the core's responses. Returns whether that has ended its connection.
    pub fn respond(
        &mut self,
        shard: &Shard,
        (conn, call): (ConnId, RequestId),
        mut response: Response,
    ) -> bool {
        if let Response::SaslAuthenticate(it) = response {
            let principal = shard.identity(conn).filter(|_| it.is_logged_in);
            let session =
                principal.map(|identity| (identity.principal.clone(), it.session_lifetime_ms));
            if let Some(verdict) = self.logins.remove(&conn) {
                let _ = verdict.send(session.ok_or(it.error_message.unwrap_or_default()));
            }
            return true;
        }
        let Some(mut running) = self.running.remove(&conn) else {
            return false;
        };
        if let (Response::Fetch(it), true) = (&mut response, running.omits_records) {
            let partitions = it.topics.iter_mut().flat_map(|it| &mut it.partitions);
            partitions.for_each(|it| it.records.clear());
        }
        let status = &self.handle.status;
        if let (Some(connections), true) = (&status.connections, running.wants_connections) {
            connections.fill_in(&mut response, status.sockets.load(Relaxed));
        }
        running.codec.reply(call, response);
        let (token, frame) = (running.token, running.codec.take_output());
        self.send(running.sender, ProxiedResponse { token, frame });
        true
    }

    /// The core has closed a connection. A request on it may have run, so its sender hears nothing and times out.
    pub fn closed(&mut self, conn: ConnId) {
        self.running.remove(&conn);
        self.logins.remove(&conn);
    }

    fn refuse(&self, to: Address, token: u64) {
        let frame = Vec::new();
        self.send(to, ProxiedResponse { token, frame });
    }

    fn send(&self, to: Address, response: ProxiedResponse) {
        match self.peers.as_ref().filter(|_| to.node != self.me.node) {
            Some(peers) => {
                let (from, message) = (self.me, PeerMessage::ProxiedResponse(response));
                peers.send(Datagram { from, to, message });
            }
            None => self.handle.proxied.deliver(response),
        }
    }
}
