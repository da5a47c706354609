//! Compares the logs of tiered partitions with their archives.

use std::collections::BTreeSet;

use seedlog_core::batch::BatchHeader;
use seedlog_core::ids::PartitionId;
use seedlog_core::log::Log;
use seedlog_core::partition::Replica;
use seedlog_net::records;

use crate::cluster::check::audit::stored_bytes;
use crate::cluster::check::commits::Commits;
use crate::cluster::check::configs::{has_setting, setting};
use crate::cluster::history::{is_commit_marker, records_in};
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::{COPY_DISABLE, LOCAL_RETENTION_MS, UNCLEAN};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

/// A restarting follower gets at least this many remembered batches, even with the smallest journal.
const PRODUCER_BATCHES: usize = 64;

/// The base offset and the producer of each batch that a log remembers.
fn remembered(log: &Log) -> BTreeSet<(i64, i64)> {
    let producers = log.producers().remembered();
    producers
        .flat_map(|(id, _, batches)| batches.map(move |it| (it.2, id)))
        .collect()
}

/// Whether a later epoch or an abort has voided this batch. A replica that has restarted misses the markers in between,
/// and still remembers it.
fn is_voided(commits: &Commits, base: i64, producer: i64) -> bool {
    let mut later = commits.batches.range(base..).map(|(_, it)| it);
    let epoch = later.next().map_or(i16::MAX, |it| it.0.producer_epoch);
    let aborts = |header: &BatchHeader, bytes| {
        let is_commit = records_in(header, bytes).and_then(|it| is_commit_marker(header, &it));
        is_commit.is_ok_and(|it| !it)
    };
    later.any(|(it, bytes)| {
        it.producer_id == producer
            && (it.producer_epoch > epoch || (it.is_control() && aborts(it, bytes)))
    })
}

impl World {
    /// Takes a start of a replica's log. Returns the offsets that it newly drops, if the archive has them all.
    pub fn drops_archived(&mut self, id: PartitionId, start: i64) -> Option<std::ops::Range<i64>> {
        let archived = self
            .tiers
            .partitions
            .get_mut(&id)
            .filter(|it| start <= it.pointer.end)?;
        // A former leader may have deleted more than the pointer says, before tiering began.
        let judged = self.monitor.commits.get(&id).map_or(0, |it| it.start);
        let from = archived.local_start.max(archived.pointer.start).max(judged);
        archived.local_start = start.max(from);
        Some(from..start)
    }

    /// Checks that a shard drops only archived records of the topic for unclean elections, which the monitor does not follow.
    pub fn check_unclean_log_start(&mut self, place: ShardAddress) -> Verdict {
        let id = self.history.metadata.partition(UNCLEAN, 0);
        let replica = self.nodes[place.node].shards[place.shard]
            .replicas()
            .find(|it| it.log().id() == id);
        let (Some(start), Some(end)) = (replica.map(|it| it.log().start()), self.tiers.end(id))
        else {
            return Ok(());
        };
        let known = self.history.log(id);
        known.local_start = known.local_start.max(start);
        require!(
            start <= end || self.history.is_recovered,
            "tier-lost",
            "{id:?} starts at {start} on n{}, and its archive ends at {end}",
            place.node
        );
        Ok(())
    }

    /// Checks that the store wins: each new leader has the archive's batches, wherever its log overlaps the archive.
    pub fn leaders_agree_with_archives(&mut self) -> Verdict {
        for id in Vec::from_iter(self.tiers.partitions.keys().copied()) {
            let state = self
                .monitor
                .newest()
                .partition(id)
                .filter(|it| it.leader.0 >= 0);
            let Some((leader, epoch)) = state.map(|it| (it.leader, it.leader_epoch)) else {
                continue;
            };
            let archived = &self.tiers.partitions[&id];
            let is_due =
                |it: &&Replica| it.leader_epoch() == epoch && archived.compared_in != Some(epoch);
            let is_whole = self
                .damage
                .of_replica(leader.0 as usize, id)
                .next()
                .is_none();
            let Some(log) = self
                .replica(leader, id)
                .filter(is_due)
                .filter(|_| is_whole)
                .map(Replica::log)
            else {
                continue;
            };
            let inherited = self.tiers.adopted(id, archived.archive);
            let end = archived
                .pointer
                .end
                .max(inherited.map_or(0, |it| it.indexed_end));
            require!(
                log.end() >= end,
                "tier-differs",
                "{id:?}: {leader:?} leads with a log that ends at {}, and the archive ends at {end}",
                log.end()
            );
            let stored = stored_bytes(log, &self.nodes[leader.0 as usize].disk).concat();
            let from = log.start().max(archived.pointer.start);
            for (header, _) in records::batches(stored.into()).unwrap_or_default() {
                let base = header.base_offset;
                let is_same = archived.batches.get(&base).is_some_and(|it| it.0 == header);
                require!(
                    is_same
                        || !(from..archived.pointer.end).contains(&base)
                        || archived.keys.is_empty(),
                    "tier-differs",
                    "{id:?}: {leader:?} leads with another batch at offset {base} than the archive has"
                );
            }
            self.findings
                .count_if("unclean-leader-compared", self.monitor.lossy.contains(&id));
            self.tiers.partitions.entry(id).or_default().compared_in = Some(epoch);
        }
        Ok(())
    }

    /// Checks that a follower which has caught up knows the producers of the archive, as its leader does.
    pub fn followers_know_producers(&mut self) -> Verdict {
        let (mut judged, mut crowded) = (false, Vec::new());
        let is_judged =
            |id: &PartitionId| !self.options.clients_only && !self.monitor.lossy.contains(id);
        for (&id, archived) in self.tiers.partitions.iter().filter(|it| is_judged(it.0)) {
            let Some(state) = self.monitor.newest().partition(id) else {
                continue;
            };
            let replicas = || state.isr.iter().filter_map(|it| self.replica(*it, id));
            let Some(leader) = replicas().find(|it| it.leader_epoch() == state.leader_epoch) else {
                continue;
            };
            let from = archived.pointer.start.max(self.promises.expired_below(id));
            let owed = remembered(leader.log());
            let too_old = owed.iter().rev().nth(PRODUCER_BATCHES);
            crowded.extend(too_old.map(|it| (id, it.0 + 1)));
            // A former leader may have deleted more than the pointer says, before tiering began.
            let deleted = self.monitor.commits.get(&id).map_or(0, |it| it.start);
            let from = from.max(archived.producers_from).max(deleted);
            let is_level = |it: &&Replica| {
                (it.log().end(), it.high_watermark()) == (leader.log().end(), leader.log().end())
            };
            for log in replicas().filter(is_level).map(Replica::log) {
                let known = remembered(log);
                let newest = owed.iter().rev().take(PRODUCER_BATCHES);
                for (base, producer) in newest.filter(|it| (from..log.start()).contains(&it.0)) {
                    require!(
                        known.contains(&(*base, *producer))
                            || is_voided(&self.monitor.commits[&id], *base, *producer),
                        "producers",
                        "{id:?}: a follower does not know the batch of producer {producer} at offset {base}"
                    );
                    judged = true;
                }
            }
        }
        for (id, offset) in crowded {
            let archived = self.tiers.partitions.entry(id).or_default();
            archived.producers_from = offset.max(archived.producers_from);
        }
        self.findings.count_if("archived-producer-judged", judged);
        Ok(())
    }

    /// Checks, after the clients have stopped, that every record is uploaded and that disks meet their local retention.
    pub fn backlogs_are_drained(&self, awaited_ms: u64) -> Verdict {
        let image = self.monitor.newest();
        for (id, state) in self.monitor.partitions() {
            let Some((archive, topic)) =
                image.archives().of_topic(id.topic).zip(image.topic_of(id))
            else {
                continue;
            };
            let end = archive.pointer(id.index).map(|it| it.end);
            let is_short = self.plan.has_right_time()
                && setting(topic, LOCAL_RETENTION_MS).is_some_and(|it| it <= awaited_ms);
            for replica in state.replicas.iter().filter_map(|it| self.replica(*it, id)) {
                let log = replica.log();
                require!(
                    end == Some(log.end())
                        || (end.is_some() && has_setting(topic, COPY_DISABLE, "true")),
                    "tier-backlog",
                    "{id:?} ends at {}, and its archive at {end:?}",
                    log.end()
                );
                require!(
                    !is_short || log.start() == log.end(),
                    "retained-too-long",
                    "{id:?} still has the offsets {}..{} on a disk",
                    log.start(),
                    log.end()
                );
            }
        }
        Ok(())
    }
}
