//! Splits a request into one part per partition. This is the only place that resolves topic names to partition ids.

use super::partial::{PartialResponse, PartitionApi, Parts, SequencedBatch};
use super::validation::{Deduplicated, RequestOptions, Topics, deduplicated, time_refused};
use crate::api::*;
use crate::batch::{Marker, is_mirror_append};
use crate::contract::PartitionRequest;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, Uuid};
use crate::image::{Image, Topic, is_internal, is_own};
use crate::metadata::shard_of;

const NOT_PROMOTED: &str =
    "the topic is a mirror, and takes no other records until `seedlog mirror promote`";

fn is_of_producer(part: &PartitionRequest) -> bool {
    matches!(part, PartitionRequest::Produce(records) if !is_mirror_append(records))
}

fn partition_of(id: Uuid, topic: &Topic, index: i32) -> Result<PartitionId, ErrorCode> {
    match u32::try_from(index) {
        Ok(index) if index < topic.partitions() => Ok(PartitionId { topic: id, index }),
        _ => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// A request's operations by topic, each with its partition index.
fn partition_requests(request: Request) -> Option<(PartitionApi, Topics)> {
    fn each<T: PerTopic>(
        topics: Vec<T>,
        convert: impl Fn(T::Partition) -> (i32, PartitionRequest),
    ) -> Topics {
        let topics = topics.into_iter().map(T::into_parts);
        topics
            .map(|(topic, parts)| (topic, parts.into_iter().map(&convert).collect()))
            .collect()
    }
    Some(match request {
        Request::Produce(request) => {
            let convert = |part: PartitionProduce| {
                let batch = part.records.unwrap_or_default();
                (part.index, PartitionRequest::Produce(batch))
            };
            (PartitionApi::Produce, each(request.topics, convert))
        }
        Request::Fetch(request) => {
            let convert = |part: PartitionFetch| (part.index, PartitionRequest::Fetch(part));
            (PartitionApi::Fetch, each(request.topics, convert))
        }
        Request::ListOffsets(request) => {
            let convert = |part: PartitionOffsetQuery| (part.index, PartitionRequest::Offset(part));
            (PartitionApi::Offsets, each(request.topics, convert))
        }
        Request::OffsetForLeaderEpoch(request) => {
            let convert = |part: EpochQuery| {
                let query = PartitionRequest::Epoch(part.current_leader_epoch, part.leader_epoch);
                (part.index, query)
            };
            (PartitionApi::Epochs, each(request.topics, convert))
        }
        Request::DeleteRecords(request) => {
            let convert = |part: NewLogStart| (part.index, PartitionRequest::Delete(part.offset));
            (PartitionApi::Deletes, each(request.topics, convert))
        }
        Request::DescribeLogDirs(request) => (
            PartitionApi::Sizes,
            each(request.topics?, |index| (index, PartitionRequest::Size)),
        ),
        Request::DescribeProducers(request) => (
            PartitionApi::Producers,
            each(request.topics, |index| (index, PartitionRequest::Producers)),
        ),
        Request::DescribeQuorum(request) => (
            PartitionApi::Statuses,
            each(request.topics, |it| (it.index, PartitionRequest::Standing)),
        ),
        Request::WriteTxnMarkers(request) => (PartitionApi::Markers, aborts(request)),
        _ => return None,
    })
}

fn aborts(request: WriteTxnMarkersRequest) -> Topics {
    let topics = request.markers.into_iter().flat_map(|it| {
        let abort = PartitionRequest::Abort(Marker {
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            is_commit: it.committed,
            coordinator_epoch: it.coordinator_epoch,
        });
        it.topics
            .into_iter()
            .map(move |WritableTxnTopic { name, partitions }| {
                let parts = partitions.into_iter().map(|index| (index, abort.clone()));
                let id = Default::default();
                (TopicRef { name, id }, parts.collect())
            })
    });
    topics.collect()
}

/// Returns the response under construction, and the parts to send to shards. Partitions that are unknown or refused
/// already have their error in the response. `is_of_broker` tells whether this is a Produce of the broker itself.
pub fn split(
    image: &Image,
    request: Request,
    is_of_broker: impl Fn() -> bool,
) -> (PartialResponse, Parts) {
    let options = RequestOptions::of(&request);
    let mut partial = PartialResponse::new(&request);
    let Some((api, topics)) = partition_requests(request) else {
        return (partial, Parts::new());
    };
    partial.api = api;
    if api == PartitionApi::Fetch {
        partial.error = options.whole.unwrap_or(ErrorCode::None);
    }
    let Deduplicated { topics, twice } = deduplicated(api, topics);
    let slots = topics.iter().map(|(_, parts)| parts.len()).sum();
    let mut routed = Parts::with_capacity(slots);
    partial.slots = Vec::with_capacity(slots);
    partial.topics = Vec::with_capacity(topics.len());
    for (at, (mut topic, parts)) in topics.into_iter().enumerate() {
        let count = parts.len();
        let known = image.resolve(&topic, options.by_id);
        let internal = known
            .is_ok_and(|(_, it)| is_internal(it.name()) && !(is_own(it.name()) && is_of_broker()));
        // No topic becomes a mirror, so the metadata of this shard is new enough.
        let is_mirror = known.is_ok_and(|(_, it)| it.is_mirror());
        for (nth, (index, part)) in parts.into_iter().enumerate() {
            let slot = partial.slots.len() as u32;
            partial.slots.push((index, None));
            partial
                .sequenced
                .extend(SequencedBatch::of(slot, &topic, index, &part));
            let refusal = match options.whole {
                None if twice.contains(&(at, nth)) => Some(ErrorCode::InvalidRequest),
                None => time_refused(&part),
                whole => whole,
            };
            let resolved = match refusal {
                Some(error) => Err(error),
                None => known.and_then(|(id, it)| partition_of(id, it, index)),
            };
            match resolved.and_then(|id| options.refused(&part, internal).map_or(Ok(id), Err)) {
                Ok(_) if is_mirror && is_of_producer(&part) => {
                    let error = ErrorCode::PolicyViolation;
                    partial.put(slot, part.failed(index, error, Some(NOT_PROMOTED)))
                }
                Ok(id) => routed.push((slot, id, part)),
                Err(error) => partial.put(slot, part.failed(index, error, None)),
            }
        }
        match known {
            Ok((id, _)) if topic.id.is_zero() => topic.id = id,
            Ok((_, known)) => topic.name = known.name().to_string(),
            Err(_) => {}
        }
        partial.topics.push((topic, count));
    }
    // A parked fetch keeps its parts.
    routed.shrink_to_fit();
    (partial, routed)
}

/// Groups the parts by the shard that hosts them, in the order of the shards.
pub fn by_shard(parts: Parts, shards: u16) -> Vec<(u16, Parts)> {
    if let [(_, id, _)] = parts[..] {
        return vec![(shard_of(id, shards), parts)];
    }
    let mut counts = vec![0; shards.max(1).into()];
    for (_, id, _) in &parts {
        counts[usize::from(shard_of(*id, shards))] += 1;
    }
    let mut groups = Vec::from_iter((0..).zip(counts.into_iter().map(Parts::with_capacity)));
    for part @ (_, id, _) in parts {
        let (_, group) = &mut groups[usize::from(shard_of(id, shards))];
        group.push(part);
    }
    groups.retain(|(_, parts)| !parts.is_empty());
    groups
}

#[cfg(test)]
mod tests;
