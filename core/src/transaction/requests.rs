//! Translates the requests about one transactional id into transitions, and their outcomes into responses.

use std::sync::Arc;

use super::transitions::Transition;
use crate::api::*;
use crate::codec::Wire;
use crate::contract::TransactionClient;
use crate::contract::peer::{Enlist, EnlistPartition};
use crate::error_code::ErrorCode;
use crate::group::partition_of;
use crate::ids::{PartitionId, ProducerIdAndEpoch};
use crate::image::{Image, OFFSETS_TOPIC};
use crate::planted::Knobs;

/// A request to a transaction coordinator.
#[derive(Clone, Debug)]
pub enum Command {
    /// A client's request.
    Client(Arc<Request>, TransactionClient),
    /// A partition leader's request to verify a write's partitions, or to add them to the transaction.
    Enlist(Enlist),
    /// All markers are committed for this id's Prepare record at this offset.
    Complete(Arc<str>, i64),
    /// The timer of this id is due.
    Due(Arc<str>),
    /// Expires old ids.
    Sweep,
}

impl Command {
    /// The memory that it holds while it is parked.
    pub(super) fn bytes(&self) -> u64 {
        let own = match self {
            Command::Client(request, _) => request.heap_bytes(),
            Command::Enlist(it) => it.heap_bytes(),
            Command::Complete(..) | Command::Due(_) | Command::Sweep => 0,
        };
        own + (size_of::<Command>() + size_of::<Request>()) as u64
    }
}

/// The transactional id of a request that is about one.
pub fn id_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::InitProducerId(it) => it.transactional_id.as_deref()?,
        Request::AddPartitionsToTxn(it) => &it.transactional_id,
        Request::AddOffsetsToTxn(it) => &it.transactional_id,
        Request::EndTxn(it) => &it.transactional_id,
        _ => return None,
    })
}

/// The response with this error, under the code that the client knows.
pub fn refusal(request: &Request, error: ErrorCode) -> Response {
    let knows_fenced = match request {
        Request::InitProducerId(it) => it.knows_fenced,
        Request::AddPartitionsToTxn(it) => it.knows_fenced,
        Request::AddOffsetsToTxn(it) => it.knows_fenced,
        Request::EndTxn(it) => it.knows_fenced,
        _ => true,
    };
    match error {
        ErrorCode::ProducerFenced if !knows_fenced => {
            request.refusal(ErrorCode::InvalidProducerEpoch, "")
        }
        _ => request.refusal(error, ""),
    }
}

/// Decides a client's request.
pub fn decide(
    transition: &mut Transition,
    image: &Image,
    request: &Request,
    spare_id: Option<i64>,
) -> Result<Response, ErrorCode> {
    Ok(match request {
        Request::InitProducerId(it) => {
            let producer = transition.init(it, spare_id)?;
            Response::InitProducerId(InitProducerIdResponse {
                error: ErrorCode::None,
                producer_id: producer.id,
                producer_epoch: producer.epoch,
            })
        }
        Request::AddPartitionsToTxn(it) => {
            Response::AddPartitionsToTxn(add_partitions(transition, image, it)?)
        }
        Request::AddOffsetsToTxn(it) => {
            let offsets = image.named(OFFSETS_TOPIC);
            let (topic, known) = offsets.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            let index = partition_of(&it.group_id, known.partitions());
            let producer = ProducerIdAndEpoch::new(it.producer_id, it.producer_epoch);
            transition.add(producer, &[PartitionId { topic, index }])?;
            Response::AddOffsetsToTxn(AddOffsetsToTxnResponse::default())
        }
        Request::EndTxn(it) => {
            let producer = transition.end(it, spare_id)?;
            Response::EndTxn(EndTxnResponse {
                error: ErrorCode::None,
                producer_id: producer.id,
                producer_epoch: producer.epoch,
            })
        }
        _ => return Err(ErrorCode::InvalidRequest),
    })
}

fn resolve(knobs: &Knobs, image: &Image, name: &str, index: i32) -> Result<PartitionId, ErrorCode> {
    match image.named(name) {
        Some((_, known)) if known.is_mirror() && !planted!(knobs, MirrorTopicTakesTransactions) => {
            Err(ErrorCode::PolicyViolation)
        }
        Some((topic, known)) if known.has(index) => Ok(PartitionId {
            topic,
            index: index as u32,
        }),
        _ => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Adds all partitions, or none if one is unknown or a mirror.
fn add_partitions(
    transition: &mut Transition,
    image: &Image,
    request: &AddPartitionsToTxnRequest,
) -> Result<AddPartitionsToTxnResponse, ErrorCode> {
    let knobs = transition.knobs();
    let all = request.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| resolve(knobs, image, &topic.name, *index))
    });
    let of_known = match all.collect::<Result<Vec<_>, _>>() {
        Ok(partitions) => {
            let producer = ProducerIdAndEpoch::new(request.producer_id, request.producer_epoch);
            transition.add(producer, &partitions)?;
            ErrorCode::None
        }
        Err(_) => ErrorCode::OperationNotAttempted,
    };
    let topics = request.topics.iter().map(|topic| {
        let outcomes = topic.partitions.iter().map(|&index| TxnPartitionAdded {
            index,
            error: resolve(knobs, image, &topic.name, index)
                .err()
                .unwrap_or(of_known),
        });
        TxnTopicAdded {
            name: topic.name.clone(),
            partitions: outcomes.collect(),
        }
    });
    Ok(AddPartitionsToTxnResponse {
        topics: topics.collect(),
    })
}

/// Decides a partition leader's request. Omits the partitions that the image lacks, so their leader retries.
pub fn enlist(
    transition: &mut Transition,
    image: &Image,
    request: &Enlist,
) -> Result<Vec<EnlistPartition>, ErrorCode> {
    let producer = ProducerIdAndEpoch::new(request.producer_id, request.producer_epoch);
    let requested = request.partitions.iter().map(|it| it.id);
    let known = Vec::from_iter(requested.filter(|id| image.partition(*id).is_some()));
    let added = match request.adds.then(|| transition.add(producer, &known)) {
        Some(Err(
            error @ (ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorNotAvailable),
        )) => return Err(error),
        added => added,
    };
    let outcomes = known.into_iter().map(|id| {
        let outcome = added.unwrap_or_else(|| transition.verify(producer, id));
        let error = outcome.err().unwrap_or_default();
        EnlistPartition { id, error }
    });
    Ok(outcomes.collect())
}
