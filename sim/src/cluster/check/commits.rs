//! One partition as observed on all its replicas: the committed batches, each epoch's leader, and each replica's state.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, header_alone};
use seedlog_core::log::Log;
use seedlog_core::metadata::{Image, decode_records};
use seedlog_core::partition::Replica;
use seedlog_net::records;

use super::versions::Versions;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;

/// The role and the offsets of a replica, which the monitor reads after each turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaOffsets {
    pub life: u64,
    /// The leader epoch, if the replica leads.
    pub leads: Option<i32>,
    pub follows: bool,
    /// The start of the log on this disk: the one that is staged, and the one that is synced.
    pub start: i64,
    pub durable_start: i64,
    /// The start that clients see, if an archive decides on it.
    pub archive_start: Option<i64>,
    pub watermark: i64,
    pub stable: i64,
    pub durable: i64,
    pub end: i64,
    pub last_epoch: Option<(i32, i64)>,
}

impl ReplicaOffsets {
    pub fn of(replica: &Replica, life: u64) -> ReplicaOffsets {
        let log = replica.log();
        ReplicaOffsets {
            life,
            leads: Some(replica.leader_epoch()).filter(|it| *it >= 0),
            follows: replica.is_follower(),
            start: log.pending_start().max(log.start()),
            durable_start: log.start(),
            archive_start: replica.has_pointer().then(|| replica.start()),
            watermark: replica.high_watermark(),
            stable: replica.last_stable_offset(),
            durable: log.durable_end(),
            end: log.end(),
            last_epoch: log.epochs().last().copied(),
        }
    }

    /// The lowest start that clients may see. They may read nothing below it.
    pub fn lowest_start(&self) -> i64 {
        self.archive_start.unwrap_or(self.durable_start)
    }

    /// The highest start that clients may see. They can read everything from here on.
    pub fn highest_start(&self) -> i64 {
        self.archive_start.unwrap_or(self.start)
    }
}

impl std::fmt::Display for ReplicaOffsets {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let epoch = self.last_epoch.map_or(-1, |(epoch, _)| epoch);
        let ReplicaOffsets { end, durable, .. } = self;
        write!(
            out,
            "its log ends at {end} in epoch {epoch}, and is synced up to {durable}"
        )
    }
}

/// The last observed state of a replica. Its synced records stay durable while its broker is down.
#[derive(Clone, Debug, Default)]
pub struct LastSeen {
    pub offsets: ReplicaOffsets,
    pub epochs: Vec<(i32, i64)>,
}

impl LastSeen {
    pub fn epoch_before(&self, end: i64) -> Option<i32> {
        self.epochs.iter().rfind(|it| it.1 < end).map(|it| it.0)
    }
}

/// The monitor's knowledge of one partition.
#[derive(Clone, Debug, Default)]
pub struct Commits {
    /// The highest high watermark that any replica has had.
    pub end: i64,
    /// The leader epoch of the last batch below `end`.
    pub last_epoch: Option<i32>,
    /// The highest log start that a DeleteRecords has acknowledged while there was no ELR.
    pub deleted_to: i64,
    /// Every leader from this epoch on must hold all batches below `end`.
    binds_from: i32,
    /// The committed batches by base offset, as they were before any compaction.
    pub batches: BTreeMap<i64, (BatchHeader, Bytes)>,
    /// The uncommitted batches that any replica has had, by base offset and epoch. The tail is not enough: a batch that
    /// is written through may leave it in the turn that commits the batch, and after a start it has only the header.
    uncommitted: BTreeMap<(i64, i32), (BatchHeader, Bytes)>,
    /// The node and the incarnation of each epoch's leader.
    pub leaders: BTreeMap<i32, (usize, u64)>,
    /// The time of the last election.
    pub elected_us: u64,
    pub held: BTreeMap<usize, LastSeen>,
    /// The offsets of each node's current replica over time. `ends` has the values of `end` over time.
    pub offsets: BTreeMap<usize, Versions<u64, ReplicaOffsets>>,
    pub ends: Versions<u64, i64>,
    /// The time at which a replica first reached each log end offset.
    appended: Versions<i64, u64>,
    /// The highest log start that has been judged. It is the one that clients see, so a disk may have a higher one.
    pub start: i64,
    /// The last states of wiped or removed replicas. A leader may still count the progress that they have reported.
    pub wiped: Vec<(usize, LastSeen)>,
}

impl Commits {
    pub fn note_offsets(&mut self, node: usize, offsets: ReplicaOffsets, now_us: u64) {
        self.offsets.entry(node).or_default().push(now_us, offsets);
        if self.appended.since(offsets.end).is_empty() {
            self.appended.push(offsets.end, now_us);
        }
    }

    /// Records that this node's replica was wiped or removed.
    pub fn forget(&mut self, node: usize) {
        self.wiped.extend(self.held.remove_entry(&node));
        self.offsets.remove(&node);
    }

    /// Returns the earliest time at which the record at this offset can have been appended.
    pub fn appended_us(&self, offset: i64) -> u64 {
        let later = self.appended.since(offset + 1);
        later.first().map_or(0, |(_, at_us)| *at_us)
    }

    /// Returns the committed end offset just before `at_us`.
    pub fn end_before(&self, at_us: u64) -> i64 {
        self.ends.before(at_us).copied().unwrap_or(0)
    }

    /// Returns the committed batches that hold any of these offsets.
    pub fn overlapping(
        &self,
        offsets: Range<i64>,
    ) -> impl DoubleEndedIterator<Item = &(BatchHeader, Bytes)> {
        let around = self
            .batches
            .range(..=offsets.start)
            .next_back()
            .filter(|(_, (header, _))| header.next_offset() > offsets.start);
        let first = around.map_or(offsets.start, |(base, _)| *base);
        let end = if offsets.is_empty() {
            first
        } else {
            offsets.end
        };
        self.batches.range(first..end).map(|(_, batch)| batch)
    }

    /// Whether the known batches leave no gap from this offset on.
    pub fn knows_all_from(&self, offset: i64) -> bool {
        let mut headers = self.overlapping(offset..self.end).map(|it| &it.0);
        let reached = headers.try_fold(offset, |at, it| {
            (it.base_offset <= at).then(|| it.next_offset())
        });
        reached >= Some(self.end)
    }

    /// Returns an upper bound on the bytes that this log holds from this offset on. As in Kafka, `retention.bytes`
    /// counts uncommitted batches too, even those of a deposed leader in whose place others are committed.
    pub fn bytes_from(&self, offset: i64, log: Option<&Log>) -> u64 {
        let open = self.uncommitted.range((self.end, i32::MIN)..);
        let tail = log.into_iter().flat_map(|it| it.tail().iter());
        let own = tail.filter_map(|it| header_alone(&it.pieces[0]).ok());
        let diverged = own.filter(|own| {
            let committed = self.batches.get(&own.base_offset);
            (offset..self.end).contains(&own.base_offset)
                && committed.is_none_or(|it| it.0.leader_epoch != own.leader_epoch)
        });
        self.overlapping(offset..self.end)
            .chain(open.map(|(_, batch)| batch))
            .map(|(header, _)| *header)
            .chain(diverged)
            .map(|it| it.size as u64)
            .sum()
    }

    /// Replays the metadata log from `old` to `new`, and judges the images around each batch. Returns the last image.
    pub fn judge_each_decision(
        &self,
        old: &Image,
        new: &Image,
        judge: impl Fn(&Image, &Image) -> Verdict,
    ) -> Result<Image, Violation> {
        let mut image = old.clone();
        for (_, (header, body)) in self.batches.range(old.offset()..new.offset()) {
            let values = records::read(header, body.clone()).unwrap_or_default();
            let decided = values
                .into_iter()
                .filter_map(|it| decode_records(it.value?));
            let before = image.clone();
            image.apply(&Vec::from_iter(decided.flatten()), header.next_offset());
            judge(&before, &image)?;
        }
        Ok(image)
    }

    /// Records an election, and checks that no other node or incarnation has led in this epoch.
    pub fn elect(&mut self, epoch: i32, leader: (usize, u64)) -> Verdict {
        let first = *self.leaders.entry(epoch).or_insert(leader);
        require!(
            first == leader,
            "two-leaders",
            "a process of n{} and another of n{} lead in epoch {epoch}",
            first.0,
            leader.0
        );
        Ok(())
    }

    /// Records the batches that this replica has committed from `from` on, and checks that other replicas had the same.
    pub fn compare(&mut self, replica: &Replica, from: i64, compacts: bool) -> Verdict {
        let log = replica.log();
        let last = log.epochs().last();
        require!(
            last.is_none_or(|it| it.1 < log.end().max(log.start() + 1)),
            "empty-epoch",
            "epoch {} starts beyond the log end {}",
            last.map(|it| it.0).words(),
            log.end()
        );
        self.note_uncommitted(log)?;
        let listed_to = log.tail_start().min(replica.high_watermark());
        for (&(base, epoch), batch) in self.uncommitted.range(..(listed_to, i32::MIN)) {
            let own = log.epochs().iter().rfind(|it| it.1 <= base);
            if base >= log.start() && own.is_some_and(|it| it.0 == epoch) {
                self.batches.insert(base, batch.clone());
            }
        }
        // The log start may pass a batch in the very turn that commits it.
        let tail = log.tail();
        let from = from.min(self.end);
        let fresh = tail.range(tail.partition_point(|it| it.row.next <= from)..);
        for batch in fresh.take_while(|it| it.row.next <= replica.high_watermark()) {
            let header = header_alone(&batch.pieces[0])
                .map_err(|_| ("diverged", "a batch has a malformed header".into()))?;
            if header.base_offset >= self.end {
                let seen = self
                    .uncommitted
                    .get(&(header.base_offset, header.leader_epoch));
                require!(
                    seen.is_some_and(|it| it.0 == header),
                    "diverged",
                    "it commits {}, and its leader has appended {}",
                    header.words(),
                    if seen.is_some() { "another" } else { "none" }
                );
                self.batches
                    .extend(seen.map(|it| (header.base_offset, it.clone())));
                continue;
            }
            let known = self.batches.get(&header.base_offset).map(|it| it.0);
            // The final audit compares the remains of a compacted batch record by record.
            let is_thinned = |it: BatchHeader| {
                // A batch that keeps all its records is still rewritten for the delete horizon of its tombstones. The
                // horizon replaces the base timestamp, which stays if a later pass clears the flag.
                let had_horizon = header.base_timestamp != it.base_timestamp
                    && header.max_timestamp == it.max_timestamp;
                // Compaction also clears the transactional flag of a committed batch.
                let is_plain_now = it.is_transactional() && !header.is_transactional();
                let is_smaller = header.record_count < it.record_count
                    || ((had_horizon || is_plain_now) && header.record_count == it.record_count);
                is_smaller && header.leader_epoch == it.leader_epoch
            };
            let is_compacted =
                compacts && (header.record_count == 0 || known.is_some_and(is_thinned));
            require!(
                known == Some(header) || is_compacted,
                "diverged",
                "it has {}, and committed is {}",
                header.words(),
                known.words()
            );
        }
        Ok(())
    }

    fn note_uncommitted(&mut self, log: &Log) -> Verdict {
        self.uncommitted = self.uncommitted.split_off(&(self.end, i32::MIN));
        let newest = log.tail().iter().rev();
        for batch in newest.take_while(|it| it.row.next > self.end && !log.is_cold(it)) {
            let header = header_alone(&batch.pieces[0])
                .map_err(|_| ("diverged", "a batch has a malformed header".into()))?;
            let key = (header.base_offset, header.leader_epoch);
            // The first observed copy is kept, so that no replica is compared with itself.
            let first = || (header, batch.pieces[1].clone());
            self.uncommitted.entry(key).or_insert_with(first);
        }
        Ok(())
    }

    /// Advances `end` to this node's high watermark. Checks that `copies` replicas in the bit mask `among` have synced
    /// all records below it. The current replicas of the nodes in the bit mask `unadmitted` do not count.
    pub fn advance(
        &mut self,
        node: usize,
        (copies, among): (usize, u8),
        unadmitted: u8,
    ) -> Verdict {
        let held = &self.held[&node];
        self.end = held.offsets.watermark;
        self.last_epoch = held.epoch_before(self.end);
        let newest = self.leaders.keys().next_back().copied();
        let epoch = held.offsets.leads.or(newest).unwrap_or(0);
        self.binds_from = self.binds_from.max(epoch);
        let found = (self.holders(unadmitted) & among).count_ones() as usize;
        require!(
            found >= copies,
            "too-few-copies",
            "offsets below {} are committed, and only {found} of the {copies} replicas that this takes have synced them",
            self.end
        );
        Ok(())
    }

    /// Returns the bit mask of the nodes that have synced all committed records, or had done so before a wipe.
    pub fn holders(&self, unadmitted: u8) -> u8 {
        let all = self
            .held
            .iter()
            .filter(|(node, _)| unadmitted & 1 << **node == 0)
            .chain(self.wiped.iter().map(|(node, held)| (node, held)));
        let holders = all.filter(|(_, held)| self.is_in(held, held.offsets.durable));
        holders.fold(0, |nodes, (node, _)| nodes | 1 << node)
    }

    /// Whether this replica holds all committed records below its offset `end`. Logs that agree on an offset's epoch
    /// agree up to that offset (Raft's log matching).
    fn is_in(&self, held: &LastSeen, end: i64) -> bool {
        let is_known = held.offsets.watermark >= self.end;
        // While a log restarts at its leader's log start, its disk has either the old batches or the new log start.
        let is_all_deleted = held.offsets.start >= self.end;
        is_all_deleted
            || (end >= self.end && (is_known || held.epoch_before(self.end) == self.last_epoch))
    }

    /// Checks that leaders hold all committed records, and that the `eligible` replicas have synced them.
    pub fn are_complete(&self, eligible: impl Iterator<Item = usize>) -> Verdict {
        let end = self.end;
        let epoch = self.last_epoch.unwrap_or(-1);
        let committed = || format!("the commit up to offset {end} of epoch {epoch}");
        let is_bound = |held: &LastSeen| held.offsets.leads >= Some(self.binds_from);
        for (node, held) in self.held.iter().filter(|(_, it)| is_bound(it)) {
            require!(
                self.is_in(held, held.offsets.end),
                "leader-lacks",
                "n{node} leads without all of {}: {}",
                committed(),
                held.offsets
            );
        }
        for node in eligible.filter(|_| self.end > 0) {
            let held = self.held.get(&node);
            let has_all = held.is_some_and(|it| self.is_in(it, it.offsets.durable));
            require!(
                has_all,
                "isr-lacks",
                "n{node} may be elected without all of {}: {}",
                committed(),
                held.map_or("it has no replica".into(), |it| it.offsets.to_string())
            );
            let start = held.map_or(0, |it| it.offsets.durable_start);
            require!(
                start >= self.deleted_to,
                "undeleted",
                "n{node} may be elected with the synced log start {start}, and {} was acknowledged",
                self.deleted_to
            );
        }
        Ok(())
    }
}
