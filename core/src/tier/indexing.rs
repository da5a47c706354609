//! Writes a partition's next index: the committed one without what the start has passed, and with a new object.
//!
//! Once a leader has tried to put an index, it commits that content before it builds another. The highest index of a
//! fork is therefore the committed one or its successor, and a restore needs nothing else.

use std::task::{Poll, ready};

use super::collector::Garbage;
use super::context::{Context, pointer_to};
use super::reads::objects_of;
use super::store::{Call, Failure, Progress};
use super::upload::Putting;
use crate::format::archive::{Entry, Folder, Index, Key, Page};
use crate::image::{MIRROR_SOURCE, Part, Pointer};

#[derive(Clone, Debug)]
pub struct Indexing {
    object: Option<Entry>,
    index: Option<Index>,
    /// The page that is being put, and the place of its first object in the index.
    paging: Option<(usize, Putting)>,
    /// Whether the content of the index is final.
    is_built: bool,
    /// The current attempt, and whether its Put is done.
    attempt: Option<(Part, bool)>,
    failures: u16,
    call: Call,
    /// What nothing needs once the index is committed.
    pub(super) garbage: Garbage,
}

impl Indexing {
    pub fn new(object: Option<Entry>) -> Indexing {
        Indexing {
            object,
            index: None,
            paging: None,
            is_built: false,
            attempt: None,
            failures: 0,
            call: Call::default(),
            garbage: Garbage::default(),
        }
    }

    /// Prepares another attempt, with a new key. If no Put of the index has begun, the job is over instead, and the
    /// result has the keys that it leaves behind.
    pub fn failed(&mut self) -> Option<Vec<String>> {
        if !self.is_built {
            let page = self.paging.take().map(|(_, it)| it.key().into());
            let object = self.object.take().map(|it| it.part.key);
            return Some(page.into_iter().chain(object).collect());
        }
        self.garbage
            .extend(self.attempt.take().map(|(it, _)| it.key));
        (self.call, self.failures) = (Call::default(), self.failures.saturating_add(1));
        None
    }

    pub fn poll(&mut self, cx: &mut Context) -> Progress<Pointer> {
        if !self.is_built {
            ready!(self.build(cx))?;
            self.is_built = true;
        }
        let index = self.index.as_ref().ok_or(Failure::Outdated)?;
        let (part, is_put) = match &mut self.attempt {
            Some(attempt) => attempt,
            none => none.insert((
                Part::of(
                    cx.new_key(Folder::Index, self.failures)?,
                    0,
                    &index.encode(),
                ),
                false,
            )),
        };
        if !*is_put {
            ready!(
                self.call
                    .put(cx.loader.store, &part.key, || vec![index.encode()])
            )?;
            *is_put = true;
        }
        // This reads it back, and leaves it in the cache.
        ready!(cx.loader.index(part))?;
        let before = cx.pointer()?;
        let mut pointer = pointer_to(index, part.clone(), before);
        pointer.number += 1;
        if self.object.is_some() {
            pointer.uploaded_ms = cx.turn.now.wall_ms;
        }
        // Borrowed objects are the oldest.
        let oldest = index
            .entries
            .first()
            .and_then(|it| Key::parse(&it.part.key));
        if oldest.is_none_or(|it| it.archive == cx.name()) {
            pointer.adopted_number = 0;
        }
        note_unclean_election(cx, &mut pointer)?;
        self.garbage
            .extend(before.index.iter().map(|it| it.key.clone()));
        Poll::Ready(Ok(pointer))
    }

    fn build(&mut self, cx: &mut Context) -> Progress<()> {
        let pointer = cx.pointer()?;
        let index = match &mut self.index {
            Some(index) => index,
            none => {
                let mut index = ready!(committed_index(cx))?;
                // The old index may be the very thing that is lost, so an empty archive does without it.
                self.garbage.is_incomplete |= pointer.is_empty() && pointer.bytes > 0;
                match self.object.clone() {
                    Some(object) if object.end <= pointer.start => {
                        self.garbage.extend([object.part.key])
                    }
                    Some(object)
                        if object.start <= pointer.start || object.start == index.end() =>
                    {
                        index.entries.push(object)
                    }
                    Some(_) => return Poll::Ready(Err(Failure::Outdated)),
                    None => {}
                }
                none.insert(index)
            }
        };
        if self.paging.is_none() {
            ready!(trim(cx, index, &mut self.garbage))?;
            self.paging = next_page(cx, index)?;
        }
        if let Some((first, putting)) = &mut self.paging {
            let page = ready!(putting.poll(cx))?;
            index
                .entries
                .splice(*first..*first + cx.config.page_entries, [page]);
            self.paging = None;
        }
        Poll::Ready(Ok(()))
    }
}

/// Records where the last unclean election has begun to reuse offsets, before the disks may drop that offset.
fn note_unclean_election(cx: &Context, pointer: &mut Pointer) -> Result<(), Failure> {
    let loss = cx.turn.image.partition(cx.id).and_then(|it| it.loss);
    if let Some(loss) = loss.filter(|it| it.leader_epoch > pointer.unclean_epoch) {
        let log = cx.replica()?.log();
        let (_, start) = log.epoch_end(loss.leader_epoch - 1, cx.leader_epoch);
        if start <= pointer.end {
            (pointer.unclean_epoch, pointer.unclean_start) = (loss.leader_epoch, start);
        }
    }
    Ok(())
}

/// The committed index, as far as the pointer uses it, with the topic's current description.
fn committed_index(cx: &mut Context) -> Progress<Index> {
    let pointer = cx.pointer()?;
    let topic = cx.turn.image.topic_of(cx.id).ok_or(Failure::Outdated)?;
    let mut index = Index {
        topic: topic.name().into(),
        // A restored topic is no mirror.
        configs: Vec::from_iter(
            topic
                .configs()
                .iter()
                .filter(|it| it.key != MIRROR_SOURCE)
                .cloned(),
        ),
        partitions: topic.partitions(),
        start: pointer.start,
        entries: Vec::new(),
    };
    if let Some(part) = pointer.index.as_ref().filter(|_| !pointer.is_empty()) {
        index
            .entries
            .clone_from(&ready!(cx.loader.index(part))?.entries);
        index.cut(pointer.end);
    }
    Poll::Ready(Ok(index))
}

/// Drops the entries below the start. If a page then comes first, its objects replace it.
fn trim(cx: &mut Context, index: &mut Index, garbage: &mut Garbage) -> Progress<()> {
    while let Some(first) = index.entries.first().cloned() {
        let replacement = match (first.end <= index.start, first.is_page) {
            (false, false) => break,
            (false, true) => ready!(objects_of(&mut cx.loader, &first))?,
            (true, is_page) => {
                garbage.is_incomplete |= is_page;
                Vec::new()
            }
        };
        index.entries.splice(..1, replacement);
        garbage.extend([first.part.key]);
    }
    Poll::Ready(Ok(()))
}

/// The place of the first object that a new page may take. The first entry stays an object. So does one that a fork has
/// cut, because its largest timestamp may be that of a record beyond the cut, and a page would hide that.
fn first_to_page(entries: &[Entry]) -> usize {
    let stays = |it: &Entry| it.is_page || it.is_cut();
    entries.iter().rposition(stays).unwrap_or(0) + 1
}

/// Begins a page of the oldest such objects, if there are enough.
fn next_page(cx: &mut Context, index: &Index) -> Result<Option<(usize, Putting)>, Failure> {
    let first = first_to_page(&index.entries);
    let Some(objects) = index.entries.get(first..first + cx.config.page_entries) else {
        return Ok(None);
    };
    let page = Page {
        entries: objects.to_vec(),
    };
    let bytes = page.encode();
    let entry = page.entry(Part::of(cx.new_key(Folder::Data, 0)?, 0, &bytes));
    Ok(Some((first, Putting::new(Vec::new(), entry, vec![bytes]))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_page_takes_an_object_that_a_fork_has_cut() {
        let object = |start| Entry {
            start,
            end: start + 10,
            ..Entry::default()
        };
        let mut index = Index {
            entries: [0, 10, 20].map(object).into(),
            ..Index::default()
        };
        assert_eq!(first_to_page(&index.entries), 1);
        index.cut(25);
        index.entries.push(object(25));
        assert_eq!(first_to_page(&index.entries), 3);
    }
}
