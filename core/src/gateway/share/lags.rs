//! Asks the leaders of a group's partitions for their high watermarks and locks, to complete DescribeShareGroupOffsets.

use std::collections::BTreeMap;

use super::state::Lags;
use crate::api::{DescribeShareGroupOffsetsResponse, ShareGroupOffsets};
use crate::contract::peer::{Address, PeerMessage, QueueMessage};
use crate::contract::{LogBounds, QueueDatagram};
use crate::datagrams::{PARTITIONS_PER_DATAGRAM, leader_of, send};
use crate::gateway::Gateway;
use crate::gateway::request::in_flight::Awaited;
use crate::ids::PartitionId;
use crate::turn::Turn;

/// The lag of a partition whose leader is silent for so long is unknown.
const WAIT_MS: u64 = 1_000;

fn lists_open_offsets(group: &ShareGroupOffsets) -> bool {
    let mut queues = group.topics.iter().flat_map(|it| &it.partitions);
    queues.any(|it| !it.open_offsets.is_empty())
}

impl Gateway {
    /// Continues a request whose coordinators have all responded.
    pub fn await_lags(
        &mut self,
        turn: &mut Turn,
        token: u64,
        response: DescribeShareGroupOffsetsResponse,
    ) {
        let (mut bounds, mut by_leader) =
            (BTreeMap::new(), BTreeMap::<Address, Vec<LogBounds>>::new());
        for topic in response.groups.iter().flat_map(|it| &it.topics) {
            for it in topic.partitions.iter().filter(|it| it.end_offset >= 0) {
                let id = PartitionId {
                    topic: topic.topic_id,
                    index: it.index as u32,
                };
                if let Some((leader, _)) =
                    leader_of(turn, id).filter(|_| bounds.insert(id, None).is_none())
                {
                    by_leader.entry(leader).or_default().push(LogBounds {
                        id,
                        ..Default::default()
                    });
                }
            }
        }
        let group = match &response.groups[..] {
            [it] if lists_open_offsets(it) => Some(it.group_id.clone()),
            _ => None,
        };
        let mut lags = Box::new(Lags {
            open_offsets: BTreeMap::new(),
            response,
            missing: bounds.len(),
            bounds,
        });
        if lags.missing == 0 {
            return self.reply(turn, token, lags.take_response());
        }
        if let Some(in_flight) = self.in_flight.get_mut(&token) {
            in_flight.awaits = Awaited::Lags(lags);
            let deadline = Some(turn.after_ms(WAIT_MS));
            self.request_deadlines.shift(
                std::mem::replace(&mut in_flight.deadline, deadline),
                deadline,
                token,
            );
        }
        for (leader, all) in by_leader {
            for some in all.chunks(PARTITIONS_PER_DATAGRAM) {
                let message = QueueDatagram {
                    token,
                    bounds_wanted: some.to_vec(),
                    group: group.clone(),
                    ..Default::default()
                };
                send(turn, leader, PeerMessage::Queues(QueueMessage(message)));
            }
        }
    }

    /// Takes a leader's response. The last one completes the request.
    pub fn leader_described(&mut self, turn: &mut Turn, message: &QueueDatagram) {
        let token = message.token;
        let Some(Awaited::Lags(lags)) = self.in_flight.get_mut(&token).map(|it| &mut it.awaits)
        else {
            return;
        };
        for it in &message.descriptions {
            lags.open_offsets.insert(it.id, it.ranges.clone());
        }
        for it in &message.bounds {
            if let Some(known @ None) = lags.bounds.get_mut(&it.id) {
                (*known, lags.missing) = (Some(*it), lags.missing - 1);
            }
        }
        if lags.missing == 0 {
            let response = lags.take_response();
            self.reply(turn, token, response);
        }
    }
}
