//! Replays the committed values of queues, and judges each change.

use bytes::{Buf, Bytes};
use seedlog_core::api::AcknowledgeType::{Accept, Gap, Reject};
use seedlog_core::ids::{PartitionId, Uuid};

use super::periods::{is_share_key, Period, QueueId, Value, EPOCH, QUEUE};
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{require, Verdict, Violation};
use crate::cluster::scenario::plan::Cue;
use crate::cluster::scenario::workload::{QueuesPlan, COMMITTED_QUEUE, QUEUE_GROUPS};
use crate::cluster::world::World;

/// Returns the type and the group of a record's key, and the rest of the key, if the group is one of the workers'.
fn split_key(mut key: Bytes) -> Option<(i16, &'static str, Bytes)> {
    let (kind, length) = is_share_key(&key).then(|| (key.get_i16(), key.get_i16()))?;
    let name = key.split_to(length as usize);
    Some((
        kind,
        QUEUE_GROUPS.into_iter().find(|it| name == it.as_bytes())?,
        key,
    ))
}

impl World {
    /// Replays the batches that this partition of `__consumer_offsets` has committed since the last call.
    pub fn replay_queues(&mut self, home: PartitionId) -> Verdict {
        let Some(plan) = self.plan.workload.queues else {
            return Ok(());
        };
        let commits = &self.monitor.commits[&home];
        let from = self.queues.ends.insert(home, commits.end).unwrap_or(0);
        let batches = commits
            .overlapping(from..commits.end)
            .filter(|it| !it.0.is_control());
        for records in Vec::from_iter(batches.map(|(header, body)| records_in(header, body))) {
            let records = records?
                .into_iter()
                .filter_map(|it| Some((split_key(it.key?)?, it.value)));
            let records = Vec::from_iter(records);
            for ((_, group, key), value) in records.iter().filter(|((kind, ..), _)| *kind == QUEUE)
            {
                let mut key = key.clone();
                let id = PartitionId {
                    topic: Uuid(key.get_u128().to_be_bytes()),
                    index: key.get_u32(),
                };
                let has_epoch = records
                    .iter()
                    .any(|((kind, of, _), _)| (*kind, of) == (EPOCH, group));
                self.store_queue(
                    (group, id),
                    value.clone().map(Value::decode),
                    has_epoch,
                    &plan,
                )?;
            }
        }
        Ok(())
    }

    /// Takes a committed value, or a tombstone. An operator's change comes with a new epoch of its group.
    fn store_queue(
        &mut self,
        queue: QueueId,
        value: Option<Value>,
        has_epoch: bool,
        plan: &QueuesPlan,
    ) -> Verdict {
        let ((group, id), requests) = (queue, &self.queues.requests);
        let new_period = Period {
            since_us: self.now_us,
            ..Period::default()
        };
        let Some(mut value) = value else {
            let has_cause = (has_epoch && requests.deletions.contains(group))
                || self.monitor.newest().partition(id).is_none();
            require!(
                has_cause,
                "queue-again",
                "{group} loses its queue of {id:?} without a cause"
            );
            self.findings.count("queue-deleted");
            self.queues.queues.insert(queue, new_period);
            return Ok(());
        };
        let reset = (
            group.into(),
            self.monitor.name_of(id).into(),
            id.index,
            value.end,
        );
        value.is_reset &= has_epoch && requests.resets.contains(&reset);
        if value.is_reset {
            self.findings.count("queue-reset");
            self.queues.queues.insert(queue, new_period);
        } else {
            self.findings.count("queue-saved");
            self.monitor.cues.push(Cue::StoresQueue);
            self.check_save(queue, &value, plan)?;
        }
        self.queues
            .queues
            .entry(queue)
            .or_default()
            .values
            .push(self.now_us, value);
        Ok(())
    }

    fn check_save(&mut self, queue: QueueId, new: &Value, plan: &QueuesPlan) -> Verdict {
        let (group, id) = queue;
        let period = self.queues.queues.entry(queue).or_default();
        let old = period.values.last().cloned().unwrap_or_default();
        if new.leader_epoch != old.leader_epoch {
            self.findings
                .count_if("queue-taken-over", !old.open.is_empty());
            for (offset, count) in &old.open {
                let explained = &mut period.offsets.entry(*offset).or_default().explained;
                *explained = *count.max(explained);
            }
        }
        let reopened = new
            .open
            .keys()
            .copied()
            .chain([new.end])
            .find(|it| old.is_done(*it));
        if let Some(offset) = reopened.or((new.end < old.end).then_some(new.end)) {
            return Err((
                "queue-again",
                format!("{group} forgets offset {offset} of {id:?}, which it had passed"),
            ));
        }
        require!(
            new.open.len() as u64 <= plan.locks,
            "queue-content",
            "{group} has {} open offsets in {id:?}",
            new.open.len()
        );
        self.findings
            .count_if("queue-at-lock-limit", new.open.len() as u64 == plan.locks);
        for (offset, count) in &new.open {
            let before = old.open.get(offset).unwrap_or(&0);
            require!(
                *count <= before + 1,
                "queue-count",
                "{group} raises the count of offset {offset} of {id:?} from {before} to {count}"
            );
        }
        let passed = old.open.keys().copied().chain(old.end..new.end);
        for offset in passed.filter(|it| new.is_done(*it)) {
            let count = old.open.get(&offset).copied().unwrap_or(0);
            let cause = match self.cause_of_member(queue, offset, count, plan) {
                None => self.cause_of_log(queue, offset)?,
                cause => cause,
            };
            let text = || {
                format!("{group} is done with offset {offset} of {id:?} after {count} deliveries, and nobody has finished it")
            };
            self.findings
                .count(cause.ok_or_else(|| ("queue-lost", text()))?);
        }
        Ok(())
    }

    /// Returns the counter of the way in which its holder has ended an offset that was delivered `count` times.
    fn cause_of_member(
        &self,
        queue: QueueId,
        offset: i64,
        count: i16,
        plan: &QueuesPlan,
    ) -> Option<&'static str> {
        let period = self.queues.queues.get(&queue).filter(|_| count > 0)?;
        // The delivery is unknown if its response has not left yet, or was dropped.
        let holder = period
            .offsets
            .get(&offset)
            .and_then(|it| it.deliveries.get(&count));
        let all = self.queues.requests.effective(
            queue,
            offset,
            holder.map_or(period.since_us, |it| it.since_us),
        );
        let mut own = all.filter(|(member, _)| holder.is_none_or(|it| it.member == *member));
        let finished = own.find_map(|(_, kind)| match kind {
            Accept => Some("queue-accepted"),
            Reject => Some("queue-rejected"),
            Gap => Some("queue-gap"),
            _ => None,
        });
        finished.or((count as u64 >= plan.deliveries).then_some("queue-exhausted"))
    }

    /// Returns the counter of the reason for which an offset has no record to deliver.
    fn cause_of_log(
        &mut self,
        (group, id): QueueId,
        offset: i64,
    ) -> Result<Option<&'static str>, Violation> {
        // After a recovery of the quorum, the monitor may see a queue before its partition.
        let Some(commits) = self.monitor.commits.get(&id) else {
            return Ok(None);
        };
        let fold = self.transactions.fold(id);
        if offset < commits.start {
            return Ok(Some("queue-passed-deleted"));
        }
        if commits
            .overlapping(offset..offset + 1)
            .any(|it| it.0.is_control())
        {
            return Ok(Some("queue-passed-marker"));
        }
        if group == COMMITTED_QUEUE && fold.is_some_and(|it| it.outcome_of(offset) == Some(false)) {
            return Ok(Some("queue-passed-aborted"));
        }
        if !self.monitor.compacts(id) {
            return Ok(None);
        }
        let table = self.tables.entry(id).or_default();
        table.catch_up(commits)?;
        let is_removable = table
            .records
            .get(&offset)
            .is_some_and(|it| it.value.is_none() || table.is_obsolete(it, fold));
        Ok(is_removable.then_some("queue-passed-compacted"))
    }

    /// Checks that both groups are done with every committed offset of their topics.
    pub fn queues_are_drained(&self) -> Verdict {
        let topics = self.plan.workload.queue_topics();
        let ids = self.monitor.partitions().map(|(id, _)| id);
        for id in ids.filter(|it| {
            self.plan.workload.queues.is_some() && topics.contains(&self.monitor.name_of(*it))
        }) {
            let end = self.monitor.commits.get(&id).map_or(0, |it| it.end);
            for group in QUEUE_GROUPS {
                let value = self
                    .queues
                    .queues
                    .get(&(group, id))
                    .and_then(|it| it.values.last());
                let start = value.map_or(0, |it| it.open.keys().next().copied().unwrap_or(it.end));
                require!(
                    start >= end,
                    "queue-stuck",
                    "{group} is not done with offset {start} of {id:?}, which ends at {end}"
                );
            }
        }
        Ok(())
    }
}
