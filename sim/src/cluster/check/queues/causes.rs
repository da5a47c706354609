//! Finds the cause for which a committed value has finished an offset, or has given it up.

use std::ops::Range;

use seedlog_core::api::AcknowledgeType::{Accept, Gap, Reject, Release};
use seedlog_core::ids::PartitionId;

use super::periods::{Delivery, QueueId, Value};
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{COMMITTED_QUEUE, QueuesPlan, START_DURATION_MS};
use crate::cluster::world::World;
use crate::kernel::clock::Clock;

const REJECTED: &str = "queue-rejected";
const EXHAUSTED: &str = "queue-exhausted";

impl World {
    /// Checks that `new` has a cause for each offset that it finishes or makes a dead letter.
    pub(super) fn check_causes(
        &mut self,
        queue: QueueId,
        old: Option<&Value>,
        new: &Value,
        plan: &QueuesPlan,
    ) -> Verdict {
        let (group, id) = queue;
        let first = match old {
            Some(old) => old.end,
            None => self.check_start(queue, new, plan)?,
        };
        let empty = Value::default();
        let old = old.unwrap_or(&empty);
        let changed = |it: &i64| {
            new.is_done(*it) || (new.dead_letters.contains(it) && !old.dead_letters.contains(it))
        };
        for offset in old
            .open
            .keys()
            .copied()
            .chain(first..new.end)
            .filter(changed)
        {
            let count = old.open.get(&offset).copied().unwrap_or(0);
            let cause = if old.dead_letters.contains(&offset) {
                let since_us = self.queues.queues[&queue].offsets[&offset].given_up_us;
                self.has_letter(queue, offset, since_us)
                    .then_some("queue-dead-lettered")
            } else {
                self.cause(queue, offset, count, new, plan)?
            };
            let known = self
                .queues
                .queues
                .entry(queue)
                .or_default()
                .offsets
                .entry(offset)
                .or_default();
            known.given_up_us = self.now_us;
            let Some(cause) = cause else {
                self.history.contradicted.0 = Some(Fact::Queue(group.into(), id));
                let text = format!(
                    "{group} is done with offset {offset} of {id:?} at the count {count}, after {} deliveries, and no \
                     acknowledgement, last attempt or dead letter explains that",
                    known.deliveries.len()
                );
                return Err(("queue-lost", text));
            };
            self.findings.count(cause);
        }
        Ok(())
    }

    /// Returns the counter of the cause for which an offset with this count is now done, or a dead letter.
    fn cause(
        &mut self,
        queue: QueueId,
        offset: i64,
        count: i16,
        new: &Value,
        plan: &QueuesPlan,
    ) -> Result<Option<&'static str>, Violation> {
        let (group, id) = queue;
        let is_done = new.is_done(offset);
        let causes = self.causes_of_members(queue, offset, count);
        let (given_up, finished): (Vec<_>, Vec<_>) = causes
            .into_iter()
            .partition(|it| [REJECTED, EXHAUSTED].contains(it));
        let given_up = given_up.first().copied();
        if !is_done {
            return Ok(given_up.filter(|_| plan.dead_letters > 0));
        }
        if let Some(cause) = finished
            .first()
            .copied()
            .map_or_else(|| self.cause_of_log(queue, offset), |it| Ok(Some(it)))?
        {
            return Ok(Some(cause));
        }
        let mut reports = self.queues.discarded.iter().rev();
        require!(
            given_up.is_none()
                || reports.any(
                    |it| (&it.group[..], it.partition) == queue && it.offsets.contains(&offset)
                ),
            "queue-lost",
            "{group} gives offset {offset} of {id:?} up, and no broker reports that"
        );
        Ok(given_up.filter(|_| plan.dead_letters == 0))
    }

    /// Returns the counter of each way in which the last delivery of an offset, with this count, may have ended it.
    fn causes_of_members(&self, queue: QueueId, offset: i64, count: i16) -> Vec<&'static str> {
        let known = self.queues.queues[&queue].offsets.get(&offset);
        let Some(last) = known.and_then(|it| it.deliveries.get(&count)) else {
            return Vec::new();
        };
        let acknowledgements = self.queues.requests.effective(queue, offset, last);
        let mut causes = Vec::from_iter(acknowledgements.filter_map(|it| match it.kind {
            Accept => Some("queue-accepted"),
            Reject => Some(REJECTED),
            Gap => Some("queue-gap"),
            _ => None,
        }));
        let limits = self
            .queues
            .configs
            .range(queue.0, last.applied, |it| it.deliveries);
        if count as u64 >= *limits.start() && self.why_lock_ended(queue, offset, last).is_some() {
            causes.push(EXHAUSTED);
        }
        causes
    }

    /// Returns the counter of a cause that may have ended this delivery's lock by now.
    pub(super) fn why_lock_ended(
        &self,
        queue: QueueId,
        offset: i64,
        delivery: &Delivery,
    ) -> Option<&'static str> {
        let (requests, node) = (&self.queues.requests, &self.nodes[delivery.node]);
        let has_session = node.links.contains_key(&delivery.conn)
            && self.connections.contains_key(&delivery.conn)
            && requests.sessions.get(&delivery.conn) == Some(&delivery.member)
            && !requests
                .closed
                .contains(&(queue.0, delivery.member.clone()));
        if requests
            .effective(queue, offset, delivery)
            .any(|it| it.kind == Release)
        {
            Some("lock-released")
        } else if !has_session {
            Some("lock-closed")
        } else {
            let lock_ms = *self
                .queues
                .configs
                .range(queue.0, delivery.applied, |it| it.lock_ms)
                .start();
            let ends_at = node.clock.mono(delivery.locked_us).plus_millis(lock_ms);
            (ends_at <= node.clock.mono(self.now_us)).then_some("lock-timed-out")
        }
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
        let is_removable = self.may_be_compacted(id, offset..offset + 1)?;
        Ok(is_removable.then_some("queue-passed-compacted"))
    }

    /// Whether compaction may have removed a record at one of these committed offsets.
    fn may_be_compacted(
        &mut self,
        id: PartitionId,
        offsets: Range<i64>,
    ) -> Result<bool, Violation> {
        if !self.monitor.compacts(id) {
            return Ok(false);
        }
        let (table, fold) = (
            self.tables.entry(id).or_default(),
            self.transactions.fold(id),
        );
        table.catch_up(&self.monitor.commits[&id])?;
        let mut records = table.records.range(offsets).map(|(_, it)| it);
        Ok(records.any(|it| it.value.is_none() || table.is_obsolete(it, fold)))
    }

    /// Judges where a new queue begins. Returns the offset below which `share.auto.offset.reset` has skipped all records.
    fn check_start(
        &mut self,
        queue: QueueId,
        first: &Value,
        plan: &QueuesPlan,
    ) -> Result<i64, Violation> {
        let (group, id) = queue;
        let is_added = self.queues.partitions_at_start[&(group, id.topic)] <= id.index;
        self.findings
            .count_if("queue-of-added-partition", is_added && plan.starts > 0);
        let Some(commits) = self
            .monitor
            .commits
            .get(&id)
            .filter(|_| plan.starts > 0 && !is_added)
        else {
            return Ok(0);
        };
        let start = first.start().min(commits.end);
        if plan.starts == 2 {
            self.findings.count("queue-began-by-duration");
            let newest_ms =
                Clock::default().wall_ms(self.now_us) + self.skews.ahead_ms - START_DURATION_MS;
            let whole = commits
                .overlapping(commits.start.min(start)..start)
                .map(|(header, _)| header);
            let recent = whole.filter(|it| {
                it.next_offset() <= start && !it.is_control() && it.max_timestamp > newest_ms
            });
            for offsets in Vec::from_iter(recent.map(|it| it.base_offset..it.next_offset())) {
                // Compaction may have removed the record with the batch's newest timestamp.
                if !self.may_be_compacted(id, offsets.clone())? {
                    return Ok(offsets.start);
                }
            }
            return Ok(start);
        }
        self.findings.count("queue-began-at-end");
        let since_us = self.queues.queues[&queue]
            .since_us
            .max(self.queues.joined_us.get(group).copied().unwrap_or(0));
        // The coordinator may have known fewer partitions than the newest metadata.
        let is_judged =
            id.index == 0 && !self.history.metadata.may_have_former_leader(id, since_us);
        require!(
            !is_judged || first.start() >= commits.end_before(since_us),
            "queue-content",
            "{group} begins at offset {} of {id:?}, which was committed before any member could ask",
            first.start()
        );
        Ok(start)
    }
}
