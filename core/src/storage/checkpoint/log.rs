//! The write side of a shard's checkpoint log (`format/checkpoint.rs`). Entries are staged, written with one sync,
//! and then *proved*: the journal's next block records the log's length and checksum, and only then does recovery read
//! them.
//!
//! Two files alternate. They are never shortened, so their space is still there on a full disk. Once the newer file has
//! doubled, new entries go to the other one, and every log gets a whole manifest there, a few per turn. Both files
//! count until the last log has one.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};

use crate::config::Config;
use crate::disk::{DiskRequest, Path};
use crate::format::checkpoint::{CHECKPOINT_HEADER, CheckpointPosition, Entry};
use crate::format::ring::{Extent, PAGE, Proof};
use crate::ids::PartitionId;

/// The most bytes of non-urgent entries that are staged at once. Encoding them takes a few milliseconds.
const STAGED_MAX: u64 = 1 << 20;

/// The path of the checkpoint file with this number.
pub fn checkpoint_path(config: &Config, file: u32) -> Path {
    format!("journal/{}.checkpoints{}", config.shard_name(), file % 2).into()
}

/// A write of staged entries.
#[derive(Clone, Debug)]
struct Write {
    offset: u64,
    bytes: Bytes,
    /// The proof that covers the log once this write is synced.
    proof: Proof,
    needed_seq: Option<u64>,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    ToWrite,
    Writing,
    /// The file may be new, so its directory is being synced.
    SyncingName,
}

/// The progress of a compaction into the other file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Compaction {
    #[default]
    None,
    /// The logs from this partition on may still depend on the older file.
    Copying(Bound<PartitionId>),
    /// No log depends on the older file once the staged entries are written.
    Copied,
}

/// The checkpoint log of one shard.
#[derive(Clone, Debug, Default)]
pub struct CheckpointLog {
    /// The file that staged entries go to.
    file: u32,
    staged: BytesMut,
    /// The oldest journal block that the staged entries replace.
    needed_seq: Option<u64>,
    write: Option<Write>,
    /// The extent of the checkpoint log that is synced. `proved` is the extent that the last durable journal block
    /// records.
    synced: Proof,
    proved: Proof,
    compaction: Compaction,
    /// The last known size of one whole manifest for every log.
    compact_len: u64,
    refused: bool,
}

impl CheckpointLog {
    /// Continues from the proof in the journal's last block.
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

    /// Sets the size of one whole manifest for every recovered log.
    pub fn opened(&mut self, compact_len: u64) {
        self.compact_len = compact_len;
    }

    /// The number of the file that the next entry goes to.
    pub fn file(&self) -> u32 {
        self.file
    }

    /// The number of the file that is being written.
    pub fn writes_to(&self) -> u32 {
        self.write.as_ref().map_or(self.file, |it| it.proof.file)
    }

    /// Stages an entry. The journal keeps its blocks from `needed_seq` on until the entry is synced.
    pub fn stage(&mut self, id: PartitionId, entry: &Entry, needed_seq: Option<u64>) {
        self.staged.put_slice(&entry.encode(id));
        self.needed_seq = self.needed_seq.into_iter().chain(needed_seq).min();
    }

    /// Where the write that takes the next entry will begin.
    pub fn next_position(&self) -> CheckpointPosition {
        let last = self.write.as_ref().map_or(self.synced, |it| it.proof);
        let offset = if last.file == self.file {
            last.newer.len
        } else {
            0
        };
        CheckpointPosition {
            file: self.file,
            offset,
        }
    }

    /// Whether recovery would find the write that began at this position.
    pub fn has_proved(&self, position: CheckpointPosition) -> bool {
        (self.proved.file, self.proved.newer.len) > (position.file, position.offset)
    }

    /// Whether non-urgent entries should wait for a later turn.
    pub fn has_enough_staged(&self, config: &Config) -> bool {
        self.staged.len() as u64 >= STAGED_MAX.min(config.journal_max_bytes / 128)
    }

    /// The oldest journal block that unsynced entries hold.
    pub fn needed_seq(&self) -> Option<u64> {
        self.write
            .iter()
            .filter_map(|write| write.needed_seq)
            .chain(self.needed_seq)
            .min()
    }

    /// The partition at which a compaction continues.
    pub fn to_copy(&self) -> Option<Bound<PartitionId>> {
        match self.compaction {
            Compaction::Copying(from) => Some(from),
            Compaction::None | Compaction::Copied => None,
        }
    }

    /// Advances the compaction past this partition, or to its end for `None`.
    pub fn copied(&mut self, id: Option<PartitionId>) {
        self.compaction = id.map_or(Compaction::Copied, |id| {
            Compaction::Copying(Bound::Excluded(id))
        });
    }

    /// The next write, unless one is in flight or nothing is staged. [`CheckpointLog::done`] or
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
        let mut proof = self.synced;
        let mut bytes = std::mem::take(&mut self.staged);
        if proof.file != self.file {
            let is_free = self.proved.file == 0 || self.proved.older.len == 0;
            assert!(is_free, "a file that recovery reads is overwritten");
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
        // The other file is overwritten only once recovery would no longer read it.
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

    /// The last operation has succeeded. Returns the next one, if the write needs another.
    pub fn done(&mut self, config: &Config) -> Option<DiskRequest> {
        let write = self.write.as_mut()?;
        assert_ne!(write.step, Step::ToWrite, "no write was in flight");
        if write.offset == 0
            && write.step == Step::Writing
            && !planted!(config, CheckpointFileNameNotSynced)
        {
            write.step = Step::SyncingName;
            return Some(DiskRequest::SyncDir {
                dir: "journal".into(),
            });
        }
        (self.synced, self.write, self.refused) = (write.proof, None, false);
        None
    }

    /// The disk was full. The retry writes every page again, and so trusts nothing that the failed write left in a
    /// cache.
    pub fn no_space(&mut self) {
        if let Some(write) = &mut self.write {
            (write.step, self.refused) = (Step::ToWrite, true);
        }
    }

    /// Whether the last write found the disk full.
    pub fn is_refused(&self) -> bool {
        self.refused
    }

    /// The proof for the next journal block.
    pub fn proof(&self) -> Proof {
        self.synced
    }

    /// Records that a block with this proof is durable.
    pub fn proved(&mut self, proof: Proof) {
        let end = |it: Proof| (it.file, it.newer.len);
        assert!(end(proof) >= end(self.proved), "a proof goes back");
        assert!(end(proof) <= end(self.synced), "a proof before its sync");
        self.proved = proof;
    }

    /// Whether synced entries are waiting for a block that proves them.
    pub fn owes_proof(&self) -> bool {
        self.proved != self.synced
    }

    /// Whether every entry is synced.
    pub fn is_idle(&self) -> bool {
        self.write.is_none() && self.staged.is_empty()
    }

    /// Whether recovery would find every entry.
    pub fn is_proved(&self) -> bool {
        self.is_idle() && !self.owes_proof()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_that_a_crash_cut_short_goes_on_and_frees_the_older_file() {
        let config = Config::of_tests();
        let extent = Extent { len: PAGE, crc: 0 };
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
