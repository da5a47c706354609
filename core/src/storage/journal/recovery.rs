//! Recovers a shard's logs at a start. The journal's last block says how much of the checkpoint log counts, the
//! manifests there give each log up to its tail, and the journal's frames give the rest. No segment is scanned, and
//! nothing is written until all of this has proved consistent.
//!
//! All reads bypass the page cache, and an unreadable file is never treated as a missing one.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::file::owner;
use crate::codec::{Form, Malformed, Reader};
use crate::contract::{DiskAction, HaltCause, ShardEvent, ShardMessage};
use crate::disk::{DiskDone, DiskRequest, DiskResult};
use crate::format::checkpoint::{CHECKPOINT_HEADER, Entry, Tombstone};
use crate::format::frame::{Frame, JournalRecord};
use crate::format::pieces::Pieces;
use crate::format::ring::{Extent, PAGE, Proof};
use crate::format::ring_scan::{Recovered, is_foreign, scan_journal};
use crate::ids::PartitionId;
use crate::image::TopicConfig;
use crate::log::Log;
use crate::metadata::METADATA;
use crate::storage::Storage;
use crate::storage::checkpoint::checkpoint_path;
use crate::storage::disk_ops::DiskTask;
use crate::storage::lifecycle::Stage;
use crate::turn::Turn;

/// The first checkpoint file from number `from` on that the proof covers, and how much of it.
fn next_file(proof: Proof, from: u32) -> Option<(u32, Extent)> {
    let both = [
        (proof.file.saturating_sub(1), proof.older),
        (proof.file, proof.newer),
    ];
    both.into_iter()
        .find(|(file, extent)| *file >= from && extent.len > 0)
}

/// The size of one read of a journal of `size` bytes.
fn piece_bytes(size: u64) -> u64 {
    (size / 2).clamp(PAGE, 4 << 20).next_multiple_of(PAGE)
}

fn empty_log(turn: &Turn, id: PartitionId, dir: String) -> Log {
    let mut log = Log::empty(id, turn.config.cluster_id, dir);
    log.configure(TopicConfig::default(), turn.config.knobs);
    log
}

impl Storage {
    pub(in crate::storage) fn journal_listed(&mut self, turn: &mut Turn, result: DiskResult) {
        let path = self.journal.path().clone();
        match result {
            Ok(DiskDone::Listing(files)) => {
                self.cleanup.find_leftovers(turn.config, &files);
                let name = path.rsplit('/').next().unwrap_or_default();
                match files.iter().find(|(file, _)| file == name) {
                    Some((_, size)) => {
                        self.lifecycle.enter(Stage::Reading);
                        self.read_journal(turn, Pieces::default(), *size);
                    }
                    None => self.format_journal(turn),
                }
            }
            Ok(done) => self.unexpected_result(turn, done),
            Err(error) => self.disk_failed(turn, "journal".into(), DiskAction::List, error),
        }
    }

    fn read_journal(&mut self, turn: &mut Turn, read: Pieces, size: u64) {
        let request = DiskRequest::Read {
            file: self.journal.path().clone(),
            offset: read.size(),
            len: piece_bytes(size),
            past_cache: true,
        };
        self.ops
            .submit(turn, request, DiskTask::ReadJournal { read, size });
    }

    pub(in crate::storage) fn journal_read(
        &mut self,
        turn: &mut Turn,
        mut read: Pieces,
        size: u64,
        result: DiskResult,
    ) {
        let path = self.journal.path().clone();
        let bytes = match result {
            Ok(DiskDone::Data(bytes)) => bytes,
            Ok(done) => return self.unexpected_result(turn, done),
            Err(_) if planted!(turn, UnreadableJournalIsNew) => return self.format_journal(turn),
            Err(error) => return self.journal_failed(turn, DiskAction::Read, error),
        };
        // After a short read, the scan finds from the header that the end is missing.
        let whole = bytes.len() as u64 == piece_bytes(size);
        read.push(bytes);
        if whole && read.size() < size {
            return self.read_journal(turn, read, size);
        }
        let found = scan_journal(&read, owner(turn.config), &turn.config.knobs);
        let is_foreign = is_foreign(&read, owner(turn.config));
        // Frees the memory for the logs.
        drop(read);
        match found {
            Err(fault) if is_foreign => self.fail(turn, HaltCause::JournalForeign { path, fault }),
            Err(fault) => self.fail(turn, HaltCause::JournalDamaged { path, fault }),
            Ok(recovered) => self.read_checkpoints(turn, Box::new(recovered), 1),
        }
    }

    /// Reads the next checkpoint file from number `from` on, or replays the journal if none is left.
    fn read_checkpoints(&mut self, turn: &mut Turn, recovered: Box<Recovered>, from: u32) {
        if let Some((number, extent)) = next_file(recovered.proof, from) {
            let file = checkpoint_path(turn.config, number);
            let request = DiskRequest::Read {
                file,
                offset: 0,
                len: extent.len,
                past_cache: true,
            };
            self.ops.submit(
                turn,
                request,
                DiskTask::ReadCheckpoints {
                    journal: recovered,
                    file: number,
                    extent,
                },
            );
        } else if let Err(detail) = self.adopt(turn, *recovered) {
            let path = self.journal.path().clone();
            self.fail(turn, HaltCause::JournalReplay { path, detail });
        }
    }

    pub(in crate::storage) fn checkpoints_read(
        &mut self,
        turn: &mut Turn,
        recovered: Box<Recovered>,
        file: u32,
        extent: Extent,
        result: DiskResult,
    ) {
        let is_whole =
            |bytes: &Bytes| (bytes.len() as u64, crc32c::crc32c(bytes)) == (extent.len, extent.crc);
        let path = checkpoint_path(turn.config, file);
        let damage = match result {
            Ok(DiskDone::Data(bytes))
                if is_whole(&bytes) || planted!(turn, IgnoreCheckpointChecksum) =>
            {
                return match self.adopt_entries(turn, file, bytes) {
                    Ok(()) => self.read_checkpoints(turn, recovered, file + 1),
                    // The checksum holds, so a newer build may have written the file.
                    Err(Malformed(detail)) => {
                        self.fail(turn, HaltCause::CheckpointUnknown { path, detail })
                    }
                };
            }
            Ok(_) => HaltCause::CheckpointDamaged {
                path,
                journal: self.journal.path().clone(),
            },
            Err(error) => return self.disk_failed(turn, path, DiskAction::Read, error),
        };
        self.fail(turn, damage);
    }

    fn adopt_entries(&mut self, turn: &Turn, file: u32, bytes: Bytes) -> Result<(), Malformed> {
        let mut reader = Reader::new(bytes, 0, Form::Stored);
        if reader.raw(CHECKPOINT_HEADER.len())? != CHECKPOINT_HEADER {
            return Err(Malformed("its format version is unknown"));
        }
        while let Some((id, entry)) = Entry::read(&mut reader)? {
            self.cleanup.removals_mut().cancel(id);
            match entry {
                Entry::Manifest(manifest) => {
                    if manifest.whole {
                        self.replicas.insert(empty_log(turn, id, String::new()));
                    }
                    let log = self
                        .replicas
                        .log_mut(&id)
                        .ok_or(Malformed("a partition's first manifest is missing"))?;
                    log.adopt_manifest(*manifest, file);
                }
                Entry::Tombstone(tombstone) => {
                    self.replicas.remove(&id);
                    self.cleanup.removals_mut().insert(id, tombstone, true);
                }
                Entry::Removed => drop(self.replicas.remove(&id)),
            }
        }
        Ok(())
    }

    /// Replays the journal's frames, and opens the journal if every log is consistent.
    fn adopt(&mut self, turn: &mut Turn, recovered: Recovered) -> Result<(), String> {
        let blocks = recovered.torn;
        turn.out
            .notes
            .extend(recovered.unsynced_acks.then_some(ShardEvent::LossyRestart));
        turn.out
            .notes
            .extend((blocks > 0).then_some(ShardEvent::TornTail { blocks }));
        self.journal.attach(recovered.ring, self.draws.number());
        for page in recovered.written_pages {
            self.journal.wipe.written(page..page + 1, true);
        }
        self.checkpoints.resume(recovered.proof);
        // Partitions that have frames but neither a manifest nor a `Create` frame. Each must have been dropped.
        let mut unknown = BTreeSet::new();
        for block in recovered.blocks {
            for (seq, frame) in block.frames()? {
                self.replay(turn, seq, frame, &mut unknown)
                    .map_err(|why| format!("block {seq}: {why}"))?;
            }
        }
        for id in unknown {
            if !self.cleanup.removals_mut().needs_frame(id) {
                return Err(format!(
                    "{id:?}: no manifest covers what comes before its records"
                ));
            }
        }
        if let Some((id, fault)) = self
            .replicas
            .logs()
            .find_map(|log| Some((log.id(), log.find_inconsistency()?)))
        {
            return Err(format!("{id:?}: {fault}"));
        }
        self.lifecycle.enter(Stage::Opening {
            fresh: self.journal.ring().live().is_empty(),
        });
        self.write_headers(
            turn,
            [recovered.stale_headers, recovered.torn_pages].concat(),
            self.journal.ring().capacity(),
        );
        Ok(())
    }

    fn replay(
        &mut self,
        turn: &Turn,
        seq: u64,
        frame: Frame,
        unknown: &mut BTreeSet<PartitionId>,
    ) -> Result<(), String> {
        let id = frame.partition;
        if matches!(frame.fact, JournalRecord::Extent { .. }) {
            self.journal.extents_to = seq;
        }
        let dropped = self.cleanup.removals().is_dropped_after(id, seq);
        match (frame.fact, self.replicas.log_mut(&id)) {
            (_, Some(log))
                if seq < log.first_seq() && !planted!(turn, OldFramesApplyAfterReturn) => {}
            (JournalRecord::Drop(dir), log) => {
                let needed_seq = log.as_ref().and_then(|log| log.oldest_seq()).unwrap_or(seq);
                unknown.remove(&id);
                // The frame may be the only record of the directory, and removing it twice does no harm.
                if self.replicas.remove(&id).is_some()
                    || !(dir.is_empty() || self.cleanup.removals().contains(id))
                {
                    let tombstone = Tombstone { since: seq, dir };
                    self.cleanup
                        .removals_mut()
                        .insert(id, tombstone.clone(), true);
                    self.checkpoints
                        .stage(id, &Entry::Tombstone(tombstone), Some(needed_seq));
                }
            }
            (record, Some(log)) => log.replay(seq, frame.generation, record)?,
            (JournalRecord::Create { seen, dir }, None) if !dropped => {
                let mut log = empty_log(turn, id, dir);
                log.begins_in(seq);
                log.set_topic_seen_at(Some(seen));
                self.cleanup.removals_mut().cancel(id);
                self.replicas.insert(log);
                unknown.remove(&id);
            }
            (_, None) => drop(unknown.insert(id)),
        }
        Ok(())
    }

    /// Syncs the recovered journal before any promise rests on it. Its name is synced too, because the start that
    /// created it may have crashed first.
    pub(in crate::storage) fn open_journal(&mut self, turn: &mut Turn, fresh: bool) {
        self.lifecycle.enter(Stage::Opening { fresh });
        let mut files = vec![self.journal.path().clone()];
        let dirs = vec!["journal".into()];
        files.retain(|_| !planted!(turn, RecoveredJournalNotSynced));
        self.ops
            .submit(turn, DiskRequest::SyncMany { files, dirs }, DiskTask::Open);
    }

    /// The journal is synced, so the recovered logs are durable and storage becomes ready.
    pub(in crate::storage) fn journal_synced(&mut self, turn: &mut Turn, result: DiskResult) {
        let Stage::Opening { fresh } = self.lifecycle.stage() else {
            return;
        };
        if let Err(error) = result {
            return self.journal_failed(turn, DiskAction::Sync, error);
        }
        self.journal.ring.synced(u64::MAX);
        self.checkpoints
            .opened(self.replicas.logs().map(Log::manifest_bytes).sum());
        for id in Vec::from_iter(self.replicas.keys()) {
            if let Some(replica) = self.replicas.get_mut(&id) {
                replica.log_mut().open(turn.now.wall_ms);
                replica.made_durable(replica.log().position());
                if replica.log().can_list_extents() {
                    self.checkpoints.owe_manifest(id);
                }
            }
            if !planted!(turn, StartForgetsPendingUnlinks) {
                self.release_dropped(id);
            }
        }
        for id in self.cleanup.removals().partitions() {
            match self.cleanup.removals().is_durable(id) {
                true if planted!(turn, StartForgetsPendingRemovals) => self.forget_dropped(id),
                true => self.drop_durable(id),
                false => {
                    self.stage_drop_frame(id);
                    self.cleanup.removals_mut().begin(id);
                }
            }
        }
        self.lifecycle.enter(Stage::Ready);
        self.report_opened(turn, fresh);
    }

    /// Tells the quorum's shard that this journal is open, and what it holds.
    pub(in crate::storage) fn report_opened(&mut self, turn: &mut Turn, fresh: bool) {
        let holds = !self.replicas.is_empty();
        let logs = || self.replicas.logs().filter(|it| it.id() != METADATA);
        let hosts = ShardMessage::Hosts {
            partitions: logs().count() as u64,
            uncommitted: logs().filter(|it| it.committed() < it.end()).count() as u64,
        };
        turn.send_to_shard(turn.config.quorum(), hosts);
        let known = self.replicas.logs().map(Log::topic_seen_at);
        let seen = known.filter(|seen| *seen < i64::MAX).max().unwrap_or(-1);
        turn.send_to_shard(
            turn.config.quorum(),
            ShardMessage::Opened { fresh, holds, seen },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::seed::{Key, Seed};
    use crate::time::{Instant, Now};

    /// If they were freed first, a crash would leave batches of a partition that nothing creates or drops.
    #[test]
    fn blocks_of_a_partition_whose_drop_is_replayed_stay_until_its_tombstone_is_synced() {
        let config = Config::of_tests();
        let mono = Instant(1);
        let turn = Turn {
            lease: Default::default(),
            now: Now { mono, wall_ms: 1 },
            config: &config,
            image: &crate::turn::NO_IMAGE,
            out: &mut Default::default(),
            mailbox: &mut Default::default(),
            next_op: &mut 0,
        };
        let mut storage = Storage::new(&config, turn.now, Seed([1; 32]).stream(Key::Storage));
        let dir = || "topics/a-0".to_string();
        let create = JournalRecord::Create {
            seen: 0,
            dir: dir(),
        };
        for (seq, fact) in [(3, create), (7, JournalRecord::Drop(dir()))] {
            let frame = Frame {
                partition: PartitionId::default(),
                generation: 0,
                fact,
            };
            let replayed = storage.replay(&turn, seq, frame, &mut BTreeSet::new());
            assert_eq!(replayed, Ok(()));
        }
        assert!(storage.replicas.is_empty());
        assert_eq!(storage.checkpoints.log().needed_seq(), Some(3));
    }
}
