//! A consumer of all partitions. It rewinds to the start now and then, and once more at the end of a run.
//!
//! With `consumer_sessions` it fetches all partitions of a broker in a fetch session, as real consumers do.

use std::collections::BTreeMap;

use seedlog_core::api::{FetchRequest, FetchResponse, PartitionFetched, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::consumer::Isolation;

use super::context::{
    Context, Outgoing, Route, Routes, Script, unexpected_response, usual_timeout_us,
};
use super::fetch_session::FetchSession;
use crate::cluster::history::Phase;
use crate::cluster::history::metadata::{partition_id, rows};
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{EARLIEST, LATEST};

/// What a request says of one partition, and what the consumer knew of it then.
#[derive(Clone, Default)]
struct Requested {
    route: Route,
    /// An offset, `EARLIEST` or `LATEST`.
    offset: i64,
    /// The lowest log start that the response may report. `least_end` is the lowest log end.
    least_start: i64,
    least_end: i64,
}

impl Requested {
    fn new(route: &Route, offset: i64, cx: &mut Context) -> Requested {
        let is_current = i64::from(cx.must_be_current(route.id, route.leader));
        let log = cx.history.log(route.id);
        Requested {
            route: route.clone(),
            offset,
            least_start: is_current * log.start_acked,
            least_end: is_current * log.end(),
        }
    }
}

#[derive(Clone, Default)]
pub struct Consumer {
    positions: BTreeMap<PartitionId, i64>,
    phase: Phase,
    /// The partition of the last request, or the one whose result is being checked.
    requested: Requested,
    /// The offset and the timestamp of the known record that the last request looks up by time.
    sought: Option<(i64, i64)>,
    /// The preferred read replica from the last response. Without a session, the consumer repeats `fetch` there.
    sent_on: Option<NodeId>,
    fetch: FetchRequest,
    sessions: BTreeMap<NodeId, FetchSession>,
    /// The partitions of the last fetch in a session, and the followers that some partitions are read from.
    in_session: BTreeMap<PartitionId, Requested>,
    read_replicas: BTreeMap<PartitionId, NodeId>,
    wait_ms: i32,
}

impl Consumer {
    fn fetched(&mut self, returned: &PartitionFetched, cx: &mut Context) -> Verdict {
        let id = self.requested.route.id;
        let from = self.requested.offset;
        if returned.error == ErrorCode::OffsetOutOfRange {
            let may_be =
                from < cx.history.log(id).requested_start || from > self.requested.least_end;
            let may_be = cx
                .history
                .contradicted
                .unless(may_be, || Fact::record(id, (from - 1).max(0)));
            require!(may_be, "lost", "{id:?}: offset {from} is out of range");
            self.positions.remove(&id);
            return Ok(());
        }
        if returned.error != ErrorCode::None {
            return cx.allows(returned.error, &[]);
        }
        // A fetch of committed records needs no lease. So a former leader may serve some that were deleted since, or
        // redirect the consumer to a follower for them.
        let is_sent_on = returned.preferred_read_replica.0 >= 0 && from < returned.high_watermark;
        if (returned.bytes() > 0 || is_sent_on) && !cx.has_led(id) {
            self.requested.least_start = 0;
        }
        self.starts_at(returned.log_start_offset, cx)?;
        self.sent_on = Some(returned.preferred_read_replica).filter(|it| it.0 >= 0);
        let compacts = cx.plan.workload.is_compacted(&self.requested.route.name);
        let next = cx.history.read(id, from, &returned.records, compacts)?;
        if next > from {
            cx.findings.count("read");
            require!(
                next <= returned.high_watermark,
                "implausible",
                "{id:?}: a fetch reads up to {next}, beyond the high watermark"
            );
        }
        self.positions.insert(id, next);
        if self.phase == Phase::Reading
            && next >= returned.high_watermark.max(cx.history.log(id).end())
        {
            cx.history.done.insert(id);
        }
        Ok(())
    }

    /// Repeats the fetch at a follower, which may lag but must serve only committed records and cause no false reset.
    fn follower_request(&mut self, cx: &mut Context) -> Option<Outgoing> {
        let follower = self.sent_on.take().filter(|_| self.phase == Phase::Chaos)?;
        cx.findings.count("sent-to-follower");
        self.requested.least_start = 0;
        Some((follower, Request::Fetch(self.fetch.clone())))
    }

    fn fetch_of(&mut self, current_leader_epoch: i32, cx: &mut Context) -> Request {
        let max_bytes = cx.draw.pick(&[2_000, 100_000]);
        self.fetch = self.requested.route.fetch(self.requested.offset, max_bytes);
        self.fetch.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
        self.fetch.max_wait_ms = cx.draw.pick(&[0, 100]);
        if cx.plan.racks > 0 && self.phase == Phase::Chaos {
            self.fetch.rack_id = cx.draw.below(cx.plan.racks).to_string();
        }
        Request::Fetch(self.fetch.clone())
    }

    /// Fetches all partitions from the broker that serves the chosen one. The consumer pauses a few of the others.
    fn fetch_in_session(&mut self, routes: &Routes, cx: &mut Context) -> Outgoing {
        let (chosen, is_chaos) = (self.requested.route.id, self.phase == Phase::Chaos);
        let source = |it: &Route| self.read_replicas.get(&it.id).copied().unwrap_or(it.leader);
        let (node, mut wanted) = (source(&self.requested.route), BTreeMap::new());
        self.in_session.clear();
        for route in routes.values().filter(|it| source(it) == node) {
            let is_paused =
                cx.history.done.contains(&route.id) || (is_chaos && cx.draw.chance(1, 30));
            let Some(offset) = self
                .positions
                .get(&route.id)
                .filter(|_| route.id == chosen || !is_paused)
            else {
                continue;
            };
            let mut requested = Requested::new(route, *offset, cx);
            if node != route.leader {
                cx.findings.count("sent-to-follower");
                requested.least_start = 0;
            }
            wanted.insert(route.id, (*offset, route.epoch));
            self.in_session.insert(route.id, requested);
        }
        // A consumer returns to the leader now and then, as after a refresh of its metadata.
        self.read_replicas.retain(|_, _| cx.draw.chance(9, 10));
        self.sessions
            .retain(|_, _| !is_chaos || cx.draw.chance(29, 30));
        self.wait_ms = cx.draw.pick(if is_chaos {
            &[0, 100, 100, 500, 1_500]
        } else {
            &[0, 100]
        });
        let session = self
            .sessions
            .entry(node)
            .or_insert_with(|| FetchSession::new(cx));
        (node, Request::Fetch(session.request(&wanted, self.wait_ms)))
    }

    /// Returns whether the consumer's metadata may still be right.
    fn fetched_in_session(
        &mut self,
        response: &FetchResponse,
        cx: &mut Context,
    ) -> Result<bool, Violation> {
        let (node, mut is_current) = (cx.call.node, true);
        let session = self.sessions.entry(node).or_default();
        session.on_response(response, cx)?;
        if !session.is_open() {
            self.sessions.remove(&node);
        }
        for (topic, returned) in rows(&response.topics) {
            let id = partition_id(topic.id, returned.index);
            let text = || {
                (
                    "session",
                    format!("{id:?} is returned twice, or is not in the session"),
                )
            };
            self.requested = self.in_session.remove(&id).ok_or_else(text)?;
            self.fetched(returned, cx)?;
            self.read_replicas
                .extend(self.sent_on.take().map(|it| (id, it)));
            if returned.error != ErrorCode::None {
                self.read_replicas.remove(&id);
                is_current = false;
            }
        }
        Ok(is_current)
    }

    /// Sometimes picks a record to look up by its timestamp, in a topic from which nothing is deleted.
    fn choose_sought(&self, cx: &mut Context) -> Option<(i64, i64)> {
        let workload = &cx.plan.workload;
        let name = &self.requested.route.name;
        // ListOffsets identifies a topic by name, and a new topic may have taken the name of a deleted one.
        let is_whole = workload.topic_names().contains(&name.as_str())
            && !workload.is_trimmed(name)
            && !workload.is_compacted(name);
        let is_due =
            self.phase == Phase::Chaos && self.requested.least_end > 0 && cx.draw.chance(1, 2);
        let offset =
            (is_whole && is_due).then(|| cx.draw.below(self.requested.least_end as u64) as i64)?;
        Some((
            offset,
            cx.history.timestamp_at(self.requested.route.id, offset)?,
        ))
    }

    fn starts_at(&self, start: i64, cx: &mut Context) -> Verdict {
        let id = self.requested.route.id;
        let least = self.requested.least_start;
        require!(
            cx.history
                .contradicted
                .unless(start >= least, || Fact::LogStart(id)),
            "undeleted",
            "{id:?} starts at {start}, and {least} was acknowledged"
        );
        let requested = cx.history.log(id).requested_start;
        require!(
            cx.history
                .contradicted
                .unless(start <= requested, || Fact::record(id, requested)),
            "lost",
            "{id:?} starts at {start}, and neither a request nor retention allows a start beyond {requested}"
        );
        Ok(())
    }

    fn listed(&mut self, offset: i64, cx: &mut Context) -> Verdict {
        let id = self.requested.route.id;
        let least = self.requested.least_end;
        if let Some((known, timestamp)) = self.sought {
            cx.findings.count("looked-up");
            let is_old = cx
                .history
                .timestamp_at(id, offset)
                .is_some_and(|it| it < timestamp);
            let is_right = (0..=known).contains(&offset) && !is_old;
            require!(
                cx.history
                    .contradicted
                    .unless(is_right, || Fact::record(id, known)),
                "wrong-time",
                "{id:?}: a lookup of the timestamp of offset {known} returns offset {offset}"
            );
            return Ok(());
        }
        if self.requested.offset == EARLIEST {
            self.positions.insert(id, offset);
            return self.starts_at(offset, cx);
        }
        require!(
            cx.history
                .contradicted
                .unless(offset >= least, || Fact::record(id, least - 1)),
            "end-back",
            "{id:?} ends at {offset}, and did at {least}"
        );
        Ok(())
    }
}

impl Script for Consumer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if std::mem::replace(&mut self.phase, cx.history.phase) != self.phase {
            self.positions.clear();
            self.sessions.clear();
            self.read_replicas.clear();
        }
        let is_chaos = self.phase == Phase::Chaos;
        if let Some(call) = self.follower_request(cx) {
            return Some(call);
        }
        let route = cx
            .any_due(routes)
            .filter(|_| is_chaos || self.phase == Phase::Reading)?;
        let id = route.id;
        let workload = &cx.plan.workload;
        let is_first = route.name == workload.first_topic();
        let offset = match self.positions.get(&id) {
            _ if is_chaos && is_first && cx.draw.chance(1, 3) => LATEST,
            Some(position) if !is_chaos || cx.draw.chance(9, 10) => *position,
            _ if workload.is_trimmed(&route.name) => EARLIEST,
            _ => 0,
        };
        self.requested = Requested::new(route, offset, cx);
        self.wait_ms = 0;
        let current_leader_epoch = cx.draw.pick(&[-1, route.epoch]);
        self.sought = self.choose_sought(cx);
        if self.requested.offset < 0 || self.sought.is_some() {
            let timestamp = self.sought.map_or(self.requested.offset, |(_, time)| time);
            let mut request = route.list_offsets(timestamp, Isolation::ReadUncommitted);
            if let Request::ListOffsets(it) = &mut request {
                it.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
            }
            return Some((route.leader, request));
        }
        if cx.plan.consumer_sessions > 0 {
            self.positions.insert(id, offset);
            return Some(self.fetch_in_session(routes, cx));
        }
        Some((route.leader, self.fetch_of(current_leader_epoch, cx)))
    }

    fn timeout_us(&self, cx: &mut Context) -> u64 {
        usual_timeout_us(cx) + 1_000 * self.wait_ms as u64
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.sessions.remove(&cx.call.node);
        self.read_replicas.retain(|_, it| *it != cx.call.node);
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
            Response::Fetch(returned) if cx.plan.consumer_sessions > 0 => {
                self.fetched_in_session(&returned, cx)
            }
            Response::Fetch(returned) => {
                cx.allows(returned.error, &[])?;
                let returned = &returned.topics[0].partitions[0];
                self.fetched(returned, cx)
                    .map(|()| returned.error == ErrorCode::None)
            }
            Response::ListOffsets(returned) => match returned.topics[0].partitions[0] {
                returned if returned.error == ErrorCode::None => {
                    self.listed(returned.offset, cx).map(|()| true)
                }
                returned => cx.allows(returned.error, &[]).map(|()| false),
            },
            other => Err(unexpected_response(&other)),
        }
    }
}
