//! The checks that run before a request is split: errors that need no partition state, and partitions that are named
//! twice.

use std::collections::{BTreeMap, BTreeSet};

use super::partial::PartitionApi;
use crate::api::*;
use crate::batch::{BatchHeader, is_zstd, parse_header};
use crate::contract::PartitionRequest;
use crate::error_code::ErrorCode;
use crate::log::precheck_batch;

/// The operations on one topic, each with its partition index.
pub type OfTopic = (TopicRef, Vec<(i32, PartitionRequest)>);
/// A request's operations by topic, in request order.
pub type Topics = Vec<OfTopic>;

/// The options of a request that apply to all its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestOptions {
    /// Topics are named by their ids.
    pub(in crate::gateway) by_id: bool,
    /// The error for every partition, known or not.
    pub(in crate::gateway) whole: Option<ErrorCode>,
    bad_acks: bool,
    no_zstd: bool,
    from_replica: bool,
    no_internal: bool,
}

impl RequestOptions {
    pub fn of(request: &Request) -> RequestOptions {
        match request {
            Request::Produce(request) => RequestOptions {
                by_id: request.by_id,
                whole: mixed_producers(request),
                bad_acks: !(-1..=1).contains(&request.acks),
                no_zstd: !request.zstd_allowed,
                no_internal: true,
                ..RequestOptions::default()
            },
            Request::Fetch(request) => RequestOptions {
                by_id: request.by_id,
                whole: bad_isolation(request.isolation),
                from_replica: request.is_from_replica(),
                ..RequestOptions::default()
            },
            Request::ListOffsets(request) => RequestOptions {
                whole: bad_isolation(request.isolation),
                ..RequestOptions::default()
            },
            Request::DeleteRecords(_) => RequestOptions {
                no_internal: true,
                ..RequestOptions::default()
            },
            _ => RequestOptions::default(),
        }
    }

    /// The error for an operation on an existing partition, if it is refused. Kafka lets the client id `__admin_client`
    /// produce to internal topics (`KafkaApis.handleProduceRequest`); Seedlog lets no client do so.
    pub fn refused(&self, part: &PartitionRequest, internal: bool) -> Option<ErrorCode> {
        let error = match part {
            PartitionRequest::Produce(batch) if self.no_zstd && is_zstd(batch) => {
                return Some(ErrorCode::UnsupportedCompressionType);
            }
            PartitionRequest::Abort(marker) if marker.is_commit => ErrorCode::InvalidRequest,
            _ if self.bad_acks => ErrorCode::InvalidRequiredAcks,
            _ if self.from_replica => ErrorCode::NotLeaderOrFollower,
            _ if self.no_internal && internal => ErrorCode::InvalidTopic,
            _ => return None,
        };
        // Kafka checks the batch first (`ProduceRequest.validateRecords`).
        Some(match part {
            PartitionRequest::Produce(batch) => precheck_batch(batch).unwrap_or(error),
            _ => error,
        })
    }
}

/// The error for a Produce whose transactional batches are of several producers, as in Kafka. Each producer would need
/// its own verification by the coordinator.
fn mixed_producers(request: &ProduceRequest) -> Option<ErrorCode> {
    request.transactional_id.as_ref()?;
    let parts = request.topics.iter().flat_map(|it| &it.partitions);
    let headers = parts.filter_map(|it| parse_header(it.records.as_deref()?).ok());
    let mut producers = headers
        .filter(BatchHeader::is_transactional)
        .map(|it| (it.producer_id, it.producer_epoch));
    let first = producers.next()?;
    producers
        .any(|it| it != first)
        .then_some(ErrorCode::InvalidProducerIdMapping)
}

fn bad_isolation(level: i8) -> Option<ErrorCode> {
    (!(0..=1).contains(&level)).then_some(ErrorCode::InvalidRequest)
}

/// The error for a special ListOffsets timestamp that is unknown at the request's version.
pub fn time_refused(part: &PartitionRequest) -> Option<ErrorCode> {
    match part {
        PartitionRequest::Offset(query) if query.timestamp < -6 => {
            Some(ErrorCode::UnsupportedVersion)
        }
        _ => None,
    }
}

/// A request's operations without duplicates.
#[derive(Debug, Default)]
pub struct Deduplicated {
    pub topics: Topics,
    /// The positions (topic, partition) of the operations that are refused as duplicates.
    pub twice: BTreeSet<(usize, usize)>,
}

/// Keeps each topic and partition once, as Kafka does. If a partition is named twice, the last operation takes the
/// position of the first; in ListOffsets it is refused instead (`ListOffsetsRequest.duplicatePartitions`). Topics
/// without partitions are dropped.
///
/// A Fetch may name a topic again after another one, because its order decides what is read first. OffsetForLeaderEpoch
/// and WriteTxnMarkers keep their duplicates.
pub fn deduplicated(api: PartitionApi, topics: Topics) -> Deduplicated {
    let mut once = Deduplicated::default();
    if matches!(api, PartitionApi::Epochs | PartitionApi::Markers) || is_plain(&topics) {
        once.topics = topics;
        return once;
    }
    // Topics are numbered, to avoid copying a name for each partition.
    let mut numbers = BTreeMap::new();
    let mut places = BTreeMap::new();
    let mut seen = BTreeMap::new();
    let all = &mut once.topics;
    for (topic, parts) in topics {
        let next = numbers.len();
        let number = *numbers.entry(topic.clone()).or_insert(next);
        for (index, part) in parts {
            let first: Option<(usize, usize)> = seen.get(&(number, index)).copied();
            match first {
                Some(place) if api == PartitionApi::Offsets => drop(once.twice.insert(place)),
                Some((at, nth)) => all[at].1[nth].1 = part,
                None => {
                    let place = places.get(&number).copied();
                    let place =
                        place.filter(|at| api != PartitionApi::Fetch || at + 1 == all.len());
                    let at = place.unwrap_or_else(|| {
                        all.push((topic.clone(), Vec::new()));
                        all.len() - 1
                    });
                    places.insert(number, at);
                    seen.insert((number, index), (at, all[at].1.len()));
                    all[at].1.push((index, part));
                }
            }
        }
    }
    once
}

/// Whether nothing is named twice and every topic has a partition. The usual request, one topic with rising partitions,
/// needs no allocation.
fn is_plain(topics: &[OfTopic]) -> bool {
    let whole = topics.iter().all(|(_, parts)| {
        let rising = parts.windows(2).all(|pair| pair[0].0 < pair[1].0);
        !parts.is_empty() && (rising || are_distinct(parts.iter().map(|(index, _)| *index)))
    });
    whole && (topics.len() < 2 || are_distinct(topics.iter().map(|(topic, _)| topic)))
}

fn are_distinct<T: Ord>(values: impl Iterator<Item = T>) -> bool {
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    values.windows(2).all(|pair| pair[0] < pair[1])
}
