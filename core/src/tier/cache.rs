//! Holds what a shard has read from the remote store: indexes, pages, tables and chunks. They exceed
//! `remote.cache.bytes` by one part at most, and by those of the leaders' jobs.
//!
//! A part that a reader has asked for stays until it has been used or has waited for its reader's retry, so every reader
//! advances however full the cache is. The least recently used part goes first, and then what was only read ahead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;

use super::store::{Failure, Progress, Store, data_of};
use crate::codec::Malformed;
use crate::contract::{RemoteOpId, RemoteRequest};
use crate::format::archive::{Index, Page, Table};
use crate::image::Part;
use crate::time::Instant;

/// A reader waits for the store for this long. Its Get goes on, and serves its retry.
pub const WAIT_MS: u64 = 2_000;
/// The longest time for which a part waits for its first use.
const UNUSED_MS: u64 = 10_000;
/// A part that somebody has asked for waits this many times as long as its Get took. Its reader may have left.
const UNUSED_GETS: u64 = 10;
/// A part that nobody uses for this long is freed.
const IDLE_MS: u64 = 60_000;
/// Readers get the error of a failed Get for this long, before another is started.
const FAILED_MS: u64 = 100;
const GETS_MAX: usize = 32;
/// The memory of a slot, without its content.
const SLOT_BYTES: u64 = 512;

/// The kind of a part, which says how it is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Index,
    Page,
    Table,
    Chunk,
}

#[derive(Clone, Debug)]
enum Content {
    Index(Arc<Index>),
    Page(Arc<Page>),
    Table(Arc<Table>),
    Chunk(Bytes),
}

impl Kind {
    fn decode(self, bytes: Bytes) -> Result<Content, Malformed> {
        Ok(match self {
            Kind::Index => Content::Index(Index::decode(&bytes)?.into()),
            Kind::Page => Content::Page(Page::decode(&bytes)?.into()),
            Kind::Table => Content::Table(Table::decode(&bytes)?.into()),
            Kind::Chunk => Content::Chunk(bytes),
        })
    }

    /// An upper bound of the memory that a part takes.
    fn cost(self, part: &Part) -> u64 {
        SLOT_BYTES + u64::from(part.len) * if self == Kind::Chunk { 1 } else { 2 }
    }
}

/// Who wants a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A job of the leader. Jobs are few, and readers must not keep a disk from emptying.
    Job,
    Reader,
    /// Nobody yet. Parts that are not used may fill only half of the cache for that.
    ReadAhead,
}

#[derive(Clone, Debug)]
struct Slot {
    /// `None` while its Get runs.
    content: Option<Result<Content, Failure>>,
    cost: u64,
    is_used: bool,
    is_read_ahead: bool,
    /// The time from which it may be evicted, once it has content.
    kept_until: Instant,
}

#[derive(Clone, Debug)]
struct Get {
    kind: Kind,
    /// Adjacent parts of one object.
    parts: Vec<Part>,
    since: Instant,
}

#[derive(Clone, Debug, Default)]
pub struct Cache {
    capacity: u64,
    slots: BTreeMap<Part, Slot>,
    by_time: BTreeSet<(Instant, Part)>,
    gets: BTreeMap<RemoteOpId, Get>,
    bytes: u64,
    /// The share of `bytes` that is not used yet.
    unused_bytes: u64,
    /// When the store last answered a Get.
    answered_at: Instant,
    /// A part has arrived or room was freed, so waiting readers should try again.
    has_news: bool,
    /// When the next part may be evicted, if a reader waits for room.
    room_at: Option<Instant>,
}

impl Cache {
    pub fn new(capacity: u64) -> Cache {
        Cache {
            capacity,
            ..Cache::default()
        }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Whether the store has answered no Get for as long as a reader would wait.
    pub fn is_store_silent(&self, now: Instant) -> bool {
        let oldest = self.gets.values().next();
        oldest.is_some_and(|it| it.since.max(self.answered_at).plus_millis(WAIT_MS) <= now)
    }

    fn remove(&mut self, part: &Part) {
        if let Some(slot) = self.slots.remove(part) {
            self.by_time.remove(&(slot.kept_until, part.clone()));
            self.bytes -= slot.cost;
            self.unused_bytes -= if slot.is_used { 0 } else { slot.cost };
        }
    }

    fn make_room(&mut self, now: Instant, cost: u64, priority: Priority) -> bool {
        while self.bytes + cost > self.capacity {
            let may_go = |(at, part): &&(Instant, Part)| {
                *at <= now || (priority != Priority::ReadAhead && self.slots[part].is_read_ahead)
            };
            let Some((_, part)) = self.by_time.iter().find(may_go).cloned() else {
                // Readers of smaller parts would take all room that gets free, so one part may exceed the capacity.
                return priority != Priority::ReadAhead && self.bytes < self.capacity;
            };
            self.remove(&part);
        }
        true
    }

    /// Starts one Get for the first of these adjacent parts that are missing, if there is room.
    pub fn request(
        &mut self,
        store: &mut Store,
        now: Instant,
        kind: Kind,
        parts: &[Part],
        priority: Priority,
    ) {
        let missing = parts.iter().skip_while(|it| self.slots.contains_key(it));
        let parts = Vec::from_iter(
            missing
                .take_while(|it| !self.slots.contains_key(it))
                .cloned(),
        );
        let (Some(first), Some(last)) = (parts.first(), parts.last()) else {
            return;
        };
        let cost = parts.iter().map(|it| kind.cost(it)).sum();
        let is_allowed = self.gets.len() < GETS_MAX
            && (priority != Priority::ReadAhead || self.unused_bytes + cost <= self.capacity / 2);
        if !(is_allowed && self.make_room(now, cost, priority)) && priority != Priority::Job {
            if priority == Priority::Reader {
                self.room_at = self.by_time.first().map(|it| it.0).filter(|it| now < *it);
            }
            return;
        }
        let op = store.start(RemoteRequest::Get {
            key: first.key.clone(),
            range: Some(first.position..last.range().end),
        });
        for part in &parts {
            let slot = Slot {
                content: None,
                cost: kind.cost(part),
                is_used: false,
                is_read_ahead: priority == Priority::ReadAhead,
                kept_until: now,
            };
            self.slots.insert(part.clone(), slot);
        }
        self.bytes += cost;
        self.unused_bytes += cost;
        let since = now;
        self.gets.insert(op, Get { kind, parts, since });
    }

    /// Takes the result of this operation if it is one of the cache's. Returns why it has failed, if it has.
    pub fn receive(&mut self, store: &mut Store, now: Instant, op: RemoteOpId) -> Option<Failure> {
        let Get { kind, parts, since } = self.gets.remove(&op)?;
        let bytes = data_of(&parts[0].key, store.take_result(op)?);
        (self.answered_at, self.has_news) = (now, true);
        let mut failure = None;
        for part in &parts {
            let content = bytes.clone().and_then(|bytes| {
                let from = ((part.position - parts[0].position) as usize).min(bytes.len());
                let own = bytes.slice(from..bytes.len().min(from + part.len as usize));
                // A slice would keep the memory of its neighbours.
                let own = if parts.len() > 1 {
                    Bytes::copy_from_slice(&own)
                } else {
                    own
                };
                let decoded = part.verify(&own).and_then(|()| kind.decode(own));
                decoded.map_err(|it| Failure::damaged(&part.key, it))
            });
            failure = failure.or(content.clone().err());
            if let Some(slot) = self.slots.get_mut(part) {
                slot.kept_until = now.plus_millis(match content {
                    Err(_) => FAILED_MS,
                    Ok(_) if slot.is_read_ahead => UNUSED_MS,
                    Ok(_) => (UNUSED_GETS * now.millis_since(since)).clamp(1, UNUSED_MS),
                });
                slot.content = Some(content);
                self.by_time.insert((slot.kept_until, part.clone()));
            }
        }
        failure
    }

    fn load(
        &mut self,
        store: &mut Store,
        now: Instant,
        kind: Kind,
        part: &Part,
        priority: Priority,
    ) -> Progress<Content> {
        let is_stale = |it: &Slot| matches!(it.content, Some(Err(_))) && it.kept_until <= now;
        if self.slots.get(part).is_some_and(is_stale) {
            self.remove(part);
        }
        let Some(slot) = self.slots.get_mut(part) else {
            self.request(store, now, kind, std::slice::from_ref(part), priority);
            return Poll::Pending;
        };
        slot.is_read_ahead &= priority == Priority::ReadAhead;
        if matches!(slot.content, Some(Ok(_))) {
            if !std::mem::replace(&mut slot.is_used, true) {
                self.unused_bytes -= slot.cost;
                self.has_news = true;
            }
            self.by_time.remove(&(slot.kept_until, part.clone()));
            slot.kept_until = now;
            self.by_time.insert((now, part.clone()));
        }
        slot.content.clone().map_or(Poll::Pending, Poll::Ready)
    }

    pub fn room_at(&self) -> Option<Instant> {
        self.room_at
    }

    /// Frees the parts that nobody has come for.
    pub fn expire(&mut self, now: Instant) {
        self.has_news |= self.room_at.take().is_some();
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        let is_over = |(at, part): &&(Instant, Part)| {
            !self.slots[part].is_used || at.plus_millis(IDLE_MS) <= now
        };
        for part in Vec::from_iter(due.filter(is_over).map(|(_, it)| it.clone())) {
            self.remove(&part);
            self.has_news = true;
        }
    }
}

/// Reads parts through the cache, for one kind of user.
pub struct Loader<'a> {
    pub cache: &'a mut Cache,
    pub store: &'a mut Store,
    pub now: Instant,
    pub priority: Priority,
}

macro_rules! loaders {
    ($($name:ident: $kind:ident -> $type:ty;)*) => {
        impl Loader<'_> {$(
            pub fn $name(&mut self, part: &Part) -> Progress<$type> {
                let loaded = self.cache.load(self.store, self.now, Kind::$kind, part, self.priority);
                loaded.map(|it| match it? {
                    Content::$kind(content) => Ok(content),
                    _ => Err(Failure::damaged(&part.key, Malformed("it is of another kind"))),
                })
            }
        )*}
    };
}

loaders! {
    index: Index -> Arc<Index>;
    page: Page -> Arc<Page>;
    table: Table -> Arc<Table>;
    chunk: Chunk -> Bytes;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::RemoteDone;

    const CHUNK: &[u8] = &[7; 1_000];

    /// A cache with room for two chunks.
    struct Bench(Cache, Store);

    fn at(ms: u64) -> Instant {
        Instant(0).plus_millis(ms)
    }

    impl Bench {
        fn new() -> Bench {
            Bench(
                Cache::new(2 * (SLOT_BYTES + CHUNK.len() as u64)),
                Store::default(),
            )
        }

        fn load(&mut self, ms: u64, key: &str, priority: Priority) -> Progress<()> {
            let part = Part::of(key.into(), 0, CHUNK);
            self.0
                .load(&mut self.1, at(ms), Kind::Chunk, &part, priority)
                .map_ok(drop)
        }

        /// Completes all Gets with these bytes, and returns their keys.
        fn answer(&mut self, ms: u64, bytes: &'static [u8]) -> String {
            let mut keys = String::new();
            for (op, request) in self.1.take_requests() {
                self.1.completed(op, Ok(RemoteDone::Data(bytes.into())));
                self.0.receive(&mut self.1, at(ms), op);
                keys += request.key();
            }
            keys
        }
    }

    #[test]
    fn a_chunk_stays_until_its_reader_has_had_time_to_come_back() {
        let mut bench = Bench::new();
        for key in ["a", "b", "c"] {
            assert!(bench.load(0, key, Priority::Reader).is_pending());
        }
        assert_eq!(bench.answer(100, CHUNK), "ab");
        assert!(bench.load(200, "c", Priority::Reader).is_pending());
        assert_eq!(
            (bench.answer(200, CHUNK), bench.0.room_at()),
            ("".into(), Some(at(1_100)))
        );
        assert_eq!(bench.load(300, "b", Priority::Reader), Poll::Ready(Ok(())));
        assert!(bench.load(300, "c", Priority::Reader).is_pending());
        assert_eq!(bench.answer(400, CHUNK), "c");
        assert_eq!(bench.load(400, "a", Priority::Reader), Poll::Ready(Ok(())));
    }

    #[test]
    fn the_first_reader_to_ask_gets_the_room_that_is_left() {
        let mut bench = Bench(Cache::new(4 * SLOT_BYTES + 1_500), Store::default());
        for key in ["a", "b", "c", "d"] {
            assert!(bench.load(0, key, Priority::Reader).is_pending());
        }
        assert_eq!(bench.answer(100, CHUNK), "abc");
    }

    #[test]
    fn reading_ahead_takes_half_of_the_cache_and_yields_to_readers() {
        let mut bench = Bench::new();
        for key in ["a", "b"] {
            assert!(bench.load(0, key, Priority::ReadAhead).is_pending());
        }
        assert_eq!(bench.answer(100, CHUNK), "a");
        for key in ["c", "d"] {
            assert!(bench.load(100, key, Priority::Reader).is_pending());
        }
        assert_eq!(bench.answer(200, CHUNK), "cd");
    }

    #[test]
    fn wrong_bytes_are_an_error_and_are_read_again() {
        let mut bench = Bench::new();
        assert!(bench.load(0, "a", Priority::Reader).is_pending());
        bench.answer(0, &[8; 1_000]);
        let damaged = Failure::Fault("a is damaged: its checksum is wrong".into());
        assert_eq!(
            bench.load(0, "a", Priority::Reader),
            Poll::Ready(Err(damaged))
        );
        assert!(bench.load(FAILED_MS, "a", Priority::Reader).is_pending());
        bench.answer(FAILED_MS, CHUNK);
        assert_eq!(
            bench.load(FAILED_MS, "a", Priority::Reader),
            Poll::Ready(Ok(()))
        );
        bench.0.expire(at(FAILED_MS + IDLE_MS));
        assert_eq!(bench.0.bytes(), 0);
    }
}
