//! The host of the metadata ledger on shard 0: decide, record, apply; a reply parks until what it
//! says is durable and in force on every shard.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{decide, decode_records, encode_records, Image, Record, Space, TopicConfig};
use crate::api::{Request, Response};
use crate::contract::{Answer, NeighbourMessage};
use crate::ids::ShardId;
use crate::log::frame::Frame;
use crate::seed::Stream;
use crate::turn::Turn;

/// A frame for the journal: once it is durable, so is all that stands below `end`.
#[derive(Clone, Debug)]
#[must_use]
pub(crate) struct ToStage {
    pub frame: Bytes,
    pub end: i64,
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
    hard: Image,
    pending: VecDeque<(i64, Vec<Record>)>,
    parked: VecDeque<ParkedReply>,
    /// How far each shard is, and how many partitions it has yet to remove.
    applied: BTreeMap<ShardId, (i64, u64)>,
    /// Partitions of topics that are being deleted, until every shard knows.
    deleted: VecDeque<(i64, u64)>,
    published: bool,
    /// Something was read back.
    read: bool,
    /// Everything up to there: the log's first record, or a snapshot, was among it.
    whole: bool,
    draws: Stream,
}

impl Ledger {
    pub fn new(draws: Stream) -> Ledger {
        Ledger {
            hard: Image::default(),
            pending: VecDeque::new(),
            parked: VecDeque::new(),
            applied: BTreeMap::new(),
            deleted: VecDeque::new(),
            published: false,
            read: false,
            whole: false,
            draws,
        }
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

    /// Its state, if all of it is durable: for checkers.
    pub fn durable_image(&self) -> Option<&Image> {
        self.pending.is_empty().then_some(&self.hard)
    }

    /// Its state with all that was appended.
    pub fn image(&self) -> &Image {
        &self.hard
    }

    /// Append records that take effect together.
    pub fn append(&mut self, records: Vec<Record>) -> ToStage {
        let (offset, before) = (self.hard.offset, self.hard.partitions);
        let body = encode_records(&records);
        records.iter().for_each(|record| self.hard.apply(record));
        let end = offset + 1;
        self.hard.offset = end;
        let fewer = before.saturating_sub(self.hard.partitions);
        self.deleted.extend((fewer > 0).then_some((end, fewer)));
        self.pending.push_back((offset, records));
        let frame = Frame::Ledger { offset, body }.encode();
        ToStage { frame, end }
    }

    /// An admin request reached the ledger, and the journal has room for so many bytes of new topics.
    pub fn ask(
        &mut self,
        turn: &mut Turn,
        (from, token): (ShardId, u64),
        request: &Request,
        journal_bytes: u64,
    ) -> Option<ToStage> {
        let space = Space {
            removing: self.removing(),
            journal_bytes,
        };
        let draws = &mut self.draws;
        let decision = decide(&self.hard, space, turn.config, request, &mut || {
            draws.uuid()
        })?;
        let (records, response) = (decision.records, decision.response);
        if records.is_empty() && turn.has_bug(161) {
            let answer = Answer::Admin(response);
            turn.tell(from, NeighbourMessage::Answer { token, answer });
            return None;
        }
        let appended = (!records.is_empty()).then(|| self.append(records));
        // Even an answer that changes nothing may rest on records still on their way.
        self.parked.push_back(ParkedReply {
            offset: self.hard.offset,
            to: from,
            token,
            response,
        });
        self.release_replies(turn);
        appended
    }

    /// Records below `offset` are durable. They are published if the broker has `started`.
    pub fn durable(&mut self, turn: &mut Turn, offset: i64, started: bool) {
        let mut records = Vec::new();
        while self.pending.front().is_some_and(|(at, _)| *at < offset) {
            if let Some((_, batch)) = self.pending.pop_front() {
                records.extend(batch);
            }
        }
        if !started {
            return;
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
        turn.tell_all(turn.config.shards, &message);
    }

    /// A shard has applied metadata up to an offset, and has so many partitions yet to remove.
    pub fn shard_applied(&mut self, turn: &mut Turn, from: ShardId, done: (i64, u64)) {
        self.applied.insert(from, done);
        self.release_replies(turn);
    }

    fn release_replies(&mut self, turn: &mut Turn) {
        if self.applied.len() < usize::from(turn.config.shards) {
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
