//! Remembers the partitions that fetch sessions read from this shard, so that a fetch visits only those with news.
//!
//! A partition is *idle* for a session if its whole log was visible at the last fetch, and nothing has happened to it
//! since. An idle partition costs a fetch nothing. Its first append or other change puts it on the session's list, and
//! makes a parked fetch wait for it.
//!
//! The shard adds the changed partitions itself, when the fetch arrives. So a response that omits a partition is as
//! current as one that has read it.

use std::collections::{BTreeMap, BTreeSet};

use super::waiters::FetchWaiters;
use crate::api::PartitionFetch;
use crate::contract::{PartitionRequest, ShardParts};
use crate::dense::DenseMap;
use crate::ids::{Caller, ConnId, PartitionId, ShardId};
use crate::partition::{Replica, Watermark};
use crate::requests::Isolation;
use crate::storage::Storage;
use crate::turn::Turn;

/// A session's gateway and connection.
type SessionId = (ShardId, ConnId);

/// The state of a replica that decides the result for a consumer at its end.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Bounds {
    start: i64,
    watermark: Watermark,
}

impl Bounds {
    fn of(replica: &Replica) -> Bounds {
        Bounds {
            start: replica.start(),
            watermark: replica.watermark(),
        }
    }
}

#[derive(Clone, Debug)]
struct Cached {
    /// The position in the fetch order, by which the gateway knows the partition.
    rank: u32,
    fetch: PartitionFetch,
    /// The bounds at the last read. With `None` the next fetch reads the partition.
    read_at: Option<Bounds>,
    is_idle: bool,
}

#[derive(Clone, Debug, Default)]
struct HostedSession {
    partitions: BTreeMap<PartitionId, Cached>,
    /// The partitions that are not idle.
    active: Vec<PartitionId>,
    /// The offset of the metadata at the last fetch.
    metadata: i64,
    /// The token of the last fetch, and whether its last round may wait.
    token: u64,
    may_park: bool,
    reads_follower: bool,
}

impl HostedSession {
    /// Stores a partition's position, and makes the next fetch read it.
    fn update(&mut self, rank: u32, id: PartitionId, fetch: PartitionFetch) {
        let new = Cached {
            rank,
            fetch,
            read_at: None,
            is_idle: false,
        };
        if self.partitions.insert(id, new).is_none_or(|it| it.is_idle) {
            self.active.push(id);
        }
    }

    fn invalidate(&mut self) {
        self.active = self.partitions.keys().copied().collect();
        for cached in self.partitions.values_mut() {
            cached.read_at = None;
        }
    }

    /// Whether the last round has found records or an error, either of which can end its fetch.
    fn has_news(&self) -> bool {
        let mut all = self.partitions.values();
        all.any(|it| {
            it.read_at
                .is_none_or(|read| it.fetch.fetch_offset != read.watermark.offset)
        })
    }
}

/// The partitions of a session that a fetch does not read.
#[derive(Debug, Default)]
pub struct Skipped {
    /// Those with batches that are not visible yet. A parked fetch waits for them.
    pub uncommitted: Vec<PartitionId>,
    /// Whether this broker may be a follower of one.
    pub has_follower: bool,
}

/// The fetch sessions that have partitions on this shard. Their gateways bound their size.
#[derive(Clone, Debug, Default)]
pub struct FetchSessions {
    sessions: BTreeMap<SessionId, HostedSession>,
    /// The sessions for which each partition may be idle.
    idle: DenseMap<PartitionId, BTreeSet<SessionId>>,
}

impl FetchSessions {
    /// Stores the positions of a fetch, and adds the session's other partitions that have changed.
    pub fn add_changed(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        caller: Caller,
        conn: ConnId,
        request: &mut ShardParts,
    ) -> Skipped {
        let key = (caller.shard, conn);
        let session = self.sessions.entry(key).or_default();
        (session.token, session.may_park) = (caller.token, request.interest.is_some());
        for (rank, id, part) in request.parts.drain(..) {
            if let PartitionRequest::Fetch(fetch) = part {
                session.update(rank, id, fetch);
            }
        }
        if session.metadata != turn.image.changed_at() || !turn.has_lease() {
            session.metadata = turn.image.changed_at();
            session.invalidate();
        }
        let isolation = Isolation::of(request);
        let mut uncommitted = Vec::new();
        request.parts.reserve(session.active.len());
        session.active.retain(|id| {
            let Some(cached) = session.partitions.get_mut(id) else {
                return false;
            };
            let replica = storage.replica(*id);
            let bounds = replica.map(Bounds::of);
            cached.is_idle =
                replica.is_some_and(|it| isolation.visible(it).end() == it.log().end());
            if std::mem::replace(&mut cached.read_at, bounds) != bounds || bounds.is_none() {
                let part = PartitionRequest::Fetch(cached.fetch);
                request.parts.push((cached.rank, *id, part));
                session.reads_follower |= cached.fetch.follower == Some(turn.config.node);
            } else if !cached.is_idle && !planted!(turn, SessionIgnoresUncommittedPartition) {
                uncommitted.push(*id);
            }
            if cached.is_idle {
                self.idle.get_or_default(*id).insert(key);
            }
            !cached.is_idle
        });
        request.parts.sort_unstable_by_key(|(rank, ..)| *rank);
        Skipped {
            uncommitted,
            has_follower: session.reads_follower,
        }
    }

    /// Records that a partition has changed. Passes the last fetch of each session for which it was idle to `notify`.
    pub fn changed(&mut self, id: PartitionId, mut notify: impl FnMut(Caller)) {
        let Some(idle) = self.idle.get_mut(&id) else {
            return;
        };
        while let Some(key @ (shard, _)) = idle.pop_last() {
            let Some(session) = self.sessions.get_mut(&key) else {
                continue;
            };
            if let Some(cached) = session.partitions.get_mut(&id).filter(|it| it.is_idle) {
                cached.is_idle = false;
                session.active.push(id);
                let token = session.token;
                notify(Caller { shard, token });
            }
        }
    }

    /// Removes partitions from a session, and the session with its last one.
    pub fn forget(&mut self, key: SessionId, ids: &[PartitionId]) {
        let Some(session) = self.sessions.get_mut(&key) else {
            return;
        };
        for id in ids {
            session.partitions.remove(id);
            if let Some(idle) = self.idle.get_mut(id) {
                idle.remove(&key);
                if idle.is_empty() {
                    self.idle.remove(id);
                }
            }
        }
        session
            .active
            .retain(|id| session.partitions.contains_key(id));
        session.active.shrink_to(session.partitions.len());
        if session.partitions.is_empty() {
            self.sessions.remove(&key);
        }
    }

    /// Counts the entries that have outlived their sessions.
    pub fn leaked(&self, has_ended: impl Fn(ShardId, ConnId) -> bool) -> usize {
        if self.sessions.is_empty() {
            return self.idle.len();
        }
        let keys = self.sessions.keys();
        keys.filter(|(shard, conn)| has_ended(*shard, *conn))
            .count()
    }

    /// Panics if a partition has changed without its sessions learning of it, or if its commit would wake no fetch.
    pub fn check(&self, storage: &Storage, waiters: &FetchWaiters) {
        for (&(shard, _), session) in self.sessions.iter().filter(|(_, it)| it.may_park) {
            let token = session.token;
            let mut active = session.active.iter();
            let missed = active.find(|id| waiters.ignores(Caller { shard, token }, **id));
            assert!(
                missed.is_none() || session.has_news(),
                "a parked fetch does not wait for {missed:?}"
            );
        }
        let partitions = self.sessions.values().flat_map(|it| &it.partitions);
        for (id, cached) in partitions.filter(|(_, it)| it.is_idle) {
            let bounds = storage.replica(*id).map(Bounds::of);
            assert_eq!(cached.read_at, bounds, "{id:?} is idle in a fetch session");
        }
    }
}
