//! What a member of a group knows, and forgets when it dies.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::MemberAssignment;

use crate::choices::Choices;
use crate::legacy::check::groups::Feed;

/// What a process sends next.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Phase {
    #[default]
    Finds,
    Joins,
    /// With what it has decided, if it leads.
    Syncs(Vec<MemberAssignment>),
    Works,
    Leaves,
}

/// What has become of a process.
pub(super) enum Fate {
    GoesOn,
    /// It does nothing until then, microseconds.
    Sleeps(u64),
    /// It is gone, and the next begins no earlier than then.
    Ends(u64),
}

/// What dies with a process.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub is_classic: bool,
    pub phase: Phase,
    pub id: String,
    /// The slot whose instance id it uses, if it is static.
    pub instance: Option<usize>,
    /// Its generation or member epoch.
    pub epoch: i32,
    /// The id and the generation in which it was last given an assignment.
    pub synced: (String, i32),
    pub topics: BTreeSet<usize>,
    pub by_regex: bool,
    pub subscribed_us: Option<u64>,
    /// Partitions of each topic when it joined.
    pub partitions: Vec<i32>,
    pub held: BTreeMap<Feed, u64>,
    /// What it was told to give up, and has not.
    pub revoking: BTreeSet<Feed>,
    /// When it sent the last request that began its session anew, if nothing else can end that.
    pub alive_us: Option<u64>,
    /// When it sent the last request that was accepted, and the broker's life then.
    pub accepted: (u64, u64),
    /// Times that it has subscribed anew.
    pub subscriptions: u32,
    /// The broker's life when it was last given a deed.
    pub ordered_in: u64,
    /// It does what its drill says, until it is put out.
    pub misbehaves: bool,
    /// It subscribes to what the coordinator last had of its instance.
    pub is_as_before: bool,
    /// The last epoch in which it was told an assignment without this partition, while it had nothing to give up.
    pub lacked_in: BTreeMap<Feed, i32>,
    /// What its last heartbeat has left the coordinator with: topics, whether by an expression, and partitions.
    pub said: Option<(BTreeSet<usize>, bool, BTreeSet<Feed>)>,
    /// Heartbeats since it has missed an answer, if it ever has.
    pub since_missed: Option<u64>,
    /// When it sent the first of those, microseconds.
    pub retried_us: Option<u64>,
    /// Its heartbeats since the last accepted one, but for those that a loading coordinator has refused.
    pub open_heartbeats: u64,
}

/// What a process subscribes to by name.
pub(super) fn some_topics(choice: &mut Choices) -> BTreeSet<usize> {
    match choice.below(4) {
        0 => [0].into(),
        1 => [1].into(),
        _ => [0, 1].into(),
    }
}

impl Process {
    /// A new one with the same configuration.
    pub fn started_again(&self) -> Process {
        Process {
            is_classic: self.is_classic,
            instance: self.instance,
            topics: self.topics.clone(),
            by_regex: self.by_regex,
            is_as_before: true,
            ..Process::default()
        }
    }

    /// The coordinator has accepted a request of this classic member.
    ///
    /// As in Kafka, no record says that such a member has expired until the next generation is synced. A coordinator that
    /// loads before then takes the member back, although the group's offsets may have been deleted in between.
    pub fn is_accepted(&mut self, sent_us: u64, life: u64, session_us: u64) {
        let (before_us, before_life) = std::mem::replace(&mut self.accepted, (sent_us, life));
        if before_life != life && sent_us > before_us + session_us * 9 / 10 {
            self.subscribed_us = self.subscribed_us.map(|it| it.max(sent_us));
        }
    }

    pub fn instance_id(&self) -> Option<String> {
        self.instance.map(|it| format!("i{it}"))
    }

    /// What it sent may still arrive, after what it sends next.
    pub fn missed_answer(&mut self) {
        (self.said, self.since_missed) = (None, Some(0));
        match self.phase {
            Phase::Joins if !self.is_classic => self.id.clear(),
            Phase::Syncs(_) => self.phase = Phase::Joins,
            _ => {}
        }
        // It may not have heard that it is to give something up, or that it has another epoch or id.
        if !self.is_classic || self.phase != Phase::Works {
            self.alive_us = None;
        }
    }
}
