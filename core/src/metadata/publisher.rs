//! Publishes committed metadata to every shard of this broker.
//!
//! An admin response waits until all shards have applied its records, so a client that has created a topic finds it on
//! every connection.

use std::collections::{BTreeMap, VecDeque};

use super::Space;
use crate::api::Response;
use crate::contract::{ShardMessage, ShardResponse};
use crate::ids::{Caller, ShardId};
use crate::image::{Image, Record};
use crate::turn::Turn;

/// What the shards of this broker know.
#[derive(Clone, Debug, Default)]
pub(crate) struct Publisher {
    /// Offset up to which they were told.
    published: i64,
    /// How far each is, and how many partitions it has yet to remove.
    applied: BTreeMap<ShardId, (i64, u64)>,
    /// Partitions of topics that are being deleted, until every shard knows.
    deleted: VecDeque<(i64, u64)>,
    answers: VecDeque<(i64, Caller, Response)>,
}

impl Publisher {
    /// These records, from an offset on, have made this image of what is committed. Shards that were told nothing yet,
    /// or up to another offset, get all of it.
    pub fn follow(&mut self, turn: &mut Turn, from: i64, records: Vec<Record>, image: &Image) {
        let first = self.published == 0 || self.published != from;
        self.published = image.offset();
        turn.broadcast(&ShardMessage::Published {
            first,
            offset: image.offset(),
            records: if first { image.records() } else { records },
        });
    }

    /// The offset up to which the shards were told.
    pub fn published(&self) -> i64 {
        self.published
    }

    /// What there is room for, where the journal has so many bytes.
    pub fn space(&self, journal_bytes: u64) -> Space {
        Space {
            removing: self.removing(),
            journal_bytes,
        }
    }

    /// The records up to `offset` delete so many partitions.
    pub fn deleting(&mut self, offset: i64, partitions: u64) {
        self.deleted
            .extend((partitions > 0).then_some((offset, partitions)));
    }

    /// Partitions that are gone and not removed yet.
    fn removing(&self) -> u64 {
        self.applied
            .values()
            .chain(&self.deleted)
            .map(|(_, partitions)| partitions)
            .sum()
    }

    /// Sends an answer once all shards have applied the metadata up to `offset`, and all that is published.
    pub fn answer(&mut self, turn: &mut Turn, caller: Caller, offset: i64, response: Response) {
        let at = offset.max(self.published);
        let place = self.answers.partition_point(|it| it.0 <= at);
        self.answers.insert(place, (at, caller, response));
        self.release(turn);
    }

    /// A shard has applied metadata up to an offset, and has so many partitions yet to remove.
    pub fn shard_applied(&mut self, turn: &mut Turn, from: ShardId, offset: i64, removing: u64) {
        self.applied.insert(from, (offset, removing));
        self.release(turn);
    }

    fn release(&mut self, turn: &mut Turn) {
        let of = |shard| {
            self.applied
                .get(&ShardId(shard))
                .map_or(0, |(offset, _)| *offset)
        };
        let everywhere = (0..turn.config.shards).map(of).min().unwrap_or(0);
        self.deleted
            .drain(..self.deleted.partition_point(|(at, _)| *at <= everywhere));
        let ready = self.answers.partition_point(|(at, ..)| *at <= everywhere);
        for (_, Caller { shard: to, token }, response) in self.answers.drain(..ready) {
            let answer = ShardResponse::Admin(response);
            turn.send_to_shard(to, ShardMessage::Answer { token, answer });
        }
    }

    /// Answers that wait.
    pub fn unfinished(&self) -> usize {
        self.answers.len()
    }
}
