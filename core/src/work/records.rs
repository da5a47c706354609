//! Runs a CPU job, and scans the records of a batch for a timestamp.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use super::check::check_batch;
use super::compact::index;
use super::compression::{compress, open, plain};
use super::keys::merge;
use super::{WorkRequest, WorkResult};
use crate::batch::*;

/// Runs a job.
pub fn run(request: &WorkRequest) -> WorkResult {
    match request {
        WorkRequest::FindTimestamp {
            head,
            records,
            from,
            timestamp,
            youngest,
            plain_max,
        } => {
            let found = find_timestamp(head, records, *from, *timestamp, *youngest, *plain_max);
            found.unwrap_or_else(|error| match error.kind() {
                ErrorKind::FileTooLarge => WorkResult::TooLarge,
                _ => WorkResult::Unreadable,
            })
        }
        WorkRequest::CheckBatch {
            head,
            records,
            bounds,
            plain_max,
        } => check_batch(head, records, *bounds, *plain_max),
        WorkRequest::Recompress {
            batch,
            bounds,
            plain_max,
            compression,
        } => recompress(batch, *bounds, *plain_max, compression).unwrap_or(WorkResult::Unreadable),
        WorkRequest::IndexKeys { batches, map, room } => {
            index(batches, map, *room).unwrap_or(WorkResult::Unreadable)
        }
        WorkRequest::MergeKeys {
            runs,
            span,
            leaf_max,
        } => WorkResult::Merged(merge(runs, *span, *leaf_max)),
        WorkRequest::Filter(filter) => filter.run().unwrap_or(WorkResult::Unreadable),
    }
}

/// Validates a batch and compresses it with another codec. The decompressed records do not change by a byte.
fn recompress(
    batch: &bytes::Bytes,
    rules: RecordRules,
    plain_max: u64,
    wanted: &Compression,
) -> Option<WorkResult> {
    let head = parse_header(batch).ok()?;
    let records = batch.slice(HEADER_LEN..);
    let checked = match check_batch(&head, &records, rules, plain_max) {
        WorkResult::Checked(checked) => checked,
        refusal => return Some(refusal),
    };
    let packed = compress(
        wanted.codec?,
        wanted,
        &plain(head.attributes, &records, plain_max).ok()?,
    )
    .ok()?;
    let attributes = head.attributes & !ATTRIBUTE_COMPRESSION | wanted.codec?;
    Some(WorkResult::Recompressed(
        checked,
        with_records(batch, &BatchHeader { attributes, ..head }, &packed),
    ))
}

/// A reader that fails once it has produced more than `left` bytes.
struct Bounded<R> {
    plain: R,
    left: u64,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let size = self.plain.read(out)?;
        let left = self.left.checked_sub(size as u64);
        self.left = left.ok_or(ErrorKind::FileTooLarge)?;
        Ok(size)
    }
}

/// Finds the first matching record, as Kafka's `FileRecords.searchForTimestamp` does, or with `youngest` the newest.
fn find_timestamp(
    head: &BatchHeader,
    records: &[u8],
    from: i64,
    timestamp: i64,
    youngest: bool,
    plain_max: u64,
) -> io::Result<WorkResult> {
    let by_broker = head.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
    if by_broker && i64::from(head.record_count) == head.next_offset() - head.base_offset {
        // All records have the batch's timestamp, and compaction has removed none.
        let offset = head.base_offset.max(from);
        return Ok(
            if offset <= head.last_offset() && head.max_timestamp >= timestamp {
                WorkResult::Record {
                    offset,
                    timestamp: head.max_timestamp,
                }
            } else {
                WorkResult::Nothing
            },
        );
    }
    let mut plain = BufReader::new(Bounded {
        plain: open(head.attributes, records, plain_max)?,
        left: plain_max,
    });
    let mut wanted = timestamp;
    let mut found = WorkResult::Nothing;
    for _ in 0..head.record_count {
        let (time_delta, offset_delta) = next_record(&mut plain)?;
        let time = if by_broker {
            head.max_timestamp
        } else {
            head.base_timestamp.saturating_add(time_delta)
        };
        // No leader has validated the records of a mirrored batch.
        if !(0..=head.last_offset_delta.into()).contains(&offset_delta) {
            return Err(ErrorKind::InvalidData.into());
        }
        let offset = head.base_offset + offset_delta;
        if time < wanted || offset < from {
            continue;
        }
        let timestamp = time;
        found = WorkResult::Record { offset, timestamp };
        if !youngest {
            break;
        }
        wanted = time.saturating_add(1);
    }
    Ok(found)
}

/// Returns the timestamp delta and the offset delta of the next record, and skips the rest of it.
fn next_record(plain: &mut impl BufRead) -> io::Result<(i64, i64)> {
    let length = u64::try_from(get_varint(plain)?).map_err(|_| io::ErrorKind::InvalidData)?;
    let mut record = plain.take(length);
    let mut attributes = [0];
    record.read_exact(&mut attributes)?;
    let deltas = (get_varint(&mut record)?, get_varint(&mut record)?);
    let left = record.limit();
    if io::copy(&mut record, &mut io::sink())? == left {
        Ok(deltas)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, HEADER_LEN, build_batch, parse_bare_header};
    use crate::work::samples::KINDS;
    use bytes::Bytes;

    /// Returns the header and the uncompressed records of a batch at offset 100, timestamped 1000, 1005, 1003, 1010.
    fn batch() -> (BatchHeader, Vec<u8>) {
        let mut plain = Vec::new();
        for (index, late) in [0u8, 5, 3, 10].iter().enumerate() {
            let body = [0, late * 2, index as u8 * 2, 1, 6, b'a', b'b', b'c', 0];
            plain.push(body.len() as u8 * 2);
            plain.extend(body);
        }
        let built = build_batch(BatchSpec::plain(1000), &[(None, &b"x"[..]); 4]);
        let head = BatchHeader {
            base_offset: 100,
            max_timestamp: 1010,
            ..parse_bare_header(&built[..HEADER_LEN]).expect("a head")
        };
        (head, plain)
    }

    fn look(head: BatchHeader, records: Vec<u8>, from: i64, timestamp: i64) -> WorkResult {
        run(&WorkRequest::FindTimestamp {
            head,
            records: records.into(),
            from,
            timestamp,
            youngest: false,
            plain_max: 1 << 20,
        })
    }

    #[test]
    fn the_youngest_record_is_the_first_of_its_time() {
        let (head, records) = batch();
        let youngest = |from, timestamp| {
            run(&WorkRequest::FindTimestamp {
                head,
                records: records.clone().into(),
                from,
                timestamp,
                youngest: true,
                plain_max: 1 << 20,
            })
        };
        let found = |offset, timestamp| WorkResult::Record { offset, timestamp };
        assert_eq!(youngest(0, 1001), found(103, 1010));
        assert_eq!(youngest(101, 0), found(103, 1010));
        assert_eq!(youngest(0, 1011), WorkResult::Nothing);
    }

    #[test]
    fn the_first_record_of_a_time_is_found_in_every_compression() {
        let (head, records) = batch();
        let found = |offset, timestamp| WorkResult::Record { offset, timestamp };
        for (attributes, compress) in KINDS {
            let head = BatchHeader { attributes, ..head };
            let look = |from, timestamp| look(head, compress(&records), from, timestamp);
            assert_eq!(look(0, 0), found(100, 1000), "{attributes}");
            assert_eq!(look(0, 1001), found(101, 1005), "{attributes}");
            assert_eq!(look(102, 1001), found(102, 1003), "{attributes}");
            assert_eq!(look(0, 1006), found(103, 1010), "{attributes}");
            assert_eq!(look(0, 1011), WorkResult::Nothing, "{attributes}");
            assert_eq!(look(104, 0), WorkResult::Nothing, "{attributes}");
        }
    }

    #[test]
    fn a_batch_of_the_brokers_time_is_not_read() {
        let (head, _) = batch();
        let attributes = ATTRIBUTE_LOG_APPEND_TIME | 4;
        let head = BatchHeader { attributes, ..head };
        let offset = 102;
        let timestamp = 1010;
        let found = WorkResult::Record { offset, timestamp };
        assert_eq!(look(head, vec![9], 102, 7), found);
        assert_eq!(look(head, vec![9], 0, 1011), WorkResult::Nothing);
    }

    #[test]
    fn bytes_that_are_no_records_are_told_and_never_a_panic() {
        let (head, records) = batch();
        for (attributes, compress) in KINDS {
            let head = BatchHeader { attributes, ..head };
            let good = compress(&records);
            for cut in 0..good.len() {
                let found = look(head, good[..cut].to_vec(), 0, 1011);
                // The search succeeds if only the stream's trailer is cut off.
                let ended = cut + 12 > good.len() && found == WorkResult::Nothing;
                assert!(
                    found == WorkResult::Unreadable || ended,
                    "{attributes}@{cut}"
                );
            }
            for at in 0..good.len() {
                let mut bad = good.clone();
                bad[at] ^= 0xff;
                look(head, bad, 0, 1011);
            }
        }
        let attributes = 5;
        let head = BatchHeader { attributes, ..head };
        assert_eq!(look(head, records, 0, 0), WorkResult::Unreadable);
    }

    #[test]
    fn what_comes_out_is_bounded() {
        let zeroes = vec![0; 4 << 20];
        for (attributes, compress) in KINDS {
            let small = Bytes::from(compress(&zeroes));
            let size = |limit| plain(attributes, &small, limit).map(|plain| plain.len());
            assert_eq!(size(4 << 20), Ok(4 << 20), "{attributes}");
            let over = size((4 << 20) - 1);
            assert!(over.is_err() || attributes == 0, "{attributes}: {over:?}");
        }
        // A snappy block that claims to be 4 GB.
        let claim = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f, 0]);
        assert!(plain(2, &claim, u64::MAX).is_err());
    }
}
