//! Runs a ShareFetch in rounds. A round asks one shard after another, and the first with records ends it.
//!
//! A plain fetch asks all shards at once, and cuts the excess. Here that would lock records which nobody gets.

use super::state::{Round, ShareState};
use crate::api::{Response, ShareTopicFetched};
use crate::contract::{Internal, QueueFetch, QueueRequest, ShardMessage};
use crate::gateway::Gateway;
use crate::gateway::fetch::rounds::KEPT_SPARE;
use crate::gateway::fetch::shards::FetchShards;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::ids::{ConnId, PartitionId, RequestId};
use crate::image::ShareConfig;
use crate::turn::Turn;

/// The bytes of records that a round may always take.
const ROUND_BYTES_MIN: u64 = 1 << 20;

/// The partitions whose records are in these responses.
fn delivered_in(replies: &[(ConnId, RequestId, Response)]) -> Vec<PartitionId> {
    let mut all = Vec::new();
    for (_, _, response) in replies {
        let Response::ShareFetch(response) = response else {
            continue;
        };
        for ShareTopicFetched {
            topic_id,
            partitions,
        } in &response.topics
        {
            let delivered = partitions.iter().filter(|it| !it.acquired.is_empty());
            all.extend(delivered.map(|it| PartitionId {
                topic: *topic_id,
                index: it.index as u32,
            }));
        }
    }
    all
}

impl Gateway {
    fn share_state(&mut self, token: u64) -> Option<(&mut ShareState, &mut usize)> {
        match self.in_flight.get_mut(&token)? {
            InFlight {
                awaits: Awaited::Share(state),
                pending,
                ..
            } => Some((state, pending)),
            _ => None,
        }
    }

    /// Reserves memory for a round, and asks its first shard.
    pub fn start_share_round(&mut self, turn: &mut Turn, token: u64) {
        // A fetch holds its records while its save is committed. So it leaves half of the free memory to the others. If
        // it is alone, it leaves as much as a plain fetch.
        let (spare, is_alone) = (self.pools.fetches.spare(), self.pools.fetches.held() == 0);
        let affordable = ROUND_BYTES_MIN.max(spare - spare / if is_alone { KEPT_SPARE } else { 2 });
        let Some((state, _)) = self
            .share_state(token)
            .filter(|it| it.0.round == Round::Waiting)
        else {
            return self.finish_share(turn, token);
        };
        let mut shards = FetchShards::default();
        shards.add(turn, state.route.iter().flat_map(|it| &it.1).map(|it| it.0));
        let largest_batch = shards.all().iter().map(|it| it.largest_batch).max();
        let limits = &mut state.limits;
        // The broker's `fetch.max.bytes` would be a worker's rate: clients wait at each idle leader between two responses.
        limits.max_bytes = limits.max_bytes.min(affordable as usize);
        let reserved = largest_batch.map_or(0, |it| it + limits.max_bytes as u64);
        (state.reserved, state.woken) = (reserved, false);
        self.pools.fetches.take(reserved);
        self.unpark(token);
        self.ask_shard(turn, token, 0);
    }

    /// Asks the shard at this position of the route. After the last shard, the fetch responds or parks.
    fn ask_shard(&mut self, turn: &mut Turn, token: u64, position: usize) {
        let Some((state, pending)) = self.share_state(token) else {
            return;
        };
        if let Some((shard, partitions)) = state.route.get_mut(position) {
            let fetch = QueueFetch {
                partitions: partitions.clone(),
                may_park: !state.last,
                ..state.limits
            };
            partitions
                .iter_mut()
                .for_each(|(_, is_added)| *is_added = false);
            (state.round, *pending) = (Round::Asking(position), *pending + 1);
            let (shard, request) = (
                *shard,
                Internal::Queues(state.worker.clone(), QueueRequest::Fetch(fetch)),
            );
            return self.send_request(turn, shard, token, request.into());
        }
        if state.last {
            return self.end_share_rounds(turn, token);
        }
        if std::mem::take(&mut state.woken) {
            return self.ask_shard(turn, token, 0);
        }
        state.round = Round::Waiting;
        let reserved = std::mem::take(&mut state.reserved);
        self.pools.fetches.give(reserved);
        self.park(turn, token);
    }

    /// Frees the part of a round's reservation that its records do not need, because their save takes a commit. The round
    /// can read no more, so it ends with this shard even if the save fails.
    pub fn share_acquired(&mut self, token: u64, bytes: u64) {
        let Some((state, _)) = self.share_state(token) else {
            return;
        };
        if let Round::Asking(position) = state.round {
            let spare = state.reserved.saturating_sub(bytes);
            (state.round, state.reserved) = (Round::Saving(position), state.reserved - spare);
            self.pools.fetches.give(spare);
        }
    }

    /// Takes a shard's response to acknowledgements, or to its part of a round.
    pub fn queues_responded(&mut self, turn: &mut Turn, token: u64, response: Response) {
        let Some((state, _)) = self.share_state(token) else {
            return;
        };
        match (response, state.round) {
            (Response::ShareFetch(it), Round::Asking(position) | Round::Saving(position)) => {
                let (delivered, shard) = (state.put_fetched(it), state.route[position].0);
                let conn = state.worker.conn;
                if delivered.is_none() && !state.gone && state.round == Round::Asking(position) {
                    return self.ask_shard(turn, token, position + 1);
                }
                state.delivering = delivered.map(|_| shard);
                if let Some((last, session)) = delivered.zip(self.share_sessions.get_mut(conn)) {
                    session.note_delivery(shard, last);
                }
                self.end_share_rounds(turn, token);
            }
            (Response::ShareAcknowledge(it), _) => {
                state.put_acknowledged(it);
                self.finish_share(turn, token);
            }
            _ => {}
        }
    }

    /// Tells the shards that the fetch is over, so that they wake other fetches.
    fn end_share_rounds(&mut self, turn: &mut Turn, token: u64) {
        if let Some((state, _)) = self.share_state(token) {
            state.round = Round::Done;
            for (shard, _) in std::mem::take(&mut state.route) {
                turn.send_to_shard(shard, ShardMessage::Cancel { token });
            }
        }
        self.drop_deadline(token);
        self.unpark(token);
        self.finish_share(turn, token);
    }

    /// Responds once the rounds are over and all acknowledgements have their outcome. The check of rights may still
    /// withhold records, so their shard then learns which of them have left.
    fn finish_share(&mut self, turn: &mut Turn, token: u64) {
        let conn = self.in_flight.get(&token).map(|it| it.conn);
        let is_leaving = conn.is_some_and(|it| self.is_leaving(it));
        let Some((state, 0)) = self
            .share_state(token)
            .filter(|it| it.0.round == Round::Done)
        else {
            return;
        };
        let (worker, delivering) = (state.worker.clone(), state.delivering);
        let earlier_replies = turn.out.replies.len();
        if state.gone {
            self.drop_request(turn, token);
        } else {
            // A client that has closed its side has usually exited.
            if is_leaving {
                state.withhold();
            }
            let lock_ms = ShareConfig::of(turn.image, &worker.group).lock_ms;
            let response = state.take_response(lock_ms as i32);
            self.reply(turn, token, response);
        }
        if let Some(shard) = delivering {
            let request =
                QueueRequest::Delivered(delivered_in(&turn.out.replies[earlier_replies..]));
            let message = ShardMessage::Ask {
                token,
                conn: worker.conn,
                // The message must not wait for metadata, or the close of the connection could overtake it.
                metadata: i64::MIN,
                ask: Internal::Queues(worker, request).into(),
            };
            turn.send_to_shard(shard, message);
        }
    }

    /// Starts another round, because a queue has a record for the fetch.
    pub fn share_woken(&mut self, turn: &mut Turn, token: u64) {
        match self.share_state(token) {
            Some((state, _)) if state.round == Round::Waiting => self.resume_fetch(turn, token),
            Some((state, _)) => state.woken = true,
            None => {}
        }
    }

    /// Ends the wait of a fetch. If its client is `gone`, the shard that is being asked takes its records back.
    pub fn end_share_wait(&mut self, turn: &mut Turn, token: u64, gone: bool) {
        let Some((state, _)) = self.share_state(token) else {
            return;
        };
        (state.last, state.gone) = (true, state.gone || gone);
        match state.round {
            Round::Waiting => self.end_share_rounds(turn, token),
            Round::Asking(position) | Round::Saving(position) if gone => {
                turn.send_to_shard(state.route[position].0, ShardMessage::Cancel { token })
            }
            Round::Asking(_) | Round::Saving(_) | Round::Done => {}
        }
    }
}
