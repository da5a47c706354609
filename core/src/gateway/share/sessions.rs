//! Share sessions: the partitions that a member fetches from on one connection.
//!
//! A session ends with its connection, which loses no request. So its epochs are not compared.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::{PartitionsById, SharePartition, ShareTopic};
use crate::contract::Worker;
use crate::ids::{ConnId, PartitionId, ShardId, Uuid};

/// The bytes that one unit of `max.fetch.session.partitions` stands for.
const UNIT_BYTES: u64 = 400;
/// The most partitions of a session that are denied or unknown. They are not charged, so that nobody can shut workers
/// out by naming them.
const UNSERVED_MAX: u64 = 1_000;

/// The partitions of a fetch on each shard, in the order in which they are tried. See [`crate::contract::QueueFetch`].
pub type Route = Vec<(ShardId, Vec<(PartitionId, bool)>)>;

/// Merges the entries of a request that name the same partition.
pub fn by_partition(topics: Vec<ShareTopic>) -> BTreeMap<(Uuid, i32), SharePartition> {
    let mut all = BTreeMap::<_, SharePartition>::new();
    for ShareTopic {
        topic_id,
        partitions,
    } in topics
    {
        for it in partitions {
            match all.get_mut(&(topic_id, it.index)) {
                Some(known) => known.acknowledgements.extend(it.acknowledgements),
                None => drop(all.insert((topic_id, it.index), it)),
            }
        }
    }
    all
}

/// Groups the entries of sorted partitions by topic.
pub fn by_topic<P>(all: BTreeMap<(Uuid, i32), P>) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let mut topics = Vec::<(Uuid, Vec<P>)>::new();
    for ((topic, _), it) in all {
        match topics.last_mut().filter(|it| it.0 == topic) {
            Some(last) => last.1.push(it),
            None => topics.push((topic, vec![it])),
        }
    }
    topics.into_iter()
}

#[derive(Clone, Debug)]
pub struct ShareSession {
    worker: Arc<Worker>,
    partitions: BTreeSet<(Uuid, i32)>,
    /// Counts the fetches. It begins at a hash of the member id, because an HTTP client has a new session for each fetch.
    fetches: usize,
    /// The partition of each shard that has delivered last.
    delivered: BTreeMap<ShardId, PartitionId>,
    /// What the session counts towards `max.fetch.session.partitions`.
    weight: u64,
}

/// The share sessions of one shard's connections. They have a budget of their own, because a consumer can fetch
/// without a session, and a worker cannot.
#[derive(Clone, Debug, Default)]
pub struct ShareSessions {
    of: BTreeMap<ConnId, ShareSession>,
    weight: u64,
}

impl ShareSessions {
    pub fn get(&self, conn: ConnId) -> Option<&ShareSession> {
        self.of.get(&conn)
    }

    pub fn get_mut(&mut self, conn: ConnId) -> Option<&mut ShareSession> {
        self.of.get_mut(&conn)
    }

    /// Whether this worker's connection has a session of that worker.
    pub fn has(&self, worker: &Worker) -> bool {
        self.get(worker.conn)
            .is_some_and(|it| *it.worker == *worker)
    }

    pub fn connections(&self) -> impl Iterator<Item = &ConnId> {
        self.of.keys()
    }

    /// Returns the session of this worker's connection, which is opened if there is none.
    pub fn enter(&mut self, worker: Arc<Worker>) -> &mut ShareSession {
        let entry = self.of.entry(worker.conn);
        entry.or_insert_with(|| ShareSession::new(worker))
    }

    pub fn remove(&mut self, conn: ConnId) -> Option<ShareSession> {
        let session = self.of.remove(&conn)?;
        self.weight -= session.weight;
        Some(session)
    }

    /// Charges a session for the number of its partitions that are `served`. Returns why it must end, if it must.
    pub fn charge(&mut self, conn: ConnId, served: u64, most: u64) -> Option<&'static str> {
        let session = self.of.get_mut(&conn)?;
        let weight = 1 + served + session.worker.group.len() as u64 / UNIT_BYTES;
        self.weight = self.weight - session.weight + weight;
        session.weight = weight;
        if session.partitions() > served + UNSERVED_MAX {
            return Some("the session has more than 1000 partitions that are denied or unknown");
        }
        (self.weight > most).then_some("max.fetch.session.partitions is reached")
    }
}

impl ShareSession {
    fn new(worker: Arc<Worker>) -> ShareSession {
        ShareSession {
            fetches: crc32c::crc32c(worker.member.as_bytes()) as usize,
            worker,
            partitions: BTreeSet::new(),
            delivered: BTreeMap::new(),
            weight: 0,
        }
    }

    pub fn worker(&self) -> &Arc<Worker> {
        &self.worker
    }

    pub fn partitions(&self) -> u64 {
        self.partitions.len() as u64
    }

    /// Adds and removes partitions. The request then names all of the session's, and the others that it acknowledges.
    pub fn update(&mut self, topics: &mut Vec<ShareTopic>, forgotten: &[PartitionsById]) {
        let mut all = by_partition(std::mem::take(topics));
        for (key, it) in &mut all {
            it.is_added = self.partitions.insert(*key);
        }
        for topic in forgotten {
            for index in &topic.partitions {
                self.partitions.remove(&(topic.topic_id, *index));
            }
        }
        for key in &self.partitions {
            let it = all.entry(*key).or_default();
            (it.index, it.is_fetched) = (key.1, true);
        }
        all.retain(|_, it| it.is_fetched || !it.acknowledgements.is_empty());
        topics.extend(by_topic(all).map(|(topic_id, partitions)| ShareTopic {
            topic_id,
            partitions,
        }));
    }

    /// Rotates the shards, and the partitions of each, so that a busy partition starves no other.
    pub fn rotate(&mut self, route: &mut Route) {
        let shards = route.len().max(1);
        for (shard, partitions) in route.iter_mut() {
            let first = match self.delivered.get(shard) {
                Some(last) => partitions.partition_point(|it| it.0 <= *last),
                None => self.fetches / shards % partitions.len(),
            };
            partitions.rotate_left(first);
        }
        route.rotate_left(self.fetches % shards);
        self.fetches += 1;
    }

    pub fn note_delivery(&mut self, shard: ShardId, last: PartitionId) {
        self.delivered.insert(shard, last);
    }
}
