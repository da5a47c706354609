//! Fetches and produces that are not answered yet: see `prompt.rs`.

use std::collections::BTreeMap;

use seedlog_core::api::{FetchRequest, Request};
use seedlog_core::contract::Input;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_core::shard::Shard;

/// Fetches that are not answered yet, and what may have held up each.
#[derive(Clone, Debug, Default)]
pub struct Prompt {
    /// When a shard was given each, and what it asks for.
    pub open: BTreeMap<(ConnId, CallId), (u64, FetchRequest)>,
    /// When a shard was given each Produce that is to be answered, and its `timeout_ms`.
    pub produces: BTreeMap<(ConnId, CallId), (u64, i32)>,
    /// When a connection's last answer went out, or its socket last took something: its calls wait for
    /// each other, and for that.
    pub moved: BTreeMap<ConnId, u64>,
    /// When a shard last had no room for answers, or did not serve yet: calls wait for that as well.
    pub full: BTreeMap<usize, u64>,
}

impl Prompt {
    /// A shard is given this.
    pub fn given(&mut self, now_us: u64, input: &Input) {
        match input {
            Input::Client {
                conn,
                call,
                request: Request::Fetch(request),
                ..
            } => {
                self.open.insert((*conn, *call), (now_us, request.clone()));
            }
            Input::Client {
                conn,
                call,
                request: Request::Produce(request),
                ..
            } if request.acks != 0 => {
                self.produces
                    .insert((*conn, *call), (now_us, request.timeout_ms));
            }
            Input::Sent { conn, .. } => {
                self.moved.insert(*conn, now_us);
            }
            Input::Hangup { conn } => self.gone(*conn),
            _ => {}
        }
    }

    /// A shard's turn begins or is over.
    pub fn look(&mut self, now_us: u64, number: usize, shard: &Shard) {
        let pools = shard.pools();
        let replies = pools.replies.spare() > 0 && pools.large_replies.has_room();
        if pools.fetches.spare() == 0 || !replies || !shard.is_ready() {
            self.full.insert(number, now_us);
        }
    }

    pub fn gone(&mut self, conn: ConnId) {
        self.moved.remove(&conn);
        self.produces.retain(|(of, _), _| *of != conn);
        let calls = (conn, CallId(0))..=(conn, CallId(u64::MAX));
        let open: Vec<_> = self.open.range(calls).map(|(call, _)| *call).collect();
        open.iter().for_each(|call| drop(self.open.remove(call)));
    }

    /// The broker is gone, and its connections with it.
    pub fn clear(&mut self) {
        *self = Prompt::default();
    }

    /// Since when a call of this connection that was given to its shard then could have been begun.
    pub fn begun(&self, shard: usize, conn: ConnId, given_us: u64) -> u64 {
        let waits = self
            .moved
            .get(&conn)
            .into_iter()
            .chain(self.full.get(&shard));
        waits.copied().fold(given_us, u64::max)
    }

    /// An answer goes out: since when it could have been begun, and what was asked, if it is a Fetch's.
    pub fn answered(
        &mut self,
        now_us: u64,
        (shard, conn, call): (usize, ConnId, CallId),
    ) -> Option<(u64, FetchRequest)> {
        let open = self.open.remove(&(conn, call));
        let open = open.map(|(given, request)| (self.begun(shard, conn, given), request));
        self.moved.insert(conn, now_us);
        open
    }
}
