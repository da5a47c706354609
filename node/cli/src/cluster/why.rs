//! `seedlog cluster status --why`: explains what holds back a partition's high watermark and last stable offset.

use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::{self, ReplicaStatus, Selector, TopicPartition};
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::trouble::without_leader;
use seedlog_core::api::DescribedPartition;
use seedlog_core::ids::NodeId;
use serde_json::{Value, json};

use super::stable_offset::OldestTransaction;
use super::status::{partition_json, partition_line};
use crate::advice::with_advice;
use crate::error::CommandError;
use crate::output::{Output, print_json, print_line};

/// The reason why a replica's status is unknown.
#[derive(Debug, thiserror::Error)]
enum NoStatus {
    #[error("fenced")]
    Fenced,
    #[error("{}", with_advice(.0))]
    Failed(#[from] ClientError),
}

/// The status that each replica's broker reports, or the reason why there is none.
type ReplicaStatuses = Vec<(NodeId, Result<ReplicaStatus, NoStatus>)>;

/// Runs `cluster status --why`.
pub fn why(client: &mut Client, named: &Selector, output: Output) -> Result<(), CommandError> {
    let mut objects = Vec::new();
    for (key, partition) in
        &cluster::select(cluster::partitions(client)?, std::slice::from_ref(named))?
    {
        let statuses = statuses(client, key, partition);
        let reasons = reasons(partition, &statuses);
        let transaction = oldest_transaction(client, key, partition, &statuses);
        if output == Output::Json {
            let mut object = partition_json(key, partition);
            object["brokers"] = statuses.iter().map(status_json).collect();
            object["held_back_by"] = reasons.lines().collect();
            if let Some(it) = &transaction {
                object["open_transaction"] = it.json();
            }
            objects.push(object);
            continue;
        }
        print_line(&partition_line(key, partition))?;
        for (node, status) in statuses {
            let text = status.map_or_else(
                |error| error.to_string(),
                |it| {
                    let disk_faults = it
                        .disk_faults
                        .map_or(String::new(), |why| format!(", and {why}"));
                    format!(
                        "high-watermark={} synced={} end={}{disk_faults}",
                        it.high_watermark, it.synced, it.end
                    )
                },
            );
            print_line(&format!("  broker {}  {text}", node.0))?;
        }
        if reasons.is_empty() {
            print_line("  all that was appended is committed")?;
        }
        (reasons.lines()).try_for_each(|it| print_line(&format!("  held back: {it}")))?;
        if let Some(it) = transaction {
            print_line(&format!("  {}", it.line(key)))?;
        }
    }
    match output {
        Output::Json => print_json(&objects.into()),
        _ => Ok(()),
    }
}

/// A failure is only a warning, because this needs more rights than the rest of the command.
fn oldest_transaction(
    client: &mut Client,
    key: &TopicPartition,
    partition: &DescribedPartition,
    statuses: &ReplicaStatuses,
) -> Option<OldestTransaction> {
    statuses
        .iter()
        .find(|it| it.0 == partition.leader && it.1.is_ok())?;
    OldestTransaction::find(client, key).unwrap_or_else(|error| {
        report_error(&format!("warning: open transactions are unknown: {error}"));
        None
    })
}

fn statuses(
    client: &mut Client,
    key: &TopicPartition,
    partition: &DescribedPartition,
) -> ReplicaStatuses {
    let each = partition.replicas.iter().map(|node| {
        if partition.offline_replicas.contains(node) {
            (*node, Err(NoStatus::Fenced))
        } else {
            (
                *node,
                cluster::replica_status(client, *node, key).map_err(NoStatus::from),
            )
        }
    });
    each.collect()
}

/// One line for each thing that the high watermark waits for.
fn reasons(partition: &DescribedPartition, statuses: &ReplicaStatuses) -> String {
    let of_leader = statuses.iter().find(|it| it.0 == partition.leader);
    let text = of_leader.and_then(|it| it.1.as_ref().ok()?.held_back_by.clone());
    text.unwrap_or_else(|| without_leader(partition))
}

fn status_json((node, status): &(NodeId, Result<ReplicaStatus, NoStatus>)) -> Value {
    match status {
        Ok(it) => json!({
            "id": node.0,
            "high_watermark": it.high_watermark,
            "synced": it.synced,
            "end": it.end,
            "disk_trouble": it.disk_faults,
        }),
        Err(error) => json!({"id": node.0, "error": error.to_string()}),
    }
}
