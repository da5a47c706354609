//! Connections from clients to brokers. They carry Kafka's bytes through `net` until a fault or a timeout ends them.

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::CloseReason;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_core::limits::Limits;
use seedlog_net::{client, server};

use super::node::ShardAddress;
use super::{Connection, Event, World};
use crate::choices::Choices;
use crate::cluster::history::tenancy::{Login, ROOT};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::plan::Kind;
use crate::kernel::{self, Host, Link, LinkEvent, Sockets};
use crate::wire::hello::Hello;

/// The idle time after which a broker with the fastest clock closes a connection.
const IDLE_US: u64 = Limits::DEFAULT.idle_ms * 980;
/// The shorter idle time that applies after an AddOffsetsToTxn.
const IDLE_AFTER_OFFSETS_US: u64 = 2_000 * 980;

/// Returns the index of the client that has opened this connection.
pub fn client_of(conn: ConnId) -> usize {
    (conn.0 >> 32) as usize
}

/// Returns the version for a Produce or a Fetch. Topic ids replace names from version 13 on.
fn usual_version(request: &Request, draw: &mut Choices) -> Option<i16> {
    match request {
        Request::Produce(it) => Some(if it.by_id { 13 } else { 12 }),
        Request::Fetch(it) if it.by_id => Some(draw.pick(&[13, 17, 17])),
        Request::Fetch(_) => Some(12),
        _ => None,
    }
}

impl World {
    /// Opens a connection and sends ApiVersions. Returns `None` if the broker does not accept clients.
    pub fn connect(&mut self, client: usize, index: usize) -> Option<ConnId> {
        let node = &mut self.nodes[index];
        if !(node.serves() || node.is_handing_over) {
            return None;
        }
        self.clients[client].connections += 1;
        let conn = ConnId((client as u64) << 32 | self.clients[client].connections);
        let mut draw = self.draws.of("accept", client as u64);
        let config = node.shards[0].config();
        let shard = if self.clients[client].keeps_order() {
            0
        } else {
            draw.below(config.shards.into()) as usize
        };
        let mut codec = server::Connection::new(format!("n{index}"), 9092, config.limits);
        let peer = self.clients[client].peer().unwrap_or(ROOT);
        if let Login::Sasl(_) = peer.login {
            codec = codec.with_login();
        }
        let mut link = Link::new(client, shard, codec);
        link.reads_from = node.slow_clients_until;
        let is_cut =
            self.now_us < node.cut_clients.1 && node.cut_clients.0 >> (client % 64) & 1 == 1;
        link.dead = [is_cut; 2];
        node.links.insert(conn, link);
        let (hello, bytes) = Hello::ask(draw.chance(1, 4));
        let connection = Connection {
            node: index,
            codec: client::Connection::new(peer.client_id),
            hello: Some(hello),
            opened_us: self.now_us,
            used_us: self.now_us,
            is_cut,
            has_unanswered: false,
            has_response: false,
            added_offsets_us: None,
        };
        self.connections.insert(conn, connection);
        self.findings.count("connected");
        let accepted = self.accept(client, conn, index);
        self.host(index).deliver(shard, accepted);
        self.host(index).put_on_link(conn, &bytes);
        Some(conn)
    }

    /// Returns this client's open connection to this broker.
    pub fn connection(&self, client: usize, node: usize) -> Option<ConnId> {
        let mut own = self.connections.range(ConnId((client as u64) << 32)..);
        let found = own.find(|(conn, it)| client_of(**conn) > client || it.node == node);
        found.map(|it| *it.0).filter(|it| client_of(*it) == client)
    }

    /// Encodes a request and sends it. Without a `version`, uses the usual one, or else the highest that fits.
    pub fn send_request(&mut self, conn: ConnId, request: &Request, version: Option<i16>) {
        let Some(connection) = self.connections.get_mut(&conn) else {
            return;
        };
        let client = client_of(conn);
        let api = request.api();
        let node = connection.node;
        let mut draw = self.draws.of("version", client as u64);
        if let Some(version) = version.or_else(|| usual_version(request, &mut draw)) {
            connection.codec.set_version(api.key, version);
        }
        let (correlation, bytes) = connection.codec.request(request);
        connection.used_us = self.now_us;
        if matches!(request, Request::AddOffsetsToTxn(_)) {
            connection.added_offsets_us.get_or_insert(self.now_us);
        }
        connection.has_unanswered |= matches!(request, Request::Produce(it) if it.acks == 0);
        self.observe_request(client, (conn, CallId(correlation as u64)), node, request);
        self.show_request(conn, node, request);
        match self.held.get_mut(&conn) {
            Some(held) => held.bytes.extend_from_slice(&bytes),
            None => self.host(node).put_on_link(conn, &bytes),
        }
    }

    /// Delivers a broker's bytes to a client and decodes them. A slow client gets them later.
    pub fn read_responses(&mut self, node: usize, conn: ConnId) -> Verdict {
        let now_us = self.now_us;
        let is_open = self.connections.contains_key(&conn);
        let mut draw = self.draws.of("split-down", conn.0);
        let mut host = self.host(node);
        let Some(link) = host.link(conn) else {
            return Ok(());
        };
        if is_open && link.reads_nothing(now_us) {
            let at_us = link.reads_from;
            host.schedule(at_us, kernel::Event::Link(conn, LinkEvent::ToClient));
            return Ok(());
        }
        let mut bytes = link.take_for_client(&mut draw);
        let is_lost = link.dead[1];
        if is_open {
            host.flush_link(conn, (1, 400))
        } else {
            host.reset_link(conn, 0)
        }
        let Some(connection) = self.connections.get_mut(&conn).filter(|_| !is_lost) else {
            return Ok(());
        };
        if let Some(hello) = &mut connection.hello {
            let Some((is_right, rest)) = hello.take(&bytes) else {
                return Ok(());
            };
            require!(is_right, "wire", "n{node} lists wrong API versions");
            (connection.hello, bytes) = (None, rest);
        }
        let responses = connection.codec.receive(bytes.clone());
        connection.has_response |= responses.as_ref().is_ok_and(|it| !it.is_empty());
        let mut decoded = responses.iter().flatten();
        if decoded.any(|(_, it)| !matches!(it, Response::AddOffsetsToTxn(_))) {
            connection.added_offsets_us = None;
        }
        let verdict = self.security.receive(conn, &bytes);
        self.inside(verdict)?;
        for (correlation, response) in responses.map_err(|it| ("wire", it.reason))? {
            let result = (CallId(correlation as u64), response);
            self.after(0, Event::Response(conn, Some(result)));
        }
        Ok(())
    }

    /// Closes the client's side of a connection. If a request is held, the broker sees the close only after it.
    pub fn close(&mut self, conn: ConnId) {
        let closed = self.connections.remove(&conn);
        if let Some(connection) = closed.filter(|_| !self.held.contains_key(&conn)) {
            self.host(connection.node).close_link(conn);
        }
    }

    /// Makes the clients close the connections that `is_meant` selects.
    pub fn break_connections(&mut self, is_meant: impl Fn(&Connection) -> bool) {
        for (conn, _) in self.connections.iter().filter(|it| is_meant(it.1)) {
            self.queue
                .push(self.now_us + 100, Event::Response(*conn, None));
        }
    }

    /// Checks that a broker has a valid reason to close this connection, and closes it.
    pub fn closed_by_broker(
        &mut self,
        place: ShardAddress,
        conn: ConnId,
        why: CloseReason,
    ) -> Verdict {
        let links = &self.nodes[place.node].links;
        let (Some(link), Some(connection)) = (links.get(&conn), self.connections.get(&conn)) else {
            self.host(place.node).drop_link(conn);
            return Ok(());
        };
        // A client retries after a closed connection, as after a retriable error.
        let had_faults = |since_us| {
            !self.history.is_sound_since(since_us) || self.history.frozen & 1 << place.node != 0
        };
        let now = self.nodes[place.node].now(self.now_us).mono;
        let is_of_login = self.security.explains(place, conn, why, now);
        let (is_explained, counter) = match why {
            CloseReason::UnansweredFailure => (connection.has_unanswered, "closed-unanswered"),
            CloseReason::Idle
                if connection
                    .added_offsets_us
                    .is_some_and(|it| self.now_us > it + IDLE_AFTER_OFFSETS_US) =>
            {
                (true, "closed-after-offsets")
            }
            CloseReason::Idle => (
                self.now_us > connection.used_us + IDLE_US || connection.is_cut,
                "closed-idle",
            ),
            CloseReason::LoginFailed => (is_of_login, "closed-login-failed"),
            CloseReason::LoginTimeout => (is_of_login, "closed-login-timeout"),
            CloseReason::SessionExpired => (is_of_login, "closed-session-expired"),
            CloseReason::UserDeleted => (is_of_login, "closed-user-deleted"),
            // No client sends a request in the middle of a login, and no address has a quota.
            CloseReason::NotLoggedIn => (false, "not-logged-in"),
            CloseReason::LoginsBusy => (false, "logins-busy"),
            CloseReason::ConnectionRate => (false, "connection-rate"),
            // A stalled shard accepts a connection late, so the connection seems newer than the client's next one.
            CloseReason::LateEndTxn => (had_faults(connection.opened_us), "closed-late-end"),
            CloseReason::StalledReader => (had_faults(connection.used_us), "closed-slow-reader"),
            CloseReason::StalledRequest => {
                let is_starved = link.starved || link.starved_us >= connection.used_us;
                let has_cause = had_faults(connection.used_us)
                    || self.findings.excuses(Excuse::PoolFull, is_starved);
                (has_cause, "closed-stalled-request")
            }
        };
        let name = &self.clients[client_of(conn)].name;
        require!(
            is_explained,
            "closed",
            "n{} closes the connection of {name} without a cause: {}",
            place.node,
            counter.trim_start_matches("closed-").replace('-', " ")
        );
        self.findings.count(counter);
        self.host(place.node).drop_link(conn);
        self.after(100, Event::Response(conn, None));
        Ok(())
    }

    /// Injects a fault into the connections between clients and this broker.
    pub fn inject_client_fault(
        &mut self,
        kind: Kind,
        node: usize,
        until_us: u64,
        mut draw: Choices,
    ) {
        let struck = draw.below(u64::MAX);
        match kind {
            Kind::CutClients => self.nodes[node].cut_clients = (struck, until_us),
            Kind::SlowClients => self.nodes[node].slow_clients_until = until_us,
            Kind::HoldRequest => {
                let held_until = &mut self.nodes[node].holds_requests_until;
                *held_until = until_us.max(*held_until);
                return;
            }
            _ => {}
        }
        let there = self.connections.iter().filter(|it| it.1.node == node);
        for conn in Vec::from_iter(there.map(|it| *it.0)) {
            let mut host = self.host(node);
            let bytes = draw.below(host.on_their_way(conn) as u64 + 1) as usize;
            let directions = match (kind, draw.below(4)) {
                (Kind::SlowClients, _) => {
                    if let Some(link) = host.link(conn) {
                        link.reads_from = until_us;
                    }
                    continue;
                }
                _ if struck >> (client_of(conn) % 64) & 1 == 0 => continue,
                (Kind::CutClients, _) => 0..2,
                (_, direction @ (0 | 1)) => direction as usize..direction as usize + 1,
                _ => {
                    host.reset_link(conn, bytes);
                    self.after(0, Event::Response(conn, None));
                    continue;
                }
            };
            directions.for_each(|it| host.kill_link(conn, it, bytes));
            self.connections
                .entry(conn)
                .and_modify(|it| it.is_cut = true);
        }
    }
}
