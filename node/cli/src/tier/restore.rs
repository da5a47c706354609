//! `seedlog tier restore`: creates a topic whose partitions adopt an archive, and waits until they serve its records.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use seedlog_base::config::units::name_and_value;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::cluster;
use seedlog_client::error::ClientError;
use seedlog_client::position::Position;
use seedlog_client::routing::Client;
use seedlog_client::time::starts_with_date;
use seedlog_client::topics::{EARLIEST, LATEST, create_topic, describe_topic, offsets};
use seedlog_core::api::NewConfig;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::format::archive::Index;
use seedlog_core::image::{ArchiveName, RESTORE_BEFORE, RESTORE_FROM};
use seedlog_remote::flags::RemoteFlags;
use seedlog_remote::store::Store;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::indexes::{archive_name, each_index, indexes, open, without_index};
use crate::error::CommandError;
use crate::output::{Output, bar_of, print_json, print_line, print_rows};
use crate::target::Target;

/// The restore goes on without this command, so it stops waiting after this time without progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// A node serves clients before it has put its key into the store.
const NODE_KEY_WAIT: Duration = Duration::from_secs(10);
/// The beginnings of the configs that a restored topic does not take over. They would delete its records at once, or
/// they describe the old cluster.
const NOT_RESTORED: [&str; 5] = [
    "retention.",
    "remote.",
    "min.insync.",
    "leader.replication.",
    "follower.replication.",
];

#[derive(Args, Debug)]
pub struct Restore {
    /// The archive, as CLUSTER/ARCHIVE.
    #[arg(value_parser = archive_name, allow_hyphen_values = true)]
    archive: ArchiveName,
    /// The name of the new topic. The default is the name that the archive's topic had.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Ignore the forks that began at this time or later: an age such as 2h, or a time such as 2026-12-19T18:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    before: Option<u64>,
    /// Number of replicas of each partition. The default is 3, or the number of brokers if that is smaller.
    #[arg(long, short = 'r', value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set a topic config; may be repeated. The topic gets the configs that the old one had at its last upload, except
    /// retention.*, remote.*, min.insync.replicas and throttles. Its retention is unlimited.
    #[arg(long = "config", short = 'c')]
    configs: Vec<String>,
    #[command(flatten)]
    store: RemoteFlags,
    #[command(flatten)]
    target: Target,
}

fn time_ms(text: &str) -> Result<u64, String> {
    match Position::typed(text) {
        Ok(Position::Time(ms)) => Ok(ms.max(0) as u64),
        Err(why) if starts_with_date(text) => Err(why),
        _ => Err("expected an age such as 2h, or a time such as 2026-12-19T18:00:00Z".into()),
    }
}

/// What the partitions will adopt.
struct Adopted {
    /// The index that seems to be the latest, and so has the topic's last configs.
    latest: Index,
    ends: BTreeMap<u32, i64>,
}

async fn read(store: &Store, options: &Restore) -> Result<Adopted, CommandError> {
    let all = indexes(store, Some(&options.archive)).await?;
    let before_ms = options.before.unwrap_or(u64::MAX);
    let forks = all.values().flat_map(|it| it.values());
    let forks =
        forks.filter_map(|it| Some(&it.iter().rfind(|(it, _)| it.time_ms < before_ms)?.1[..]));
    let (mut latest, mut ends) = (None::<Index>, BTreeMap::new());
    each_index(store, &Vec::from_iter(forks), |keys, index| {
        let index = index?;
        ends.insert(keys[0].partition, index.end());
        let rank = |it: &Index| (it.partitions, it.entries.last().map(|it| it.aged_from_ms));
        latest = latest
            .take()
            .filter(|it| rank(it) > rank(&index))
            .or(Some(index));
        Ok(())
    })
    .await?;
    let latest = latest
        .ok_or_else(|| CommandError::failed("no fork of this archive began before that time"))?;
    if let Some(absent) = without_index(latest.partitions, |it| ends.contains_key(&it)) {
        report_error(&format!("warning: {absent}, and begin empty"));
    }
    Ok(Adopted { latest, ends })
}

fn configs(options: &Restore, index: &Index) -> Result<Vec<NewConfig>, CommandError> {
    let kept = index
        .configs
        .iter()
        .filter(|it| !NOT_RESTORED.iter().any(|start| it.key.starts_with(start)));
    let mut all = BTreeMap::from_iter(kept.map(|it| (&it.key[..], it.value.clone())));
    for text in &options.configs {
        let (name, value) = name_and_value(text)?;
        all.insert(name, value);
    }
    all.insert(RESTORE_FROM, options.archive.to_string());
    all.extend(options.before.map(|it| (RESTORE_BEFORE, it.to_string())));
    Ok(all
        .iter()
        .map(|(name, value)| NewConfig::new(name, value))
        .collect())
}

/// Returns the start and the end of each partition, once its leader has adopted the archive.
fn await_adoption(
    client: &mut Client,
    name: &str,
    partitions: i32,
) -> Result<Vec<(i64, i64)>, CommandError> {
    let bar = bar_of(
        partitions as u64,
        "{bar:30} {pos} of {len} partitions, {eta} left",
    );
    let (mut all, mut since) = (Vec::new(), Instant::now());
    while all.len() < partitions as usize {
        let index = all.len() as i32;
        let found = describe_topic(client, name).and_then(|mut topic| {
            topic.partitions.retain(|it| it.index == index);
            let mut at =
                |timestamp| offsets(client, &topic, timestamp).map(|it| it.get(&index).copied());
            Ok(at(EARLIEST)?.zip(at(LATEST)?))
        });
        match found {
            Ok(Some(bounds)) => {
                all.push(bounds);
                since = Instant::now();
                bar.inc(1);
            }
            _ if since.elapsed() < PATIENCE => sleep(Duration::from_millis(100)),
            _ => {
                return Err(CommandError::failed(format!(
                    "{name} is created, but partition {index} does not serve yet; its leader keeps trying, and logs why it cannot read the archive"
                )));
            }
        }
    }
    bar.finish_and_clear();
    Ok(all)
}

/// Fails if the cluster has another store. The topic would be empty, and waiting producers would write to it.
async fn await_node_key(store: &Store, cluster_id: &str) -> Result<(), CommandError> {
    let began = Instant::now();
    while !store.is_used_by(cluster_id).await? {
        if began.elapsed() > NODE_KEY_WAIT {
            return Err(CommandError::failed(format!(
                "no node of the cluster {cluster_id} has used {}. Start the nodes with that store, or copy the archive into theirs",
                store.name()
            )));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// The usual advice would create a plain topic under the name.
fn refusal(error: ClientError) -> CommandError {
    match error.code() {
        ErrorCode::TopicAlreadyExists => {
            CommandError::failed(format!("{error}; choose another name with --as"))
        }
        ErrorCode::InvalidReplicationFactor => {
            CommandError::failed(format!("{error}; choose another factor with -r"))
        }
        _ => error.into(),
    }
}

pub fn restore(runtime: &Runtime, options: &Restore, output: Output) -> Result<(), CommandError> {
    let store = open(&options.store)?;
    let Adopted { latest, ends } = &runtime.block_on(read(&store, options))?;
    let name = options.name.as_ref().unwrap_or(&latest.topic);
    let partitions = i32::try_from(latest.partitions).unwrap_or(i32::MAX);
    let client = &mut options.target.connect()?;
    runtime.block_on(await_node_key(&store, &cluster(client)?.cluster_id))?;
    create_topic(
        client,
        name,
        partitions,
        options.replication_factor,
        configs(options, latest)?,
    )
    .map_err(refusal)?;
    report_error(&format!(
        "{name} is created, and its leaders read the archive; they go on if this command ends"
    ));
    let bounds = await_adoption(client, name, partitions)?;
    let lacks = |(partition, end): &(&u32, &i64)| {
        bounds
            .get(**partition as usize)
            .is_none_or(|it| it.1 < **end)
    };
    if let Some((partition, _)) = ends.iter().find(lacks) {
        return Err(CommandError::failed(format!(
            "{name} is created, but partition {partition} lacks the archive's records, so the brokers use another store. Delete the topic, and copy the archive into their store"
        )));
    }
    let each = bounds.iter().enumerate();
    if output == Output::Json {
        let each = each
            .map(|(index, (start, end))| json!({"partition": index, "start": start, "end": end}));
        return print_json(&json!({"restored": name, "partitions": Value::from_iter(each)}));
    }
    let rows =
        each.map(|(index, (start, end))| [index.to_string(), start.to_string(), end.to_string()]);
    print_rows(output, ["PARTITION", "START", "END"], rows)?;
    print_line(&format!("restored {name}"))
}
