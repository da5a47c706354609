//! Batches that are written through, where it matters which of two operations at the disk ends first, or what a start has
//! left on the disk. Seeds come there seldom or never.

use super::*;
use crate::disk::FileSystem;
use seedlog_core::contract::peer::Copied;
use seedlog_core::disk::{DiskError, DiskRequest};
use seedlog_core::log::frame::Fact;
use seedlog_core::log::{Found, Log, Looked, OffsetRange, Place, Walk};
use seedlog_core::metadata::{Image, Record, RemoveTopicRecord};

/// The partition that is written through.
const IT: usize = 1;

fn is_block(request: &DiskRequest) -> bool {
    path_of(request).ends_with(".ring")
}

impl Run {
    /// A follower with offset 0 in a segment that has room left, and nothing in its tail.
    fn with_a_segment() -> Run {
        Run::with_a_segment_and(1)
    }

    /// The same, with this `Limits::through_bytes`.
    fn with_a_segment_and(through_bytes: u64) -> Run {
        let mut run = Run::following_with(0, through_bytes);
        run.fetch(IT, 1);
        run.work();
        run.commit(IT);
        while run.log().segments().is_empty() {
            run.fetch(2, 1);
            run.work();
            run.commit(2);
        }
        run.work();
        run
    }

    /// Offset 1 is written through behind that, and not committed.
    fn with_an_extent() -> Run {
        let mut run = Run::with_a_segment();
        run.send(b'a');
        run.work();
        assert_eq!((run.log().tail_start(), run.log().through_end()), (1, 2));
        run
    }

    fn log(&self) -> &Log {
        self.replica(IT).log()
    }

    /// The leader sends a batch of these bytes, by which it is told from another of the same offset.
    fn send(&mut self, byte: u8) {
        let (Process { lanes, storage, .. }, model) = (&mut self.process, &mut self.models[IT]);
        let batch = build_batch(BatchSpec::plain(1), &[(None, &[byte; 1_000])]);
        let batch = placed(&batch, model.end(), model.epoch);
        let taken = storage.append_replicated(&lanes.turn(), id(IT), model.end(), &batch);
        assert_eq!(taken, Ok(()));
        model.append(batch);
    }

    fn cut(&mut self, offset: i64) {
        let Process { lanes, storage, .. } = &mut self.process;
        assert_eq!(storage.truncate(&lanes.turn(), id(IT), offset), Ok(()));
        self.models[IT].truncate(offset);
    }

    fn start_at(&mut self, offset: i64) {
        self.models[IT].start = offset;
        self.process.storage.stage_log_start(id(IT), offset, None);
    }

    /// Until the disk has only slow operations left, which stay under way.
    fn work_but(&mut self, is_slow: impl Fn(&DiskRequest) -> bool) {
        loop {
            self.settle().expect("no rule is broken");
            let ops = std::mem::take(&mut self.process.lanes.out.disk);
            let (slow, others): (Vec<_>, _) = ops.into_iter().partition(|it| is_slow(&it.request));
            self.process.lanes.out.disk = others;
            let has_worked = self.disk_step();
            self.process.lanes.out.disk.splice(..0, slow);
            self.deliver().expect("no rule is broken");
            if !has_worked {
                return;
            }
        }
    }

    /// Nothing that is under way happens. The model judges what the start finds.
    fn lose_power(&mut self) {
        self.process.lanes.out.disk.clear();
        self.crash(true);
        self.work();
    }

    /// The log reads as the model has it.
    fn assert_readable(&self) {
        let mut model = self.models[IT].clone();
        assert_eq!(model.recovered(self.replica(IT), &self.disk), Ok(()));
    }

    /// A start would find one now.
    fn has_an_extent(&self) -> bool {
        self.disk.has_an_extent(&self.process.lanes.config)
    }

    fn last_file(&self) -> Bytes {
        let segment = self.log().segments().last().expect("it has one");
        let path = self.log().segment_path(segment.name());
        self.disk.bytes(&path).expect("it is there")
    }
}

/// A start would bring back the extent, and find no file for it.
#[test]
fn a_passed_segment_stays_until_the_cut_of_its_extents_is_durable() {
    let mut run = Run::with_an_extent();
    run.start_at(1);
    run.settle().expect("no rule is broken");
    run.cut(1);
    // The block with the log start.
    assert!(run.disk_step());
    assert_eq!(run.log().start(), 1);
    run.work_but(is_block);
    run.lose_power();
    assert_eq!(run.log().end(), 2);
}

/// Nothing else would drop it while the log is idle.
#[test]
fn a_passed_segment_goes_once_the_cut_of_its_extents_is_durable() {
    let mut run = Run::with_an_extent();
    run.start_at(1);
    run.work();
    assert_eq!(run.log().segments().len(), 1);
    run.cut(1);
    run.work();
    assert_eq!(run.log().segments().len(), 0);
}

#[test]
fn a_passed_segment_stays_while_its_first_extent_is_on_its_way() {
    let mut run = Run::with_a_segment();
    run.start_at(1);
    run.send(b'a');
    run.work_but(DiskRequest::is_write_through);
    assert!(run.log().is_writing_through() && run.log().start() == 1);
    run.work();
    run.lose_power();
    assert_eq!(run.log().end(), 2);
}

/// A start would bring back the extent, and find another batch in its place.
#[test]
fn what_is_cut_off_is_not_written_over() {
    let mut run = Run::with_an_extent();
    run.cut(1);
    run.send(b'b');
    run.work_but(is_block);
    run.lose_power();
    assert_eq!(run.log().end(), 2);
}

/// After a failed sync nobody knows what the device holds of that file's last pages.
#[test]
fn a_segment_is_closed_by_a_write_through_that_fails() {
    let mut run = Run::with_a_segment();
    run.disk.broken = Some("topics/a-1".into());
    run.send(b'a');
    run.work();
    assert_eq!((run.log().through_end(), run.log().durable_end()), (1, 2));
    run.disk.heal();
    let before = run.last_file();
    run.send(b'b');
    run.work();
    assert_eq!(run.last_file().len(), before.len());
}

/// A start that finds that frame without the cut would join the batches of two leaders, and look for the older in the file.
#[test]
fn a_frame_that_is_cut_off_does_not_become_the_extent_of_its_successor() {
    let mut run = Run::with_a_segment_and(1_500);
    run.send(b'a');
    run.work_but(is_block);
    // All this is staged behind that block, and another partition's batches leave the cut no room in the next.
    run.send(b'a');
    run.fetch(0, 3);
    run.cut(1);
    (0..2).for_each(|_| run.send(b'b'));
    run.work_but(is_block);
    assert_eq!(run.log().through_end(), 3);
    for _ in 0..2 {
        assert!(run.disk_step());
        run.work_but(is_block);
    }
    run.lose_power();
    assert_eq!((run.log().through_end(), run.log().end()), (1, 3));
}

#[test]
fn a_segment_is_written_through_to_no_further_than_its_size() {
    let mut run = Run::with_a_segment();
    let most = run.log().config().segment_bytes as usize;
    for _ in 0..12 {
        (0..2).for_each(|_| run.send(b'a'));
        run.work();
    }
    let size = run.last_file().len();
    assert!((most - 2_000..=most).contains(&size), "{size}");
}

/// Extents take next to no room in the ring, which is all that bounds a tail that nobody commits.
#[test]
fn a_tail_that_is_not_committed_is_bounded_though_it_is_written_through() {
    let mut run = Run::with_a_segment();
    let Process { lanes, storage, .. } = &mut run.process;
    let most = lanes.config.journal_max_bytes * 3 / 2;
    storage.host(&lanes.turn(), id(IT), String::new(), TopicConfig::default());
    while run.process.storage.has_room_for(5 * batch().len(), false) {
        run.fetch(IT, 4);
        run.work();
        assert!(run.log().tail_bytes() <= most);
    }
    assert!(run.log().through_bytes() > 0);
}

#[test]
fn what_follows_the_cut_of_extents_that_a_start_has_found_is_read_from_memory() {
    let mut run = Run::with_an_extent();
    run.lose_power();
    run.cut(1);
    run.send(b'b');
    run.work();
    run.assert_readable();
}

/// Only their heads are in memory, so a search there would find no record.
#[test]
fn a_time_is_looked_up_on_the_disk_in_extents_that_a_start_has_found() {
    let mut run = Run::with_an_extent();
    run.lose_power();
    let place = run.log().below(2).locate_time(1, &mut 1);
    let one = OffsetRange { from: 1, to: 2 };
    assert!(
        matches!(&place, Place::Cold(read) if read.range(usize::MAX) == one),
        "{place:?}"
    );
}

/// Else the sound batches that take those offsets would count as damaged.
#[test]
fn a_mark_goes_with_the_extent_that_is_cut_off_and_no_start_brings_it_back() {
    let mut run = Run::with_an_extent();
    let range = OffsetRange { from: 1, to: 2 };
    // After a start the batch is only on the disk, where the scrubber confirms the damage.
    run.lose_power();
    let file = run.log().segment_path(run.log().segments()[0].name());
    run.disk.patch(&file, super::batch().len() + 500, b"rot");
    run.process.storage.note_range(id(IT), range, true);
    run.work();
    assert_eq!(run.log().faulty(), [range]);
    run.cut(1);
    run.send(b'b');
    run.work();
    assert_eq!(run.log().faulty(), []);
    run.lose_power();
    assert_eq!(run.log().faulty(), []);
}

#[test]
fn a_read_that_fails_after_its_extent_is_cut_off_says_nothing_of_the_successor() {
    let mut run = Run::with_an_extent();
    run.lose_power();
    let (mut walk, fails) = (Walk::new(1, 4_096), || Err(DiskError::Io));
    let read = walk.next_read(run.log()).expect("it is on the disk");
    for _ in 0..2 {
        assert_eq!(walk.read_done(run.log(), &read, fails()), Found::Nothing);
    }
    let uncut = walk.clone().read_done(run.log(), &read, fails());
    assert!(matches!(uncut, Found::Faulty(_)), "that is the last try");
    run.cut(1);
    run.send(b'b');
    assert_eq!(walk.read_done(run.log(), &read, fails()), Found::Nothing);
}

/// The write would make the folder anew, and nobody would remove that.
#[test]
fn a_folder_is_removed_only_after_what_is_being_written_through() {
    let mut run = Run::with_a_segment();
    run.send(b'a');
    run.work_but(DiskRequest::is_write_through);
    assert!(run.log().is_writing_through());
    let Process { lanes, storage, .. } = &mut run.process;
    let removal = [Record::RemoveTopic(RemoveTopicRecord { id: id(IT).topic })];
    storage.follow(&mut lanes.turn(), &Image::default(), (false, 1), &removal);
    run.work_but(DiskRequest::is_write_through);
    run.work();
    run.pass(5_000);
    run.work();
    let left = Vec::from_iter(run.disk.paths().filter(|it| it.starts_with("topics/")));
    assert!(left.is_empty(), "{left:?}");
}

/// So an operator makes the ring readable for an older build.
#[test]
fn a_start_that_may_not_write_through_gives_up_the_extents_that_it_finds() {
    let mut run = Run::with_an_extent();
    run.process.lanes.config.limits.through_bytes = 0;
    run.lose_power();
    assert!(run.has_an_extent());
    run.work();
    // Blocks are freed in order, so no older tail may be left uncommitted.
    run.commit(2);
    run.commit(IT);
    assert!(!run.has_an_extent());
}

/// Deleting records is how a full disk is freed, and extents never press the ring.
#[test]
fn a_segment_goes_once_the_log_start_has_passed_its_extents() {
    let mut run = Run::with_an_extent();
    run.commit(IT);
    run.start_at(2);
    run.work();
    let left = Vec::from_iter(run.disk.paths().filter(|it| it.starts_with("topics/a-1/")));
    assert!(left.is_empty(), "{left:?}");
}

/// Under steady writes it always has an extent that is not committed, and would never be repaired.
#[test]
fn a_segment_that_waits_for_its_repair_takes_no_more_extents() {
    let mut run = Run::with_an_extent();
    let file = run.log().segment_path(run.log().segments()[0].name());
    run.disk.patch(&file, 100, b"rot");
    let storage = &mut run.process.storage;
    storage.note_range(id(IT), OffsetRange { from: 0, to: 1 }, true);
    run.work();
    let Process { lanes, storage, .. } = &mut run.process;
    let copy = Copied {
        asked: storage.wanted_copy().expect("the damage is confirmed"),
        start: 0,
        high_watermark: 1,
        batches: vec![run.models[IT].batches[0].1.clone()],
    };
    storage.take_copy(&lanes.turn(), &copy);
    run.work();
    run.send(b'b');
    run.work();
    assert_eq!((run.log().through_end(), run.log().durable_end()), (2, 3));
}

/// Offset 1 is committed and in the journal alone: it takes two such batches to write through.
fn with_a_whole_batch() -> Run {
    let mut run = Run::with_a_segment_and(1_500);
    run.send(b'a');
    run.work();
    run.commit(IT);
    assert_eq!((run.log().through_end(), run.log().end()), (1, 2));
    run
}

/// It would go along, and stand in the segment twice.
#[test]
fn a_batch_that_is_being_written_behind_is_not_written_through_as_well() {
    let mut run = with_a_whole_batch();
    let is_slow = |it: &DiskRequest| path_of(it).starts_with("topics/a-1");
    run.process.lanes.config.limits.tail_batches = 0;
    run.work_but(is_slow);
    assert!(run.log().job().is_some());
    (0..2).for_each(|_| run.send(b'b'));
    run.work_but(is_slow);
    run.work();
    run.assert_readable();
    run.lose_power();
    assert_eq!(run.log().end(), 4);
}

/// The extents behind it have no position but by its size.
#[test]
fn a_batch_that_goes_along_stays_in_the_tail_though_the_log_start_passes_it() {
    let mut run = with_a_whole_batch();
    run.start_at(2);
    (0..2).for_each(|_| run.send(b'b'));
    run.work_but(DiskRequest::is_write_through);
    assert!(run.log().is_writing_through() && run.log().start() == 2);
    run.work();
    run.lose_power();
    assert_eq!(run.log().end(), 4);
}

/// A block that ends early costs a page, and a truncation that was told there is room may need the last one.
#[test]
fn frames_do_not_wait_for_a_write_through_while_the_ring_is_short() {
    let mut run = Run::with_a_segment();
    run.send(b'a');
    run.work_but(DiskRequest::is_write_through);
    assert_eq!(run.log().durable_end(), 1);
    while run.process.storage.has_room_for(batch().len(), false) {
        run.fetch(0, 1);
    }
    run.work_but(DiskRequest::is_write_through);
    assert!(run.log().is_writing_through());
    assert_eq!(run.log().durable_end(), 2);
    run.work();
    run.lose_power();
}

/// A comparison with a batch of which only the head is in memory would never end.
#[test]
fn a_stray_file_that_is_named_after_an_extent_is_set_aside_unread() {
    let mut run = Run::with_an_extent();
    run.lose_power();
    let mut log = run.log().clone();
    let mut name = log.segments()[0].name();
    name.base = 1;
    let stray = log.segment_path(name);
    run.disk.put(&stray, vec![1; 500].into());
    let listing = run.disk.run(&log.begin_look(false));
    let next = log.look_on(listing);
    assert!(
        matches!(&next, Looked::Ask(DiskRequest::Rename { from, .. }) if *from == stray),
        "{next:?}"
    );
}

/// The journal may begin behind the frames of the batches, with their mark and their cut still in it.
#[test]
fn a_cut_that_is_replayed_without_its_batches_takes_their_mark_all_the_same() {
    let mut log = Run::with_a_segment().log().clone();
    assert_eq!(log.replay(1, 0, Fact::Faulty(2, 3)), Ok(()));
    assert_eq!(log.faulty(), [OffsetRange { from: 2, to: 3 }]);
    assert_eq!(log.replay(2, 1, Fact::Truncate(2)), Ok(()));
    assert_eq!(log.faulty(), []);
}

/// No start will find them as extents, so there is nothing that they could wait for.
#[test]
fn frames_that_are_cut_off_hold_up_no_others_while_they_are_written_through() {
    let mut run = Run::with_a_segment();
    run.send(b'a');
    run.fetch(0, 1);
    run.work_but(DiskRequest::is_write_through);
    assert_eq!(run.replica(0).log().durable_end(), 0);
    run.cut(1);
    run.work_but(DiskRequest::is_write_through);
    assert!(run.log().is_writing_through());
    assert_eq!(run.replica(0).log().durable_end(), 1);
}

/// Manifests wait for room then, and that segment may be all that can give some.
#[test]
fn a_segment_with_passed_extents_goes_though_no_manifest_can_be_written() {
    let mut run = Run::with_an_extent();
    run.commit(IT);
    (run.disk.room, run.disk.full) = (Some(0), FileSystem::Journals);
    // Another partition's first manifest is refused, and its second waits.
    for end in 1..=2 {
        run.fetch(0, 1);
        run.work();
        run.commit(0);
        run.models[0].start = end;
        run.process.storage.stage_log_start(id(0), end, None);
        run.work();
    }
    // So few manifests may wait then that there is no place for another.
    run.process.lanes.config.journal_max_bytes = 128;
    assert_eq!((run.log().tail_start(), run.log().through_end()), (1, 2));
    run.start_at(2);
    run.work();
    // The timer for the unlinks is due at once.
    run.work();
    let left = Vec::from_iter(run.disk.paths().filter(|it| it.starts_with("topics/a-1/")));
    assert!(left.is_empty(), "{left:?}");
}
