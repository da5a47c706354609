//! What one decision about one group is made with: its timers, and the records and answers that come of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{Change, Record};
use crate::api::Response;
use crate::config::Settings;
use crate::ledger::{Context, Ticket};
use crate::metadata::Image;
use crate::seed::Stream;
use crate::time::Instant;
use crate::timers::Timers;

/// What a group's timer is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// A classic rebalance waits no longer for members to join, or to sync.
    Rebalance,
    /// Regular expressions are held against more topics.
    Patterns,
    /// This member has sent no heartbeat.
    Session(String),
    /// This member of a consumer group has not given partitions up, or has not joined or synced as it was told to.
    Revocation(String),
}

/// The timers of all groups of a partition.
#[derive(Clone, Debug, Default)]
pub struct Deadlines {
    by_key: BTreeMap<(Arc<str>, Due), Instant>,
    due: Timers<(Arc<str>, Due)>,
}

impl Deadlines {
    fn set(&mut self, key: (Arc<str>, Due), at: Option<Instant>) {
        let before = match (self.by_key.get_mut(&key), at) {
            (Some(set), Some(at)) => Some(std::mem::replace(set, at)),
            (None, Some(at)) => self.by_key.insert(key.clone(), at),
            (_, None) => self.by_key.remove(&key),
        };
        self.due.shift(before, at, key);
    }

    /// When the first is due.
    pub fn next(&self) -> Option<Instant> {
        self.due.next()
    }

    /// Take the first.
    pub fn pop(&mut self) -> Option<(Arc<str>, Due)> {
        let key = self.due.pop_due(Instant(u64::MAX))?;
        self.by_key.remove(&key);
        Some(key)
    }
}

/// A decision about one group while it is made.
pub struct Step<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) group: Arc<str>,
    /// Bytes that the group's records have, but for its offsets.
    pub(super) stored: u64,
    pub(super) deadlines: &'a mut Deadlines,
    pub(super) draws: &'a mut Stream,
    pub(super) records: &'a mut Vec<Record>,
    pub(super) replies: &'a mut Vec<(Ticket, Response)>,
}

impl<'a> Step<'a> {
    pub fn settings(&self) -> &'a Settings {
        &self.context.turn.config.settings
    }

    pub fn image(&self) -> &'a Image {
        self.context.turn.image
    }

    /// Ms since 1970.
    pub fn wall_ms(&self) -> i64 {
        self.context.turn.now.wall_ms
    }

    pub fn has_bug(&self, number: u16) -> bool {
        self.context.turn.has_bug(number)
    }

    /// There is memory for so many bytes more of a group that holds so many. Its members take no more than half of the
    /// largest batch, and so do its offsets: all of either may change, or be deleted, in one.
    pub fn has_room(&self, held: u64, more: u64) -> bool {
        let config = self.context.turn.config;
        let fits = held + more <= config.batch_bytes_max() / 2;
        more == 0 || (fits && self.context.bytes + more <= config.limits.group_bytes)
    }

    pub fn write(&mut self, change: Change) {
        let group = self.group.clone();
        self.records.push(Record { group, change });
    }

    /// Answer the request that is being decided.
    pub fn answer(&mut self, response: Response) {
        self.reply(self.context.ticket, response);
    }

    /// Answer one that was parked.
    pub fn reply(&mut self, to: Ticket, response: Response) {
        self.replies.push((to, response));
    }

    /// Set a timer, in place of the one that was set for the same.
    pub fn set(&mut self, due: Due, after_ms: u64) {
        let at = self.context.now.plus_millis(after_ms);
        self.deadlines.set((self.group.clone(), due), Some(at));
    }

    pub fn cancel(&mut self, due: Due) {
        self.deadlines.set((self.group.clone(), due), None);
    }

    /// How long a timer has yet to go, if it is set, ms.
    pub fn left_ms(&self, due: Due) -> Option<u64> {
        let at = self.deadlines.by_key.get(&(self.group.clone(), due))?;
        Some(at.millis_since(self.context.now))
    }

    /// Cancel all timers of the group.
    pub fn cancel_all(&mut self) {
        let keys = self
            .deadlines
            .by_key
            .range((self.group.clone(), Due::Rebalance)..)
            .map(|it| it.0);
        let own = Vec::from_iter(keys.take_while(|(group, _)| *group == self.group).cloned());
        own.into_iter()
            .for_each(|key| self.deadlines.set(key, None));
    }

    /// A member id that nobody has: what the client calls itself, as far as people read it, and a random part.
    pub fn new_member_id(&mut self, name: &str) -> String {
        let name: String = name.chars().take(255).collect();
        format!("{name}-{}", self.draws.uuid().to_base64())
    }
}

/// A timeout that a client has sent, ms.
pub fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
