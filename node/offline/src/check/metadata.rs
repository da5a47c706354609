//! Replays the metadata log of a stopped node.

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, HEADER_LEN};
use seedlog_core::codec::Malformed;
use seedlog_core::image::{Image, decode_records};
use seedlog_core::log::Log;
use seedlog_net::records;

use super::overlay::Overlay;
use super::partitions::Fault;
use super::replicas::each_batch;

/// Builds the image at the end of the log, so it includes the records that the node did not know to be committed.
/// Returns it with the ranges that cannot be read. If there are any, the image is incomplete.
pub fn replay(log: &Log, disk: &mut Overlay) -> (Image, Vec<Fault>) {
    let (mut image, mut unknown) = (Image::default(), Vec::new());
    let Ok(mut faults) = each_batch(log, disk, |header, batch| {
        if let Err(Malformed(reason)) = apply(&mut image, log.start(), header, &batch) {
            Fault::add(
                &mut unknown,
                header.base_offset,
                header.next_offset(),
                reason,
            );
        }
        Ok::<(), std::convert::Infallible>(())
    });
    faults.append(&mut unknown);
    (image, faults)
}

fn apply(
    image: &mut Image,
    start: i64,
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<(), Malformed> {
    records::each(header, &batch[HEADER_LEN..], |record| {
        let decoded = record
            .value
            .and_then(|it| decode_records(batch.slice_ref(it)));
        let decoded = decoded.ok_or(Malformed("the records are unknown to this build"))?;
        if record.offset >= start {
            image.apply(&decoded, record.offset + 1);
        }
        Ok(())
    })
}
