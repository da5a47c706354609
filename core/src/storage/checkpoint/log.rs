//! The write side of a shard's checkpoint log (`log/format/checkpoint.rs`): entries are staged, written with one sync, and
//! then proved by the journal's next block.
//!
//! Two files take turns, and are never shortened, so their room is there on a full disk. Once the newer one has
//! doubled, entries go into the other, and every log gets a whole manifest there, some in each turn. Until the last
//! has, both files count.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};

use crate::config::Config;
use crate::disk::{DiskRequest, Path};
use crate::ids::PartitionId;
use crate::log::format::checkpoint::{Entry, CHECKPOINT_HEADER};
use crate::log::format::ring::{Extent, Proof, PAGE};

/// Bytes of entries that are staged at once where nobody waits for them: some milliseconds of a turn.
const STAGED_MAX: u64 = 1 << 20;

/// The checkpoint file of this number.
pub fn checkpoint_path(config: &Config, file: u32) -> Path {
    format!("journal/{}.checkpoints{}", config.shard_name(), file % 2).into()
}

/// Entries on their way to the disk.
#[derive(Clone, Debug)]
struct Write {
    offset: u64,
    bytes: Bytes,
    /// What counts once they are there.
    proof: Proof,
    needed_seq: Option<u64>,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    ToWrite,
    Writing,
    /// The file may be new: its folder is synced.
    Naming,
}

/// How far a compaction is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Compaction {
    #[default]
    None,
    /// Logs from here on may still need the older file.
    Copying(Bound<PartitionId>),
    /// None does once the staged entries are written.
    Copied,
}

/// The checkpoint log of one shard.
#[derive(Clone, Debug, Default)]
pub struct CheckpointLog {
    /// The file that staged entries go to.
    file: u32,
    staged: BytesMut,
    /// The oldest block that the staged entries stand in for.
    needed_seq: Option<u64>,
    write: Option<Write>,
    /// What is synced, and what a durable block says.
    synced: Proof,
    proved: Proof,
    compaction: Compaction,
    /// Bytes of one whole manifest of every log, when that was last known.
    compact_len: u64,
    refused: bool,
}

impl CheckpointLog {
    /// As the journal's last block has it.
    pub fn new(proof: Proof) -> CheckpointLog {
        let compaction = match proof.older.len {
            0 => Compaction::None,
            _ => Compaction::Copying(Bound::Unbounded),
        };
        CheckpointLog {
            file: proof.file.max(1),
            synced: proof,
            proved: proof,
            compaction,
            ..CheckpointLog::default()
        }
    }

    /// Whole manifests of all that was read back have so many bytes.
    pub fn opened(&mut self, compact_len: u64) {
        self.compact_len = compact_len;
    }

    /// Number of the file that the next entry goes to.
    pub fn file(&self) -> u32 {
        self.file
    }

    /// Number of the file that is being written.
    pub fn writes_to(&self) -> u32 {
        self.write.as_ref().map_or(self.file, |it| it.proof.file)
    }

    /// One more entry. Blocks from `needed_seq` on stay until it is synced.
    pub fn stage(&mut self, id: PartitionId, entry: &Entry, needed_seq: Option<u64>) {
        self.staged.put_slice(&entry.encode(id));
        self.needed_seq = self.needed_seq.into_iter().chain(needed_seq).min();
    }

    /// Where the write begins that the next entry goes out with: file and byte.
    pub fn next_place(&self) -> (u32, u64) {
        let last = self.write.as_ref().map_or(self.synced, |it| it.proof);
        (
            self.file,
            if last.file == self.file {
                last.newer.len
            } else {
                0
            },
        )
    }

    /// A start would find the write that began there.
    pub fn has_proved(&self, place: (u32, u64)) -> bool {
        (self.proved.file, self.proved.newer.len) > place
    }

    /// Entries that can wait do so.
    pub fn has_enough_staged(&self, config: &Config) -> bool {
        self.staged.len() as u64 >= STAGED_MAX.min(config.journal_max_bytes / 128)
    }

    /// The oldest block that is needed for entries that are not synced.
    pub fn needed_seq(&self) -> Option<u64> {
        self.write
            .iter()
            .filter_map(|write| write.needed_seq)
            .chain(self.needed_seq)
            .min()
    }

    /// Where a compaction goes on.
    pub fn to_copy(&self) -> Option<Bound<PartitionId>> {
        match self.compaction {
            Compaction::Copying(from) => Some(from),
            Compaction::None | Compaction::Copied => None,
        }
    }

    /// It is done with this partition; with all, if there is none.
    pub fn copied(&mut self, id: Option<PartitionId>) {
        self.compaction = id.map_or(Compaction::Copied, |id| {
            Compaction::Copying(Bound::Excluded(id))
        });
    }

    /// The next write, unless one is under way or there is nothing to write. [`CheckpointLog::done`] or
    /// [`CheckpointLog::no_space`] follows.
    pub fn next_write(&mut self, config: &Config) -> Option<DiskRequest> {
        if self.write.is_none()
            && (!self.staged.is_empty() || self.compaction == Compaction::Copied)
        {
            self.write = Some(self.take_staged(config));
        }
        let write = self.write.as_mut().filter(|it| it.step == Step::ToWrite)?;
        write.step = Step::Writing;
        Some(DiskRequest::Write {
            file: checkpoint_path(config, write.proof.file),
            offset: write.offset,
            pieces: vec![write.bytes.clone()],
            sync: !planted!(config, CheckpointLogNotSynced),
        })
    }

    fn take_staged(&mut self, config: &Config) -> Write {
        let (mut proof, mut bytes) = (self.synced, std::mem::take(&mut self.staged));
        if proof.file != self.file {
            proof = Proof {
                file: self.file,
                older: proof.newer,
                newer: Extent::default(),
            };
            bytes = BytesMut::from(&[CHECKPOINT_HEADER, &bytes].concat()[..]);
        }
        bytes.resize(bytes.len().max(1).next_multiple_of(PAGE as usize), 0);
        let offset = proof.newer.len;
        proof.newer = Extent {
            len: offset + bytes.len() as u64,
            crc: crc32c::crc32c_append(proof.newer.crc, &bytes),
        };
        if self.compaction == Compaction::Copied
            || (planted!(config, OldCheckpointFileDroppedEarly) && proof.older.len > 0)
        {
            (proof.older, self.compaction) = (Extent::default(), Compaction::None);
            self.compact_len = proof.newer.len;
        }
        // The other file is overwritten only once no start would read it.
        let other_is_free = self.proved.file == self.file && self.proved.older.len == 0;
        if other_is_free && proof.newer.len > 2 * self.compact_len + config.journal_max_bytes / 16 {
            (self.file, self.compaction) = (self.file + 1, Compaction::Copying(Bound::Unbounded));
        }
        Write {
            offset,
            bytes: bytes.freeze(),
            proof,
            needed_seq: self.needed_seq.take(),
            step: Step::ToWrite,
        }
    }

    /// What was asked of the disk is done. Returns what is to be asked next.
    pub fn done(&mut self, config: &Config) -> Option<DiskRequest> {
        let write = self.write.as_mut()?;
        if write.offset == 0
            && write.step == Step::Writing
            && !planted!(config, CheckpointFileNameNotSynced)
        {
            write.step = Step::Naming;
            return Some(DiskRequest::SyncDir {
                dir: "journal".into(),
            });
        }
        (self.synced, self.write, self.refused) = (write.proof, None, false);
        None
    }

    /// The disk is full. The next try writes every page again, so it trusts nothing that this one left in a cache.
    pub fn no_space(&mut self) {
        if let Some(write) = &mut self.write {
            (write.step, self.refused) = (Step::ToWrite, true);
        }
    }

    /// The last write found the disk full.
    pub fn is_refused(&self) -> bool {
        self.refused
    }

    /// What the next block says.
    pub fn proof(&self) -> Proof {
        self.synced
    }

    /// A block that says this is durable.
    pub fn proved(&mut self, proof: Proof) {
        self.proved = proof;
    }

    /// More is synced than a start would take.
    pub fn owes_proof(&self) -> bool {
        self.proved != self.synced
    }

    /// Every entry is synced.
    pub fn is_idle(&self) -> bool {
        self.write.is_none() && self.staged.is_empty()
    }

    /// A start would find every entry.
    pub fn is_proved(&self) -> bool {
        self.is_idle() && !self.owes_proof()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_that_a_crash_cut_short_goes_on_and_frees_the_older_file() {
        let (config, extent) = (Config::of_tests(), Extent { len: PAGE, crc: 0 });
        let mut log = CheckpointLog::new(Proof {
            file: 2,
            older: extent,
            newer: extent,
        });
        assert_eq!(log.to_copy(), Some(Bound::Unbounded));
        log.copied(None);
        assert!(log.next_write(&config).is_some());
        assert_eq!(log.proof().older, extent);
        log.done(&config);
        assert_eq!(log.proof().older, Extent::default());
    }
}
