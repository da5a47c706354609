//! The history of a run: what clients have sent, what they were told, and which faults have struck.
//!
//! Every part has a bound. When one is reached, the history forgets old events or stops tracking new names. That can
//! hide a finding, but never causes one.

mod acknowledgements;
mod assignments;
mod commits;
mod fetches;
mod members;
mod moments;
mod names;
mod offset_set;
mod pending;
mod produces;
mod timeline;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;

use crate::story::Fault;
use assignments::Assignments;
pub use commits::{Commits, FIRST_COMMIT, Group};
pub use fetches::Fetches;
pub use members::Members;
pub use moments::{Moment, is_pause, is_refused_for_good};
pub use names::{Name, Names};
use pending::Outcome;
pub use pending::{Connection, PendingRequest, Setting};
pub use produces::{Fingerprint, Produces, TrackedBatch, parts};
use timeline::ErrorResponse;
pub use timeline::{Activity, Lane, Operation, Origin, Strike, Timeline, push_bounded};
pub use workload::Workload;

#[derive(Clone, Debug, Default)]
pub struct History {
    pub timeline: Timeline,
    pub names: Names,
    pub produces: Produces,
    pub fetches: Fetches,
    pub commits: Commits,
    pub members: Members,
    assignments: Assignments,
    pub workload: Workload,
    /// How often faults have met each dangerous moment.
    pub tries: BTreeMap<Moment, u32>,
    /// For the moments that a change of partitions completes, the time of the last fault that has counted.
    counted: BTreeMap<Moment, Duration>,
    /// When a member last lost a partition.
    lost_at: Option<Duration>,
    /// The first sign of each risky setting.
    pub settings: BTreeMap<(Setting, Name), Activity>,
    /// The client that last took each transactional id.
    pub transactional_ids: BTreeMap<Name, Name>,
}

impl History {
    /// The moments that endanger the application, each with its tries.
    pub fn moments(&self) -> Vec<(Moment, u32)> {
        let all = Moment::NAMES.iter().map(|it| it.1);
        let listed = all.filter(|it| it.endangers(&self.workload, self.timeline.starts.len()));
        listed
            .map(|it| (it, self.tries.get(&it).copied().unwrap_or(0)))
            .collect()
    }

    /// Records that a fault has struck. [`Timeline::end`] records its end.
    pub fn strike(&mut self, strike: Strike) -> Arc<Strike> {
        if let Some(moment) = Moment::met_by(&strike, &self.timeline, &self.workload) {
            *self.tries.entry(moment).or_default() += 1;
        }
        // A join is recorded once it is answered, and a member may hear of it sooner.
        if matches!(strike.fault, Fault::Rebalance(_)) && self.lost_at >= Some(strike.at) {
            self.count_once(Moment::Rebalance, strike.at);
        }
        let strike = Arc::new(strike);
        self.timeline.strike(strike.clone());
        strike
    }

    /// Counts a try for the fault of this time, unless it has counted.
    fn count_once(&mut self, moment: Moment, at: Duration) {
        if self.counted.insert(moment, at) != Some(at) {
            *self.tries.entry(moment).or_default() += 1;
        }
    }

    /// A request has arrived.
    pub fn request(
        &mut self,
        connection: &mut Connection,
        client_id: &str,
        request: Request,
    ) -> PendingRequest {
        if *connection.client != *client_id {
            connection.client = timeline::client_name(client_id);
        }
        let origin = self
            .timeline
            .origin(&connection.client, connection.instance);
        self.workload.note_request(&origin, &request);
        self.members.note_request(&self.timeline, &origin, &request);
        self.commits
            .note_request(&mut self.names, &origin, &request);
        let is_repeated_commit = self.commits.is_repeated(&mut self.names, &request);
        let mut floors = Vec::new();
        match &request {
            Request::Produce(it) => floors = self.produces.floors(&mut self.names, it),
            Request::InitProducerId(it) => {
                let id = it
                    .transactional_id
                    .as_deref()
                    .and_then(|it| self.names.name(it));
                self.transactional_ids
                    .extend(id.map(|it| (it, origin.client.clone())));
            }
            _ => {}
        }
        PendingRequest {
            origin,
            request,
            is_forwarded: false,
            is_repeated_commit,
            floors,
        }
    }

    /// The client gets this response, or none because its connection has closed.
    pub fn outcome(
        &mut self,
        connection: &mut Connection,
        call: &PendingRequest,
        response: Option<&Response>,
    ) {
        let fetched = self.fetches.records;
        let mut outcome = Outcome {
            connection,
            call,
            response,
            names: &mut self.names,
            timeline: &mut self.timeline,
            settings: &mut self.settings,
        };
        match (&call.request, response) {
            (Request::Produce(it), _) => self.produces.record(&mut outcome, it),
            (Request::Fetch(it), Some(Response::Fetch(fetched))) => {
                self.fetches.record(&mut outcome, it, fetched)
            }
            (Request::OffsetCommit(_) | Request::TxnOffsetCommit(_), _) => {
                self.commits.record(&mut outcome, &self.fetches)
            }
            (Request::ShareFetch(it), _) => {
                self.commits
                    .record_acknowledgements(&mut outcome, &it.topics);
                if let Some(Response::ShareFetch(fetched)) = response {
                    let partitions = self.fetches.record_acquired(&mut outcome, fetched);
                    self.commits.note_queues(&mut outcome, partitions);
                }
            }
            (Request::ShareAcknowledge(it), _) => self
                .commits
                .record_acknowledgements(&mut outcome, &it.topics),
            (_, Some(Response::Metadata(it))) => self.names.learn(it),
            (_, Some(Response::JoinGroup(it))) if it.error == ErrorCode::None => {
                let text = format!("joins generation {} of its group", it.generation_id);
                self.timeline
                    .note(Lane::Client(call.origin.client.clone()), text);
            }
            _ => self.forget_deleted(call, response),
        }
        if let Some(response) = response {
            let (now, has_records) = (self.timeline.now(), self.fetches.records > fetched);
            self.workload
                .note_response(call, response, has_records, now);
            self.note_assignment(call, response);
            self.note_errors(call, response);
        } else if matches!(&call.request, Request::Produce(it) if it.acks == 0) {
            self.workload
                .note_unacknowledged(&call.origin, self.timeline.now());
        }
    }

    fn note_assignment(&mut self, call: &PendingRequest, response: &Response) {
        let (names, timeline) = (&mut self.names, &self.timeline);
        let change = self
            .assignments
            .note_response(names, timeline, call, response);
        if change.has_lost {
            self.lost_at = Some(timeline.now());
        }
        if let Some((moment, at)) = Moment::completed_by(change, &call.origin, timeline) {
            self.count_once(moment, at);
        }
    }

    fn note_errors(&mut self, call: &PendingRequest, response: &Response) {
        let mut errors = BTreeSet::new();
        response.for_each_error(|code| _ = errors.insert(code));
        // Every new member gets this one.
        errors.remove(&ErrorCode::MemberIdRequired);
        for code in errors {
            let api = call.request.api().name;
            let text = format!("{api} gets {}", code.name());
            let (origin, at) = (call.origin.clone(), self.timeline.now());
            let error = ErrorResponse {
                origin,
                at,
                api,
                code,
            };
            self.timeline
                .last_errors
                .insert(call.origin.instance, error);
            self.timeline
                .note(Lane::Client(call.origin.client.clone()), text);
        }
    }

    /// Forgets what a request may have deleted, so that a new topic or group of the same name starts afresh.
    fn forget_deleted(&mut self, call: &PendingRequest, response: Option<&Response>) {
        let (mut errors, mut is_in_doubt) = (0, false);
        response.inspect(|it| {
            it.for_each_error(|code| {
                errors += 1;
                is_in_doubt |= code == ErrorCode::RequestTimedOut;
            })
        });
        let is_refused = |items: usize| errors >= items && !is_in_doubt;
        match &call.request {
            Request::DeleteTopics(it) if !is_refused(it.topics.len()) => {
                for topic in &it.topics {
                    let name = topic.name.clone().or_else(|| self.names.topic_of(topic.id));
                    self.forget_topic(&name.unwrap_or_default());
                }
            }
            Request::DeleteGroups(it) if !is_refused(it.groups.len()) => it
                .groups
                .iter()
                .for_each(|it| self.commits.forget_group(it)),
            Request::OffsetDelete(it) => self.commits.forget_group(&it.group_id),
            _ => {}
        }
    }

    fn forget_topic(&mut self, topic: &str) {
        self.names.forget_topic(topic);
        self.produces.forget_topic(topic);
        self.fetches.forget_topic(topic);
        self.commits.forget_topic(topic);
        self.timeline.forget_topic(topic);
    }
}
