//! Judges tiered storage: each committed pointer, each change of the store, and what disks drop.
//!
//! The judge keeps every batch that a pointer has led to. It needs no replica for that, so most of its rules also hold
//! after an unclean election and after a recovery.

mod archive;
mod pointers;
mod replicas;
mod store;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_core::format::archive::Key;
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::image::{ArchiveName, Pointer};

use crate::cluster::clients::restorer::Restorable;
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::world::store::Objects;

/// The archive of one partition, as its last committed pointer has it.
#[derive(Clone, Debug, Default)]
struct Archived {
    archive: Uuid,
    pointer: Pointer,
    /// The pointer's end, as far as its index has it. A trim can raise that end first, and a recovery may undo the trim.
    indexed_end: i64,
    /// The keys to which the pointer leads.
    keys: BTreeSet<String>,
    /// Every batch that a pointer has led to, by base offset.
    batches: BTreeMap<i64, (BatchHeader, Bytes)>,
    /// The highest start of a replica's log that has been judged.
    local_start: i64,
    /// The leader epoch in which the leader's log was last compared with the archive.
    compared_in: Option<i32>,
    /// A former leader had deleted beyond the pointer's end before tiering began. It forks if it leads again.
    was_overtaken: bool,
    /// A leader has had too many remembered batches to send those below this offset. A new epoch makes them fewer again.
    producers_from: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Judge {
    partitions: BTreeMap<PartitionId, Archived>,
    /// What the archives held when the metadata went back. The recovered cluster must keep that.
    inherited: BTreeMap<PartitionId, Archived>,
    /// Every archive that the metadata has had.
    archives: BTreeSet<Uuid>,
    /// When each archive that awaits its removal was first seen as deleted.
    deleted_us: BTreeMap<Uuid, u64>,
    /// Every key of an archive that was ever put.
    put: BTreeSet<String>,
    /// Those that were put before the metadata went back.
    put_before: BTreeSet<String>,
    /// If the metadata has gone back without the brokers' knowledge: the number of each pointer in the backup.
    backup: Option<BTreeMap<PartitionId, u64>>,
}

impl Judge {
    /// Returns the highest start of a replica's log that its archive allows, and that has been judged.
    pub fn local_start(&self, id: PartitionId) -> i64 {
        self.partitions.get(&id).map_or(0, |it| it.local_start)
    }

    /// Whether a partition may have forked although no metadata has gone back.
    pub fn was_overtaken(&self, id: PartitionId) -> bool {
        self.partitions.get(&id).is_some_and(|it| it.was_overtaken)
    }

    /// Counts the batches that pointers have led to.
    pub fn batches(&self) -> u64 {
        self.partitions
            .values()
            .map(|it| it.batches.len() as u64)
            .sum()
    }

    /// Returns the end of a partition's archive.
    pub fn end(&self, id: PartitionId) -> Option<i64> {
        self.partitions.get(&id).map(|it| it.pointer.end)
    }

    /// Returns what a restore of a partition would give now. That is at least what its pointer leads to.
    pub fn restorable(
        &self,
        objects: &Objects,
        name: &ArchiveName,
        id: PartitionId,
    ) -> Result<Restorable, Violation> {
        let Some(Archived { pointer, .. }) = self.partitions.get(&id) else {
            return Ok(Restorable::default());
        };
        let highest = archive::highest_index(objects, name, id.index, pointer.fork);
        let found = highest.map(|(key, it)| Restorable::of(objects, key, &it));
        let found = found.transpose()?.unwrap_or_default();
        require!(
            pointer.is_empty() || found.offsets.end >= pointer.end,
            "tier-lost",
            "a restore of {id:?} would end at {}, and its pointer ends at {}",
            found.offsets.end,
            pointer.end
        );
        Ok(found)
    }

    /// Returns the judge of a world whose metadata has gone back, by a recovery or to the time of `backup`.
    pub fn after_recovery(&self, backup: Option<&Judge>) -> Judge {
        let numbers = |it: &Judge| {
            it.partitions
                .iter()
                .map(|(id, it)| (*id, it.pointer.number))
                .collect()
        };
        Judge {
            partitions: BTreeMap::new(),
            inherited: self.partitions.clone(),
            archives: BTreeSet::new(),
            deleted_us: BTreeMap::new(),
            put: self.put.clone(),
            put_before: self.put.clone(),
            backup: backup.map(numbers),
        }
    }

    /// Takes a pointer of a restored cluster. Its backup may have had a later one than was committed at that time.
    fn note_backup_of(&mut self, id: PartitionId, pointer: &Pointer) {
        let index = pointer.index.as_ref();
        if let Some(numbers) = &mut self.backup
            && index.is_some_and(|it| self.put_before.contains(&it.key))
        {
            let number = numbers.entry(id).or_default();
            *number = pointer.number.max(*number);
        }
    }

    /// Whether the store had a later index than this when the metadata went back.
    fn is_outdated(&self, index: &str) -> bool {
        let Some(key) = Key::parse(index) else {
            return false;
        };
        let fork = &index[..=index.rfind('/').unwrap_or(0)];
        let highest = self
            .put_before
            .range(fork.to_string()..format!("{fork}~"))
            .next_back();
        highest.and_then(|it| Key::parse(it)).is_some_and(|it| {
            (it.name.number, it.name.leader_epoch) > (key.name.number, key.name.leader_epoch)
        })
    }

    /// Returns what this archive held before a recovery. A restored backup uses offsets again, and owes nothing.
    fn adopted(&self, id: PartitionId, archive: Uuid) -> Option<&Archived> {
        self.inherited
            .get(&id)
            .filter(|it| it.archive == archive && self.backup.is_none())
    }
}
