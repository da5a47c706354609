//! Calls about groups: they go to the shards of their partitions of `__consumer_offsets`, and may wait there for other
//! members. Those that do are parked as fetches are, and like them answered early where they hold others up.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::call::{Awaited, Call, GroupCall};
use super::metadata::Cluster;
use super::Gateway;
use crate::api::{FindCoordinatorRequest, Request, Response};
use crate::contract::{Ask, NeighbourMessage};
use crate::error_code::ErrorCode;
use crate::group::{join, refusal, split};
use crate::ids::{PartitionId, ShardId};
use crate::metadata::{shard_of, OFFSETS_TOPIC};
use crate::turn::Turn;

impl GroupCall {
    /// The answer, with this error for what has not come in. Clients look for the coordinator, and ask again.
    pub(super) fn give_up(&mut self) -> Response {
        for request in std::mem::take(&mut self.open).values() {
            join(
                &mut self.joined,
                refusal(request, ErrorCode::CoordinatorNotAvailable),
            );
        }
        std::mem::replace(&mut self.joined, Response::Nothing)
    }
}

impl Gateway {
    /// FindCoordinator. The topic of groups is made when the first one is looked for.
    pub fn find_coordinator(
        &mut self,
        turn: &mut Turn,
        call: Call,
        request: FindCoordinatorRequest,
    ) {
        let cluster = Cluster::of(turn);
        if !cluster.needs_offsets_topic(&request) {
            return self.finish(
                turn,
                call,
                Response::FindCoordinator(cluster.coordinators(&request)),
            );
        }
        let call = call.of(Awaited::Coordinators(request), self.timeout(turn, 0));
        self.ask_ledger(turn, call, cluster.creation([OFFSETS_TOPIC.into()]));
    }

    /// Any other request about groups.
    pub fn ask_groups(&mut self, turn: &mut Turn, call: Call, request: Request) {
        let Some((topic, count)) = turn
            .image
            .named(OFFSETS_TOPIC)
            .map(|(id, it)| (id, it.partitions()))
        else {
            let lists = matches!(request, Request::ListGroups(_));
            let error = if lists {
                ErrorCode::None
            } else {
                ErrorCode::NotCoordinator
            };
            return self.finish(turn, call, refusal(&request, error));
        };
        let promised = Cluster::of(turn).answer_bytes(&request);
        let joined = Response::empty(request.api().key).unwrap_or(Response::Nothing);
        let open: BTreeMap<_, _> = split(request, count)
            .into_iter()
            .map(|(index, it)| (index, Arc::new(it)))
            .collect();
        if open.is_empty() {
            return self.finish(turn, call, joined);
        }
        let promised = if promised > turn.config.limits.small_answer_bytes {
            promised
        } else {
            0
        };
        self.promise(promised);
        let awaits = Awaited::Groups(Box::new(GroupCall {
            open: open.clone(),
            joined,
            is_parked: false,
        }));
        let call = Call {
            pending: open.len(),
            promised,
            ..call.of(awaits, self.timeout(turn, 0))
        };
        let token = self.open_call(call);
        for (index, request) in open {
            let id = PartitionId { topic, index };
            self.send_ask(
                turn,
                ShardId(shard_of(id, turn.config.shards)),
                token,
                Ask::Groups(id, request),
            );
        }
    }

    /// Tell all shards when heartbeats cannot pass here any more, and when they can again: that time must not count
    /// against any member's session.
    pub fn tell_congestion(&mut self, turn: &mut Turn) {
        let is_unanswered = !self.work.replies.is_empty() && !self.pools.replies.has_room();
        let is_congested = (is_unanswered || !self.pools.requests.has_room())
            && turn.image.named(OFFSETS_TOPIC).is_some();
        if std::mem::replace(&mut self.work.is_congested, is_congested) != is_congested {
            turn.tell_all(&NeighbourMessage::Congested(is_congested));
        }
    }

    /// The groups of one partition have answered.
    pub fn groups_answered(
        &mut self,
        turn: &mut Turn,
        token: u64,
        index: u32,
        outcome: Result<Response, ErrorCode>,
    ) {
        let Some(call) = self.calls.get_mut(&token) else {
            return;
        };
        match &mut call.awaits {
            Awaited::Groups(groups) => {
                let request = groups.open.remove(&index);
                let failed = |error| request.map_or(Response::Nothing, |it| refusal(&it, error));
                join(&mut groups.joined, outcome.unwrap_or_else(failed));
                if groups.open.is_empty() {
                    let response = groups.give_up();
                    self.reply(turn, token, response);
                }
            }
            _ if call.pending == 0 => self.drop_answered(turn, token),
            _ => {}
        }
    }

    /// The coordinator has taken what it keeps of this call, and answers when the group is so far.
    pub fn parked_at_group(&mut self, turn: &mut Turn, token: u64) {
        let Some(call) = self.calls.get_mut(&token) else {
            return;
        };
        let (conn, Awaited::Groups(groups)) = (call.conn, &mut call.awaits) else {
            return self.drop_answered(turn, token);
        };
        groups.is_parked = true;
        self.drop_deadline(token);
        match self.is_leaving(conn) {
            true => self.give_up(turn, token),
            false => self.park(turn, token),
        }
    }
}
