//! Checks that each move of a log start has a cause, and that expired records and state are deleted.

use std::ops::Range;

use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::Topic;

use super::commits::{Commits, ReplicaOffsets};
use super::configs::{Limits, WEEK_MS, has_setting, setting};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{CLEANUP_POLICY, RETENTION_MS};
use crate::cluster::world::World;
use crate::kernel::clock::Clock;

impl World {
    pub fn note_skews(&mut self) {
        for node in &self.nodes {
            let skew_ms = node.clock.wall_ms(self.now_us) - Clock::default().wall_ms(self.now_us);
            self.skews.ahead_ms = self.skews.ahead_ms.max(skew_ms);
            self.skews.behind_ms = self.skews.behind_ms.max(-skew_ms);
        }
    }

    /// Judges the start of a replica's log. Clients see it, unless the archive has the records below.
    pub fn check_log_start(&mut self, node: usize, id: PartitionId) -> Verdict {
        let Some(ReplicaOffsets { start, .. }) = self.monitor.offsets_on(node, id) else {
            return Ok(());
        };
        let Some(dropped) = self.drops_archived(id, start) else {
            return self.check_visible_start(id, start, Some(node));
        };
        if !dropped.is_empty() {
            self.note_skews();
            let skew_ms = (self.skews.ahead_ms + self.skews.behind_ms) as u64;
            let limits = self.monitor.lowest_local_retention.get(&id.topic).copied();
            let is_due =
                self.may_be_deleted(Some(node), id, dropped, limits.unwrap_or_default(), skew_ms)?;
            require!(
                is_due,
                "retained-too-short",
                "{id:?} keeps only the offsets from {start} on n{node}, and local retention does not allow that"
            );
            self.findings.count("retained-locally");
        }
        Ok(())
    }

    /// Allows the loss of an archive's records, which an operator has deleted with their topic or by a config.
    pub fn archive_deleted(&mut self, id: PartitionId, end: i64) {
        if let Some(commits) = self.monitor.commits.get_mut(&id) {
            commits.start = commits.start.max(end);
        }
        let known = self.history.log(id);
        known.requested_start = known.requested_start.max(end);
    }

    /// Judges a log start that clients may see, if there was no higher one. Without a node, it is that of the pointer.
    pub fn check_visible_start(
        &mut self,
        id: PartitionId,
        start: i64,
        node: Option<usize>,
    ) -> Verdict {
        let is_judged =
            self.monitor.topics.contains_key(&id.topic) && !self.monitor.lossy.contains(&id);
        let commits = self.monitor.commits.get_mut(&id);
        let Some(commits) = commits.filter(|it| is_judged && start > it.start) else {
            return Ok(());
        };
        let judged = std::mem::replace(&mut commits.start, start);
        let from = judged.max(self.requested_start(id));
        if start > from {
            self.note_skews();
            let skew_ms = (self.skews.ahead_ms + self.skews.behind_ms) as u64;
            let limits = Limits::of(&self.monitor.topics[&id.topic]);
            // A recovered world knows no time of an append, so a batch may be as old as the run.
            let unknown_ms = u64::from(self.history.is_recovered) * (self.now_us / 1_000 + skew_ms);
            let is_due = self.may_be_deleted(node, id, from..start, limits, unknown_ms)? || {
                let is_early = self.may_be_deleted(node, id, from..start, limits, skew_ms)?;
                self.findings.excuses(Excuse::ClockSkew, is_early)
            };
            require!(
                self.history
                    .contradicted
                    .unless(is_due, || Fact::record(id, start - 1)),
                "retained-too-short",
                "{id:?} starts at {start} {}, and neither a request nor retention allows that",
                node.map_or("in its pointer".into(), |it| format!("on n{it}"))
            );
            self.findings.count("retained");
        }
        let known = self.history.log(id);
        known.requested_start = known.requested_start.max(start);
        Ok(())
    }

    /// Whether retention allows this node to delete these offsets, by a clock that is so far ahead.
    fn may_be_deleted(
        &mut self,
        node: Option<usize>,
        id: PartitionId,
        Range {
            start: from,
            end: start,
        }: Range<i64>,
        limits: Limits,
        ahead_ms: u64,
    ) -> Result<bool, Violation> {
        let (commits, topic) = (&self.monitor.commits[&id], &self.monitor.topics[&id.topic]);
        // A broker counts whole milliseconds.
        let now_us = self.now_us + (ahead_ms + 1) * 1_000;
        let log = node.and_then(|it| self.nodes[it].logs().find(|it| it.id() == id));
        // A recovered world has not seen the batches that were in segments by then.
        let is_size_unknown =
            self.history.is_recovered && limits.bytes < u64::MAX && !commits.knows_all_from(start);
        let leaves_enough = is_size_unknown || commits.bytes_from(start, log) >= limits.bytes;
        let is_old =
            |offset, timestamp| age_ms(topic, commits, offset, timestamp, now_us) >= limits.ms;
        let have_expired = if topic.effective().compacts {
            // A record that compaction may remove does not prevent the deletion of its segment.
            let table = self.tables.entry(id).or_default();
            table.catch_up(commits)?;
            let mut records = table.records.range(from..start).map(|(_, it)| it);
            let fold = self.transactions.fold(id);
            records.all(|it| table.is_obsolete(it, fold) || is_old(it.offset, it.timestamp))
        } else {
            let mut batches = commits.overlapping(from..start).map(|(header, _)| header);
            batches.all(|it| it.is_control() || is_old(it.base_offset, it.max_timestamp))
        };
        Ok(!has_setting(topic, CLEANUP_POLICY, "compact") && (leaves_enough || have_expired))
    }

    /// Checks that each topic with a `retention.ms` of at most `awaited_ms` is empty, after the clients have stopped.
    pub fn old_records_are_deleted(&self, awaited_ms: u64) -> Verdict {
        let is_judged = self.plan.has_right_time() && self.plan.mixed_clients > 0;
        for (id, _) in self.monitor.partitions().filter(|_| is_judged) {
            let is_short = setting(&self.monitor.topics[&id.topic], RETENTION_MS)
                .is_some_and(|it| it <= awaited_ms);
            let Commits { start, end, .. } = self.monitor.commits[&id];
            require!(
                !is_short || start == end,
                "retained-too-long",
                "{id:?} still holds the offsets {start}..{end}"
            );
        }
        Ok(())
    }

    /// Records where each log's tail begins. A start resets the expiry of the producers whose batches it replays.
    pub fn note_journal_starts(&mut self) {
        for node in &mut self.nodes {
            let logs = node.logs().filter(|it| it.start() == 0);
            node.journal_starts = logs.map(|it| (it.id(), it.tail_start())).collect();
        }
    }

    /// Checks that producers have expired after a day, and group offsets and transactional ids after a week.
    pub fn old_state_has_expired(&self) -> Verdict {
        for node in &self.nodes {
            let lossy = &self.monitor.lossy;
            for log in node.logs().filter(|it| !lossy.contains(&it.id())) {
                let (Some(commits), Some(&dated_from)) = (
                    self.monitor.commits.get(&log.id()),
                    node.journal_starts.get(&log.id()),
                ) else {
                    continue;
                };
                for (producer, ..) in log.producers().remembered() {
                    let mut batches = commits.overlapping(dated_from..commits.end);
                    require!(
                        batches.any(|(header, _)| header.producer_id == producer),
                        "not-expired",
                        "{:?} on {:?} knows producer {producer} after days",
                        log.id(),
                        node.id
                    );
                }
            }
        }
        let ids = self.transactions.ledgers.ids();
        let known = self.groups.with_offsets().chain(ids).next();
        if let Some(name) = known.filter(|_| self.plan.expiry_days > 7) {
            let text = format!("its coordinator still knows {name} after a week");
            return Err(("not-expired", text));
        }
        Ok(())
    }
}

/// Returns the age of a batch. It is never older than its segment, which may predate it by `segment.ms`.
fn age_ms(topic: &Topic, commits: &Commits, offset: i64, timestamp: i64, now_us: u64) -> u64 {
    let age_ms = |offset| (now_us - commits.appended_us(offset)) / 1_000;
    let stored_ms = age_ms(offset);
    let segment_age_ms = age_ms(0).min(stored_ms + setting(topic, "segment.ms").unwrap_or(WEEK_MS));
    let claimed_ms = (Clock::default().wall_ms(now_us) - timestamp).max(0) as u64;
    claimed_ms.clamp(stored_ms, segment_age_ms)
}
