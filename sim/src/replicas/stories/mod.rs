//! Scripted tests of how a journal is freed of uncommitted tails. Together, the planted bugs 733 to 735 keep a journal
//! full for good. Only one cluster seed in thousands reaches that state.
//!
//! No time passes, so a retry pause never ends. That models a broken directory which fails again at every retry.

mod write_through;

use super::acts::placed;
use super::*;
use bytes::Bytes;
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::ids::NodeId;
use seedlog_core::partition::{Leadership, Watermark};
use seedlog_core::seed::Key;
use seedlog_core::storage::Storage;

/// Returns a batch that takes two pages of the journal.
fn batch() -> Bytes {
    build_batch(BatchSpec::plain(1), &[(None, &[7; 7_900])])
}

impl Run {
    /// Returns a follower of three partitions, with a journal of 64 pages.
    fn following(bug: u16) -> Run {
        Run::following_with(bug, 0)
    }

    fn following_with(bug: u16, through_bytes: u64) -> Run {
        let knobs = Knobs {
            number: bug,
            ..Knobs::default()
        };
        let mut run = Run::new(0, knobs, through_bytes);
        let config = &mut run.process.lanes.config;
        (config.journal_initial_bytes, config.journal_max_bytes) = (256 << 10, 256 << 10);
        run.work();
        run
    }

    /// Runs until the disk has nothing to do.
    fn work(&mut self) {
        self.settle().expect("no rule is broken");
        while self.disk_step() {
            self.deliver().expect("no rule is broken");
            self.settle().expect("no rule is broken");
        }
    }

    /// Appends `count` batches from the leader.
    fn fetch(&mut self, index: usize, count: usize) {
        let Process { lanes, storage, .. } = &mut self.process;
        let model = &mut self.models[index];
        for _ in 0..count {
            let batch = placed(&batch(), model.end(), model.epoch);
            let taken = storage.append_replicated(&lanes.turn(), id(index), model.end(), &batch);
            assert_eq!(taken, Ok(()));
            model.append(batch);
        }
    }

    /// Reports that the leader has committed all batches that are durable here.
    fn commit(&mut self, index: usize) {
        let model = &mut self.models[index];
        let epoch = model.epoch;
        let offset = model.durable;
        model.told[0] = offset;
        let storage = &mut self.process.storage;
        storage.heard(id(index), NodeId(1), Watermark { epoch, offset });
        self.work();
    }

    /// Appends and commits batches, until some are written behind or more than half of the journal is used.
    fn press(&mut self, index: usize) {
        let segments = |run: &Run| run.replica(index).log().segments().len();
        let before = segments(self);
        while segments(self) == before && self.process.storage.admin_room(true) > Some(100 << 10) {
            self.fetch(index, 1);
            self.work();
            self.commit(index);
        }
    }
}

#[test]
fn a_broken_folder_holds_up_neither_the_carry_nor_the_look_of_another() {
    let outcome = |bug| {
        let mut run = Run::following(bug);
        run.disk.broken = Some("topics/a-1".into());
        run.fetch(1, 1);
        run.work();
        run.commit(1);
        run.press(0);
        run.fetch(2, 1);
        run.work();
        let before = run.replica(2).log().tail_seq();
        run.press(0);
        let is_carried = run.replica(2).log().tail_seq() > before;
        // Batches below the log start leave the tail only after the orphan scan of their directory.
        run.commit(2);
        run.process.storage.stage_log_start(id(2), 1, None);
        run.work();
        (is_carried, run.replica(2).log().tail().is_empty())
    };
    assert_eq!(
        [0, 733, 735].map(outcome),
        [(true, true), (false, true), (true, false)]
    );
}

#[test]
fn a_carry_that_frees_nothing_leaves_the_reserve_to_the_truncation_that_does() {
    let reserve_is_left = |bug| {
        let mut run = Run::following(bug);
        // The older tail is too large to be carried forward, and the newer one would only just fit.
        for (index, count) in [(1, 1), (2, 1), (1, 15), (2, 4)] {
            run.fetch(index, count);
        }
        run.work();
        let is_left = run.process.storage.has_room_for(0, false);
        let Process { lanes, storage, .. } = &mut run.process;
        assert_eq!(storage.truncate(&lanes.turn(), id(1), 0), Ok(()));
        run.models[1].truncate(0);
        run.work();
        assert!(run.process.storage.has_room_for(100 << 10, false));
        is_left
    };
    assert_eq!([0, 734].map(reserve_is_left), [true, false]);
}

/// Otherwise two leaders that follow each other could fill their journals, and each would block the other's commits.
#[test]
fn a_leader_leaves_room_for_other_leaders_in_a_ring_that_has_not_grown_yet() {
    let leaves_room = |bug| {
        let mut run = Run::following(bug);
        let Process { lanes, storage, .. } = &mut run.process;
        (lanes.config.voters, lanes.config.journal_max_bytes) =
            (vec![NodeId(0), NodeId(1)], 8 << 20);
        *storage = Storage::new(&lanes.config, lanes.now, Seed([1; 32]).stream(Key::Storage));
        storage.begin(&mut lanes.turn());
        run.process.open = false;
        run.work();
        let Process { lanes, storage, .. } = &mut run.process;
        let leadership = Leadership {
            epoch: run.models[1].epoch + 1,
            others: vec![NodeId(1)],
            ..Leadership::default()
        };
        storage.lead(id(1), leadership);
        for _ in 0..64 {
            if !storage.must_wait(&lanes.config, batch().len(), false) {
                storage.produce(&mut lanes.turn(), id(1), &batch(), None);
            }
        }
        let own = run.replica(1).log().tail_bytes() as usize;
        assert!(own > 0);
        run.process.storage.has_room_for(3 * own, false)
    };
    assert_eq!([0, 736].map(leaves_room), [true, false]);
}

/// Retention must not assume that a truncation always has a segment to pin.
#[test]
fn a_log_without_a_segment_is_cut_after_it_was_written_through() {
    let mut run = Run::following_with(0, 1);
    while run.replica(1).log().through_bytes() == 0 {
        run.fetch(1, 1);
        run.work();
        run.commit(1);
    }
    let end = run.models[1].end();
    run.process.storage.stage_log_start(id(1), end, None);
    run.work();
    assert!(run.replica(1).log().segments().is_empty());
    run.fetch(1, 2);
    run.work();
    let Process { lanes, storage, .. } = &mut run.process;
    assert_eq!(storage.truncate(&lanes.turn(), id(1), end + 1), Ok(()));
    run.models[1].truncate(end + 1);
    run.pass(5_000);
    run.work();
    assert_eq!(run.replica(1).log().end(), end + 1);
}
