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

/// Tracks how much of the metadata each shard of this broker has received and applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct Publisher {
    /// The offset up to which the metadata was sent to the shards.
    published: i64,
    /// For each shard: its applied offset, and the number of deleted partitions that it has yet to remove.
    applied: BTreeMap<ShardId, (i64, u64)>,
    /// The offset and the partition count of each deletion, until every shard has applied it.
    deleted: VecDeque<(i64, u64)>,
    answers: VecDeque<(i64, Caller, Response)>,
}

impl Publisher {
    /// Sends the committed `records`, which begin at offset `from` and result in `image`, to all shards. Sends the
    /// whole image instead if nothing was published yet, or the published offset is not `from`.
    pub fn follow(&mut self, turn: &mut Turn, from: i64, records: Vec<Record>, image: &Image) {
        let first = self.published == 0 || self.published != from;
        self.published = image.offset();
        turn.broadcast(&ShardMessage::Published {
            first,
            offset: image.offset(),
            records: if first { image.records() } else { records },
        });
    }

    /// Returns the offset up to which the metadata was sent to the shards.
    pub fn published(&self) -> i64 {
        self.published
    }

    /// Returns the space that a request may use, if the journal can take `journal_bytes`.
    pub fn space(&self, journal_bytes: u64) -> Space {
        Space {
            removing: self.removing(),
            journal_bytes,
        }
    }

    /// Notes that the records up to `offset` delete this number of partitions.
    pub fn deleting(&mut self, offset: i64, partitions: u64) {
        self.deleted
            .extend((partitions > 0).then_some((offset, partitions)));
    }

    /// Returns the number of partitions that are deleted in the metadata but not yet removed from disk.
    fn removing(&self) -> u64 {
        let all = self.applied.values().chain(&self.deleted);
        all.map(|(_, partitions)| partitions).sum()
    }

    /// Sends a response once all shards have applied the metadata up to `offset`, and all that is published so far.
    pub fn answer(&mut self, turn: &mut Turn, caller: Caller, offset: i64, response: Response) {
        let at = offset.max(self.published);
        let place = self.answers.partition_point(|it| it.0 <= at);
        self.answers.insert(place, (at, caller, response));
        self.release(turn);
    }

    /// Records that a shard has applied the metadata up to `offset`, and has `removing` partitions yet to remove.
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
        for (_, caller, response) in self.answers.drain(..ready) {
            turn.respond(caller, ShardResponse::Admin(response));
        }
    }

    /// Returns the number of waiting responses.
    pub fn unfinished(&self) -> usize {
        self.answers.len()
    }
}
