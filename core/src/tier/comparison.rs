//! Compares a pointer with the indexes in the store, before a leader uploads, collects or drops a local segment.
//!
//! The metadata goes back with a recovery or a restored backup, and the broker cannot always know. The store is then
//! ahead. The leader begins a fork, which borrows what the pointer had, and never deletes anything of the old fork.

use std::task::{Poll, ready};

use bytes::Bytes;

use super::context::{Context, pointer_to};
use super::same_store::SameStoreCheck;
use super::store::{Call, Failure, Listing, Progress};
use crate::format::archive::{Folder, Index, Key, LATER_VERSION};
use crate::image::{Fork, Part, Pointer};

#[derive(Clone, Debug)]
pub struct Comparison {
    same_store: SameStoreCheck,
    listing: Listing,
    /// The partition's indexes, in ascending order.
    indexes: Vec<Key>,
    /// The indexes that a new fork may borrow, once the listing has ended. The last is tried first.
    candidates: Option<Vec<Key>>,
    /// The bytes of the last candidate that could not be decoded.
    damaged: Option<Bytes>,
    borrowed: Option<Borrowed>,
    call: Call,
}

/// The index from which a new fork borrows.
#[derive(Clone, Debug)]
struct Borrowed {
    index: Index,
    part: Part,
    /// Its bytes, while they must still be put under `part`.
    to_copy: Option<Bytes>,
    is_copy: bool,
    /// Its number, if it is of the archive from which the topic is restored; otherwise 0.
    adopted_number: u64,
}

impl Borrowed {
    /// A restore borrows from a copy in its own archive. The original's leader deletes this index with its next upload.
    fn new(cx: &mut Context, key: &Key, index: Index, bytes: Bytes) -> Borrowed {
        let (mut key, is_foreign) = (key.clone(), key.archive != cx.name());
        if is_foreign && !planted!(cx.turn, RestoreNeedsIndexOfOriginal) {
            (key.archive, key.name.draw) = (cx.name(), cx.draws.number());
        }
        Borrowed {
            index,
            part: Part::of(key.to_string(), 0, &bytes),
            to_copy: (is_foreign && key.archive == cx.name()).then_some(bytes),
            is_copy: false,
            adopted_number: if is_foreign { key.name.number } else { 0 },
        }
    }
}

/// The highest log start that the replica has staged.
fn staged_log_start(cx: &Context) -> Result<i64, Failure> {
    let log = cx.replica()?.log();
    Ok(log.start().max(log.pending_start()))
}

/// An empty pointer at the log start, with which a partition's archive begins.
pub fn first_pointer(cx: &mut Context) -> Result<Pointer, Failure> {
    Ok(Pointer::empty(
        cx.new_fork(Fork::default()),
        staged_log_start(cx)?,
    ))
}

impl Comparison {
    pub fn new(cx: &Context) -> Comparison {
        let source = cx.archive.source().filter(|_| cx.pointer().is_err());
        let archive = source.map_or(cx.name(), |it| it.name.clone());
        Comparison {
            same_store: SameStoreCheck::default(),
            listing: Listing::new(Folder::Index.of_partition(&archive, cx.id.index)),
            indexes: Vec::new(),
            candidates: None,
            damaged: None,
            borrowed: None,
            call: Call::default(),
        }
    }

    /// Returns the pointer that must be committed, or `None` if the current one is right.
    pub fn poll(&mut self, cx: &mut Context) -> Progress<Option<Pointer>> {
        ready!(
            self.same_store
                .poll(cx.turn, cx.node_keys, cx.loader.store, &[])
        )?;
        while let Some(keys) = ready!(self.listing.next(cx.loader.store))? {
            self.indexes
                .extend(keys.iter().filter_map(|it| Key::parse(it)));
        }
        if self.candidates.is_none() {
            self.indexes.sort();
            self.candidates = self.to_borrow(cx)?;
        }
        if self.candidates.is_none() {
            return Poll::Ready(self.without_fork(cx));
        }
        let newest = self
            .indexes
            .iter()
            .map(|it| it.fork)
            .max()
            .unwrap_or_default();
        if self.borrowed.is_none() {
            self.borrowed = ready!(self.read_highest(cx))?;
        }
        let Some(borrowed) = &mut self.borrowed else {
            return Poll::Ready(fork(cx, newest, Index::default(), Part::default()).map(Some));
        };
        if let Some(bytes) = &borrowed.to_copy {
            ready!(
                self.call
                    .put(cx.loader.store, &borrowed.part.key, || vec![bytes.clone()])
            )?;
            (borrowed.to_copy, borrowed.is_copy) = (None, true);
        }
        if borrowed.is_copy {
            ready!(cx.loader.index(&borrowed.part))?;
        }
        let mut pointer = fork(cx, newest, borrowed.index.clone(), borrowed.part.clone())?;
        pointer.adopted_number = pointer.adopted_number.max(borrowed.adopted_number);
        Poll::Ready(Ok(Some(pointer)))
    }

    /// Reads the highest candidate that is intact; `None` if there is no candidate.
    fn read_highest(&mut self, cx: &mut Context) -> Progress<Option<Borrowed>> {
        let candidates = self.candidates.get_or_insert_default();
        while let Some(key) = candidates.last() {
            let text = key.to_string();
            let bytes = ready!(self.call.get(cx.loader.store, &text, None))?;
            match Index::decode(&bytes) {
                Ok(index) => return Poll::Ready(Ok(Some(Borrowed::new(cx, key, index, bytes)))),
                Err(why) if candidates.len() == 1 || why == LATER_VERSION => {
                    return Poll::Ready(Err(Failure::damaged(&text, why)));
                }
                // A Put has stored other bytes. Its leader has then tried again, or has not committed the index.
                Err(_) if self.damaged.as_ref() == Some(&bytes) => drop(candidates.pop()),
                // It may be only this Get that has returned other bytes.
                Err(_) => self.damaged = Some(bytes),
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The indexes from which a new fork must borrow; `None` if the store is not ahead of the pointer.
    fn to_borrow(&self, cx: &Context) -> Result<Option<Vec<Key>>, Failure> {
        let of_fork =
            |fork| Vec::from_iter(self.indexes.iter().filter(|it| it.fork == fork).cloned());
        let forks = self.indexes.iter().map(|it| it.fork);
        let Ok(pointer) = cx.pointer() else {
            let before_ms = cx.archive.source().map_or(0, |it| it.before_ms);
            return Ok(forks.filter(|it| it.time_ms < before_ms).max().map(of_fork));
        };
        let newer = forks.max().filter(|it| *it > pointer.fork);
        let mut own = of_fork(pointer.fork);
        own.retain(|it| it.name.number >= pointer.number);
        // A recovery can commit an index that the lost quorum had passed over for a later leader's of the same number.
        let index = pointer.index.as_ref().and_then(|it| Key::parse(&it.key));
        let epoch = index
            .filter(|it| it.fork == pointer.fork)
            .map_or(i32::MAX, |it| it.name.leader_epoch);
        let epoch = planted!(cx.turn, AdoptionIgnoresLaterEpoch => i32::MAX, else epoch);
        let highest = own
            .last()
            .map(|it| it.name)
            .filter(|it| (it.number, it.leader_epoch) > (pointer.number, epoch));
        if pointer.awaits_adoption {
            return Ok(newer.map(of_fork).or(highest.map(|_| own)));
        }
        // A former leader may have put the next index without committing it. It has then deleted nothing.
        let is_ahead = highest.is_some_and(|it| {
            it.number != pointer.number + 1
                || it.leader_epoch >= cx.leader_epoch
                || !self.has_index_of(pointer)
                || staged_log_start(cx).is_ok_and(|start| start > pointer.end)
        });
        if !(is_ahead || newer.is_some()) || planted!(cx.turn, RestoredBrokerDoesNotFork) {
            return Ok(None);
        }
        if own.is_empty() {
            own.extend(pointer.index.iter().filter_map(|it| Key::parse(&it.key)));
        }
        Ok(Some(own))
    }

    fn has_index_of(&self, pointer: &Pointer) -> bool {
        let key = pointer.index.as_ref().and_then(|it| Key::parse(&it.key));
        pointer.number == 0 || key.is_some_and(|it| self.indexes.contains(&it))
    }

    fn without_fork(&self, cx: &mut Context) -> Result<Option<Pointer>, Failure> {
        let current = cx.pointer().ok().filter(|it| it.fork != Fork::default());
        let Some(current) = current else {
            return first_pointer(cx).map(Some);
        };
        let mut pointer = current.clone();
        pointer.awaits_adoption = false;
        // A former leader may have deleted more before the topic was tiered.
        if staged_log_start(cx)? > pointer.end {
            pointer = pointer.raised_to(staged_log_start(cx)?);
        }
        match &pointer.index {
            Some(Part { key, .. }) if !current.is_empty() && !self.has_index_of(current) => {
                Err(Failure::Fault(format!(
                    "the store lacks the index {key}, so it may be the wrong store"
                )))
            }
            _ => Ok((pointer != *current).then_some(pointer)),
        }
    }
}

/// The first pointer of a fork that borrows from this index. An adoption takes all of it. Otherwise the log may have
/// reused later offsets, so the fork takes only what the old pointer had, or what the log no longer has.
fn fork(cx: &mut Context, newest: Fork, mut index: Index, part: Part) -> Result<Pointer, Failure> {
    let before = cx.pointer().cloned().unwrap_or_default();
    let fork = cx.new_fork(newest.max(before.fork));
    let lowest = before.start.max(staged_log_start(cx)?);
    let is_adoption = cx.archive.awaits_adoption(cx.id.index);
    if !is_adoption {
        index.cut(before.end.max(lowest));
    }
    let mut pointer = if index.end() >= lowest && index.end() > index.start {
        pointer_to(&index, part, &Pointer::empty(fork, 0)).raised_to(before.start)
    } else if is_adoption {
        Pointer::empty(fork, lowest.max(index.end()))
    } else {
        Pointer::empty(fork, lowest)
    };
    pointer.adopted_number = before.adopted_number;
    Ok(pointer)
}
