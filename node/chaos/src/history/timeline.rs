//! The latest events of a run, with their times.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::TopicPartition;

use super::names::{Name, Partition};
use super::offset_set::OffsetSet;
use crate::story::{Cue, Fault, Planned};

/// The most characters of a client id that are kept.
const CLIENT_ID_CHARS: usize = 64;
const STRIKES_MAX: usize = 2_000;
const NOTES_MAX: usize = 1_000;
const ACTIVITIES_MAX: usize = 100_000;
/// A client's note is counted with an equal one among so many before it.
const REPEAT_WINDOW: usize = 4;
/// A consumer has rejoined its group and committed within about this time.
const RECENT: Duration = Duration::from_secs(5);

/// Who has sent a request, and when.
#[derive(Clone, Debug)]
pub struct Origin {
    pub client: Name,
    pub at: Duration,
    pub instance: usize,
    /// Names the instance's process. Each start of any instance takes the next number.
    pub incarnation: u32,
}

/// Whom an event concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Node(usize),
    App,
    Client(Name),
}

impl Lane {
    pub fn client(id: &str) -> Lane {
        Lane::Client(client_name(id))
    }
}

pub(super) fn client_name(id: &str) -> Name {
    String::from_iter(id.chars().take(CLIENT_ID_CHARS)).into()
}

/// A fault that has struck.
#[derive(Debug)]
pub struct Strike {
    pub at: Duration,
    /// The fault's word, such as `crash`.
    pub name: &'static str,
    pub fault: Fault,
    pub on: Option<Cue>,
    /// The time that its line gives it.
    pub lasts: Option<Duration>,
    /// The incarnation that it has struck, if it has struck the application.
    pub incarnation: Option<u32>,
    /// Its line, and what it has struck if the line does not say that.
    pub text: String,
    pub lanes: Vec<Lane>,
    pub until: OnceLock<Duration>,
}

impl Strike {
    pub fn new(planned: &Planned, at: Duration, lanes: Vec<Lane>) -> Strike {
        Strike {
            at,
            name: planned.name,
            fault: planned.fault.clone(),
            on: planned.on,
            lasts: planned.lasts,
            incarnation: None,
            text: planned.text.clone(),
            lanes,
            until: OnceLock::new(),
        }
    }

    /// Whether the fault has changed the members of a group.
    pub fn is_rebalance(&self) -> bool {
        matches!(self.fault, Fault::Evict(_) | Fault::Rebalance(_))
    }

    /// Whether the fault was in effect at this time.
    pub fn covers(&self, time: Duration) -> bool {
        self.at <= time && self.until.get().is_none_or(|it| time <= *it)
    }
}

/// The latest process of an instance of the command.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub incarnation: u32,
    pub at: Instant,
}

/// An error that a client has got.
#[derive(Clone, Debug)]
pub struct ErrorResponse {
    pub origin: Origin,
    pub at: Duration,
    pub api: &'static str,
    pub code: ErrorCode,
}

/// An event that is no fault.
#[derive(Clone, Debug)]
pub struct Note {
    pub at: Duration,
    pub lane: Lane,
    pub text: String,
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Produce,
    Fetch,
    /// It names the group. A share group commits the records that it accepts.
    Commit(Name),
    /// It names the share group.
    Reject(Name),
}

/// Records that a client has written, been sent, committed or rejected.
#[derive(Clone, Debug)]
pub struct Activity {
    pub origin: Origin,
    pub operation: Operation,
    pub partition: Partition,
    pub offsets: Range<i64>,
}

#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The time of the first request, from which all times count.
    pub began: Option<Instant>,
    /// By instance. It is empty without a command.
    pub starts: BTreeMap<usize, Start>,
    pub strikes: VecDeque<Arc<Strike>>,
    /// How many faults of each name have struck.
    pub counts: BTreeMap<&'static str, u64>,
    /// How many of those have struck the application.
    pub app_counts: BTreeMap<&'static str, u64>,
    /// The faults that have killed an incarnation of the application.
    pub kills: BTreeMap<u32, Arc<Strike>>,
    pub notes: VecDeque<Note>,
    /// By instance.
    pub last_errors: BTreeMap<usize, ErrorResponse>,
    pub activities: VecDeque<Activity>,
    /// Whether older activities were dropped.
    pub is_truncated: bool,
}

pub fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, most: usize) {
    if queue.len() == most {
        queue.pop_front();
    }
    queue.push_back(item);
}

impl Timeline {
    pub fn now(&self) -> Duration {
        self.began.map(|it| it.elapsed()).unwrap_or_default()
    }

    pub fn incarnation_of(&self, instance: usize) -> u32 {
        self.starts.get(&instance).map_or(0, |it| it.incarnation)
    }

    /// Whether the latest process of its instance has sent this request.
    pub fn is_current(&self, origin: &Origin) -> bool {
        origin.incarnation == self.incarnation_of(origin.instance)
    }

    /// Records that a process of this instance starts now.
    pub fn start(&mut self, instance: usize) {
        let next = self.starts.values().map(|it| it.incarnation + 1).max();
        let (incarnation, at) = (next.unwrap_or(0), Instant::now());
        self.starts.insert(instance, Start { incarnation, at });
    }

    pub(super) fn origin(&mut self, client: &Name, instance: usize) -> Origin {
        self.began.get_or_insert_with(Instant::now);
        Origin {
            client: client.clone(),
            at: self.now(),
            instance,
            incarnation: self.incarnation_of(instance),
        }
    }

    pub(super) fn strike(&mut self, strike: Arc<Strike>) {
        *self.counts.entry(strike.name).or_default() += 1;
        if strike.fault.of_app().is_some() {
            *self.app_counts.entry(strike.name).or_default() += 1;
        }
        // A fault is recorded once it is in effect, so a quicker one may have overtaken it.
        let position = self.strikes.partition_point(|it| it.at <= strike.at);
        self.strikes.insert(position, strike);
        if self.strikes.len() > STRIKES_MAX {
            self.strikes.pop_front();
        }
    }

    pub fn end(&self, strike: &Strike) {
        strike.until.get_or_init(|| self.now());
    }

    /// Records that this fault kills the application.
    pub fn kill(&mut self, strike: &Arc<Strike>) {
        self.kills
            .extend(strike.incarnation.map(|it| (it, strike.clone())));
        if self.kills.len() > STRIKES_MAX {
            self.kills.pop_first();
        }
    }

    /// The latest fault that passes the filter.
    pub fn last_strike(&self, filter: impl Fn(&Strike) -> bool) -> Option<Arc<Strike>> {
        self.strikes.iter().rev().find(|it| filter(it)).cloned()
    }

    /// The fault before a client's request. A recent one that has changed a group's members explains more than others.
    pub fn cause_of(&self, origin: &Origin) -> Option<Arc<Strike>> {
        let is_recent = |it: &Strike| {
            it.at <= origin.at && it.until.get().is_none_or(|it| *it + RECENT >= origin.at)
        };
        let of_members =
            self.last_strike(|it| is_recent(it) && (it.is_rebalance() || it.lanes == [Lane::App]));
        of_members.or_else(|| self.last_strike(|it| it.at <= origin.at))
    }

    /// The activities in one partition, from the oldest on.
    pub fn activities_in<'a, 'k>(
        &'a self,
        key: &'k TopicPartition,
    ) -> impl DoubleEndedIterator<Item = &'a Activity> + use<'a, 'k> {
        self.activities
            .iter()
            .filter(move |it| *it.partition == *key)
    }

    /// The parts of a range that no activity with this operation covers.
    pub fn gaps(
        &self,
        operation: &Operation,
        key: &TopicPartition,
        within: Range<i64>,
    ) -> Vec<Range<i64>> {
        let mut covered = OffsetSet::default();
        for it in self
            .activities_in(key)
            .filter(|it| it.operation == *operation)
        {
            covered.insert(it.offsets.start.max(within.start)..it.offsets.end.min(within.end));
        }
        covered.gaps(within)
    }

    pub fn note(&mut self, lane: Lane, text: String) {
        let (at, last_fault) = (self.now(), self.strikes.back().map(|it| it.at));
        let window = if lane == Lane::App { 0 } else { REPEAT_WINDOW };
        let mut recent = self.notes.iter_mut().rev().take(window);
        match recent.find(|it| it.lane == lane && it.text == text && Some(it.at) >= last_fault) {
            Some(equal) => equal.count += 1,
            None => push_bounded(
                &mut self.notes,
                Note {
                    at,
                    lane,
                    text,
                    count: 1,
                },
                NOTES_MAX,
            ),
        }
    }

    pub(super) fn record(&mut self, activity: Activity) {
        self.is_truncated |= self.activities.len() == ACTIVITIES_MAX;
        push_bounded(&mut self.activities, activity, ACTIVITIES_MAX);
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.activities.retain(|it| it.partition.topic != topic);
    }
}
