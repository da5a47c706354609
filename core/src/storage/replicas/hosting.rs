//! Creates, configures and drops the replicas of a shard as the committed metadata changes, and sets their roles.

use super::Released;
use super::planted::{dir_without_topic_id, last_epoch_or, with_whole_name};
use crate::contract::ShardEvent;
use crate::format::frame::{JournalRecord, METADATA_DIR, TOPICS};
use crate::ids::{NodeId, PartitionId};
use crate::image::stopping::STOPPING;
use crate::image::{Image, PartitionState, Record, RemoveTopicRecord, Topic, TopicConfig};
use crate::log::Log;
use crate::metadata::{METADATA, shard_of};
use crate::partition::{CommitRule, Leadership};
use crate::storage::Storage;
use crate::storage::journal::Change;
use crate::storage::tiering::contradicts_archive;
use crate::turn::Turn;

/// A local log that last saw its topic at or before the returned metadata offset must be fetched again.
///
/// This applies if the broker was no replica for a while, or its data directory is an older copy. A compacted log may
/// then have missed tombstones that the leader has since removed. After an unclean election, the winner may come back
/// with the directory that it had before. A log that `is_ahead` of the image may have other records in the same epochs.
fn stale_up_to(
    turn: &Turn,
    image: &Image,
    topic: &Topic,
    state: &PartitionState,
    is_ahead: bool,
) -> Option<i64> {
    let me = turn.config.node;
    let may_differ = is_ahead
        || topic.effective().compacts
        || (state.loss.is_some() && !planted!(turn, StaleLogKeptAfterDataLoss));
    let added_at = if is_ahead { i64::MAX } else { state.added_at };
    let added = state.added_replicas().contains(&me).then_some(added_at);
    let replaced = image
        .members()
        .get(&me)
        .map(|it| it.replaced_at)
        .filter(|at| *at > 0);
    added
        .max(replaced)
        .filter(|_| may_differ && !state.isr.contains(&me) && !state.elr.contains(&me))
}

impl Storage {
    /// Applies the committed `records` that lead to `image` at `offset`. The `first` image after a start is compared
    /// with all hosted replicas.
    pub fn apply_metadata(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        first: bool,
        offset: i64,
        records: &[Record],
    ) {
        let touched: Vec<PartitionId> = if first {
            self.replicas.keys().collect()
        } else {
            self.of_removed_topics(records)
        };
        for id in touched {
            if image.topic_of(id).is_none() {
                self.topic_missing(turn, id, first, offset);
            }
        }
        self.apply_partitions(turn, image, first, records);
    }

    /// Handles a metadata log that ends at `offset`, earlier than some replicas have seen. Each of these gets a
    /// manifest that protects it from deletion until an image contains its topic again.
    pub fn metadata_rolled_back(&mut self, offset: i64) {
        let ahead = self
            .replicas
            .logs()
            .filter(|log| log.topic_seen_at() > offset);
        for id in Vec::from_iter(ahead.map(Log::id)) {
            if self
                .replicas
                .log_mut(&id)
                .is_some_and(|it| it.set_topic_seen_at(None))
            {
                self.stage_manifest(id);
            }
        }
        self.lifecycle.owe_report();
    }

    fn of_removed_topics(&self, records: &[Record]) -> Vec<PartitionId> {
        let removed = records.iter().filter_map(|record| match record {
            Record::RemoveTopic(RemoveTopicRecord { id }) => Some(*id),
            _ => None,
        });
        let hosted = |topic| {
            let from = PartitionId { topic, index: 0 };
            let to = PartitionId {
                topic,
                index: u32::MAX,
            };
            self.replicas.between(from, to)
        };
        removed.flat_map(hosted).collect()
    }

    /// Applies the state of the partitions that the records name, or of all partitions, if they belong to this shard.
    fn apply_partitions(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        first: bool,
        records: &[Record],
    ) {
        let named = records.iter().filter_map(|record| match record {
            Record::Partitions(it) => Some((it.topic, it.first..it.end())),
            Record::Topic(it) if !planted!(turn, ConfigChangeNotApplied) => {
                Some((it.id, 0..image.topics().get(&it.id)?.partitions()))
            }
            Record::Configs(it) => image
                .archives()
                .partition_of(it)
                .map(|id| (id.topic, id.index..id.index + 1)),
            _ => None,
        });
        let ranges: Vec<_> = if first || records.iter().any(concerns_all) {
            image
                .topics()
                .iter()
                .map(|(id, topic)| (*id, 0..topic.partitions()))
                .collect()
        } else {
            named.collect()
        };
        let ids = ranges
            .into_iter()
            .flat_map(|(topic, range)| range.map(move |index| PartitionId { topic, index }));
        for id in ids.filter(|id| shard_of(*id, turn.config.shards) == turn.config.shard.0) {
            self.apply_partition(turn, image, id);
        }
    }

    pub(in crate::storage) fn apply_partition(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        id: PartitionId,
    ) {
        let (Some(topic), Some(state)) = (image.topic_of(id), image.partition(id)) else {
            return;
        };
        let me = turn.config.node;
        let log = self.replicas.log(&id);
        let is_ahead = log.is_some_and(|it| it.topic_seen_at() > image.offset());
        // Metadata that was rolled back may only lack the reassignment to this broker.
        if is_ahead && !state.replicas.contains(&me) {
            return self.quarantine(turn, id);
        }
        let stale_up_to = stale_up_to(turn, image, topic, state, is_ahead);
        if !self.drop_if_obsolete(turn, image, id, state, stale_up_to) {
            return;
        }
        let still_stale = stale_up_to.filter(|at| {
            self.replicas
                .log(&id)
                .is_some_and(|it| it.topic_seen_at() <= *at)
        });
        let config = *topic.effective();
        let only = state.replicas == [me];
        let dir = directory_of(turn, topic.name(), id);
        self.host(turn, id, dir, config);
        self.apply_tiering(image, id);
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        if log.set_topic_seen_at(still_stale.or(Some(image.offset()))) {
            self.checkpoints.owe_manifest(id);
        }
        let epoch = state.leader_epoch;
        let epoch =
            planted!(turn, LeaderKeepsEpochAfterRestart => last_epoch_or(log, epoch), else epoch);
        if state.leader != me
            || (self.lifecycle.is_stopping() && !only)
            || !self.has_reached_archive_end(image, id)
        {
            return self.resign(id, epoch);
        }
        let others = state
            .isr
            .iter()
            .copied()
            .filter(|node| *node != me)
            .collect();
        self.lead_after(
            id,
            Leadership {
                epoch,
                rule: CommitRule::InSync,
                others,
                only,
                partition_epoch: state.partition_epoch,
                is_under_min_isr: state.isr.len() < topic.min_isr(state) || !state.elr.is_empty(),
            },
            // Even a sole replica may have been a follower, before a reassignment and a restart.
            !image.is_only_node(turn.config),
        );
    }

    /// Drops the local log if this broker is no longer a replica, or if the log is stale or void after an unclean
    /// election. Truncation is no option, because it never removes committed records. A stale log is kept while the
    /// partition has no leader.
    ///
    /// Returns true if the partition is to be hosted now, which needs the directory of any earlier log to be gone.
    fn drop_if_obsolete(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        id: PartitionId,
        state: &PartitionState,
        stale_up_to: Option<i64>,
    ) -> bool {
        let me = turn.config.node;
        let is_wanted = state.replicas.contains(&me);
        let is_stale = |log: &Log| {
            state.leader != NodeId::NONE
                && stale_up_to.is_some_and(|offset| log.topic_seen_at() <= offset)
        };
        let loss_since = |log: &Log| state.loss.filter(|it| log.topic_seen_at() <= it.offset);
        let is_void = |log: &Log| {
            loss_since(log).is_some_and(|it| it.leader != me)
                || contradicts_archive(turn, image, log, state)
        };
        if let Some(log) = self.replicas.log(&id).filter(|it| {
            (!is_wanted && !planted!(turn, RemovedReplicaStays)) || is_void(it) || is_stale(it)
        }) {
            turn.out
                .notes
                .extend(loss_since(log).map(|_| ShardEvent::DataLoss {
                    dir: log.dir().into(),
                    end: log.end(),
                }));
            self.resign(id, state.leader_epoch);
            self.drop_replica(turn, id);
            self.cleaner.forget_replaced(id);
            self.write_behind.forget_failure(id);
            // The next start may find that this broker is a replica again, and must find the log whole or not at all.
            self.cleanup.removals_mut().await_frame(id);
        }
        let waits = is_wanted
            && self.cleanup.removals().contains(id)
            && !planted!(turn, ReplicaReturnsBeforeRemoval);
        if waits {
            self.cleanup.removals_mut().host_again_later(id);
        }
        is_wanted && !waits
    }

    /// Hosts the replicas that were waiting for the removal of their earlier directory.
    pub(in crate::storage) fn host_returning(&mut self, turn: &mut Turn) {
        for id in self.cleanup.removals_mut().take_returning() {
            self.apply_partition(turn, turn.image, id);
        }
    }

    /// Hosts the metadata log. It has no retention, because snapshots keep it small.
    pub fn host_metadata(&mut self, turn: &Turn) {
        let config = TopicConfig {
            retention_ms: -1,
            // Only a leader begins a segment with each snapshot.
            segment_bytes: turn.config.topic_bytes_max() as i64,
            ..TopicConfig::default()
        };
        self.host(turn, METADATA, METADATA_DIR.into(), config);
    }

    /// Hosts a partition with this config. A new replica starts offline and keeps its segments in `dir`.
    pub fn host(&mut self, turn: &Turn, id: PartitionId, dir: String, config: TopicConfig) {
        let known = self.replicas.get(&id).is_some();
        if !known {
            // Older metadata may have been restored, which still has a topic that was deleted since.
            self.cleanup.removals_mut().cancel(id);
            self.replicas
                .insert(Log::empty(id, turn.config.cluster_id, dir));
            self.replicas.to_create.insert(id);
        }
        if let Some(log) = self
            .replicas
            .log_mut(&id)
            .filter(|_| !known || !planted!(turn, RecoveredLogKeepsDefaultConfig))
        {
            log.configure(config, turn.config.knobs);
        }
    }

    /// Stages the `Create` frames of new replicas. No request waits for them, so they stay out of the journal's
    /// reserve.
    pub(in crate::storage) fn stage_creates(&mut self) {
        while let Some(id) = self.replicas.to_create.first().copied() {
            if !self.has_space_for(0, true) || self.has_enough_staged() {
                return;
            }
            self.stage_create(id);
        }
    }

    /// Stages this partition's `Create` frame, unless that has been done.
    pub(in crate::storage) fn stage_create(&mut self, id: PartitionId) {
        if let Some(log) = self
            .replicas
            .to_create
            .take(&id)
            .and_then(|id| self.replicas.log(&id))
        {
            let seen = log.topic_seen_at();
            let dir = log.dir().to_string();
            self.journal.stage(
                id,
                [log.frame(JournalRecord::Create { seen, dir })],
                Change::Created,
            );
        }
    }

    /// The image at `offset` lacks the topic of a hosted replica. Deletion needs proof: a record that removes the
    /// topic, or an image later than the one in which the replica saw its topic. Otherwise the metadata was rolled
    /// back, and the replica is quarantined.
    fn topic_missing(&mut self, turn: &mut Turn, id: PartitionId, first: bool, offset: i64) {
        let Some(log) = self.replicas.log(&id) else {
            return;
        };
        if !first || offset > log.topic_seen_at() || planted!(turn, StartDeletesUnknownPartitions) {
            return self.drop_replica(turn, id);
        }
        self.quarantine(turn, id);
    }

    fn quarantine(&mut self, turn: &mut Turn, id: PartitionId) {
        if let Some(replica) = self.replicas.get_mut(&id).filter(|it| !it.is_quarantined()) {
            replica.quarantine();
            let dir = replica.log().dir().to_string();
            turn.note(ShardEvent::Quarantined { dir });
        }
    }

    fn drop_replica(&mut self, turn: &Turn, id: PartitionId) {
        self.scrubber.forget(id);
        let Some(replica) = self.replicas.remove(&id) else {
            return;
        };
        if !planted!(turn, DeletedPartitionKeepsJobSlot) {
            self.write_behind.abandon_job(replica.log());
        }
        self.replicas.to_create.remove(&id);
        self.tiered.news.extend(replica.tiering().map(|_| id));
        self.backlog.touch(id);
        self.stage_drop(turn, replica.log(), Some(replica.log().dir()));
        self.replicas.release(Released::Gone(id));
    }
}

fn directory_of(turn: &Turn, name: &str, id: PartitionId) -> String {
    let dir = log_dir_of(name, id);
    let dir =
        planted!(turn, DirectoryNameWithoutTopicId => dir_without_topic_id(name, id), else dir);
    planted!(turn, DirectoryNameNotShortened => with_whole_name(&log_dir_of("", id), name), else dir)
}

/// Whether the record changes the leader epoch or the config of every partition.
fn concerns_all(record: &Record) -> bool {
    match record {
        _ if record.is_adoption() => true,
        Record::Configs(it) => {
            it.resource_type == crate::api::RESOURCE_BROKER && it.name != STOPPING
        }
        other => matches!(other, Record::RegisterBroker(_)),
    }
}

/// The most characters of a topic name in a directory name. Every manifest repeats that name.
const NAME_MAX: usize = 80;

/// The directory of a new replica: the shortened topic name, the partition index and the topic id. File systems allow
/// 255 bytes, and a topic name may have 249. The id makes the name unique, because shortened names may collide and a
/// deleted topic's name may be reused.
fn log_dir_of(name: &str, id: PartitionId) -> String {
    let name: String = name.chars().take(NAME_MAX).collect();
    let topic: String = id
        .topic
        .0
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("{TOPICS}/{name}-{}.{topic}", id.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn a_folder_fits_and_is_its_own() {
        let id = |topic: u8, index| PartitionId {
            topic: Uuid([topic; 16]),
            index,
        };
        let long = "n".repeat(249);
        let one = long.clone();
        let other = format!("{}x", &long[..248]);
        let folders = [
            log_dir_of(&one, id(1, 9_999)),
            log_dir_of(&other, id(2, 9_999)),
            log_dir_of(&one, id(3, 9_999)),
            log_dir_of(&one, id(1, 999)),
            log_dir_of(&one, id(1, u32::MAX)),
        ];
        for (at, folder) in folders.iter().enumerate() {
            let name = folder.strip_prefix("topics/").expect("below it");
            assert!(name.len() <= 255, "{name} has {} bytes", name.len());
            assert!(!folders[..at].contains(folder), "{folder} twice");
        }
        let short = log_dir_of("a.b_c", id(0xab, 3));
        assert_eq!(short, "topics/a.b_c-3.abababababababababababababababab");
        // The directory name holds the whole topic id, so ids with the same prefix do not collide.
        let mut last = [7; 16];
        last[15] = 8;
        let id = Uuid(last);
        let index = 0;
        let twin = log_dir_of("a", PartitionId { topic: id, index });
        assert_ne!(
            twin,
            log_dir_of(
                "a",
                PartitionId {
                    topic: Uuid([7; 16]),
                    index
                }
            )
        );
    }
}
