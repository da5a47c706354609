//! The CPU jobs of compaction: one collects the keys of batches, and one rewrites batches without their superseded
//! records (Kafka's `Cleaner.java`).

use bytes::{BufMut, Bytes, BytesMut};

use super::compression::{compress, compress_tightly, plain};
use super::keys::{KeyMap, lasts};
use super::{Filter, PLAIN_LOGGED_MAX, WorkResult};
use crate::batch::*;
use crate::codec::Malformed;

/// The bound on a job's output: a multiple of its input, plus a number of bytes. A producer can compress better than
/// the topic's level does, so without a bound megabytes could become gigabytes in memory. The pass fails at the bound,
/// because leaving such a batch unchanged would let a value outlive its tombstone.
const GROWTH_MAX: (usize, usize) = (4, 16 << 20);
/// A batch size that even the smallest journal accepts. A larger batch that has grown by half is compressed again with
/// stronger settings, because a follower accepts only twice the size that a producer may send.
const REPLICABLE_BYTES: usize = 16 << 10;
/// The number of keys that are looked up together. It exceeds the memory reads that a CPU can have in flight.
const KEYS_AT_ONCE: i32 = 64;

/// Returns the header and the decompressed records of a verified batch.
fn unpack(batch: &Bytes) -> Option<(BatchHeader, Bytes)> {
    let head = parse_header(batch).ok()?;
    let records = batch.slice(HEADER_LEN..);
    Some((
        head,
        plain(head.attributes, &records, PLAIN_LOGGED_MAX).ok()?,
    ))
}

/// Collects at most `room` key entries from the map's end on, and reports the offset that it reached.
pub(super) fn index(batches: &[Bytes], map: &KeyMap, room: usize) -> Option<WorkResult> {
    let mut entries = Vec::new();
    let mut end = map.end;
    let mut is_full = false;
    'all: for batch in batches {
        let (head, records) = unpack(batch)?;
        let (mut records, mut next) = (&records[..], head.base_offset);
        for _ in 0..head.record_count {
            let record = take_record(&mut records).ok()?;
            let offset = head.base_offset + record.offset_delta;
            // No leader has validated the records of a mirrored batch.
            (next..head.next_offset()).contains(&offset).then_some(())?;
            next = offset + 1;
            let Some(key) = record.key.filter(|_| offset >= map.end) else {
                continue;
            };
            let Some(entry) = map.entry(key, offset).filter(|_| entries.len() < room) else {
                (end, is_full) = (offset, true);
                break 'all;
            };
            entries.push(entry);
        }
        end = head.next_offset();
    }
    entries.sort_unstable();
    Some(WorkResult::Keys {
        entries: lasts(entries).into(),
        end,
        is_full,
    })
}

/// A record that survives compaction. `rest` is the bytes after its timestamp, which are copied unchanged.
struct Kept<'a> {
    time: i64,
    is_tombstone: bool,
    rest: &'a [u8],
}

impl Filter {
    /// Compacts the batches, and reports the earliest delete horizon of the remaining tombstones. Returns `None` if a
    /// batch is unreadable, or if the output would exceed [`GROWTH_MAX`].
    pub(super) fn run(&self) -> Option<WorkResult> {
        let mut batches = Vec::new();
        let mut horizon_ms = None;
        let read: usize = self.batches.iter().map(|(batch, _)| batch.len()).sum();
        let mut room = read.saturating_mul(GROWTH_MAX.0) + GROWTH_MAX.1;
        for (batch, keeps_head) in &self.batches {
            let (mut head, records) = unpack(batch)?;
            if head.is_control() {
                batches.push(batch.clone());
                continue;
            }
            let was_transactional = head.is_transactional();
            head.attributes &= !ATTRIBUTE_TRANSACTIONAL;
            let (kept, horizon) = self.sift(&head, &records).ok()?;
            horizon_ms = horizon_ms.into_iter().chain(horizon).min();
            let is_same = kept.len() == head.record_count as usize && horizon == horizon_of(&head);
            match kept.is_empty() && !keeps_head {
                true => {}
                false if is_same && was_transactional => {
                    batches.push(with_records(batch, &head, &batch[HEADER_LEN..]))
                }
                false if is_same => batches.push(batch.clone()),
                false => {
                    let rebuilt = self.rebuild(&batch[..HEADER_LEN], &head, &kept, horizon)?;
                    room = room.checked_sub(rebuilt.len())?;
                    batches.push(rebuilt);
                }
            }
        }
        Some(WorkResult::Filtered {
            batches,
            horizon_ms,
        })
    }

    /// Returns the records of a batch that survive, and their delete horizon if they include a tombstone.
    ///
    /// The pass that removes a tombstone's older values sets its horizon, and a later pass removes it (KIP-534). A
    /// record without a key, written before the topic was compacted, is kept. Kafka drops it.
    fn sift<'a>(
        &self,
        head: &BatchHeader,
        mut records: &'a [u8],
    ) -> Result<(Vec<Kept<'a>>, Option<i64>), Malformed> {
        // A producer can set the delete horizon flag too, so it counts only in the compacted part of the log.
        let horizon = horizon_of(head).filter(|_| head.next_offset() <= self.map.first);
        let is_over = horizon
            .is_some_and(|it| it <= self.now_ms && head.next_offset() <= self.cleaned_by_all)
            || self.drops_tombstones_at_once;
        let mut kept = Vec::new();
        let mut some = Vec::new();
        for done in (0..head.record_count).step_by(KEYS_AT_ONCE as usize) {
            some.clear();
            for _ in 0..KEYS_AT_ONCE.min(head.record_count - done) {
                let rest = records;
                let record = take_record(&mut records)?;
                some.push((record, &rest[..rest.len() - records.len()]));
            }
            let last_offsets = self.map.last_offsets(some.iter().map(|(it, _)| it.key));
            for ((record, whole), last) in some.iter().zip(last_offsets) {
                let is_tombstone = record.key.is_some() && record.value.is_none();
                let is_replaced =
                    last.is_some_and(|it| it > head.base_offset + record.offset_delta);
                if (is_tombstone && is_over) || is_replaced {
                    continue;
                }
                kept.push(Kept {
                    time: head.base_timestamp.wrapping_add(record.time_delta),
                    is_tombstone,
                    rest: behind_timestamp(whole),
                });
            }
        }
        let has_tombstone =
            head.next_offset() <= self.map.end && kept.iter().any(|it| it.is_tombstone);
        // The horizon becomes the base timestamp. Only an absurd timestamp makes its delta overflow.
        let fits = |base: &i64| kept.iter().all(|it| it.time.checked_sub(*base).is_some());
        let horizon = has_tombstone
            .then(|| horizon.unwrap_or(self.horizon_ms))
            .filter(fits);
        Ok((kept, horizon))
    }

    /// Rebuilds the batch with the kept records. It keeps its offset and sequence ranges, even if it becomes empty.
    fn rebuild(
        &self,
        front: &[u8],
        head: &BatchHeader,
        kept: &[Kept],
        horizon: Option<i64>,
    ) -> Option<Bytes> {
        let base_timestamp = match kept {
            // As Kafka's `DefaultRecordBatch.writeEmptyHeader`.
            [] => -1,
            _ => horizon.unwrap_or(head.base_timestamp),
        };
        let mut records = BytesMut::new();
        for record in kept {
            let delta = record.time.wrapping_sub(base_timestamp);
            put_varint(
                &mut records,
                (1 + varint_len(delta) + record.rest.len()) as i64,
            );
            records.put_u8(0);
            put_varint(&mut records, delta);
            records.put_slice(record.rest);
        }
        let codec = if kept.is_empty() {
            0
        } else {
            head.attributes & ATTRIBUTE_COMPRESSION
        };
        let others = head.attributes & !(ATTRIBUTE_COMPRESSION | ATTRIBUTE_DELETE_HORIZON);
        let own_times = kept
            .iter()
            .map(|it| it.time)
            .filter(|_| others & ATTRIBUTE_LOG_APPEND_TIME == 0);
        let head = BatchHeader {
            attributes: others | codec | horizon.map_or(0, |_| ATTRIBUTE_DELETE_HORIZON),
            base_timestamp,
            max_timestamp: own_times.max().unwrap_or(head.max_timestamp),
            record_count: kept.len() as i32,
            ..*head
        };
        let mut packed = compress(codec, &self.levels, &records).ok()?;
        if packed.len() > (head.size + head.size / 2).max(REPLICABLE_BYTES) {
            let tight = compress_tightly(codec, &self.levels, &records).ok()?;
            packed = std::cmp::min_by_key(packed, tight, Vec::len);
        }
        Some(with_records(front, &head, &packed))
    }
}

fn horizon_of(head: &BatchHeader) -> Option<i64> {
    (head.attributes & ATTRIBUTE_DELETE_HORIZON != 0).then_some(head.base_timestamp)
}

/// Returns the bytes after the length, the attributes and the timestamp of a well-formed record.
fn behind_timestamp(record: &[u8]) -> &[u8] {
    let skip_varint = |bytes: &[u8]| {
        bytes
            .iter()
            .position(|byte| byte & 0x80 == 0)
            .map_or(bytes.len(), |at| at + 1)
    };
    let record = &record[skip_varint(record) + 1..];
    &record[skip_varint(record)..]
}

fn varint_len(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (u64::BITS - zigzag.leading_zeros()).div_ceil(7).max(1) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_700_000_000_000;

    /// Compacts these batches with a map of their own keys. Their tombstones get a delete horizon.
    fn filtered(batches: Vec<Bytes>, levels: Compression) -> Option<WorkResult> {
        filter(batches, levels).run()
    }

    fn filter(batches: Vec<Bytes>, levels: Compression) -> Filter {
        let mut map = KeyMap {
            secret: [7; 16],
            first: 0,
            end: 0,
            leaves: Vec::new(),
        };
        let Some(WorkResult::Keys { entries, end, .. }) = index(&batches, &map, usize::MAX) else {
            panic!("no keys");
        };
        (map.leaves, map.end) = (vec![entries], end);
        Filter {
            batches: batches.into_iter().map(|it| (it, false)).collect(),
            map,
            now_ms: NOW_MS,
            cleaned_by_all: i64::MAX,
            horizon_ms: NOW_MS + 1,
            levels,
            drops_tombstones_at_once: false,
        }
    }

    #[test]
    fn a_tombstone_outlasts_its_horizon_until_all_replicas_have_compacted_past_it() {
        let (marked, _) = passed(build_nullable(
            BatchSpec::plain(NOW_MS),
            &[(Some(b"k"), None)],
        ));
        for (cleaned_by_all, left) in [(0, 1), (1, 0)] {
            let mut later = filter(vec![marked.clone()], Compression::DEFAULT);
            (later.map.first, later.map.leaves) = (1, Vec::new());
            (later.now_ms, later.cleaned_by_all) = (NOW_MS + 9, cleaned_by_all);
            assert!(
                matches!(later.run(), Some(WorkResult::Filtered { batches, .. }) if batches.len() == left)
            );
        }
    }

    #[test]
    fn batches_do_not_grow_by_many_megabytes_at_a_low_level() {
        let batch_of = |size| {
            let value = Vec::from_iter((0..251).cycle().take(size));
            let records = [(Some(&b"a"[..]), Some(&value[..])), (Some(b"b"), None)];
            let batch = build_nullable(BatchSpec::plain(NOW_MS), &records);
            let head = BatchHeader {
                attributes: 4,
                ..parse_header(&batch).expect("a batch")
            };
            let packed = compress(4, &Compression::DEFAULT, &batch[HEADER_LEN..]).expect("memory");
            with_records(&batch, &head, &packed)
        };
        let batch = batch_of(1 << 20);
        let loose = Compression {
            zstd_level: -131_072,
            ..Compression::DEFAULT
        };
        let Some(WorkResult::Filtered { batches, .. }) = filtered(vec![batch.clone(); 32], loose)
        else {
            panic!("the job has failed");
        };
        assert!(batches.iter().all(|it| it.len() < 2 * batch.len()));
        // Each of these stays too small to be compressed again, so the job fails.
        assert!(filtered(vec![batch_of(15_000); 2_000], loose).is_none());
    }

    #[test]
    fn a_batch_with_distant_repetitions_keeps_its_size() {
        for (codec, distance) in [(2, 20_000), (3, 50_000), (4, 3 << 20)] {
            let noise =
                (0u32..distance / 4).flat_map(|it| crc32c::crc32c(&it.to_be_bytes()).to_be_bytes());
            let value = Vec::from_iter(noise).repeat(4);
            let batch = build_nullable(
                BatchSpec::plain(NOW_MS),
                &[(Some(b"a"), Some(&value)), (Some(b"b"), None)],
            );
            let head = BatchHeader {
                attributes: codec,
                ..parse_header(&batch).expect("a batch")
            };
            let packed = compress_tightly(codec, &Compression::DEFAULT, &batch[HEADER_LEN..])
                .expect("memory");
            let (rewritten, horizon) = passed(with_records(&batch, &head, &packed));
            assert!(
                horizon.is_some() && rewritten.len() < packed.len() * 8 / 5,
                "codec {codec}"
            );
            assert!(unpack(&rewritten).expect("readable").1.len() > value.len());
        }
    }

    #[test]
    fn last_and_keyless_records_stay_however_many_a_batch_has() {
        for count in 1..=3 * KEYS_AT_ONCE as usize + 1 {
            let keys =
                Vec::from_iter((0..count).map(|at| (at % 7 != 3).then_some([(at % 50) as u8])));
            let records = keys
                .iter()
                .map(|it| (it.as_ref().map(|key| &key[..]), &b"v"[..]));
            let batch = build_batch(BatchSpec::plain(NOW_MS), &Vec::from_iter(records));
            let Some(WorkResult::Filtered { batches, .. }) =
                filtered(vec![batch], Compression::DEFAULT)
            else {
                panic!("the job has failed");
            };
            let mut rest = &batches[0][HEADER_LEN..];
            let stayed =
                std::iter::from_fn(|| Some(take_record(&mut rest).ok()?.offset_delta as usize));
            let wanted =
                (0..count).filter(|at| keys[*at].is_none() || !keys[at + 1..].contains(&keys[*at]));
            assert_eq!(Vec::from_iter(stayed), Vec::from_iter(wanted), "of {count}");
        }
    }

    /// Compacts one batch, and returns the result and its delete horizon.
    fn passed(batch: Bytes) -> (Bytes, Option<i64>) {
        match filtered(vec![batch], Compression::DEFAULT) {
            Some(WorkResult::Filtered {
                batches,
                horizon_ms,
            }) => (batches.concat().into(), horizon_ms),
            _ => panic!("the job has failed"),
        }
    }

    #[test]
    fn a_record_behind_a_gap_does_not_replace_itself() {
        let records = [b"a", b"b", b"b"].map(|key| (Some(&key[..]), &b"v"[..]));
        let (once, _) = passed(build_batch(BatchSpec::plain(NOW_MS), &records));
        assert_eq!(verify(&once).expect("a batch").record_count, 2);
        assert_eq!(passed(once.clone()), (once, None));
    }

    #[test]
    fn a_batch_that_is_kept_empty_has_no_base_timestamp() {
        let batch = build_batch(BatchSpec::plain(NOW_MS), &[(Some(b"k"), b"v")]);
        let (_, front, rest) = place(&batch, 1, 0, None);
        let mut job = filter(
            vec![batch, [front, rest].concat().into()],
            Compression::DEFAULT,
        );
        job.batches[0].1 = true;
        let Some(WorkResult::Filtered { batches, .. }) = job.run() else {
            panic!("the job has failed");
        };
        let head = verify(&batches[0]).expect("a batch");
        assert_eq!(
            (head.record_count, head.base_timestamp, head.max_timestamp),
            (0, -1, NOW_MS)
        );
    }

    #[test]
    fn a_record_with_neither_key_nor_value_is_no_tombstone() {
        let records = [(None, None), (Some(&b"k"[..]), Some(&b"v"[..]))];
        let batch = build_nullable(BatchSpec::plain(NOW_MS), &records);
        assert_eq!(passed(batch.clone()), (batch, None));
    }

    #[test]
    fn no_horizon_is_reported_that_its_batch_cannot_hold() {
        for (time, wanted) in [(NOW_MS, Some(NOW_MS + 1)), (i64::MIN + 300, None)] {
            let batch = build_nullable(BatchSpec::plain(time), &[(Some(b"k"), None)]);
            let Some(WorkResult::Filtered {
                batches,
                horizon_ms,
            }) = filtered(vec![batch], Compression::DEFAULT)
            else {
                panic!("the job has failed");
            };
            let head = verify(&batches[0]).expect("a batch");
            assert_eq!(
                (horizon_ms, horizon_of(&head), head.record_count),
                (wanted, wanted, 1)
            );
        }
    }
}
