//! Batches of every size and codec, and batches that are wrong on purpose.

use bytes::Bytes;
use seedlog_core::batch::{complete, HEAD_LEN};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records;
use seedlog_net::records::Record;

use super::{is_stamped, BATCH_MAX};
use crate::cluster::clients::scene::{Route, Scene};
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
        scene: &mut Scene,
    ) -> MixedBatch {
        let record = |size: &usize| {
            scene.history.record(
                route.id,
                scene.draw.below(8) as u8,
                *size,
                time + scene.draw.below(5) as i64,
            )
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
        scene: &mut Scene,
    ) -> MixedBatch {
        let (count, most) = match scene.draw.below(32) {
            0 => (1, 12_000),
            // Offset deltas in such a batch can take more than one byte.
            1 | 2 if route.name != PLAIN => (scene.draw.between(20, 80), 28),
            _ => (scene.draw.between(1, 4), 900),
        };
        let sizes = Vec::from_iter((0..count).map(|_| scene.draw.between(20, most) as usize));
        // One partition imports old records.
        let is_old = (route.name == EXPIRING && route.id.index == 1) || scene.draw.chance(1, 24);
        let time = scene.wall_ms()
            + if is_old {
                -30 * DAY_MS
            } else {
                60_000 * i64::from(scene.draw.chance(1, 24))
            };
        let mut batch = MixedBatch::of(route, &sizes, time, producer, scene);
        if sizes[0] > 6_000 {
            batch.bytes = repeated(&batch.bytes);
        } else if scene.draw.chance(1, 4) {
            batch.bytes = packed(&batch.bytes, scene.draw.below(60));
        }
        batch
    }

    /// Returns a batch of three records that must get `error` because of its producer id, epoch or sequence.
    pub fn refused(
        route: &Route,
        producer: records::Producer,
        error: ErrorCode,
        scene: &mut Scene,
    ) -> MixedBatch {
        MixedBatch {
            refusal: Some(error),
            ..MixedBatch::of(route, &[20; 3], scene.wall_ms(), Some(producer), scene)
        }
    }

    pub fn invalid(route: &Route, scene: &mut Scene) -> MixedBatch {
        let now_ms = scene.wall_ms();
        let is_limited = route.name == STAMPED;
        let (size, time, error) = match scene.draw.below(4) {
            0 | 1 if is_limited => (BATCH_MAX, now_ms, ErrorCode::MessageTooLarge),
            // A batch may take an eighth of a journal.
            0 if scene.plan.journal_kib == 256 => (40_000, now_ms, ErrorCode::MessageTooLarge),
            2 if !(is_limited && is_stamped(scene.plan)) => {
                (20, now_ms + 10 * DAY_MS, ErrorCode::InvalidTimestamp)
            }
            _ => (20, now_ms, ErrorCode::InvalidRecord),
        };
        let mut batch = MixedBatch::of(route, &[size], time, None, scene);
        if error == ErrorCode::InvalidRecord {
            let mut bytes = batch.bytes.to_vec();
            // The header claims one record too many, or a codec that the batch does not use.
            if scene.draw.chance(1, 2) {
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
