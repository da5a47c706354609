//! A consumer of all partitions. It rewinds to the start now and then, and once more at the end of a run.

use std::collections::BTreeMap;

use seedlog_core::api::{FetchRequest, PartitionFetched, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::consumer::Isolation;

use super::context::{unexpected_response, Context, Outgoing, Route, Routes, Script};
use crate::cluster::history::Phase;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{require, Verdict, Violation};
use crate::cluster::scenario::workload::{EARLIEST, LATEST};

#[derive(Clone, Default)]
pub struct Consumer {
    positions: BTreeMap<PartitionId, i64>,
    phase: Phase,
    /// The partition of the last request. `requested` is its offset, `EARLIEST` or `LATEST`.
    route: Route,
    requested: i64,
    /// The offset and the timestamp of the known record that the last request looks up by time.
    sought: Option<(i64, i64)>,
    /// The lowest log start that the response may report. `least_end` is the lowest log end.
    least_start: i64,
    least_end: i64,
    /// The preferred read replica from the last response. The consumer repeats `fetch` there.
    sent_on: Option<NodeId>,
    fetch: FetchRequest,
}

impl Consumer {
    fn fetched(&mut self, returned: &PartitionFetched, cx: &mut Context) -> Verdict {
        let id = self.route.id;
        let from = self.requested;
        if returned.error == ErrorCode::OffsetOutOfRange {
            let may_be = from < cx.history.log(id).requested_start || from > self.least_end;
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
            self.least_start = 0;
        }
        self.starts_at(returned.log_start_offset, cx)?;
        self.sent_on = Some(returned.preferred_read_replica).filter(|it| it.0 >= 0);
        let compacts = cx.plan.workload.is_compacted(&self.route.name);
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
        self.least_start = 0;
        Some((follower, Request::Fetch(self.fetch.clone())))
    }

    fn fetch_of(&mut self, current_leader_epoch: i32, cx: &mut Context) -> Request {
        let max_bytes = cx.draw.pick(&[2_000, 100_000]);
        self.fetch = self.route.fetch(self.requested, max_bytes);
        self.fetch.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
        self.fetch.max_wait_ms = cx.draw.pick(&[0, 100]);
        if cx.plan.racks > 0 && self.phase == Phase::Chaos {
            self.fetch.rack_id = cx.draw.below(cx.plan.racks).to_string();
        }
        Request::Fetch(self.fetch.clone())
    }

    /// Sometimes picks a record to look up by its timestamp, in a topic from which nothing is deleted.
    fn choose_sought(&self, cx: &mut Context) -> Option<(i64, i64)> {
        let workload = &cx.plan.workload;
        let name = &self.route.name;
        // ListOffsets identifies a topic by name, and a new topic may have taken the name of a deleted one.
        let is_whole = workload.topic_names().contains(&name.as_str())
            && !workload.is_trimmed(name)
            && !workload.is_compacted(name);
        let is_due = self.phase == Phase::Chaos && self.least_end > 0 && cx.draw.chance(1, 2);
        let offset = (is_whole && is_due).then(|| cx.draw.below(self.least_end as u64) as i64)?;
        Some((offset, cx.history.timestamp_at(self.route.id, offset)?))
    }

    fn starts_at(&self, start: i64, cx: &mut Context) -> Verdict {
        let id = self.route.id;
        let least = self.least_start;
        require!(
            cx.history
                .contradicted
                .unless(start >= least, || Fact::LogStart(id)),
            "undeleted",
            "{id:?} starts at {start}, and {least} was acknowledged"
        );
        let requested = cx.history.log(id).requested_start;
        require!(
            cx
                .history
                .contradicted
                .unless(start <= requested, || Fact::record(id, requested)),
            "lost",
            "{id:?} starts at {start}, and neither a request nor retention allows a start beyond {requested}"
        );
        Ok(())
    }

    fn listed(&mut self, offset: i64, cx: &mut Context) -> Verdict {
        let id = self.route.id;
        let least = self.least_end;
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
        if self.requested == EARLIEST {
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
        }
        let is_chaos = self.phase == Phase::Chaos;
        if let Some(call) = self.follower_request(cx) {
            return Some(call);
        }
        let route = cx
            .any_due(routes)
            .filter(|_| is_chaos || self.phase == Phase::Reading)?;
        let id = route.id;
        self.route = route.clone();
        (self.least_start, self.least_end) = if cx.must_be_current(id, route.leader) {
            (cx.history.log(id).start_acked, cx.history.log(id).end())
        } else {
            (0, 0)
        };
        let workload = &cx.plan.workload;
        let is_first = route.name == workload.first_topic();
        self.requested = match self.positions.get(&id) {
            _ if is_chaos && is_first && cx.draw.chance(1, 3) => LATEST,
            Some(position) if !is_chaos || cx.draw.chance(9, 10) => *position,
            _ if workload.is_trimmed(&route.name) => EARLIEST,
            _ => 0,
        };
        let current_leader_epoch = cx.draw.pick(&[-1, route.epoch]);
        self.sought = self.choose_sought(cx);
        if self.requested < 0 || self.sought.is_some() {
            let timestamp = self.sought.map_or(self.requested, |(_, time)| time);
            let mut request = route.list_offsets(timestamp, Isolation::ReadUncommitted);
            if let Request::ListOffsets(it) = &mut request {
                it.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
            }
            return Some((route.leader, request));
        }
        Some((route.leader, self.fetch_of(current_leader_epoch, cx)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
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
