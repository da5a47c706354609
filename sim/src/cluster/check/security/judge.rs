//! Tracks the judged connections, and runs the checks on each of their responses.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::contract::{Audit, AuditEvent, CloseReason, Effects, Note};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::ConnId;
use seedlog_core::image::AuthorizerMode;
use seedlog_core::metadata::METADATA;
use seedlog_core::time::{Instant, Now};

use super::exchange::{Exchange, Sent, Turn};
use super::logins::Logins;
use super::model::Model;
use super::quotas::{Charges, Throttle};
use super::visibility::{Visibility, check_assignment};
use crate::cluster::check::monitor::Monitor;
use crate::cluster::history::tenancy::{Login, Peer, SECRET, is_tenant_topic};
use crate::cluster::history::{History, records_in, records_of};
use crate::cluster::report::findings::{Findings, Verdict, require};
use crate::cluster::world::node::ShardAddress;
use crate::wire::token;

/// A shard at the end of its turn.
pub struct Settled<'a> {
    pub place: ShardAddress,
    pub now: Now,
    pub offset: i64,
    /// Whether the broker's lease can still be valid.
    pub may_have_lease: bool,
    /// The time at which the last pause of any of the broker's shards ends.
    pub paused_until_us: u64,
    pub out: &'a Effects,
}

#[derive(Clone, Debug, Default)]
struct Connection {
    peer: Peer,
    /// The request in flight. The client sends one at a time.
    open: Option<(Request, Sent)>,
    audits: Vec<AuditEvent>,
    /// The SASL state, or `None` on the listener without SASL.
    logins: Option<Logins>,
    visibility: Visibility,
    throttle: Throttle,
}

#[derive(Clone, Debug, Default)]
pub struct Judge {
    model: Model,
    connections: BTreeMap<ConnId, Connection>,
    /// Each shard's metadata offset after its last turn.
    offsets: BTreeMap<ShardAddress, i64>,
    /// The quota charges, by node and incarnation.
    charges: BTreeMap<(usize, u64), Charges>,
    /// The lowest metadata offset that a group member's coordinator can have had, by the member's address.
    joined: BTreeMap<[u8; 4], i64>,
    /// The record values and the config values of the requests that were denied.
    denied: BTreeSet<Bytes>,
}

impl Judge {
    pub fn connect(&mut self, conn: ConnId, peer: Peer, now: Instant) {
        let connection = Connection {
            peer,
            logins: matches!(peer.login, Login::Sasl(_)).then(|| Logins::new(now)),
            ..Connection::default()
        };
        self.connections.insert(conn, connection);
    }

    pub fn send(&mut self, conn: ConnId, request: &Request, sent: Sent) {
        let Some(connection) = self.connections.get_mut(&conn) else {
            return;
        };
        connection.open = Some((request.clone(), sent));
        connection.audits.clear();
        if let Request::ConsumerGroupHeartbeat(_) = request {
            let joined = self.joined.entry(connection.peer.address);
            let joined = joined.or_insert(i64::MAX);
            *joined = sent.broker_offset.min(*joined);
        }
    }

    /// Checks the bytes that reach a client for hidden names.
    pub fn receive(&mut self, conn: ConnId, bytes: &[u8]) -> Verdict {
        let connection = self.connections.get_mut(&conn);
        connection.map_or(Ok(()), |it| it.visibility.receive(bytes))
    }

    pub fn look(
        &mut self,
        shard: &Settled,
        monitor: &Monitor,
        history: &History,
        findings: &mut Findings,
    ) -> Verdict {
        if let Some(log) = monitor.commits.get(&METADATA) {
            self.model.catch_up(log)?;
        }
        let before = self.offsets.insert(shard.place, shard.offset);
        let turn = Turn {
            now: shard.now,
            offsets: before.unwrap_or(-1)..=shard.offset,
        };
        for note in &shard.out.notes {
            if let Note::Audit(audit) = note {
                self.audit(audit)?;
            }
        }
        for (conn, _, response) in &shard.out.replies {
            self.check_lease(shard, &turn, response)?;
            self.check_response(shard, *conn, &turn, response, history, findings)?;
        }
        Ok(())
    }

    fn audit(&mut self, audit: &Audit) -> Verdict {
        let Some(connection) = self.connections.get_mut(&audit.conn) else {
            return Ok(());
        };
        let text = format!("{audit:?}");
        let identity = &audit.identity;
        let peer = connection.peer;
        let is_named = matches!(audit.event, AuditEvent::LoginFailed { .. })
            || identity.principal.name() == peer.user();
        require!(
            is_named && identity.address == Some(peer.ip()),
            "audit-log",
            "an event of {} names another user or address",
            peer.user()
        );
        require!(
            !text.contains(SECRET) && !text.contains(token::PREFIX),
            "audit-log",
            "an event of {} has a secret",
            peer.user()
        );
        connection.audits.push(audit.event.clone());
        Ok(())
    }

    /// Checks that under `enforce` a broker without a lease serves no fetch, because it may have missed a revocation.
    fn check_lease(&self, shard: &Settled, turn: &Turn, response: &Response) -> Verdict {
        let Response::Fetch(response) = response else {
            return Ok(());
        };
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let mut policies = self.model.during(&turn.offsets);
        require!(
            shard.may_have_lease
                || policies.any(|it| it.mode != AuthorizerMode::Enforce)
                || partitions.all(|it| it.error != ErrorCode::None),
            "no-lease",
            "n{} serves a fetch",
            shard.place.node
        );
        Ok(())
    }

    fn check_response(
        &mut self,
        shard: &Settled,
        conn: ConnId,
        turn: &Turn,
        response: &Response,
        history: &History,
        findings: &mut Findings,
    ) -> Verdict {
        let Some(connection) = self.connections.get_mut(&conn) else {
            return Ok(());
        };
        // A request that its client has abandoned may end without a response.
        let open = connection.open.take();
        let Some((request, sent)) = open.filter(|_| *response != Response::Nothing) else {
            return Ok(());
        };
        let exchange = &Exchange {
            model: &self.model,
            peer: &connection.peer,
            request: &request,
            response,
            sent,
            turn,
            audits: &connection.audits,
        };
        if let Some(logins) = &mut connection.logins {
            logins.check(exchange, history.tenancy.logins.get(&conn), findings)?;
        }
        exchange.check_rights(findings)?;
        connection.visibility.check(exchange, findings)?;
        if let Some(joined) = self.joined.get(&connection.peer.address) {
            check_assignment(exchange, *joined, findings)?;
        }
        if exchange.refusal().is_some() {
            self.denied.extend(value_of(&request));
        }
        let process = (shard.place.node, shard.place.life);
        let charges = self.charges.entry(process).or_default();
        let has_run = |since_us| since_us > shard.paused_until_us;
        connection
            .throttle
            .check(exchange, charges, has_run, findings)
    }

    /// Whether this connection has yet to log in, and has sent a request that needs a login.
    pub fn has_skipped_login(&self, conn: ConnId) -> bool {
        self.connections.get(&conn).is_some_and(|it| {
            let open = it.open.as_ref().map(|(request, _)| request);
            let is_sasl = matches!(
                open,
                None | Some(Request::SaslHandshake(_) | Request::SaslAuthenticate(_))
            );
            !is_sasl && it.logins.as_ref().is_some_and(|it| !it.has_session())
        })
    }

    /// Whether a connection's logins justify that this shard closes it.
    pub fn explains(
        &self,
        place: ShardAddress,
        conn: ConnId,
        why: CloseReason,
        now: Instant,
    ) -> bool {
        let connection = self.connections.get(&conn);
        let logins = connection.and_then(|it| it.logins.as_ref());
        let offset = self.offsets.get(&place).copied().unwrap_or(-1);
        logins.is_some_and(|it| it.explains(why, &self.model, now, offset))
    }

    /// Checks that no record and no config of a denied request is committed.
    pub fn check_denials_held(&self, monitor: &Monitor) -> Verdict {
        let mut committed = Vec::from_iter(self.model.tags.iter().cloned().map(Bytes::from));
        for (id, log) in &monitor.commits {
            let topic = self.model.topics.get(&id.topic);
            if topic.is_some_and(|(name, _)| is_tenant_topic(name)) {
                for (header, body) in log.batches.values() {
                    let records = records_in(header, body)?;
                    committed.extend(records.into_iter().filter_map(|it| it.value));
                }
            }
        }
        let found = committed.iter().find(|it| self.denied.contains(*it));
        require!(
            found.is_none(),
            "unauthorized",
            "a record or a config was denied, and is committed"
        );
        Ok(())
    }
}

/// Returns the record value or the config value that this request would store.
fn value_of(request: &Request) -> Option<Bytes> {
    match request {
        Request::Produce(it) => {
            let batch = it.topics[0].partitions[0].records.clone()?;
            records_of(&[batch]).ok()?.0.pop()?.value
        }
        Request::IncrementalAlterConfigs(it) => {
            it.resources[0].configs[0].value.clone().map(Bytes::from)
        }
        _ => None,
    }
}
