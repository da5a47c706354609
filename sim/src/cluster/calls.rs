//! Clients' calls on their way. Each has a connection of its own, and reaches every broker that serves: a leader that
//! is cut off from its peers still hears clients.

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::Input;
use seedlog_core::ids::{CallId, ConnId};

use super::clients::{Client, Scene};
use super::findings::Verdict;
use super::history::Phase;
use super::world::{Event, World};

/// A connection's number ends in that of its client.
const CLIENTS_MAX: u64 = 100;

impl World<'_> {
    fn scene(&mut self, client: usize) -> (&mut Client, Scene<'_>) {
        let scene = Scene {
            plan: self.plan,
            draw: self.draws.of("client", client as u64),
            monitor: &self.monitor,
            history: &mut self.history,
            findings: &mut self.findings,
        };
        (&mut self.clients[client], scene)
    }

    pub fn act(&mut self, index: usize) {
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
        self.findings
            .tell("client", format_args!("c{index}>{node:?} {request:?}"));
        self.after(100, Event::Request(conn, node.0 as usize, request));
        self.after(patience_ms * 1_000, Event::Answer(conn, None));
    }

    pub fn request(&mut self, conn: ConnId, node: usize, request: Request) {
        let (client, node) = (conn.0 % CLIENTS_MAX, &self.nodes[node]);
        if !node.serves() {
            return self.after(100, Event::Answer(conn, None));
        }
        let shard = self
            .draws
            .of("accept", client)
            .below(node.wanted_shards.into());
        let place = node.place(shard as usize);
        self.clients[client as usize].place = Some(place);
        self.deliver(place, Input::Connect { conn });
        let (call, held) = (CallId(0), 1_024);
        self.deliver(
            place,
            Input::Client {
                conn,
                call,
                request,
                held,
            },
        );
    }

    pub fn answer(&mut self, conn: ConnId, response: Option<Response>) -> Verdict {
        let index = (conn.0 % CLIENTS_MAX) as usize;
        if self.clients[index].conn.take_if(|it| *it == conn).is_none() {
            return Ok(());
        }
        if let Some(place) = self.clients[index].place.take() {
            self.deliver(place, Input::Hangup { conn });
        }
        self.findings
            .tell("client", format_args!("c{index}< {response:?}"));
        let (client, mut scene) = self.scene(index);
        let pause_us = client.hear(response, &mut scene)?;
        self.after(pause_us, Event::Act(index));
        while let Some((id, end)) = self.history.fresh_acks.pop() {
            self.inside(self.monitor.acknowledged(id, end))?;
        }
        Ok(())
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
