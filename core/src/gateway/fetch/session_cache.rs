//! The cache of fetch sessions (KIP-227): a client names only the partitions whose position has changed, and receives
//! only those with news.
//!
//! A session belongs to one connection and ends with it. Clients start a new session after any error anyway, and this
//! way no client can use or close another's.

use std::collections::BTreeSet;

use super::session::FetchSession;
use crate::api::*;
use crate::dense::DenseMap;
use crate::error_code::ErrorCode;
use crate::ids::ConnId;
use crate::metadata::NAME_MAX;
use crate::principal::Identity;
use crate::time::Instant;
use crate::turn::Turn;

/// When the cache is full, a new session evicts one that was unused for so long, as in Kafka.
const UNUSED_MS: u64 = 120_000;
/// The errors of a partition that its client may not read, or that does not exist.
const NOT_SERVED: [ErrorCode; 3] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

#[derive(Clone, Debug)]
struct Entry {
    id: i32,
    /// The epoch that the next fetch must carry.
    epoch: i32,
    /// From when a new session may evict this one.
    evictable_at: Instant,
    session: Box<FetchSession>,
}

/// The sessions of one shard's connections.
#[derive(Clone, Debug, Default)]
pub struct SessionCache {
    of: DenseMap<ConnId, Entry>,
    /// The sessions without a fetch in flight. Only those can be evicted.
    by_use: BTreeSet<(Instant, ConnId)>,
    /// The total weight of all sessions.
    weight: u64,
    last_id: i32,
}

/// How a fetch uses its connection's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InSession {
    No,
    /// The fetch starts the session, and receives every partition.
    Full,
    Incremental,
}

impl SessionCache {
    /// Ends the connection's session, if it has one.
    pub fn close(&mut self, turn: &mut Turn, conn: ConnId) {
        if let Some(mut entry) = self.take(conn) {
            entry.session.release_all(turn);
        }
    }

    fn take(&mut self, conn: ConnId) -> Option<Entry> {
        let entry = self.of.remove(&conn)?;
        self.by_use.remove(&(entry.evictable_at, conn));
        self.weight -= entry.session.weight();
        Some(entry)
    }

    /// The session of a fetch that is in flight.
    pub fn get(&mut self, conn: ConnId, how: InSession) -> Option<&mut FetchSession> {
        let entry = self.of.get_mut(&conn).filter(|_| how != InSession::No)?;
        Some(&mut entry.session)
    }

    /// Evicts unused sessions until this weight fits. Returns whether it does.
    fn make_space(&mut self, turn: &mut Turn, weight: u64) -> bool {
        let Some(left) = turn.config.limits.session_partitions.checked_sub(weight) else {
            return false;
        };
        while self.weight > left {
            match self.by_use.first().copied() {
                Some((evictable_at, oldest)) if evictable_at <= turn.now.mono => {
                    self.close(turn, oldest)
                }
                _ => return false,
            }
        }
        true
    }

    /// Takes the session that the request continues, or creates the one that it starts.
    fn open(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        request: &FetchRequest,
    ) -> Result<Option<Entry>, ErrorCode> {
        let known = self.of.get(&conn).filter(|it| it.id == request.session_id);
        // Every epoch other than -1 and 0 continues a session, even a lower one (`FetchMetadata.java`).
        match (request.session_epoch, known) {
            (-1, known) => {
                if known.is_some() {
                    self.close(turn, conn);
                }
                Ok(None)
            }
            (0, _) => {
                self.close(turn, conn);
                self.last_id = self.last_id % i32::MAX + 1;
                Ok(Some(Entry {
                    id: self.last_id,
                    epoch: 0,
                    evictable_at: turn.now.mono,
                    session: Box::new(FetchSession::new(conn, request.by_id)),
                }))
            }
            (_, None) => Err(ErrorCode::FetchSessionIdNotFound),
            (epoch, Some(it)) if it.epoch != epoch => Err(ErrorCode::InvalidFetchSessionEpoch),
            (_, Some(it)) if it.session.is_by_id() != request.by_id => {
                Err(ErrorCode::FetchSessionTopicIdError)
            }
            _ => Ok(self.take(conn)),
        }
    }

    /// Starts or continues a session. The request then names the partitions that are due.
    ///
    /// # Errors
    /// If the request cannot continue the session that it names.
    pub fn begin(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        identity: &Identity,
        request: &mut FetchRequest,
    ) -> Result<InSession, ErrorCode> {
        let Some(mut entry) = self.open(turn, conn, request)? else {
            return Ok(InSession::No);
        };
        let how = match entry.epoch {
            0 => InSession::Full,
            _ => InSession::Incremental,
        };
        entry.epoch = entry.epoch % i32::MAX + 1;
        let session = &mut entry.session;
        session.update(&request.topics);
        if how == InSession::Incremental && !planted!(turn, SessionForgetsNothing) {
            session.forget(turn, &request.forgotten);
        }
        let weight = session.weight();
        if weight == 0 {
            request.topics.clear();
            return Ok(InSession::No);
        }
        // A name is repeated for each run of its topic, so one that is too long for any topic must not be cached.
        // Nor must a long rack, which the weight does not count.
        let mut named = request.topics.iter().filter(|it| !it.partitions.is_empty());
        let has_long_name = named.any(|it| it.topic.name.len() > NAME_MAX);
        if has_long_name || request.rack_id.len() > NAME_MAX || !self.make_space(turn, weight) {
            session.release_all(turn);
            return match how {
                InSession::Incremental => Err(ErrorCode::FetchSessionIdNotFound),
                _ => Ok(InSession::No),
            };
        }
        session.request_due(turn, identity, request);
        self.weight += weight;
        self.of.insert(conn, entry);
        Ok(how)
    }

    /// Drops the partitions without news from the response. An error for the whole fetch ends the session.
    pub fn finish(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        how: InSession,
        response: &mut FetchResponse,
    ) {
        let Some(entry) = self.of.get_mut(&conn).filter(|_| how != InSession::No) else {
            return;
        };
        if response.error != ErrorCode::None {
            return self.close(turn, conn);
        }
        response.session_id = entry.id;
        let is_incremental = how == InSession::Incremental;
        entry
            .session
            .respond(turn, &mut response.topics, is_incremental);
        // Anybody can name partitions that are denied or unknown, so such a session must displace no other.
        let mut results = response.topics.iter().flat_map(|it| &it.partitions);
        let is_protected = results.all(|it| !NOT_SERVED.contains(&it.error));
        let protected_ms = if is_protected { UNUSED_MS } else { 0 };
        entry.evictable_at = turn.now.mono.plus_millis(protected_ms);
        self.by_use.insert((entry.evictable_at, conn));
    }

    /// The connections that have a session.
    pub fn connections(&self) -> impl Iterator<Item = &ConnId> {
        self.of.keys()
    }
}
