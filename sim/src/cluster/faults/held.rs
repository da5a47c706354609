//! The fault `hold-request`: the network holds a transactional request, while its client gives up and reconnects. The
//! request arrives on its old connection a few requests later, mostly in another transaction (KAFKA-17754).

use seedlog_core::api::Request;
use seedlog_core::ids::ConnId;

use crate::cluster::world::connections::client_of;
use crate::cluster::world::{Event, HeldRequest, World};
use crate::kernel::{self, LinkEvent, Sockets};

/// The most further requests that a client sends before its held request arrives.
const CALLS_MAX: u64 = 14;

impl World {
    /// Decides whether the network holds this request, and with it all later bytes of the connection.
    pub fn holds(&mut self, client: usize, conn: ConnId, request: &Request) -> bool {
        let Some(connection) = self.connections.get(&conn) else {
            return false;
        };
        let node = connection.node;
        // The coordinator orders connections by the time it accepted them. Only a response proves that it has.
        if self.now_us >= self.nodes[node].holds_requests_until
            || !connection.has_response
            || !self.clients[client].may_be_held()
        {
            return false;
        }
        let mut draw = self.draws.of("hold-request", client as u64);
        let is_end = matches!(request, Request::EndTxn(_));
        if !draw.chance(1, if is_end { 2 } else { 6 }) {
            return false;
        }
        self.findings.count("request-held");
        let what = format!("{} to n{node} is held", request.api().name);
        self.findings
            .trace("fault", format_args!("c{client}: {what}"));
        self.observe_client_fault(client, &what, self.now_us);
        let due_call = self.clients[client].call.number + draw.between(2, CALLS_MAX);
        let held = HeldRequest {
            node,
            bytes: Vec::new(),
            due_call,
        };
        self.held.insert(conn, held);
        true
    }

    /// Schedules the arrival of the held requests that are due with this client's latest request.
    pub fn release_due(&mut self, client: usize) {
        let call = self.clients[client].call.number;
        let is_due =
            |it: &(&ConnId, &HeldRequest)| client_of(*it.0) == client && it.1.due_call == call;
        for (conn, _) in self.held.iter().filter(is_due) {
            let delay_us = self.draws.of("release", conn.0).below(4_000);
            self.queue
                .push(self.now_us + delay_us, Event::Release(*conn));
        }
    }

    pub fn release_all(&mut self) {
        for conn in Vec::from_iter(self.held.keys().copied()) {
            self.release(conn);
        }
    }

    /// Delivers the held bytes. If the client has closed the connection, the broker sees that a while later.
    pub fn release(&mut self, conn: ConnId) {
        let Some(HeldRequest { node, bytes, .. }) = self.held.remove(&conn) else {
            return;
        };
        self.observe_client_fault(client_of(conn), "the held request arrives", self.now_us);
        self.host(node).put_on_link(conn, &bytes);
        if !self.connections.contains_key(&conn) {
            let delay_us = self.draws.of("release", conn.0).pick(&[10_000, 1_000_000]);
            let dies = kernel::Event::Link(conn, LinkEvent::Dies);
            self.after(delay_us, Event::Kernel(node, dies));
        }
    }
}
