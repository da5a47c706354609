//! Reads the logs of a format 2 data directory, as the migration would.

use std::path::Path;

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_format2::reader::{Damage, Log, ReadError, SegmentReader};

use super::partitions::{Contents, Fault};

const BAD_CHECKSUM: &str = "the batches fail their checksums";

/// Like [`super::replicas::each_batch`]. A file that the migration would refuse costs only the rest of its segment.
pub fn each_batch<E>(
    root: &Path,
    log: &Log,
    mut take: impl FnMut(&BatchHeader, Bytes) -> Result<(), E>,
) -> Result<Vec<Fault>, E> {
    let mut faults = Vec::new();
    for segment in log.segments() {
        let mut from = segment.base.max(log.start);
        let failure = match SegmentReader::open(root, log, segment) {
            Err(error) => Some(error),
            Ok(mut reader) => loop {
                let batch = match reader.next_batch() {
                    Ok(Some(batch)) if batch.next <= from => continue,
                    Ok(Some(batch)) => batch,
                    end => break end.err(),
                };
                match batch.header.filter(|_| batch.is_whole) {
                    Some(header) => take(&header, Bytes::copy_from_slice(reader.bytes()))?,
                    None => Fault::add(&mut faults, from, batch.next, BAD_CHECKSUM),
                }
                from = batch.next;
            },
        };
        if let Some(error) = failure {
            Fault::add(&mut faults, from, segment.end, &error.to_string());
        }
    }
    let mut tail = log.tail().iter();
    tail.try_for_each(|(header, batch)| take(header, batch.clone()))?;
    Ok(faults)
}

/// Verifies every batch of a log. Fails if the migration would refuse one of its files.
pub(super) fn read(root: &Path, log: &Log) -> Result<Contents, ReadError> {
    let (mut found, mut damage) = (Contents::default(), Damage::default());
    let mut count = |base: i64, next: i64, size: usize| {
        if next > log.start {
            found.records += (next - base.max(log.start)) as u64;
            found.bytes += size as u64;
        }
    };
    for segment in log.segments() {
        let mut reader = SegmentReader::open(root, log, segment)?;
        while let Some(batch) = reader.next_batch()? {
            damage.add(log, &batch);
            if batch.is_whole {
                count(batch.base, batch.next, batch.size as usize);
            }
        }
    }
    for (header, _) in log.tail() {
        count(header.base_offset, header.next_offset(), header.size);
    }
    let faults = damage.ranges.into_iter();
    Ok(Contents {
        range: (log.start, log.end),
        faults: faults
            .map(|(from, to)| Fault {
                from,
                to,
                reason: BAD_CHECKSUM.into(),
            })
            .collect(),
        ..found
    })
}
