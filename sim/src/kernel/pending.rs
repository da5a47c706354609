//! Tracks the Fetch and Produce requests that have no response yet, for the checks in `prompt.rs`.

use std::collections::BTreeMap;

use seedlog_core::api::{FetchRequest, Request};
use seedlog_core::contract::Input;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_core::shard::Shard;

/// A broker's pending Fetch and Produce requests, and the events that may have delayed them.
#[derive(Clone, Debug, Default)]
pub struct PendingRequests {
    /// Each pending Fetch, with the time at which its shard received it.
    pub open: BTreeMap<(ConnId, CallId), (u64, FetchRequest)>,
    /// The time at which a shard received each pending Produce that needs a response, and its `timeout_ms`.
    pub produces: BTreeMap<(ConnId, CallId), (u64, i32)>,
    /// The last time at which each connection sent a response, or its socket took bytes. A request waits for both.
    pub moved: BTreeMap<ConnId, u64>,
    /// The last time at which each shard had no memory for responses, or was not ready. Requests wait for that too.
    pub full: BTreeMap<usize, u64>,
}

impl PendingRequests {
    /// Records an input that a shard is about to handle.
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

    /// Records whether a shard lacks memory for responses or is not ready. Called before and after each turn.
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
        self.open.retain(|(of, _), _| *of != conn);
    }

    /// Forgets all requests, because the broker has died with its connections.
    pub fn clear(&mut self) {
        *self = PendingRequests::default();
    }

    /// Returns the earliest time at which the shard could have begun a request that it received at `given_us`.
    pub fn begun(&self, shard: usize, conn: ConnId, given_us: u64) -> u64 {
        let moved_us = self.moved.get(&conn).copied().unwrap_or(0);
        let full_us = self.full.get(&shard).copied().unwrap_or(0);
        given_us.max(moved_us).max(full_us)
    }

    /// Records a response. For a Fetch, returns the earliest time at which it could have begun, and its request.
    pub fn answered(
        &mut self,
        now_us: u64,
        shard: usize,
        conn: ConnId,
        call: CallId,
    ) -> Option<(u64, FetchRequest)> {
        let open = self.open.remove(&(conn, call));
        let open = open.map(|(given, request)| (self.begun(shard, conn, given), request));
        self.moved.insert(conn, now_us);
        open
    }
}
