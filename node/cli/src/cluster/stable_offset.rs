//! Names the transaction that holds back a partition's last stable offset, for `cluster status --why`.

use seedlog_base::logging::escape;
use seedlog_client::cluster::TopicPartition;
use seedlog_client::error::ClientError;
use seedlog_client::hanging::{Verdict, judge};
use seedlog_client::routing::Client;
use seedlog_client::transactions::{age_ms, open_in};
use seedlog_core::api::ActiveProducer;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::txn::describe::progress;

/// The oldest open transaction of a partition.
pub struct OldestTransaction {
    producer: ActiveProducer,
    verdict: Result<Verdict, CommandError>,
}

impl OldestTransaction {
    /// Asks the leader, and then the coordinators.
    pub fn find(
        client: &mut Client,
        key: &TopicPartition,
    ) -> Result<Option<OldestTransaction>, ClientError> {
        let oldest = open_in(client, key)?.first().copied();
        let transaction = oldest.map(|producer| OldestTransaction {
            producer,
            verdict: judge(client, key, &producer).map_err(CommandError::from),
        });
        Ok(transaction.filter(|it| !matches!(it.verdict, Ok(Verdict::Ended))))
    }

    /// Says who it is, in one line.
    pub fn line(&self, key: &TopicPartition) -> String {
        let (id, offset) = (
            self.producer.producer_id,
            self.producer.current_txn_start_offset,
        );
        let who = match &self.verdict {
            Ok(Verdict::Coordinated(it)) => {
                format!(
                    "transactional id {}  {}",
                    escape::name(&it.transactional_id),
                    progress(it)
                )
            }
            Ok(_) => format!(
                "a hanging transaction, which no coordinator knows; run `seedlog txn abort --topic {} --partition {} \
                 --producer-id {id}`",
                key.topic, key.index
            ),
            Err(why) => format!("producer id {id}, whose transactional id is unknown: {why}"),
        };
        format!("read_committed waits at offset {offset} for {who}")
    }

    /// The same as an object. What is unknown is null.
    pub fn json(&self) -> Value {
        let known = match &self.verdict {
            Ok(Verdict::Coordinated(it)) => Some(it),
            _ => None,
        };
        json!({
            "first_offset": self.producer.current_txn_start_offset,
            "producer_id": self.producer.producer_id,
            "hanging": self.verdict.as_ref().ok().map(|_| known.is_none()),
            "transactional_id": known.map(|it| &it.transactional_id),
            "state": known.map(|it| &it.state),
            "age_ms": known.and_then(age_ms),
            "timeout_ms": known.map(|it| it.timeout_ms),
        })
    }
}
