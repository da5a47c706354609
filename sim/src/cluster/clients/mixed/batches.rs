//! Batches of every size and codec, and batches that are wrong on purpose.

use bytes::Bytes;
use seedlog_core::batch::{HEAD_LEN, complete};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records;
use seedlog_net::records::Record;

use super::{BATCH_MAX, is_stamped};
use crate::cluster::clients::context::{Context, Route};
use crate::cluster::scenario::workload::{EXPIRING, PLAIN, STAMPED};
use crate::wire::packed::{packed, repeated};

const DAY_MS: i64 = 86_400_000;
/// The position of the low byte of a batch's attributes. `GZIP` is a bit in that byte.
const ATTRIBUTES_AT: usize = 22;
const GZIP: u8 = 1;

#[derive(Clone)]
pub struct MixedBatch {
    pub route: Route,
    pub records: Vec<Record>,
    pub bytes: Bytes,
    /// The error with which the broker must refuse the batch.
    pub refusal: Option<ErrorCode>,
}

impl MixedBatch {
    /// Builds a batch whose timestamps vary and are out of order.
    fn of(
        route: &Route,
        sizes: &[usize],
        time: i64,
        producer: Option<records::Producer>,
        cx: &mut Context,
    ) -> MixedBatch {
        let record = |size: &usize| {
            let key = cx.draw.below(8) as u8;
            let timestamp = time + cx.draw.below(5) as i64;
            cx.history.record(route.id, key, *size, timestamp)
        };
        let records = Vec::from_iter(sizes.iter().map(record));
        MixedBatch {
            route: route.clone(),
            bytes: records::build(&records, producer),
            records,
            refusal: None,
        }
    }

    pub fn valid(
        route: &Route,
        producer: Option<records::Producer>,
        cx: &mut Context,
    ) -> MixedBatch {
        let (count, most) = match cx.draw.below(32) {
            0 => (1, 12_000),
            // Offset deltas in such a batch can take more than one byte.
            1 | 2 if route.name != PLAIN => (cx.draw.between(20, 80), 28),
            _ => (cx.draw.between(1, 4), 900),
        };
        let sizes = Vec::from_iter((0..count).map(|_| cx.draw.between(20, most) as usize));
        // One partition imports old records.
        let is_old = (route.name == EXPIRING && route.id.index == 1) || cx.draw.chance(1, 24);
        let time = cx.wall_ms()
            + if is_old {
                -30 * DAY_MS
            } else {
                60_000 * i64::from(cx.draw.chance(1, 24))
            };
        let mut batch = MixedBatch::of(route, &sizes, time, producer, cx);
        if sizes[0] > 6_000 {
            batch.bytes = repeated(&batch.bytes);
        } else if cx.draw.chance(1, 4) {
            batch.bytes = packed(&batch.bytes, cx.draw.below(60));
        }
        batch
    }

    /// Returns a batch of three records that must get `error` because of its producer id, epoch or sequence.
    pub fn refused(
        route: &Route,
        producer: records::Producer,
        error: ErrorCode,
        cx: &mut Context,
    ) -> MixedBatch {
        MixedBatch {
            refusal: Some(error),
            ..MixedBatch::of(route, &[20; 3], cx.wall_ms(), Some(producer), cx)
        }
    }

    pub fn invalid(route: &Route, cx: &mut Context) -> MixedBatch {
        let now_ms = cx.wall_ms();
        let is_limited = route.name == STAMPED;
        let (size, time, error) = match cx.draw.below(4) {
            0 | 1 if is_limited => (BATCH_MAX, now_ms, ErrorCode::MessageTooLarge),
            // A batch may take an eighth of a journal.
            0 if cx.plan.journal_kib == 256 => (40_000, now_ms, ErrorCode::MessageTooLarge),
            2 if !(is_limited && is_stamped(cx.plan)) => {
                (20, now_ms + 10 * DAY_MS, ErrorCode::InvalidTimestamp)
            }
            _ => (20, now_ms, ErrorCode::InvalidRecord),
        };
        let mut batch = MixedBatch::of(route, &[size], time, None, cx);
        if error == ErrorCode::InvalidRecord {
            let mut bytes = batch.bytes.to_vec();
            // The header claims one record too many, or a codec that the batch does not use.
            if cx.draw.chance(1, 2) {
                bytes[HEAD_LEN - 1] += 1;
            } else {
                bytes[ATTRIBUTES_AT] |= GZIP;
            }
            complete(&mut bytes);
            batch.bytes = bytes.into();
        }
        MixedBatch {
            refusal: Some(error),
            ..batch
        }
    }
}
