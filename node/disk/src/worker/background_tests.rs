//! Tests that a worker's background work, journal zeroing and read-ahead, never changes what a read returns.

use std::ops::Range;
use std::sync::mpsc::channel;

use seedlog_core::ids::OpId;

use super::*;
use crate::handle::{cache_can_be_seen, read_from_devices, Segment, MIB};
use crate::read_ahead::{BUFFERS, KEPT_FOR, POOL_USER, RESERVE};

const PAGE: u64 = ALIGNED as u64;

fn worker() -> Worker {
    Worker::new(Path::new("/"), 2).expect("open")
}

fn done(worker: &mut Worker, request: DiskRequest) {
    assert_eq!(worker.execute(&request), Ok(DiskDone::Done));
}

#[test]
fn zeroes_overwrite_no_block_of_this_or_an_earlier_incarnation() {
    let path = std::env::temp_dir().join(format!("seedlog-{}.ring", std::process::id()));
    let (file, mut held) = (|| path.to_str().expect("text").into(), Vec::new());
    // Each incarnation grows the ring to this many pages, and writes blocks: first page, page count, and whether to
    // sync.
    let incarnations = [
        (
            700,
            [
                (40, 1, true),
                (41, 2, true),
                (35, 1, true),
                (400, 1, false),
                (390, 1, true),
            ],
        ),
        (
            1_100,
            [
                (38, 1, true),
                (720, 30, true),
                (710, 1, true),
                (1_090, 1, true),
                (1_099, 1, true),
            ],
        ),
    ];
    for (pages, blocks) in incarnations {
        let (worker, len) = (&mut worker(), pages * PAGE);
        done(worker, DiskRequest::Allocate { file: file(), len });
        held.resize(len as usize, 0);
        for (first, pages, sync) in blocks {
            let block = &mut held[first * ALIGNED..][..pages * ALIGNED];
            block.fill(first as u8);
            let pieces = vec![Bytes::copy_from_slice(block)];
            done(
                worker,
                DiskRequest::Write {
                    file: file(),
                    offset: first as u64 * PAGE,
                    pieces,
                    sync,
                },
            );
            assert!(fs::read(&path).expect("read") == held, "after page {first}");
        }
        let behind = worker
            .unwritten
            .zeroes_after(&file(), len - 2 * PAGE..len - PAGE);
        assert_eq!(behind.count(), usize::from(pages == 700));
    }
    fs::remove_file(&path).expect("removed");
}

/// A consumer that has read two pieces of a segment, so that the third is read ahead. Its clock is frozen.
struct Consumer {
    worker: Worker,
    segment: Segment,
    now: Instant,
}

const PIECE: u64 = MIB + 5;

impl Consumer {
    fn of(bytes: u64) -> Consumer {
        let mut it = Consumer {
            worker: worker(),
            segment: Segment::new("ahead"),
            now: Instant::now(),
        };
        it.segment.append(&[bytes], false);
        it.read(0..PIECE);
        assert_eq!(
            it.worker.reader.idle_after(),
            None,
            "one read is no sequence"
        );
        it.read(PIECE..2 * PIECE);
        it.worker.reader.idle(Path::new("/"), it.now);
        it
    }

    /// Reads and verifies a range. Returns true if the read did not reach the device.
    fn read(&mut self, range: Range<u64>) -> bool {
        let before = read_from_devices();
        let read = self.worker.reader.read(
            Path::new("/"),
            &self.segment.name(),
            range.clone(),
            self.now,
        );
        assert!(
            read.expect("read") == self.segment.held[range.start as usize..range.end as usize],
            "{range:?}"
        );
        before == read_from_devices()
    }

    fn write(&mut self, offset: u64) {
        let (held, end) = (&mut self.segment.held, offset as usize + 1);
        held.resize(held.len().max(end), 0);
        held[end - 1] = 255;
        let (file, pieces) = (self.segment.name(), vec![vec![255].into()]);
        done(
            &mut self.worker,
            DiskRequest::Write {
                file,
                offset,
                pieces,
                sync: false,
            },
        );
    }
}

/// A segment as long as a consumer's, with a different byte at every position.
fn other_segment() -> Segment {
    let mut other = Segment::new("ahead-other");
    other.held = vec![254; 6 * MIB as usize];
    fs::write(&other.path, &other.held).expect("written");
    other
}

#[test]
fn a_sequential_reader_waits_only_for_what_is_beyond_its_window() {
    let _exclusive = POOL_USER.lock();
    let blind = !cache_can_be_seen("ahead-seen");
    for (len, is_ready) in [
        (PIECE, true),
        (9, true),
        (PIECE + 70_000, false),
        (3 * MIB, false),
    ] {
        let mut consumer = Consumer::of(6 * MIB);
        consumer.write(6 * MIB);
        assert!(
            consumer.read(2 * PIECE..2 * PIECE + len) == is_ready || blind,
            "{len}"
        );
    }
    Consumer::of(6 * MIB).read(2 * PIECE + 1..3 * PIECE);
}

#[test]
fn a_window_gives_nothing_from_before_a_change_or_of_another_file() {
    let _exclusive = POOL_USER.lock();
    let changes: [fn(&mut Consumer); 7] = [
        |it| it.write(2 * PIECE),
        // In the window's last block.
        |it| it.write(3 * PIECE),
        |it| it.segment = other_segment(),
        |it| {
            let other = other_segment();
            done(
                &mut it.worker,
                DiskRequest::Rename {
                    from: other.name(),
                    to: it.segment.name(),
                },
            );
            fs::write(&other.path, "").expect("written");
            it.segment.held.fill(254);
        },
        |it| {
            let to = other_segment().name();
            replace(
                it,
                DiskRequest::Rename {
                    from: it.segment.name(),
                    to,
                },
            );
        },
        |it| {
            replace(
                it,
                DiskRequest::Unlink {
                    file: it.segment.name(),
                },
            )
        },
        |it| {
            replace(
                it,
                DiskRequest::Truncate {
                    file: it.segment.name(),
                    len: 0,
                },
            )
        },
    ];
    fn replace(it: &mut Consumer, request: DiskRequest) {
        let other = other_segment();
        done(&mut it.worker, request);
        it.segment.held.clone_from(&other.held);
        fs::write(&it.segment.path, &other.held).expect("written");
    }
    for change in changes {
        let mut consumer = Consumer::of(6 * MIB);
        change(&mut consumer);
        consumer.read(2 * PIECE..3 * PIECE + 1);
    }
}

#[test]
fn a_last_block_that_was_partial_is_read_again() {
    let _exclusive = POOL_USER.lock();
    let mut consumer = Consumer::of(3 * PIECE);
    consumer.segment.append(&[100], false);
    consumer.read(2 * PIECE..3 * PIECE + 100);
}

#[test]
fn read_ahead_leaves_the_reserve_and_releases_unused_windows() {
    let _exclusive = POOL_USER.lock();
    let all = |reserve| Vec::from_iter(std::iter::from_fn(|| BUFFERS.take(1, reserve)));
    let lent = all(RESERVE);
    assert_eq!(Consumer::of(6 * MIB).worker.reader.idle_after(), None);
    drop(lent);
    let mut consumer = Consumer::of(6 * MIB);
    let reader = &mut consumer.worker.reader;
    assert!(reader.idle_after() == Some(KEPT_FOR) || !cache_can_be_seen("ahead-seen"));
    reader.idle(Path::new("/"), consumer.now + KEPT_FOR);
    assert_eq!(reader.idle_after(), None);
    assert!(BUFFERS.take(48 << 20, 0).is_some());
}

#[test]
fn a_rename_that_fails_brings_no_zeroes_to_its_target() {
    let (mut worker, from, to) = (worker(), "absent/draft".into(), "absent/ring".into());
    worker.unwritten.allocated(&from, 0..100 * PAGE);
    assert!(worker.execute(&DiskRequest::Rename { from, to }).is_err());
    let zeroes = worker
        .unwritten
        .zeroes_after("absent/ring", 40 * PAGE..41 * PAGE);
    assert_eq!(zeroes.count(), 0);
}

#[test]
fn a_change_on_another_thread_ends_a_window_even_if_it_fails() {
    let _exclusive = POOL_USER.lock();
    let mut consumer = Consumer::of(6 * MIB);
    let ((send, jobs), (done, _events)) =
        (channel(), tokio::sync::mpsc::unbounded_channel::<Input>());
    // This length makes the truncation fail.
    let request = DiskRequest::Truncate {
        file: consumer.segment.name(),
        len: u64::MAX,
    };
    send.send(Job::Op(DiskOp {
        op: OpId(0),
        request,
    }))
    .expect("sent");
    drop(send);
    let recent = consumer.worker.reader.recent().clone();
    worker().run(Device::default(), recent, &jobs, &Completions::to(done));
    consumer.segment.held.fill(254);
    fs::write(&consumer.segment.path, &consumer.segment.held).expect("written");
    consumer.read(2 * PIECE..3 * PIECE);
}

#[test]
fn an_idle_thread_expires_its_windows() {
    let _exclusive = POOL_USER.lock();
    let (mut consumer, (send, jobs)) = (Consumer::of(6 * MIB), channel());
    let waiting = std::thread::spawn(move || consumer.worker.next_job(&jobs));
    let is_given_back = (0..3_000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        BUFFERS.take(48 << 20, 0).is_some()
    });
    drop(send);
    assert!(waiting.join().expect("ended").is_none() && is_given_back);
}

#[test]
fn a_block_on_one_thread_paces_the_appends_of_others() {
    let path = std::env::temp_dir().join(format!("seedlog-paced-{}.ring", std::process::id()));
    let ((send, jobs), (done, _events)) =
        (channel(), tokio::sync::mpsc::unbounded_channel::<Input>());
    let request = DiskRequest::Write {
        file: path.to_str().expect("text").into(),
        offset: 0,
        pieces: vec![vec![1; ALIGNED].into()],
        sync: true,
    };
    send.send(Job::Op(DiskOp {
        op: OpId(0),
        request,
    }))
    .expect("sent");
    drop(send);
    let (device, before) = (Device::default(), Instant::now());
    worker().run(
        device.clone(),
        Recent::default(),
        &jobs,
        &Completions::to(done),
    );
    fs::remove_file(&path).expect("removed");
    assert!(device.pacer.next_slice(MIB, before).0 < MIB);
}
