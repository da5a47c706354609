//! Prepares a run before its clock starts: the topic, the connections, the producer ids and the fetch sessions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use seedlog_client::connection::{BrokerConnection, REQUEST_TIMEOUT};
use seedlog_client::error::{ClientError, ClientErrorKind, ConnectionError, with_retries};
use seedlog_client::records::new_producer;

use super::consumer::Fetcher;
use super::flags::Mixed;
use super::run::Producer;
use crate::bench::load::Leader;
use crate::error::CommandError;

/// The partition count of a new topic.
const PARTITIONS: i32 = 1_000;
/// How long a step retries temporary errors. A Kafka broker that has just started creates its logs slowly.
const RETRY_WINDOW: Duration = Duration::from_secs(120);

/// Repeats a step while it fails with a temporary error, or while a broker is too busy to respond.
fn patiently<T, E: Into<CommandError>>(
    mut step: impl FnMut() -> Result<T, E>,
) -> Result<T, CommandError> {
    let is_temporary = |error: &ClientError| match &error.kind {
        ClientErrorKind::Unreachable { source, .. } => {
            matches!(source, ConnectionError::Timeout(_))
        }
        _ => !error.retry_for.is_zero(),
    };
    with_retries(|| match step().map_err(Into::into) {
        Err(CommandError::Client(error)) if is_temporary(&error) => Err(ClientError {
            retry_for: RETRY_WINDOW,
            ..error
        }),
        other => Ok(other),
    })?
}

fn connect((known, _): &Leader) -> Result<BrokerConnection, ClientError> {
    BrokerConnection::connect(known.address(), REQUEST_TIMEOUT, known.security())
}

/// Creates the topic, waits until the leader of each partition serves it, and opens all connections.
pub fn prepare(options: &Mixed) -> Result<(Vec<Producer>, Vec<Fetcher<'_>>), CommandError> {
    let common = &options.writing.common;
    let client = &mut common.target.connect()?;
    patiently(|| options.writing.create_topic(PARTITIONS))?;
    let leaders = patiently(|| common.leaders(None))?;
    let mut producers = Vec::new();
    for leader in leaders.iter().cycle().take(options.connections.into()) {
        let session = patiently(|| new_producer(client))?;
        producers.push(Producer {
            connection: connect(leader)?,
            id: session.id,
            epoch: session.epoch,
            sequences: Vec::from_iter(leader.1.keys().map(|index| (*index, 0))),
            in_flight: VecDeque::new(),
            next_batch: producers.len() as u64,
        });
    }
    let (mut fetchers, consumers) = (Vec::new(), usize::from(options.consumers));
    for leader in &leaders {
        for consumer in 0..consumers.min(leader.1.len()) {
            let share = leader.1.iter().skip(consumer).step_by(consumers);
            let ends = BTreeMap::from_iter(share.map(|(index, it)| (*index, it.end)));
            fetchers.push(patiently(|| {
                Fetcher::open(connect(leader)?, common, ends.clone())
            })?);
        }
    }
    Ok((producers, fetchers))
}
