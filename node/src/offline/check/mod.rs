//! `check`: a data folder looked through offline, without a change in it.
//!
//! The broker's own core starts on it (`offline.rs`) over a disk that keeps changes in memory (`overlay.rs`), so
//! that what recovery cuts or refuses is what a start would. Then every partition is read from its first record to
//! its last (`reading.rs`), which compares checksums, seals and the rows that say where batches stand. A cluster's
//! folder is read by `replicas.rs` instead, and one of format 2 by `old_folder.rs`.

mod offline_broker;
mod old_format;
mod overlay;
mod partitions;
mod replicas;

use std::path::Path;

use seedlog_core::api::{MetadataRequest, Request, Response, TopicRef};
use seedlog_core::config::Config;

use crate::client::connection::Failure;
use crate::client::topics;
use crate::disk::data_dir::{Folder, Format};
use crate::offline::format2;
use crate::server::broker;
use offline_broker::Offline;
use overlay::Overlay;
use partitions::{Contents, Partition};

/// First and largest size of a journal. What is there may be of any size that a broker was allowed.
const JOURNAL_BYTES: (u64, u64) = (128 << 10, 64 << 30);

/// What the partitions that were read add up to.
#[derive(Default)]
struct Totals {
    partitions: usize,
    damaged: usize,
    records: u64,
    bytes: u64,
}

impl Totals {
    /// Prints a partition's lines, and counts it.
    fn tell(&mut self, name: &str, found: &Contents) -> Result<(), Failure> {
        self.partitions += 1;
        self.damaged += usize::from(!found.faults.is_empty());
        self.records += found.records;
        self.bytes += found.bytes;
        tell_of(name, found)
    }
}

fn refused(reason: String) -> Failure {
    Failure::failed(format!("a broker would refuse to start: {reason}"))
}

/// `check`
pub fn check(data: &Path) -> Result<(), Failure> {
    let (folder, bad_stamp) = Folder::look(data).map_err(Failure::failed)?;
    let (name, mut totals) = (folder.path.display(), Totals::default());
    let remarks = match folder.format {
        Format::Current => read_current(&folder, &mut totals)?,
        Format::Two => read_format_2(&folder, &mut totals)?,
        Format::Migrating => {
            return Err(Failure::failed(format!(
                "{name}: the migration from format 2 was interrupted; start the broker to finish it"
            )))
        }
    };
    if let Some(copy) = bad_stamp {
        say(&format!(
            "{copy}: this copy of the stamp is bad; the next start rewrites it"
        ))?;
    }
    remarks.iter().try_for_each(|line| say(line))?;
    let Totals {
        partitions,
        damaged,
        records,
        bytes,
    } = totals;
    say(&format!(
        "partitions={partitions} damaged={damaged} records={records} bytes={bytes}"
    ))?;
    match damaged {
        0 => Ok(()),
        _ => Err(Failure::failed(format!(
            "{name}: {damaged} of {partitions} partitions are damaged"
        ))),
    }
}

/// Reads every partition. Returns what else the operator should know.
fn read_current(folder: &Folder, totals: &mut Totals) -> Result<Vec<String>, Failure> {
    let owner = folder.stamp.owner().map(|(_, node)| node);
    let shards = folder.shards_to_run(1).map_err(Failure::failed)?;
    let config = |shard: seedlog_core::ids::ShardId, running| Config {
        voters: Vec::from_iter(owner),
        ..broker::config(folder, shard.0, (shards, running), JOURNAL_BYTES)
    };
    let mut broker = Offline::start(Overlay::new(&folder.path), shards, config).map_err(refused)?;
    if owner.is_some() {
        let shards = broker.shards.iter();
        for replica in shards.flat_map(|it| it.replicas().chain(it.metadata_replica())) {
            let found = replicas::read(replica.log(), &mut broker.disk);
            totals.tell(replica.log().dir(), &found)?;
        }
    } else {
        for it in partitions(&mut broker).map_err(refused)? {
            let found = it.read(&mut broker).map_err(refused)?;
            totals.tell(&format!("{}/{}", it.topic.name, it.index), &found)?;
        }
    }
    let told = broker.disk.errors.iter().chain(&broker.told).cloned();
    Ok(told.chain(broker.unlisted()).collect())
}

/// The same for a folder that is yet to be migrated.
fn read_format_2(folder: &Folder, totals: &mut Totals) -> Result<Vec<String>, Failure> {
    let old = format2::read(&folder.path, &folder.stamp, 0).map_err(refused)?;
    for (id, log) in &old.logs {
        let name = match old.metadata.topics.get(&id.topic) {
            Some(topic) => format!("{}/{}", topic.name, id.index),
            None => log.dir.clone(),
        };
        let found = old_format::read(&folder.path, log).map_err(refused)?;
        totals.tell(&name, &found)?;
    }
    let mut remarks = old.warnings;
    remarks.push("the data directory has format 2; the next start migrates it".into());
    Ok(remarks)
}

/// A line on standard output, if anybody reads it still: whether the folder is whole is told by the exit code too.
fn say(text: &str) -> Result<(), Failure> {
    topics::say(text).or_else(|failure| match failure.code {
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
