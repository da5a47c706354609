//! The shards that host the partitions of a fetch.

use crate::ids::{PartitionId, Uuid};
use crate::metadata::shard_of;
use crate::turn::Turn;

/// A shard that a fetch reads from.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchShard {
    pub shard: u16,
    /// The number of the fetch's partitions that it hosts.
    pub partitions: usize,
    /// The size of the largest batch that they may hold. A shard returns one batch whatever the limit.
    pub largest_batch: u64,
    /// The bytes that it had in the last round.
    pub available: u64,
}

/// The shards of a fetch or a fetch session, in ascending order.
#[derive(Clone, Debug, Default)]
pub struct FetchShards(Vec<FetchShard>);

impl FetchShards {
    pub fn all(&self) -> &[FetchShard] {
        &self.0
    }

    fn of(&mut self, turn: &Turn, id: PartitionId) -> &mut FetchShard {
        let shard = shard_of(id, turn.config.shards);
        let at = self.0.partition_point(|it| it.shard < shard);
        if self.0.get(at).is_none_or(|it| it.shard != shard) {
            let new = FetchShard {
                shard,
                ..FetchShard::default()
            };
            self.0.insert(at, new);
        }
        &mut self.0[at]
    }

    pub fn add(&mut self, turn: &Turn, ids: impl IntoIterator<Item = PartitionId>) {
        let mut last_topic = Uuid::ZERO;
        let mut largest_batch = 0;
        for id in ids {
            if std::mem::replace(&mut last_topic, id.topic) != id.topic {
                let topic = turn.image.topics().get(&id.topic);
                let bytes = topic.map_or(0, |it| it.effective().max_message_bytes.unsigned_abs());
                largest_batch = bytes.min(turn.config.batch_bytes_max());
            }
            let source = self.of(turn, id);
            source.partitions += 1;
            source.largest_batch = source.largest_batch.max(largest_batch);
        }
    }

    pub fn remove(&mut self, turn: &Turn, ids: &[PartitionId]) {
        for id in ids {
            self.of(turn, *id).partitions -= 1;
        }
        self.0.retain(|it| it.partitions > 0);
    }

    /// Records the bytes that the partitions had in the round that has ended.
    pub fn set_available(&mut self, turn: &Turn, each: impl Iterator<Item = (PartitionId, u64)>) {
        self.0.iter_mut().for_each(|it| it.available = 0);
        for (id, bytes) in each {
            self.of(turn, id).available += bytes;
        }
    }
}
