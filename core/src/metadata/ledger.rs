//! The host of the metadata ledger on shard 0: decide, record, apply; a reply parks until what it
//! says is durable and in force on every shard.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::{
    decide, decode_records, encode_records, partitions_max, Image, IncarnationRecord, Record,
    ShardsRecord, Space, TopicConfig,
};
use crate::api::{Request, Response};
use crate::contract::{Answer, NeighbourMessage, Note};
use crate::ids::ShardId;
use crate::log::frame::Frame;
use crate::seed::Stream;
use crate::turn::Turn;

/// What the ledger wants of the journal and of the data folder.
#[derive(Clone, Debug)]
pub(crate) enum StorageRequest {
    /// This frame is to be durable: with it, what stands below the offset is.
    Record(Bytes, i64),
    /// The data folder is to say that the broker has started.
    WriteFounded,
    /// The broker cannot go on.
    Halt(String),
}

/// How far the ledger is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// Waiting for every shard's journal.
    Opening,
    /// Noting in the data folder that the broker has started.
    Founding,
    /// Noting that partitions move.
    Marking,
    /// They move; these shards are rehomed.
    Moving(BTreeSet<ShardId>),
    /// Noting that they have moved.
    Marked,
    /// An incarnation of the broker has begun.
    Leading,
}

#[derive(Clone, Debug)]
struct ParkedReply {
    offset: i64,
    to: ShardId,
    token: u64,
    response: Response,
}

/// The ledger: hard state as appended, and what is still on its way.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    shards: u16,
    running: u16,
    phase: Phase,
    hard: Image,
    pending: VecDeque<(i64, Vec<Record>)>,
    parked: VecDeque<ParkedReply>,
    opened: BTreeMap<ShardId, (bool, bool)>,
    /// How far each shard is, and how many partitions it has yet to remove.
    applied: BTreeMap<ShardId, (i64, u64)>,
    /// Partitions of topics that are being deleted, until every shard knows.
    deleted: VecDeque<(i64, u64)>,
    published: bool,
    /// A file in the data folder says that the broker has started before.
    founded: bool,
    /// Something was read back.
    read: bool,
    /// Everything up to there: the log's first record, or a snapshot, was among it.
    whole: bool,
    wants: VecDeque<StorageRequest>,
    draws: Stream,
}

impl Ledger {
    pub fn new(shards: u16, running: u16, draws: Stream) -> Ledger {
        Ledger {
            shards,
            running,
            phase: Phase::Opening,
            hard: Image::default(),
            pending: VecDeque::new(),
            parked: VecDeque::new(),
            opened: BTreeMap::new(),
            applied: BTreeMap::new(),
            deleted: VecDeque::new(),
            published: false,
            founded: false,
            read: false,
            whole: false,
            wants: VecDeque::new(),
            draws,
        }
    }

    /// Unreadable is never absent (NATS #7556): a journal that is blank although it may hold something
    /// is lost data, and so is data that no metadata knows. The file's name and the reason.
    fn what_is_lost(&self) -> Option<String> {
        let (journals, known) = (self.hard.journals, self.hard.journals > 0);
        let journals = journals.max(u16::from(self.founded));
        let blank = |shard: u16| {
            self.opened
                .get(&ShardId(shard))
                .is_none_or(|(fresh, _)| *fresh)
        };
        if let Some(shard) = (0..journals).find(|shard| blank(*shard)) {
            return Some(format!(
                "journal/shard-{shard}.ring: it is missing or blank"
            ));
        }
        let stray = self.opened.iter().find(|(_, (_, holds))| !known && *holds);
        stray.map(|(shard, _)| {
            let text =
                "holds partitions, but the metadata in journal/shard-0.ring is missing or blank";
            format!("journal/shard-{}.ring: {text}", shard.0)
        })
    }

    /// All journals are open: what is noted first, of a new incarnation or of partitions that move.
    fn first_records(&mut self) -> Vec<Record> {
        let (shards, hard) = (self.shards, &self.hard);
        let rehomed = (hard.journals, hard.home) == (shards, shards);
        let new = hard.journals == 0;
        let number = hard.incarnation + 1;
        if self.running != shards || !(rehomed || new) {
            self.phase = Phase::Marking;
            let (journals, home) = (self.running, 0);
            return vec![Record::Shards(ShardsRecord { journals, home })];
        }
        self.phase = Phase::Leading;
        let (journals, home) = (shards, shards);
        let count = new.then_some(Record::Shards(ShardsRecord { journals, home }));
        let begun = Record::Incarnation(IncarnationRecord { number });
        count.into_iter().chain([begun]).collect()
    }

    /// Fold a frame read back from the journal.
    pub fn replay(&mut self, frame: Frame) -> Result<(), String> {
        let (offset, body, snapshot) = match frame {
            Frame::Ledger { offset, body } => (offset, body, false),
            Frame::LedgerSnapshot { offset, body } => (offset, body, true),
            _ => return Err("not a ledger frame".into()),
        };
        let records = decode_records(body).ok_or("metadata records cannot be read")?;
        if snapshot {
            self.hard = Image {
                offset,
                ..Image::default()
            };
            self.whole = true;
        } else {
            if !self.read {
                // Older than a snapshot yet to come, unless it is the very first.
                self.whole = offset == 0;
                self.hard.offset = offset;
            }
            if offset != self.hard.offset {
                return Err(format!(
                    "metadata offset {offset} follows {}",
                    self.hard.offset
                ));
            }
            self.hard.offset += 1;
        }
        self.read = true;
        records.iter().for_each(|record| self.hard.apply(record));
        Ok(())
    }

    /// Partitions that are gone and not removed yet.
    fn removing(&self) -> u64 {
        let shards = self.applied.values().map(|(_, removing)| *removing);
        let deleted = self.deleted.iter().map(|(_, partitions)| *partitions);
        shards.chain(deleted).sum()
    }

    /// All is read back: is it the whole of the metadata, and does this build know all of it? A config
    /// that it does not know would become a default silently, and `compact` would become `delete`.
    pub fn check_replayed(&self) -> Result<(), String> {
        if self.read && !self.whole {
            return Err(
                "the metadata's first records are missing, and no snapshot holds them".into(),
            );
        }
        if let Some(fault) = self.hard.fault() {
            return Err(format!("the metadata cannot be: {fault}"));
        }
        for topic in self.hard.topics.values() {
            let mut effective = TopicConfig::default();
            for (key, value) in &topic.configs {
                effective.set(key, value).map_err(|error| {
                    format!(
                        "topic '{}': config {key}={value} is unknown to this build: {error}",
                        topic.name
                    )
                })?;
            }
        }
        Ok(())
    }

    /// What it wants next.
    pub fn next_want(&mut self) -> Option<StorageRequest> {
        self.wants.pop_front()
    }

    /// Its state, if all of it is durable: for checkers.
    pub fn durable_image(&self) -> Option<&Image> {
        self.pending.is_empty().then_some(&self.hard)
    }

    /// The data folder says whether the broker has started before.
    pub fn founded_before(&mut self, founded: bool) {
        self.founded = founded;
    }

    /// It says so now: this incarnation begins.
    pub fn founded(&mut self, turn: &mut Turn) {
        self.founded = true;
        self.begin_life(turn);
    }

    /// A shard's journal is open. Once all are, this incarnation begins.
    pub fn shard_opened(&mut self, turn: &mut Turn, from: ShardId, (fresh, holds): (bool, bool)) {
        self.opened.insert(from, (fresh, holds));
        if self.opened.len() < usize::from(self.running) || self.phase != Phase::Opening {
            return;
        }
        let lost = self.what_is_lost();
        if let Some(reason) = lost.filter(|_| !turn.config.knobs.lost_is_new) {
            return self.wants.push_back(StorageRequest::Halt(reason));
        }
        // A journal begins with a block of its own, before the ledger knows of it: from then on one
        // without a block is a lost one.
        let new = self.opened.iter().filter(|(_, (fresh, _))| *fresh);
        let new: Vec<ShardId> = new.map(|(shard, _)| *shard).collect();
        if !new.is_empty() {
            self.opened.retain(|_, (fresh, _)| !*fresh);
            for shard in new {
                turn.tell(shard, NeighbourMessage::BeginJournal);
            }
            return;
        }
        if !self.founded {
            self.phase = Phase::Founding;
            return self.wants.push_back(StorageRequest::WriteFounded);
        }
        self.begin_life(turn);
    }

    fn begin_life(&mut self, turn: &mut Turn) {
        let records = self.first_records();
        let (all, most) = (self.hard.partitions, partitions_max(turn.config));
        if self.phase == Phase::Marking {
            if all > most {
                let shards = self.shards;
                return self.wants.push_back(StorageRequest::Halt(format!(
                    "{all} partitions cannot move to {shards} journals, which have room for {most}: start with more \
                     shards, or with a larger --journal-max-bytes"
                )));
            }
            turn.out.notes.push(Note::Resharding);
        }
        self.record(turn, records, None);
    }

    /// A shard holds nothing any more that is not at home there.
    pub fn shard_rehomed(&mut self, turn: &mut Turn, from: ShardId) {
        let Phase::Moving(rehomed) = &mut self.phase else {
            return;
        };
        rehomed.insert(from);
        if rehomed.len() == usize::from(self.running) {
            self.phase = Phase::Marked;
            let (journals, home) = (self.shards, self.shards);
            self.record(
                turn,
                vec![Record::Shards(ShardsRecord { journals, home })],
                None,
            );
        }
    }

    /// Append records to the ledger's log; the reply waits for them.
    fn record(
        &mut self,
        turn: &mut Turn,
        records: Vec<Record>,
        reply: Option<(ShardId, u64, Response)>,
    ) {
        let offset = self.hard.offset;
        let early = records.is_empty() && turn.has_bug(161);
        if let Some((to, token, response)) = reply.as_ref().filter(|_| early) {
            let (token, answer) = (*token, Answer::Admin(response.clone()));
            return turn.tell(*to, NeighbourMessage::Answer { token, answer });
        }
        if !records.is_empty() {
            let frame = Frame::Ledger {
                offset,
                body: encode_records(&records),
            };
            let before = self.hard.partitions;
            records.iter().for_each(|record| self.hard.apply(record));
            self.hard.offset += 1;
            let fewer = before.saturating_sub(self.hard.partitions);
            let deleted = (fewer > 0).then_some((self.hard.offset, fewer));
            self.deleted.extend(deleted);
            self.pending.push_back((offset, records));
            self.wants
                .push_back(StorageRequest::Record(frame.encode(), offset + 1));
        }
        if let Some((to, token, response)) = reply {
            // Even an answer that changes nothing may rest on records still on their way.
            self.parked.push_back(ParkedReply {
                offset: self.hard.offset,
                to,
                token,
                response,
            });
        }
        self.release_replies(turn);
    }

    /// An admin request reached the ledger, and the journal has room for so many bytes of new topics.
    pub fn ask(
        &mut self,
        turn: &mut Turn,
        (from, token): (ShardId, u64),
        request: &Request,
        journal_bytes: u64,
    ) {
        let space = Space {
            removing: self.removing(),
            journal_bytes,
        };
        let draws = &mut self.draws;
        let decision = decide(&self.hard, space, turn.config, request, &mut || {
            draws.uuid()
        });
        if let Some(decision) = decision {
            let reply = (from, token, decision.response);
            self.record(turn, decision.records, Some(reply));
        }
    }

    /// Records below `offset` are durable: publish them.
    pub fn durable(&mut self, turn: &mut Turn, offset: i64) {
        let mut records = Vec::new();
        while self.pending.front().is_some_and(|(at, _)| *at < offset) {
            if let Some((_, batch)) = self.pending.pop_front() {
                records.extend(batch);
            }
        }
        let next = match self.phase {
            Phase::Leading => None,
            Phase::Marking => {
                self.phase = Phase::Moving(BTreeSet::new());
                Some(NeighbourMessage::Rehome)
            }
            Phase::Marked => Some(NeighbourMessage::Reboot),
            Phase::Opening | Phase::Founding | Phase::Moving(_) => return,
        };
        if let Some(message) = next {
            return turn.tell_all(self.running, &message);
        }
        let first = !self.published;
        if first {
            self.published = true;
            records = self.hard.records();
        }
        let message = NeighbourMessage::Published {
            first,
            offset,
            records,
        };
        turn.tell_all(self.shards, &message);
    }

    /// A shard has applied metadata up to an offset, and has so many partitions yet to remove.
    pub fn shard_applied(&mut self, turn: &mut Turn, from: ShardId, done: (i64, u64)) {
        self.applied.insert(from, done);
        self.release_replies(turn);
    }

    fn release_replies(&mut self, turn: &mut Turn) {
        if self.applied.len() < usize::from(self.shards) {
            return;
        }
        let everywhere = self.applied.values().map(|(offset, _)| *offset).min();
        let everywhere = everywhere.unwrap_or(0);
        let known = self.deleted.partition_point(|(at, _)| *at <= everywhere);
        self.deleted.drain(..known);
        let ready = self.parked.partition_point(|it| it.offset <= everywhere);
        for parked in self.parked.drain(..ready) {
            let (token, answer) = (parked.token, Answer::Admin(parked.response));
            turn.tell(parked.to, NeighbourMessage::Answer { token, answer });
        }
    }

    /// Its state in one frame, so that older ones can go.
    pub fn snapshot(&self, has_bug_206: bool, has_bug_309: bool) -> Bytes {
        let durable = self.pending.front().map(|(offset, _)| *offset);
        let offset = durable.filter(|_| has_bug_206);
        let mut records = self.hard.records();
        if has_bug_309 {
            records.retain(|record| !matches!(record, Record::ProducerIds(_)));
        }
        let frame = Frame::LedgerSnapshot {
            offset: offset.unwrap_or(self.hard.offset),
            body: encode_records(&records),
        };
        frame.encode()
    }
}
