//! Tests of a log with its files and journal frames, without a shard.

use std::collections::BTreeMap;

use super::*;
use crate::batch::{BatchHeader, BatchSpec, build_batch, parse_bare_header, place};
use crate::codec::{Form, Reader};
use crate::disk::{DiskDone, DiskRequest};
use crate::error_code::ErrorCode;
use crate::format::batch_index::BatchEntry;
use crate::format::checkpoint::{Entry, Manifest};
use crate::format::frame::{Frame, JournalRecord, OFFSET_MAX};
use crate::limits::Limits;
use crate::time::Instant;
use bytes::Bytes;

#[derive(Clone)]
struct Stored {
    log: Log,
    files: BTreeMap<Path, Vec<u8>>,
    frames: Vec<u8>,
    manifests: Vec<Manifest>,
}

fn empty() -> Log {
    let mut log = Log::empty(PartitionId::default(), Uuid([1; 16]), "topics/a-0".into());
    log.begins_in(1);
    log
}

fn reader(bytes: impl Into<Bytes>) -> Reader {
    Reader::new(bytes.into(), 0, Form::Stored)
}

/// A batch with the offsets from `base` up to `next`.
fn batch(spec: BatchSpec, (base, next): (i64, i64), epoch: i32) -> Bytes {
    let built = build_batch(spec, &vec![(None, &b"v"[..]); (next - base) as usize]);
    let (_, header, records) = place(&built, base, epoch, None);
    [header, records].concat().into()
}

impl Stored {
    /// Builds segments from batches given as (end offset, timestamp), with three index entries per page.
    fn of(segments: &[&[(i64, i64)]]) -> Stored {
        let mut this = Stored {
            log: empty(),
            files: BTreeMap::new(),
            frames: Vec::new(),
            manifests: Vec::new(),
        };
        for batches in segments {
            this.log.roll();
            batches
                .iter()
                .for_each(|(next, time)| this.plain(*next, *time));
            this.write_behind(this.log.end());
        }
        this.log.clear_index_cache();
        this
    }

    fn plain(&mut self, next: i64, time: i64) {
        self.append(&batch(BatchSpec::plain(time), (self.log.end(), next), 1));
    }

    fn append(&mut self, batch: &Bytes) {
        let frame = self
            .log
            .append_replicated(self.log.end(), batch, 0)
            .expect("it follows");
        self.frames.extend(frame.concat());
        self.log.place_batches(1, self.log.position());
        self.log.made_durable(self.log.position());
    }

    fn write_behind(&mut self, end: i64) {
        self.log.advance_committed(end);
        for request in self
            .log
            .begin_write_behind(&|_| 0, (u64::MAX, 3), false, &mut 0)
        {
            if let DiskRequest::Write { file, pieces, .. } = request {
                self.files.entry(file).or_default().extend(pieces.concat());
            }
        }
        self.log.job_done(end);
        self.manifests.push(self.log.checkpoint(1).0);
    }

    fn bytes(&self, read: &ColdRead) -> Bytes {
        let DiskRequest::Read {
            file, offset, len, ..
        } = read.request()
        else {
            panic!("no read")
        };
        Bytes::copy_from_slice(&self.files[&file][offset as usize..][..len as usize])
    }

    /// Caches the index page of `offset`, using the bytes of the page of `from`.
    fn load(&mut self, offset: i64, from: i64) -> bool {
        let [page, from] = [offset, from].map(|it| self.log.page_at(it).expect("a page"));
        let bytes = self.bytes(&self.log.index_read(from, from.range()));
        let wanted = OffsetRange::at(offset);
        self.log.cache_index_page(&page, wanted, &bytes, Instant(0))
    }

    /// Returns the log that a restart would recover.
    fn replayed(&self) -> Log {
        let mut log = empty();
        let mut frames = reader(self.frames.clone());
        self.manifests
            .iter()
            .for_each(|it| log.adopt_manifest(it.clone(), 1));
        while let Ok(frame) = Frame::read(&mut frames) {
            log.replay(1, frame.generation, frame.fact)
                .expect("it fits");
        }
        assert_eq!(log.find_inconsistency(), None);
        log.open(0);
        log
    }

    /// Returns the next step of a lookup of the largest timestamp, and the least timestamp that it accepts.
    fn youngest(&self, mut from: i64) -> ((&'static str, i64), i64) {
        let (place, at_least) = self
            .log
            .below(self.log.durable_end)
            .locate_max_timestamp(&mut from);
        (wanted(place), at_least)
    }
}

fn wanted(place: TimeLookup) -> (&'static str, i64) {
    match place {
        TimeLookup::Nowhere => ("nowhere", -1),
        TimeLookup::Inside(header, _) => ("inside", header.base_offset),
        TimeLookup::Cold(ColdRead::Rows { page, .. }) => ("rows", page.from.base),
        TimeLookup::Cold(ColdRead::Data { rows, .. }) => ("data", rows[0].base),
    }
}

/// Returns the state that a log derives from its batches: its end, its epochs and its producers.
fn derived(log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let producers = log
        .producers()
        .remembered()
        .map(|(id, epoch, batches)| (id, (epoch, Vec::from_iter(batches))));
    (
        log.end(),
        log.epochs.clone(),
        BTreeMap::from_iter(producers),
    )
}

#[test]
fn a_log_cut_at_any_offset_is_a_fresh_replay_of_its_prefix() {
    // Three producers, whose windows overflow and whose epochs change; five leaders; a gap before most batches.
    let batches = Vec::from_iter((0..30).map(|n: i64| {
        let spec = BatchSpec {
            timestamp: n,
            producer_id: n % 3,
            producer_epoch: n as i16 / 22,
            base_sequence: n as i32,
        };
        batch(spec, (n * 4 + n % 4, n * 4 + 4), n as i32 / 7)
    }));
    let prefix = |count: i64| {
        let mut stored = Stored::of(&[]);
        batches[..count as usize]
            .iter()
            .for_each(|it| stored.append(it));
        stored
    };
    assert_ne!(derived(&prefix(3).log), derived(&prefix(4).log));
    for committed in (0..=120).step_by(4) {
        let mut whole = prefix(30);
        [committed / 8 * 4, committed]
            .into_iter()
            .for_each(|end| whole.write_behind(end));
        for offset in 0..=120 {
            let mut cut = whole.clone();
            let fact = cut.log.truncate(offset, 2, 0);
            assert_eq!(
                fact.as_ref().err(),
                (offset < committed).then_some(&Committed(committed))
            );
            let fresh = derived(&prefix(if fact.is_ok() { offset / 4 } else { 30 }).log);
            cut.frames
                .extend(fact.map(|it| cut.log.frame(it)).unwrap_or_default());
            assert_eq!(derived(&cut.log), fresh, "cut at {offset}");
            assert_eq!(derived(&cut.replayed()), fresh, "replayed, cut at {offset}");
            // A new leader's batch spans the truncated offsets, and is then checkpointed.
            let end = cut.log.end();
            cut.append(&batch(BatchSpec::plain(1), (end, end + 6), 9));
            cut.write_behind(end + 6);
            assert_eq!(derived(&cut.replayed()), derived(&cut.log));
        }
    }
}

#[test]
fn a_follower_appends_only_at_its_own_end_and_never_in_an_older_epoch() {
    let mut stored = Stored::of(&[&[(5, 0)]]);
    let of = |base, epoch| batch(BatchSpec::plain(1), (base, 9), epoch);
    for (after, batch, code) in [
        (4, of(5, 1), ErrorCode::OffsetOutOfRange),
        (6, of(6, 1), ErrorCode::OffsetOutOfRange),
        (5, of(4, 1), ErrorCode::OffsetOutOfRange),
        (5, of(5, 0), ErrorCode::FencedLeaderEpoch),
        (5, of(5, 1).repeat(2).into(), ErrorCode::CorruptMessage),
    ] {
        assert_eq!(
            stored
                .log
                .append_replicated(after, &batch, 0)
                .map_err(|it| it.code),
            Err(code)
        );
    }
    // A read at an offset in a gap returns the next batch.
    stored.append(&of(7, 1));
    stored.write_behind(9);
    assert!(stored.load(5, 5));
    let Ok(ReadPlan::Cold(ref read @ ColdRead::Data { ref rows, .. })) =
        stored.log.below(9).read(6, 1, true)
    else {
        panic!("no data")
    };
    assert_eq!(
        stored.log.verify_batches(rows, &stored.bytes(read)),
        [of(7, 1)]
    );
}

#[test]
fn faulty_ranges_grow_shrink_and_are_replayed() {
    let mut stored = Stored::of(&[&[(30, 0)]]);
    for (from, to, faulty, news) in [
        (2, 5, true, true),
        (3, 4, true, false),
        (5, 9, true, true),
        (20, 22, true, true),
        (9, 20, false, false),
        (4, 6, false, true),
    ] {
        let fact = stored.log.mark_range(OffsetRange { from, to }, faulty);
        assert_eq!(fact.is_some(), news);
        stored
            .frames
            .extend(fact.map(|it| stored.log.frame(it)).unwrap_or_default());
    }
    stored
        .frames
        .extend(stored.log.frame(JournalRecord::LogStart(4)));
    let ranges = |log: &Log| Vec::from_iter(log.faulty().iter().map(|it| (it.from, it.to)));
    assert_eq!(ranges(&stored.log), [(2, 4), (6, 9), (20, 22)]);
    assert_eq!(ranges(&stored.replayed()), [(6, 9), (20, 22)]);
}

/// A misdirected write or read delivers the index entries of another page.
#[test]
fn rows_of_another_page_are_damage() {
    let mut stored = Stored::of(&[
        &[1, 2, 3, 4, 5, 6].map(|next| (next, 0)),
        &[(7, 0), (8, 0), (9, 0)],
    ]);
    for (page, other) in [(0, 3), (3, 0), (0, 6), (6, 0)] {
        assert!(!stored.load(page, other) && stored.log.cached_index_pages().count() == 0);
    }
    assert!([0, 3, 6].into_iter().all(|page| stored.load(page, page)));
    assert_eq!(
        stored.log.cached_index_pages().count(),
        3,
        "readers leave each other their rows"
    );
    let broken: [fn(&mut BatchEntry); 4] = [
        |entry| entry.base += 1,
        |entry| entry.next = entry.base,
        |entry| entry.position += 1,
        |entry| entry.size += 1,
    ];
    let page = stored.log.page_at(3).expect("a page");
    for (change, at) in broken.into_iter().flat_map(|it| [(it, 0), (it, 2)]) {
        let mut rows = stored
            .log
            .index_cache
            .of(page.range())
            .expect("loaded")
            .to_vec();
        change(&mut rows[at]);
        let read = Vec::from_iter(rows.iter().copied().map(Some));
        assert_eq!(page.valid_entries(&read, page.range()), None, "{rows:?}");
    }
}

impl Stored {
    /// Flips a bit in this index entry of the first segment.
    fn corrupt_entry(&mut self, row: usize) {
        let file = self.files.get_mut(&self.log.index_path(SegmentName::at(0)));
        file.expect("written")[row * crate::format::batch_index::ENTRY_LEN + 20] ^= 1;
    }
}

/// The damaged index entry may be that of the wanted record.
#[test]
fn a_lookup_by_time_needs_its_whole_page() {
    let mut stored = Stored::of(&[&[(1, 10), (2, 20), (3, 30)]]);
    stored.corrupt_entry(1);
    assert!(stored.load(0, 0) && stored.load(2, 2));
    let place = stored.log.below(3).locate_time(20, &mut 0);
    let TimeLookup::Cold(read @ ColdRead::Rows { .. }) = place else {
        panic!("{place:?}");
    };
    assert_eq!(read.range(1), OffsetRange { from: 0, to: 3 });
}

#[test]
fn a_read_ends_before_a_damaged_row() {
    let mut stored = Stored::of(&[&[(1, 0), (2, 0), (3, 0)]]);
    stored.corrupt_entry(2);
    assert!(stored.load(0, 0));
    let rows = stored
        .log
        .index_cache
        .of(OffsetRange::at(0))
        .expect("loaded");
    assert!(stored.log.ends_index_page(rows) && !stored.log.ends_index_page(&rows[..1]));
}

#[test]
fn the_oldest_refusals_are_forgotten_first() {
    let header = |producer_id, base_sequence| BatchHeader {
        producer_id,
        base_sequence,
        ..parse_bare_header(&batch(BatchSpec::plain(0), (0, 1), 1)).expect("a head")
    };
    let mut refused = Refused::default();
    (0..20).for_each(|id| refused.record(&header(id, 0)));
    refused.forget_oldest();
    let owed = [2, 3, 19].map(|id| refused.has_before(&header(id, 1)));
    assert_eq!(owed, [false, true, true]);
}

#[test]
fn a_damaged_row_takes_its_own_batch_and_no_other() {
    for damaged in 0..6 {
        let mut stored = Stored::of(&[&[1, 2, 3, 4, 5, 6].map(|next| (next, 0))]);
        stored.corrupt_entry(damaged as usize);
        for offset in 0..6 {
            assert_eq!(stored.load(offset, offset), offset != damaged);
            let plan = stored.log.below(6).read(offset, usize::MAX, true);
            let Ok(ReadPlan::Cold(read)) = plan else {
                panic!("{plan:?}");
            };
            let page_end = offset / 3 * 3 + 3;
            let to = match damaged {
                _ if damaged == offset => offset + 1,
                _ if (offset..page_end).contains(&damaged) => damaged,
                _ => page_end,
            };
            assert_eq!(read.range(9), OffsetRange { from: offset, to });
            assert_eq!(matches!(read, ColdRead::Rows { .. }), offset == damaged);
        }
    }
}

#[test]
fn a_folder_is_synced_before_batches_that_may_have_had_copies_there_leave_the_tail() {
    for (start, syncs) in [(0, false), (1, true)] {
        let mut stored = Stored::of(&[]);
        stored.plain(1, 0);
        stored.log.start_at(start);
        stored.log.begin_orphan_scan(false);
        let looked = stored
            .log
            .orphan_scan_step(Ok(DiskDone::Listing(Vec::new())));
        let asks = matches!(looked, OrphanScanStep::Ask(DiskRequest::SyncDir { .. }));
        assert_eq!((asks, stored.log.orphans_scanned()), (syncs, !syncs));
    }
}

#[test]
fn the_index_of_a_hundred_gigabytes_of_the_smallest_batches_is_small() {
    // A segment of 1 GB.
    let mut segment = Segment::empty(0, 0);
    while segment.size < 1_000_000_000 {
        let entry = BatchEntry {
            base: segment.end,
            next: segment.end + 1,
            position: segment.size,
            size: 68,
            max_timestamp: 0,
            seal: 0,
            generation: 0,
        };
        segment.add(&entry, 0, Limits::DEFAULT.rows_per_page);
    }
    let mut log = empty();
    (log.log_end, log.segments) = (segment.end, vec![segment.clone()]);
    for page in segment.pages_from(0).step_by(20) {
        let entry = BatchEntry {
            base: page.from.base,
            next: 0,
            position: 0,
            size: 0,
            max_timestamp: 0,
            seal: 0,
            generation: 0,
        };
        log.index_cache.keep(segment::CachedPage {
            entries: vec![entry; page.count() as usize],
            aborted: Vec::new(),
        });
    }
    let loaded: usize = log.cached_index_pages().map(size_of_val).sum();
    let bytes = 100 * log.manifest_bytes() as usize + loaded;
    assert!(
        segment.is_valid() && (10_000_000..16_000_000).contains(&bytes),
        "{bytes}"
    );
}

#[test]
fn a_lookup_goes_through_each_page_once() {
    // The record with the first segment's largest timestamp lies before the log start.
    let mut stored = Stored::of(&[
        &[(5, 100), (10, 50)],
        &[(11, 1), (12, 1), (13, 1), (20, 100)],
        &[(30, 20)],
    ]);
    stored.log.log_start = 5;
    let mut from = 0;
    for (what, base) in [("rows", 0), ("rows", 13), ("data", 13)] {
        assert_eq!(
            wanted(stored.log.below(30).locate_time(80, &mut from)),
            (what, base)
        );
        stored.log.clear_index_cache();
        assert!(stored.load(base, base));
    }
    assert_eq!(
        stored.log.below(30).locate_time(101, &mut from),
        TimeLookup::Nowhere
    );
}

#[test]
fn a_lookup_does_not_go_back_to_before_the_log_start() {
    // The last two batches are being written behind, and the log starts between them.
    let mut stored = Stored::of(&[&[(1, 100)]]);
    [2, 3].into_iter().for_each(|next| stored.plain(next, 100));
    stored.log.advance_committed(3);
    assert!(
        !stored
            .log
            .begin_write_behind(&|_| 0, (9, 3), false, &mut 0)
            .is_empty()
    );
    stored.log.start_at(2);
    assert_eq!(
        wanted(stored.log.below(3).locate_time(100, &mut 0)),
        ("inside", 2)
    );
}

#[test]
fn what_is_left_of_a_batch_in_the_tail_is_looked_into() {
    let mut stored = Stored::of(&[]);
    stored.plain(2, 154);
    assert_eq!(stored.youngest(0), (("inside", 0), 154));
    // The record with timestamp 154 is deleted, so the remaining one may have any timestamp.
    stored.log.log_start = 1;
    assert_eq!(stored.youngest(0), (("inside", 0), 0));
    assert_eq!(stored.youngest(2), (("nowhere", -1), 0));
    stored.log.durable_end = 1;
    assert_eq!(stored.youngest(0), (("nowhere", -1), 0));
}

#[test]
fn what_is_left_of_a_batch_in_a_segment_is_looked_into_before_all_that_are_older() {
    let mut stored = Stored::of(&[&[(5, 200), (10, 100), (12, 80)], &[(20, 90)]]);
    stored.log.log_start = 7;
    assert_eq!(stored.youngest(0), (("rows", 0), 90));
    assert!(stored.load(0, 0));
    assert_eq!(stored.youngest(0), (("data", 5), 90));
    // That batch has no remaining record with such a timestamp.
    assert_eq!(stored.youngest(10), (("rows", 12), 90));
    stored.log.clear_index_cache();
    assert_eq!(stored.youngest(0), (("rows", 0), 90));
}

#[test]
fn what_is_left_of_a_segment_is_left_alone_if_another_is_younger() {
    for (time, base) in [(100, 10), (101, 0)] {
        let mut stored = Stored::of(&[&[(10, time)], &[(20, 101)]]);
        stored.log.log_start = 5;
        assert_eq!(stored.youngest(0), (("rows", base), 101));
    }
}

#[test]
fn a_manifest_has_only_the_segments_that_may_have_changed() {
    let mut stored = Stored::of(&[&[(1, 0)], &[(2, 0)], &[(3, 0)], &[(4, 0)]]);
    stored.log.start_at(1);
    stored.plain(5, 0);
    stored.write_behind(5);
    assert_eq!(
        Vec::from_iter(stored.manifests.iter().map(|it| it.segments.len())),
        [1, 2, 2, 2, 1]
    );
    let mut replayed = stored.replayed();
    assert_eq!(
        (&replayed.segments, replayed.to_unlink()),
        (&stored.log.segments, &[SegmentName::at(0)].into())
    );
    assert!(replayed.matches_manifest(&stored.log.manifest(true)));
    replayed.start_at(4);
    assert!(!replayed.matches_manifest(&stored.log.manifest(true)));
    // Clamping future timestamps changes every segment.
    assert!(stored.log.clamp_future_times(-1));
    assert_eq!(stored.log.manifest(false).segments.len(), 3);
}

#[test]
fn a_manifest_that_no_broker_wrote_is_refused() {
    let good = Stored::of(&[&[(10, 0)], &[(12, 0)]]).log.manifest(true);
    let is_taken = |change: &dyn Fn(&mut Manifest)| {
        let mut manifest = Box::new(good.clone());
        let mut log = empty();
        change(&mut manifest);
        let Ok(Some((_, Entry::Manifest(read)))) =
            Entry::read(&mut reader(Entry::Manifest(manifest).encode(log.id)))
        else {
            return false;
        };
        log.adopt_manifest(*read, 1);
        log.find_inconsistency().is_none()
    };
    assert!(is_taken(&|_| {}));
    let offsets: [fn(&mut Manifest) -> &mut i64; 6] = [
        |it| &mut it.log_start,
        |it| &mut it.end,
        |it| &mut it.committed,
        |it| &mut it.segments[0].base,
        |it| &mut it.segments[0].end,
        |it| &mut it.segments[0].index[0].base,
    ];
    for value in [-1, i64::MIN, 13, OFFSET_MAX + 1, i64::MAX] {
        assert!(
            offsets
                .iter()
                .all(|field| !is_taken(&|it| *field(it) = value)),
            "{value}"
        );
    }
    let changes: [fn(&mut Manifest); 9] = [
        |it| it.segments[0].end = 9,
        |it| it.segments[0].size = BYTES_MAX,
        |it| it.segments[0].row_count = 3,
        |it| it.segments[0].row_count = 0,
        |it| it.segments[0].index.clear(),
        |it| it.dropped = [SegmentName::at(0)].into(),
        |it| it.epochs = [(2, 0), (1, 5)].into(),
        |it| it.epochs = [(1, 5), (2, 5)].into(),
        |it| it.since = 0,
    ];
    assert_eq!(changes.map(|change| is_taken(&change)), [false; 9]);
    for dir in ["", "topics/..", "topics/a/b", "../a", "/a"] {
        assert!(!is_taken(&|it| it.dir = dir.into()), "{dir}");
    }
    let mut bytes = Entry::Manifest(Box::new(good))
        .encode(PartitionId::default())
        .to_vec();
    assert!((1..bytes.len()).all(|cut| Entry::read(&mut reader(bytes[..cut].to_vec())).is_err()));
    bytes[1] = 4;
    assert!(Entry::read(&mut reader(bytes)).is_err(), "a newer version");
}

/// Uses fixed bytes, because a round trip would miss a change to both the encoder and the decoder.
#[test]
fn a_manifest_that_is_on_disks_keeps_its_meaning() {
    let longs = |all: &[i64]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let [none, one, two, six] = [0, 1, 2, 6].map(i32::to_be_bytes);
    let stored = [
        [
            &[1, 1][..],
            &[7; 16],
            &two,
            &[1],
            &longs(&[8, 20]),
            &one,
            &two,
        ]
        .concat(),
        [
            &longs(&[11, 19, 21, 3])[..],
            b"\0\0\0\x0atopics/b-0",
            &longs(&[5, 9]),
        ]
        .concat(),
        [
            &one[..],
            &longs(&[10, 20, 500, 2, 77, 55, 66]),
            &one,
            &longs(&[10, 0, 0, 76]),
        ]
        .concat(),
        [&one[..], &longs(&[4]), &one, &six, &longs(&[12])].concat(),
        [&one[..], &longs(&[13, 14]), &one, &longs(&[99]), &none].concat(),
    ];
    let Ok(Some((id, Entry::Manifest(it)))) = Entry::read(&mut reader(stored.concat())) else {
        panic!("no manifest")
    };
    assert_eq!(
        (
            id.index,
            it.whole,
            it.since,
            it.end,
            it.end_generation,
            it.generation
        ),
        (2, true, 8, 20, 1, 2)
    );
    assert_eq!(
        [
            it.log_start,
            it.committed,
            it.roll_at,
            it.seen,
            it.unchanged.from,
            it.faulty[0].to
        ],
        [11, 19, 21, 3, 5, 14]
    );
    assert_eq!(
        (it.dropped, it.epochs, it.forgotten),
        ([SegmentName::at(4)].into(), [(6, 12)].into(), [99].into())
    );
    let it = &it.segments[0];
    assert_eq!((it.base, it.end, it.size, it.row_count), (10, 20, 500, 2));
    assert_eq!(
        [
            it.max_timestamp,
            it.begun_ms,
            it.last_ms,
            it.index[0].max_timestamp
        ],
        [77, 55, 66, 76]
    );
}

#[test]
fn a_manifest_of_version_2_keeps_what_compaction_has_done() {
    let longs = |all: &[i64]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let ints = |all: &[i32]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let header = [&[1, 2][..], &[7; 16], &ints(&[2]), &[1], &longs(&[8, 20])];
    let offsets = [ints(&[1, 2]), longs(&[11, 19, 21, 3])];
    let dir = [&b"\0\0\0\x0atopics/b-0"[..], &longs(&[5, 9])];
    let segment = [ints(&[1]), longs(&[10, 20, 500, 2, 77, 55, 66])];
    let index = [ints(&[1]), longs(&[10, 0, 0, 76]), ints(&[6]), longs(&[88])];
    let dropped = [ints(&[1]), longs(&[4]), ints(&[5])];
    let rest = [ints(&[0, 0, 0, 0, 7]), longs(&[18])];
    let stored = [
        header.concat(),
        offsets.concat(),
        dir.concat(),
        segment.concat(),
        index.concat(),
        dropped.concat(),
        rest.concat(),
    ];
    let Ok(Some((_, Entry::Manifest(it)))) = Entry::read(&mut reader(stored.concat())) else {
        panic!("no manifest")
    };
    assert_eq!((it.cleanings, it.cleaned_to), (7, 18));
    assert_eq!(it.segments[0].horizon_ms, 88);
    let names = [it.segments[0].name()].into_iter().chain(it.dropped);
    assert_eq!(
        Vec::from_iter(names.map(|it| it.to_string())),
        ["00000000000000000010.6", "00000000000000000004.5"]
    );
}

#[test]
fn a_manifest_of_version_3_keeps_its_transactions() {
    let longs = |all: &[i64]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let ints = |all: &[i32]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let header = [&[1, 3][..], &[7; 16], &ints(&[2]), &[1], &longs(&[8, 20])];
    let offsets = [ints(&[1, 2]), longs(&[11, 20, 21, 3])];
    let dir = [&b"\0\0\0\x0atopics/b-0"[..], &longs(&[5, 9])];
    let segment = [ints(&[1]), longs(&[10, 20, 500, 2, 77, 55, 66])];
    let index = [ints(&[1]), longs(&[10, 0, 0, 76]), ints(&[0]), longs(&[-1])];
    let abort_pages = [ints(&[1]), longs(&[10, 4])];
    // Producer 6 in epoch 2 has only its next sequence, 40, and a marker of coordinator epoch 9.
    let producer = [
        ints(&[0, 0, 0, 0, 1]),
        longs(&[6]),
        vec![0, 2],
        longs(&[70]),
    ];
    let window = [vec![1], ints(&[40, -1]), longs(&[15]), ints(&[9])];
    let open = [
        ints(&[0]),
        longs(&[0]),
        ints(&[1]),
        longs(&[5]),
        vec![0, 3],
        longs(&[12, 71]),
    ];
    let stored = [
        header.concat(),
        offsets.concat(),
        dir.concat(),
        segment.concat(),
        index.concat(),
        abort_pages.concat(),
        producer.concat(),
        window.concat(),
        open.concat(),
    ];
    let Ok(Some((id, Entry::Manifest(it)))) = Entry::read(&mut reader(stored.concat())) else {
        panic!("no manifest")
    };
    assert_eq!(Entry::Manifest(it.clone()).encode(id), stored.concat());
    let page = it.segments[0].abort_pages[0];
    assert_eq!((page.base, page.first_offset), (10, 4));
    let mut log = empty();
    log.adopt_manifest(*it, 1);
    let open = OpenTransaction {
        producer_id: 5,
        producer_epoch: 3,
        first_offset: 12,
        started_ms: 71,
    };
    assert_eq!(Vec::from_iter(log.open_transactions()), [open]);
    let producer = log.described_producers()[0];
    assert_eq!(
        (producer.last_sequence, producer.coordinator_epoch),
        (39, 9)
    );
}

#[test]
fn blocks_of_what_is_cut_off_are_needed_until_the_truncation_is_durable() {
    let mut stored = Stored::of(&[]);
    stored.log.checkpoint(1);
    stored.plain(2, 0);
    stored.log.truncate(0, 9, 0).expect("nothing is committed");
    stored.log.truncation_durable(0);
    assert_eq!(stored.log.oldest_seq(), Some(1));
    stored.log.truncation_durable(1);
    assert_eq!(stored.log.oldest_seq(), None);
}
