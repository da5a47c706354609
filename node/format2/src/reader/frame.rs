//! Decodes the frames in the payload of a format 2 journal block.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use seedlog_core::batch::{BatchHeader, sequence_after};
use seedlog_core::ids::PartitionId;
use seedlog_core::log::Producer;

use super::fields::{Malformed, array, dir, offset, take, uuid};
use super::journal::Version;

pub enum Frame {
    Change(PartitionId, Change),
    /// The partition was deleted, or has moved to another shard.
    Drop(PartitionId),
    Metadata(MetadataBatch),
}

/// A change to one partition's log.
pub enum Change {
    Create {
        seen: Option<i64>,
        dir: String,
    },
    Batch {
        identity_checksum: u32,
        batch: Bytes,
    },
    LogStart(i64),
    Manifest(Manifest),
    /// The batches from this offset on are written again, followed by a manifest.
    Carried(i64),
}

/// Metadata records that take effect together, and take one offset.
pub struct MetadataBatch {
    pub offset: i64,
    /// The records replace all earlier ones, and take no offset.
    pub is_snapshot: bool,
    pub records: Bytes,
}

/// A log's segments. Epochs and producers also cover the batches that are only in the journal.
pub struct Manifest {
    pub log_start: i64,
    /// The offset after the last batch in the segments.
    pub end: i64,
    /// The metadata offset at which the topic was last seen; version 4 has none.
    pub seen: Option<i64>,
    pub dir: String,
    pub segments: Vec<Segment>,
    /// Leader epochs with their first offsets.
    pub epochs: Vec<(i32, i64)>,
    pub producers: BTreeMap<i64, Producer>,
}

/// A segment as a manifest lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub base: i64,
    pub end: i64,
    /// The number of valid bytes. The file may be longer.
    pub size: u64,
    pub entry_count: u64,
    max_timestamp: i64,
    /// Wall time of its first write.
    pub begun_ms: i64,
    /// Wall time of its last write.
    pub last_ms: i64,
}

impl Frame {
    /// Takes the next frame from `bytes`.
    pub fn read(bytes: &mut Bytes, version: Version) -> Result<Frame, Malformed> {
        let (kind, 0) = (bytes.try_get_u8()?, bytes.try_get_u8()?) else {
            return Err(Malformed);
        };
        let (topic, index) = (uuid(bytes)?, bytes.try_get_u32()?);
        let (id, len) = (PartitionId { topic, index }, bytes.try_get_u32()?);
        let mut body = take(bytes, len as usize)?;
        let change = match kind {
            1 => Change::Create {
                seen: seen(&mut body, version)?,
                dir: dir(body)?,
            },
            2 => Change::Batch {
                identity_checksum: body.try_get_u32()?,
                // A slice would keep the whole ring in memory.
                batch: Bytes::copy_from_slice(&body),
            },
            3 => Change::LogStart(offset(&mut body)?),
            4 => Change::Manifest(manifest(&mut body, version)?),
            5 => return Ok(Frame::Drop(id)),
            // The offset is stored where other frames have the topic id.
            6 | 7 => {
                return Ok(Frame::Metadata(MetadataBatch {
                    offset: offset(&mut Bytes::copy_from_slice(&topic.0[8..]))?,
                    is_snapshot: kind == 7,
                    records: body,
                }));
            }
            8 => Change::Carried(offset(&mut body)?),
            _ => return Err(Malformed),
        };
        Ok(Frame::Change(id, change))
    }
}

fn seen(bytes: &mut Bytes, version: Version) -> Result<Option<i64>, Malformed> {
    match version {
        Version::Four => Ok(None),
        Version::Eight => Ok(Some(bytes.try_get_i64()?)),
    }
}

fn manifest(bytes: &mut Bytes, version: Version) -> Result<Manifest, Malformed> {
    let ((1, Version::Four) | (2, Version::Eight)) = (bytes.try_get_u8()?, version) else {
        return Err(Malformed);
    };
    let (log_start, end, seen) = (offset(bytes)?, offset(bytes)?, seen(bytes, version)?);
    let dir_len = bytes.try_get_u16()?;
    let dir = dir(take(bytes, dir_len.into())?)?;
    let segments = array(bytes, segment)?;
    let epochs = array(bytes, |it| Ok((it.try_get_i32()?, offset(it)?)))?;
    if version == Version::Eight {
        // Skip the segments that wait to be unlinked. A directory listing finds them too.
        array(bytes, offset)?;
    }
    let mut producers = BTreeMap::from_iter(array(bytes, producer)?);
    producers.retain(|_, it| *it != Producer::default());
    if bytes.is_empty() {
        Ok(Manifest {
            log_start,
            end,
            seen,
            dir,
            segments,
            epochs,
            producers,
        })
    } else {
        Err(Malformed)
    }
}

fn segment(bytes: &mut Bytes) -> Result<Segment, Malformed> {
    Ok(Segment {
        base: offset(bytes)?,
        end: offset(bytes)?,
        size: bytes.try_get_u64()?,
        entry_count: bytes.try_get_u64()?,
        max_timestamp: bytes.try_get_i64()?,
        begun_ms: bytes.try_get_i64()?,
        last_ms: bytes.try_get_i64()?,
    })
}

/// A producer's id, and its state after the batches that the manifest remembers.
fn producer(bytes: &mut Bytes) -> Result<(i64, Producer), Malformed> {
    let (id, epoch) = (bytes.try_get_i64()?, bytes.try_get_i16()?);
    let (last_seen_ms, mut producer) = (bytes.try_get_i64()?, Producer::default());
    for _ in 0..bytes.try_get_u8()? {
        let (first_sequence, last_sequence) = (bytes.try_get_i32()?, bytes.try_get_i32()?);
        let (base_offset, next_offset) = (offset(bytes)?, offset(bytes)?);
        let delta = i32::try_from(next_offset - base_offset - 1).map_err(|_| Malformed)?;
        if first_sequence.min(delta) < 0 || sequence_after(first_sequence, delta) != last_sequence {
            return Err(Malformed);
        }
        let header = BatchHeader {
            base_offset,
            last_offset_delta: delta,
            producer_id: id,
            producer_epoch: epoch,
            base_sequence: first_sequence,
            size: 0,
            leader_epoch: -1,
            crc: 0,
            attributes: 0,
            base_timestamp: -1,
            max_timestamp: -1,
            record_count: 0,
        };
        producer.record(&header, last_seen_ms);
    }
    Ok((id, producer))
}
