//! Segments that no journal lists: put into folders behind the broker's back, and looked for at the end. They
//! stand for what was acknowledged and is in no journal any more, as an older one was put back or a disk
//! gave up an older one: whatever the broker does, their bytes must stay.

use seedlog_core::disk::DiskRequest;
use seedlog_core::log::SET_ASIDE;
use seedlog_core::partition::Replica;

use super::paths::part_of;
use super::view::View;
use crate::choices::Choices;
use crate::disk::is_compacted;
use crate::kernel::foreign::{Placement, is_kept};
use crate::kernel::paths::{base_of, dir_of};

impl View<'_> {
    /// The broker cannot write the files in this folder: if it has not looked through it in this life, that
    /// is what failed.
    pub(super) fn cannot_write(&mut self, dir: &str) {
        self.mark("cannot-write");
        self.history.unwritable.extend(part_of(dir));
        if !self.was_looked_through(dir) {
            self.node.strays.failed.insert(dir.to_string());
        }
    }

    /// The broker is stopped, and a segment comes into a partition's folder: at an offset that the log will
    /// come to, or in its tail.
    pub(super) fn place_foreign(&mut self, value: u64) {
        let mut choices = Choices::new(value, "foreign", 0);
        let Some(placement) = Placement::draw(self.node, &mut choices) else {
            return;
        };
        self.stop_broker();
        if let Some((path, bytes)) = placement.put(&mut self.node.disk) {
            self.mark("foreign-segment");
            self.node.strays.foreign.insert(path, bytes);
        }
    }

    /// Nobody lists this file, and it may be so: it is foreign, or could not be told from such a one.
    pub(super) fn may_be_unlisted(&self, path: &str) -> bool {
        let foreign = &self.node.strays.foreign;
        let dir = dir_of(path);
        let Some((name, _)) = path.rsplit_once(SET_ASIDE) else {
            return foreign.contains_key(path) && !self.was_looked_through(dir);
        };
        // What it held has left the journal where a look failed, which is not to hold up the ring, and
        // nothing is left to compare it with.
        let start = self.replica_in(dir).map(|replica| replica.log().start());
        let passed = base_of(name)
            .zip(start)
            .is_some_and(|(base, start)| base < start);
        if passed && self.node.strays.failed.contains(dir) {
            return true;
        }
        // What a compaction had begun is kept where a listed segment is shorter than it should be.
        let is_short = self.node.changed.iter().any(|it| dir_of(it) == dir);
        if is_compacted(name) && (is_short || self.node.strays.of_unlisted.contains(name)) {
            return true;
        }
        let segment = name.strip_suffix(".log").or(name.strip_suffix(".seal"));
        let files = [".log", ".seal"].map(|end| format!("{}{end}", segment.unwrap_or(name)));
        files.iter().any(|file| {
            let damaged = self.node.changed.contains(file) || self.node.misread.contains(file);
            damaged || foreign.contains_key(file) || self.node.disk.garbage.contains(file)
        })
    }

    /// The disk has done this. What a compaction had made of records that a start has only in its journal cannot be told
    /// from what an older journal has never heard of, and is rightly set aside.
    pub(super) fn note_rename(&mut self, request: &DiskRequest) {
        let DiskRequest::Rename { from, .. } = request else {
            return;
        };
        let tail_start = self
            .replica_in(dir_of(from))
            .map(|it| it.log().tail_start());
        if base_of(from)
            .zip(tail_start)
            .is_some_and(|(base, start)| base >= start)
        {
            self.node.strays.of_unlisted.insert(from.to_string());
        }
    }

    /// The partition whose files stand in this folder.
    fn replica_in(&self, dir: &str) -> Option<&Replica> {
        let shards = self.node.shards.iter();
        let mut replicas = shards.flat_map(|it| it.replicas().chain(it.metadata_replica()));
        replicas.find(|replica| replica.log().dir() == dir)
    }

    /// The broker has looked for such files in this folder: no segment is to take their names any more.
    fn was_looked_through(&self, dir: &str) -> bool {
        self.replica_in(dir)
            .is_some_and(|replica| replica.log().listed())
    }

    /// Bytes of a foreign segment that are not there any more although their partition is.
    pub(super) fn foreign_gone(&self) -> Option<String> {
        let gone = |path: &str, bytes| {
            self.replica_in(dir_of(path)).is_some()
                && !is_kept(&self.node.disk, path, bytes)
                && !self.node.changed.contains(path)
        };
        let mut foreign = self.node.strays.foreign.iter();
        let found = foreign.find(|(path, bytes)| gone(path, bytes));
        found.map(|(path, _)| format!("{path}: the bytes that nobody lists are gone"))
    }
}
