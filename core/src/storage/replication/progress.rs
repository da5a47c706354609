//! Exchanges state with the replication component: changed replicas and batch ages go out, and peers' progress comes
//! in. Also restarts a follower's log at its leader's log start.

use bytes::Bytes;

use crate::batch::{BatchSpec, build_batch, place, verify};
use crate::contract::peer::{AppendAge, Continuation};
use crate::error_code::ErrorCode;
use crate::format::frame::JournalRecord;
use crate::ids::{NodeId, PartitionId};
use crate::metadata::METADATA;
use crate::partition::{RESTART_BATCHES_MAX, Replica, Watermark};
use crate::storage::Storage;
use crate::storage::journal::Change;
use crate::turn::Turn;

/// The feature level from which leaders send the ages of batches.
const AGES_SINCE: i16 = 4;
/// Upper bounds of the size of a restart's three frames, and of the frame of an empty batch.
const RESTART_BYTES: usize = 512;
const EMPTY_FRAME_BYTES: usize = 128;

/// The most remembered batches that a restart takes.
fn producers_max(turn: &Turn) -> usize {
    (turn.config.journal_max_bytes as usize / 64 / EMPTY_FRAME_BYTES).min(RESTART_BATCHES_MAX)
}

/// What replication has learned about a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReplicaUpdate {
    /// See [`Storage::receive_watermark`].
    Watermark(NodeId, Watermark),
    /// The leader's log starts at this offset.
    LogStart(i64),
    /// This broker is, or is about to be, proposed for the ISR.
    Proposed(NodeId),
    /// All replicas have compacted up to this offset.
    CleanedByAll(i64),
}

impl Storage {
    /// Whether a log, a role or a high watermark has changed since [`Storage::take_changed`].
    pub fn has_changed(&self) -> bool {
        self.backlog.has_changed()
    }

    /// Takes the partitions that have changed.
    #[inline]
    pub fn take_changed(&mut self) -> Vec<PartitionId> {
        if !self.has_changed() {
            return Vec::new();
        }
        let replicas = &self.replicas;
        self.backlog.take_changed(|id| {
            let committing = replicas
                .get(&id)
                .filter(|it| it.leads_others() && !it.is_under_min_isr());
            committing.map(|it| it.committed().hidden_bytes())
        })
    }

    /// Applies what replication has learned.
    pub(crate) fn apply_update(&mut self, id: PartitionId, update: ReplicaUpdate) {
        match update {
            ReplicaUpdate::Watermark(from, watermark) => {
                self.receive_watermark(id, from, watermark)
            }
            ReplicaUpdate::LogStart(offset) => self.stage_log_start(id, offset, None),
            ReplicaUpdate::CleanedByAll(offset) => self
                .replicas
                .log_mut(&id)
                .into_iter()
                .for_each(|it| it.set_cleaned_by_all(Some(offset))),
            ReplicaUpdate::Proposed(node) => self.change_replica(id, |replica| {
                replica.count_in(node);
                false
            }),
        }
    }

    /// The ages of the batches in a leader's response.
    pub(crate) fn append_ages(&self, turn: &Turn, response: &Continuation) -> Vec<AppendAge> {
        let id = response.position.id;
        let base = response.batches.first().and_then(|it| it.first_chunk());
        let is_wanted = id != METADATA && turn.image.level() >= AGES_SINCE;
        let (Some(base), Some(log), true) = (base, self.replicas.log(&id), is_wanted) else {
            return Vec::new();
        };
        let clock = self.clock.at(turn.now);
        let written = self.journal.write_times(clock.latest_ms());
        let bytes = response.batches.iter().map(|it| it.len() as u64).sum();
        log.append_ages(
            i64::from_be_bytes(*base),
            bytes,
            clock.earliest_ms(),
            &written,
        )
    }

    /// Records that the leader appended this follower's newest batch `age_ms` ago.
    pub(in crate::storage) fn backdate(&mut self, turn: &Turn, id: PartitionId, age_ms: i64) {
        let at_ms = self.clock.at(turn.now).latest_ms().saturating_sub(age_ms);
        if let Some(log) = self.replicas.log_mut(&id) {
            log.backdate(at_ms);
        }
    }

    /// Empties a follower's log and restarts it at `offset`, which must be above its committed end.
    ///
    /// The uncommitted tail is truncated, a filler batch bridges the gap, and the log start moves past that batch. The
    /// three frames share one block, so recovery never finds a shortened log or a gap above the log start.
    ///
    /// # Errors
    /// KAFKA_STORAGE_ERROR while the journal has no space, NOT_LEADER_OR_FOLLOWER, or OFFSET_OUT_OF_RANGE.
    pub fn restart_at(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        self.restart_with_producers(turn, id, offset, &[])
    }

    /// Whether a log may lose its uncommitted tail to a restart. Those batches may have been written behind before a
    /// crash, and only the tail can prove such orphan files to be copies. If so, this starts the scan for them.
    pub(in crate::storage) fn may_restart(&mut self, turn: &mut Turn, id: PartitionId) -> bool {
        let log = self.replicas.log(&id);
        let Some(log) =
            log.filter(|it| it.committed_end() < it.end() && self.write_behind.must_scan_first(it))
        else {
            return true;
        };
        if log.is_idle() {
            self.scan_for_orphans(turn, id, false);
        }
        false
    }

    /// Gives a follower that restarts at this offset the producers whose last batches are only in the archive. It could
    /// otherwise store a retry twice, once it leads.
    pub(crate) fn producers_below(&self, turn: &Turn, id: PartitionId, offset: i64) -> Vec<Bytes> {
        let replica = self
            .replica(id)
            .filter(|it| it.tiering().is_some() && !planted!(turn, RestartLacksProducers));
        replica.map_or(Vec::new(), |it| {
            it.log().producers_below(offset, producers_max(turn))
        })
    }

    /// [`Storage::restart_at`] with the result of the leader's [`Storage::producers_below`], which shares the block.
    pub(in crate::storage) fn restart_with_producers(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        offset: i64,
        producers: &[Bytes],
    ) -> Result<(), ErrorCode> {
        let producers = &producers[producers.len().saturating_sub(producers_max(turn))..];
        let bytes = RESTART_BYTES + producers.len() * EMPTY_FRAME_BYTES;
        // Like any truncation this may use the reserve, because the truncated tail may be what fills the ring.
        let cuts = self
            .replicas
            .log(&id)
            .is_some_and(|it| it.committed_end() < it.end());
        if !(cuts || self.has_space_for(bytes, false)) || !self.journal.is_sure_to_write(bytes) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let replica = self.replicas.get_mut(&id).filter(|it| it.is_follower());
        let log = replica.ok_or(ErrorCode::NotLeaderOrFollower)?.log_mut();
        let kept = log.committed_end();
        let now_ms = turn.now.wall_ms;
        if !(kept + 1..crate::format::frame::OFFSET_MAX).contains(&offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let cut = log
            .truncate(kept, self.journal.open_seq(), now_ms)
            .or(Err(ErrorCode::OffsetOutOfRange))?;
        let mut frames = vec![log.frame(cut)];
        let filler = build_batch(BatchSpec::plain(now_ms), &[(Some(&[]), &[])]);
        let producers = producers
            .iter()
            .filter_map(|it| Some((verify(it).ok()?, it)));
        let producers = producers
            .filter(|(it, _)| it.next_offset() <= offset)
            .map(|(header, it)| (header.base_offset, it));
        let epoch = log.last_epoch().max(0);
        log.advance_committed(offset);
        for (base, batch) in producers.chain([(offset - 1, &filler)]) {
            if base >= log.end() {
                let (_, header, records) = place(batch, base, epoch, None);
                let appended =
                    log.append_replicated(log.end(), &[header, records].concat().into(), now_ms);
                frames.extend(appended.map_err(|it| it.code)?);
            }
        }
        log.start_staged(offset);
        frames.push(log.frame(JournalRecord::LogStart(offset)));
        let change = Change::Restarted(log.position());
        self.stage(id, frames, change);
        Ok(())
    }

    /// Resigns the leadership of every replicated partition, so that a stopping broker does not wait for followers. A
    /// sole voter commits its metadata without them.
    pub(in crate::storage) fn resign_shared(&mut self) {
        let is_sole_voter = |it: &Replica| it.log().id() == METADATA && it.counted().is_empty();
        let shared = self
            .replicas
            .values()
            .filter(|it| it.leads_others() && !is_sole_voter(it));
        for (id, epoch) in Vec::from_iter(shared.map(|it| (it.log().id(), it.leader_epoch()))) {
            self.resign(id, epoch);
        }
    }
}
