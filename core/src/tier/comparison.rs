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

/// Whether a fork may do without the last of these indexes, which is damaged. A commit deletes the index before it, so
/// one whose predecessor is still there was hardly committed. A fork's first index lists no new object.
fn may_skip_last(cx: &Context, candidates: &[Key]) -> bool {
    let [lower @ .., last] = candidates else {
        return false;
    };
    let is_first = last.name.number == 1 && !planted!(cx.turn, DamagedFirstIndexStopsFork);
    let has_predecessor = lower.last().is_some_and(|it| it.fork == last.fork);
    (is_first || has_predecessor) && cx.pointer().ok().and_then(index_of).as_ref() != Some(last)
}

fn index_of(pointer: &Pointer) -> Option<Key> {
    Key::parse(&pointer.index.as_ref()?.key)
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
            self.candidates = self.to_borrow(cx);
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
                Err(why) if why == LATER_VERSION || !may_skip_last(cx, candidates) => {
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
    fn to_borrow(&self, cx: &Context) -> Option<Vec<Key>> {
        let listed = |is_wanted: &dyn Fn(&Key) -> bool| {
            Vec::from_iter(self.indexes.iter().filter(|it| is_wanted(it)).cloned())
        };
        let Ok(pointer) = cx.pointer() else {
            let before_ms = cx.archive.source().map_or(0, |it| it.before_ms);
            return Some(listed(&|it| it.fork.time_ms < before_ms)).filter(|it| !it.is_empty());
        };
        let newer = listed(&|it| it.fork > pointer.fork);
        let mut own = listed(&|it| it.fork == pointer.fork && it.name.number >= pointer.number);
        // A recovery can commit an index that the lost quorum had passed over for a later leader's of the same number.
        let epoch = index_of(pointer)
            .filter(|it| it.fork == pointer.fork)
            .map_or(i32::MAX, |it| it.name.leader_epoch);
        let epoch = planted!(cx.turn, AdoptionIgnoresLaterEpoch => i32::MAX, else epoch);
        let highest = own
            .last()
            .map(|it| it.name)
            .filter(|it| (it.number, it.leader_epoch) > (pointer.number, epoch));
        if own.is_empty() || pointer.number == 0 {
            own.splice(..0, index_of(pointer));
        }
        if pointer.awaits_adoption {
            return (highest.is_some() || !newer.is_empty()).then(|| [own, newer].concat());
        }
        // A former leader may have put the next index without committing it. It has then deleted nothing.
        let is_ahead = highest.is_some_and(|it| {
            it.number != pointer.number + 1
                || it.leader_epoch >= cx.leader_epoch
                || !self.has_index_of(pointer)
                || staged_log_start(cx).is_ok_and(|start| start > pointer.end)
        });
        let forks = is_ahead || !newer.is_empty();
        (forks && !planted!(cx.turn, RestoredBrokerDoesNotFork)).then_some(own)
    }

    fn has_index_of(&self, pointer: &Pointer) -> bool {
        pointer.number == 0 || index_of(pointer).is_some_and(|it| self.indexes.contains(&it))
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

/// The first pointer of a fork that borrows from this index. An adoption takes all of a newer one. Otherwise the log may have
/// reused later offsets, so the fork takes only what the old pointer had, or what the log no longer has.
fn fork(cx: &mut Context, newest: Fork, mut index: Index, part: Part) -> Result<Pointer, Failure> {
    let before = cx.pointer().cloned().unwrap_or_default();
    let fork = cx.new_fork(newest.max(before.fork));
    let lowest = before.start.max(staged_log_start(cx)?);
    let is_adoption = cx.archive.awaits_adoption(cx.id.index);
    // The pointer may use only a part of an index that it borrows.
    if !is_adoption || before.index.as_ref() == Some(&part) {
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
    (pointer.unclean_epoch, pointer.unclean_start) = (before.unclean_epoch, before.unclean_start);
    Ok(pointer)
}
