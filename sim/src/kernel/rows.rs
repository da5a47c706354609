//! Checks that the index entries which a shard has read from disk and kept match the batches in their segment.
//! A lookup by time trusts an entry's timestamp, and a read trusts its position.

use seedlog_core::batch::verify;
use seedlog_core::log::frame::seal;
use seedlog_core::log::rows::Row;
use seedlog_core::log::{Log, Segment};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::host::Host;
use crate::disk::SimDisk;

/// The name of a mirror topic is this and its source's. The name outlasts the promotion.
pub const MIRROR_PREFIX: &str = "topic-mirror-";

/// Checks the entries of the index files that a shard has read, once the shard has handled all its inputs.
pub fn check(host: &mut impl Host, shard: usize) {
    let thread = host.parts().machine.threads.get_mut(shard);
    let Some(thread) = thread.filter(|it| it.inbox.is_empty()) else {
        return;
    };
    let files = std::mem::take(&mut thread.rows_given);
    let machine = host.machine();
    let wrong = files
        .iter()
        .filter_map(|it| kept_rows(&machine.shards[shard], it))
        // Skip damaged segments: no checksum in a batch reveals a changed base offset or leader epoch.
        .filter(|(log, segment)| !machine.changed.contains(&*log.segment_path(segment.name())))
        .find_map(|(log, segment)| wrong_entry(log, segment, &machine.disk));
    if let Some(text) = wrong {
        host.violate("rows", text);
    }
}

/// Describes the first cached index entry of this segment that differs from its batch on the disk.
pub fn wrong_entry(log: &Log, segment: &Segment, disk: &SimDisk) -> Option<String> {
    let path = log.segment_path(segment.name());
    let rows = log.loaded_rows().flatten().copied();
    let rows = rows.filter(|row| (segment.base..segment.end).contains(&row.base));
    Some(format!(
        "{path}: {}",
        first_mismatch(log, rows, &disk.bytes(&path)?)?
    ))
}

/// Returns the log and the segment that this index file belongs to.
fn kept_rows<'a>(shard: &'a Shard, file: &str) -> Option<(&'a Log, &'a Segment)> {
    let dir = file.rsplit_once('/')?.0;
    let log = shard
        .replicas()
        .map(Replica::log)
        .find(|log| log.dir() == dir)?;
    let mut kept = log.segments().iter();
    let segment = kept.find(|segment| *log.rows_path(segment.name()) == *file)?;
    Some((log, segment))
}

/// Describes the first index entry that differs from the batch at its position. Damaged batches are skipped.
fn first_mismatch(log: &Log, mut rows: impl Iterator<Item = Row>, bytes: &[u8]) -> Option<String> {
    rows.find_map(|row| {
        let stored = bytes.get(usize::try_from(row.position).ok()?..)?;
        let header = verify(stored).ok()?;
        // An entry also covers a gap before its batch. Compaction and mirrors leave such gaps.
        // So do deleted records that a replica has never had, or that a repair has left out.
        let may_have_gap = log.config().compacts
            || header.base_offset <= log.start()
            || log.dir().contains(MIRROR_PREFIX);
        let is_after_gap = may_have_gap && row.base < header.base_offset;
        let id = log.id();
        let base = if is_after_gap {
            row.base
        } else {
            header.base_offset
        };
        let is = (
            base,
            header.next_offset(),
            header.size,
            // A lookup by time finds no marker.
            if header.record_count > 0 && !header.is_control() {
                header.max_timestamp
            } else {
                -1
            },
            seal(log.cluster(), id, row.generation, &header),
        );
        let size = row.size as usize;
        let said = (row.base, row.next, size, row.max_timestamp, row.seal);
        (is != said).then(|| format!("the entry for offset {} differs from its batch", row.base))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::records::record;
    use seedlog_core::ids::{PartitionId, Uuid};

    use seedlog_net::records;

    #[test]
    fn a_row_that_says_otherwise_than_its_batch_is_seen() {
        let topic = Uuid([3; 16]);
        let id = PartitionId { topic, index: 1 };
        let log = Log::empty(id, Uuid([1; 16]), String::new());
        let batch = records::build(&[record(0, 1, 100), record(1, 1, 100)], None).to_vec();
        let header = verify(&batch).expect("a batch");
        let base = header.base_offset;
        let row = Row {
            base,
            next: base + 2,
            position: 0,
            size: batch.len() as u32,
            max_timestamp: header.max_timestamp,
            seal: seal(log.cluster(), id, 0, &header),
            generation: 0,
        };
        let is_reported = |change: &dyn Fn(&mut Row), bytes: &[u8]| {
            let mut row = row;
            change(&mut row);
            first_mismatch(&log, [row].into_iter(), bytes).is_some()
        };
        assert!(!is_reported(&|_| {}, &batch));
        let wrong: [&dyn Fn(&mut Row); 5] = [
            &|row| row.base += 1,
            &|row| row.next += 1,
            &|row| row.size -= 1,
            &|row| row.max_timestamp += 1,
            &|row| row.seal ^= 1,
        ];
        assert!(wrong.iter().all(|change| is_reported(change, &batch)));
        // If the batch itself is damaged, its entry cannot be judged.
        let mut damaged = batch.clone();
        damaged[70] ^= 1;
        assert!(!is_reported(wrong[3], &damaged));
    }
}
