//! Tests that a worker's background work, journal zeroing and scrubbing, never changes what a read returns.

use std::sync::mpsc::channel;

use seedlog_core::ids::OpId;

use super::*;
use crate::handle::{MIB, Segment, cache_can_be_seen};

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
fn a_read_from_the_device_begins_anywhere_and_drops_its_pages() {
    let mut segment = Segment::new("scrubbed");
    segment.append(&[6 * MIB]);
    let (file, before) = (segment.name(), os::bytes_read_by_thread());
    let read = worker().execute(&DiskRequest::Read {
        file,
        offset: 4_099,
        len: 2 * MIB,
        past_cache: true,
    });
    let loaded = os::bytes_read_by_thread() - before;
    assert!(
        read == Ok(DiskDone::Data(
            segment.held[4_099..][..2 << 20].to_vec().into()
        ))
    );
    let cached = [MIB / 2, 5 * MIB].map(|at| segment.is_cached(at));
    assert_eq!(cached, [!cache_can_be_seen("dropped"), true]);
    assert_eq!(loaded >= MIB - PAGE, cache_can_be_seen("scrubber"));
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
    worker().run(device.clone(), &jobs, &Completions::to(done));
    fs::remove_file(&path).expect("removed");
    assert!(device.pacer.next_slice(MIB, before).bytes < MIB);
}

#[test]
fn what_was_written_through_stays_in_the_page_cache() {
    let mut segment = Segment::new("through");
    let path = segment
        .path
        .with_file_name(format!("{}-through.log", std::process::id()));
    fs::rename(&segment.path, &path).expect("renamed");
    segment.path = path;
    let request = DiskRequest::Write {
        file: segment.name(),
        offset: 0,
        pieces: vec![vec![7; 4 * MIB as usize].into()],
        sync: true,
    };
    assert!(request.is_write_through());
    assert_eq!(worker().execute(&request), Ok(DiskDone::Done));
    assert!(segment.is_cached(2 * MIB));
}
