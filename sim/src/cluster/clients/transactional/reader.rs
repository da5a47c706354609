//! A consumer that reads any replica from any offset, at either isolation level. At the end of a run, it reads all
//! committed records.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::consumer::Isolation;
use seedlog_net::records::Record;

use crate::cluster::clients::context::{
    Context, Outgoing, Route, Routes, Script, unexpected_response,
};
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::workload::LATEST;

pub const READ_COMMITTED: i8 = 1;

/// One Fetch, or one ListOffsets for the last stable offset if the position is [`LATEST`].
#[derive(Clone, Default)]
pub struct Fetching {
    pub route: Route,
    position: i64,
    isolation: i8,
    /// The log end and the last stable offset that clients knew before the request, if the broker must be up to date.
    known: Option<(i64, i64)>,
    high_watermark: i64,
}

impl Fetching {
    pub fn new(route: &Route, position: i64, isolation: i8) -> Fetching {
        Fetching {
            route: route.clone(),
            position,
            isolation,
            known: None,
            high_watermark: i64::MAX,
        }
    }

    pub fn call(&mut self, node: NodeId, cx: &mut Context) -> Outgoing {
        let id = self.route.id;
        let is_current = node == self.route.leader && cx.must_be_current(id, node);
        let log = cx.history.log(id);
        self.known = is_current.then(|| (log.end(), log.stable));
        if self.position == LATEST {
            return (
                node,
                self.route.list_offsets(LATEST, Isolation::ReadCommitted),
            );
        }
        let max_bytes = cx.draw.pick(&[300, 2_000, 20_000, 20_000]);
        let mut request = self.route.fetch(self.position, max_bytes);
        request.max_wait_ms = cx.draw.pick(&[0, 100, 300]);
        request.isolation = self.isolation;
        (node, Request::Fetch(request))
    }

    /// Checks the response. On success, returns its committed records and the next position.
    pub fn on_response(
        &mut self,
        response: &Response,
        cx: &mut Context,
    ) -> Result<Option<(Vec<Record>, i64)>, Violation> {
        match response {
            Response::Fetch(returned) => {
                cx.allows(returned.error, &[])?;
                let returned = &returned.topics[0].partitions[0];
                match returned.error {
                    ErrorCode::None | ErrorCode::OffsetOutOfRange => {
                        self.fetched(returned, cx).map(Some)
                    }
                    error => cx.allows(error, &[]).map(|()| None),
                }
            }
            Response::ListOffsets(returned) => match returned.topics[0].partitions[0] {
                returned if returned.error == ErrorCode::None => {
                    Ok(Some((Vec::new(), self.listed(returned.offset, cx)?)))
                }
                returned => cx.allows(returned.error, &[]).map(|()| None),
            },
            other => Err(unexpected_response(other)),
        }
    }

    fn fetched(
        &mut self,
        returned: &PartitionFetched,
        cx: &mut Context,
    ) -> Result<(Vec<Record>, i64), Violation> {
        let id = self.route.id;
        let from = self.position;
        if returned.error == ErrorCode::OffsetOutOfRange {
            let log = cx.history.log(id);
            let is_deleted = from < log.requested_start;
            require!(
                is_deleted || self.known.is_none_or(|(end, _)| from > end),
                "lost",
                "{id:?}: offset {from} is out of range"
            );
            // The reader skips what may be deleted. Markers may follow the last record that clients know.
            let next = (from + 1).max(log.requested_start.min(log.end()));
            return Ok((Vec::new(), if is_deleted { next } else { from }));
        }
        self.high_watermark = returned.high_watermark;
        let compacts = cx.plan.workload.is_compacted(&self.route.name);
        let next = cx.history.read(id, from, &returned.records, compacts)?;
        if self.isolation != READ_COMMITTED {
            require!(
                returned.aborted.iter().flatten().next().is_none(),
                "answer-shape",
                "{id:?}: a read_uncommitted fetch lists {}",
                returned.aborted.words()
            );
            return Ok((Vec::new(), next));
        }
        let records = cx.history.read_committed(id, from, returned, cx.findings)?;
        if next > from && !compacts {
            cx.history.promises.push(Promise::Aborted {
                id,
                log_start: returned.log_start_offset,
                offsets: from..next,
                listed: returned.aborted.clone().unwrap_or_default(),
            });
        }
        if next > from {
            cx.findings
                .count(if cx.history.metadata.leads(id, cx.call.node) {
                    "read-committed"
                } else {
                    "read-committed-from-follower"
                });
        }
        Ok((records, next))
    }

    fn listed(&self, offset: i64, cx: &mut Context) -> Result<i64, Violation> {
        let id = self.route.id;
        let least = self.known.map_or(0, |(_, stable)| stable);
        require!(
            offset >= least,
            "stable-offset",
            "{id:?} is stable up to {offset}, and was up to {least}"
        );
        cx.findings.count("stable-offset-listed");
        cx.history.observe_stable_offset(id, offset);
        Ok(offset)
    }
}

#[derive(Clone, Default)]
pub struct Reader {
    /// Whether this reader reads everything at the end of the run.
    is_last: bool,
    phase: Phase,
    replicas: BTreeMap<PartitionId, Vec<NodeId>>,
    positions: BTreeMap<PartitionId, i64>,
    fetching: Fetching,
    /// The partitions that are read to their ends.
    finished: BTreeSet<PartitionId>,
    has_read_all: bool,
}

impl Reader {
    pub fn new(is_last: bool) -> Reader {
        Reader {
            is_last,
            ..Reader::default()
        }
    }

    fn read_any(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let route = cx.any_of(routes.values())?;
        let is_lasting = cx.plan.workload.topic_names().contains(&&route.name[..]);
        let log = cx.history.log(route.id);
        let start = log.requested_start.min(log.end());
        let end = log.end();
        let (position, isolation) = match (cx.draw.below(8), self.positions.get(&route.id)) {
            // ListOffsets identifies a topic by name, and a new topic may have taken the name of a deleted one.
            (0, _) if is_lasting => (LATEST, READ_COMMITTED),
            (1 | 2, Some(position)) => (*position, READ_COMMITTED),
            (3, _) => (log.stable, READ_COMMITTED),
            (draw, _) => {
                let position = cx.draw.between(start as u64, end as u64) as i64;
                (position, i8::from(draw != 4))
            }
        };
        let replicas = self.replicas.get(&route.id).into_iter().flatten().copied();
        let any = cx.any_of(replicas).filter(|_| position >= 0);
        self.fetching = Fetching::new(route, position, isolation);
        Some(self.fetching.call(any.unwrap_or(route.leader), cx))
    }

    fn read_all(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let route = routes.values().find(|it| !self.finished.contains(&it.id));
        self.has_read_all = route.is_none();
        let route = route?;
        let position = self.positions.get(&route.id).copied().unwrap_or(0);
        self.fetching = Fetching::new(route, position, READ_COMMITTED);
        Some(self.fetching.call(route.leader, cx))
    }
}

impl Script for Reader {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if std::mem::replace(&mut self.phase, cx.history.phase) != self.phase {
            self.positions.clear();
        }
        match self.phase {
            Phase::Chaos => self.read_any(routes, cx),
            Phase::Reading if self.is_last => self.read_all(routes, cx),
            _ => None,
        }
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Some((_, next)) = self.fetching.on_response(&response, cx)? else {
            return Ok(false);
        };
        let id = self.fetching.route.id;
        self.positions.insert(id, next);
        let end = self.fetching.high_watermark.max(cx.history.log(id).end());
        if self.phase == Phase::Reading && next >= end {
            self.finished.insert(id);
        }
        Ok(true)
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let partitions = response.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| (partition_id(topic.id, it.index), it.replicas.clone()))
        });
        self.replicas = partitions.collect();
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || !self.is_last || self.has_read_all
    }
}
