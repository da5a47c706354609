//! Runs the clients' steps. A client has one request in flight at a time, plus any that it pipelines behind that one.
//!
//! A broker that is cut off from its peers still receives requests from clients.

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::{JoinGroupRequest, Request, Response, SyncGroupRequest};
use seedlog_core::ids::{CallId, ConnId};

use super::connections::client_of;
use super::{Event, World};
use crate::cluster::clients::{Client, Context};
use crate::cluster::history::Phase;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::kernel::trace::words;

/// The client's timeout for a request that a fault holds.
const HELD_TIMEOUT_US: u64 = 30_000;

impl World {
    fn cx(&mut self, index: usize) -> (&mut Client, Context<'_>) {
        let client = &mut self.clients[index];
        let cx = Context {
            plan: &self.plan,
            draw: self.draws.of("client", index as u64),
            history: &mut self.history,
            findings: &mut self.findings,
            call: client.call,
            api: client.awaited_api(),
        };
        (client, cx)
    }

    pub fn act(&mut self, index: usize) -> Verdict {
        // With under three initial voters, clients wait for all nodes. Otherwise topics would get too few replicas.
        if self.plan.brokers - self.plan.observers < 3
            && !self.history.is_recovered
            && self.clients[index].call.number == 0
            && !self.clients[index].is_early()
            && !self.nodes.iter().all(|it| it.has_served)
        {
            self.after(50_000, Event::Act(index));
            return Ok(());
        }
        let (client, mut cx) = self.cx(index);
        client.check(&mut cx)?;
        let Some((node, first)) = client.next_request(&mut cx) else {
            let pause_us = client.idle_us(&cx);
            self.after(pause_us, Event::Act(index));
            return self.judge_step();
        };
        let now_us = self.now_us;
        if self.clients[index].takes_new_connection() {
            self.close_connections(index);
        }
        let known = self.connection(index, node.0 as usize);
        let conn = known.or_else(|| self.connect(index, node.0 as usize));
        self.clients[index].call.begin(node, conn, now_us);
        self.release_due(index);
        let is_held = conn.is_some_and(|it| self.holds(index, it, &first));
        let (client, mut cx) = self.cx(index);
        let (requests, mut timeout_us) = client.requests(first, &mut cx);
        if is_held {
            (client.call.is_held, client.call.is_patient) = (true, false);
            timeout_us = HELD_TIMEOUT_US;
        }
        let number = client.call.number;
        let expects_response = client.expects_response();
        let mut delay_us = 0;
        for (after_us, request, version) in requests {
            delay_us += after_us;
            if let Some(conn) = conn {
                self.after(delay_us, Event::Send(conn, Box::new(request), version));
            }
        }
        // The client awaits no response after a refused connection or a Produce with acks=0.
        let waits = conn.is_some() && expects_response;
        // Small pools run one large request at a time, and a fetch from an archive takes four reads in place of one.
        let is_slow = self.plan.workload.tiering.is_some() && self.plan.small_pools > 0;
        if is_slow && self.history.phase != Phase::Chaos && self.history.frozen == 0 {
            timeout_us *= 4;
        }
        let timeout_us = if waits { timeout_us } else { 100 };
        self.clients[index].call.due_us = now_us + delay_us + timeout_us;
        self.after(delay_us + timeout_us, Event::Timeout(index, number));
        self.judge_step()
    }

    pub fn send_call(&mut self, conn: ConnId, request: &Request, version: Option<i16>) {
        if let Some(it) = self.connections.get(&conn).filter(|_| self.options.trace) {
            let client = client_of(conn);
            let text = format_args!("c{client}>n{} {}", it.node, words::asked(request));
            self.findings.trace("client", text);
        }
        self.default_factors.note(request);
        self.send_request(conn, request, version);
    }

    /// Times out the client's request with this number, if it is still in flight.
    pub fn time_out(&mut self, index: usize, number: u64) -> Verdict {
        let client = &self.clients[index];
        let call = client.call;
        if call.number != number || !call.is_open {
            return Ok(());
        }
        let Some(conn) = call.conn.filter(|_| client.expects_response()) else {
            // An acks=0 producer closes right after its last request, unless an unread response would cause a reset.
            let has_response =
                |conn: &ConnId| self.connections.get(conn).is_some_and(|it| it.has_response);
            if let Some(conn) = call.conn.filter(has_response) {
                self.close(conn);
            }
            return self.end_call(index, None);
        };
        // Beside a broken minority, a request may wait for a partition that cannot commit.
        let is_due = self.history.is_sound_since(call.sent_us)
            && !self.is_frozen(call.node)
            && (self.history.frozen == 0 || self.availability.all_have_served(call.sent_us));
        let is_hung = call.is_patient && is_due;
        // The coordinator answers these when a timeout of the group ends.
        if is_hung
            && [JoinGroupRequest::API.key, SyncGroupRequest::API.key]
                .contains(&client.awaited_api().key)
        {
            let held_us = self
                .history
                .drills
                .congested_us(call.node, call.sent_us..self.now_us);
            let left_us = (call.due_us + held_us).saturating_sub(self.now_us);
            if self.findings.excuses(Excuse::PoolFull, left_us > 0) {
                self.after(left_us, Event::Timeout(index, number));
                return Ok(());
            }
        }
        require!(
            !is_hung,
            "hung-call",
            "{} has had no response from n{} since {} us",
            client.name,
            call.node.0,
            call.sent_us
        );
        self.findings.count("timed-out");
        self.deliver_response(conn, None)
    }

    /// Delivers a response to a client. `None` means that the connection is closed.
    pub fn deliver_response(
        &mut self,
        conn: ConnId,
        response: Option<(CallId, Response)>,
    ) -> Verdict {
        if response.is_none() {
            self.close(conn);
        }
        let index = client_of(conn);
        let call = self.clients[index].call;
        if call.conn != Some(conn) || !call.is_open {
            return Ok(());
        }
        if self.options.trace {
            let text = response.as_ref().map(|(_, it)| words::told(it));
            let text = text.unwrap_or("no answer".into());
            self.findings
                .trace("client", format_args!("c{index}< {text}"));
        }
        self.observe_response(index, conn, response.as_ref());
        self.end_call(index, response.map(|(_, it)| it))
    }

    /// Passes the next response to a client, or `None` if no more will come. Schedules its next step after the last.
    fn end_call(&mut self, index: usize, response: Option<Response>) -> Verdict {
        let (client, mut cx) = self.cx(index);
        if let Some(pause_us) = client.take(response, &mut cx)? {
            client.call.is_open = false;
            self.after(pause_us, Event::Act(index));
        }
        self.judge_step()
    }

    /// Checks what a client has just added to the history.
    fn judge_step(&mut self) -> Verdict {
        if self.plan.workload.http.is_some() {
            self.history.poll_proxy(&mut self.findings)?;
        }
        for promise in std::mem::take(&mut self.history.promises) {
            let verdict = self
                .promises
                .check(promise, &mut self.monitor, &mut self.transactions);
            self.inside(verdict)?;
        }
        if let Some((group, kind)) = self.history.drills.take_fault() {
            self.strike_coordinator(self.history.metadata.offsets_partition_of(group), kind);
        }
        Ok(())
    }

    /// Closes all connections of a client, as the end of its process does.
    pub fn close_connections(&mut self, index: usize) {
        for node in 0..self.nodes.len() {
            if let Some(conn) = self.connection(index, node) {
                self.close(conn);
            }
        }
        if std::mem::take(&mut self.clients[index].call.is_open) {
            self.after(0, Event::Act(index));
        }
    }
}
