//! Recovery: from a file, if there is one, to partitions that serve.

use super::journal::Journal;
use super::{DiskTask, Released, Stage, Storage};
use crate::contract::Note;
use crate::disk::{DiskDone, DiskRequest, DiskResult};
use crate::ids::PartitionId;
use crate::log::frame::Frame;
use crate::log::recovery::{recover, Recovered, Recovery, RecoveryKnobs};
use crate::log::Log;
use crate::partition::Replica;
use crate::turn::Turn;

impl Storage {
    pub fn journal_listed(&mut self, turn: &mut Turn, result: DiskResult) {
        let path = self.journal.path.clone();
        match result {
            Ok(DiskDone::Listing(files)) => {
                self.unlink_drafts(turn, &files);
                let name = path.rsplit('/').next().unwrap_or_default();
                match files.iter().find(|(file, _)| file == name) {
                    Some((_, size)) => {
                        self.stage = Stage::Reading;
                        let request = DiskRequest::Read {
                            file: path,
                            offset: 0,
                            len: *size,
                            past_cache: true,
                        };
                        self.disk(turn, request, DiskTask::ReadJournal);
                    }
                    None => self.format_journal(turn),
                }
            }
            Ok(done) => self.wrong_kind(turn, &done),
            Err(error) => self.halt(turn, format!("journal: cannot be listed: {error:?}")),
        }
    }

    pub fn journal_read(&mut self, turn: &mut Turn, result: DiskResult) {
        let path = self.journal.path.clone();
        let bytes = match result {
            Ok(DiskDone::Data(bytes)) => bytes,
            Ok(done) => return self.wrong_kind(turn, &done),
            Err(_) if turn.config.knobs.unreadable_is_absent => return self.format_journal(turn),
            Err(error) => return self.halt(turn, format!("{path}: cannot be read: {error:?}")),
        };
        let knobs = RecoveryKnobs {
            stale_closing_block: turn.config.knobs.stale_closing_block,
            bad_block_is_torn_tail: turn.config.knobs.bad_block_is_torn_tail,
            ignore_format_version: turn.config.knobs.ignore_format_version,
            short_file_is_whole: turn.has_bug(143),
            blocks_without_time: turn.has_bug(310),
        };
        match recover(&bytes, self.owner(turn), knobs) {
            Recovery::Unusable(reason) => self.halt(turn, format!("{path}: {reason}")),
            Recovery::Journal(recovered) => self.adopt(turn, *recovered),
        }
    }

    /// Fold the journal's frames into partitions and ledger.
    fn adopt(&mut self, turn: &mut Turn, recovered: Recovered) {
        if recovered.unsynced_acks {
            turn.out.notes.push(Note::LossyRestart);
        }
        if recovered.torn > 0 {
            turn.out.notes.push(Note::TornTail {
                blocks: recovered.torn,
            });
        }
        self.journal = Journal::new(self.journal.path.clone(), recovered.ring);
        self.journal.ring.incarnation = self.draws.number();
        let mut ledger = Vec::new();
        for (seq, frame) in recovered.frames {
            if matches!(frame, Frame::Ledger { .. } | Frame::LedgerSnapshot { .. }) {
                self.note_ledger_frame(&frame, seq);
                ledger.push((seq, frame));
            } else if let Err(reason) = self.replay(turn, seq, frame) {
                let reason = format!("{}: block {seq}: {reason}", self.journal.path);
                return self.halt(turn, reason);
            }
        }
        let orphan = self.replicas.logs().find(|log| log.lacks_manifest());
        if let Some(orphan) = orphan {
            let reason = format!(
                "{}: {:?}: no manifest covers what comes before its records",
                self.journal.path,
                orphan.id()
            );
            return self.halt(turn, reason);
        }
        let fault = |log: &Log| Some((log.id(), log.fault()?));
        let fault = self.replicas.logs().find_map(fault);
        if let Some((id, fault)) = fault {
            let reason = format!("{}: {id:?}: {fault}", self.journal.path);
            return self.halt(turn, reason);
        }
        self.released.push_back(Released::Recovered {
            ledger,
            stale_headers: recovered.stale_headers,
        });
    }

    fn note_ledger_frame(&mut self, frame: &Frame, seq: u64) {
        if let Some(ledger) = &mut self.ledger {
            ledger.oldest_seq = match frame {
                Frame::LedgerSnapshot { .. } => seq,
                _ => ledger.oldest_seq.min(seq),
            };
        }
    }

    /// What was read back is good: go on with the journal.
    pub fn open_recovered(&mut self, turn: &mut Turn, stale_headers: Vec<u64>) {
        let fresh = self.journal.ring.live.is_empty();
        self.stage = Stage::Opening { fresh };
        self.write_headers(turn, stale_headers, self.journal.ring.capacity);
    }

    /// What was read back cannot be used: this block, if it is one's fault.
    pub fn refuse_recovered(&mut self, turn: &mut Turn, seq: Option<u64>, reason: String) {
        let path = &self.journal.path;
        let reason = match seq {
            Some(seq) => format!("{path}: block {seq}: {reason}"),
            None => format!("{path}: {reason}"),
        };
        self.halt(turn, reason);
    }

    fn replay(&mut self, turn: &mut Turn, seq: u64, frame: Frame) -> Result<(), String> {
        let cluster = turn.config.cluster_id;
        match frame {
            Frame::Create {
                partition,
                seen,
                dir,
            } => {
                let log = Log::empty(partition, cluster, dir);
                self.replicas
                    .insert(partition, Replica::new(log.created(seq, seen)));
            }
            Frame::Batch {
                partition,
                seal,
                batch,
            } => {
                let log = self.log_at(turn, partition);
                log.replay_batch(seq, (&batch, seal), turn.now.wall_ms, &turn.config.knobs)?;
            }
            Frame::LogStart { partition, offset } => {
                if let Some(log) = self.replicas.log_mut(&partition) {
                    log.start_at(offset);
                    self.owed.insert(partition);
                }
            }
            Frame::Manifest { partition, body } => {
                let log = self.log_at(turn, partition);
                log.replay_manifest(seq, body, &turn.config.knobs)
                    .ok_or("a manifest is bad")?;
            }
            Frame::Carried { partition, base } => {
                self.log_at(turn, partition).skip_to(base);
            }
            Frame::Drop { partition, dir } => {
                self.replicas.remove(&partition);
                self.owed.remove(&partition);
                if !turn.has_bug(240) {
                    self.journal.dropping.replay(partition, dir, seq);
                }
            }
            // The ledger's.
            Frame::Ledger { .. } | Frame::LedgerSnapshot { .. } => {}
        }
        Ok(())
    }

    /// The log as read back so far: a manifest yet to come names its folder.
    fn log_at(&mut self, turn: &mut Turn, id: PartitionId) -> &mut Log {
        let cluster = turn.config.cluster_id;
        let new = || Replica::new(Log::empty(id, cluster, String::new()));
        self.replicas.get_or_insert(id, new).log_mut()
    }
}
