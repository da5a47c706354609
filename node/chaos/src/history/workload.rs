//! What kind of program the application is, and when it has last done each kind of work.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use seedlog_client::error::first_error;
use seedlog_core::api::{Request, Response};
use seedlog_core::batch::parse_header;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::CONSUMER;

use super::pending::PendingRequest;
use super::produces::parts;
use super::timeline::{Origin, Timeline, push_bounded};
use crate::story::Requests;

/// An instance that has begun no work after so long is a standby.
const START_MAX: Duration = Duration::from_secs(10);
/// How many of the latest times between commits are kept.
const GAPS_MAX: usize = 9;

/// What the latest process of an instance has done.
#[derive(Clone, Debug)]
struct Progress {
    incarnation: u32,
    /// The time of its latest commit, or else of its first request.
    committed_at: Duration,
    /// When it last got records, or had records written.
    worked_at: Option<Duration>,
    has_consumed: bool,
    has_produced: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Workload {
    pub produces: bool,
    /// Whether a Produce has waited for its response.
    pub awaits_acks: bool,
    /// Whether a batch has had no producer id.
    pub lacks_idempotence: bool,
    pub has_transactions: bool,
    pub fetches: bool,
    pub has_consumer_group: bool,
    pub has_queue: bool,
    /// Whether it is a Kafka Streams application, which leaves its transactions to that library.
    pub is_streams: bool,
    /// When a client last got records, had records written, committed, and got partitions.
    pub fetched_at: Option<Duration>,
    pub written_at: Option<Duration>,
    pub committed_at: Option<Duration>,
    pub assigned_at: Option<Duration>,
    /// The times that the latest commits have taken to come.
    commit_gaps: VecDeque<Duration>,
    /// By instance.
    progress: BTreeMap<usize, Progress>,
}

impl Workload {
    /// When a client last got records, or had records written.
    pub fn worked_at(&self) -> Option<Duration> {
        self.fetched_at.max(self.written_at)
    }

    /// When this process last got records, or had records written.
    pub fn worked_in(&self, incarnation: u32) -> Option<Duration> {
        self.progress
            .values()
            .find(|it| it.incarnation == incarnation)?
            .worked_at
    }

    /// The instance that has worked last.
    pub fn busiest(&self) -> usize {
        self.progress
            .iter()
            .max_by_key(|it| it.1.worked_at)
            .map_or(0, |it| *it.0)
    }

    /// The usual time between commits. It is a median, because a stop brings a commit forward, and other faults delay one.
    pub fn commit_interval(&self) -> Option<Duration> {
        let mut gaps = Vec::from_iter(self.commit_gaps.iter().copied());
        gaps.sort();
        gaps.get(gaps.len() / 2).copied()
    }

    /// Whether the application commits, or is of a kind that does.
    pub fn commits(&self) -> bool {
        self.committed_at.is_some()
            || self.has_consumer_group
            || self.has_queue
            || self.has_transactions
    }

    /// Whether an instance has been started, and has yet to begin its work.
    pub fn is_starting(&self, timeline: &Timeline) -> bool {
        let consumes = self.fetches || self.has_consumer_group || self.has_queue;
        timeline.starts.iter().any(|(instance, start)| {
            let has_begun = self.progress.get(instance).is_some_and(|it| {
                it.incarnation == start.incarnation
                    && (it.has_consumed || (it.has_produced && !consumes))
            });
            !has_begun && start.at.elapsed() < START_MAX
        })
    }

    fn progress_of(&mut self, origin: &Origin) -> &mut Progress {
        let new = Progress {
            incarnation: origin.incarnation,
            committed_at: origin.at,
            worked_at: None,
            has_consumed: false,
            has_produced: false,
        };
        let progress = self.progress.entry(origin.instance).or_insert(new.clone());
        if progress.incarnation < origin.incarnation {
            *progress = new;
        }
        progress
    }

    pub(super) fn note_request(&mut self, origin: &Origin, request: &Request) {
        match request {
            Request::Produce(it) => {
                self.produces = true;
                self.awaits_acks |= it.acks != 0;
                let mut headers =
                    parts(it).filter_map(|it| parse_header(it.1.records.as_deref()?).ok());
                self.lacks_idempotence |= headers.any(|it| !it.has_producer());
                self.has_transactions |= it.transactional_id.is_some();
            }
            Request::Fetch(_) => self.fetches = true,
            Request::ShareFetch(_) => (self.fetches, self.has_queue) = (true, true),
            Request::JoinGroup(it) => {
                self.has_consumer_group |= it.protocol_type == CONSUMER;
                self.is_streams |= it.protocols.iter().any(|it| it.name == "stream");
            }
            Request::ConsumerGroupHeartbeat(_) => self.has_consumer_group = true,
            _ => {}
        }
        let progress = self.progress_of(origin);
        progress.has_produced |= matches!(request, Request::Produce(_));
        // A member without partitions only sends heartbeats.
        progress.has_consumed |= match request {
            Request::Fetch(_) | Request::ShareFetch(_) | Request::Heartbeat(_) => true,
            Request::ConsumerGroupHeartbeat(it) => it.member_epoch > 0,
            _ => false,
        };
    }

    /// Notes a Produce that awaits no response.
    pub(super) fn note_unacknowledged(&mut self, origin: &Origin, now: Duration) {
        self.written_at = Some(now);
        self.progress_of(origin).worked_at = Some(now);
    }

    pub(super) fn note_response(
        &mut self,
        call: &PendingRequest,
        response: &Response,
        has_records: bool,
        now: Duration,
    ) {
        let is_refused = first_error(response) != ErrorCode::None;
        if has_records {
            self.fetched_at = Some(now);
        }
        if has_records || (matches!(response, Response::Produce(_)) && !is_refused) {
            self.progress_of(&call.origin).worked_at = Some(now);
        }
        if is_refused {
            return;
        }
        match response {
            Response::Produce(_) => self.written_at = Some(now),
            Response::SyncGroup(_) => self.assigned_at = Some(now),
            Response::ConsumerGroupHeartbeat(it) if it.assignment.is_some() => {
                self.assigned_at = Some(now)
            }
            _ => {}
        }
        if Requests::AnyCommit.contains(&call.request) {
            let before = std::mem::replace(&mut self.progress_of(&call.origin).committed_at, now);
            self.committed_at = Some(now);
            push_bounded(&mut self.commit_gaps, now.saturating_sub(before), GAPS_MAX);
        }
    }
}
