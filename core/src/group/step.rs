//! The context of one decision about one group: it sets timers, and collects the resulting records and responses.

use std::sync::Arc;

use super::deadlines::{Deadlines, GroupTimer, Schedule};
use super::entry::Entry;
use super::record::{Change, Record};
use super::share::{ShareChange, ShareRecord};
use crate::api::Response;
use crate::config::Settings;
use crate::contract::{RebalanceCause, ShardEvent};
use crate::image::Image;
use crate::ledger::{Context, Ticket};
use crate::planted::Knobs;
use crate::seed::Stream;

/// A decision about one group that is in progress.
pub struct Step<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) group: Arc<str>,
    /// The bytes of the group's records, without its offsets.
    pub(super) stored: u64,
    pub(super) deadlines: &'a mut Deadlines,
    pub(super) schedule: &'a mut Schedule,
    pub(super) draws: &'a mut Stream,
    pub(super) records: &'a mut Vec<Entry>,
    pub(super) replies: &'a mut Vec<(Ticket, Response)>,
    pub(super) events: &'a mut Vec<ShardEvent>,
    /// The first change of this decision that can start a rebalance, and its member.
    pub(super) cause: Option<(RebalanceCause, String)>,
}

impl<'a> Step<'a> {
    pub fn settings(&self) -> &'a Settings {
        &self.context.turn.config.settings
    }

    pub fn image(&self) -> &'a Image {
        self.context.turn.image
    }

    /// Returns the wall clock, in ms since 1970.
    pub fn wall_ms(&self) -> i64 {
        self.context.turn.now.wall_ms
    }

    pub fn knobs(&self) -> &Knobs {
        self.context.turn.knobs()
    }

    /// Whether a group that holds `held` bytes may grow by `more`, within the memory limit. Its members and its offsets
    /// may each take half of the largest batch, because one batch may have to change or delete all of them.
    pub fn has_capacity(&self, held: u64, more: u64) -> bool {
        let config = self.context.turn.config;
        let fits = held + more <= config.batch_bytes_max() / 2;
        more == 0 || (fits && self.context.bytes + more <= config.limits.group_bytes)
    }

    pub fn write(&mut self, change: Change) {
        let group = self.group.clone();
        self.records.push(Entry::Plain(Record { group, change }));
    }

    pub fn write_share(&mut self, change: ShareChange) {
        let group = self.group.clone();
        self.records
            .push(Entry::Share(ShareRecord { group, change }));
    }

    /// Returns a new version for a queue.
    pub fn new_version(&mut self) -> u64 {
        self.draws.number().max(1)
    }

    /// Names the cause for [`Step::report_rebalance`], unless this decision has one already.
    pub fn note_cause(&mut self, cause: RebalanceCause, member: &str) {
        self.cause.get_or_insert_with(|| (cause, member.into()));
    }

    /// Reports a rebalance to this epoch. Without a noted cause, the cause is a change of the subscribed topics.
    pub fn report_rebalance(&mut self, epoch: i32) {
        let by_topics = (RebalanceCause::TopicsChanged, String::new());
        let (cause, member) = self.cause.take().unwrap_or(by_topics);
        self.events.push(ShardEvent::Rebalance {
            group: self.group.to_string(),
            epoch,
            cause,
            member,
        });
    }

    /// Responds to the request that is being decided.
    pub fn respond(&mut self, response: Response) {
        self.reply(self.context.ticket, response);
    }

    /// Responds to a parked request.
    pub fn reply(&mut self, to: Ticket, response: Response) {
        self.replies.push((to, response));
    }

    /// Sets this timer, and replaces its previous deadline.
    pub fn set(&mut self, timer: GroupTimer, after_ms: u64) {
        let at = self.context.now.plus_millis(after_ms);
        self.deadlines.set(self.schedule, timer, at);
    }

    /// Starts or restarts a member's session timeout.
    pub fn set_session(&mut self, id: &str, session_ms: i32) {
        self.set(GroupTimer::Session(id.into()), millis(session_ms));
    }

    /// Starts the time in which a member must revoke partitions or rejoin.
    pub fn set_revocation(&mut self, id: &str, rebalance_ms: i32) {
        self.set(GroupTimer::Revocation(id.into()), millis(rebalance_ms));
    }

    pub fn cancel(&mut self, timer: GroupTimer) {
        self.deadlines.cancel(self.schedule, timer);
    }

    /// Returns the ms until a timer is due, if it is set.
    pub fn left_ms(&self, timer: GroupTimer) -> Option<u64> {
        let at = self.deadlines.get(&timer)?;
        Some(at.millis_since(self.context.now))
    }

    /// Cancels all timers of the group.
    pub fn cancel_all(&mut self) {
        self.deadlines.cancel_all(self.schedule);
    }

    /// Returns a unique member id: the first 255 characters of `name`, for people to read, and a random suffix.
    pub fn new_member_id(&mut self, name: &str) -> String {
        let name: String = name.chars().take(255).collect();
        format!("{name}-{}", self.draws.uuid().to_base64())
    }
}

/// Converts a client's timeout in ms. A negative timeout becomes 0.
pub fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
