//! Scripted tests of write-through that depend on the order in which disk operations complete, or on the state that a
//! restart leaves. Seeds reach these cases seldom or never.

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
    /// Returns a follower with an empty tail, and with offset 0 in a segment that has space left.
    fn with_a_segment() -> Run {
        Run::with_a_segment_and(1)
    }

    /// Like `with_a_segment`, with this `Limits::through_bytes`.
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

    /// Like `with_a_segment`, and offset 1 is written through but not committed.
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

    /// Appends a batch from the leader that is filled with `byte`, to distinguish it from others at the same offset.
    fn send(&mut self, byte: u8) {
        let Process { lanes, storage, .. } = &mut self.process;
        let model = &mut self.models[IT];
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

    /// Runs until the disk has only slow operations left, which stay in flight.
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

    /// Drops the operations in flight, cuts the power and restarts. The model judges what recovery finds.
    fn lose_power(&mut self) {
        self.process.lanes.out.disk.clear();
        self.crash(true);
        self.work();
    }

    /// Checks that the log's content equals the model's.
    fn assert_readable(&self) {
        let mut model = self.models[IT].clone();
        assert_eq!(model.recovered(self.replica(IT), &self.disk), Ok(()));
    }

    /// Whether recovery would find an extent now.
    fn has_an_extent(&self) -> bool {
        self.disk.has_an_extent(&self.process.lanes.config)
    }

    fn last_file(&self) -> Bytes {
        let segment = self.log().segments().last().expect("it has one");
        let path = self.log().segment_path(segment.name());
        self.disk.bytes(&path).expect("it is there")
    }
}

/// Otherwise recovery would bring back the extent, and find no file for it.
#[test]
fn a_passed_segment_stays_until_the_cut_of_its_extents_is_durable() {
    let mut run = Run::with_an_extent();
    run.start_at(1);
    run.settle().expect("no rule is broken");
    run.cut(1);
    // Complete the write of the block that holds the log start.
    assert!(run.disk_step());
    assert_eq!(run.log().start(), 1);
    run.work_but(is_block);
    run.lose_power();
    assert_eq!(run.log().end(), 2);
}

/// Nothing else would drop the segment while the log is idle.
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

/// Otherwise recovery would bring back the extent, and find another batch in its place.
#[test]
fn what_is_cut_off_is_not_written_over() {
    let mut run = Run::with_an_extent();
    run.cut(1);
    run.send(b'b');
    run.work_but(is_block);
    run.lose_power();
    assert_eq!(run.log().end(), 2);
}

/// After a failed sync, the content of the file's last pages on the device is unknown.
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

/// Otherwise a recovery that misses the truncation would mix two leaders' batches, and seek the older one in the file.
#[test]
fn a_frame_that_is_cut_off_does_not_become_the_extent_of_its_successor() {
    let mut run = Run::with_a_segment_and(1_500);
    run.send(b'a');
    run.work_but(is_block);
    // The following is staged after that block. Another partition's batches push the truncation out of the next block.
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

/// Only journal space bounds an uncommitted tail, and extents take almost none.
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

/// Only the batches' headers are in memory, so a search there would find no record.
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

/// Otherwise the intact batches that take those offsets would count as damaged.
#[test]
fn a_mark_goes_with_the_extent_that_is_cut_off_and_no_start_brings_it_back() {
    let mut run = Run::with_an_extent();
    let range = OffsetRange { from: 1, to: 2 };
    // After a restart the batch is only on the disk, where the scrubber confirms the damage.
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
    let mut walk = Walk::new(1, 4_096);
    let fails = || Err(DiskError::Io);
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

/// Otherwise the write would recreate the directory, and nothing would remove it again.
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

/// This is how an operator makes the journal readable for an older build.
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

/// Deleting records is how a full disk is freed, and extents never fill the journal enough to force a checkpoint.
#[test]
fn a_segment_goes_once_the_log_start_has_passed_its_extents() {
    let mut run = Run::with_an_extent();
    run.commit(IT);
    run.start_at(2);
    run.work();
    let left = Vec::from_iter(run.disk.paths().filter(|it| it.starts_with("topics/a-1/")));
    assert!(left.is_empty(), "{left:?}");
}

/// Otherwise, under steady writes, the segment would always have an uncommitted extent and never be repaired.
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

/// Returns a follower whose offset 1 is committed and only in the journal. Write-through needs two such batches.
fn with_a_whole_batch() -> Run {
    let mut run = Run::with_a_segment_and(1_500);
    run.send(b'a');
    run.work();
    run.commit(IT);
    assert_eq!((run.log().through_end(), run.log().end()), (1, 2));
    run
}

/// Otherwise the write-through would include that batch, and the segment would hold it twice.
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

/// The positions of the later extents follow only from that batch's size.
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

/// A block that ends early costs a page, and a truncation that was promised space may need the last page.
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

/// A comparison with a batch that has only its header in memory would never end.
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

/// The journal may begin after the batches' frames, and still hold their damage mark and their truncation.
#[test]
fn a_cut_that_is_replayed_without_its_batches_takes_their_mark_all_the_same() {
    let mut log = Run::with_a_segment().log().clone();
    assert_eq!(log.replay(1, 0, Fact::Faulty(2, 3)), Ok(()));
    assert_eq!(log.faulty(), [OffsetRange { from: 2, to: 3 }]);
    assert_eq!(log.replay(2, 1, Fact::Truncate(2)), Ok(()));
    assert_eq!(log.faulty(), []);
}

/// Recovery will never find truncated frames as extents, so they have nothing to wait for.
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

/// Manifests then wait for disk space, and removing that segment may be the only way to free some.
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
    // With this journal size so few manifests may wait that no further one is accepted.
    run.process.lanes.config.journal_max_bytes = 128;
    assert_eq!((run.log().tail_start(), run.log().through_end()), (1, 2));
    run.start_at(2);
    run.work();
    // The timer for the unlinks is due at once.
    run.work();
    let left = Vec::from_iter(run.disk.paths().filter(|it| it.starts_with("topics/a-1/")));
    assert!(left.is_empty(), "{left:?}");
}
