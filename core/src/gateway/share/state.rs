//! The state of an in-flight ShareFetch or ShareAcknowledge, and of a DescribeShareGroupOffsets that waits for leaders.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::sessions::{Route, by_topic};
use crate::api::*;
use crate::contract::{LogBounds, QueueFetch, Worker};
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, ShardId, Uuid};

pub type Refusal = (ErrorCode, &'static str);

/// The progress of the half of a request that fetches.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Round {
    /// The shard at this position of the route has not responded yet.
    Asking(usize),
    /// That shard has acquired records, and responds after their save.
    Saving(usize),
    /// The fetch is parked, or waits for memory.
    Waiting,
    Done,
}

/// An in-flight ShareFetch or ShareAcknowledge. The latter is a fetch whose round is done from the start.
#[derive(Clone, Debug)]
pub struct ShareState {
    pub(in crate::gateway) worker: Arc<Worker>,
    pub(in crate::gateway) is_fetch: bool,
    pub(in crate::gateway) results: BTreeMap<(Uuid, i32), SharePartitionFetched>,
    pub(in crate::gateway) route: Route,
    /// The limits of the fetch, without its partitions.
    pub(in crate::gateway) limits: QueueFetch,
    pub(in crate::gateway) round: Round,
    /// The bytes that the round has reserved in the pool.
    pub(in crate::gateway) reserved: u64,
    /// A shard woke the fetch during the current round.
    pub(in crate::gateway) woken: bool,
    /// The wait is over, so this round responds with what there is.
    pub(in crate::gateway) last: bool,
    /// The client hung up.
    pub(in crate::gateway) gone: bool,
    /// The shard whose records are among the results. It waits to learn whether they leave.
    pub(in crate::gateway) delivering: Option<ShardId>,
    /// The error that the response has instead of the results.
    pub(in crate::gateway) refusal: Option<Refusal>,
    /// See [`ShareAcknowledgeRequest::undelivered_delay_ms`].
    pub(in crate::gateway) undelivered_delay_ms: Option<u64>,
}

impl ShareState {
    pub fn new(worker: Arc<Worker>, is_fetch: bool) -> ShareState {
        ShareState {
            worker,
            is_fetch,
            results: BTreeMap::new(),
            route: Route::new(),
            limits: QueueFetch::default(),
            round: Round::Done,
            reserved: 0,
            woken: false,
            last: false,
            gone: false,
            delivering: None,
            refusal: None,
            undelivered_delay_ms: None,
        }
    }

    /// Adds this partition to the response, if it is not there yet.
    pub fn result(&mut self, topic: Uuid, index: i32) -> &mut SharePartitionFetched {
        let result = self.results.entry((topic, index)).or_default();
        result.index = index;
        result
    }

    pub fn put_acknowledged(&mut self, response: ShareAcknowledgeResponse) {
        for topic in response.topics {
            for it in topic.partitions {
                let result = self.result(topic.topic_id, it.index);
                result.acknowledge_error = it.error;
                result.acknowledge_error_message = (it.error == ErrorCode::InvalidRecordState).then(|| {
                    "the member does not hold all of these records, or its group allows no renewal".into()
                });
            }
        }
    }

    /// Stores what a shard has fetched. Returns the last partition that has records.
    pub fn put_fetched(&mut self, response: ShareFetchResponse) -> Option<PartitionId> {
        let mut delivered = None;
        for ShareTopicFetched {
            topic_id: topic,
            partitions,
        } in response.topics
        {
            for mut it in partitions {
                // The partition existed when the request came, so its topic has been deleted.
                if it.error == ErrorCode::UnknownTopicOrPartition {
                    it.error = ErrorCode::UnknownTopicId;
                }
                // The client must learn of a new leader or a deletion now. Other errors would only make it ask again.
                self.last |= matches!(
                    it.error,
                    ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId
                );
                if !it.acquired.is_empty() {
                    delivered = Some(PartitionId {
                        topic,
                        index: it.index as u32,
                    });
                }
                let result = self.result(topic, it.index);
                (result.error, result.error_message) = (it.error, it.error_message);
                result.records.extend(it.records);
                result.acquired.extend(it.acquired);
            }
        }
        delivered
    }

    /// Drops the records from the results.
    pub fn withhold(&mut self) {
        for it in self.results.values_mut() {
            (it.records, it.acquired) = (Vec::new(), Vec::new());
        }
    }

    /// Builds the response, and leaves the results empty.
    pub fn take_response(&mut self, lock_timeout_ms: i32) -> Response {
        if let Some((error, why)) = self.refusal {
            return Request::ShareFetch(Default::default()).refusal(error, why);
        }
        let topics = by_topic(std::mem::take(&mut self.results));
        if self.is_fetch {
            return Response::ShareFetch(ShareFetchResponse {
                lock_timeout_ms,
                topics: topics
                    .map(|(topic_id, partitions)| ShareTopicFetched {
                        topic_id,
                        partitions,
                    })
                    .collect(),
                ..Default::default()
            });
        }
        let topics = topics.map(|(topic_id, all)| {
            let partitions = all.into_iter().map(|it| SharePartitionAcknowledged {
                error_message: it.acknowledge_error_message,
                ..SharePartitionAcknowledged::new(it.index, it.acknowledge_error)
            });
            ShareTopicAcknowledged {
                topic_id,
                partitions: partitions.collect(),
            }
        });
        Response::ShareAcknowledge(ShareAcknowledgeResponse {
            lock_timeout_ms,
            topics: topics.collect(),
            ..Default::default()
        })
    }
}

/// A description of queues that waits for the bounds of their logs.
#[derive(Clone, Debug)]
pub struct Lags {
    pub(in crate::gateway) response: DescribeShareGroupOffsetsResponse,
    pub(in crate::gateway) bounds: BTreeMap<PartitionId, Option<LogBounds>>,
    /// The open offsets of the only group, as far as their leaders have described them.
    pub(in crate::gateway) open_offsets: BTreeMap<PartitionId, Vec<OpenOffsets>>,
    /// The number of partitions whose leader has not responded.
    pub(in crate::gateway) missing: usize,
}

impl Lags {
    /// Builds the response. The lag is the open offsets and those that are not delivered yet, as far as the log has them.
    pub fn take_response(&mut self) -> Response {
        let mut response = std::mem::take(&mut self.response);
        for topic in response.groups.iter_mut().flat_map(|it| &mut it.topics) {
            for it in topic.partitions.iter_mut().filter(|it| it.end_offset >= 0) {
                let id = PartitionId {
                    topic: topic.topic_id,
                    index: it.index as u32,
                };
                // Only the leader knows the holders, but it may not know of a reset yet.
                if let Some(ranges) = self.open_offsets.remove(&id).filter(|_| it.open > 0) {
                    let listed = OpenOffsets::listed_for(self.bounds.len());
                    it.open_offsets = ranges.into_iter().take(listed).collect();
                }
                if let Some(log) = self
                    .bounds
                    .get(&id)
                    .copied()
                    .flatten()
                    .filter(|it| it.high_watermark >= 0)
                {
                    let open = it.open.min(it.end_offset.saturating_sub(log.start)).max(0);
                    it.lag = open
                        .saturating_add((log.high_watermark - it.end_offset.max(log.start)).max(0));
                }
            }
        }
        Response::DescribeShareGroupOffsets(response)
    }
}
