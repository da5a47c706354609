//! The black box: the checkers that see only the clients' requests and responses.

pub mod drills;
pub mod groups;
mod http;
pub mod metadata;
pub mod mirrors;
pub mod ndjson;
pub mod outcomes;
mod phase;
pub mod proxy;
pub mod queues;
pub mod tenancy;

pub mod transactions;

pub use phase::Phase;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::api::AbortedTransaction;
use seedlog_core::batch::{BatchHeader, HEAD_LEN, verify};
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::work::plain;
use seedlog_net::records::{self, Record};

use super::Records;
use super::history::drills::Drills;
use super::history::groups::Group;
use super::history::metadata::Metadata;
use super::history::outcomes::{Outcomes, Written};
use super::history::proxy::Proxy;
use super::history::queues::Queues;
use super::history::tenancy::Tenancy;
use super::report::facts::{Contradicted, Fact};
use super::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;

/// The two values of `key` for which [`History::record`] uses the key of an abort marker and of a commit marker.
pub const MARKER_KEYS: [u8; 2] = [254, 255];

const SOUND_LOAD_US: u64 = 2_000_000;

/// A claim that a response makes about the brokers' state. Only the white box can check it at once.
#[derive(Clone, Debug)]
pub enum Promise {
    /// The partition is committed up to this offset.
    Committed(PartitionId, i64),
    /// This batch was committed below the offset `below`, so a replica may have deleted it.
    Deleted {
        id: PartitionId,
        producer: i64,
        sequence: i32,
        below: i64,
    },
    /// Every replica that may lead the partition starts at this offset or later.
    Trimmed(PartitionId, i64),
    /// Every transaction below this offset is decided.
    Stable(PartitionId, i64),
    /// These aborted transactions, and no others that begin at `log_start` or later, overlap these offsets.
    Aborted {
        id: PartitionId,
        log_start: i64,
        offsets: Range<i64>,
        listed: Vec<AbortedTransaction>,
    },
    /// No further batch of this producer id is committed with an epoch below this one.
    Fenced(i64, i16),
    Topic(TopicChange),
    /// The partition is moving to these replicas, or with `None` is not moving.
    Reassigned(PartitionId, Option<Vec<NodeId>>),
    /// The node is a voter, or with `false` is not.
    Voter(NodeId, bool),
    /// The cluster has this feature level.
    Level(i16),
}

/// A step of the admin client. Each topic creation and each config change has a unique number, its tag.
#[derive(Clone, Copy, Debug)]
pub enum TopicChange {
    Sent(u64),
    Refused(u64),
    Created(Uuid, u64),
    Altered(&'static str, u64),
    Grown(&'static str, u32),
    Deleting(Uuid),
    Deleted(Uuid),
}

/// A record that was sent. Its value begins with its number, which is its index in `History::sent`.
#[derive(Clone, Debug, Default)]
struct Sent {
    id: PartitionId,
    record: Record,
    /// The end offset of the records that were acknowledged or read before this record was first sent.
    not_before: i64,
    offset: Option<i64>,
    is_refused: bool,
    is_acknowledged: bool,
    /// Whether a reader got the record in [`Phase::Reading`].
    is_read_back: bool,
    /// The record's producer, if that producer keeps its records in flight in order.
    producer: Option<i64>,
}

/// The clients' knowledge of one partition.
#[derive(Clone, Debug, Default)]
pub struct ObservedLog {
    /// The numbers of the records that were acknowledged or read, by offset.
    numbers: BTreeMap<i64, usize>,
    /// The offsets that a reader of a compacted topic passed without getting a record.
    skipped: BTreeSet<i64>,
    /// The offsets of the markers that were read.
    markers: BTreeSet<i64>,
    /// The highest last stable offset in any response.
    pub stable: i64,
    /// The offsets of ordered records, by producer and record number.
    ordered: BTreeMap<(i64, usize), i64>,
    /// The highest log start that was requested or that retention has reached, and the highest that was acknowledged.
    pub requested_start: i64,
    pub start_acked: i64,
    /// The highest log start at which a replica has restarted its log. As in Kafka, it knows no producer's batch below.
    pub restarted_at: i64,
    /// The highest start of a replica's log, in a tiered topic for unclean elections. It knows no leader epoch below.
    pub local_start: i64,
}

impl ObservedLog {
    /// Stores the offset of a producer's record. Returns the offset of a record that has overtaken an earlier one.
    fn find_reordering(&mut self, producer: i64, number: usize, offset: i64) -> Option<i64> {
        let mut earlier = self.ordered.range((producer, 0)..(producer, number));
        let mut later = self
            .ordered
            .range((producer, number + 1)..(producer, usize::MAX));
        let before = earlier.next_back().map(|(_, other)| (*other, offset));
        let after = later.next().map(|(_, other)| (offset, *other));
        self.ordered.insert((producer, number), offset);
        let pairs = before.into_iter().chain(after);
        let reordered = pairs.filter(|(first, second)| first >= second);
        reordered.map(|(_, second)| second).max()
    }

    pub fn end(&self) -> i64 {
        self.numbers.keys().next_back().map_or(0, |last| last + 1)
    }
}

/// The combined knowledge of all clients.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub phase: Phase,
    pub phase_since_us: u64,
    /// The partitions that have finished the work of this phase.
    pub done: BTreeSet<PartitionId>,
    /// The bit mask of the minority that stays broken in this phase.
    pub frozen: u8,
    /// The nodes for which UnregisterBroker was sent.
    pub unregistered: BTreeSet<NodeId>,
    /// The nodes whose decommissioning was requested. The controller then changes the voters by itself.
    pub decommissioned: BTreeSet<NodeId>,
    /// The declared consumer groups, by name.
    pub groups: BTreeMap<String, Group>,
    pub outcomes: Outcomes,
    pub proxy: Proxy,
    pub queues: Queues,
    pub mirrors: mirrors::Mirrors,
    /// The planted bug, for the clients that run the product's code.
    pub knobs: seedlog_core::planted::Knobs,
    pub tenancy: Tenancy,
    pub metadata: Metadata,
    pub drills: Drills,
    /// The time since which the cluster is sound, if it is.
    pub sound_us: Option<u64>,
    /// Whether this is a copy of the world, which skips the slow checks.
    pub is_fork: bool,
    /// Whether this is the copy of the world in which the quorum was recovered.
    pub is_recovered: bool,
    /// The records that were sent with acks=0 to a sound cluster.
    pub unacknowledged: Vec<Record>,
    /// The batches that the topic with unclean elections has in the end.
    pub unclean_log: Vec<BatchHeader>,
    /// The producer ids and epochs whose transactions an operator has tried to abort by hand.
    pub aborted_by_hand: BTreeSet<(i64, i16)>,
    /// The end time of the idle phase, once it has begun.
    pub idle_until_us: u64,
    pub logs: BTreeMap<PartitionId, ObservedLog>,
    /// The promises that the white box has not checked yet.
    pub promises: Vec<Promise>,
    /// Whether each write to the first topic was acknowledged, for the writes since the faults ended.
    pub goodput: Vec<bool>,
    pub contradicted: Contradicted,
    /// The duplicates and reorderings below [`ObservedLog::restarted_at`], until the findings count them as excused.
    pub began_anew: u64,
    sent: Vec<Sent>,
    producer_ids: BTreeSet<i64>,
}

/// Decodes the records in the body of a batch, which may be compressed.
pub fn records_in(header: &BatchHeader, body: &Bytes) -> Result<Vec<Record>, Violation> {
    let body = plain(header.attributes, body, 1 << 20);
    let Ok(body) = body else {
        let text = format!("{} cannot be decompressed", header.words());
        return Err(("garbled", text));
    };
    records::read(header, body).map_err(|it| ("garbled", it.0.to_string()))
}

/// Decodes whole batches with their records, and checks their CRCs and their order.
pub fn batches_of(pieces: &[Bytes]) -> Result<Vec<(BatchHeader, Vec<Record>)>, Violation> {
    let garbled = |why: &str| ("garbled", why.to_string());
    let mut found = Vec::new();
    let mut next = 0;
    for (header, batch) in records::batches(pieces.concat().into()).map_err(|it| garbled(it.0))? {
        require!(
            verify(&batch).is_ok() && header.base_offset >= next,
            "garbled",
            "{} is damaged, or begins below offset {next}",
            header.words()
        );
        found.push((header, records_in(&header, &batch.slice(HEAD_LEN..))?));
        next = header.next_offset();
    }
    Ok(found)
}

/// Returns the records of whole batches, markers included, and the offset after the last batch.
pub fn records_of(pieces: &[Bytes]) -> Result<(Vec<Record>, i64), Violation> {
    let batches = batches_of(pieces)?;
    let next = batches.last().map_or(0, |(header, _)| header.next_offset());
    Ok((batches.into_iter().flat_map(|it| it.1).collect(), next))
}

/// Whether this control batch is a commit marker. An empty one is a violation, because some clients fail on it.
pub fn is_commit_marker(header: &BatchHeader, records: &[Record]) -> Result<bool, Violation> {
    match Vec::from_iter(records.iter().map(|it| it.key.as_deref()))[..] {
        [Some([0, 0, 0, kind @ (0 | 1)])] if header.is_transactional() => Ok(*kind == 1),
        _ => Err(("garbled", format!("{} is no valid marker", header.words()))),
    }
}

/// Returns this record's key in [`Outcomes::writes`].
pub fn written(record: &Record) -> Written {
    Written::Record(number_of(record).unwrap_or(usize::MAX))
}

pub fn number_of(record: &Record) -> Option<usize> {
    Some(u64::from_be_bytes(*record.value.as_ref()?.first_chunk()?) as usize)
}

impl History {
    pub fn begin(&mut self, phase: Phase, now_us: u64) {
        (self.phase, self.phase_since_us) = (phase, now_us);
        self.done.clear();
        if phase == Phase::Writing {
            // The brokers were at rest, so none still has a request that a client has given up.
            self.outcomes.inits.values_mut().for_each(|it| it.open = 0);
        }
    }

    /// Whether the mixed clients are active. They work during the faults, and for a while in the sound cluster.
    pub fn has_mixed_load(&self, now_us: u64) -> bool {
        self.phase == Phase::Chaos
            || (self.phase == Phase::Writing
                && !self.is_fork
                && now_us < self.phase_since_us + SOUND_LOAD_US)
    }

    pub fn is_sound_since(&self, since_us: u64) -> bool {
        self.sound_us.is_some_and(|it| it < since_us)
    }

    /// Returns the history that is still valid after a quorum recovery: the sent records and the used producer ids.
    pub fn after_recovery(&self, now_us: u64) -> History {
        let unplaced = |it: &Sent| Sent {
            not_before: 0,
            offset: None,
            is_acknowledged: false,
            producer: None,
            ..it.clone()
        };
        let trimmed = |it: &ObservedLog| ObservedLog {
            requested_start: it.requested_start,
            restarted_at: it.restarted_at,
            ..ObservedLog::default()
        };
        History {
            phase_since_us: now_us,
            is_fork: true,
            is_recovered: true,
            sent: self.sent.iter().map(unplaced).collect(),
            logs: BTreeMap::from_iter(self.logs.iter().map(|(id, it)| (*id, trimmed(it)))),
            producer_ids: self.producer_ids.clone(),
            ..History::default()
        }
    }

    /// Allows the producer ids that were given out since a backup to be given out again.
    pub fn forget_producer_ids(&mut self) {
        self.producer_ids.clear();
    }

    /// Checks, after the last reads, that a sound cluster has lost no record that was sent with acks=0.
    pub fn has_unacknowledged(&self) -> Verdict {
        let numbers = self.unacknowledged.iter().filter_map(number_of);
        for number in numbers.filter(|_| !self.is_fork) {
            require!(
                self.sent[number].offset.is_some(),
                "lost",
                "{:?}: record {number} was sent with acks=0, and has never arrived",
                self.sent[number].id
            );
        }
        Ok(())
    }

    pub fn log(&mut self, id: PartitionId) -> &mut ObservedLog {
        self.logs.entry(id).or_default()
    }

    /// Returns the timestamp of the record that was acknowledged or read at this offset.
    pub fn timestamp_at(&self, id: PartitionId, offset: i64) -> Option<i64> {
        let number = self.logs.get(&id)?.numbers.get(&offset)?;
        Some(self.sent[*number].record.timestamp)
    }

    /// Creates a unique record, and registers it as sent.
    pub fn record(&mut self, id: PartitionId, key: u8, size: usize, timestamp: i64) -> Record {
        let mut record = crate::wire::records::record(self.sent.len() as u64, timestamp, size);
        record.key = Some(match MARKER_KEYS.iter().position(|it| *it == key) {
            Some(kind) => vec![0, 0, 0, kind as u8].into(),
            None => vec![0, key].into(),
        });
        let not_before = self.log(id).end();
        self.sent.push(Sent {
            id,
            record: record.clone(),
            not_before,
            ..Sent::default()
        });
        record
    }

    /// Requires that this record is stored after all that its producer has sent before.
    pub fn sent_by(&mut self, producer: i64, record: &Record) {
        self.sent[number_of(record).expect("it was made here")].producer = Some(producer);
    }

    pub fn producer_id(&mut self, id: i64) -> Verdict {
        require!(
            self.producer_ids.insert(id),
            "producer-id",
            "{id} is given out twice"
        );
        Ok(())
    }

    /// Records that a broker has refused this record and that no client retries it. The record must not be in the log.
    pub fn refused(&mut self, record: &Record) -> Verdict {
        let sent = &mut self.sent[number_of(record).expect("it was made here")];
        sent.is_refused = true;
        require!(
            sent.offset.is_none(),
            "refused-is-there",
            "{}: the record at offset {} is refused",
            sent.id.words(),
            sent.offset.words()
        );
        Ok(())
    }

    /// Checks and records the acknowledgement of this record at its offset.
    pub fn acknowledged(&mut self, id: PartitionId, record: &Record) -> Verdict {
        self.observe(id, record)?;
        self.sent[number_of(record).expect("it was made here")].is_acknowledged = true;
        Ok(())
    }

    /// Counts the acknowledged records by outcome. A partition that no longer `exists` was deleted with its records.
    pub fn records(&self, exists: impl Fn(PartitionId) -> bool) -> Records {
        let mut last_of_key = BTreeMap::new();
        for (number, sent) in self.sent.iter().enumerate() {
            let last = last_of_key
                .entry((sent.id, &sent.record.key))
                .or_insert(None);
            *last = sent.offset.filter(|_| self.is_committed(number)).max(*last);
        }
        let mut records = Records::default();
        let all = self.sent.iter().enumerate();
        for (number, sent) in all.filter(|(_, it)| it.is_acknowledged) {
            let log = &self.logs[&sent.id];
            let offset = sent.offset.unwrap_or_default();
            let is_skipped = log.skipped.contains(&offset);
            let is_replaced = last_of_key[&(sent.id, &sent.record.key)] > sent.offset;
            let is_compacted = is_skipped && (is_replaced || !self.is_committed(number));
            records.acknowledged += 1;
            if sent.is_read_back {
                records.read_back += 1;
            } else if is_compacted || offset < log.requested_start || !exists(sent.id) {
                records.deleted += 1;
            } else if is_skipped
                || matches!(self.phase, Phase::Resting | Phase::Expiring | Phase::Over)
            {
                records.lost += 1;
            }
        }
        records
    }

    /// Whether the record of this number is outside any transaction, or in one that is known to have committed.
    fn is_committed(&self, number: usize) -> bool {
        self.outcomes.outcome_of(Written::Record(number)) == Some(true)
    }

    /// Records a last stable offset from a response.
    pub fn observe_stable_offset(&mut self, id: PartitionId, offset: i64) {
        let log = self.log(id);
        log.stable = log.stable.max(offset);
        self.promises.push(Promise::Stable(id, offset));
    }

    /// Checks a response's claim that this record is at its offset against all earlier observations, and records it.
    pub fn observe(&mut self, id: PartitionId, record: &Record) -> Verdict {
        let offset = record.offset;
        let number = number_of(record).unwrap_or(usize::MAX);
        let unplaced = Record {
            offset: 0,
            ..record.clone()
        };
        let sent = self.sent.get(number);
        let was_sent = sent.is_some_and(|it| it.id == id && it.record == unplaced);
        require!(
            was_sent,
            "never-sent",
            "{id:?}: no client has sent {}",
            record.words()
        );
        let sent = &mut self.sent[number];
        let log = self.logs.entry(id).or_default();
        require!(
            !sent.is_refused,
            "refused-is-there",
            "{id:?}: offset {offset} holds a record that was refused"
        );
        require!(
            !log.markers.contains(&offset),
            "changed",
            "{id:?}: offset {offset} held a marker, and now holds record {number}"
        );
        let known = *log.numbers.entry(offset).or_insert(number);
        require!(
            self.contradicted
                .unless(known == number, || Fact::record(id, offset)),
            "changed",
            "{id:?}: offset {offset} held record {known}, and now holds record {number}"
        );
        let last_known = || Fact::record(id, sent.not_before - 1);
        require!(
            self.contradicted
                .unless(offset >= sent.not_before, last_known),
            "reordered",
            "{id:?}: record {number} is at {offset}, and the log ended at {} before it was sent",
            sent.not_before
        );
        let other = sent.offset.replace(offset).unwrap_or(offset);
        let restarted_at = log.restarted_at;
        let mut is_excused = |offset| {
            self.began_anew += u64::from(offset < restarted_at);
            offset < restarted_at
        };
        let is_once = other == offset || is_excused(other.min(offset));
        require!(
            self.contradicted
                .unless(is_once, || Fact::record(id, other)),
            "duplicated",
            "{id:?}: record {number} at {other} and {offset}"
        );
        let is_in_order = sent
            .producer
            .and_then(|it| log.find_reordering(it, number, offset))
            .is_none_or(is_excused);
        require!(
            is_in_order,
            "reordered",
            "{id:?}: record {number} at {offset}"
        );
        Ok(())
    }

    /// Checks the batches that a fetch from this offset has returned. Returns the offset of the next fetch.
    pub fn read(
        &mut self,
        id: PartitionId,
        from: i64,
        pieces: &[Bytes],
        compacts: bool,
    ) -> Result<i64, Violation> {
        let mut records = Vec::new();
        let mut end = 0;
        let log = self.log(id);
        for (header, found) in batches_of(pieces)? {
            end = header.next_offset();
            if !header.is_control() {
                records.extend(found);
                continue;
            }
            is_commit_marker(&header, &found)?;
            let offset = header.base_offset;
            require!(
                !log.numbers.contains_key(&offset),
                "changed",
                "{id:?}: offset {offset} held a record, and now holds a marker"
            );
            log.markers.insert(offset);
        }
        self.polled(id, from..end, &records, compacts)
            .map(|()| end.max(from))
    }

    /// Checks the records that a reader got while it passed these offsets.
    pub fn polled(
        &mut self,
        id: PartitionId,
        passed: Range<i64>,
        records: &[Record],
        compacts: bool,
    ) -> Verdict {
        let from = passed.start;
        // The range is capped: no run has this many records, and an external history may name any offset.
        let mut skipped: BTreeSet<i64> = passed.take(1 << 20).collect();
        for record in records.iter().filter(|it| it.offset >= from) {
            self.observe(id, record)?;
            skipped.remove(&record.offset);
            let sent = &mut self.sent[number_of(record).expect("it was sent")];
            sent.is_read_back |= self.phase == Phase::Reading;
        }
        let markers = &self.log(id).markers;
        skipped.retain(|it| !markers.contains(it));
        let missed = skipped.first().copied().unwrap_or(from);
        require!(
            self.contradicted
                .unless(compacts || skipped.is_empty(), || Fact::record(id, missed)),
            "lost",
            "{id:?}: a reader did not get offset {missed}"
        );
        self.log(id).skipped.extend(skipped);
        Ok(())
    }

    /// Checks, after the last reads, that compaction has removed no key's last committed record.
    pub fn keeps_last_values(&self) -> Verdict {
        for (id, log) in &self.logs {
            let keys = log
                .numbers
                .iter()
                .filter(|it| self.is_committed(*it.1))
                .map(|(offset, it)| (self.sent[*it].record.key.as_deref(), offset));
            for offset in keys.collect::<BTreeMap<_, _>>().into_values() {
                require!(
                    !log.skipped.contains(offset),
                    "lost",
                    "{id:?}: {offset} is the last of its key"
                );
            }
        }
        Ok(())
    }
}
