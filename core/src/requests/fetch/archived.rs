//! Serves fetches and timestamp lookups from the remote store.
//!
//! A read that misses the cache waits like a read of the disk. It never answers empty: a queue would stop reading, and a
//! search would take that for the log's end.

use std::ops::Range;
use std::task::Poll;

use bytes::Bytes;

use super::records::fetched;
use crate::batch::HEADER_LEN;
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::log::Log;
use crate::partition::Replica;
use crate::requests::disk_reads::{FetchRead, Limit};
use crate::requests::remote_reads::{Reader, RemoteRead, RemoteReads};
use crate::requests::{Isolation, Lookup, Requests};
use crate::tier::{Cursor, Found, WAIT_MS, Wanted};
use crate::time::Instant;
use crate::turn::Turn;

/// A lookup needs up to four Gets in a row, and few clients retry it. It waits again while the store answers.
const LOOKUP_WAITS: u8 = 5;

impl Requests {
    fn start_remote(&mut self, turn: &Turn, id: PartitionId, cursor: Cursor, reader: Reader) {
        let deadline = turn.after_ms(WAIT_MS);
        let read = RemoteRead {
            id,
            cursor,
            reader,
            deadline,
            waits: 0,
        };
        self.remote_reads.runnable.push_back(read);
    }

    /// Continues a fetch in the archive. It has only empty batches before `from`.
    pub(super) fn fetch_remote(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        fetch: FetchRead,
        from: i64,
    ) {
        self.start_remote(
            turn,
            id,
            Cursor::new(from, Wanted::Next),
            Reader::Fetch(fetch),
        );
    }

    /// Continues a lookup in the archive.
    pub(in crate::requests) fn look_up_remote(&mut self, turn: &Turn, lookup: Lookup) {
        let wanted = if lookup.max_timestamp {
            Wanted::MaxTime(lookup.best.map_or(0, |it| it.timestamp.saturating_add(1)))
        } else {
            Wanted::Time(lookup.timestamp)
        };
        self.start_remote(
            turn,
            lookup.id,
            Cursor::new(lookup.from, wanted),
            Reader::Lookup(lookup),
        );
    }

    /// Takes a read that can go on. The caller polls it, and calls [`Requests::remote_read_polled`].
    pub fn next_remote_read(&mut self) -> Option<RemoteRead> {
        self.remote_reads.runnable.pop_front()
    }

    /// Makes the waiting reads try again.
    pub fn resume_remote_reads(&mut self) {
        let RemoteReads { runnable, waiting } = &mut self.remote_reads;
        waiting.append(runnable);
        std::mem::swap(runnable, waiting);
    }

    /// When the oldest waiting read must respond.
    pub fn remote_deadline(&self) -> Option<Instant> {
        self.remote_reads.waiting.iter().map(|it| it.deadline).min()
    }

    fn extend_wait(&self, turn: &Turn, read: &mut RemoteRead) {
        let Reader::Lookup(lookup) = &read.reader else {
            return;
        };
        let is_wanted = self
            .pending
            .get(&lookup.at.request)
            .is_some_and(|it| !it.is_shed);
        if read.deadline <= turn.now.mono && read.waits + 1 < LOOKUP_WAITS && is_wanted {
            (read.deadline, read.waits) = (turn.after_ms(WAIT_MS), read.waits + 1);
        }
    }

    /// Takes what the archive has for a read. Returns the offsets and the bytes of the records that a fetch has got.
    pub fn remote_read_polled(
        &mut self,
        turn: &mut Turn,
        mut read: RemoteRead,
        polled: Poll<Result<Option<Found>, ErrorCode>>,
        replica: Option<&Replica>,
    ) -> Option<(Range<i64>, u64)> {
        self.extend_wait(turn, &mut read);
        let found = match (polled, replica) {
            (_, None) => Err(turn.not_hosted(read.id)),
            (_, Some(it)) if it.leader_epoch() < 0 => Err(ErrorCode::NotLeaderOrFollower),
            (_, Some(it)) if matches!(read.reader, Reader::Fetch(fetch) if fetch.offset < it.start()) => {
                Err(ErrorCode::OffsetOutOfRange)
            }
            (Poll::Pending, _) if turn.now.mono < read.deadline => {
                self.remote_reads.waiting.push_back(read);
                return None;
            }
            // The log starts above the pointer's end, and the leader has yet to commit that.
            (Poll::Ready(Ok(None)), Some(it)) if it.is_remote(read.cursor.offset()) => {
                Err(ErrorCode::KafkaStorageError)
            }
            (Poll::Pending, _) => Err(ErrorCode::KafkaStorageError),
            (Poll::Ready(found), Some(it)) => found.map(|found| (found, it)),
        };
        let from = read.cursor.offset();
        match (read.reader, found) {
            (Reader::Fetch(fetch), Err(code)) => self.fail_fetch(turn, fetch, read.id, code),
            (Reader::Lookup(lookup), Err(code)) => self.end_lookup(turn, lookup, code),
            (Reader::Fetch(fetch), Ok((None, replica))) => {
                self.plan_fetch(turn, fetch, from, replica)
            }
            (Reader::Lookup(lookup), Ok((None, replica))) => {
                self.continue_lookup(turn, Lookup { from, ..lookup }, Some(replica))
            }
            (Reader::Fetch(fetch), Ok((Some(found), replica))) => {
                return self.serve_remote(turn, fetch, &found, replica);
            }
            (Reader::Lookup(lookup), Ok((Some(found), _))) => {
                let lookup = Lookup {
                    from,
                    timestamp: found.timestamp,
                    is_remote: true,
                    ..lookup
                };
                self.search_batch(turn, lookup, Log::lookup_in_batch(&found.batches[0].1));
            }
        }
        None
    }

    /// Responds with batches of one chunk. As from a segment, an empty batch is sent only if it is the log's last.
    fn serve_remote(
        &mut self,
        turn: &mut Turn,
        fetch: FetchRead,
        found: &Found,
        replica: &Replica,
    ) -> Option<(Range<i64>, u64)> {
        let end = fetch.isolation.visible(replica).end();
        let visible = found
            .batches
            .iter()
            .filter(|(it, _)| it.next_offset() <= end);
        let mut full = visible
            .clone()
            .filter(|(it, _)| it.size > HEADER_LEN || it.next_offset() == end)
            .peekable();
        if let (None, Some((last, _))) = (full.peek(), visible.clone().next_back()) {
            self.plan_fetch(turn, fetch, last.next_offset(), replica);
            return None;
        }
        let (mut size, mut offsets, mut records) = (0, None::<Range<i64>>, Vec::new());
        while let Some((header, batch)) = full.next_if(|(it, _)| {
            (fetch.whole && size == 0)
                || (size + it.size <= fetch.limit && it.base_offset < fetch.until)
        }) {
            size += header.size;
            offsets.get_or_insert(header.base_offset..0).end = header.next_offset();
            records.push(batch.clone());
        }
        // The pool of responses counts only the records, and a slice would keep its whole chunk.
        if size < found.chunk_bytes / 2 {
            records
                .iter_mut()
                .for_each(|it| *it = Bytes::copy_from_slice(it));
        }
        // The end of a chunk is no reason to wait for more bytes.
        let by = if full.peek().is_some() {
            fetch.by
        } else {
            Limit::Request
        };
        let more = offsets.as_ref().is_none_or(|it| it.end < end);
        let mut part = fetched(replica, records, more, by);
        let aborted = offsets
            .as_ref()
            .filter(|_| fetch.isolation == Isolation::ReadCommitted);
        part.aborted = aborted.map(|it| found.aborted(it.start, it.end));
        self.done(turn, fetch.at, PartitionResult::Fetched(part));
        offsets.map(|it| (fetch.offset..it.end, size as u64))
    }
}
