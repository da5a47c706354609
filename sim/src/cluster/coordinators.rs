//! The white box of groups: it folds the committed records of `__consumer_offsets`, and holds the coordinators to them.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::Response;
use seedlog_core::group::{Change, Record};
use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::OFFSETS_TOPIC;

use super::findings::{require, Verdict};
use super::history::records_in;
use super::monitor::Monitor;

/// What the committed records say of all groups.
#[derive(Clone, Debug, Default)]
pub struct StoredGroups {
    /// The offset up to which each partition is folded.
    ends: BTreeMap<PartitionId, i64>,
    /// Every offset that any group has committed, with its topic and partition.
    offsets: BTreeSet<(String, i32, i64)>,
    /// Groups with their members. The members of a classic group share one entry without an id.
    members: BTreeSet<(String, Option<String>)>,
}

impl StoredGroups {
    /// An OffsetFetch returns only offsets whose records are committed, because a failover may lose the others.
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
                for record in records_in(head, body)? {
                    let key = record.key.unwrap_or_default();
                    let record = Record::decode(&key, record.value.as_deref());
                    self.apply(record.map_err(|it| ("garbled", it.0.to_string()))?);
                }
            }
        }
        Ok(())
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
