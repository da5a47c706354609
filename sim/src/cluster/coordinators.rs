//! The white box of groups: it folds the committed records of `__consumer_offsets`, and holds the coordinators to them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::api::Response;
use seedlog_core::batch::BatchHeader;
use seedlog_core::group::{Change, Record};
use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::OFFSETS_TOPIC;

use super::findings::{require, Verdict, Violation};
use super::history::{is_commit_marker, records_in};
use super::monitor::Monitor;

/// What the committed records say of all groups.
#[derive(Clone, Debug, Default)]
pub struct StoredGroups {
    /// The offset up to which each partition is folded.
    ends: BTreeMap<PartitionId, i64>,
    /// Every offset that any group has committed, with its topic and partition.
    offsets: BTreeSet<(String, i32, i64)>,
    /// The records of open transactions, by partition and producer id.
    pending: BTreeMap<(PartitionId, i64), Vec<Record>>,
    /// Groups with their members. The members of a classic group share one entry without an id.
    members: BTreeSet<(String, Option<String>)>,
}

/// The records in a batch of `__consumer_offsets` that is no marker.
pub fn group_records(head: &BatchHeader, body: &Bytes) -> Result<Vec<Record>, Violation> {
    let decoded = records_in(head, body)?.into_iter().map(|it| {
        let record = Record::decode(&it.key.unwrap_or_default(), it.value.as_deref());
        record.map_err(|it| ("garbled", it.0.to_string()))
    });
    decoded.collect()
}

impl StoredGroups {
    /// An OffsetFetch returns only offsets whose records are committed, because a failover may lose the others.
    /// In a transaction, that takes a commit marker.
    pub fn check_response(&mut self, response: &Response, monitor: &Monitor) -> Verdict {
        let Response::OffsetFetch(told) = response else {
            return Ok(());
        };
        self.catch_up(monitor)?;
        let groups = told.groups.iter().chain([&told.single]);
        for topic in groups.flat_map(|it| &it.topics) {
            for row in topic.partitions.iter().filter(|it| it.offset >= 0) {
                let key = (topic.topic.name.clone(), row.index, row.offset);
                require!(
                    self.offsets.contains(&key),
                    "uncommitted-offset",
                    "OffsetFetch returns {} for {}/{}, and no committed record has that offset",
                    key.2,
                    key.0,
                    key.1
                );
            }
        }
        Ok(())
    }

    /// Once all members are silent, the log must come to say so. Otherwise the next coordinator takes them back.
    pub fn check_empty(&mut self, monitor: &Monitor) -> Verdict {
        self.catch_up(monitor)?;
        let left = self.members.first();
        require!(
            left.is_none(),
            "ghost-member",
            "the log still has this group and member: {left:?}"
        );
        Ok(())
    }

    fn catch_up(&mut self, monitor: &Monitor) -> Verdict {
        let topic = monitor.newest().named(OFFSETS_TOPIC).map(|it| it.0);
        for (id, commits) in monitor
            .commits
            .iter()
            .filter(|it| Some(it.0.topic) == topic)
        {
            let from = self.ends.insert(*id, commits.end).unwrap_or(0);
            for (_, (head, body)) in commits.batches.range(from..commits.end) {
                let records = self.take(*id, head, body)?;
                records.into_iter().for_each(|it| self.apply(it));
            }
        }
        Ok(())
    }

    /// Returns the records that take effect with this batch.
    fn take(
        &mut self,
        id: PartitionId,
        head: &BatchHeader,
        body: &Bytes,
    ) -> Result<Vec<Record>, Violation> {
        let key = (id, head.producer_id);
        if head.is_control() {
            let is_commit = is_commit_marker(head, &records_in(head, body)?)?;
            let ended = self.pending.remove(&key);
            return Ok(ended.filter(|_| is_commit).unwrap_or_default());
        }
        let mut records = group_records(head, body)?;
        if head.is_transactional() {
            self.pending.entry(key).or_default().append(&mut records);
        }
        Ok(records)
    }

    fn apply(&mut self, record: Record) {
        let (member, is_there) = match record.change {
            Change::Offset(topic, index, Some(value)) => {
                self.offsets
                    .insert((topic.to_string(), index, value.offset));
                return;
            }
            Change::Classic(value) => (None, value.is_some_and(|it| !it.members.is_empty())),
            Change::Member(id, value) => (Some(id), value.is_some()),
            _ => return,
        };
        let key = (record.group.to_string(), member);
        match is_there {
            true => self.members.insert(key),
            false => self.members.remove(&key),
        };
    }
}
