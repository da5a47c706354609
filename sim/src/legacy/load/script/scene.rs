//! What all scripts share: the topics and times of their world, and what explains an answer.

use seedlog_core::api::*;
use seedlog_core::config::Settings;
use seedlog_core::error_code::ErrorCode;

use crate::legacy::check::groups::Broken;
use crate::legacy::check::history::History;
use crate::legacy::load::moment::{Moment, SLOW_US};
use crate::legacy::load::ops::topic_name;
use crate::legacy::plan::{Choices, Feature, Plan};

/// The numbers of the topics that groups read begin here.
pub const FEEDS_FROM: usize = 100;
/// The number of the compacted topic.
pub const KEYED: usize = 200;
/// The number of `__consumer_offsets`.
pub const OFFSETS: usize = 300;

/// Groups with members. The operator has one more to itself.
pub(super) const GROUPS: usize = 2;
pub(super) const MEMBERS: usize = 3;
/// The topic that a drill makes, and that only regular expressions match. Members subscribe to those below it by name.
pub(super) const LATE: usize = 2;
/// The topic that no member reads.
pub(super) const OWN: usize = 3;
pub(super) const FIRST_PARTITIONS: i32 = 3;
pub(super) const MOST_PARTITIONS: i32 = 6;
pub(super) const OFFSETS_PARTITIONS: u32 = 3;
pub(super) const SESSION_MS: u64 = 1_000;
pub(super) const SESSION_US: u64 = SESSION_MS * 1_000;
pub(super) const REBALANCE_MS: u64 = 2_000;
pub(super) const HEARTBEAT_MS: u64 = 150;
/// A coordinator serves within this time after a trouble has ended.
const LOADS_US: u64 = 2_000_000;
/// What scripts wait for has happened so long after the last fault, microseconds.
pub(super) const PATIENCE_US: u64 = 40_000_000;

/// The broker's settings in this plan: with groups, times in which they come and go within a run.
pub fn settings(plan: &Plan) -> Settings {
    if !plan.features.contains(&Feature::Groups) {
        return Settings::DEFAULT;
    }
    Settings {
        offsets_check_ms: if plan.idle_hours > 0 { 600_000 } else { 700 },
        ..short_sessions()
    }
}

/// Settings under which members come and go within a run.
pub(crate) fn short_sessions() -> Settings {
    Settings {
        initial_rebalance_delay_ms: 100,
        min_session_ms: SESSION_MS,
        consumer_session_ms: SESSION_MS,
        consumer_heartbeat_ms: HEARTBEAT_MS,
        offsets_check_ms: 700,
        offsets_retention_minutes: i32::MAX as u64,
        offsets_partitions: OFFSETS_PARTITIONS.into(),
        offsets_segment_bytes: 6_000,
        ..Settings::DEFAULT
    }
}

/// What a script does next.
#[derive(Clone, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "it is returned and taken apart, never kept"
)]
pub enum Next {
    /// It sends this, at this version or the highest.
    Send(Request, Option<(i16, i16)>),
    /// It does nothing until then, microseconds.
    Wait(u64),
    /// It has ended.
    Done,
}

/// What a script sees of the world.
pub struct Scene<'a> {
    /// What all clients know.
    pub history: &'a mut History,
    /// The time, and when the request was sent if there is an answer.
    pub at: Moment<'a>,
    /// Its choices for this step.
    pub choice: Choices,
    /// When the last fault is over, microseconds: scripts do no more mischief from then on.
    pub calm_us: u64,
    /// The plan has no faults.
    pub is_quiet: bool,
}

impl Scene<'_> {
    pub(super) fn is_calm(&self) -> bool {
        self.at.now_us >= self.calm_us
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.at.now_us > self.calm_us + PATIENCE_US
    }

    pub(super) fn interval(&self) -> (u64, u64) {
        (self.at.sent_us, self.at.now_us)
    }

    pub(super) fn judge(&mut self, verdict: Result<(), Broken>) {
        if let Err((rule, text)) = verdict {
            self.history.violate(rule, text);
        }
    }

    pub(super) fn unexpected(&mut self, what: &str, error: ErrorCode) {
        self.history
            .violate("unexpected-error", format!("{what}: {}", error.name()));
    }

    /// A call that writes has waited as long as the broker lets it.
    pub(super) fn has_timed_out(&self, error: ErrorCode) -> bool {
        let (sent_us, now_us) = self.interval();
        error == ErrorCode::RequestTimedOut
            && self.at.troubles.waited_us(sent_us, now_us) >= SLOW_US
    }

    /// The coordinator of this group is absent or has given up, and a trouble explains that. The request may count or not.
    pub(super) fn is_away(&mut self, group: usize, error: ErrorCode) -> bool {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        let is_away = matches!(
            error,
            CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator
        );
        if is_away {
            self.history.mark("coordinator-away");
        }
        let (since_us, now_us) = (self.at.sent_us.saturating_sub(LOADS_US), self.at.now_us);
        let is_explained =
            self.at.troubles.is_disturbed_since(since_us, now_us) || self.is_damaged(group);
        (is_away && is_explained) || self.has_timed_out(error)
    }

    /// Records of this group were damaged on the disk: its coordinator may never load again.
    pub(super) fn is_damaged(&self, group: usize) -> bool {
        let index = seedlog_core::group::partition_of(&group_name(group), OFFSETS_PARTITIONS);
        self.at.troubles.is_damaged((OFFSETS, index as i32), -1)
    }
}

/// How long the broker may keep this request waiting for others, microseconds.
pub fn waits_us(request: &Request) -> u64 {
    match request {
        Request::JoinGroup(_) | Request::SyncGroup(_) => (REBALANCE_MS + SESSION_MS) * 1_000,
        Request::Fetch(fetch) => fetch.max_wait_ms as u64 * 1_000,
        _ => 0,
    }
}

pub(crate) fn group_name(group: usize) -> String {
    format!("g{group}")
}

pub(super) fn feed_name(topic: usize) -> String {
    topic_name(FEEDS_FROM + topic)
}

pub(super) fn feed_named(name: &str) -> Option<usize> {
    name.strip_prefix("topic-")?
        .parse::<usize>()
        .ok()?
        .checked_sub(FEEDS_FROM)
}

pub(super) fn create(topic: usize, partitions: i32, configs: &[(&str, &str)]) -> Next {
    let topic = NewTopic {
        name: topic_name(topic),
        partitions,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: configs
            .iter()
            .map(|(name, value)| NewConfig::new(name, value))
            .collect(),
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1_000,
        validate_only: false,
    };
    Next::Send(Request::CreateTopics(request), None)
}

/// The topic is there, by this request or an earlier one.
pub(super) fn is_created(response: &CreateTopicsResponse, scene: &mut Scene) -> bool {
    match response.topics[0].error {
        ErrorCode::None | ErrorCode::TopicAlreadyExists => return true,
        error if scene.has_timed_out(error) => {}
        error => scene.unexpected("CreateTopics", error),
    }
    false
}
