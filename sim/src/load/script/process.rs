//! What a member of a group knows, and forgets when it dies.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::MemberAssignment;

use crate::check::groups::Feed;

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
}

impl Process {
    pub fn instance_id(&self) -> Option<String> {
        self.instance.map(|it| format!("i{it}"))
    }

    /// What it sent may still arrive, after what it sends next.
    pub fn missed_answer(&mut self) {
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
