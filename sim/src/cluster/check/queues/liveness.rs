//! Checks that queues deliver while they can, and that they drain in the end.

use seedlog_core::api::*;
use seedlog_core::batch::BatchHeader;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::periods::Value;
use super::requests::{outcomes_in, sender_of};
use crate::cluster::check::responses::arrivals::Arrival;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::{COMMITTED_QUEUE, QUEUE_GROUPS, UNCLEAN};
use crate::cluster::world::World;

/// The time for which a record must have been available, for an empty fetch to prove that nothing has woken it.
const WAKES_WITHIN_US: u64 = 500_000;

impl World {
    /// Checks that a fetch in a sound cluster has not stayed parked beside a record that it could take.
    pub(super) fn check_empty_fetch(
        &mut self,
        arrival: &Arrival,
        group: &'static str,
        request: &ShareFetchRequest,
    ) -> Verdict {
        let since_us = self.now_us.saturating_sub(WAKES_WITHIN_US);
        let is_due = self.history.is_sound_since(arrival.since_us)
            && self.availability.all_have_served(arrival.since_us);
        if !is_due || arrival.since_us > since_us {
            return Ok(());
        }
        let locks = *self
            .queues
            .configs
            .range(group, arrival.broker_offset, |it| it.locks)
            .start();
        let was_short_of_memory = self.responses.was_short_of_memory(arrival);
        for id in request
            .topics
            .iter()
            .map(|it| partition_id(it.topic_id, it.partitions[0].index))
        {
            let values = self.queues.queues.get(&(group, id)).map(|it| &it.values);
            let value = values
                .filter(|it| it.since(since_us).is_empty())
                .and_then(|it| it.last());
            let commits = self
                .monitor
                .commits
                .get(&id)
                .filter(|_| !self.monitor.lossy.contains(&id));
            let offsets =
                commits.and_then(|it| it.offsets.get(&arrival.place.node)?.before(since_us));
            let Some((value, offsets)) = value
                .zip(offsets)
                .filter(|(it, offsets)| !it.is_reset && offsets.leads.is_some())
            else {
                continue;
            };
            let visible = if group == COMMITTED_QUEUE {
                offsets.stable
            } else {
                offsets.watermark
            };
            self.findings.count("queue-fetch-parked");
            require!(
                value.end >= visible
                    || value.open.len() as u64 >= locks
                    || !self.history.metadata.leads(id, arrival.node())
                    || self.findings.excuses(Excuse::PoolFull, was_short_of_memory),
                "queue-stuck",
                "a fetch of {group} stays parked, and {id:?} has had offset {} for it",
                value.end
            );
        }
        Ok(())
    }

    /// Returns a retriable error that a queue of a sound cluster must not cause.
    pub fn needless_queue_error(
        &mut self,
        arrival: &Arrival,
        response: &Response,
    ) -> Option<ErrorCode> {
        let (group, _) = sender_of(&arrival.request)?;
        let mut errors = outcomes_in(response);
        if let Response::ShareFetch(it) = response {
            for topic in &it.topics {
                errors.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| (partition_id(topic.topic_id, it.index), it.error)),
                );
            }
        }
        let needless = errors.into_iter().find(|(id, error)| {
            let period = self.queues.queues.get(&(group, *id));
            let is_unnoticed =
                period.is_some_and(|it| it.since_us > 0 && !it.is_adopted_before(arrival.since_us));
            ![ErrorCode::None, ErrorCode::InvalidRecordState].contains(error)
                && self.availability.all_have_served(arrival.since_us)
                && self.history.metadata.leads(*id, arrival.node())
                && !self.findings.excuses(Excuse::ResetUnnoticed, is_unnoticed)
        });
        needless.map(|it| it.1)
    }

    fn queue_partitions(&self) -> Vec<PartitionId> {
        let topics = self
            .plan
            .workload
            .queues
            .map_or(Vec::new(), |_| self.plan.queue_topics());
        let ids = self.monitor.partitions().map(|(id, _)| id);
        ids.filter(|it| topics.contains(&self.monitor.name_of(*it)))
            .collect()
    }

    /// Checks that both groups are done with every committed offset of their topics.
    pub fn queues_are_drained(&self) -> Verdict {
        for id in self.queue_partitions() {
            let mut end = self.monitor.commits.get(&id).map_or(0, |it| it.end);
            if self.monitor.lossy.contains(&id) {
                let leader = self.history.metadata.partitions[&id].leader;
                let replica = (leader.0 >= 0).then(|| self.replica(leader, id)).flatten();
                end = replica.map_or(i64::MAX, |it| it.high_watermark());
            }
            for group in QUEUE_GROUPS {
                let value = self
                    .queues
                    .queues
                    .get(&(group, id))
                    .and_then(|it| it.values.last());
                let start = value.map_or(0, Value::start);
                require!(
                    start >= end,
                    "queue-stuck",
                    "group {group} is not done with offset {start} of {id:?}, which ends at {end}"
                );
            }
        }
        Ok(())
    }

    /// Checks that a group has got every record that the log has kept through one unclean election, or has put at an
    /// offset of a lost one.
    pub fn check_queue_after_unclean_election(&mut self) -> Verdict {
        let (group, id) = (QUEUE_GROUPS[0], self.history.metadata.partition(UNCLEAN, 0));
        let elections = self
            .history
            .metadata
            .partitions
            .get(&id)
            .map_or(0, |it| it.unclean_elections);
        let Some(period) = self
            .queues
            .queues
            .get(&(group, id))
            .filter(|it| it.since_us == 0 && elections == 1)
        else {
            return Ok(());
        };
        self.findings.count("queue-after-unclean-election");
        let values = period.values.since(0);
        let skipped = self
            .plan
            .workload
            .queues
            .filter(|it| it.starts > 0)
            .and(values.first());
        let first = skipped.map_or(0, |(_, it)| it.start());
        // The old leader has never committed these, and has brought them back. No reader can tell where they begin.
        let was_replaced = |it: &BatchHeader| {
            let mut epochs = self.monitor.lossy_epochs.iter();
            epochs.any(|&(of, epoch, start)| {
                of == id && epoch > it.leader_epoch && start <= it.base_offset
            })
        };
        for header in self
            .history
            .unclean_log
            .iter()
            .filter(|it| !it.is_control() && it.base_offset >= first && !was_replaced(it))
        {
            require!(
                self.queues.delivered_in_epoch.contains(&(
                    group,
                    header.base_offset,
                    header.leader_epoch
                )),
                "queue-lost",
                "group {group} has never got offset {} of {id:?}, of leader epoch {}",
                header.base_offset,
                header.leader_epoch
            );
        }
        Ok(())
    }
}
