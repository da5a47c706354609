//! Finds out whether a partition's open transaction hangs. The command line and the HTTP API both ask here.
//!
//! A transaction hangs if no coordinator knows it, so that nothing will ever end it. An abort marker for any other
//! transaction can tear a commit, so every doubt counts against the abort.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_net::consumer::{TopicPartition, metadata_request};

use crate::error::{ClientError, ClientErrorKind, check_code, check_response, with_retries};
use crate::resend::run_blocking;
use crate::response;
use crate::routing::Client;
use crate::transactions::{
    OPEN_STATES, describe_request, offline_coordinator, open_producers, partitions,
    producers_request,
};

/// What the coordinators say about a transaction that was open in a partition.
#[derive(Debug)]
pub enum Verdict {
    /// This coordinator's transaction has the partition.
    Coordinated(DescribedTransaction),
    /// No coordinator knows it, and it is still open.
    Hanging,
    /// It has ended meanwhile.
    Ended,
}

/// A transaction that its partition's leader has described as open.
pub struct Suspect {
    pub key: TopicPartition,
    pub leader: NodeId,
    pub producer: ActiveProducer,
}

fn doubt(why: String) -> ClientError {
    ClientError::from(ClientErrorKind::Doubt(why))
}

impl Suspect {
    /// Asks all coordinators, and fails unless the verdict is sure. `send` sends a request once: to a broker, or to any.
    pub async fn judge<E: From<ClientError>>(
        &self,
        mut send: impl AsyncFnMut(Option<NodeId>, Request) -> Result<Response, E>,
    ) -> Result<Verdict, E> {
        let metadata = Request::Metadata(metadata_request([TRANSACTIONS_TOPIC]));
        let before = response!(Metadata, send(None, metadata.clone()).await?);
        let list = Request::ListTransactions(ListTransactionsRequest {
            states: OPEN_STATES.map(String::from).into(),
            producer_ids: vec![self.producer.producer_id],
            ..Default::default()
        });
        for node in before.brokers.iter().map(|it| Some(it.node)) {
            let listed = send(node, list.clone()).await?;
            check_response(&listed, "list of transactions")?;
            for it in response!(ListTransactions, listed).transactions {
                let id = &it.transactional_id;
                let described = send(node, describe_request(id)).await?;
                check_response(&described, &format!("transactional id {id}"))?;
                let found = response!(DescribeTransactions, described)
                    .transactions
                    .pop();
                if let Some(found) = found.filter(|it| partitions(it).contains(&self.key)) {
                    return Ok(Verdict::Coordinated(found));
                }
            }
        }
        // A coordinator forgets a partition only after its marker, so a sound transaction is no longer open by now.
        let producers = send(Some(self.leader), producers_request([&self.key])).await?;
        let open = open_producers(response!(DescribeProducers, producers), &self.key)?;
        let first_offset = self.producer.current_txn_start_offset;
        if (open.iter()).all(|it| it.current_txn_start_offset != first_offset) {
            return Ok(Verdict::Ended);
        }
        // A list leaves out the ids that the user may not describe, without an error.
        let of_all = check_response(
            &send(None, describe_request("*")).await?,
            "transactional id *",
        );
        if let Err(error) = of_all
            && error.code() == ErrorCode::TransactionalIdAuthorizationFailed
        {
            return Err(error.into());
        }
        let after = response!(Metadata, send(None, metadata).await?);
        check_coordinators(&before, &after)?;
        Ok(Verdict::Hanging)
    }
}

/// Fails if a coordinator may have been silent between these two descriptions of their topic.
fn check_coordinators(
    before: &MetadataResponse,
    after: &MetadataResponse,
) -> Result<(), ClientError> {
    for topic in &before.topics {
        if topic.error != ErrorCode::UnknownTopicOrPartition {
            check_code(topic.error, &format!("topic {TRANSACTIONS_TOPIC}"), None)?;
        }
        offline_coordinator(topic).map_or(Ok(()), |why| Err(doubt(why)))?;
    }
    let epochs = |metadata: &MetadataResponse| {
        let all = metadata.topics.iter().flat_map(|it| &it.partitions);
        Vec::from_iter(all.map(|it| it.leader_epoch))
    };
    if epochs(before) == epochs(after) {
        Ok(())
    } else {
        Err(doubt("a coordinator has just moved".into()))
    }
}

/// [`Suspect::judge`] for the blocking client.
pub fn judge(
    client: &mut Client,
    key: &TopicPartition,
    producer: &ActiveProducer,
) -> Result<Verdict, ClientError> {
    with_retries(|| {
        let suspect = Suspect {
            key: key.clone(),
            leader: client.leader(&key.topic, key.index)?,
            producer: *producer,
        };
        run_blocking(suspect.judge(async |node, request| match node {
            Some(node) => client.call_at(node, &request),
            None => client.call_with_reconnect(&request),
        }))
    })
}
