//! Deletes expired objects, orphans and deleted archives.
//!
//! One rule needs no clock. Who knows that index m of a fork is committed may delete each key of that fork with a
//! number up to m, except m and what m leads to. Later indexes add only higher numbers, so even a deposed leader may.
//! Indexes go first, so that no index outlives its objects.
//!
//! An object stays while a restored topic of this cluster may borrow it. That topic adopts the highest index, after its
//! creation is committed. So a leader that knows of a later index also knows of the topic.

use std::collections::{BTreeSet, VecDeque};
use std::task::{Poll, ready};

use super::cache::Loader;
use super::reads::objects_of;
use super::store::{Call, Failure, Listing, Progress, Store};
use crate::format::archive::{Entry, Folder, Key, Name};
use crate::image::{ArchiveName, Pointer};
use crate::turn::Turn;

const DELETES_AT_ONCE: usize = 8;
/// The most keys that wait for their deletion. A later sweep finds the others.
const KEYS_MAX: usize = 4_096;

/// The highest number of this partition's objects and pages that must stay for a restored topic.
fn borrowed_number(turn: &Turn, archive: &ArchiveName, partition: u32) -> u64 {
    let number = turn
        .image
        .archives()
        .borrowed_number(archive.id(), partition);
    planted!(turn, OriginalDeletesBorrowed => 0, else number)
}

/// A restored topic has its own copy of the index.
fn is_borrowed(key: &Key, borrowed_number: u64) -> bool {
    key.folder == Folder::Data && key.name.number <= borrowed_number
}

/// Keys that no later index will list.
#[derive(Clone, Debug, Default)]
pub struct Garbage {
    keys: Vec<String>,
    /// There may be further ones, so the fork needs a sweep.
    pub(super) is_incomplete: bool,
}

impl Garbage {
    pub fn extend(&mut self, keys: impl IntoIterator<Item = String>) {
        self.keys.extend(keys);
        self.is_incomplete |= self.keys.len() > KEYS_MAX;
        self.keys.truncate(KEYS_MAX);
    }
}

/// A queue of deletions, in groups. A group begins only when the one before it is deleted.
#[derive(Clone, Debug, Default)]
pub struct Deletions {
    groups: VecDeque<Vec<String>>,
    running: Vec<(String, Call)>,
}

impl Deletions {
    /// Queues the keys of this pointer's own fork. Returns false if it has left any out.
    pub fn add(
        &mut self,
        turn: &Turn,
        archive: &ArchiveName,
        partition: u32,
        pointer: &Pointer,
        garbage: Garbage,
    ) -> bool {
        if self.groups.iter().map(Vec::len).sum::<usize>() > KEYS_MAX {
            return false;
        }
        let borrowed = borrowed_number(turn, archive, partition);
        let keys = garbage.keys.iter().filter_map(|it| Key::parse(it));
        let keys = Vec::from_iter(keys.filter(|it| !is_borrowed(it, borrowed)));
        for folder in [Folder::Index, Folder::Data] {
            let is_due =
                |it: &&Key| (&it.archive, it.fork, it.folder) == (archive, pointer.fork, folder);
            let group = Vec::from_iter(keys.iter().filter(is_due).map(Key::to_string));
            self.groups.extend(Some(group).filter(|it| !it.is_empty()));
        }
        !garbage.is_incomplete
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn poll(&mut self, store: &mut Store) -> Progress<()> {
        while let Some(group) = self.groups.front_mut() {
            let mut failure = None;
            self.running
                .retain_mut(|(key, call)| match call.delete(store, key) {
                    Poll::Pending => true,
                    Poll::Ready(result) => {
                        failure = failure.take().or(result.err());
                        group.extend(failure.is_some().then(|| key.clone()));
                        false
                    }
                });
            if let Some(failure) = failure {
                // The results of the others would come while nobody polls.
                group.extend(self.running.drain(..).map(|(key, _)| key));
                return Poll::Ready(Err(failure));
            }
            let room = (DELETES_AT_ONCE - self.running.len()).min(group.len());
            if room == 0 && !self.running.is_empty() {
                return Poll::Pending;
            }
            self.running.extend(
                group
                    .drain(group.len() - room..)
                    .map(|it| (it, Call::default())),
            );
            if self.running.is_empty() {
                self.groups.pop_front();
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Lists a fork or a whole archive, and deletes what is not needed.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The committed pointer, until its index is read. `None` for a deleted archive.
    pointer: Option<Pointer>,
    /// The entries of that index whose keys are not in `needed` yet.
    entries: Vec<Entry>,
    needed: BTreeSet<Name>,
    /// Keys with a higher number stay.
    number: u64,
    borrowed_number: u64,
    /// The listings that are left. The last is first.
    listings: Vec<Listing>,
    deletions: Deletions,
}

impl Sweep {
    pub fn of_fork(archive: &ArchiveName, partition: u32, pointer: &Pointer, turn: &Turn) -> Sweep {
        let prefix = |folder: Folder| folder.of_fork(archive, partition, pointer.fork);
        Sweep {
            pointer: Some(pointer.clone()),
            number: pointer.number + u64::from(planted!(turn, CollectorTakesNextNumber)),
            borrowed_number: borrowed_number(turn, archive, partition),
            ..Sweep::of(prefix)
        }
    }

    pub fn of_archive(archive: &ArchiveName) -> Sweep {
        Sweep::of(|folder| folder.of_archive(archive))
    }

    fn of(prefix: impl Fn(Folder) -> String) -> Sweep {
        Sweep {
            pointer: None,
            entries: Vec::new(),
            needed: BTreeSet::new(),
            number: u64::MAX,
            borrowed_number: 0,
            listings: [Folder::Data, Folder::Index]
                .map(|it| Listing::new(prefix(it)))
                .into(),
            deletions: Deletions::default(),
        }
    }

    /// Keeps only the name, to save memory. A key of another fork has another random draw, so its name matches none here.
    fn keep(&mut self, key: &str) {
        self.needed.extend(Key::parse(key).map(|it| it.name));
    }

    pub fn poll(&mut self, loader: &mut Loader) -> Progress<()> {
        if let Some(pointer) = &self.pointer {
            let part = pointer.index.clone().ok_or(Failure::Outdated)?;
            self.entries
                .clone_from(&ready!(loader.index(&part))?.entries);
            self.keep(&part.key);
            self.pointer = None;
        }
        while let Some(entry) = self.entries.last().cloned() {
            let objects = if entry.is_page {
                ready!(objects_of(loader, &entry))?
            } else {
                Vec::new()
            };
            self.entries.pop();
            self.entries.extend(objects);
            self.keep(&entry.part.key);
        }
        while let Some(listing) = self.listings.last_mut() {
            ready!(self.deletions.poll(loader.store))?;
            let Some(mut keys) = ready!(listing.next(loader.store))? else {
                self.listings.pop();
                continue;
            };
            let is_garbage = |it: Key| {
                it.name.number <= self.number
                    && !self.needed.contains(&it.name)
                    && !is_borrowed(&it, self.borrowed_number)
            };
            keys.retain(|it| Key::parse(it).is_some_and(is_garbage));
            self.deletions.groups.push_back(keys);
        }
        Poll::Ready(Ok(()))
    }
}
