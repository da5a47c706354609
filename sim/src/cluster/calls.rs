//! Clients' calls on their way. Each has a connection of its own, unless it is pipelined, and reaches every broker that
//! serves: a leader that is cut off from its peers still hears clients.

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::Input;
use seedlog_core::ids::{CallId, ConnId};

use super::clients::{Client, Scene};
use super::findings::Verdict;
use super::history::Phase;
use super::world::{Event, World};
use crate::trace::words;

/// A connection's number ends in that of its client.
const CLIENTS_MAX: u64 = 100;

impl World {
    fn scene(&mut self, client: usize) -> (&mut Client, Scene<'_>) {
        let scene = Scene {
            plan: &self.plan,
            draw: self.draws.of("client", client as u64),
            monitor: &self.monitor,
            history: &mut self.history,
            findings: &mut self.findings,
        };
        (&mut self.clients[client], scene)
    }

    pub fn act(&mut self, index: usize) {
        // Fewer founders would make topics of fewer replicas than the plan counts on.
        if self.plan.brokers - self.plan.observers < 3
            && self.clients[index].calls == 0
            && !self.nodes.iter().all(|it| it.has_served)
        {
            return self.after(50_000, Event::Act(index));
        }
        let (client, mut scene) = self.scene(index);
        let Some((node, request)) = client.ask(&mut scene) else {
            return self.after(50_000, Event::Act(index));
        };
        client.calls += 1;
        let conn = ConnId(client.calls * CLIENTS_MAX + index as u64);
        client.conn = Some(conn);
        let patience_ms = match scene.history.phase {
            Phase::Chaos => scene.draw.pick(&[150, 400, 400, 2_000]),
            _ => 2_000,
        };
        let behind = client.behind(&mut scene);
        let mut delay_us = 0;
        for ((after_us, request), call) in [(100, request)].into_iter().chain(behind).zip(0..) {
            delay_us += after_us;
            if self.options.trace {
                let asked = words::asked(&request);
                self.findings
                    .tell("client", format_args!("c{index}>{node:?} {asked}"));
            }
            let (key, arrival_us) = ((conn, CallId(call)), self.now_us + delay_us);
            self.observe_request(index, key, node.0 as usize, &request, arrival_us);
            self.after(
                delay_us,
                Event::Request(conn, CallId(call), node.0 as usize, request),
            );
        }
        self.after(delay_us + patience_ms * 1_000, Event::Answer(conn, None));
    }

    pub fn request(&mut self, conn: ConnId, call: CallId, node: usize, request: Request) {
        let (index, node) = (conn.0 % CLIENTS_MAX, &self.nodes[node]);
        let client = &mut self.clients[index as usize];
        if call == CallId(0) && client.conn == Some(conn) {
            if !(node.serves() || node.is_handing_over) {
                return self.after(100, Event::Answer(conn, None));
            }
            let shards = if client.keeps_order() {
                1
            } else {
                node.wanted_shards
            };
            let place = node.place(self.draws.of("accept", index).below(shards.into()) as usize);
            client.place = Some(place);
            self.deliver(place, Input::Connect { conn });
        }
        let client = &self.clients[index as usize];
        if let Some(place) = client.place.filter(|_| client.conn == Some(conn)) {
            self.deliver(
                place,
                Input::Client {
                    conn,
                    call,
                    request,
                    held: 1_024,
                },
            );
        }
    }

    pub fn answer(&mut self, conn: ConnId, answer: Option<(CallId, Response)>) -> Verdict {
        let index = (conn.0 % CLIENTS_MAX) as usize;
        if self.clients[index].conn != Some(conn) {
            return Ok(());
        }
        if self.options.trace {
            let told = answer
                .as_ref()
                .map_or("no answer".into(), |it| words::told(&it.1));
            self.findings
                .tell("client", format_args!("c{index}< {told}"));
        }
        self.observe_response(index, conn, answer.as_ref());
        let (client, mut scene) = self.scene(index);
        if let Some(pause_us) = client.take(answer, &mut scene)? {
            client.conn = None;
            if let Some(place) = client.place.take() {
                self.deliver(place, Input::Hangup { conn });
            }
            self.after(pause_us, Event::Act(index));
        }
        while let Some((id, end)) = self.history.fresh_acks.pop() {
            self.inside(self.monitor.acknowledged(id, end))?;
        }
        Ok(())
    }

    /// Ends a client's call, so that no answer to it is heard.
    pub fn hang_up(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let Some(conn) = client.conn.take() else {
            return;
        };
        if let Some(place) = client.place.take() {
            self.deliver(place, Input::Hangup { conn });
        }
        self.after(0, Event::Act(index));
    }

    pub fn break_connections(&mut self, node: usize) {
        let there = self
            .clients
            .iter()
            .filter(|it| it.place.is_some_and(|it| it.node == node));
        for conn in there.filter_map(|it| it.conn) {
            self.queue
                .push(self.now_us + 100, Event::Answer(conn, None));
        }
    }
}
