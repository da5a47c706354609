//! Counts retriable errors during faults, and forbids them in a sound cluster.

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;
use seedlog_core::batch::parse_header;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::pools::Pool;

use super::arrivals::{Arrival, is_same_topic, resolve};
use super::{groups, transactions};
use crate::cluster::clients::errors::is_retriable;
use crate::cluster::history::metadata::rows;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

impl World {
    /// Judges a response's retriable errors. `released` is the bytes held by all requests that this turn answers.
    pub(super) fn check_retriable(
        &mut self,
        arrival: &Arrival,
        response: &Response,
        released: u64,
    ) -> Verdict {
        let api = arrival.request.api();
        let mut found = None;
        response.for_each_error(|it| found = found.or(is_retriable(api.key, it).then_some(it)));
        if !self.history.is_sound_since(arrival.since_us) || self.is_frozen(arrival.node()) {
            self.findings.count("response-under-faults");
            self.findings.count_if("retriable-error", found.is_some());
            return Ok(());
        }
        self.findings.count("response-when-sound");
        let Some(error) = found.and_then(|it| self.needless_error(arrival, response, it)) else {
            return Ok(());
        };
        let is_shed = self.is_shed(arrival.place, error, released);
        require!(
            self.findings.excuses(Excuse::PoolFull, is_shed),
            "unavailable",
            "n{} answers {} with {} in a sound cluster",
            arrival.place.node,
            api.name,
            error.name()
        );
        Ok(())
    }

    /// Whether a full memory pool explains that the broker has ended a waiting request with this error in this turn.
    fn is_shed(&self, place: ShardAddress, error: ErrorCode, released: u64) -> bool {
        let node = &self.nodes[place.node];
        let shard = &node.shards[place.shard];
        match error {
            ErrorCode::CoordinatorNotAvailable => {
                shard.last_eviction().is_some_and(|(at, pools)| {
                    let request_pools = [pools.frames, pools.requests, pools.produces];
                    at == node.clock.mono(self.now_us)
                        && (!pools.parked.has_space()
                            || request_pools.iter().any(Pool::is_nearly_full))
                })
            }
            ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicas => {
                [shard.pools().requests, shard.pools().produces]
                    .iter()
                    .any(|it| it.holding(it.held() + released).is_nearly_full())
            }
            _ => false,
        }
    }

    /// Returns a retriable error that the request does not justify. `first` is the response's first retriable error.
    fn needless_error(
        &mut self,
        arrival: &Arrival,
        response: &Response,
        first: ErrorCode,
    ) -> Option<ErrorCode> {
        if matches!(
            arrival.request,
            Request::ShareFetch(_) | Request::ShareAcknowledge(_)
        ) {
            return self.needless_queue_error(arrival, response);
        }
        let key = arrival.request.api().key;
        let of_row = |topic, index, epoch: i32, error| {
            let id = resolve(self.monitor.newest(), topic, index)?;
            let is_due = self.must_serve(arrival, id)
                && (epoch < 0 || epoch == self.history.metadata.partitions[&id].leader_epoch);
            (is_due && is_retriable(key, error)).then_some(error)
        };
        match (&arrival.request, response) {
            (Request::Produce(request), Response::Produce(response)) => {
                self.needless_produce_error(arrival, request, response)
            }
            (Request::Fetch(request), Response::Fetch(response)) => {
                let session = self
                    .responses
                    .sessions
                    .get(&(arrival.place, request.session_id));
                let kept = session
                    .into_iter()
                    .flatten()
                    .map(|it| (&it.topic, &it.requested));
                let requested = Vec::from_iter(rows(&request.topics).chain(kept));
                rows(&response.topics).find_map(|(topic, it)| {
                    let own = requested
                        .iter()
                        .find(|(of, row)| is_same_topic(of, topic) && row.index == it.index);
                    of_row(
                        topic,
                        it.index,
                        own.map_or(-1, |(_, it)| it.current_leader_epoch),
                        it.error,
                    )
                })
            }
            (Request::ListOffsets(request), Response::ListOffsets(response)) => {
                rows(&request.topics).zip(rows(&response.topics)).find_map(
                    |((topic, it), (_, response))| {
                        of_row(topic, it.index, it.current_leader_epoch, response.error)
                    },
                )
            }
            (Request::OffsetForLeaderEpoch(request), _) => rows(&request.topics)
                .find_map(|(topic, it)| of_row(topic, it.index, it.current_leader_epoch, first)),
            (Request::DeleteRecords(request), _) => {
                rows(&request.topics).find_map(|(topic, it)| {
                    // A deletion waits for the markers of the transactions below it.
                    let is_stable = self
                        .served(arrival, topic, it.index)
                        .is_some_and(|served| (0..=served.then.stable).contains(&it.offset));
                    of_row(topic, it.index, -1, first).filter(|_| is_stable)
                })
            }
            (Request::DescribeProducers(request), _) => request
                .topics
                .iter()
                .find_map(|it| of_row(&it.topic, it.partitions[0], -1, first)),
            _ => self.must_succeed(arrival, first).then_some(first),
        }
    }

    /// Whether the broker leads this partition, and the partition was available throughout the request.
    fn must_serve(&self, arrival: &Arrival, id: PartitionId) -> bool {
        self.availability.has_served(id, arrival.since_us)
            && self.history.metadata.leads(id, arrival.node())
    }

    /// Whether all partitions were available. A transaction needs its coordinator, and the previous one's markers.
    fn serves_transactions(&self, arrival: &Arrival) -> bool {
        let topics = &self.history.metadata.topics;
        self.availability.all_have_served(arrival.since_us)
            && topics.contains_key(TRANSACTIONS_TOPIC)
    }

    fn needless_produce_error(
        &mut self,
        arrival: &Arrival,
        request: &ProduceRequest,
        response: &ProduceResponse,
    ) -> Option<ErrorCode> {
        if request.transactional_id.is_some() && !self.serves_transactions(arrival) {
            return None;
        }
        rows(&request.topics).zip(rows(&response.topics)).find_map(
            |((topic, request), (_, response))| {
                let served = self.served(arrival, topic, request.index)?;
                if !is_retriable(ProduceRequest::API.key, response.error)
                    || !self.must_serve(arrival, served.id)
                {
                    return None;
                }
                let header = parse_header(request.records.as_ref()?).ok()?;
                let remembered = served.now.start.max(self.promises.expired_below(served.id));
                let last = self.monitor.commits[&served.id]
                    .overlapping(remembered..served.then.watermark)
                    .rfind(|(it, _)| it.producer_id == header.producer_id);
                let last = last
                    .map(|it| it.0)
                    .filter(|it| !it.is_control() && it.producer_epoch == header.producer_epoch);
                // Sequences wrap around, so 0 is not always an epoch's first.
                let next = last.map_or(0, |it| it.last_sequence().wrapping_add(1) & i32::MAX);
                let is_unknown =
                    response.error == ErrorCode::NotEnoughReplicas && header.base_sequence != next;
                (!self.findings.excuses(Excuse::UnknownProducer, is_unknown))
                    .then_some(response.error)
            },
        )
    }

    /// Whether a request to a coordinator or to the controller must not get this error.
    fn must_succeed(&self, arrival: &Arrival, error: ErrorCode) -> bool {
        let request = &arrival.request;
        let metadata = &self.history.metadata;
        let are_all_available = self.availability.all_have_served(arrival.since_us);
        let is_unknown = error == ErrorCode::UnknownTopicOrPartition;
        let is_available = |id| self.availability.has_served(id, arrival.since_us);
        let exists = |name: &str, index: i32| is_available(metadata.partition(name, index as u32));
        match request {
            Request::FindCoordinator(it) if it.key_type == 0 => {
                is_available(metadata.offsets_partition_of(&it.keys[0]))
            }
            Request::FindCoordinator(it) => is_available(metadata.coordinator_of(&it.keys[0])),
            Request::OffsetCommit(it) if is_unknown => it.topics.iter().all(|it| {
                it.partitions
                    .iter()
                    .all(|row| exists(&it.topic.name, row.index))
            }),
            Request::OffsetDelete(it) if is_unknown => {
                exists(&it.topics[0].name, it.topics[0].partitions[0].index)
            }
            Request::TxnOffsetCommit(it) if is_unknown => {
                exists(&it.topics[0].name, it.topics[0].partitions[0].index)
            }
            Request::AddPartitionsToTxn(it) if is_unknown => it
                .topics
                .iter()
                .all(|it| it.partitions.iter().all(|index| exists(&it.name, *index))),
            Request::TxnOffsetCommit(_) if !self.serves_transactions(arrival) => false,
            // As in Kafka, the request for a node that does not exist times out.
            Request::AddRaftVoter(it) => (it.node.0 as u64) < self.plan.brokers,
            Request::CreateTopics(_) if error != ErrorCode::RequestTimedOut => {
                self.monitor.newest().members().len() == self.nodes.len()
            }
            Request::WriteTxnMarkers(it) => it.markers.iter().flat_map(|it| &it.topics).any(|it| {
                let id = metadata.partition(&it.name, it.partitions[0] as u32);
                self.must_serve(arrival, id)
            }),
            Request::ListGroups(_) | Request::ListTransactions(_) => are_all_available,
            _ => match (groups::group_of(request), transactions::id_of(request)) {
                (Some(group), _) => self.must_serve(arrival, metadata.offsets_partition_of(group)),
                (_, Some(id)) => {
                    are_all_available && self.must_serve(arrival, metadata.coordinator_of(id))
                }
                _ => true,
            },
        }
    }
}
