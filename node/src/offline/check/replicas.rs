//! Verifies the replicas of a cluster node.
//!
//! Without its peers such a node serves no fetches, so this walks the segments as the scrubber does. Recovery has
//! already verified the batches in the journals.

use bytes::Bytes;
use seedlog_core::batch::parse_bare_header;
use seedlog_core::log::{Log, SegmentVerifier, Verified};

use super::overlay::Overlay;
use super::partitions::{Contents, Fault, READ_BYTES};

/// Reads a whole log, including uncommitted batches.
pub fn read(log: &Log, disk: &mut Overlay) -> Contents {
    let (mut records, mut bytes) = (0, 0);
    let mut count = |batch: &Bytes| {
        if let Ok(header) = parse_bare_header(batch) {
            records += header.record_count as u64;
            bytes += header.size as u64;
        }
    };
    let mut faults: Vec<Fault> = Vec::new();
    let mut walk = SegmentVerifier::new(log.start(), READ_BYTES as u64);
    while let Some(read) = walk.next_read(log) {
        match walk.read_done(log, &read, disk.execute(&read.request())) {
            Verified::Nothing => {}
            Verified::Whole(_, batches) => batches.iter().for_each(&mut count),
            Verified::Faulty(range) => {
                walk.skip_to(range.to);
                match faults.last_mut() {
                    Some(last) if last.to == range.from && *last.reason == **read.file() => {
                        last.to = range.to
                    }
                    _ => faults.push(Fault {
                        from: range.from,
                        to: range.to,
                        reason: read.file().to_string(),
                    }),
                }
            }
        }
    }
    log.tail()
        .iter()
        .skip(log.batches_below_start())
        .filter(|it| !log.is_cold(it))
        .for_each(|it| count(&it.pieces[0]));
    Contents {
        range: (log.start(), log.end()),
        records,
        bytes,
        faults,
    }
}
