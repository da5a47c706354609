//! A reference model of the batches that a replica must hold and may report as committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, parse_header};
use seedlog_core::disk::DiskDone;
use seedlog_core::log::{ColdRead, Log, Producers, ReadPlan};
use seedlog_core::partition::{CommitRule, Replica};
use seedlog_core::time::Instant;

use crate::disk::SimDisk;

/// The name of a broken rule, and a description.
pub type Broken = (&'static str, String);

/// Fails with this rule unless the two values are equal.
pub fn same<T: PartialEq + std::fmt::Debug>(
    rule: &'static str,
    is: T,
    wanted: T,
) -> Result<(), Broken> {
    if is == wanted {
        Ok(())
    } else {
        Err((rule, format!("{is:?}, not {wanted:?}")))
    }
}

/// The model of one partition.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub rule: CommitRule,
    pub epoch: i32,
    /// The log end at which this broker began to lead; `None` while it follows.
    pub leads_from: Option<i64>,
    /// The highest offset that each of the two other brokers has reported in this epoch.
    pub told: [i64; 2],
    /// All batches from offset 0 on.
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// For each truncation that may not be durable yet: its offset, and the batches before it.
    uncut: Vec<(i64, Vec<(BatchHeader, Bytes)>)>,
    /// The replica's last seen durable end and high watermark, and the highest high watermark of all incarnations.
    pub durable: i64,
    pub watermark: i64,
    pub committed: i64,
    /// The highest log start that was requested.
    pub start: i64,
    /// An epoch that has begun at the log end, and has no batch yet.
    pub empty_epoch: Option<i32>,
}

impl Model {
    pub fn new(rule: CommitRule) -> Model {
        Model {
            rule,
            ..Model::default()
        }
    }

    pub fn end(&self) -> i64 {
        self.boundary(i64::MAX)
    }

    /// Returns the end offset of the last batch that ends at or before this offset.
    pub fn boundary(&self, offset: i64) -> i64 {
        let ends = self.batches.iter().map(|(header, _)| header.next_offset());
        ends.rev().find(|end| *end <= offset).unwrap_or(0)
    }

    pub fn append(&mut self, batch: Bytes) {
        self.batches
            .extend(parse_header(&batch).map(|header| (header, batch)));
        self.empty_epoch = None;
    }

    pub fn truncate(&mut self, offset: i64) {
        self.uncut
            .push((self.boundary(offset), self.batches.clone()));
        self.batches
            .retain(|(header, _)| header.next_offset() <= offset);
        self.empty_epoch = None;
    }

    /// Checks that the replica's high watermark is where the commit rule puts it.
    pub fn look(&mut self, replica: &Replica) -> Result<(), Broken> {
        self.durable = replica.log().durable_end();
        // If a batch written after a truncation is durable, the truncation is durable too.
        let done = self.uncut.iter().rposition(|(cut, _)| *cut < self.durable);
        self.uncut.drain(..done.map_or(0, |at| at + 1));
        let [one, other] = self.told;
        // Neither follower is ahead of this broker, so this broker and the further follower are a majority.
        let wanted = match (self.leads_from, self.rule) {
            (Some(_), CommitRule::InSync) => one.min(other),
            (Some(from), CommitRule::Majority) if one.max(other) <= from => 0,
            (Some(_), CommitRule::Majority) | (None, _) => one.max(other),
        };
        self.watermark = self.watermark.max(wanted);
        self.committed = self.committed.max(self.watermark);
        same("commit-rule", replica.high_watermark(), self.watermark)
    }

    /// Checks that the log's end, epochs and producers equal those of a fresh replay.
    pub fn check_derived(&self, log: &Log) -> Result<(), Broken> {
        same("replica-end", log.end(), self.end())?;
        let mut replayed = Producers::default();
        for (header, _) in &self.batches {
            if header.has_producer() {
                replayed.record(header, 0);
            }
            if header.last_offset() >= log.start() {
                let epoch = log
                    .epochs()
                    .iter()
                    .rfind(|(_, start)| *start <= header.last_offset());
                same(
                    "replica-epochs",
                    epoch.map(|it| it.0),
                    Some(header.leader_epoch),
                )?;
            }
        }
        same(
            "replica-epochs",
            log.epochs().iter().find(|it| it.1 > log.end()),
            None,
        )?;
        let [is, wanted] = [log.producers(), &replayed].map(|table| {
            BTreeMap::from_iter(
                table
                    .remembered()
                    .map(|(id, epoch, batches)| (id, (epoch, Vec::from_iter(batches)))),
            )
        });
        same("replica-producers", is, wanted)
    }

    /// Checks that a recovered log has all that was durable, and is a prefix of a version that a crash may leave.
    pub fn recovered(&mut self, replica: &Replica, disk: &SimDisk) -> Result<(), Broken> {
        let log = replica.log();
        let start = log.start();
        let end = log.end();
        let found = read_all(log.clone(), disk.clone())
            .ok_or(("replica-lost", "it cannot be read".to_string()))?;
        let versions = std::mem::take(&mut self.uncut).into_iter().map(|it| it.1);
        let mut prefixes = versions.chain([self.batches.clone()]).map(|mut batches| {
            batches.retain(|(header, _)| header.next_offset() <= end);
            batches
        });
        let is_it = |batches: &Vec<(BatchHeader, Bytes)>| {
            let kept = batches
                .iter()
                .filter(|(header, _)| header.next_offset() > start);
            Vec::from_iter(kept.map(|it| &it.1[..])).concat() == found
        };
        match prefixes
            .find(is_it)
            .filter(|_| end >= self.durable && start <= self.start)
        {
            Some(batches) => self.batches = batches,
            None => {
                return Err((
                    "replica-lost",
                    format!(
                        "{start}..{end} is not what was durable up to {}",
                        self.durable
                    ),
                ));
            }
        }
        (self.leads_from, self.told) = (None, [0; 2]);
        self.watermark = replica.high_watermark().min(self.committed);
        self.look(replica)?;
        self.check_derived(log)
    }
}

/// Reads all batches of a log, and returns their bytes.
fn read_all(mut log: Log, mut disk: SimDisk) -> Option<Vec<u8>> {
    disk.heal();
    let mut offset = log.start();
    let mut found = Vec::new();
    loop {
        match log.below(log.end()).read(offset, usize::MAX, true).ok()? {
            ReadPlan::Empty => return Some(found),
            ReadPlan::Records(pieces) => return Some([found, pieces.concat()].concat()),
            ReadPlan::Cold(read) => match (disk.run(&read.request()).ok()?, read) {
                (DiskDone::Data(bytes), ColdRead::Rows { page, wanted, .. })
                    if log.rows_loaded(&page, wanted, &bytes, Instant(0)) => {}
                (DiskDone::Data(bytes), ColdRead::Data { rows, .. }) => {
                    found.extend(log.verified_batches(&rows, &bytes, true).concat());
                    offset = rows.last()?.next;
                }
                _ => return None,
            },
        }
    }
}
