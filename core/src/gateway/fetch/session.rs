//! The partitions of one fetch session, on the shard of its connection.
//!
//! A fetch requests only the partitions that are *due*: those that the client has named, has not read to the end, or
//! got an error or a redirect for. The hosting shards remember the others, and add those that have changed
//! (`requests/fetch/sessions.rs`). All are due once after a change of the metadata.
//!
//! Both sides know a partition by its *rank*, which is its position in the fetch order. A partition that has returned
//! records takes a new rank at the end, so that none starves.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::shards::FetchShards;
use super::state::{Changed, wanted_bytes};
use crate::api::*;
use crate::contract::{PartitionRequest, SessionRequest, ShardMessage};
use crate::error_code::ErrorCode;
use crate::gateway::fanout::partial::{PartialResponse, Parts};
use crate::ids::{ConnId, PartitionId, ShardId, Uuid};
use crate::metadata::shard_of;
use crate::principal::Identity;
use crate::turn::Turn;

/// A topic weighs as much as this many partitions, plus one for each `NAME_BYTES_PER_WEIGHT` of its name.
const TOPIC_WEIGHT: usize = 8;
const NAME_BYTES_PER_WEIGHT: usize = 100;
/// The ranks are numbered anew once so many have been used.
const RANKS_MAX: u32 = 1 << 30;

/// A partition of a session.
#[derive(Clone, Debug)]
struct Cached {
    topic: Arc<TopicRef>,
    fetch: PartitionFetch,
    /// The topic id, high watermark and log start that the client last received.
    reported: Option<(Uuid, i64, i64)>,
    /// `Some` while a shard remembers the partition for this fetch session.
    hosted: Option<PartitionId>,
}

/// The inputs that decide whether a partition is permitted, and which replica serves it.
#[derive(Clone, Debug, Default, PartialEq)]
struct Routing {
    metadata: i64,
    has_lease: bool,
    isolation: i8,
    replica_ids: [i32; 2],
    rack: String,
}

#[derive(Clone, Debug)]
pub struct FetchSession {
    conn: ConnId,
    by_id: bool,
    partitions: BTreeMap<u32, Cached>,
    /// The rank of each partition. Topics are keyed by id or by name, as the client names them.
    ranks: BTreeMap<Arc<TopicRef>, BTreeMap<i32, u32>>,
    next_rank: u32,
    /// The ranks that the next fetch requests.
    due: Vec<u32>,
    /// The inputs with which the hosted partitions were authorized and routed.
    routing: Routing,
    identity: Identity,
    shards: FetchShards,
    /// The sum of the partitions' limits.
    wanted: u64,
    name_bytes: usize,
}

impl FetchSession {
    pub fn new(conn: ConnId, by_id: bool) -> FetchSession {
        FetchSession {
            conn,
            by_id,
            partitions: BTreeMap::new(),
            ranks: BTreeMap::new(),
            next_rank: 0,
            due: Vec::new(),
            routing: Routing::default(),
            identity: Identity::default(),
            shards: FetchShards::default(),
            wanted: 0,
            name_bytes: 0,
        }
    }

    pub fn is_by_id(&self) -> bool {
        self.by_id
    }

    pub fn shards(&self) -> &FetchShards {
        &self.shards
    }

    pub fn wanted(&self) -> u64 {
        self.wanted
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// The session's size, in the unit of `max.fetch.session.partitions`.
    pub fn weight(&self) -> u64 {
        let topics = self.ranks.len() * TOPIC_WEIGHT + self.name_bytes / NAME_BYTES_PER_WEIGHT;
        (topics + self.partitions.len()) as u64
    }

    fn key(&self, topic: &TopicRef) -> TopicRef {
        let mut key = TopicRef::default();
        if self.by_id {
            key.id = topic.id;
        } else {
            key.name.clone_from(&topic.name);
        }
        key
    }

    /// Adds the partitions that a request names, or updates their positions.
    pub fn update(&mut self, topics: &[TopicFetch]) {
        for named in topics.iter().filter(|it| !it.partitions.is_empty()) {
            let entry = self.ranks.entry(Arc::new(self.key(&named.topic)));
            let topic = entry.key().clone();
            let ranks = entry.or_default();
            if ranks.is_empty() {
                self.name_bytes += topic.name.len();
            }
            for fetch in named.partitions.iter().copied() {
                let rank = *ranks.entry(fetch.index).or_insert(self.next_rank);
                self.due.push(rank);
                self.wanted += wanted_bytes(&fetch);
                if let Some(cached) = self.partitions.get_mut(&rank) {
                    self.wanted -= wanted_bytes(&std::mem::replace(&mut cached.fetch, fetch));
                    continue;
                }
                let new = Cached {
                    topic: topic.clone(),
                    fetch,
                    reported: None,
                    hosted: None,
                };
                self.partitions.insert(rank, new);
                self.next_rank += 1;
            }
        }
    }

    pub fn forget(&mut self, turn: &mut Turn, forgotten: &[ForgottenTopic]) {
        let mut hosted = Vec::new();
        for ForgottenTopic { topic, partitions } in forgotten {
            let key = self.key(topic);
            let Some(ranks) = self.ranks.get_mut(&key) else {
                continue;
            };
            let removed = partitions.iter().filter_map(|index| ranks.remove(index));
            for cached in removed.filter_map(|rank| self.partitions.remove(&rank)) {
                self.wanted -= wanted_bytes(&cached.fetch);
                hosted.extend(cached.hosted);
            }
            if ranks.is_empty() {
                self.ranks.remove(&key);
                self.name_bytes -= key.name.len();
            }
        }
        self.release(turn, hosted);
    }

    /// Makes the shards forget all partitions of the session.
    pub fn release_all(&mut self, turn: &mut Turn) {
        let hosted = self.partitions.values_mut();
        let hosted = hosted.filter_map(|it| it.hosted.take()).collect();
        self.release(turn, hosted);
    }

    fn release(&mut self, turn: &mut Turn, ids: Vec<PartitionId>) {
        self.shards.remove(turn, &ids);
        let mut by_shard = BTreeMap::<u16, Vec<PartitionId>>::new();
        for id in ids {
            let shard = shard_of(id, turn.config.shards);
            by_shard.entry(shard).or_default().push(id);
        }
        for (shard, ids) in by_shard {
            // As a request, this stays behind a fetch that waits for metadata.
            let message = ShardMessage::Ask {
                token: 0,
                conn: self.conn,
                metadata: turn.image.offset(),
                ask: SessionRequest::Forget(ids).into(),
            };
            turn.send_to_shard(ShardId(shard), message);
        }
    }

    /// Makes every partition due, and numbers the ranks from 0.
    fn restart(&mut self, turn: &mut Turn) {
        self.release_all(turn);
        self.next_rank = 0;
        self.due.clear();
        for cached in std::mem::take(&mut self.partitions).into_values() {
            self.push_due(cached);
        }
    }

    /// Gives a partition the last rank, and makes it due.
    fn push_due(&mut self, cached: Cached) {
        if let Some(ranks) = self.ranks.get_mut(&cached.topic) {
            ranks.insert(cached.fetch.index, self.next_rank);
        }
        self.partitions.insert(self.next_rank, cached);
        self.due.push(self.next_rank);
        self.next_rank += 1;
    }

    /// Replaces the request's partitions with those that are due. All are due if their rights or routes may have changed.
    pub fn request_due(
        &mut self,
        turn: &mut Turn,
        identity: &Identity,
        request: &mut FetchRequest,
    ) {
        let routing = Routing {
            metadata: turn.image.changed_at(),
            has_lease: turn.has_lease(),
            isolation: request.isolation,
            replica_ids: [request.replica_id, request.replica_state.replica_id],
            rack: request.rack_id.clone(),
        };
        if routing != self.routing || *identity != self.identity || self.next_rank > RANKS_MAX {
            self.routing = routing;
            self.identity.clone_from(identity);
            self.restart(turn);
        }
        self.due.sort_unstable();
        self.due.dedup();
        let due = std::mem::take(&mut self.due).into_iter();
        let due = Vec::from_iter(due.filter_map(|rank| self.partitions.get(&rank)));
        let runs = due.chunk_by(|one, next| Arc::ptr_eq(&one.topic, &next.topic));
        request.topics = Vec::from_iter(runs.map(|run| {
            let partitions = run.iter().map(|it| PartitionFetch {
                follower: None,
                ..it.fetch
            });
            TopicFetch::new(TopicRef::clone(&run[0].topic), partitions.collect())
        }));
    }

    /// Records the parts that go to shards. Returns the rank of each slot of the response.
    pub fn route(&mut self, turn: &Turn, partial: &PartialResponse, parts: &Parts) -> Vec<u32> {
        let mut ranks = Vec::with_capacity(partial.slots.len());
        for (topic, count) in &partial.topics {
            let of_topic = &self.ranks[&self.key(topic)];
            let indexes = partial.slots[ranks.len()..][..*count].iter();
            ranks.extend(indexes.map(|(index, _)| of_topic[index]));
        }
        let new = parts.iter().filter_map(|(at, id, part)| {
            let cached = self.partitions.get_mut(&ranks[*at as usize])?;
            if let PartitionRequest::Fetch(fetch) = part {
                cached.fetch.follower = fetch.follower;
            }
            cached.hosted.replace(*id).is_none().then_some(*id)
        });
        self.shards.add(turn, new);
        ranks
    }

    /// The partition for which a shard has added a result.
    pub fn changed(&self, rank: u32) -> Option<Changed<'_>> {
        let cached = self.partitions.get(&rank)?;
        Some(Changed {
            name: (!self.by_id).then_some(&cached.topic.name),
            id: cached.hosted?,
            fetch: cached.fetch,
        })
    }

    /// Records what the client receives, and drops the unchanged partitions. An incremental response is sorted by rank,
    /// because the partitions that shards have added stand at its end.
    pub fn respond(&mut self, turn: &Turn, topics: &mut Vec<TopicFetched>, is_incremental: bool) {
        let mut results = Vec::new();
        for (at, topic) in topics.iter_mut().enumerate() {
            let ranks = &self.ranks[&self.key(&topic.topic)];
            let parts = topic.partitions.drain(..);
            results.extend(parts.map(|part| (ranks[&part.index], at, part)));
        }
        if is_incremental {
            results.sort_by_cached_key(|(rank, ..)| *rank);
        }
        let names = std::mem::take(topics);
        for (rank, at, part) in results {
            let topic = &names[at].topic;
            if !self.record(turn, rank, topic.id, &part) {
                continue;
            }
            match topics.last_mut() {
                Some(last) if last.topic == *topic => last.partitions.push(part),
                _ => topics.push(TopicFetched::new(topic.clone(), vec![part])),
            }
        }
        // The pool of responses counts elements, not capacity.
        topics
            .iter_mut()
            .for_each(|it| it.partitions.shrink_to_fit());
    }

    /// Records a partition's result. Returns whether the client needs it.
    fn record(&mut self, turn: &Turn, rank: u32, topic: Uuid, part: &PartitionFetched) -> bool {
        let Some(cached) = self.partitions.get_mut(&rank) else {
            return true;
        };
        let start = planted!(turn, SessionOmitsLogStart => 0, else part.log_start_offset);
        let watermark = planted!(turn, SessionOmitsHighWatermark => 0, else part.high_watermark);
        let is_ok = part.error == ErrorCode::None || planted!(turn, SessionReportsErrorOnce);
        // After an error, the next result is always sent.
        let reported = is_ok.then_some((topic, watermark, start));
        let is_new = std::mem::replace(&mut cached.reported, reported) != reported;
        let is_repeated = !is_ok || part.redirects() || !part.records.is_empty();
        // A read that fails has taken its share of the fetch's limit too.
        let had_turn = !part.records.is_empty() || part.error == ErrorCode::KafkaStorageError;
        if had_turn && !planted!(turn, SessionDoesNotRotate) {
            if let Some(cached) = self.partitions.remove(&rank) {
                self.push_due(cached);
            }
        } else if is_repeated || cached.fetch.fetch_offset != part.high_watermark {
            self.due.push(rank);
        }
        is_new || is_repeated
    }
}
