//! Points a client to another broker: to the current leader (KIP-951), or to a replica in its rack (KIP-392).

use super::listeners::Addresses;
use super::metadata::Cluster;
use crate::api::*;
use crate::contract::PartitionRequest;
use crate::error_code::ErrorCode;
use crate::gateway::fanout::partial::Parts;
use crate::ids::{NodeId, Uuid};

impl Cluster<'_> {
    /// Adds the current leader and its address to partitions that failed with a leadership error.
    pub fn name_leaders(&self, response: &mut Response) {
        match response {
            Response::Fetch(FetchResponse {
                topics, endpoints, ..
            }) => {
                for TopicFetched { topic, partitions } in topics {
                    partitions
                        .iter_mut()
                        .for_each(|it| it.leader = self.hint(topic, it.index, it.error, endpoints));
                }
            }
            Response::Produce(ProduceResponse {
                topics, endpoints, ..
            }) => {
                for TopicProduced { topic, partitions } in topics {
                    partitions
                        .iter_mut()
                        .for_each(|it| it.leader = self.hint(topic, it.index, it.error, endpoints));
                }
            }
            Response::ShareFetch(ShareFetchResponse {
                topics, endpoints, ..
            }) => {
                for ShareTopicFetched {
                    topic_id,
                    partitions,
                } in topics
                {
                    partitions.iter_mut().for_each(|it| {
                        it.leader = self.share_hint(*topic_id, it.index, it.error, endpoints)
                    });
                }
            }
            Response::ShareAcknowledge(ShareAcknowledgeResponse {
                topics, endpoints, ..
            }) => {
                for ShareTopicAcknowledged {
                    topic_id,
                    partitions,
                } in topics
                {
                    partitions.iter_mut().for_each(|it| {
                        it.leader = self.share_hint(*topic_id, it.index, it.error, endpoints)
                    });
                }
            }
            _ => {}
        }
    }

    fn share_hint(
        &self,
        id: Uuid,
        index: i32,
        error: ErrorCode,
        endpoints: &mut Vec<Endpoint>,
    ) -> CurrentLeader {
        let topic = TopicRef {
            name: String::new(),
            id,
        };
        self.hint(&topic, index, error, endpoints)
            .map_or_else(CurrentLeader::default, |it| *it)
    }

    /// The leader to name for this error, if any. Its address is added to `endpoints`.
    fn hint(
        &self,
        named: &TopicRef,
        index: i32,
        error: ErrorCode,
        endpoints: &mut Vec<Endpoint>,
    ) -> Option<Box<CurrentLeader>> {
        if !matches!(
            error,
            ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower
        ) {
            return None;
        }
        let topic = if named.id.is_zero() {
            *self.image.names().get(&named.name)?
        } else {
            named.id
        };
        let state = self.image.partition_at(topic, index)?;
        if endpoints.iter().all(|it| it.node != state.leader) {
            endpoints.push(self.endpoint(state.leader)?);
        }
        let epoch = state.leader_epoch;
        let epoch = planted!(self.config, OldEpochGetsFutureEpoch => epoch + 1, else epoch);
        Some(Box::new(CurrentLeader {
            node: state.leader,
            epoch,
        }))
    }

    /// For each partition whose leader is in another rack, picks an in-sync follower in the consumer's rack.
    pub fn choose_followers(&self, rack: &str, addresses: Addresses, parts: &mut Parts) {
        let is_near = |node: &NodeId| {
            self.image
                .unfenced(*node)
                .is_some_and(|it| it.rack.as_deref() == Some(rack))
        };
        for (_, id, part) in parts.iter_mut().take_while(|_| !rack.is_empty()) {
            if let (PartitionRequest::Fetch(fetch), Some(state)) = (part, self.image.partition(*id))
            {
                // Only a leader can tell where a client's log diverges.
                if !is_near(&state.leader) && fetch.last_fetched_epoch < 0 {
                    fetch.follower =
                        state.replicas.iter().copied().find(|it| {
                            state.isr.contains(it) && is_near(it) && !addresses.lacks(*it)
                        });
                }
            }
        }
    }
}
