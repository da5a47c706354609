//! The format of frames, which journal blocks hold. Every change to a log since its last manifest is one frame.
//!
//! No frame swaps segments. A new segment comes with its sparse index, whose size has no bound, and nothing unbounded
//! may need space in the ring. A swap is recorded by a manifest instead.

use bytes::{BufMut, Bytes};

use super::batch_index::BatchEntry;
use crate::batch::{BatchHeader, HEADER_LEN, crc_over_records};
use crate::codec::{Form, Malformed, Reader, Wire};
use crate::ids::{PartitionId, Uuid};

/// The size of a frame header: kind, version, topic id, partition index, generation and body length.
const FRAME_HEADER_LEN: usize = 30;
/// The size of the first of [`batch_pieces`]: the frame header, two offsets, the identity checksum and the batch
/// header.
const BATCH_FRONT_LEN: usize = FRAME_HEADER_LEN + 20 + HEADER_LEN;
/// Below this size, checksumming the records is faster than combining their batch's CRC.
const COMBINED_FROM: usize = 4 << 10;
/// A frame of another version, or of an unknown kind, refuses the start.
const VERSION: u8 = 1;
/// The kind of [`JournalRecord::Extent`].
const EXTENT: u8 = 11;
/// The parent of all partition directories, relative to the data directory.
pub const TOPICS: &str = "topics";
/// The directory of the metadata log's segments.
pub const METADATA_DIR: &str = "journal/metadata";
/// No log comes near this offset. A larger one was not written by a broker, and could overflow a sum.
pub const OFFSET_MAX: i64 = i64::MAX / 2;

/// One change to one log.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// The partition.
    pub partition: PartitionId,
    /// The number of truncations of the log so far. Within one generation, an offset names one record.
    pub generation: u32,
    /// The change.
    pub fact: JournalRecord,
}

/// The change that a frame records.
#[derive(Clone, Debug, PartialEq)]
pub enum JournalRecord {
    /// The partition exists on this shard from here on.
    Create {
        /// See [`Log::topic_seen_at`](crate::log::Log::topic_seen_at).
        seen: i64,
        /// The directory of its segments, relative to the data directory.
        dir: String,
    },
    /// A record batch was appended.
    Batch {
        /// The log end before the batch. The batch may begin later, which is the only legal gap in a log.
        after: i64,
        /// The batches below this offset are committed once this frame is durable.
        committed: i64,
        /// See [`identity_checksum`].
        seal: u32,
        /// The whole batch.
        batch: Bytes,
    },
    /// A record batch was appended, and only its header is here. The batch is in the files of the last segment, as are
    /// all batches between that segment's listed end and this one. Since feature level 3.
    Extent {
        /// As in `Batch`.
        after: i64,
        /// As in `Batch`.
        committed: i64,
        /// As in `Batch`.
        seal: u32,
        /// The batch header, of [`HEADER_LEN`] bytes.
        head: Bytes,
    },
    /// The log starts at this offset.
    LogStart(i64),
    /// This leader epoch begins at this offset, though it has no record yet.
    EpochStart(i32, i64),
    /// The log ends at this offset, and the frame's generation begins.
    Truncate(i64),
    /// A new segment begins at this offset.
    Roll(i64),
    /// The offsets from the first up to the second cannot be read from their segment.
    Faulty(i64, i64),
    /// These offsets can be read again.
    Readable(i64, i64),
    /// Copies of all batches from this offset on follow, so that their earlier blocks can be freed.
    Carried(i64),
    /// The partition is dropped from this journal, and this directory is to be removed. It is empty if the partition
    /// has moved to another journal.
    Drop(String),
}

/// A checksum that binds a batch to its cluster, partition, generation and offset. Kafka's CRC covers neither the base
/// offset, length and epoch nor the topic, so a misdirected write would pass it.
pub fn identity_checksum(
    cluster: Uuid,
    partition: PartitionId,
    generation: u32,
    head: &BatchHeader,
) -> u32 {
    let mut identity = [0u8; 60];
    let mut out = &mut identity[..];
    out.put_slice(&cluster.0);
    out.put_slice(&partition.topic.0);
    out.put_u32(partition.index);
    out.put_u32(generation);
    out.put_i64(head.base_offset);
    out.put_i32(head.leader_epoch);
    out.put_u32(head.size as u32);
    out.put_u32(head.crc);
    crc32c::crc32c(&identity)
}

/// Encodes a frame header and these parts of the body. `more` bytes of the body follow in another piece.
fn framed(kind: u8, partition: PartitionId, generation: u32, body: &[&[u8]], more: usize) -> Bytes {
    let len: usize = body.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(FRAME_HEADER_LEN + len);
    out.put_slice(&[kind, VERSION]);
    out.put_slice(&partition.topic.0);
    out.put_u32(partition.index);
    out.put_u32(generation);
    out.put_u32((len + more) as u32);
    body.iter().for_each(|part| out.put_slice(part));
    out.into()
}

/// The frame of a batch in two pieces: a small one that ends with the batch header, and the records, which are not
/// copied.
pub fn batch_pieces(
    partition: PartitionId,
    entry: &BatchEntry,
    committed: i64,
    [head, records]: &[Bytes; 2],
) -> [Bytes; 2] {
    let body: [&[u8]; 4] = [
        &entry.base.to_be_bytes(),
        &committed.to_be_bytes(),
        &entry.seal.to_be_bytes(),
        head,
    ];
    [
        framed(2, partition, entry.generation, &body, records.len()),
        records.clone(),
    ]
}

/// Whether this piece of a block is an extent frame, or a client's records that look like one.
pub fn may_be_extent(piece: &[u8]) -> bool {
    piece.len() == BATCH_FRONT_LEN && piece[0] == EXTENT
}

/// The CRC-32C of frames, each of which is one piece or [`batch_pieces`]. The share of large records is derived from
/// their batch's own CRC, which was verified on arrival.
pub fn checksum(frames: &[Bytes]) -> u32 {
    let mut crc = 0;
    let mut pieces = frames.iter();
    while let Some(piece) = pieces.next() {
        crc = crc32c::crc32c_append(crc, piece);
        if let Some((head, records)) =
            header_of_front(piece).and_then(|it| Some((it, pieces.next()?)))
        {
            crc = match records.len() {
                len @ COMBINED_FROM.. => crc_over_records(crc, head, len),
                _ => crc32c::crc32c_append(crc, records),
            };
        }
    }
    crc
}

/// The batch header, if this piece begins a frame whose records are in the next piece.
fn header_of_front(piece: &[u8]) -> Option<&[u8; HEADER_LEN]> {
    let without_records = ((BATCH_FRONT_LEN - FRAME_HEADER_LEN) as u32).to_be_bytes();
    let goes_on = piece.len() == BATCH_FRONT_LEN
        && piece[..2] == [2, VERSION]
        && !piece[..FRAME_HEADER_LEN].ends_with(&without_records);
    piece.last_chunk().filter(|_| goes_on)
}

/// Whether this can be the directory of a log. Files are written and removed there, so a forged name must not lead
/// elsewhere.
pub fn is_log_dir(dir: &str) -> bool {
    let name = dir.strip_prefix(TOPICS).and_then(|it| it.strip_prefix('/'));
    let stays = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(['/', '\0']);
    name.is_some_and(stays) || dir == METADATA_DIR
}

fn offset(body: &mut Reader) -> Result<i64, Malformed> {
    match i64::read(body)? {
        offset @ 0..=OFFSET_MAX => Ok(offset),
        _ => Err(Malformed("an offset is out of range")),
    }
}

fn log_dir(body: &mut Reader) -> Result<String, Malformed> {
    let name = String::from_utf8(body.raw(body.remaining())?.to_vec()).ok();
    name.filter(|it| is_log_dir(it))
        .ok_or(Malformed("a partition's directory name is invalid"))
}

impl Frame {
    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let of = |kind, body: &[&[u8]]| framed(kind, self.partition, self.generation, body, 0);
        let long = |number: &i64| number.to_be_bytes();
        match &self.fact {
            JournalRecord::Create { seen, dir } => of(1, &[&long(seen), dir.as_bytes()]),
            JournalRecord::Batch {
                after,
                committed,
                seal,
                batch,
            } => of(
                2,
                &[&long(after), &long(committed), &seal.to_be_bytes(), batch],
            ),
            JournalRecord::Extent {
                after,
                committed,
                seal,
                head,
            } => of(
                EXTENT,
                &[&long(after), &long(committed), &seal.to_be_bytes(), head],
            ),
            JournalRecord::LogStart(offset) => of(3, &[&long(offset)]),
            JournalRecord::EpochStart(epoch, offset) => {
                of(4, &[&epoch.to_be_bytes(), &long(offset)])
            }
            JournalRecord::Truncate(offset) => of(5, &[&long(offset)]),
            JournalRecord::Roll(offset) => of(6, &[&long(offset)]),
            JournalRecord::Faulty(from, to) => of(7, &[&long(from), &long(to)]),
            JournalRecord::Readable(from, to) => of(8, &[&long(from), &long(to)]),
            JournalRecord::Carried(offset) => of(9, &[&long(offset)]),
            JournalRecord::Drop(dir) => of(10, &[dir.as_bytes()]),
        }
    }

    /// Decodes the next frame.
    ///
    /// # Errors
    /// If neither this build nor an older one can have written it.
    pub fn read(reader: &mut Reader) -> Result<Frame, Malformed> {
        let kind = u8::read(reader)?;
        if u8::read(reader)? != VERSION {
            return Err(Malformed("its version is unknown"));
        }
        let topic = Uuid::read(reader)?;
        let index = u32::read(reader)?;
        let generation = u32::read(reader)?;
        let len = u32::read(reader)?;
        let body = &mut Reader::new(reader.raw(len as usize)?, 0, Form::Stored);
        let fact = match kind {
            1 => JournalRecord::Create {
                seen: i64::read(body)?,
                dir: log_dir(body)?,
            },
            2 => JournalRecord::Batch {
                after: offset(body)?,
                committed: offset(body)?,
                seal: u32::read(body)?,
                batch: body.raw(body.remaining())?,
            },
            3 => JournalRecord::LogStart(offset(body)?),
            4 => JournalRecord::EpochStart(i32::read(body)?, offset(body)?),
            5 => JournalRecord::Truncate(offset(body)?),
            6 => JournalRecord::Roll(offset(body)?),
            7 => JournalRecord::Faulty(offset(body)?, offset(body)?),
            8 => JournalRecord::Readable(offset(body)?, offset(body)?),
            9 => JournalRecord::Carried(offset(body)?),
            10 if len == 0 => JournalRecord::Drop(String::new()),
            10 => JournalRecord::Drop(log_dir(body)?),
            EXTENT => JournalRecord::Extent {
                after: offset(body)?,
                committed: offset(body)?,
                seal: u32::read(body)?,
                head: body.raw(HEADER_LEN)?,
            },
            _ => return Err(Malformed("its kind is unknown")),
        };
        let partition = PartitionId { topic, index };
        match body.remaining() {
            0 => Ok(Frame {
                partition,
                generation,
                fact,
            }),
            _ => Err(Malformed("bytes follow its fields")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, build_batch, parse_header};

    const ID: PartitionId = PartitionId {
        topic: Uuid(*b"0123456789abcdef"),
        index: 3,
    };

    fn frame(fact: JournalRecord) -> Frame {
        Frame {
            partition: ID,
            generation: 6,
            fact,
        }
    }

    fn read(bytes: Bytes) -> Option<Frame> {
        Frame::read(&mut Reader::new(bytes, 0, Form::Stored)).ok()
    }

    /// Uses fixed bytes, because a round trip would miss a change to both the encoder and the decoder.
    #[test]
    fn frames_that_are_on_disks_keep_their_meaning() {
        let [one, two] = [1, 2].map(i64::to_be_bytes);
        let nine = 9u32.to_be_bytes();
        let dir = "topics/a-3";
        let batch = Bytes::from_static(b"batch");
        let stored: [(u8, JournalRecord, &[&[u8]]); 12] = [
            (
                1,
                JournalRecord::Create {
                    seen: 1,
                    dir: dir.into(),
                },
                &[&one, dir.as_bytes()],
            ),
            (
                2,
                JournalRecord::Batch {
                    after: 1,
                    committed: 2,
                    seal: 9,
                    batch,
                },
                &[&one, &two, &nine, b"batch"],
            ),
            (3, JournalRecord::LogStart(1), &[&one]),
            (4, JournalRecord::EpochStart(9, 1), &[&nine, &one]),
            (5, JournalRecord::Truncate(1), &[&one]),
            (6, JournalRecord::Roll(1), &[&one]),
            (7, JournalRecord::Faulty(1, 2), &[&one, &two]),
            (8, JournalRecord::Readable(1, 2), &[&one, &two]),
            (9, JournalRecord::Carried(1), &[&one]),
            (10, JournalRecord::Drop(dir.into()), &[dir.as_bytes()]),
            (10, JournalRecord::Drop(String::new()), &[]),
            (
                11,
                JournalRecord::Extent {
                    after: 1,
                    committed: 2,
                    seal: 9,
                    head: vec![7; 61].into(),
                },
                &[&one, &two, &nine, &[7; 61]],
            ),
        ];
        for (kind, fact, body) in stored {
            let frame = frame(fact);
            let body = body.concat();
            let of = b"0123456789abcdef\0\0\0\x03\0\0\0\x06\0\0\0";
            let with = |version| [&[kind, version][..], of, &[body.len() as u8], &body].concat();
            let bytes = frame.encode();
            assert_eq!(bytes, with(1));
            assert_eq!(
                (read(bytes.clone()), read(with(2).into())),
                (Some(frame), None)
            );
            assert!((0..bytes.len()).all(|cut| read(bytes.slice(..cut)).is_none()));
        }
    }

    #[test]
    fn the_checksum_of_frames_is_that_of_their_bytes() {
        let entry = BatchEntry {
            base: 1,
            next: 2,
            position: 0,
            size: 0,
            max_timestamp: 0,
            seal: 9,
            generation: 6,
        };
        let of = |batch: &Bytes| {
            batch_pieces(
                ID,
                &entry,
                1,
                &[batch.slice(..HEADER_LEN), batch.slice(HEADER_LEN..)],
            )
        };
        let [small, large] =
            [1, 70_001].map(|size| build_batch(BatchSpec::plain(1), &[(None, &vec![7; size])]));
        let whole = |batch| {
            vec![
                frame(JournalRecord::Batch {
                    after: 1,
                    committed: 2,
                    seal: 9,
                    batch,
                })
                .encode(),
            ]
        };
        // A client may send records that look like the start of a frame.
        let disguised = [&small[..HEADER_LEN], &of(&large)[0]].concat().into();
        let emptied = small.slice(..HEADER_LEN);
        let mut kinds =
            Vec::from_iter([&small, &large, &disguised, &emptied].map(|it| of(it).to_vec()));
        kinds.extend([
            whole(emptied),
            whole(large),
            vec![frame(JournalRecord::Roll(1)).encode()],
        ]);
        for (first, second) in kinds.iter().flat_map(|a| kinds.iter().map(move |b| (a, b))) {
            let pieces = [&first[..], second].concat();
            assert_eq!(checksum(&pieces), crc32c::crc32c(&pieces.concat()));
        }
    }

    #[test]
    fn forged_offsets_and_folders_are_bad_frames() {
        let bad = |fact: JournalRecord| read(frame(fact).encode()).is_none();
        for offset in [-1, i64::MIN, OFFSET_MAX + 1, i64::MAX] {
            for fact in [
                JournalRecord::LogStart,
                JournalRecord::Carried,
                JournalRecord::Truncate,
                JournalRecord::Roll,
            ] {
                assert!(bad(fact(offset)), "{offset}");
            }
        }
        let dirs =
            "|topics|topics/|topics/..|topics/.|topics/a/b|topics/../x|/etc|journal/a|topics/a\0";
        for dir in dirs.split('|').map(str::to_string) {
            assert_ne!(
                bad(JournalRecord::Drop(dir.clone())),
                dir.is_empty(),
                "{dir}"
            );
            assert!(bad(JournalRecord::Create { seen: 1, dir }));
        }
    }

    #[test]
    fn an_identity_checksum_depends_on_the_position() {
        let head =
            parse_header(&build_batch(BatchSpec::plain(1), &[(None, b"a")])).expect("a head");
        let cluster = Uuid([1; 16]);
        let good = identity_checksum(cluster, ID, 0, &head);
        let changes: [fn(&mut BatchHeader); 4] = [
            |it| it.base_offset += 1,
            |it| it.leader_epoch += 1,
            |it| it.size += 1,
            |it| it.crc ^= 1,
        ];
        for change in changes {
            let mut other = head;
            change(&mut other);
            assert_ne!(good, identity_checksum(cluster, ID, 0, &other));
        }
        assert_ne!(good, identity_checksum(cluster, ID, 1, &head));
        assert_ne!(good, identity_checksum(Uuid([2; 16]), ID, 0, &head));
        assert_ne!(
            good,
            identity_checksum(cluster, PartitionId { index: 4, ..ID }, 0, &head)
        );
    }
}
