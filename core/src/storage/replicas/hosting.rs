//! Partitions are hosted here, and are not any more, as the committed metadata says.

use crate::contract::Note;
use crate::ids::{NodeId, PartitionId};
use crate::log::format::frame::{JournalRecord, METADATA_DIR, TOPICS};
use crate::log::Log;
use crate::metadata::{
    shard_of, Image, PartitionState, Record, RemoveTopicRecord, Topic, TopicConfig, METADATA,
};
use crate::partition::{CommitRule, Leadership};
use crate::storage::journal::Change;
use crate::storage::{Released, Storage};
use crate::turn::Turn;

/// A compacted log that was last seen by this metadata offset is fetched anew, as tombstones may have gone that it never had: this
/// broker was no replica for a while, or its folder is an older copy. So is a log that has had an unclean election, whose winner may
/// be back with the folder that it had before. Either is kept while nobody leads.
fn stale_to(turn: &Turn, image: &Image, topic: &Topic, state: &PartitionState) -> Option<i64> {
    let me = turn.config.node;
    let may_differ = topic.effective().compacts
        || (state.loss.is_some() && !planted!(turn, StaleLogKeptAfterDataLoss));
    let added = state
        .added_replicas()
        .contains(&me)
        .then_some(state.added_at);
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
    /// Committed metadata up to `offset` makes this image: partitions come and go with it.
    pub fn apply_metadata(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        first: bool,
        offset: i64,
        records: &[Record],
    ) {
        let touched: Vec<PartitionId> = match first {
            true => self.replicas.keys().collect(),
            false => self.touched(records),
        };
        for id in touched {
            if image.topic_of(id).is_none() {
                self.miss_topic(turn, id, first, offset);
            }
        }
        self.host_new(turn, image, first, records);
    }

    /// The metadata has gone back to this offset: partitions that were seen later get a manifest which says that no
    /// metadata can tell of their deletion, until some has their topic again.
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
        self.owes_opened = true;
    }

    fn touched(&self, records: &[Record]) -> Vec<PartitionId> {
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

    /// Host what the image gives this shard: the partitions that the records name, or all.
    fn host_new(&mut self, turn: &mut Turn, image: &Image, first: bool, records: &[Record]) {
        let named = records.iter().filter_map(|record| match record {
            Record::Partitions(it) => Some((it.topic, it.first..it.end())),
            Record::Topic(it) if !planted!(turn, ConfigChangeNotApplied) => {
                Some((it.id, 0..image.topics().get(&it.id)?.partitions()))
            }
            _ => None,
        });
        let ranges: Vec<_> = match first || records.iter().any(concerns_all) {
            true => image
                .topics()
                .iter()
                .map(|(id, topic)| (*id, 0..topic.partitions()))
                .collect(),
            false => named.collect(),
        };
        let ids = ranges
            .into_iter()
            .flat_map(|(topic, range)| range.map(move |index| PartitionId { topic, index }));
        for id in ids.filter(|id| shard_of(*id, turn.config.shards) == turn.config.shard.0) {
            self.follow_partition(turn, image, id);
        }
    }

    fn follow_partition(&mut self, turn: &mut Turn, image: &Image, id: PartitionId) {
        let (Some(topic), Some(state)) = (image.topic_of(id), image.partition(id)) else {
            return;
        };
        let me = turn.config.node;
        let stale_to = stale_to(turn, image, topic, state);
        if !turn.config.is_alone() && !self.make_way(turn, id, state, stale_to) {
            return;
        }
        let still_stale = stale_to.filter(|at| {
            self.replicas
                .log(&id)
                .is_some_and(|it| it.topic_seen_at() <= *at)
        });
        let (mut config, only) = (*topic.effective(), state.replicas == [me]);
        // A replica stays in the ISR after a loss of power, so it must have lost nothing.
        if !only {
            config.flush_messages = 1;
        }
        let dir = match planted!(turn, DirectoryNameWithoutTopicId) {
            true => format!("{TOPICS}/{}-{}", topic.name(), id.index),
            false if planted!(turn, DirectoryNameNotShortened) => {
                folder_of("", id).replace('/', &format!("/{}", topic.name()))
            }
            false => folder_of(topic.name(), id),
        };
        self.host(turn, id, dir, config);
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        self.owed.extend(
            replica
                .log_mut()
                .set_topic_seen_at(still_stale.or(Some(image.offset())))
                .then_some(id),
        );
        let mut epoch = state.leader_epoch;
        if planted!(turn, LeaderKeepsEpochAfterRestart) {
            epoch = replica.log().epochs().last().map_or(epoch, |last| last.0);
        }
        if state.leader != me || (self.stopping && !only) {
            return self.resign(id, epoch);
        }
        let others = state
            .isr
            .iter()
            .copied()
            .filter(|node| *node != me)
            .collect();
        self.lead(
            id,
            Leadership {
                epoch,
                rule: CommitRule::InSync,
                others,
                only,
                partition_epoch: state.partition_epoch,
                is_under_min_isr: state.isr.len() < topic.min_isr(state) || !state.elr.is_empty(),
            },
        );
    }

    /// A log goes that this broker is no replica of any more, or that an unclean election has made void: what is committed
    /// cannot be cut off. True if the partition is to be hosted here, and nothing is left in its folder of an earlier log.
    fn make_way(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        state: &PartitionState,
        stale_to: Option<i64>,
    ) -> bool {
        let me = turn.config.node;
        let is_wanted = state.replicas.contains(&me);
        let is_stale = |log: &Log| {
            state.leader != NodeId::NONE
                && stale_to.is_some_and(|offset| log.topic_seen_at() <= offset)
        };
        let loss_since = |log: &Log| state.loss.filter(|it| log.topic_seen_at() <= it.offset);
        let is_void = |log: &Log| loss_since(log).is_some_and(|it| it.leader != me);
        if let Some(log) = self.replicas.log(&id).filter(|it| {
            (!is_wanted && !planted!(turn, RemovedReplicaStays)) || is_void(it) || is_stale(it)
        }) {
            turn.out
                .notes
                .extend(loss_since(log).map(|_| Note::DataLoss {
                    dir: log.dir().into(),
                    end: log.end(),
                }));
            self.resign(id, state.leader_epoch);
            self.drop_replica(turn, id);
            self.cleaner.replaced.retain(|it| it.1 != id);
            self.failing.remove(&id);
            // The next start may find that it is a replica again, and must find the log whole or not at all.
            self.dropping.await_frame(id);
        }
        let waits = is_wanted
            && self.dropping.rows.contains_key(&id)
            && !planted!(turn, ReplicaReturnsBeforeRemoval);
        self.dropping.returning.extend(waits.then_some(id));
        is_wanted && !waits
    }

    /// Host those that have waited for that.
    pub(in crate::storage) fn host_returning(&mut self, turn: &mut Turn) {
        for id in self.dropping.take_returning() {
            self.follow_partition(turn, turn.image, id);
        }
    }

    /// The metadata log is hosted here. Snapshots keep it small.
    pub fn host_metadata(&mut self, turn: &Turn) {
        let mut config = TopicConfig {
            retention_ms: -1,
            ..TopicConfig::default()
        };
        // Only a leader begins a segment with each snapshot.
        if !turn.config.is_alone() {
            config.segment_bytes = turn.config.topic_bytes_max() as i64;
        }
        self.host(turn, METADATA, METADATA_DIR.into(), config);
    }

    /// The partition is hosted here, with these configs. If it is new it is offline, and its segments will be in `dir`.
    pub fn host(&mut self, turn: &Turn, id: PartitionId, dir: String, config: TopicConfig) {
        let known = self.replicas.get(&id).is_some();
        if !known {
            // Older metadata was put back, which has a topic that was deleted since.
            self.dropping.cancel(id);
            self.replicas
                .insert(Log::empty(id, turn.config.cluster_id, dir));
            self.to_create.insert(id);
        }
        if let Some(log) = self
            .replicas
            .log_mut(&id)
            .filter(|_| !known || !planted!(turn, RecoveredLogKeepsDefaultConfig))
        {
            log.configure(config, turn.config.knobs);
            // What was acknowledged under laxer rules does not wait for a sync by those.
            if log.counted_end() > log.durable_end() {
                self.flush_at = Some(turn.now.mono);
            }
        }
    }

    /// First frames of new partitions. Nothing waits for them, so they leave the reserve to what deletes.
    pub(in crate::storage) fn stage_creates(&mut self) {
        while let Some(id) = self.to_create.first().copied() {
            if !self.has_space_for(0, true) || self.has_enough_staged() {
                return;
            }
            self.stage_create(id);
        }
    }

    /// Stage this partition's first frame, if that is yet to be done.
    pub(in crate::storage) fn stage_create(&mut self, id: PartitionId) {
        if let Some(log) = self
            .to_create
            .take(&id)
            .and_then(|id| self.replicas.log(&id))
        {
            let (seen, dir) = (log.topic_seen_at(), log.dir().to_string());
            self.journal.stage(
                id,
                [log.frame(JournalRecord::Create { seen, dir })],
                Change::Created,
            );
        }
    }

    /// Committed metadata up to `offset` does not have the topic of a replica that is here. If it is
    /// told that the topic was removed, or is further than that which had it, the topic was deleted
    /// (design.md section 4). Metadata that is not further has gone back: it knows nothing of the topic.
    fn miss_topic(&mut self, turn: &mut Turn, id: PartitionId, first: bool, offset: i64) {
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        if !first
            || offset > replica.log().topic_seen_at()
            || planted!(turn, StartDeletesUnknownPartitions)
        {
            return self.drop_replica(turn, id);
        }
        replica.quarantine();
        let dir = replica.log().dir().to_string();
        turn.out.notes.push(Note::Quarantined { dir });
    }

    fn drop_replica(&mut self, turn: &Turn, id: PartitionId) {
        self.scrubber.forget(id);
        let Some(replica) = self.replicas.remove(&id) else {
            return;
        };
        self.jobs -= usize::from(
            replica.log().job().is_some() && !planted!(turn, DeletedPartitionKeepsJobSlot),
        );
        self.to_create.remove(&id);
        self.unreplicated.touch(id);
        self.stage_drop(turn, replica.log(), false);
        self.released.push_back(Released::Gone(id));
    }
}

/// It changes the leader epochs, or the configs, of all partitions.
fn concerns_all(record: &Record) -> bool {
    match record {
        Record::Configs(it) => it.resource_type == crate::api::RESOURCE_BROKER,
        other => matches!(other, Record::RegisterBroker(_)),
    }
}

/// Most characters of a topic's name in a folder's, which every manifest bears.
const NAME_MAX: usize = 80;

/// The folder of a new replica: the topic's name as far as it fits, the index, and the topic's id. File
/// systems take names of 255 bytes, and a topic's may have 249. The id alone tells folders apart: names
/// may be alike as far as they fit, and one name may come again for another topic.
fn folder_of(name: &str, id: PartitionId) -> String {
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
        let (one, other) = (long.clone(), format!("{}x", &long[..248]));
        let folders = [
            folder_of(&one, id(1, 9_999)),
            folder_of(&other, id(2, 9_999)),
            folder_of(&one, id(3, 9_999)),
            folder_of(&one, id(1, 999)),
            folder_of(&one, id(1, u32::MAX)),
        ];
        for (at, folder) in folders.iter().enumerate() {
            let name = folder.strip_prefix("topics/").expect("below it");
            assert!(name.len() <= 255, "{name} has {} bytes", name.len());
            assert!(!folders[..at].contains(folder), "{folder} twice");
        }
        let short = folder_of("a.b_c", id(0xab, 3));
        assert_eq!(short, "topics/a.b_c-3.abababababababababababababababab");
        // An id that begins alike is another id: the whole of it is in the name.
        let mut last = [7; 16];
        last[15] = 8;
        let (id, index) = (Uuid(last), 0);
        let twin = folder_of("a", PartitionId { topic: id, index });
        assert_ne!(
            twin,
            folder_of(
                "a",
                PartitionId {
                    topic: Uuid([7; 16]),
                    index
                }
            )
        );
    }
}
