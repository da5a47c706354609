//! Connects clients to their listeners in a plan with `security`, and feeds the checker in `check/security/`.

use seedlog_core::api::Request;
use seedlog_core::contract::{Effects, Input, Origin};
use seedlog_core::ids::ConnId;
use seedlog_core::metadata::METADATA;
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::secret::Secret;
use seedlog_core::shard::Shard;

use super::node::{LEASE_MS, ShardAddress};
use super::{Event, World};
use crate::cluster::check::security::{Sent, Settled};
use crate::cluster::history::tenancy::{Login, ROOT};
use crate::cluster::report::findings::{Verdict, require};
use crate::kernel::Sockets;

fn offset_of(shard: &Shard) -> i64 {
    shard.image().map_or(-1, |it| it.offset())
}

impl World {
    /// Returns the input that announces this new connection to a shard.
    pub fn accept(&mut self, client: usize, conn: ConnId, node: usize) -> Input {
        if self.clients[client].is_broker() {
            let origin = Origin {
                listener: Origin::PROXIED,
                identity: Identity::BROKER,
                entropy: Secret::new(&[]),
                handshake_ms: 0,
            };
            return Input::ConnectTo {
                conn,
                origin: origin.into(),
            };
        }
        if self.plan.security == 0 {
            return Input::Connect { conn };
        }
        let peer = self.clients[client].peer();
        if let Some(peer) = peer {
            let now = self.nodes[node].now(self.now_us);
            self.security.connect(conn, peer, now.mono);
        }
        let peer = peer.unwrap_or(ROOT);
        let certified = match peer.login {
            Login::Certificate(user) => Principal::user(user),
            Login::Anonymous | Login::Sasl(_) => None,
        };
        let origin = Origin {
            listener: matches!(peer.login, Login::Sasl(_)).into(),
            identity: Identity {
                principal: certified.unwrap_or(Principal::ANONYMOUS),
                address: Some(peer.ip()),
            },
            entropy: Secret::new(&self.draws.of("entropy", conn.0).seed()),
            handshake_ms: 0,
        };
        Input::ConnectTo {
            conn,
            origin: origin.into(),
        }
    }

    pub fn show_request(&mut self, conn: ConnId, node: usize, request: &Request) {
        let node = &self.nodes[node];
        let Some(link) = node.links.get(&conn).filter(|_| self.plan.security > 0) else {
            return;
        };
        let sent = Sent {
            now: node.now(self.now_us),
            at_us: self.now_us,
            offset: offset_of(&node.shards[link.shard]),
            broker_offset: node.shards.iter().map(offset_of).min().unwrap_or(-1),
            committed: self.monitor.commits.get(&METADATA).map_or(0, |it| it.end),
        };
        self.security.send(conn, request, sent);
    }

    pub fn show_turn(&mut self, place: ShardAddress, out: &Effects) -> Verdict {
        if self.plan.security == 0 || self.history.is_recovered {
            return Ok(());
        }
        let node = &self.nodes[place.node];
        let shard = &node.shards[place.shard];
        let now = node.now(self.now_us);
        // The only node of a cluster cannot miss a change of the metadata, so it needs no lease.
        let is_whole_cluster = shard.image().is_some_and(|it| it.members().len() <= 1);
        let pauses = node.threads.iter().map(|it| it.paused_until);
        let settled = Settled {
            place,
            now,
            offset: offset_of(shard),
            paused_until_us: pauses.max().unwrap_or(0),
            may_have_lease: is_whole_cluster || now.mono < node.answered_at.plus_millis(LEASE_MS),
            out,
        };
        self.security
            .look(&settled, &self.monitor, &self.history, &mut self.findings)
    }

    /// Closes a connection that a broker's codec has rejected. Only a request before the login justifies that.
    pub fn rejected(&mut self, node: usize, conn: ConnId, reason: String) -> Verdict {
        require!(
            self.security.has_skipped_login(conn),
            "wire",
            "n{node}: {reason}"
        );
        self.findings.count("closed-before-login");
        self.host(node).drop_link(conn);
        self.after(100, Event::Response(conn, None));
        Ok(())
    }
}
