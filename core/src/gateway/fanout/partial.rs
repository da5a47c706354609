//! Collects the per-partition results of a request from the shards, and builds the response from them.

use crate::api::*;
use crate::batch::{BatchHeader, Marker, parse_header, sequence_after};
use crate::contract::{PartitionRequest, PartitionResult, TransactionRef};
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;

/// The parts of a request. Each has its slot in the response, its partition and its operation.
pub type Parts = Vec<(u32, PartitionId, PartitionRequest)>;

/// The APIs that are split over partitions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PartitionApi {
    Produce,
    Fetch,
    Offsets,
    Epochs,
    Deletes,
    Sizes,
    Producers,
    Statuses,
    Markers,
}

/// A sequence of one producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sequence {
    producer_id: i64,
    producer_epoch: i16,
    /// A checksum of the topic as the client names it, because the broker may not know the topic yet.
    topic: u32,
    partition: i32,
    number: i32,
}

/// A batch of an idempotent producer in a Produce request.
#[derive(Clone, Copy, Debug)]
pub struct SequencedBatch {
    pub slot: u32,
    pub first: Sequence,
    pub last: i32,
}

impl SequencedBatch {
    /// `None` for any other operation.
    pub fn of(
        slot: u32,
        topic: &TopicRef,
        partition: i32,
        part: &PartitionRequest,
    ) -> Option<SequencedBatch> {
        let PartitionRequest::Produce(batch) = part else {
            return None;
        };
        let header = parse_header(batch).ok().filter(BatchHeader::has_producer)?;
        let first = Sequence {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            topic: crc32c::crc32c(if topic.id.is_zero() {
                topic.name.as_bytes()
            } else {
                &topic.id.0
            }),
            partition,
            number: header.base_sequence,
        };
        Some(SequencedBatch {
            slot,
            first,
            last: header.last_sequence(),
        })
    }

    /// The first sequence of the producer's next batch.
    pub fn next(&self) -> Sequence {
        Sequence {
            number: sequence_after(self.last, 1),
            ..self.first
        }
    }
}

/// A response under construction: its topics and slots in request order, and the results so far.
#[derive(Clone, Debug)]
pub struct PartialResponse {
    pub(in crate::gateway) api: PartitionApi,
    pub(in crate::gateway) topics: Vec<(TopicRef, usize)>,
    /// The partition index and the result of each slot.
    pub(in crate::gateway) slots: Vec<(i32, Option<PartitionResult>)>,
    /// The top-level error of a Fetch.
    pub(in crate::gateway) error: ErrorCode,
    /// The Fetch or ListOffsets is `read_committed`.
    pub(in crate::gateway) committed: bool,
    /// The transaction of a Produce, until its parts are sent.
    pub(in crate::gateway) transaction: Option<TransactionRef>,
    /// For WriteTxnMarkers, each marker's producer id and number of topics.
    pub(in crate::gateway) markers: Vec<(i64, usize)>,
    pub(in crate::gateway) sequenced: Vec<SequencedBatch>,
}

impl PartialResponse {
    /// The response to this request, without any slot yet.
    pub fn new(request: &Request) -> PartialResponse {
        PartialResponse {
            api: PartitionApi::Produce,
            topics: Vec::new(),
            slots: Vec::new(),
            error: ErrorCode::None,
            committed: matches!(
                request,
                Request::Fetch(FetchRequest { isolation: 1, .. })
                    | Request::ListOffsets(ListOffsetsRequest { isolation: 1, .. })
            ),
            transaction: match request {
                Request::Produce(it) => TransactionRef::of_produce(it),
                _ => None,
            },
            markers: match request {
                Request::WriteTxnMarkers(it) => Vec::from_iter(
                    it.markers
                        .iter()
                        .map(|it| (it.producer_id, it.topics.len())),
                ),
                _ => Vec::new(),
            },
            sequenced: Vec::new(),
        }
    }

    pub fn put(&mut self, slot: u32, part: PartitionResult) {
        if let Some(place) = self.slots.get_mut(slot as usize) {
            place.1 = Some(part);
        }
    }

    pub fn put_all(&mut self, results: Vec<(u32, PartitionResult)>) {
        for (slot, result) in results {
            self.put(slot, result);
        }
    }

    pub fn parts(&self) -> impl Iterator<Item = &PartitionResult> {
        self.slots.iter().filter_map(|(_, part)| part.as_ref())
    }

    pub fn slot(&self, slot: u32) -> Option<&PartitionResult> {
        self.slots.get(slot as usize)?.1.as_ref()
    }

    pub fn part_mut(&mut self, slot: u32) -> Option<&mut PartitionResult> {
        self.slots.get_mut(slot as usize)?.1.as_mut()
    }

    pub fn parts_mut(&mut self) -> impl Iterator<Item = &mut PartitionResult> {
        self.slots.iter_mut().filter_map(|(_, part)| part.as_mut())
    }

    /// Fills the empty slots with this error.
    pub fn fill(&mut self, error: ErrorCode) {
        let request = match self.api {
            PartitionApi::Produce => PartitionRequest::Produce(bytes::Bytes::new()),
            PartitionApi::Fetch => PartitionRequest::Fetch(PartitionFetch::default()),
            PartitionApi::Offsets => PartitionRequest::Offset(PartitionOffsetQuery::default()),
            PartitionApi::Epochs => PartitionRequest::Epoch(-1, -1),
            PartitionApi::Deletes => PartitionRequest::Delete(0),
            PartitionApi::Sizes => PartitionRequest::Size,
            PartitionApi::Markers => PartitionRequest::Abort(Marker::default()),
            PartitionApi::Statuses => PartitionRequest::Standing,
            PartitionApi::Producers => PartitionRequest::Producers,
        };
        for (index, part) in &mut self.slots {
            part.get_or_insert_with(|| request.failed(*index, error, None));
        }
    }

    fn gather<T: PerTopic>(
        &mut self,
        pick: impl Fn(PartitionResult) -> Option<T::Partition>,
    ) -> Vec<T> {
        let mut slots = std::mem::take(&mut self.slots).into_iter();
        let topics = std::mem::take(&mut self.topics);
        topics
            .into_iter()
            .map(|(topic, count)| {
                let slots = slots.by_ref().take(count);
                let mut partitions = Vec::with_capacity(count);
                partitions.extend(slots.filter_map(|(_, part)| pick(part?)));
                T::new(topic, partitions)
            })
            .collect()
    }

    /// Builds a DescribeLogDirs response, without the partitions that are not hosted here.
    fn take_sizes(&mut self) -> Response {
        let mut topics: Vec<TopicSizes> = self.gather(|part| match part {
            PartitionResult::Size(part) => part.ok(),
            _ => None,
        });
        topics.retain(|it| !it.partitions.is_empty());
        topics
            .iter_mut()
            .for_each(|it| it.partitions.shrink_to_fit());
        let dirs = vec![LogDir {
            topics,
            ..LogDir::default()
        }];
        Response::DescribeLogDirs(DescribeLogDirsResponse {
            error: ErrorCode::None,
            dirs,
        })
    }

    fn take_markers(&mut self) -> Response {
        let topics = self.gather(|part| match part {
            PartitionResult::Aborted(part) => Some(part),
            _ => None,
        });
        let mut topics = topics.into_iter();
        let markers = self
            .markers
            .iter()
            .map(|&(producer_id, count)| TxnMarkerWritten {
                producer_id,
                topics: topics.by_ref().take(count).collect(),
            });
        Response::WriteTxnMarkers(WriteTxnMarkersResponse {
            markers: markers.collect(),
        })
    }

    fn take_statuses(&mut self) -> Response {
        let topics = self.gather(|part| match part {
            PartitionResult::Standing(part) => Some(*part),
            _ => None,
        });
        Response::DescribeQuorum(DescribeQuorumResponse {
            topics,
            ..Default::default()
        })
    }

    /// Builds the response, and leaves `self` empty.
    pub fn take(&mut self) -> Response {
        match self.api {
            PartitionApi::Produce => {
                let topics = self.gather(|part| match part {
                    PartitionResult::Produced(part) => Some(part),
                    _ => None,
                });
                Response::Produce(ProduceResponse {
                    topics,
                    ..ProduceResponse::default()
                })
            }
            PartitionApi::Fetch => {
                let committed = self.committed;
                let topics = self.gather(|part| match part {
                    PartitionResult::Fetched(part) => Some(PartitionFetched {
                        aborted: lists_aborted(part.error, committed)
                            .then(|| part.aborted.unwrap_or_default()),
                        ..part
                    }),
                    _ => None,
                });
                Response::Fetch(FetchResponse {
                    error: self.error,
                    topics,
                    ..FetchResponse::default()
                })
            }
            PartitionApi::Offsets => {
                let topics = self.gather(|part| match part {
                    PartitionResult::Offset(part) => Some(part),
                    _ => None,
                });
                Response::ListOffsets(ListOffsetsResponse { topics })
            }
            PartitionApi::Epochs => {
                let topics = self.gather(|part| match part {
                    PartitionResult::Epoch(part) => Some(part),
                    _ => None,
                });
                Response::OffsetForLeaderEpoch(OffsetForLeaderEpochResponse { topics })
            }
            PartitionApi::Deletes => {
                let topics = self.gather(|part| match part {
                    PartitionResult::Deleted(index, low_watermark, error) => Some(RecordsDeleted {
                        index,
                        low_watermark,
                        error,
                    }),
                    _ => None,
                });
                Response::DeleteRecords(DeleteRecordsResponse { topics })
            }
            PartitionApi::Sizes => self.take_sizes(),
            PartitionApi::Markers => self.take_markers(),
            PartitionApi::Statuses => self.take_statuses(),
            PartitionApi::Producers => {
                let topics = self.gather(|part| match part {
                    PartitionResult::Producers(part) => Some(part),
                    _ => None,
                });
                Response::DescribeProducers(DescribeProducersResponse { topics })
            }
        }
    }
}

/// Whether a fetched partition has a list of aborted transactions rather than null. As in Kafka 4.3, it has one under
/// `read_committed`, and when it was refused before the read.
fn lists_aborted(error: ErrorCode, committed: bool) -> bool {
    use ErrorCode::{InvalidRequest, UnknownTopicId, UnknownTopicOrPartition};
    match error {
        ErrorCode::None => committed,
        UnknownTopicOrPartition | UnknownTopicId | InvalidRequest => true,
        _ => false,
    }
}
