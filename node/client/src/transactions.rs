//! The requests about transactions: those of a producer, and those with which an operator finds and aborts one.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_net::proxy::Session;

use crate::cluster::TopicPartition;
use crate::error::{ClientError, check_code, check_response, with_retries};
use crate::records::init_producer;
use crate::response;
use crate::routing::Client;
use crate::topics::{metadata, topic_ref};

/// The states of a transaction whose markers are not all written.
pub const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

fn subject(id: &str) -> String {
    format!("transactional id {id}")
}

/// The holder of a transactional id.
#[derive(Debug)]
pub struct Producer {
    pub transactional_id: String,
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// Takes the id over. The coordinator fences the earlier producer, and aborts its open transaction.
    pub fn init(
        client: &mut Client,
        transactional_id: &str,
        timeout_ms: i32,
    ) -> Result<Producer, ClientError> {
        client.find_transaction_coordinator(transactional_id)?;
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.into()),
            transaction_timeout_ms: timeout_ms,
            ..Default::default()
        };
        let Session { id, epoch, .. } = init_producer(client, request, &subject(transactional_id))?;
        Ok(Producer {
            transactional_id: transactional_id.into(),
            id,
            epoch,
        })
    }

    /// Adds a partition to the transaction. The first one begins it.
    pub fn add(&self, client: &mut Client, topic: &str, index: i32) -> Result<(), ClientError> {
        let request = Request::AddPartitionsToTxn(AddPartitionsToTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnTopic {
                name: topic.into(),
                partitions: vec![index],
            }],
            ..Default::default()
        });
        let what = format!("produce to {topic}/{index}");
        with_retries(|| check_response(&client.call_with_reconnect(&request)?, &what))
    }

    /// Commits or aborts the transaction.
    pub fn end(&self, client: &mut Client, committed: bool) -> Result<(), EndError> {
        let request = Request::EndTxn(EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        });
        let what = subject(&self.transactional_id);
        match client
            .call(&request)
            .and_then(|it| check_response(&it, &what))
        {
            Ok(()) => Ok(()),
            Err(error) if error.code() != ErrorCode::None && error.retry_for.is_zero() => {
                Err(EndError::Refused(error))
            }
            // The first attempt may have taken effect, so no later refusal proves the opposite.
            Err(_) => {
                with_retries(|| check_response(&client.call_with_reconnect(&request)?, &what))
                    .map_err(EndError::InDoubt)
            }
        }
    }
}

/// Builds the request that aborts this transaction as a new producer would, and no later one.
pub fn abort_request(transaction: &DescribedTransaction) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(transaction.transactional_id.clone()),
        transaction_timeout_ms: transaction.timeout_ms,
        abort_start_time_ms: transaction.start_time_ms,
        ..Default::default()
    }
}

/// An EndTxn has not succeeded.
#[derive(Debug)]
pub enum EndError {
    /// It had no effect.
    Refused(ClientError),
    /// It may have had its effect.
    InDoubt(ClientError),
}

/// The ids of all coordinators that pass the filters, in the order of their names.
pub fn list(
    client: &mut Client,
    filters: ListTransactionsRequest,
) -> Result<Vec<ListedTransaction>, ClientError> {
    let request = Request::ListTransactions(filters);
    let mut all = with_retries(|| {
        let mut all = Vec::new();
        for response in client.call_all(&request)? {
            check_response(&response, "list of transactions")?;
            all.extend(response!(ListTransactions, response).transactions);
        }
        Ok(all)
    })?;
    all.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    all.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok(all)
}

/// The metadata of `__transaction_state`. It has an error if the topic is absent or hidden.
pub fn state_topic(client: &mut Client) -> Result<TopicMetadata, ClientError> {
    Ok(metadata(client, Some(TRANSACTIONS_TOPIC))?
        .pop()
        .unwrap_or_default())
}

pub fn describe_request(id: &str) -> Request {
    let transactional_ids = vec![id.into()];
    Request::DescribeTransactions(DescribeTransactionsRequest { transactional_ids })
}

/// Describes an id. An unknown one is the error TRANSACTIONAL_ID_NOT_FOUND.
pub fn describe(client: &mut Client, id: &str) -> Result<DescribedTransaction, ClientError> {
    // The lookup of a coordinator would create the topic.
    if state_topic(client)?.error == ErrorCode::UnknownTopicOrPartition {
        return Err(ClientError::broker(
            ErrorCode::TransactionalIdNotFound,
            &subject(id),
            None,
        ));
    }
    client.find_transaction_coordinator(id)?;
    with_retries(|| {
        let response = client.call_with_reconnect(&describe_request(id))?;
        check_response(&response, &subject(id))?;
        match response {
            Response::DescribeTransactions(mut it) if it.transactions.len() == 1 => {
                Ok(it.transactions.remove(0))
            }
            other => Err(ClientError::unexpected(&other)),
        }
    })
}

/// Asks a leader for the producers of these partitions, which must be sorted.
pub fn producers_request<'a>(keys: impl IntoIterator<Item = &'a TopicPartition>) -> Request {
    let keys = Vec::from_iter(keys);
    let topics = keys.chunk_by(|a, b| a.topic == b.topic).map(|run| {
        let indexes = run.iter().map(|it| it.index).collect();
        TopicIndexes::new(topic_ref(&run[0].topic), indexes)
    });
    Request::DescribeProducers(DescribeProducersRequest {
        topics: topics.collect(),
    })
}

/// The producers with an open transaction in a partition, oldest first. It asks the leader once.
pub fn open_in(
    client: &mut Client,
    key: &TopicPartition,
) -> Result<Vec<ActiveProducer>, ClientError> {
    let response = client.call(&producers_request([key]))?;
    open_producers(response!(DescribeProducers, response), key)
}

/// The producers with an open transaction in a response about one partition, oldest first.
pub fn open_producers(
    response: DescribeProducersResponse,
    key: &TopicPartition,
) -> Result<Vec<ActiveProducer>, ClientError> {
    let mut open = Vec::new();
    for part in response.topics.into_iter().flat_map(|it| it.partitions) {
        check_code(
            part.error,
            &format!("producers of {key}"),
            part.error_message.as_deref(),
        )?;
        open.extend(part.producers);
    }
    open.retain(|it| it.current_txn_start_offset >= 0);
    open.sort_by_key(|it| it.current_txn_start_offset);
    Ok(open)
}

/// Builds the request that has the leader append an abort marker, without a word to the coordinator (KIP-664). It must
/// not be retried, because a late marker could abort the producer's next transaction.
pub fn abort_marker_request(key: &TopicPartition, producer: &ActiveProducer) -> Request {
    let markers = vec![WritableTxnMarker {
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch as i16,
        committed: false,
        topics: vec![WritableTxnTopic {
            name: key.topic.clone(),
            partitions: vec![key.index],
        }],
        // Kafka takes no marker with a negative one from a client.
        coordinator_epoch: producer.coordinator_epoch.max(0),
    }];
    Request::WriteTxnMarkers(WriteTxnMarkersRequest { markers })
}

/// For how long the transaction has been open, by this machine's clock; `None` if it is complete.
pub fn age_ms(transaction: &DescribedTransaction) -> Option<u64> {
    let is_open = OPEN_STATES.contains(&&*transaction.state);
    let started_ms = u64::try_from(transaction.start_time_ms)
        .ok()
        .filter(|_| is_open)?;
    let now_ms = crate::clock::now_ms() as u64;
    Some(now_ms.saturating_sub(started_ms))
}

/// The partitions of the transaction, by topic and index.
pub fn partitions(transaction: &DescribedTransaction) -> Vec<TopicPartition> {
    let each = transaction.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| TopicPartition::new(&topic.name, *index))
    });
    let mut all = Vec::from_iter(each);
    all.sort();
    all
}

/// Names a partition of `__transaction_state` without a leader. No broker lists its ids.
pub fn offline_coordinator(topic: &TopicMetadata) -> Option<String> {
    let offline = topic.partitions.iter().find(|it| it.leader.0 < 0)?;
    Some(format!(
        "{TRANSACTIONS_TOPIC}/{} has no leader",
        offline.index
    ))
}
