//! `seedlog check`: verifies a data directory without changing it.
//!
//! The broker's own core recovers the directory (`offline_broker.rs`) on a disk that keeps all changes in memory
//! (`overlay.rs`), so the check truncates and refuses exactly what a start would. It then reads every partition, which
//! verifies batch checksums, identity checksums and the batch index. `partitions.rs` fetches the logs of a single node 0,
//! `replicas.rs` walks tiered logs and any other node's, and `old_format.rs` those of format 2.
//!
//! Other offline commands read a stopped directory through the same modules. `metadata.rs` gives them its metadata.

mod error;
pub mod metadata;
pub mod offline_broker;
pub mod old_format;
pub mod overlay;
mod partitions;
pub mod replicas;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use seedlog_base::logging::escape;
use seedlog_core::api::{MetadataRequest, Request, Response, TopicRef};
use seedlog_core::ids::PartitionId;
use seedlog_disk::data_dir::{DataDir, Format};
use seedlog_format2::reader;

use offline_broker::OfflineBroker;
use partitions::{Contents, Partition};

pub use error::{CheckError, Refusal};
pub use partitions::Fault;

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
    fn report(&mut self, name: &str, found: &Contents) -> Result<(), CheckError> {
        self.partitions += 1;
        self.damaged += usize::from(!found.faults.is_empty());
        self.records += found.records;
        self.bytes += found.bytes;
        print_partition(name, found)
    }
}

/// Checks a data directory, and prints the results on standard output.
pub fn check(data: &Path) -> Result<(), CheckError> {
    let (data_dir, bad_stamp) = DataDir::open_read_only(data)?;
    let mut totals = Totals::default();
    let remarks = match data_dir.format {
        Format::Current => read_current(&data_dir, &mut totals)?,
        Format::Two => read_format_2(&data_dir, &mut totals)?,
        Format::Migrating => return Err(CheckError::Migrating(data_dir.path)),
    };
    if let Some(copy) = bad_stamp {
        print_line(&format!(
            "{copy}: this copy of the stamp is bad; the next start rewrites it"
        ))?;
    }
    remarks.iter().try_for_each(|line| print_line(line))?;
    let Totals {
        partitions,
        damaged,
        records,
        bytes,
    } = totals;
    print_line(&format!(
        "partitions={partitions} damaged={damaged} records={records} bytes={bytes}"
    ))?;
    match damaged {
        0 => Ok(()),
        _ => Err(CheckError::Damaged {
            path: data_dir.path,
            damaged,
            partitions,
        }),
    }
}

/// Reads every partition. Returns further remarks for the operator.
fn read_current(data_dir: &DataDir, totals: &mut Totals) -> Result<Vec<String>, CheckError> {
    let mut broker = OfflineBroker::start(data_dir)?;
    if data_dir.stamp.owner().is_some() || !broker.serve_without_peers()? {
        let shards = broker.shards.iter();
        for replica in shards.flat_map(|it| it.replicas().chain(it.metadata_replica())) {
            let found = replicas::read(replica.log(), &mut broker.disk);
            totals.report(replica.log().dir(), &found)?;
        }
    } else {
        let mut tiered = read_tiered(&mut broker);
        for it in partitions(&mut broker)? {
            let (topic, index) = (it.topic.id, it.index as u32);
            let found = match tiered.remove(&PartitionId { topic, index }) {
                Some(found) => found,
                None => it.read(&mut broker)?,
            };
            totals.report(&format!("{}/{}", it.topic.name, it.index), &found)?;
        }
    }
    Ok(broker.remarks())
}

/// Reads what the disk has of each tiered partition. A fetch would need the remote store.
fn read_tiered(broker: &mut OfflineBroker) -> BTreeMap<PartitionId, Contents> {
    let mut all = BTreeMap::new();
    for shard in &broker.shards {
        for log in shard.replicas().map(|it| it.log()) {
            if shard
                .image()
                .is_some_and(|it| it.archives().pointer(log.id()).is_some())
            {
                all.insert(log.id(), replicas::read(log, &mut broker.disk));
            }
        }
    }
    all
}

/// Like [`read_current`], for a data directory that has not been migrated yet.
fn read_format_2(data_dir: &DataDir, totals: &mut Totals) -> Result<Vec<String>, CheckError> {
    let old = reader::read(&data_dir.path, &data_dir.stamp, 0).map_err(Refusal::from)?;
    for (id, log) in &old.logs {
        let name = match old.metadata.topics.get(&id.topic) {
            Some(topic) => format!("{}/{}", topic.name, id.index),
            None => log.dir.clone(),
        };
        let found = old_format::read(&data_dir.path, log).map_err(Refusal::from)?;
        totals.report(&name, &found)?;
    }
    let mut remarks = old.warnings;
    remarks.push("the data directory has format 2; the next start migrates it".into());
    Ok(remarks)
}

/// Prints a line. A closed pipe is not an error, because the exit code must still report the result.
fn print_line(text: &str) -> Result<(), CheckError> {
    match writeln!(io::stdout(), "{}", escape::lines(text)) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(CheckError::Output(error)),
        _ => Ok(()),
    }
}

fn partitions(broker: &mut OfflineBroker) -> Result<Vec<Partition>, Refusal> {
    match broker.call(Request::Metadata(MetadataRequest::default()))? {
        Response::Metadata(response) => {
            let each = response.topics.into_iter().flat_map(|topic| {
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

fn print_partition(name: &str, found: &Contents) -> Result<(), CheckError> {
    let ((start, end), bytes) = (found.range, found.bytes);
    print_line(&format!("{name}\tstart={start} end={end}\t{bytes} bytes"))?;
    for Fault { from, to, reason } in &found.faults {
        print_line(&format!("{name}\tDAMAGED {from} to {to}: {reason}"))?;
    }
    Ok(())
}
