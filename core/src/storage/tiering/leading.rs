//! Applies a tiered topic's pointers to its replicas, and what their leaders have found in the store.

use std::collections::BTreeSet;

use super::{ArchiveRetention, TierUpdate};
use crate::ids::PartitionId;
use crate::image::tiering_config::TieringConfig;
use crate::image::{Image, Pointer};
use crate::log::{Ages, ColdRead};
use crate::partition::Replica;
use crate::storage::Storage;
use crate::time::Instant;
use crate::turn::Turn;

impl Storage {
    pub(crate) fn has_tier_news(&self) -> bool {
        !self.tiered.news.is_empty()
    }

    /// Takes the tiered partitions whose role, pointer or retention may have changed.
    pub(crate) fn take_tier_news(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.tiered.news)
    }

    /// Gives a hosted replica its topic's archive, or takes that away.
    pub(in crate::storage) fn apply_tiering(&mut self, image: &Image, id: PartitionId) {
        let archive = image.archives().of_topic(id.topic).zip(image.topic_of(id));
        if archive.is_none() && self.replica(id).and_then(Replica::tiering).is_none() {
            return;
        }
        let terms = archive.map(|(archive, topic)| {
            let config =
                TieringConfig::of(topic.configs(), image.cluster_configs(), topic.effective());
            (archive, config)
        });
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.set_tiering(terms);
        }
        self.tiered.news.insert(id);
    }

    /// Whether a replica that the metadata names as the leader may serve. The store wins: a log that ends below the
    /// pointer's end first restarts there.
    pub(in crate::storage) fn has_reached_archive_end(
        &mut self,
        image: &Image,
        id: PartitionId,
    ) -> bool {
        let Some((archive, log)) = image
            .archives()
            .of_topic(id.topic)
            .zip(self.replicas.log(&id))
        else {
            return !self.tiered.restarting.contains(&id);
        };
        if archive.awaits_adoption(id.index) {
            return false;
        }
        if archive
            .pointer(id.index)
            .is_some_and(|it| log.end() < it.end)
        {
            self.tiered.restarting.insert(id);
        }
        !self.tiered.restarting.contains(&id)
    }

    /// Restarts those logs. Each leads once that is durable, so that no follower copies the batch that bridges the gap.
    pub(in crate::storage) fn restart_leaders(&mut self, turn: &mut Turn) {
        for id in self.tiered.restarting.clone() {
            let leads = turn
                .image
                .partition(id)
                .is_some_and(|it| it.leader == turn.config.node);
            let end = turn
                .image
                .archives()
                .pointer(id)
                .filter(|_| leads)
                .map_or(0, |it| it.end);
            match self.replicas.log(&id) {
                // Without journal space, a later turn tries again.
                Some(log) if log.end() < end => {
                    _ = self
                        .may_restart(turn, id)
                        .then(|| self.restart_at(turn, id, end));
                }
                Some(log) if log.start() < log.pending_start() => {}
                _ => {
                    self.tiered.restarting.remove(&id);
                    self.apply_partition(turn, turn.image, id);
                }
            }
        }
    }

    /// See `Journal::pointer_space`.
    pub(crate) fn pointer_space(&self) -> Option<u64> {
        self.journal.pointer_space()
    }

    pub(crate) fn apply_tier_update(&mut self, now: Instant, id: PartitionId, update: TierUpdate) {
        self.tiered.news.insert(id);
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        match update {
            TierUpdate::Compared => replica.archive_compared(),
            TierUpdate::Start(start) => replica.want_archive_start(start),
            // If the page is damaged, the upload asks for it again, and so learns that.
            TierUpdate::IndexPage(ColdRead::Rows { page, wanted, .. }, bytes) => {
                _ = replica
                    .log_mut()
                    .cache_index_page(&page, wanted, &bytes, now);
            }
            TierUpdate::IndexPage(ColdRead::Data { .. }, _) => {}
            TierUpdate::Faulty(range) => replica.log_mut().suspect(range),
        }
    }

    /// The retention of a partition's archive; `None` unless this broker may decide on deletions now.
    pub(crate) fn archive_retention(
        &self,
        turn: &Turn,
        id: PartitionId,
        pointer: &Pointer,
    ) -> Option<ArchiveRetention> {
        let log = self
            .replica(id)
            .filter(|it| it.leader_epoch() >= 0 && turn.has_lease())?
            .log();
        let from = planted!(turn, ArchivedBytesCountTwice => log.start(), else pointer.end);
        Some(ArchiveRetention {
            limits: log.config().retention(),
            now_ms: self.clock.at(turn.now).earliest_ms(),
            bytes: pointer.bytes + log.bytes_from(from).at_least,
        })
    }

    /// The time from which `retention.ms` counts for an object that ends at this offset.
    pub(crate) fn aged_from_ms(
        &self,
        turn: &Turn,
        id: PartitionId,
        end: i64,
        max_timestamp: i64,
    ) -> i64 {
        let now_ms = self.clock.at(turn.now).latest_ms();
        let ages = Ages {
            now_ms,
            written: &self.journal.write_times(now_ms),
            trust: false,
        };
        let log = self.replicas.log(&id);
        log.and_then(|it| it.aged_from_ms(end - 1, max_timestamp, &ages))
            .unwrap_or(now_ms)
    }
}
