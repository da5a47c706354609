//! Replays the committed records of share groups, and judges each change of a queue.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::image::Image;

use super::groups::Summary;
use super::periods::{EPOCH, MEMBER, Period, QueueId, Value, is_share_key};
use crate::cluster::history::records_in;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::plan::Cue;
use crate::cluster::scenario::workload::{QUEUE_GROUPS, QueuesPlan};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

/// A new value for one key of a share group.
enum Change {
    Member(String, bool),
    Epoch(Option<i32>),
    Queue(PartitionId, Option<Value>),
}

fn string(bytes: &mut Bytes) -> String {
    let length = bytes.get_i16() as usize;
    String::from_utf8_lossy(&bytes.split_to(length)).into()
}

/// Returns the group of a record and its change, if it is a share group's.
fn decode(mut key: Bytes, value: Option<Bytes>) -> Option<(String, Change)> {
    let kind = is_share_key(&key).then(|| key.get_i16())?;
    let group = string(&mut key);
    let change = match kind {
        MEMBER => Change::Member(string(&mut key), value.is_some()),
        EPOCH => Change::Epoch(value.map(|it| it.slice(size_of::<i16>()..).get_i32())),
        _ => {
            let (topic, index) = (Uuid(key.get_u128().to_be_bytes()), key.get_u32());
            Change::Queue(PartitionId { topic, index }, value.map(Value::decode))
        }
    };
    Some((group, change))
}

impl World {
    /// Takes what a shard's turn has left for the judge of queues.
    pub fn look_at_queues(&mut self, place: ShardAddress) {
        let shard = &mut self.nodes[place.node].shards[place.shard];
        self.queues.discarded.extend(shard.take_discarded());
    }

    /// Replays the batches that this partition of `__consumer_offsets` has committed since the last call.
    pub fn replay_queues(&mut self, home: PartitionId) -> Verdict {
        if self.plan.workload.queues.is_none() && self.plan.security == 0 {
            return Ok(());
        }
        let commits = &self.monitor.commits[&home];
        let from = self.queues.ends.insert(home, commits.end).unwrap_or(0);
        let batches = commits
            .overlapping(from..commits.end)
            .filter(|it| !it.0.is_control());
        for (base, records) in Vec::from_iter(
            batches.map(|(header, body)| (header.base_offset, records_in(header, body))),
        ) {
            let changes = Vec::from_iter(
                records?
                    .into_iter()
                    .filter_map(|it| decode(it.key?, it.value)),
            );
            for of_group in changes.chunk_by(|one, next| one.0 == next.0) {
                self.replay_group(base, of_group)?;
            }
        }
        Ok(())
    }

    /// Applies the changes of one group in the batch at this offset.
    fn replay_group(&mut self, base: i64, changes: &[(String, Change)]) -> Verdict {
        let name = &changes[0].0;
        let versions = self.queues.groups.entry(name.clone()).or_default();
        let mut group = versions.last().cloned().unwrap_or_default();
        let judged = QUEUE_GROUPS
            .into_iter()
            .find(|it| it == name)
            .zip(self.plan.workload.queues);
        let has_epoch = changes.iter().any(|it| matches!(it.1, Change::Epoch(_)));
        for (_, change) in changes {
            match change {
                Change::Member(id, is_there) => {
                    let members = Arc::make_mut(&mut group.members);
                    members.retain(|it| it != id);
                    members.extend(is_there.then(|| id.clone()));
                    members.sort();
                    if let Some((name, _)) = judged {
                        self.queues.joined_us.entry(name).or_insert(self.now_us);
                    }
                }
                Change::Epoch(epoch) => group.epoch = *epoch,
                Change::Queue(id, value) => {
                    if let Some((name, plan)) = judged {
                        if group.queues.keys().all(|it| it.topic != id.topic) {
                            let count = self
                                .monitor
                                .newest()
                                .topic_of(*id)
                                .map_or(u32::MAX, |it| it.partitions());
                            self.queues
                                .partitions_at_start
                                .insert((name, id.topic), count);
                        }
                        self.observe_queue(name, *id, || value.as_ref().map(Value::words));
                        self.store_queue((name, *id), value.clone(), has_epoch, &plan)?;
                    }
                    match value {
                        Some(it) => group.queues.insert(*id, Summary::of(it)),
                        None => group.queues.remove(id),
                    };
                }
            }
        }
        self.queues
            .groups
            .entry(name.clone())
            .or_default()
            .push(base, group);
        Ok(())
    }

    /// The metadata offset that every running shard has reached. A broker that starts later serves only beyond it.
    fn lowest_applied(&self) -> i64 {
        let shards = self.nodes.iter().flat_map(|it| &it.shards);
        let offsets = shards.map(|it| it.image().map_or(-1, Image::offset));
        offsets.min().unwrap_or(-1)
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
        value.applied = self.lowest_applied();
        if value.is_reset {
            self.findings.count("queue-reset");
            self.queues.queues.insert(queue, new_period);
        } else {
            self.findings.count("queue-saved");
            self.monitor.cues.push(Cue::StoresQueue);
            self.queues
                .queues
                .entry(queue)
                .or_default()
                .adopted_us
                .get_or_insert(self.now_us);
            if !self.monitor.lossy.contains(&id) {
                let verdict = self.check_save(queue, &value, plan);
                verdict.inspect_err(|_| {
                    self.history.contradicted.0 = Some(Fact::Queue(group.into(), id))
                })?;
            }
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
        let last = period.values.last().cloned();
        // The leader has made these changes after it has learnt of the value before the last.
        let applied = period
            .values
            .since(0)
            .iter()
            .nth_back(1)
            .map_or(-1, |it| it.1.applied);
        let old = last.clone().unwrap_or_default();
        if new.leader_epoch != old.leader_epoch {
            self.findings
                .count_if("queue-taken-over", !old.open.is_empty());
            for (offset, count) in &old.open {
                let attempts = &mut period.offsets.entry(*offset).or_default().attempts;
                *attempts = *count.max(attempts);
            }
        }
        let is_reopened = |it: &i64| {
            old.is_done(*it) || (old.dead_letters.contains(it) && !new.dead_letters.contains(it))
        };
        let reopened = new.open.keys().copied().chain([new.end]).find(is_reopened);
        if let Some(offset) = reopened.or((new.end < old.end).then_some(new.end)) {
            return Err((
                "queue-again",
                format!("{group} forgets offset {offset} of {id:?}, which it had passed"),
            ));
        }
        for (offset, count) in &new.open {
            let attempts = period.offsets.get(offset).map_or(0, |it| it.attempts);
            require!(
                *count <= attempts + 1,
                "queue-count",
                "{group} raises the count of offset {offset} of {id:?} to {count}, after {attempts} attempts"
            );
        }
        let (open, locks) = (
            new.open.len() as u64,
            *self
                .queues
                .configs
                .range(group, applied, |it| it.locks)
                .end(),
        );
        require!(
            open <= locks || new.open.keys().all(|it| *it < old.end),
            "queue-content",
            "{group} has {open} open offsets in {id:?}"
        );
        self.findings.count_if("queue-at-lock-limit", open == locks);
        self.check_causes(queue, last.as_ref(), new, plan)
    }
}
