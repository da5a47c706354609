//! Uploads one object: reads and verifies the batches after the pointer's end, puts them, and reads them back.

use std::task::{Poll, ready};

use bytes::Bytes;

use super::context::Context;
use super::store::{Call, Failure, Progress};
use crate::batch::{AbortedRange, headers_in};
use crate::disk::{DiskDone, DiskResult};
use crate::format::archive::{Entry, Folder, ObjectBuilder};
use crate::ids::{OpId, OpOwner};
use crate::image::Part;
use crate::log::{AbortSearch, ColdRead, OffsetRange, ReadPlan, SegmentVerifier, Verified};
use crate::storage::{TierUpdate, piece_bytes};

/// The chunks that one Get reads back.
const CHUNKS_AT_ONCE: usize = 8;

/// Reads the batches of an object from the log, and the aborted transactions among them.
#[derive(Clone, Debug)]
pub struct Gathering {
    builder: ObjectBuilder,
    /// The object ends at this offset or before.
    until: i64,
    /// [`Log::swaps`](crate::log::Log::swaps) at the beginning. A swap may remove markers.
    swaps: u64,
    verifier: SegmentVerifier,
    search: Option<AbortSearch>,
    read: Option<(OpId, ColdRead)>,
    /// The last page of the batch index that storage was given.
    page: Option<ColdRead>,
}

impl Gathering {
    pub fn new(cx: &Context, until: i64) -> Result<Gathering, Failure> {
        let (replica, from) = (cx.replica()?, cx.pointer()?.end);
        Ok(Gathering {
            builder: ObjectBuilder::new(from),
            until: planted!(cx.turn, UploadPassesStableOffset => replica.high_watermark(), else until),
            swaps: replica.log().swaps(),
            verifier: SegmentVerifier::new(from, piece_bytes(cx.turn.config)),
            search: None,
            read: None,
            page: None,
        })
    }

    pub fn poll(&mut self, cx: &mut Context) -> Progress<Putting> {
        loop {
            let log = cx.replica()?.log();
            if log.swaps() != self.swaps || log.start() > self.builder.entry().start {
                return Poll::Ready(Err(Failure::Outdated));
            }
            if let Some((op, read)) = self.read.take() {
                let Some(result) = cx.disk_results.remove(&op) else {
                    self.read = Some((op, read));
                    return Poll::Pending;
                };
                ready!(self.take_read(cx, read, result))?;
                continue;
            }
            let read = match &mut self.search {
                Some(search) => match search.advance(log) {
                    Some(read) if self.page.as_ref() == Some(&read) => {
                        return Poll::Ready(Err(unreadable(cx, &read, read.range(1))));
                    }
                    Some(read) => Some(read),
                    None => {
                        let aborted = search.clone().into_found();
                        return Poll::Ready(self.finish(cx, &aborted));
                    }
                },
                None => self.next_read(cx)?,
            };
            self.read = read.map(|it| (cx.turn.disk_for(OpOwner::Tiers, it.request()), it));
        }
    }

    /// Takes the next batches from memory, or returns the read for them. After the last, it begins the search.
    fn next_read(&mut self, cx: &Context) -> Result<Option<ColdRead>, Failure> {
        let log = cx.replica()?.log();
        let Entry {
            start, end, bytes, ..
        } = *self.builder.entry();
        if end >= self.until || bytes >= cx.config.object_bytes {
            let range = (start < end).then_some(OffsetRange {
                from: start,
                to: end,
            });
            self.search = Some(AbortSearch::new(range.ok_or(Failure::Outdated)?));
            return Ok(None);
        }
        if self.verifier.offset() != end {
            self.verifier.skip_to(end);
        }
        if let Some(read) = self.verifier.next_read(log) {
            return Ok(Some(read));
        }
        let max_bytes = (cx.config.object_bytes - bytes) as usize;
        match log.below(log.end()).read(end, max_bytes, true) {
            // A batch of the tail is two pieces.
            Ok(ReadPlan::Records(pieces)) => self.add(cx, pieces.chunks(2)),
            _ => return Err(Failure::Outdated),
        }
        Ok(None)
    }

    fn add<'a>(&mut self, cx: &Context, batches: impl Iterator<Item = &'a [Bytes]>) {
        for pieces in batches {
            let entry = self.builder.entry();
            let header = headers_in(pieces).next();
            match header.filter(|it| it.next_offset() <= self.until) {
                _ if entry.bytes >= cx.config.object_bytes => return,
                Some(header) => self.builder.push(&header, pieces, cx.config.chunk_bytes),
                None => return self.until = entry.end,
            }
        }
    }

    fn take_read(&mut self, cx: &mut Context, read: ColdRead, result: DiskResult) -> Progress<()> {
        if self.search.is_some() {
            let Ok(DiskDone::Data(bytes)) = result else {
                return Poll::Ready(Err(unreadable(cx, &read, read.range(1))));
            };
            // The step after the update polls this again.
            self.page = Some(read.clone());
            cx.update(TierUpdate::IndexPage(read, bytes));
            return Poll::Pending;
        }
        match self.verifier.read_done(cx.replica()?.log(), &read, result) {
            Verified::Nothing => {}
            Verified::Faulty(range) => return Poll::Ready(Err(unreadable(cx, &read, range))),
            Verified::Whole(_, batches) => self.add(cx, batches.chunks(1)),
        }
        Poll::Ready(Ok(()))
    }

    fn finish(&mut self, cx: &mut Context, aborted: &[AbortedRange]) -> Result<Putting, Failure> {
        let aborted = planted!(cx.turn, ObjectLacksAborts => &[], else aborted);
        let key = cx.new_key(Folder::Data, 0)?;
        let (mut entry, chunks, pieces) = std::mem::take(&mut self.builder).finish(key, aborted);
        entry.aged_from_ms =
            cx.storage
                .aged_from_ms(cx.turn, cx.id, entry.end, entry.max_timestamp);
        let parts = chunks.iter().map(|it| it.part(&entry.part.key));
        Ok(Putting::new(parts.collect(), entry, pieces))
    }
}

fn unreadable(cx: &mut Context, read: &ColdRead, range: OffsetRange) -> Failure {
    cx.update(TierUpdate::Faulty(range));
    Failure::Fault(format!(
        "{} cannot be read, and waits for its repair",
        read.file()
    ))
}

/// Puts an object or a page, and reads it back, because it will be the only copy.
#[derive(Clone, Debug)]
pub struct Putting {
    entry: Entry,
    /// The content, until the Put has begun.
    pieces: Option<Vec<Bytes>>,
    is_put: bool,
    /// The parts that are not read back yet, in order.
    unverified: Vec<Part>,
    call: Call,
}

impl Putting {
    /// `chunks` come before the part of `entry`.
    pub fn new(mut chunks: Vec<Part>, entry: Entry, pieces: Vec<Bytes>) -> Putting {
        chunks.push(entry.part.clone());
        Putting {
            entry,
            pieces: Some(pieces),
            is_put: false,
            unverified: chunks,
            call: Call::default(),
        }
    }

    pub fn key(&self) -> &str {
        &self.entry.part.key
    }

    pub fn poll(&mut self, cx: &mut Context) -> Progress<Entry> {
        let (store, key) = (&mut *cx.loader.store, &self.entry.part.key);
        if !self.is_put {
            ready!(
                self.call
                    .put(store, key, || self.pieces.take().unwrap_or_default())
            )?;
            self.is_put = true;
        }
        planted!(cx.turn, UploadNotReadBack => self.unverified.clear());
        while let Some(first) = self.unverified.first() {
            // The table comes with the last chunks.
            let count = match self.unverified.len() {
                count if count <= CHUNKS_AT_ONCE + 1 => count,
                _ => CHUNKS_AT_ONCE,
            };
            let range = first.position..self.unverified[count - 1].range().end;
            let mut bytes = ready!(self.call.get(store, key, Some(range)))?;
            for part in self.unverified.drain(..count) {
                let own = bytes.split_to(bytes.len().min(part.len as usize));
                part.verify(&own).map_err(|it| Failure::damaged(key, it))?;
            }
        }
        Poll::Ready(Ok(self.entry.clone()))
    }
}
