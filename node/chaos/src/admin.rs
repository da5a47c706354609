//! The supervisor's own Kafka requests. They go to a listener that has no relay, so the history does not see them.

use std::thread;
use std::time::{Duration, Instant};

use seedlog_client::cluster::quorum;
use seedlog_client::error::{ClientError, check_code, first_error, with_retries};
use seedlog_client::reassign::{Moves, request_elections, request_moves};
use seedlog_client::routing::Client;
use seedlog_client::security::Security;
use seedlog_client::topics::{
    alter_resource, configs_request, create_topic, describe_partitions, describe_topic, metadata,
};
use seedlog_client::transactions;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::partition_of;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::TopicPartition;

use crate::error::ChaosError;
use crate::story::{BROKERS, Topic};

/// How long the brokers have to start, or to catch up after faults.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The addresses of some brokers.
#[derive(Clone, Debug)]
pub struct Admin(pub Vec<String>);

impl Admin {
    /// Runs blocking requests on another thread.
    pub async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut Client) -> Result<T, ChaosError> + Send + 'static,
    ) -> Result<T, ChaosError> {
        if self.0.is_empty() {
            return Err(ChaosError::Failed("no broker is up".into()));
        }
        blocking(move || work(&mut with_retries(|| connect(&self.0.join(",")))?)).await
    }

    /// Waits until each broker knows all others, and sees every replica in sync.
    pub async fn wait_until_in_sync(self) -> Result<(), ChaosError> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        blocking(move || {
            for address in &self.0 {
                while let Err(why) = check_in_sync(address) {
                    if Instant::now() > deadline {
                        let seconds = RECOVERY_TIMEOUT.as_secs();
                        return Err(ChaosError::Failed(format!(
                            "the cluster is not ready after {seconds} s: {why}"
                        )));
                    }
                    thread::sleep(Duration::from_millis(5));
                }
            }
            Ok(())
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.unwrap_or_else(|it| std::panic::resume_unwind(it.into_panic()))
}

fn connect(addresses: &str) -> Result<Client, ClientError> {
    Client::connect_quickly(addresses, &Security::default())
        .map_err(ClientError::retriable_if_unreachable)
}

fn check_in_sync(address: &str) -> Result<(), ChaosError> {
    let client = &mut connect(address)?;
    let known = client.brokers()?.len();
    if known < BROKERS {
        return Err(ChaosError::Failed("not all brokers have registered".into()));
    }
    for topic in metadata(client, None)? {
        if let Some(it) = topic
            .partitions
            .iter()
            .find(|it| it.leader.0 < 0 || it.isr.len() < it.replicas.len())
        {
            return Err(ChaosError::Failed(format!(
                "{}/{} lacks a replica in its ISR",
                topic.name(),
                it.index
            )));
        }
    }
    Ok(())
}

pub fn create(client: &mut Client, topic: &Topic) -> Result<(), ClientError> {
    let configs = topic.configs.clone();
    create_topic(
        client,
        &topic.name,
        topic.partitions,
        topic.replicas,
        configs,
    )?;
    // Each broker must know the topic before a client asks for it.
    let request = Request::Metadata(seedlog_net::consumer::metadata_request([&topic.name[..]]));
    poll_brokers(client, &request, |all| {
        all.iter().all(|it| first_error(it) == ErrorCode::None)
    });
    Ok(())
}

pub fn configure_group(
    client: &mut Client,
    group: &str,
    configs: Vec<ConfigChange>,
) -> Result<(), ClientError> {
    alter_resource(client, RESOURCE_GROUP, group, configs)?;
    // Each leader must know where a queue begins before a worker fetches.
    let request = Request::DescribeConfigs(configs_request(RESOURCE_GROUP, group));
    poll_brokers(client, &request, |all| all.iter().all(|it| *it == all[0]));
    Ok(())
}

/// Repeats a request at all brokers until their responses pass the test, or one broker is unreachable.
fn poll_brokers(client: &mut Client, request: &Request, is_done: fn(&[Response]) -> bool) {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    while client.call_all(request).is_ok_and(|all| !is_done(&all)) && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(2));
    }
}

pub fn controller(client: &mut Client) -> Result<NodeId, ClientError> {
    Ok(with_retries(|| quorum(client))?.leader)
}

/// Describes a partition once it has a leader.
pub fn partition(
    client: &mut Client,
    key: &TopicPartition,
) -> Result<PartitionMetadata, ClientError> {
    with_retries(|| {
        let found = describe_partitions(client, &key.topic, Some(key.index))?
            .partitions
            .remove(0);
        let error = if found.leader.0 < 0 {
            ErrorCode::LeaderNotAvailable
        } else {
            ErrorCode::None
        };
        check_code(error, &key.to_string(), None).map(|()| found)
    })
}

/// The partition of an internal topic that holds this group or transactional id.
pub fn coordinator_partition(
    client: &mut Client,
    topic: &str,
    name: &str,
) -> Result<TopicPartition, ClientError> {
    let count = describe_topic(client, topic)?.partitions.len();
    Ok(TopicPartition::new(
        topic,
        partition_of(name, count as u32) as i32,
    ))
}

/// Makes a replica the preferred leader, and elects it.
pub fn elect(
    client: &mut Client,
    key: TopicPartition,
    mut replicas: Vec<NodeId>,
    node: NodeId,
) -> Result<(), ClientError> {
    replicas.sort_by_key(|it| *it != node);
    let moves = Moves::from([(key.clone(), Some(replicas))]);
    with_retries(|| request_moves(client, &moves, |_, result| result))?;
    let check = |key: &TopicPartition, error, why: Option<&str>| match error {
        ErrorCode::ElectionNotNeeded => Ok(()),
        error => check_code(error, &key.to_string(), why),
    };
    with_retries(|| request_elections(client, &[&key], ELECTION_PREFERRED, check))
}

/// The transactions that no producer has ended yet.
pub fn open_transactions(client: &mut Client) -> Result<Vec<DescribedTransaction>, ClientError> {
    let filters = ListTransactionsRequest {
        states: transactions::OPEN_STATES.map(String::from).into(),
        ..Default::default()
    };
    let listed = transactions::list(client, filters)?;
    let each = listed
        .iter()
        .map(|it| transactions::describe(client, &it.transactional_id));
    let mut open = each.collect::<Result<Vec<_>, _>>()?;
    open.retain(|it| transactions::OPEN_STATES.contains(&&it.state[..]));
    Ok(open)
}
