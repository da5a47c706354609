//! `seedlog check`: verifies a data directory without changing it.
//!
//! The broker's own core recovers the directory (`offline_broker.rs`) on a disk that keeps all changes in memory
//! (`overlay.rs`), so the check truncates and refuses exactly what a start would. It then reads every partition, which
//! verifies batch checksums, identity checksums and the batch index. `partitions.rs` reads a standalone broker's logs,
//! `replicas.rs` a cluster node's, and `old_format.rs` those of format 2.

mod error;
mod offline_broker;
mod old_format;
mod overlay;
mod partitions;
mod replicas;

use std::io::{self, Write};
use std::path::Path;

use seedlog_core::api::{MetadataRequest, Request, Response, TopicRef};
use seedlog_core::config::Config;

use crate::disk::data_dir::{Folder, Format};
use crate::logging::escape;
use crate::offline::format2;
use crate::server::options::{shard_config, JournalSize};
pub use error::CheckError;
use error::Refusal;
use offline_broker::Offline;
use overlay::Overlay;
use partitions::{Contents, Fault, Partition};

/// The widest limits that a broker accepts, because the existing journals may have any of these sizes.
const JOURNAL_BYTES: JournalSize = JournalSize {
    initial: 128 << 10,
    max: 64 << 30,
};

/// The totals over all partitions that were read.
#[derive(Default)]
struct Totals {
    partitions: usize,
    damaged: usize,
    records: u64,
    bytes: u64,
}

impl Totals {
    /// Prints a partition's lines, and counts it.
    fn tell(&mut self, name: &str, found: &Contents) -> Result<(), CheckError> {
        self.partitions += 1;
        self.damaged += usize::from(!found.faults.is_empty());
        self.records += found.records;
        self.bytes += found.bytes;
        tell_of(name, found)
    }
}

/// Checks a data directory, and prints the results on standard output.
pub fn check(data: &Path) -> Result<(), CheckError> {
    let (folder, bad_stamp) = Folder::look(data)?;
    let mut totals = Totals::default();
    let remarks = match folder.format {
        Format::Current => read_current(&folder, &mut totals)?,
        Format::Two => read_format_2(&folder, &mut totals)?,
        Format::Migrating => return Err(CheckError::Migrating(folder.path)),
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
        _ => Err(CheckError::Damaged {
            path: folder.path,
            damaged,
            partitions,
        }),
    }
}

/// Reads every partition. Returns further remarks for the operator.
fn read_current(folder: &Folder, totals: &mut Totals) -> Result<Vec<String>, CheckError> {
    let owner = folder.stamp.owner().map(|(_, node)| node);
    let shards = folder.shards_to_run(1)?;
    let config = |shard: seedlog_core::ids::ShardId, running| Config {
        voters: Vec::from_iter(owner),
        ..shard_config(folder, shard.0, shards, running, JOURNAL_BYTES)
    };
    let mut broker = Offline::start(Overlay::new(&folder.path), shards, config)?;
    if owner.is_some() {
        let shards = broker.shards.iter();
        for replica in shards.flat_map(|it| it.replicas().chain(it.metadata_replica())) {
            let found = replicas::read(replica.log(), &mut broker.disk);
            totals.tell(replica.log().dir(), &found)?;
        }
    } else {
        for it in partitions(&mut broker)? {
            let found = it.read(&mut broker)?;
            totals.tell(&format!("{}/{}", it.topic.name, it.index), &found)?;
        }
    }
    let told = broker.disk.errors.iter().chain(&broker.told).cloned();
    Ok(told.chain(broker.unlisted()).collect())
}

/// Like [`read_current`], for a data directory that has not been migrated yet.
fn read_format_2(folder: &Folder, totals: &mut Totals) -> Result<Vec<String>, CheckError> {
    let old = format2::read(&folder.path, &folder.stamp, 0).map_err(Refusal::from)?;
    for (id, log) in &old.logs {
        let name = match old.metadata.topics.get(&id.topic) {
            Some(topic) => format!("{}/{}", topic.name, id.index),
            None => log.dir.clone(),
        };
        let found = old_format::read(&folder.path, log).map_err(Refusal::from)?;
        totals.tell(&name, &found)?;
    }
    let mut remarks = old.warnings;
    remarks.push("the data directory has format 2; the next start migrates it".into());
    Ok(remarks)
}

/// Prints a line. A closed pipe is not an error, because the exit code must still report the result.
fn say(text: &str) -> Result<(), CheckError> {
    match writeln!(io::stdout(), "{}", escape::lines(text)) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(CheckError::Output(error)),
        _ => Ok(()),
    }
}

fn partitions(broker: &mut Offline) -> Result<Vec<Partition>, Refusal> {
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
        other => Err(Refusal::UnexpectedResponse(Box::new(other))),
    }
}

fn tell_of(name: &str, found: &Contents) -> Result<(), CheckError> {
    let ((start, end), bytes) = (found.range, found.bytes);
    say(&format!("{name}\tstart={start} end={end}\t{bytes} bytes"))?;
    for Fault { from, to, reason } in &found.faults {
        say(&format!("{name}\tDAMAGED {from} to {to}: {reason}"))?;
    }
    Ok(())
}
