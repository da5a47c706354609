//! `check`: a data folder looked through offline, without a change in it.
//!
//! The broker's own core starts on it (`offline.rs`) over a disk that keeps changes in memory (`overlay.rs`), so
//! that what recovery cuts or refuses is what a start would. Then every partition is read from its first record to
//! its last (`reading.rs`), which compares checksums, seals and the rows that say where batches stand. A cluster's
//! folder is read by `replicas.rs` instead.

mod offline;
mod overlay;
mod reading;
mod replicas;

use std::path::Path;

use seedlog_core::api::{MetadataRequest, Request, Response, TopicRef};
use seedlog_core::config::Config;

use crate::blocking::Failure;
use crate::broker;
use crate::commands;
use crate::folder::Folder;
use offline::Offline;
use overlay::Overlay;
use reading::{Contents, Partition};

/// First and largest size of a journal. What is there may be of any size that a broker was allowed.
const JOURNAL_BYTES: (u64, u64) = (128 << 10, 64 << 30);

/// `check`
pub fn check(data: &Path) -> Result<(), Failure> {
    let (folder, bad_stamp) = Folder::look(data).map_err(Failure::failed)?;
    let owner = folder.stamp.owner().map(|(_, node)| node);
    let shards = folder.shards_to_run(1).map_err(Failure::failed)?;
    let config = |shard: seedlog_core::ids::ShardId, running| Config {
        voters: Vec::from_iter(owner),
        ..broker::config(&folder, shard.0, (shards, running), JOURNAL_BYTES)
    };
    let refused = |reason: String| Failure::failed(format!("a start is refused: {reason}"));
    let mut broker = Offline::start(Overlay::new(&folder.path), shards, config).map_err(refused)?;
    let (mut sum, mut count, mut damaged) = (Contents::default(), 0, 0);
    let mut tell = |name: &str, found: Contents| {
        count += 1;
        sum.records += found.records;
        sum.bytes += found.bytes;
        damaged += usize::from(!found.faults.is_empty());
        tell_of(name, &found)
    };
    if owner.is_some() {
        for replica in broker
            .shards
            .iter()
            .flat_map(|it| it.replicas().chain(it.metadata_replica()))
        {
            tell(
                replica.log().dir(),
                replicas::read(replica.log(), &mut broker.disk),
            )?;
        }
    } else {
        for it in partitions(&mut broker).map_err(refused)? {
            tell(
                &format!("{}/{}", it.topic.name, it.index),
                it.read(&mut broker).map_err(refused)?,
            )?;
        }
    }
    if let Some(copy) = bad_stamp {
        say(&format!("{copy}: a start writes it anew"))?;
    }
    let unlisted = broker.unlisted();
    for line in broker
        .disk
        .errors
        .iter()
        .chain(&broker.told)
        .chain(&unlisted)
    {
        say(line)?;
    }
    let (records, bytes) = (sum.records, sum.bytes);
    say(&format!(
        "partitions={count} damaged={damaged} records={records} bytes={bytes}"
    ))?;
    match damaged {
        0 => Ok(()),
        _ => Err(Failure::failed(format!(
            "{}: {damaged} of {count} partitions are damaged",
            folder.path.display()
        ))),
    }
}

/// A line on standard output, if anybody reads it still: whether the folder is whole is told by the exit code too.
fn say(text: &str) -> Result<(), Failure> {
    commands::say(text).or_else(|failure| match failure.code {
        0 => Ok(()),
        _ => Err(failure),
    })
}

fn partitions(broker: &mut Offline) -> Result<Vec<Partition>, String> {
    match broker.ask(Request::Metadata(MetadataRequest::default()))? {
        Response::Metadata(answer) => {
            let each = answer.topics.into_iter().flat_map(|topic| {
                let (name, id) = (topic.name.unwrap_or_default(), topic.id);
                let (topic, partitions) = (TopicRef { name, id }, topic.partitions);
                partitions.into_iter().map(move |partition| Partition {
                    topic: topic.clone(),
                    index: partition.index,
                })
            });
            Ok(each.collect())
        }
        other => Err(format!("{other:?}")),
    }
}

fn tell_of(name: &str, found: &Contents) -> Result<(), Failure> {
    let ((start, end), bytes) = (found.range, found.bytes);
    say(&format!("{name}\tstart={start} end={end}\t{bytes} bytes"))?;
    for (from, to, why) in &found.faults {
        say(&format!("{name}\tDAMAGED {from} to {to}: {why}"))?;
    }
    Ok(())
}
