//! Verifies the logs of a format 2 data directory, by reading them as the migration would.

use std::path::Path;

use super::partitions::{Contents, Fault};
use crate::offline::format2::{Damage, Log, ReadError, SegmentReader};

/// Reads every batch of a log. Fails if the migration would refuse one of its files.
pub fn read(root: &Path, log: &Log) -> Result<Contents, ReadError> {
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
    let why = "the batches fail their checksums";
    let faults = damage.ranges.into_iter();
    Ok(Contents {
        range: (log.start, log.end),
        faults: faults
            .map(|(from, to)| Fault {
                from,
                to,
                reason: why.into(),
            })
            .collect(),
        ..found
    })
}
