//! Finds batches in an archive, by offset or by timestamp: from the index through a page and a table to a chunk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Bytes;

use super::cache::{Kind, Loader, Priority};
use super::store::{Failure, Progress};
use crate::api::AbortedTransaction;
use crate::batch::{BatchHeader, parse_header};
use crate::format::archive::{Entry, Table};
use crate::ids::PartitionId;
use crate::image::Pointer;

/// The chunks that one Get reads ahead.
const CHUNKS_AHEAD: usize = 8;
/// The runs of that size that are read ahead. Their Gets overlap, which hides the latency of a bucket.
const RUNS_AHEAD: usize = 5;
const POSITIONS_MAX: usize = 4_096;

/// Which batch a reader wants, at or after its offset.
#[derive(Clone, Copy, Debug)]
pub enum Wanted {
    /// The first.
    Next,
    /// The first with a record of at least this timestamp.
    Time(i64),
    /// One with at least this timestamp, and no earlier batch has as large a one. It is usually the largest of all.
    MaxTime(i64),
}

/// A reader's way into an archive. It keeps the page or object that it has reached, because the cache may not.
#[derive(Clone, Debug)]
pub struct Cursor {
    offset: i64,
    wanted: Wanted,
    /// The timestamp that the wanted batch must reach, as far as the way so far shows.
    timestamp: i64,
    entry: Option<Entry>,
    table: Option<Arc<Table>>,
}

/// The wanted batch, and the later ones of its chunk.
#[derive(Clone, Debug)]
pub struct Found {
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// The timestamp that a record of the first batch must reach.
    pub timestamp: i64,
    /// The memory that each of the batches keeps alive.
    pub chunk_bytes: usize,
    /// The table of their object.
    pub table: Arc<Table>,
}

impl Found {
    /// The aborted transactions that overlap these offsets.
    pub fn aborted(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let all = self.table.aborted.iter();
        let overlapping = all.filter(|it| it.marker_offset >= from && it.first_offset < to);
        Vec::from_iter(overlapping.map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
        }))
    }
}

/// The offsets and the largest timestamp of a page, an object, a chunk or a batch.
struct Span {
    start: i64,
    end: i64,
    max_timestamp: i64,
}

/// Stands for the start of a span within which a fork ends. Its largest timestamp may be that of a record beyond that end,
/// so [`Cursor::choose`] must treat it like a span that begins below the offset.
const PARTLY_USED: i64 = i64::MIN;

fn spans_of(entries: &[Entry], end: i64) -> impl Iterator<Item = Span> + Clone + '_ {
    entries.iter().map(move |it| Span {
        start: if it.end > end || it.is_cut() {
            PARTLY_USED
        } else {
            it.start
        },
        end: it.end,
        max_timestamp: it.max_timestamp,
    })
}

fn batches_in(mut chunk: Bytes) -> impl Iterator<Item = (BatchHeader, Bytes)> {
    std::iter::from_fn(move || {
        let header = parse_header(&chunk).ok()?;
        Some((header, chunk.split_to(header.size)))
    })
}

impl Cursor {
    pub fn new(offset: i64, wanted: Wanted) -> Cursor {
        Cursor {
            offset,
            wanted,
            timestamp: match wanted {
                Wanted::Next => i64::MIN,
                Wanted::Time(at_least) | Wanted::MaxTime(at_least) => at_least,
            },
            entry: None,
            table: None,
        }
    }

    /// The reader wants nothing below this offset. It rises past what cannot hold the wanted batch.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Starts over from this offset, unless the cursor is beyond it.
    pub fn skip_to(&mut self, offset: i64) {
        if offset > self.offset {
            *self = Cursor::new(offset, self.wanted);
        }
    }

    /// The first span that may hold the wanted batch. The largest timestamp of a span that begins below the offset may
    /// be that of a deleted record, so only the later spans raise the timestamp that is wanted.
    fn choose(&mut self, mut spans: impl Iterator<Item = Span> + Clone) -> Option<usize> {
        if matches!(self.wanted, Wanted::MaxTime(_)) {
            let later = spans.clone().filter(|it| it.start >= self.offset);
            self.timestamp = later.fold(self.timestamp, |most, it| most.max(it.max_timestamp));
        }
        spans.position(|it| it.end > self.offset && it.max_timestamp >= self.timestamp)
    }

    /// Finds the wanted batch. With `None` the archive lacks it, and the offset is at the archive's end.
    pub fn find(&mut self, loader: &mut Loader, pointer: &Pointer) -> Progress<Option<Found>> {
        self.skip_to(pointer.start);
        if pointer.max_timestamp < self.timestamp {
            self.skip_to(pointer.end);
        }
        while self.offset < pointer.end {
            match ready!(self.descend(loader, pointer))? {
                Ok(found) => return Poll::Ready(Ok(Some(found))),
                Err(end) => self.skip_to(end.min(pointer.end)),
            }
        }
        Poll::Ready(Ok(None))
    }

    /// Returns the wanted batch, or else the end of a span that lacks it.
    fn descend(&mut self, loader: &mut Loader, pointer: &Pointer) -> Progress<Result<Found, i64>> {
        let object = match ready!(self.reach_object(loader, pointer))? {
            Ok(object) => object,
            Err(end) => return Poll::Ready(Ok(Err(end))),
        };
        let table = match &self.table {
            Some(table) => table.clone(),
            None => ready!(loader.table(&object.part))?,
        };
        self.table = Some(table.clone());
        let end = object.end.min(pointer.end);
        if table.chunks.last().is_none_or(|it| it.end < end) {
            return Poll::Ready(Err(lacks(&object.part.key, end - 1)));
        }
        let starts = [object.start]
            .into_iter()
            .chain(table.chunks.iter().map(|it| it.end));
        let spans = table
            .chunks
            .iter()
            .zip(starts)
            .take_while(|(_, start)| *start < end);
        let spans = spans.map(|(it, start)| Span {
            start: if it.end > end { PARTLY_USED } else { start },
            end: it.end.min(end),
            max_timestamp: it.max_timestamp,
        });
        let Some(chunk) = self.choose(spans).map(|it| table.chunks[it]) else {
            return Poll::Ready(Ok(Err(end)));
        };
        let bytes = ready!(loader.chunk(&chunk.part(&object.part.key)))?;
        let mut batches = Vec::from_iter(batches_in(bytes));
        if batches.last().map(|(it, _)| it.next_offset()) != Some(chunk.end) {
            return Poll::Ready(Err(lacks(&object.part.key, chunk.end - 1)));
        }
        batches.retain(|(it, _)| it.base_offset < end);
        let spans = batches.iter().map(|(it, _)| Span {
            start: it.base_offset,
            end: it.next_offset(),
            max_timestamp: it.max_record_timestamp(),
        });
        let found = self.choose(spans).map(|first| Found {
            batches: batches.split_off(first),
            timestamp: self.timestamp,
            chunk_bytes: chunk.len as usize,
            table,
        });
        Poll::Ready(Ok(found.ok_or(chunk.end.min(end))))
    }

    /// Returns the object that may hold the wanted batch, or else the end of a span that lacks it.
    fn reach_object(
        &mut self,
        loader: &mut Loader,
        pointer: &Pointer,
    ) -> Progress<Result<Entry, i64>> {
        // The next index replaces a page that holds the start, and deletes it.
        self.entry
            .take_if(|it| it.is_page && it.start <= pointer.start);
        if self.entry.is_none() {
            let part = pointer.index.as_ref().ok_or(Failure::Outdated)?;
            let index = ready!(loader.index(part))?;
            if index.start > pointer.start || index.end() < pointer.end {
                return Poll::Ready(Err(lacks(&part.key, self.offset)));
            }
            self.enter(&index.entries, pointer.end);
        }
        let mut end = pointer.end;
        if let Some(page) = self.entry.clone().filter(|it| it.is_page) {
            self.enter(&ready!(objects_of(loader, &page))?, pointer.end);
            end = page.end;
        }
        Poll::Ready(Ok(self.entry.clone().ok_or(end)))
    }

    /// Moves to the first of these entries that may hold the wanted batch below `end`, or to none.
    fn enter(&mut self, entries: &[Entry], end: i64) {
        let entries = &entries[..entries.partition_point(|it| it.start < end)];
        let chosen = self.choose(spans_of(entries, end));
        self.entry = chosen.map(|it| entries[it].clone());
    }
}

fn lacks(key: &str, offset: i64) -> Failure {
    Failure::Fault(format!("{key} is damaged: it lacks offset {offset}"))
}

/// The objects of a page.
pub fn objects_of(loader: &mut Loader, page: &Entry) -> Progress<Vec<Entry>> {
    let objects = ready!(loader.page(&page.part))?.objects_of(page);
    Poll::Ready(objects.map_err(|it| Failure::damaged(&page.part.key, it)))
}

fn object_at(loader: &mut Loader, pointer: &Pointer, offset: i64) -> Progress<Option<Entry>> {
    if offset >= pointer.end {
        return Poll::Ready(Ok(None));
    }
    let reached = Cursor::new(offset, Wanted::Next).reach_object(loader, pointer);
    reached.map_ok(Result::ok)
}

/// Detects the readers that go through an archive in order, and reads ahead for them.
#[derive(Clone, Debug, Default)]
pub struct ReadAhead {
    /// The bytes that a reader has got in order, by the offset at which it will go on.
    positions: BTreeMap<(PartitionId, i64), u64>,
}

impl ReadAhead {
    /// Records a response with these offsets and bytes. Returns how many bytes its reader has got in order.
    pub fn served(&mut self, id: PartitionId, offsets: std::ops::Range<i64>, bytes: u64) -> u64 {
        let total = self.positions.remove(&(id, offsets.start)).unwrap_or(0) + bytes;
        // Most positions are of readers that have left. A reader that is forgotten is detected again.
        if self.positions.len() >= POSITIONS_MAX {
            self.positions.clear();
        }
        self.positions.insert((id, offsets.end), total);
        total
    }

    /// Requests the rest of the run of chunks that holds `offset`, and the next runs.
    pub fn request(loader: &mut Loader, pointer: &Pointer, mut offset: i64) -> Progress<()> {
        let mut runs = 0;
        let mut next = object_at(loader, pointer, offset);
        while runs < RUNS_AHEAD
            && let Some(object) = ready!(next)?
        {
            next = object_at(loader, pointer, object.end);
            // No Get of the next object can begin without its table.
            if let Poll::Ready(Ok(Some(next))) = &next {
                _ = loader.table(&next.part);
            }
            let table = ready!(loader.table(&object.part))?;
            while runs < RUNS_AHEAD && offset < object.end.min(pointer.end) {
                let first = table.chunks.partition_point(|it| it.end <= offset);
                let run = table.chunks[first..]
                    .iter()
                    .take(CHUNKS_AHEAD - first % CHUNKS_AHEAD);
                offset = run
                    .clone()
                    .next_back()
                    .map_or(object.end, |it| it.end.min(object.end));
                let parts = Vec::from_iter(run.map(|it| it.part(&object.part.key)));
                let Loader {
                    cache, store, now, ..
                } = loader;
                cache.request(store, *now, Kind::Chunk, &parts, Priority::ReadAhead);
                runs += 1;
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::RemoteDone;
    use crate::format::archive::{Index, Page};
    use crate::image::Part;
    use crate::tier::cache::Cache;
    use crate::tier::store::Store;
    use crate::time::Instant;

    #[test]
    fn a_reader_that_waits_for_a_page_does_not_need_the_index_again() {
        let object = |start: i64| Entry {
            part: Part::of(format!("object {start}"), 0, &[0]),
            start,
            end: start + 10,
            ..Entry::default()
        };
        let page = Page {
            entries: vec![object(10), object(20)],
        };
        let paged = page.entry(Part::of("page".into(), 0, &page.encode()));
        let index = Index {
            entries: vec![object(0), paged],
            ..Index::default()
        };
        let pointer = Pointer {
            end: 30,
            index: Some(Part::of("index".into(), 0, &index.encode())),
            ..Pointer::default()
        };
        // Each new part evicts the last one.
        let (mut cache, mut store) = (Cache::new(1), Store::default());
        let mut cursor = Cursor::new(25, Wanted::Next);
        let mut keys = Vec::new();
        for bytes in [index.encode(), page.encode(), Bytes::new()] {
            let mut loader = Loader {
                cache: &mut cache,
                store: &mut store,
                now: Instant(0),
                priority: Priority::Reader,
            };
            assert!(cursor.find(&mut loader, &pointer).is_pending());
            for (op, request) in store.take_requests() {
                store.completed(op, Ok(RemoteDone::Data(bytes.clone())));
                cache.receive(&mut store, Instant(0), op);
                keys.push(request.key().to_owned());
            }
        }
        assert_eq!(keys, ["index", "page", "object 20"]);
    }
}
