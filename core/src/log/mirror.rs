//! Validates a mirror's append, and adds its batches at their own offsets.
//!
//! The leader checks only headers and CRCs. The mirror has parsed the records, but any client with its rights may send
//! such an append, so no reader of a log may rely on well-formed records.

use bytes::Bytes;

use super::validate::{bad_request, invalid};
use super::{AppendError, Log};
use crate::batch::{
    ATTRIBUTE_COMPRESSION, BatchHeader, CODEC_ZSTD, HEADER_LEN, Marker, MirrorAppend, Stamp, place,
    verify,
};
use crate::error_code::ErrorCode;
use crate::format::frame::OFFSET_MAX;

/// The most batches that the leader takes from one append. They are all appended in one turn.
const BATCHES_MAX: usize = 4_096;
/// The highest end of a mirror topic. It leaves offsets for the producers of the promoted topic.
const END_MAX: i64 = OFFSET_MAX / 2;
/// Closes a gap at the log's end. The controller gives no client this producer id.
const CLOSING_MARKER: Marker = Marker {
    producer_id: i64::MAX,
    producer_epoch: 0,
    is_commit: true,
    coordinator_epoch: 0,
};

/// A batch of a mirror's append, or the marker that ends it.
#[derive(Clone, Debug)]
pub struct MirroredBatch {
    base_offset: i64,
    bytes: Bytes,
}

impl MirroredBatch {
    pub fn size(&self) -> usize {
        self.bytes.len()
    }
}

fn check_header(header: &BatchHeader, after: i64, end: i64) -> Result<(), AppendError> {
    let text = if header.base_offset < after || header.next_offset() > end {
        "the offsets of mirrored batches must rise from the expected end to the new end"
    } else if header.is_control() || header.is_transactional() || header.producer_id != -1 {
        "a mirrored batch has no producer and no transaction"
    } else if header.size == HEADER_LEN
        || !(0..=header.last_offset_delta).contains(&(header.record_count - 1))
    {
        "the record count does not fit the batch's offsets"
    } else if header.attributes & ATTRIBUTE_COMPRESSION > CODEC_ZSTD {
        "the compression type is unknown"
    } else {
        return Ok(());
    };
    bad_request(ErrorCode::InvalidRecord, text)
}

/// Returns the first batches of an append: at least one, and then as many as fit into `bytes_max`.
pub fn mirrored_batches(
    append: MirrorAppend,
    mut records: &[u8],
    bytes_max: u64,
    now_ms: i64,
) -> Result<Vec<MirroredBatch>, AppendError> {
    if append.expected_end < 0 || !(append.expected_end..=END_MAX).contains(&append.end) {
        return bad_request(ErrorCode::InvalidRecord, "the new end is out of range");
    }
    let (mut batches, mut end, mut bytes) = (Vec::new(), append.expected_end, 0);
    while !records.is_empty() {
        let header = verify(records).map_err(|error| invalid(error, records))?;
        check_header(&header, end, append.end)?;
        bytes += header.size as u64;
        if batches.len() == BATCHES_MAX || (bytes > bytes_max && !batches.is_empty()) {
            return Ok(batches);
        }
        let (batch, rest) = records.split_at(header.size);
        batches.push(MirroredBatch {
            base_offset: header.base_offset,
            // A slice would keep the whole request in memory for as long as this batch is in the tail.
            bytes: Bytes::copy_from_slice(batch),
        });
        (records, end) = (rest, header.next_offset());
    }
    // Streams and Connect read until they reach the end offset. librdkafka and kafka-go stumble over empty batches.
    batches.extend((end < append.end).then(|| MirroredBatch {
        base_offset: append.end - 1,
        bytes: CLOSING_MARKER.to_batch(now_ms, None),
    }));
    Ok(batches)
}

impl Log {
    /// Appends like [`Log::append`], but keeps the batch's offsets and timestamps. Returns its frame.
    pub(crate) fn append_mirrored(
        &mut self,
        batch: &MirroredBatch,
        (leader_epoch, only): (i32, bool),
        now_ms: i64,
    ) -> [Bytes; 2] {
        let base = planted!(self, ExpectedEndIgnored => batch.base_offset.max(self.log_end), else batch.base_offset);
        assert!(
            base >= self.log_end,
            "a mirrored batch lies below the log's end"
        );
        let stamp = planted!(self, MirroredBatchIsStamped).then_some(Stamp {
            log_append_time: true,
            max_timestamp: now_ms,
        });
        let (header, front, rest) = place(&batch.bytes, base, leader_epoch, stamp);
        if only {
            self.advance_committed(header.next_offset());
        }
        self.append_placed(&header, front, rest, now_ms)
    }
}
