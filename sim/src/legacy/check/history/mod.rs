//! What clients did and saw, and the rules it must keep (Jepsen's Kafka checks and stricter ones).
//! Nothing here looks inside the broker.

mod audit;
mod epochs;
mod lookup;
mod lookups;
mod offsets;

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::batch::{ATTRIBUTE_LOG_APPEND_TIME, BatchHeader};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, NodeId, Uuid};

use self::lookup::Lookup;
use self::offsets::Offsets;
use super::answers::{Api, Why, is_allowed};
use super::shared::Shared;
use super::wall_clock::WallClock;
use crate::cluster::Records;
use crate::legacy::load::records::{ReadBefore, Seen};
use crate::legacy::plan::Kept;

pub use super::part::Part;

/// What is known of one partition.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    offsets: Offsets,
    offset_of: BTreeMap<u64, i64>,
    failed: BTreeSet<u64>,
    /// Highest offset acknowledged so far.
    pub max_acked: i64,
    /// Highest end offset any client was told.
    pub max_end: i64,
    /// Highest log start any client asked for.
    pub deleted_to: i64,
    /// Retention may move the log start.
    pub retention: bool,
    /// It does so by time alone, and no record younger than this may go.
    pub kept_ms: Option<Kept>,
    /// When each acknowledged record was first sent, and how long it is kept, ms, where `kept_ms` holds.
    sent_at: BTreeMap<i64, (i64, i64)>,
    /// Retention by size leaves so many bytes at least.
    pub kept_bytes: Option<u64>,
    /// Bytes of all batches that were ever sent, and of those acknowledged, by their first offset.
    pub sent_bytes: u64,
    pub(crate) sizes: BTreeMap<i64, u64>,
    /// Highest log start that was told, and when.
    pub started: (i64, u64),
    /// Highest offset that was called out of range for a log start nobody was told of yet, and when.
    claimed: (i64, u64),
    /// Lookups to be judged once a later log start is told.
    lookups: Vec<Lookup>,
    /// Leader epochs of batches that were read, by their first offset, and of records that were looked up.
    epochs: BTreeMap<i64, i32>,
    /// Producers may be forgotten as far as their batches stand below this offset: a day has passed since.
    pub producers_from: i64,
    /// The first values of batches of producers without an id, by connection and as they were sent.
    in_order: BTreeMap<ConnId, Vec<u64>>,
    /// What nobody waited for an answer to.
    pub unanswered: BTreeSet<u64>,
    /// What the last reader found.
    audited: Option<Records>,
}

impl Partition {
    /// Offsets from `start` on that were acknowledged or seen, and the value that stands there.
    pub fn owed_from(&self, start: i64) -> impl Iterator<Item = (i64, Option<u64>)> + '_ {
        let owed = self.offsets.from(start);
        let owed = owed.filter(|(_, known)| known.acked || known.seen);
        owed.map(|(offset, known)| (offset, known.value))
    }

    /// The epoch of the last batch before this offset, as far as it was told: -1 if it was not.
    pub fn epoch_before(&self, offset: i64) -> i32 {
        let before = self.epochs.range(..offset).next_back();
        before.map_or(-1, |(_, epoch)| *epoch)
    }

    /// What was written is still there: nothing was ever deleted.
    pub fn is_whole(&self) -> bool {
        !self.retention && self.deleted_to == 0
    }
}

/// The history of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Per partition.
    pub partitions: BTreeMap<Part, Partition>,
    /// What is known of groups.
    pub groups: super::groups::Groups,
    /// What is known of the compacted topic.
    pub keyed: super::keyed::Keyed,
    /// Rules broken: (rule, what happened).
    pub violations: Vec<(&'static str, String)>,
    /// Records acknowledged.
    pub acks: u64,
    /// Batches acknowledged.
    pub acked_batches: u64,
    /// Records read.
    pub reads: u64,
    /// Operations whose outcome the client knows.
    pub definite: u64,
    /// Operations whose outcome it never learned.
    pub unknown: u64,
    /// The time by the broker's wall clock without its jumps, ms.
    pub now_ms: i64,
    /// By how much that is ahead of clients' clocks, ms.
    pub skew_ms: i64,
    /// The broker's id.
    pub node: NodeId,
    /// When clients began this round of their work, microseconds.
    pub round_us: u64,
    /// The same in microseconds of simulated time.
    pub now_us: u64,
    /// The clock that the broker reads.
    pub clock: WallClock,
    /// The broker's life.
    pub life: u64,
    /// The id of each topic as first told.
    pub ids: BTreeMap<usize, Uuid>,
    /// The highest leader epoch told, and in which life of the broker.
    pub epoch: (i32, u64),
    producer_ids: BTreeSet<i64>,
    /// The topic that is removed while others write to it.
    pub shared: Shared,
    /// What happened, for the report.
    pub marks: BTreeMap<&'static str, u64>,
    /// Where each process's acknowledged batches stand, by the order they were sent in, and its last polled
    /// record.
    sent: BTreeMap<(u64, Part), BTreeMap<u64, i64>>,
    polled: BTreeMap<(u64, Part), i64>,
    /// Partitions whose files could not be written at some time.
    pub unwritable: BTreeSet<Part>,
    /// What clients and the oracle have read.
    pub read_before: ReadBefore,
}

impl History {
    /// These topics will be created, and their configs say what retention may remove.
    pub(crate) fn expect_topics(&mut self, topics: &[crate::legacy::plan::Topic]) {
        for (number, topic) in topics.iter().enumerate() {
            for index in 0..topic.partitions {
                let part = self.part((number, index as i32));
                part.retention = topic.has_retention();
                part.kept_ms = topic.kept_ms();
                let kept = topic.config("retention.bytes");
                part.kept_bytes = kept.and_then(|bytes| u64::try_from(bytes).ok());
            }
        }
    }

    /// Note a broken rule.
    pub fn violate(&mut self, rule: &'static str, what: String) {
        if self.violations.len() < 20 {
            self.violations.push((rule, what));
        }
    }

    /// A topic has so many partitions from now on.
    pub fn begins(&mut self, topic: usize, partitions: i32) {
        for index in 0..partitions {
            self.part((topic, index));
        }
    }

    /// A topic is gone, or may be: nobody is owed anything of it.
    pub fn forget(&mut self, topic: usize) {
        self.partitions.retain(|part, _| part.0 != topic);
        self.sent.retain(|(_, part), _| part.0 != topic);
        self.polled.retain(|(_, part), _| part.0 != topic);
        self.ids.remove(&topic);
    }

    /// Something worth counting happened.
    pub fn mark(&mut self, name: &'static str) {
        *self.marks.entry(name).or_default() += 1;
    }

    /// An answer is explained, or a failure.
    pub fn judge(&mut self, api: Api, code: ErrorCode, why: &[Why], text: impl Fn() -> String) {
        if !is_allowed(api, code, why) {
            let text = format!("{api:?} {}: {} though {why:?}", text(), code.name());
            self.violate("unexpected-answer", text);
        }
        if code == ErrorCode::RequestTimedOut && why.contains(&Why::Busy) {
            self.mark("room-for-others");
        }
        if code == ErrorCode::RequestTimedOut && why.contains(&Why::Slow) {
            self.mark("timed-out");
        }
    }

    /// An answer names the partitions that were asked for, in their order.
    pub fn fits(
        &mut self,
        asked: impl Iterator<Item = i32>,
        told: impl Iterator<Item = i32>,
    ) -> bool {
        let (asked, told): (Vec<i32>, Vec<i32>) = (asked.collect(), told.collect());
        if asked != told {
            let text = format!("partitions {asked:?} were asked for, {told:?} answered");
            self.violate("answer-shape", text);
        }
        asked == told
    }

    /// A topic has this id.
    pub fn has_id(&mut self, topic: usize, id: Uuid) {
        let known = *self.ids.entry(topic).or_insert(id);
        if known != id || id.is_zero() {
            self.violate("topic-id", format!("topic {topic}: {known:?}, then {id:?}"));
        }
    }

    /// A leader epoch was told by the broker's present life.
    pub fn has_epoch(&mut self, epoch: i32) {
        let (known, life) = self.epoch;
        if epoch < known || (life == self.life && epoch != known) {
            let text = format!(
                "epoch {epoch} after {known}, lives {life} and {}",
                self.life
            );
            self.violate("leader-epoch", text);
        }
        self.epoch = (epoch.max(known), self.life);
    }

    /// A producer id was given out.
    pub fn has_producer(&mut self, id: i64) {
        if id < 0 || !self.producer_ids.insert(id) {
            self.violate("producer-id", format!("{id} was given out twice"));
        }
    }

    /// The history of one partition.
    pub fn part(&mut self, part: Part) -> &mut Partition {
        self.partitions.entry(part).or_insert_with(|| Partition {
            max_acked: -1,
            ..Partition::default()
        })
    }

    fn stands(&mut self, part: Part, offset: i64, value: u64) {
        let partition = self.part(part);
        let before = partition.offsets.of(offset).value.replace(value);
        if before == Some(value) {
            // Known, and judged, since then.
            return;
        }
        let other = partition.offset_of.insert(value, offset);
        let failed = partition.failed.contains(&value);
        if let Some(before) = before {
            self.violate(
                "inconsistent-offsets",
                format!("{part:?}@{offset}: {before} and {value}"),
            );
        }
        if let Some(other) = other.filter(|other| *other != offset) {
            self.violate(
                "duplicate",
                format!("{part:?}: {value} at {other} and {offset}"),
            );
        }
        if failed {
            self.violate(
                "H6",
                format!("{part:?}@{offset}: {value} was refused, yet it is there"),
            );
        }
    }

    /// A produce of these values was acknowledged at `base`; when it was first sent, offsets up to
    /// `acked_before` had been acknowledged.
    pub fn acked(&mut self, part: Part, base: i64, values: &[u64], acked_before: i64) {
        if base <= acked_before {
            let text = format!(
                "{part:?}: {values:?} at {base}, sent after {acked_before} was acknowledged"
            );
            self.violate("H1", text);
        }
        self.acked_batches += 1;
        for (offset, value) in (base..).zip(values) {
            self.stands(part, offset, *value);
            let partition = self.part(part);
            partition.offsets.of(offset).acked = true;
            partition.max_acked = partition.max_acked.max(offset);
            self.acks += 1;
        }
    }

    /// A process's batches stand in the order in which it sent them first. They need not be acknowledged in
    /// it: one that was taken, and whose answer was lost, may be refused for the time it takes when it is
    /// sent again, and later ones with it be told where they are.
    pub fn sent(&mut self, process: u64, part: Part, order: u64, base: i64) {
        let sent = self.sent.entry((process, part)).or_default();
        let before = sent.range(..order).next_back();
        let after = sent.range(order + 1..).next();
        let early = before.filter(|(_, other)| **other >= base);
        let late = after.filter(|(_, other)| **other <= base);
        if let Some((other, at)) = early.or(late) {
            let text = format!(
                "{part:?}: process {process}, batch {order} at {base}, batch {other} at {at}"
            );
            self.violate("nonmonotonic-send", text);
            return;
        }
        sent.insert(order, base);
    }

    /// A process polled these records; `sought` if it had set its position.
    pub fn polled(&mut self, process: u64, part: Part, sought: bool, records: &[(i64, u64)]) {
        let (Some((first, _)), Some((last, _))) = (records.first(), records.last()) else {
            return;
        };
        let before = self.polled.insert((process, part), *last);
        match before.filter(|_| !sought) {
            Some(before) if *first <= before => {
                let text = format!("{part:?}: process {process} at {first} after {before}");
                self.violate("nonmonotonic-poll", text);
            }
            Some(before) if *first > before + 1 => {
                let text = format!("{part:?}: process {process} at {first} after {before}");
                self.violate("poll-skip", text);
            }
            _ => {}
        }
    }

    /// A produce was refused for the disk's sake: those to other partitions go on where one's files cannot be
    /// written.
    pub fn refused_by_disk(&mut self, part: Part, message: Option<&str>) {
        let own = message.is_some_and(|text| text.contains("files cannot be written"));
        if own && !self.unwritable.contains(&part) {
            let text = format!("{part:?}: {message:?}, and nothing of it failed");
            self.violate("other-folder", text);
        }
    }

    /// A produce was refused: none of these values may ever be seen.
    pub fn failed(&mut self, part: Part, values: &[u64]) {
        for value in values {
            let partition = self.part(part);
            partition.failed.insert(*value);
            if let Some(offset) = partition.offset_of.get(value).copied() {
                self.violate(
                    "H6",
                    format!("{part:?}@{offset}: {value} was refused after it was seen"),
                );
            }
        }
    }

    /// A consumer that asked for `from` was given these records.
    pub fn read(&mut self, part: Part, from: i64, records: &[Seen]) {
        let mut next = None;
        for Seen {
            offset,
            value,
            time,
        } in records
        {
            if next.is_none() && *offset > from {
                self.violate(
                    "poll-skip",
                    format!("{part:?}: asked for {from}, given {offset}"),
                );
            }
            if next.is_some_and(|next| next != *offset) {
                self.violate(
                    "H4",
                    format!("{part:?}: {offset} follows {next:?} in one answer"),
                );
            }
            next = Some(offset + 1);
            self.reads += 1;
            let known = self.part(part).offsets.of(*offset);
            let before = std::mem::replace(&mut known.seen, true);
            if before && (known.value, known.time) == (Some(*value), Some(*time)) {
                continue;
            }
            let known = *known.time.get_or_insert(*time);
            if known != *time {
                let text = format!("{part:?}@{offset}: is of {time}, was of {known}");
                self.violate("wrong-time", text);
            }
            self.stands(part, *offset, *value);
        }
    }

    /// Batches with these heads were read: leader epochs rise with the offsets, and who stamps a record
    /// is the topic's to say.
    pub fn heads(&mut self, part: Part, heads: &[BatchHeader], by_broker: bool) {
        for head in heads {
            let base = head.base_offset;
            self.of_epoch(part, base, head.leader_epoch);
            if (head.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0) != by_broker {
                let text = format!("{part:?}@{base}: attributes {}", head.attributes);
                self.violate("wrong-time", text);
            }
        }
    }

    /// A client was told this end offset; when it asked, `known` had been told already.
    pub fn end(&mut self, part: Part, end: i64, known: i64) {
        if end < known {
            self.violate("H5", format!("{part:?}: end {end} after {known}"));
        }
        let partition = self.part(part);
        partition.max_end = partition.max_end.max(end);
    }

    /// Records with these timestamps, first sent at `sent_ms`, were acknowledged at `base`.
    pub fn sent_at(&mut self, part: Part, base: i64, times: &[i64], sent_ms: i64) {
        let partition = self.part(part);
        if let Some(kept) = partition.kept_ms {
            let rows = (base..).zip(times).map(|(offset, time)| {
                let kept_ms = (kept.ms - (sent_ms - time).max(0)).max(kept.old_ms);
                (offset, (sent_ms, kept_ms))
            });
            partition.sent_at.extend(rows);
        }
    }

    /// The records of a produce acknowledged at `base` have these timestamps.
    pub fn dated(&mut self, part: Part, base: i64, times: &[i64]) {
        for (offset, time) in (base..).zip(times) {
            let known = self.part(part).offsets.of(offset);
            let known = *known.time.get_or_insert(*time);
            if known != *time {
                let text = format!("{part:?}@{offset}: told {time}, was of {known}");
                self.violate("wrong-time", text);
            }
        }
    }

    /// A client that asked at `asked_us` was told this log start: it never goes back, and what was before
    /// it was asked to be deleted, or retention may remove it: by time what is old, whatever its
    /// timestamps say (KIP-937), by size what leaves enough.
    pub fn start(&mut self, part: Part, start: i64, asked_us: u64) {
        let now_us = self.now_us;
        let partition = self.part(part);
        let (told, told_us) = partition.started;
        let (claimed, claimed_us) = partition.claimed;
        let back = start < told && asked_us > told_us;
        if back || (start < claimed && asked_us > claimed_us) {
            let text = format!("{part:?}: starts at {start}, after {told}, {claimed}");
            self.violate("H5", text);
        }
        if start > told {
            self.part(part).started = (start, now_us);
        }
        self.may_start(part, start);
        let lookups = std::mem::take(&mut self.part(part).lookups);
        let before = |lookup: &Lookup| lookup.told_us <= asked_us;
        let (judged, kept) = lookups.into_iter().partition(before);
        self.part(part).lookups = kept;
        let judged: Vec<Lookup> = judged;
        for lookup in judged {
            self.judge_lookup(part, lookup);
        }
    }

    /// The log starts here now: what was before it may be gone.
    pub fn may_start(&mut self, part: Part, start: i64) {
        let (now_ms, misled_ms) = (self.now_ms, self.clock.misled_ms());
        let partition = self.part(part);
        let kept = partition.sent_at.split_off(&start);
        let gone = std::mem::replace(&mut partition.sent_at, kept);
        let deleted_to = partition.deleted_to;
        if start <= deleted_to {
            return;
        }
        if !partition.retention {
            let text = format!("{part:?}: starts at {start}, only {deleted_to} was asked for");
            return self.violate("lost-write", text);
        }
        let young = |(offset, (sent, kept_ms)): &(&i64, &(i64, i64))| {
            **offset >= deleted_to && now_ms - sent < *kept_ms && *sent > misled_ms
        };
        if let Some((offset, (sent, _))) = gone.iter().find(young) {
            let age = now_ms - sent;
            let text = format!("{part:?}@{offset}: was sent {age} ms ago, the start is {start}");
            return self.violate("retained-too-short", text);
        }
        let removed: u64 = partition.sizes.range(..start).map(|(_, size)| size).sum();
        let left = partition.sent_bytes.saturating_sub(removed);
        if partition.kept_bytes.is_some_and(|kept| left < kept) {
            let text = format!("{part:?}: starts at {start}, at most {left} bytes are left");
            self.violate("retained-too-short", text);
        }
    }

    /// A batch of so many bytes stands at `base`.
    pub fn sized(&mut self, part: Part, base: i64, bytes: u64) {
        self.part(part).sizes.insert(base, bytes);
    }

    /// OFFSET_OUT_OF_RANGE for an offset below the end: then the log starts behind it.
    pub fn out_of_range(&mut self, part: Part, offset: i64) {
        let now_us = self.now_us;
        let partition = self.part(part);
        if offset >= partition.claimed.0 {
            partition.claimed = (offset + 1, now_us);
        }
        self.may_start(part, offset + 1);
    }

    /// DeleteRecords up to `to`, or to the end with -1, was asked for when `known` was the end, and is
    /// done: this is the low watermark.
    pub fn trimmed(&mut self, part: Part, (to, known): (i64, i64), low: i64, asked_us: u64) {
        let asked = if to == -1 { known } else { to };
        if low < asked {
            let text = format!("{part:?}: {asked} was asked for, {low} is told");
            self.violate("low-watermark", text);
        }
        self.start(part, low, asked_us);
    }
}

#[cfg(test)]
mod tests;
