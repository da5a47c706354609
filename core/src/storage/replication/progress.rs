//! What replication needs of storage beside `changes.rs`: which logs have changed, a bound on what waits for other
//! brokers, and a follower's way to a log that starts beyond its own end.

use crate::batch::{build_batch, place, BatchSpec};
use crate::contract::peer::{AppendAge, Continuation};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionId};
use crate::log::format::frame::JournalRecord;
use crate::metadata::METADATA;
use crate::partition::Watermark;
use crate::storage::journal::Change;
use crate::storage::Storage;
use crate::turn::Turn;

/// The feature level from which leaders tell the ages of batches.
const AGES_SINCE: i16 = 4;

/// What replication has learned about a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReplicaUpdate {
    /// See [`Storage::receive_watermark`].
    Heard(NodeId, Watermark),
    /// Its leader's log starts there.
    LogStart(i64),
    /// This one is proposed for its ISR, or is about to be.
    Proposed(NodeId),
    /// All replicas have compacted up to there.
    CleanedByAll(i64),
}

impl Storage {
    /// A log, a role or a high watermark has changed since [`Storage::take_changed`].
    pub fn has_changed(&self) -> bool {
        self.unreplicated.has_changed()
    }

    /// The partitions of which one has, in a cluster.
    pub fn take_changed(&mut self) -> Vec<PartitionId> {
        let replicas = &self.replicas;
        self.unreplicated.take_changed(|id| {
            let committing = replicas
                .get(&id)
                .filter(|it| it.leader_epoch() >= 0 && !it.is_under_min_isr());
            committing.map_or(0, |it| it.committed().hidden_bytes())
        })
    }

    /// Act on it.
    pub(crate) fn apply_update(&mut self, id: PartitionId, learned: ReplicaUpdate) {
        match learned {
            ReplicaUpdate::Heard(from, told) => self.receive_watermark(id, from, told),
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

    /// The ages of the batches that a leader sends in this answer.
    pub(crate) fn append_ages(&self, turn: &Turn, answer: &Continuation) -> Vec<AppendAge> {
        let id = answer.position.id;
        let base = answer.batches.first().and_then(|it| it.first_chunk());
        let is_wanted = id != METADATA && turn.image.level() >= AGES_SINCE;
        let (Some(base), Some(log), true) = (base, self.replicas.log(&id), is_wanted) else {
            return Vec::new();
        };
        let (clock, ring) = (self.clock.at(turn.now), self.journal.ring());
        let written = |seq| ring.written_ms(seq).unwrap_or(clock.latest_ms());
        let bytes = answer.batches.iter().map(|it| it.len() as u64).sum();
        log.append_ages(
            i64::from_be_bytes(*base),
            bytes,
            clock.earliest_ms(),
            &written,
        )
    }

    /// The leader appended the batch that this follower has just taken so long ago.
    pub(in crate::storage) fn backdate(&mut self, turn: &Turn, id: PartitionId, age_ms: i64) {
        let at_ms = self.clock.at(turn.now).latest_ms().saturating_sub(age_ms);
        if let Some(log) = self.replicas.log_mut(&id) {
            log.backdate(at_ms);
        }
    }

    /// A follower's log is to start, and end, at an offset above all that it has committed.
    ///
    /// What is not committed is cut off, a batch that nobody will read leads over the gap, and the log start passes it.
    /// The three frames are in one block: a start never finds the log shorter, nor the gap above its start.
    ///
    /// # Errors
    /// KAFKA_STORAGE_ERROR while the journal has no room; another if this is no follower, or no such offset.
    pub fn restart_at(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        /// More than the frames have.
        const BYTES: usize = 512;
        // As any truncation it may take of the reserve: what it cuts off may be what fills the ring.
        let cuts = self
            .replicas
            .log(&id)
            .is_some_and(|it| it.committed_end() < it.end());
        if !(cuts || self.has_space_for(BYTES, false)) || !self.journal.is_sure_to_write(BYTES) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let replica = self.replicas.get_mut(&id).filter(|it| it.is_follower());
        let log = replica.ok_or(ErrorCode::NotLeaderOrFollower)?.log_mut();
        let (kept, now_ms) = (log.committed_end(), turn.now.wall_ms);
        if !(kept + 1..crate::log::format::frame::OFFSET_MAX).contains(&offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let cut = log
            .truncate(kept, self.journal.open_seq(), now_ms)
            .or(Err(ErrorCode::OffsetOutOfRange))?;
        let mut frames = vec![log.frame(cut)];
        let batch = build_batch(BatchSpec::plain(now_ms), &[(Some(&[]), &[])]);
        let (_, head, records) = place(&batch, offset - 1, log.last_epoch().max(0), None);
        log.advance_committed(offset);
        frames.extend(
            log.append_replicated(kept, &[head, records].concat().into(), now_ms)
                .map_err(|it| it.code)?,
        );
        log.start_staged(offset);
        frames.push(log.frame(JournalRecord::LogStart(offset)));
        let change = Change::Restarted(log.position());
        self.stage(id, frames, change);
        Ok(())
    }

    /// A broker that stops gives up what it leads with others: nothing here is to wait for them.
    pub(in crate::storage) fn resign_shared(&mut self) {
        let shared = self.replicas.values().filter(|it| it.leads_others());
        for (id, epoch) in Vec::from_iter(shared.map(|it| (it.log().id(), it.leader_epoch()))) {
            self.resign(id, epoch);
        }
    }
}
