//! Manifests: what a partition's segments durably hold, as a frame in the journal. Boot reads
//! them and nothing else: no segment is scanned.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Log, Producers, Segment};
use crate::batch::HEAD_LEN;
use crate::codec::{Form, Malformed, Reader, Type, Wire, Writer};
use crate::log::frame::{folder, Frame, OFFSET_MAX};
use crate::schema;

/// The version that is written, in a manifest's first byte, and the oldest that is read.
const VERSION: u8 = 2;
const OLDEST: u8 = 2;

schema! {
    /// What follows the version; the partition's [`Producers`] follow it.
    struct Manifest {
        log_start: i64;
        /// Offset after the last batch of the segments.
        end: i64;
        /// Metadata offset at which the topic was seen.
        seen: i64;
        dir: Folder;
        segments: Vec<ListedSegment>;
        epochs: Vec<EpochStart>;
        /// Base offsets of segments whose files are to be removed.
        dropped: BTreeSet<i64>;
    }

    /// A [`Segment`] without its rows.
    struct ListedSegment {
        base: i64;
        end: i64;
        size: u64;
        row_count: u64;
        max_timestamp: i64;
        begun_ms: i64;
        last_ms: i64;
    }

    /// A leader epoch, and the offset of its first record.
    struct EpochStart {
        epoch: i32;
        start: i64;
    }
}

/// Bytes of a segment in a manifest.
pub const SEGMENT_BYTES: u64 = 56;

impl Log {
    /// The manifest for the segments as they are and `end`, the offset after their last batch.
    pub fn manifest(&self, end: i64) -> Bytes {
        let epochs = self.epochs.iter().copied();
        let manifest = Manifest {
            log_start: match self.knobs.has(307) {
                true => self.log_start,
                false => self.log_start.max(self.pending_start),
            },
            end,
            seen: self.seen,
            dir: Folder(self.dir.clone()),
            segments: self.segments.iter().map(ListedSegment::of).collect(),
            epochs: epochs
                .map(|(epoch, start)| EpochStart { epoch, start })
                .collect(),
            dropped: &self.gone | &self.to_drop,
        };
        let mut writer = Writer::new(VERSION.into(), Form::Stored);
        VERSION.write(&mut writer);
        manifest.write(&mut writer);
        self.producers.write(&mut writer);
        writer.into_bytes()
    }

    /// Bytes that a manifest has beyond those of a partition with one segment, its producers apart, near
    /// enough.
    pub fn listed_bytes(&self) -> u64 {
        let dropped = self.gone.len() + self.to_drop.len();
        let rest = self.epochs.len().saturating_sub(1) * 12 + dropped * 8;
        self.segments.len().saturating_sub(1) as u64 * SEGMENT_BYTES + rest as u64
    }

    /// Bytes of its next manifest, near enough.
    pub fn manifest_bytes(&self) -> u64 {
        /// Of one with one segment and no producers, beside the folder's name.
        const LEAST: u64 = 160;
        LEAST + self.dir.len() as u64 + self.listed_bytes() + self.producers.bytes(usize::MAX)
    }

    /// That manifest, after the oldest producers beyond so many bytes are forgotten.
    pub fn fitted_manifest(&mut self, end: i64, producers_bytes: u64) -> Bytes {
        self.producers.fit(producers_bytes);
        self.manifest(end)
    }

    /// The same as a frame of the journal.
    pub fn manifest_frame(&mut self, end: i64, producers_bytes: u64) -> Bytes {
        let (partition, body) = (self.id, self.fitted_manifest(end, producers_bytes));
        Frame::Manifest { partition, body }.encode()
    }

    /// This manifest lists what this log has, all of it. Producers apart: who holds a table forgets
    /// the oldest of it in its own time.
    pub fn is_listed_by(&self, manifest: &Bytes) -> bool {
        let listed = Manifest::decode(manifest.clone());
        listed.is_some_and(|(_, producers)| {
            let same = Log {
                producers,
                ..self.clone()
            };
            same.manifest(self.log_end) == *manifest
        })
    }

    /// Take over a manifest read from the journal; batches after it follow. `None` if it is bad, and
    /// then nothing has changed.
    pub fn adopt_manifest(&mut self, bytes: Bytes, seq: u64) -> Option<()> {
        let (read, producers) = Manifest::decode(bytes)?;
        let end = read.end;
        self.log_start = read.log_start.max(self.log_start);
        (self.seen, self.dir) = (read.seen, read.dir.0);
        self.segments = read.segments.iter().map(ListedSegment::segment).collect();
        self.epochs = read.epochs.iter().map(|it| (it.epoch, it.start)).collect();
        self.producers = producers;
        // They were written down while the log start they are listed with was on its way.
        self.trim_epochs();
        while self.tail.front().is_some_and(|batch| batch.row.base < end) {
            if let Some(batch) = self.tail.pop_front() {
                self.tail_bytes -= u64::from(batch.row.size);
            }
        }
        self.log_end = self.log_end.max(end);
        self.awaits_manifest = self.awaits_manifest.filter(|base| *base > end);
        self.manifest_seq = seq;
        // A log start read back on its own may have dropped a segment that a write-behind was just
        // adding to when it was staged: this manifest lists it, so its files stay.
        let listed = |base| self.segments.binary_search_by_key(&base, |it| it.base);
        let passed = |base: &i64| listed(*base).is_err() && !read.dropped.contains(base);
        self.to_drop.retain(passed);
        self.gone = read.dropped;
        Some(())
    }
}

/// No disk holds as many bytes.
const BYTES_MAX: u64 = u64::MAX / 4;

impl Manifest {
    fn decode(bytes: Bytes) -> Option<(Manifest, Producers)> {
        let version = *bytes.first().filter(|it| (OLDEST..=VERSION).contains(it))?;
        let mut reader = Reader::new(bytes.slice(1..), version.into(), Form::Stored);
        let manifest = Manifest::read(&mut reader).ok()?;
        let producers = Producers::read(&mut reader).ok()?;
        (manifest.is_sound() && reader.remaining() == 0).then_some((manifest, producers))
    }

    /// A broker can have written it. Sums are made with its fields, files named by them, and memory taken for them.
    fn is_sound(&self) -> bool {
        let (segments, epochs) = (&self.segments, &self.epochs);
        let mut offsets = [self.log_start, self.end]
            .into_iter()
            .chain(segments.iter().flat_map(|it| [it.base, it.end]))
            .chain(epochs.iter().map(|it| it.start))
            .chain(self.dropped.iter().copied());
        // Every row stands for a batch, which has a head at least.
        let whole =
            |it: &ListedSegment| it.base <= it.end && it.row_count <= it.size / HEAD_LEN as u64;
        let size = segments
            .iter()
            .map(|it| it.size)
            .fold(0, u64::saturating_add);
        let listed = |base: &i64| segments.binary_search_by_key(base, |it| it.base).is_ok();
        offsets.all(|offset| (0..=OFFSET_MAX).contains(&offset))
            && segments.iter().all(whole)
            && segments.is_sorted_by(|a, b| a.end == b.base)
            && epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start)
            && size <= BYTES_MAX
            && !self.dropped.iter().any(listed)
    }
}

impl ListedSegment {
    fn of(segment: &Segment) -> ListedSegment {
        ListedSegment {
            base: segment.base,
            end: segment.end,
            size: segment.size,
            row_count: segment.row_count,
            max_timestamp: segment.max_timestamp,
            begun_ms: segment.begun_ms,
            last_ms: segment.last_ms,
        }
    }

    fn segment(&self) -> Segment {
        Segment {
            base: self.base,
            end: self.end,
            size: self.size,
            row_count: self.row_count,
            max_timestamp: self.max_timestamp,
            begun_ms: self.begun_ms,
            last_ms: self.last_ms,
            rows: None,
        }
    }
}

/// A partition's folder, behind a length of 16 bits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Folder(String);

impl Wire for Folder {
    const TYPE: Type = Type::Other(2);

    fn read(reader: &mut Reader) -> Result<Folder, Malformed> {
        let len = u16::read(reader)?;
        let name = folder(&reader.raw(len.into())?);
        name.map(Folder).ok_or(Malformed("no partition's folder"))
    }

    fn write(&self, writer: &mut Writer) {
        (self.0.len() as u16).write(writer);
        writer.raw(self.0.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{build_batch, parse_header, BatchHeader, BatchSpec};
    use crate::ids::{PartitionId, Uuid};

    fn log(end: i64) -> Log {
        let id = PartitionId {
            topic: Uuid([7; 16]),
            index: 0,
        };
        let mut log = Log::empty(id, Uuid([1; 16]), "topics/a-0".into());
        log.segments.push(Segment {
            base: 0,
            end,
            size: 100,
            row_count: 1,
            max_timestamp: 5,
            begun_ms: 5,
            last_ms: 5,
            rows: None,
        });
        log
    }

    #[test]
    fn a_segment_that_a_later_manifest_lists_keeps_its_files() {
        let (early, late) = (log(10).manifest(10), log(15).manifest(15));
        let mut read_back = Log {
            segments: Vec::new(),
            ..log(0)
        };
        read_back.adopt_manifest(early, 1).expect("a manifest");
        assert_eq!(read_back.start_at(10), 1);
        assert_eq!(read_back.to_drop, BTreeSet::from([0]));
        read_back.adopt_manifest(late, 2).expect("a manifest");
        assert_eq!((read_back.log_start, read_back.log_end), (10, 15));
        assert!(read_back.to_drop.is_empty(), "{:?}", read_back.to_drop);
    }

    #[test]
    fn producers_that_one_shard_forgot_make_no_difference() {
        let spec = |producer_id| BatchSpec {
            timestamp: 5,
            producer_id,
            producer_epoch: 0,
            base_sequence: 0,
        };
        let mut here = log(10);
        here.log_end = 10;
        for id in 0..10 {
            let batch = build_batch(spec(id), &[(None, b"a")]);
            let head = BatchHeader {
                base_offset: id,
                ..parse_header(&batch).expect("a head")
            };
            here.producers.record(&head, 7);
        }
        let sent = here.manifest(10);
        assert!(here.is_listed_by(&sent));
        here.producers.keep(5);
        assert_ne!(here.manifest(10), sent);
        assert!(here.is_listed_by(&sent));
        here.log_start = 1;
        assert!(!here.is_listed_by(&sent));
        assert!(!here.is_listed_by(&sent.slice(1..)));
    }

    #[test]
    fn a_manifest_that_no_broker_wrote_is_refused_and_changes_nothing() {
        // Version, log start, end, where the topic was seen, the folder's length and name, then the
        // count of segments and the first one's base, end, size and rows.
        let good = log(10).manifest(10);
        let adopt = |bytes: Vec<u8>| {
            let mut read_back = Log {
                segments: Vec::new(),
                ..log(0)
            };
            let adopted = read_back.adopt_manifest(bytes.into(), 1);
            assert!(adopted.is_some() || read_back.segments.is_empty());
            adopted.is_some()
        };
        let with = |at: usize, value: i64| {
            let mut bytes = good.to_vec();
            bytes[at..at + 8].copy_from_slice(&value.to_be_bytes());
            bytes
        };
        assert!(adopt(good.to_vec()));
        const FIRST: usize = 1 + 8 + 8 + 8 + 2 + 10 + 4;
        for at in [1, 9, FIRST, FIRST + 8] {
            for value in [-1, i64::MIN, OFFSET_MAX + 1, i64::MAX] {
                assert!(!adopt(with(at, value)), "{value} at {at}");
            }
        }
        assert!(
            !adopt(with(FIRST, 11)),
            "a segment that ends before it begins"
        );
        assert!(!adopt(with(FIRST + 16, -1)), "a size");
        assert!(!adopt(with(FIRST + 24, i64::MAX)), "rows");
        assert!(
            !adopt(with(FIRST + 24, 2)),
            "more rows than fit into 100 bytes"
        );
        assert!(!adopt([&good[..], &[0]].concat()), "bytes follow");
        for cut in 0..good.len() {
            assert!(!adopt(good[..cut].to_vec()), "cut at {cut}");
        }
        let of = |change: &dyn Fn(&mut Log)| {
            let mut doctored = log(10);
            change(&mut doctored);
            adopt(doctored.manifest(10).to_vec())
        };
        let second = |base, end, size| {
            move |log: &mut Log| {
                let first = log.segments[0].clone();
                log.segments.push(Segment {
                    base,
                    end,
                    size,
                    ..first
                })
            }
        };
        assert!(of(&second(10, 12, 100)));
        assert!(!of(&second(11, 12, 100)), "a gap");
        assert!(!of(&second(9, 12, 100)), "an overlap");
        assert!(!of(&second(10, 12, BYTES_MAX)), "a sum of sizes");
        assert!(
            !of(&|log| log.gone = BTreeSet::from([0])),
            "listed and dropped"
        );
        assert!(!of(&|log| log.epochs = vec![(2, 0), (1, 5)]));
        assert!(!of(&|log| log.epochs = vec![(1, 5), (2, 5)]));
        for dir in ["", "topics/..", "topics/a/b", "../a", "/a"] {
            assert!(!of(&|log| log.dir = dir.into()), "{dir}");
        }
    }

    /// A round trip does not see what changes in both directions at once.
    #[test]
    fn a_manifest_that_is_on_disks_keeps_its_meaning() {
        let longs = |all: &[i64]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
        let [none, one, epoch] = [0, 1, 6].map(i32::to_be_bytes);
        let stored = [
            [&[2][..], &longs(&[11, 20, 3]), b"\0\x0atopics/b-0"].concat(),
            [&one[..], &longs(&[10, 20, 500, 2, 77, 55, 66])].concat(),
            [&one[..], &epoch, &longs(&[12])].concat(),
            [&one[..], &longs(&[4]), &none].concat(),
        ]
        .concat();
        let mut read = log(0);
        read.adopt_manifest(stored.clone().into(), 1)
            .expect("a manifest");
        assert_eq!((read.log_start, read.log_end, read.seen), (11, 20, 3));
        let it = &read.segments[0];
        assert_eq!((it.base, it.end, it.size, it.row_count), (10, 20, 500, 2));
        assert_eq!((it.max_timestamp, it.begun_ms, it.last_ms), (77, 55, 66));
        assert_eq!(read.epochs, [(6, 12)]);
        assert_eq!(read.gone, BTreeSet::from([4]));
        assert_eq!(read.manifest(20), stored);
    }
}
