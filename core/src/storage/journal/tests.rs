//! Tests of the journal's space accounting.

use super::*;
use crate::format::ring::FIRST_PAGE;

/// Builds a journal of 64 pages whose oldest needed block is at page `oldest`, and whose next block goes to
/// `next_page`.
fn journal(oldest: u64, next_page: u64) -> Journal {
    let mut ring = Ring::fresh(9, 64);
    let mut page = oldest;
    loop {
        ring.next_block(page, Vec::new(), BlockSpec::default());
        if page + 1 == next_page {
            let mut journal = Journal::new(&Config::of_tests());
            journal.attach(ring, 1);
            return journal;
        }
        page = if page == 63 { FIRST_PAGE } else { page + 1 };
    }
}

fn write(journal: &mut Journal, frames: Frames) {
    journal.put_block(frames, true, Proof::default(), 0);
    let block = journal.block_done().expect("it was put");
    journal.block_durable(block.seq, block.tail);
}

#[test]
fn pages_that_are_not_reached_before_the_oldest_block_is_free_count_as_used() {
    let mut wrapped = journal(9, 4);
    wrapped.ring.grown(256);
    assert!(wrapped.ring.free_pages() > 128 && wrapped.is_half_full());
    assert_eq!(wrapped.used(), 252);
    let straight = journal(4, 9);
    assert_eq!(straight.used(), 64 - 55 - (4 - FIRST_PAGE - 1));
    assert!(!straight.is_half_full());
}

#[test]
fn a_carry_behind_frames_that_wait_is_taken_back_and_they_stay_whole() {
    let mut journal = journal(9, 5);
    let id = PartitionId::default();
    let carried = Change::Carried(Position {
        generation: 0,
        end: 1,
    });
    journal.stage(id, ["a", "bb"].map(Bytes::from), Change::Noted);
    journal.stage(id, ["x", "y", "z"].map(Bytes::from), carried);
    journal.stage(id, [Bytes::from("c")], Change::Dropped);
    assert_eq!(journal.take_back_carry(), Some(id));
    assert_eq!(journal.take_back_carry(), None);
    journal.block_durable(20, 20);
    journal.stage(id, [Bytes::from("d")], carried);
    assert_eq!(journal.take_back_carry(), None, "there is room");
    let frames = journal.take_frames(usize::MAX).expect("there is room");
    assert_eq!(frames.pieces.concat(), b"abbcd");
    assert_eq!(
        frames.changes,
        [Change::Noted, Change::Dropped, carried].map(|it| (id, it))
    );
    assert_eq!(journal.staged_bytes, 0);
}

#[test]
fn what_is_sure_to_be_written_needs_no_block_to_be_freed() {
    let mut sure = 0;
    let id = PartitionId::default();
    for (oldest, next) in [2, 9, 40]
        .into_iter()
        .flat_map(|at| (3..64).map(move |to| (at, to)))
    {
        for (bytes, count) in [100, 3_950, 4_000, 8_200, 16_200]
            .into_iter()
            .flat_map(|it| (0..5).map(move |n| (it, n)))
        {
            let mut journal = journal(oldest, next);
            (0..count).for_each(|_| journal.stage(id, [vec![0; bytes].into()], Change::Noted));
            if journal.is_sure_to_write(38) {
                journal.stage(id, [vec![0; 38].into()], Change::Noted);
                while let Some(frames) = journal.take_frames(usize::MAX) {
                    write(&mut journal, frames);
                }
                assert!(
                    !journal.has_staged(),
                    "{oldest}, {next}, {count} of {bytes}"
                );
                sure += 1;
            }
        }
    }
    assert!(sure > 1_000, "{sure}");
}

#[test]
fn a_ring_that_frames_have_filled_is_freed_a_block_at_a_time_wherever_it_stands() {
    for (oldest, bytes) in
        (FIRST_PAGE..64).flat_map(|at| [100, 5_000, 30_000].map(|bytes| (at, bytes)))
    {
        let mut journal = journal(oldest, oldest + 1);
        while !journal.is_stuck() {
            journal.stage(
                PartitionId::default(),
                [vec![0; bytes].into()],
                Change::Noted,
            );
            if let Some(frames) = journal.take_frames(usize::MAX) {
                write(&mut journal, frames);
            }
        }
        // The first one only syncs.
        for needed in (1..journal.open_seq()).map(Some).chain([None]) {
            journal.move_tail(needed);
            let frames = journal.empty_block(true).expect("a page is left");
            write(&mut journal, frames);
        }
        assert!(
            journal.take_frames(usize::MAX).is_some(),
            "{oldest}, {bytes}"
        );
    }
}
