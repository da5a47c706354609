//! `seedlog cluster status --why`: explains what holds back a partition's high watermark.

use seedlog_core::api::DescribedPartition;
use seedlog_core::ids::NodeId;
use serde_json::{json, Value};

use super::status::{partition_json, partition_line};
use crate::cli::advice::with_advice;
use crate::cli::error::Failure;
use crate::cli::output::{ids, say, say_json, Output};
use crate::client::cluster::{self, Key, Named, Standing};
use crate::client::error::ClientError;
use crate::client::routing::Client;

/// The reason why a replica's status is unknown.
#[derive(Debug, thiserror::Error)]
enum NoStatus {
    #[error("fenced")]
    Fenced,
    #[error("{}", with_advice(.0))]
    Failed(#[from] ClientError),
}

/// The status that each replica's broker reports, or the reason why there is none.
type Standings = Vec<(NodeId, Result<Standing, NoStatus>)>;

/// Runs `cluster status --why`.
pub fn why(client: &mut Client, named: &Named, output: Output) -> Result<(), Failure> {
    let mut objects = Vec::new();
    for (key, partition) in
        &cluster::chosen(cluster::partitions(client)?, std::slice::from_ref(named))?
    {
        let standings = standings(client, key, partition);
        let reasons = reasons(partition, &standings);
        if output == Output::Json {
            let mut object = partition_json(key, partition);
            object["brokers"] = standings.iter().map(standing_json).collect();
            object["held_back_by"] = reasons.lines().collect();
            objects.push(object);
            continue;
        }
        say(&partition_line(key, partition))?;
        for (node, standing) in standings {
            let told = standing.map_or_else(
                |error| error.to_string(),
                |it| {
                    let unfit = it.unfit.map_or(String::new(), |why| format!(", and {why}"));
                    format!(
                        "high-watermark={} synced={} end={}{unfit}",
                        it.high_watermark, it.synced, it.end
                    )
                },
            );
            say(&format!("  broker {}  {told}", node.0))?;
        }
        if reasons.is_empty() {
            say("  all that was appended is committed")?;
        }
        (reasons.lines()).try_for_each(|it| say(&format!("  held back: {it}")))?;
    }
    match output {
        Output::Json => say_json(&objects.into()),
        _ => Ok(()),
    }
}

fn standings(client: &mut Client, key: &Key, partition: &DescribedPartition) -> Standings {
    let each =
        partition
            .replicas
            .iter()
            .map(|node| match partition.offline_replicas.contains(node) {
                true => (*node, Err(NoStatus::Fenced)),
                false => (
                    *node,
                    cluster::standing(client, *node, key).map_err(NoStatus::from),
                ),
            });
    each.collect()
}

/// One line for each thing that the high watermark waits for.
fn reasons(partition: &DescribedPartition, standings: &Standings) -> String {
    let of_leader = standings.iter().find(|it| it.0 == partition.leader);
    let told = of_leader.and_then(|it| it.1.as_ref().ok()?.held_back_by.clone());
    told.unwrap_or_else(|| match (partition.leader.0, partition.elr.as_deref().unwrap_or_default()) {
        (..0, []) => "no replica is sure to hold all that was committed; see `seedlog cluster elect --unclean`".into(),
        (..0, elr) => format!("no broker is up that holds all that was committed: start one of {}", ids(elr)),
        (leader, _) => format!("broker {leader} does not answer as the leader"),
    })
}

fn standing_json((node, standing): &(NodeId, Result<Standing, NoStatus>)) -> Value {
    match standing {
        Ok(it) => json!({
            "id": node.0,
            "high_watermark": it.high_watermark,
            "synced": it.synced,
            "end": it.end,
            "disk_trouble": it.unfit,
        }),
        Err(error) => json!({"id": node.0, "error": error.to_string()}),
    }
}
