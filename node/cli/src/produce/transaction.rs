//! The one transaction in which `seedlog produce --transactional-id` sends its whole input.

use std::collections::BTreeSet;
use std::time::Duration;

use seedlog_base::logging::escape;
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::transactions::{EndError, Producer};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::proxy::Session;

use crate::error::CommandError;

const NOTHING: &str = "nothing was committed";

/// Parses `--transaction-timeout` into milliseconds.
pub fn timeout_ms(text: &str) -> Result<i32, &'static str> {
    let ms = humantime::parse_duration(text)
        .as_ref()
        .map_or(0, Duration::as_millis);
    let ms = i32::try_from(ms).ok().filter(|it| *it > 0);
    ms.ok_or("expected a time from 1ms to 24 days, such as 30s or 15m")
}

/// A transaction that has not been committed, and why.
pub struct Uncommitted {
    pub error: CommandError,
    /// The commit may have taken effect all the same.
    pub is_in_doubt: bool,
}

/// A transaction in one topic.
pub struct Transaction {
    producer: Producer,
    /// The partitions that the coordinator has confirmed.
    added: BTreeSet<i32>,
    /// Whether the coordinator may have added a partition.
    has_begun: bool,
}

impl Transaction {
    /// Takes the transactional id over. The timeout runs from the first batch on.
    pub fn new(client: &mut Client, id: &str, timeout_ms: i32) -> Result<Transaction, ClientError> {
        Ok(Transaction {
            producer: Producer::init(client, id, timeout_ms)?,
            added: BTreeSet::new(),
            has_begun: false,
        })
    }

    pub fn session(&self) -> Session {
        Session {
            id: self.producer.id,
            epoch: self.producer.epoch,
            transactional_id: Some(self.producer.transactional_id.clone()),
        }
    }

    /// Adds a partition, unless that is done. Newer brokers would add it with its first batch, but older ones do not.
    pub fn add(&mut self, client: &mut Client, topic: &str, index: i32) -> Result<(), ClientError> {
        if !self.added.contains(&index) {
            self.has_begun = true;
            self.producer.add(client, topic, index)?;
            self.added.insert(index);
        }
        Ok(())
    }

    /// Commits if all was `sent`, and aborts otherwise.
    pub fn end(
        self,
        client: &mut Client,
        sent: Result<(), CommandError>,
    ) -> Result<(), Box<Uncommitted>> {
        let cause = match sent.map(|()| self.has_begun.then(|| self.producer.end(client, true))) {
            Ok(None | Some(Ok(()))) => return Ok(()),
            Ok(Some(Err(EndError::InDoubt(cause)))) => {
                let id = escape::name(&self.producer.transactional_id);
                let outcome = format!(
                    "the commit may have taken effect: it has if `seedlog txn describe {id}` shows \
                     PrepareCommit or CompleteCommit"
                );
                return Err(Box::new(Uncommitted {
                    error: CommandError::from(cause).with_outcome(outcome),
                    is_in_doubt: true,
                }));
            }
            Ok(Some(Err(EndError::Refused(cause)))) => cause.into(),
            Err(cause) => cause,
        };
        Err(Box::new(Uncommitted {
            error: cause.with_outcome(self.abort(client)),
            is_in_doubt: false,
        }))
    }

    /// Aborts, so that readers need not wait for the timeout. Returns the outcome for the user.
    fn abort(&self, client: &mut Client) -> String {
        let is_over = |error: &ClientError| {
            use ErrorCode::{InvalidProducerEpoch, InvalidTxnState, ProducerFenced};
            matches!(
                error.code(),
                ProducerFenced | InvalidProducerEpoch | InvalidTxnState
            )
        };
        match self.has_begun.then(|| self.producer.end(client, false)) {
            Some(Err(EndError::Refused(error) | EndError::InDoubt(error))) if !is_over(&error) => {
                let id = escape::name(&self.producer.transactional_id);
                format!(
                    "{NOTHING}, but read_committed waits until the timeout, or until `seedlog txn abort {id}`"
                )
            }
            _ => NOTHING.into(),
        }
    }
}
