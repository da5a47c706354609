//! An object: batches in chunks, and then a table. A chunk is the unit of reads, of checksums and of the cache.

use bytes::Bytes;

use super::index::Entry;
use super::{decode, encode};
use crate::batch::{AbortedRange, BatchHeader};
use crate::codec::Malformed;
use crate::image::Part;
use crate::schema;

const TABLE: &[u8; 4] = b"SLTB";

schema! {
    /// The chunks of an object, and the aborted transactions that a reader of them must know.
    #[non_exhaustive]
    pub struct Table {
        /// The chunks, in order.
        chunks: Vec<Chunk>;
        /// Every aborted transaction that overlaps the object, wherever its marker is. They are in the markers' order.
        aborted: Vec<Aborted>;
    }

    /// Whole batches.
    #[non_exhaustive]
    #[derive(Copy)]
    pub struct Chunk {
        /// The offset after its last batch.
        end: i64;
        /// Its first byte in the object.
        position: u64;
        /// Its size.
        len: u32;
        /// The CRC-32C of its bytes.
        checksum: u32;
        /// The largest timestamp of a record, or -1.
        max_timestamp: i64 = -1;
    }

    /// The stored form of an [`AbortedRange`].
    #[non_exhaustive]
    #[derive(Copy)]
    pub struct Aborted {
        /// The producer id.
        producer_id: i64;
        /// The offset of the transaction's first record.
        first_offset: i64;
        /// The offset of its marker.
        marker_offset: i64;
    }
}

impl Chunk {
    /// The chunk's place in the object with this key.
    pub fn part(&self, key: &str) -> Part {
        Part {
            key: key.into(),
            position: self.position,
            len: self.len,
            checksum: self.checksum,
        }
    }
}

impl Table {
    /// Decodes a table.
    ///
    /// # Errors
    /// If the bytes are damaged, or were written by a later build.
    pub fn decode(bytes: &Bytes) -> Result<Table, Malformed> {
        let table: Table = decode(TABLE, bytes)?;
        let mut reached = (0, 0);
        for chunk in &table.chunks {
            if chunk.position != reached.0 || chunk.end <= reached.1 || chunk.len == 0 {
                return Err(Malformed("its chunks do not follow each other"));
            }
            reached = (chunk.position + u64::from(chunk.len), chunk.end);
        }
        Ok(table)
    }
}

/// Collects the batches of an object. It shares their bytes, and copies none.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectBuilder {
    pieces: Vec<Bytes>,
    chunks: Vec<Chunk>,
    entry: Entry,
}

impl ObjectBuilder {
    pub fn new(start: i64) -> ObjectBuilder {
        let entry = Entry {
            start,
            end: start,
            max_timestamp: -1,
            ..Entry::default()
        };
        ObjectBuilder {
            entry,
            ..ObjectBuilder::default()
        }
    }

    /// The offsets, the size and the timestamp of the batches so far.
    pub fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Adds the next batch. Only a chunk of one batch exceeds `chunk_bytes`.
    pub fn push(&mut self, header: &BatchHeader, pieces: &[Bytes], chunk_bytes: u64) {
        let fits = |it: &mut Chunk| u64::from(it.len) + header.size as u64 <= chunk_bytes;
        let mut chunk = self.chunks.pop_if(fits).unwrap_or(Chunk {
            position: self.entry.bytes,
            ..Chunk::default()
        });
        for piece in pieces {
            chunk.checksum = crc32c::crc32c_append(chunk.checksum, piece);
        }
        chunk.end = header.next_offset();
        chunk.len += header.size as u32;
        chunk.max_timestamp = chunk.max_timestamp.max(header.max_record_timestamp());
        self.chunks.push(chunk);
        self.pieces.extend_from_slice(pieces);
        self.entry.end = chunk.end;
        self.entry.bytes += header.size as u64;
        self.entry.last_epoch = header.leader_epoch;
        self.entry.max_timestamp = self.entry.max_timestamp.max(chunk.max_timestamp);
    }

    /// Returns the object's entry, its chunks and its bytes.
    pub fn finish(
        mut self,
        key: String,
        aborted: &[AbortedRange],
    ) -> (Entry, Vec<Chunk>, Vec<Bytes>) {
        let aborted = aborted.iter().map(|it| Aborted {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            marker_offset: it.marker_offset,
        });
        let table = Table {
            chunks: self.chunks,
            aborted: aborted.collect(),
        };
        let bytes = encode(TABLE, &table);
        self.entry.part = Part::of(key, self.entry.bytes, &bytes);
        self.pieces.push(bytes);
        (self.entry, table.chunks, self.pieces)
    }
}
