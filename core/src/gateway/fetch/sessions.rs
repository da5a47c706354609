//! Fetch sessions (KIP-227): a client names only the partitions whose position has changed, and receives only those
//! with news.
//!
//! A session belongs to one connection and ends with it. Clients start a new session after any error anyway, and this
//! way no client can use or close another's. Every fetch still asks for all partitions of its session, because only
//! their shards know what has changed.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::*;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, Uuid};
use crate::metadata::NAME_MAX;
use crate::time::Instant;
use crate::turn::Turn;

/// When the cache is full, a new session evicts one that was unused for so long, as in Kafka.
const UNUSED_MS: u64 = 120_000;
/// A topic weighs as much as this many partitions, plus one for each `NAME_BYTES_PER_WEIGHT` of its name.
const TOPIC_WEIGHT: u64 = 8;
const NAME_BYTES_PER_WEIGHT: u64 = 100;

/// A partition of a session.
#[derive(Clone, Copy, Debug)]
struct Cached {
    /// The partition's position in the fetch order. One that returned records goes last, so that none starves.
    turn: u64,
    fetch: PartitionFetch,
    /// The topic id, high watermark and log start that the client last received.
    reported: Option<(Uuid, i64, i64)>,
}

#[derive(Clone, Debug, Default)]
struct Session {
    id: i32,
    /// The epoch that the next fetch must carry.
    epoch: i32,
    by_id: bool,
    /// Keyed by id or by name, as the client names them.
    topics: BTreeMap<TopicRef, BTreeMap<i32, Cached>>,
    next_turn: u64,
    used_at: Instant,
    weight: u64,
}

impl Session {
    fn update(&mut self, request: &FetchRequest, forgets: bool) {
        for topic in request.topics.iter().filter(|it| !it.partitions.is_empty()) {
            let cached = self.topics.entry(topic.topic.clone()).or_default();
            for fetch in topic.partitions.iter().copied() {
                self.next_turn += 1;
                let new = Cached {
                    turn: self.next_turn,
                    fetch,
                    reported: None,
                };
                cached.entry(fetch.index).or_insert(new).fetch = fetch;
            }
        }
        for gone in request.forgotten.iter().filter(|_| forgets) {
            if let Some(cached) = self.topics.get_mut(&gone.topic) {
                for index in &gone.partitions {
                    cached.remove(index);
                }
            }
        }
        self.topics.retain(|_, cached| !cached.is_empty());
        let each = self.topics.iter().map(|(topic, cached)| {
            TOPIC_WEIGHT + topic.name.len() as u64 / NAME_BYTES_PER_WEIGHT + cached.len() as u64
        });
        // A name is repeated for each run of its topic, so one that is too long for any topic must not be cached.
        let is_fit = self.topics.keys().all(|it| it.name.len() <= NAME_MAX);
        self.weight = if is_fit { each.sum() } else { u64::MAX / 2 };
    }

    /// All partitions in fetch order, as a full fetch would name them.
    fn all(&self) -> Vec<TopicFetch> {
        let each = self
            .topics
            .iter()
            .flat_map(|(topic, cached)| cached.values().map(move |it| (it.turn, topic, it.fetch)));
        let mut each = Vec::from_iter(each);
        each.sort_unstable_by_key(|(turn, ..)| *turn);
        let runs = each.chunk_by(|(_, one, _), (_, next, _)| one == next);
        let topics = runs.map(|run| {
            let (_, topic, _) = run[0];
            TopicFetch::new(topic.clone(), run.iter().map(|(.., it)| *it).collect())
        });
        topics.collect()
    }

    /// Records what the client receives, and drops the unchanged partitions unless `all`.
    fn filter_unchanged(&mut self, topic: &mut TopicFetched, all: bool, turn: &Turn) {
        let key = if self.by_id {
            TopicRef {
                name: String::new(),
                id: topic.topic.id,
            }
        } else {
            TopicRef {
                name: topic.topic.name.clone(),
                id: Uuid::ZERO,
            }
        };
        let Some(cached) = self.topics.get_mut(&key) else {
            return;
        };
        topic.partitions.retain(|part| {
            let Some(cached) = cached.get_mut(&part.index) else {
                return true;
            };
            let start = planted!(turn, SessionOmitsLogStart => 0, else part.log_start_offset);
            let watermark =
                planted!(turn, SessionOmitsHighWatermark => 0, else part.high_watermark);
            // After an error, the next result is always sent.
            let reported = (part.error == ErrorCode::None
                || planted!(turn, SessionReportsErrorOnce))
            .then_some((topic.topic.id, watermark, start));
            let is_new = std::mem::replace(&mut cached.reported, reported) != reported
                || reported.is_none()
                || part.redirects();
            if !part.records.is_empty() && !planted!(turn, SessionDoesNotRotate) {
                self.next_turn += 1;
                cached.turn = self.next_turn;
            }
            all || is_new || !part.records.is_empty()
        });
    }
}

/// The sessions of one shard's connections.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    of: BTreeMap<ConnId, Session>,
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

impl Sessions {
    /// Ends the connection's session, if it has one.
    pub fn close(&mut self, conn: ConnId) {
        self.take(conn);
    }

    fn take(&mut self, conn: ConnId) -> Option<Session> {
        let session = self.of.remove(&conn)?;
        self.by_use.remove(&(session.used_at, conn));
        self.weight -= session.weight;
        Some(session)
    }

    /// Caches a session if it has a partition and fits, evicting unused ones.
    fn keep(&mut self, turn: &Turn, conn: ConnId, mut session: Session) -> bool {
        if session.weight > turn.config.limits.session_partitions {
            return false;
        }
        while self.weight + session.weight > turn.config.limits.session_partitions {
            match self.by_use.first().copied() {
                Some((used_at, oldest)) if used_at.plus_millis(UNUSED_MS) <= turn.now.mono => {
                    self.close(oldest)
                }
                _ => return false,
            }
        }
        session.used_at = turn.now.mono;
        self.by_use
            .extend((session.weight > 0).then_some((session.used_at, conn)));
        self.weight += session.weight;
        session.weight > 0 && self.of.insert(conn, session).is_none()
    }

    /// Starts or continues a session. An incremental request is expanded to all partitions of its session.
    ///
    /// # Errors
    /// If the request cannot continue the session that it names.
    pub fn begin(
        &mut self,
        turn: &Turn,
        conn: ConnId,
        request: &mut FetchRequest,
    ) -> Result<InSession, ErrorCode> {
        let known = self.of.get(&conn).filter(|it| it.id == request.session_id);
        // Every epoch other than -1 and 0 continues a session, even a lower one (`FetchMetadata.java`).
        let (mut session, how) = match (request.session_epoch, known) {
            (-1, known) => {
                if known.is_some() {
                    self.close(conn);
                }
                return Ok(InSession::No);
            }
            (0, _) => {
                self.close(conn);
                self.last_id = self.last_id % i32::MAX + 1;
                let session = Session {
                    id: self.last_id,
                    by_id: request.by_id,
                    ..Session::default()
                };
                (session, InSession::Full)
            }
            (_, None) => return Err(ErrorCode::FetchSessionIdNotFound),
            (epoch, Some(it)) if it.epoch != epoch => {
                return Err(ErrorCode::InvalidFetchSessionEpoch)
            }
            (_, Some(it)) if it.by_id != request.by_id => {
                return Err(ErrorCode::FetchSessionTopicIdError)
            }
            _ => (self.take(conn).unwrap_or_default(), InSession::Incremental),
        };
        session.epoch = session.epoch % i32::MAX + 1;
        let forgets = how == InSession::Incremental && !planted!(turn, SessionForgetsNothing);
        session.update(request, forgets);
        if how == InSession::Incremental {
            request.topics = session.all();
        }
        match (self.keep(turn, conn, session), how) {
            (true, _) => Ok(how),
            (false, InSession::Incremental) if !request.topics.is_empty() => {
                Err(ErrorCode::FetchSessionIdNotFound)
            }
            (false, _) => Ok(InSession::No),
        }
    }

    /// Filters the response. If the session was evicted meanwhile, the response names none, which ends it for the
    /// client.
    pub fn finish(
        &mut self,
        turn: &Turn,
        conn: ConnId,
        how: InSession,
        response: &mut FetchResponse,
    ) {
        if how != InSession::No && response.error != ErrorCode::None {
            self.close(conn);
        }
        if let Some(session) = self.of.get_mut(&conn).filter(|_| how != InSession::No) {
            response.session_id = session.id;
            for topic in &mut response.topics {
                session.filter_unchanged(topic, how == InSession::Full, turn);
            }
            response.topics.retain(|it| !it.partitions.is_empty());
        }
    }

    /// The connections that have a session.
    pub fn connections(&self) -> impl Iterator<Item = &ConnId> {
        self.of.keys()
    }
}
