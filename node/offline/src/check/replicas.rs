//! Reads the batches of a recovered log.
//!
//! Without its peers a cluster node serves no fetches, so this walks the segments as the scrubber does. Recovery has
//! already verified the batches in the journals.

use std::convert::Infallible;

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, parse_bare_header};
use seedlog_core::log::{Log, SegmentVerifier, Verified};

use super::overlay::Overlay;
use super::partitions::{Contents, Fault, READ_BYTES};

/// Passes each intact batch of a log to `take`, in order, including the uncommitted ones. The first batch may begin below
/// the log start. Returns the ranges that cannot be read.
pub fn each_batch<E>(
    log: &Log,
    disk: &mut Overlay,
    mut take: impl FnMut(&BatchHeader, Bytes) -> Result<(), E>,
) -> Result<Vec<Fault>, E> {
    each_batch_with_disk(log, disk, |header, batch, _| take(header, batch))
}

/// [`each_batch`] for a `take` that reads the disk too.
pub fn each_batch_with_disk<E>(
    log: &Log,
    disk: &mut Overlay,
    mut take: impl FnMut(&BatchHeader, Bytes, &mut Overlay) -> Result<(), E>,
) -> Result<Vec<Fault>, E> {
    let mut take = |batch: Bytes, disk: &mut Overlay| {
        let header = parse_bare_header(&batch).expect("the core has verified the batch");
        take(&header, batch, disk)
    };
    let mut faults: Vec<Fault> = Vec::new();
    let mut walk = SegmentVerifier::new(log.start(), READ_BYTES as u64);
    while let Some(read) = walk.next_read(log) {
        match walk.read_done(log, &read, disk.execute(&read.request())) {
            Verified::Nothing => {}
            Verified::Whole(_, batches) => batches.into_iter().try_for_each(|it| take(it, disk))?,
            Verified::Faulty(range) => {
                walk.skip_to(range.to);
                Fault::add(&mut faults, range.from, range.to, read.file());
            }
        }
    }
    let mut tail = log.tail().iter().filter(|it| it.row.next > walk.offset());
    tail.try_for_each(|it| take(it.pieces.concat().into(), disk))?;
    Ok(faults)
}

/// Verifies a whole log.
pub(super) fn read(log: &Log, disk: &mut Overlay) -> Contents {
    let (mut records, mut bytes) = (0, 0);
    let Ok(faults) = each_batch(log, disk, |header, _| {
        records += header.record_count as u64;
        bytes += header.size as u64;
        Ok::<(), Infallible>(())
    });
    Contents {
        range: (log.start(), log.end()),
        records,
        bytes,
        faults,
    }
}
