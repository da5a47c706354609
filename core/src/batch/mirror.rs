//! The append of a mirror: a Produce whose records are one control batch, and then batches at the source's offsets.
//!
//! Kafka, older builds and ordinary topics refuse that form, because a client may not write a control batch.

use bytes::Bytes;

use super::{
    ATTRIBUTE_CONTROL, BatchSpec, HEADER_LEN, attributes_of, build_batch, complete, take_record,
    verify,
};
use crate::ids::Uuid;

/// The key of the control record: version 0, and a type far above Kafka's.
const KEY: [u8; 4] = [0, 0, 0x53, 0x4d];

/// The control batch that begins a mirror's append. The leader does not store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorAppend {
    /// The id of the mirror topic, so that a late append cannot reach a new topic of the same name.
    pub topic: Uuid,
    /// The log end that the append continues.
    pub expected_end: i64,
    /// The log end after the append. If its batches end earlier, a marker closes the gap.
    pub end: i64,
}

impl MirrorAppend {
    /// Builds the control batch.
    pub fn to_batch(self) -> Bytes {
        let (expected_end, end) = (self.expected_end.to_be_bytes(), self.end.to_be_bytes());
        let value = [&self.topic.0[..], &expected_end, &end].concat();
        let mut batch = build_batch(BatchSpec::plain(-1), &[(Some(&KEY), &value)]).to_vec();
        batch[21..23].copy_from_slice(&ATTRIBUTE_CONTROL.to_be_bytes());
        complete(&mut batch);
        batch.into()
    }

    /// Returns the control batch at the start of a partition's records, and the bytes that follow it.
    #[inline]
    pub fn parse(records: &[u8]) -> Option<(MirrorAppend, &[u8])> {
        if attributes_of(records) != ATTRIBUTE_CONTROL {
            return None;
        }
        let (batch, rest) = records.split_at(verify(records).ok()?.size);
        let record = take_record(&mut &batch[HEADER_LEN..]).ok()?;
        let value = record.value.filter(|_| record.key == Some(&KEY))?;
        let (topic, ends) = value.split_first_chunk()?;
        let ([expected_end, end], []) = ends.as_chunks() else {
            return None;
        };
        let append = MirrorAppend {
            topic: Uuid(*topic),
            expected_end: i64::from_be_bytes(*expected_end),
            end: i64::from_be_bytes(*end),
        };
        Some((append, rest))
    }
}

/// Whether a partition's records begin with a [`MirrorAppend`].
#[inline]
pub(crate) fn is_mirror_append(records: &[u8]) -> bool {
    MirrorAppend::parse(records).is_some()
}
