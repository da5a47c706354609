//! Checks each [`Promise`] that a response has made against the brokers' state at that moment.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::metadata::Image;

use super::configs::setting;
use super::monitor::Monitor;
use super::transactions::Judge;
use crate::cluster::history::{Promise, TopicChange};
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::workload::{FIRST_TAG, TAG};

/// The topic changes that admin clients have sent, and their acknowledgements.
#[derive(Clone, Debug, Default)]
pub struct Promises {
    /// The tags of the changes that may still take effect, each at most once.
    open_tags: BTreeSet<u64>,
    /// The tag of the last change of each topic.
    tags: BTreeMap<Uuid, u64>,
    /// The topics whose deletion was requested, each with whether it was acknowledged.
    deleted: BTreeMap<Uuid, bool>,
    partitions: BTreeMap<&'static str, u32>,
    /// The end offset of each log before the last idle period that was long enough to expire producers.
    pub ends_before_expiry: BTreeMap<PartitionId, i64>,
}

impl Promises {
    /// Returns the offset below which this log's producers may have expired.
    pub fn expired_below(&self, id: PartitionId) -> i64 {
        self.ends_before_expiry.get(&id).copied().unwrap_or(0)
    }

    pub fn check(
        &mut self,
        promise: Promise,
        monitor: &mut Monitor,
        transactions: &mut Judge,
    ) -> Verdict {
        match promise {
            Promise::Stable(id, offset) => transactions.check_stable(id, offset),
            Promise::Aborted {
                id,
                log_start,
                offsets,
                listed,
            } => {
                let fold = transactions
                    .fold(id)
                    .filter(|it| offsets.end <= it.stable_at(it.end));
                fold.map_or(Ok(()), |it| {
                    it.check_aborted(id, log_start, offsets, listed)
                })
            }
            Promise::Fenced(producer, epoch) => {
                transactions.fence(producer, epoch);
                Ok(())
            }
            Promise::Trimmed(id, start) => monitor.trimmed(id, start),
            Promise::Committed(id, end) => monitor.acknowledged(id, end),
            Promise::Deleted {
                id,
                producer,
                sequence,
                below,
            } => {
                let batches = monitor.commits[&id].batches.range(..below);
                let mut deleted = batches.map(|(_, (header, _))| header);
                require!(
                    deleted.any(|it| (it.producer_id, it.base_sequence) == (producer, sequence)),
                    "overtaken",
                    "{id:?} refuses {sequence}, the oldest batch of producer {producer}"
                );
                Ok(())
            }
            Promise::Topic(change) => {
                self.apply(change, monitor.newest());
                self.check_topic_changes(monitor.newest())
            }
            Promise::Reassigned(id, target) => is_reassigned(id, target, monitor.newest()),
            Promise::Level(level) => {
                require!(
                    monitor.newest().level() == level,
                    "feature-level",
                    "level {level} was acknowledged, and is not in effect"
                );
                Ok(())
            }
            Promise::Voter(node, was) => {
                let is = monitor.voters.newest() & 1 << node.0 != 0;
                require!(is == was, "change-lost", "{node:?} is a voter: {is}");
                Ok(())
            }
        }
    }

    fn apply(&mut self, change: TopicChange, image: &Image) {
        match change {
            TopicChange::Sent(tag) => drop(self.open_tags.insert(tag)),
            TopicChange::Refused(tag) => drop(self.open_tags.remove(&tag)),
            TopicChange::Created(id, tag) => {
                self.open_tags.remove(&tag);
                self.tags.insert(id, tag);
            }
            TopicChange::Altered(name, tag) => {
                self.open_tags.remove(&tag);
                self.tags.extend(image.named(name).map(|(id, _)| (id, tag)));
            }
            TopicChange::Grown(name, total) => drop(self.partitions.insert(name, total)),
            TopicChange::Deleting(id) => drop(self.deleted.entry(id).or_default()),
            TopicChange::Deleted(id) => drop(self.deleted.insert(id, true)),
        }
    }

    /// Checks that the metadata has every acknowledged topic change, and otherwise only changes that are in doubt.
    fn check_topic_changes(&mut self, image: &Image) -> Verdict {
        for (id, topic) in image.topics() {
            let Some(tag) = setting(topic, TAG).and_then(|it| it.checked_sub(FIRST_TAG)) else {
                continue;
            };
            let name = topic.name();
            let before = self.tags.insert(*id, tag);
            let is_known = before == Some(tag) || self.open_tags.remove(&tag);
            require!(
                is_known,
                "topic-change",
                "{name} is as call {tag} left it, after call {}",
                before.words()
            );
            require!(
                self.deleted.get(id) != Some(&true),
                "topic-change",
                "{name} was deleted"
            );
            let least = self.partitions.get(name).copied().unwrap_or(1);
            require!(
                topic.partitions() >= least,
                "topic-change",
                "{name} had {least} partitions"
            );
        }
        for id in self.tags.keys().filter(|it| !self.deleted.contains_key(it)) {
            require!(
                image.topics().contains_key(id),
                "topic-change",
                "{id:?} is gone"
            );
        }
        Ok(())
    }
}

/// Checks that an acknowledged reassignment is in the metadata. A `target` of `None` is a cancellation.
fn is_reassigned(id: PartitionId, target: Option<Vec<NodeId>>, image: &Image) -> Verdict {
    let Some(state) = image.partition(id) else {
        return Ok(());
    };
    let is_so = target
        .as_ref()
        .map_or(state.target.is_empty(), |it| it == state.final_replicas());
    require!(
        is_so,
        "not-reassigned",
        "{id:?} has {}, and its target was {}",
        state.words(),
        target.words()
    );
    Ok(())
}
