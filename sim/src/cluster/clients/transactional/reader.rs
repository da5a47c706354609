//! A consumer that reads any replica from any offset, at either isolation level. At the end of a run, it reads all
//! committed records.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::records::Record;

use crate::cluster::clients::scene::{unasked, Call, Route, Routes, Scene, Script};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{require, Violation};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::workload::LATEST;

pub const READ_COMMITTED: i8 = 1;

/// One Fetch, or one ListOffsets for the position [`LATEST`].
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

    pub fn call(&mut self, node: NodeId, scene: &mut Scene) -> Call {
        let id = self.route.id;
        let isolation = self.isolation;
        let is_current = node == self.route.leader && scene.must_be_current(id, node);
        let log = scene.history.log(id);
        self.known = is_current.then(|| (log.end(), log.stable));
        if self.position == LATEST {
            let partitions = vec![PartitionOffsetQuery {
                index: id.index as i32,
                current_leader_epoch: -1,
                timestamp: self.position,
            }];
            let topic = self.route.by_name();
            let request = ListOffsetsRequest {
                isolation,
                topics: vec![TopicOffsetQuery { topic, partitions }],
                ..Default::default()
            };
            return (node, Request::ListOffsets(request));
        }
        let max_bytes = scene.draw.pick(&[300, 2_000, 20_000, 20_000]);
        let partitions = vec![PartitionFetch {
            index: id.index as i32,
            fetch_offset: self.position,
            max_bytes,
            ..Default::default()
        }];
        let topic = self.route.by_id();
        let request = FetchRequest {
            max_wait_ms: scene.draw.pick(&[0, 100, 300]),
            min_bytes: 1,
            max_bytes,
            isolation,
            by_id: true,
            topics: vec![TopicFetch { topic, partitions }],
            ..Default::default()
        };
        (node, Request::Fetch(request))
    }

    /// Checks the response. On success, returns its committed records and the next position.
    pub fn hear(
        &mut self,
        response: &Response,
        scene: &mut Scene,
    ) -> Result<Option<(Vec<Record>, i64)>, Violation> {
        match response {
            Response::Fetch(told) => {
                scene.allows(told.error, &[])?;
                let told = &told.topics[0].partitions[0];
                match told.error {
                    ErrorCode::None | ErrorCode::OffsetOutOfRange => {
                        self.fetched(told, scene).map(Some)
                    }
                    error => scene.allows(error, &[]).map(|()| None),
                }
            }
            Response::ListOffsets(told) => match told.topics[0].partitions[0] {
                told if told.error == ErrorCode::None => {
                    Ok(Some((Vec::new(), self.listed(told.offset, scene)?)))
                }
                told => scene.allows(told.error, &[]).map(|()| None),
            },
            other => Err(unasked(other)),
        }
    }

    fn fetched(
        &mut self,
        told: &PartitionFetched,
        scene: &mut Scene,
    ) -> Result<(Vec<Record>, i64), Violation> {
        let id = self.route.id;
        let from = self.position;
        if told.error == ErrorCode::OffsetOutOfRange {
            let log = scene.history.log(id);
            let is_deleted = from < log.start_asked;
            require!(
                is_deleted || self.known.is_none_or(|(end, _)| from > end),
                "lost",
                "{id:?}: offset {from} is out of range"
            );
            // The reader skips what may be deleted. Markers may follow the last record that clients know.
            let next = (from + 1).max(log.start_asked.min(log.end()));
            return Ok((Vec::new(), if is_deleted { next } else { from }));
        }
        self.high_watermark = told.high_watermark;
        let compacts = scene.plan.workload.is_compacted(&self.route.name);
        let next = scene.history.read(id, from, &told.records, compacts)?;
        if self.isolation != READ_COMMITTED {
            require!(
                told.aborted.iter().flatten().next().is_none(),
                "answer-shape",
                "{id:?}: a read_uncommitted fetch lists {}",
                told.aborted.words()
            );
            return Ok((Vec::new(), next));
        }
        let records = scene
            .history
            .read_committed((id, from), told, scene.findings)?;
        if next > from && !compacts {
            scene.history.promises.push(Promise::Aborted {
                id,
                log_start: told.log_start_offset,
                offsets: from..next,
                listed: told.aborted.clone().unwrap_or_default(),
            });
        }
        if next > from {
            scene
                .findings
                .count(if scene.history.metadata.leads(id, scene.call.node) {
                    "read-committed"
                } else {
                    "read-committed-from-follower"
                });
        }
        Ok((records, next))
    }

    fn listed(&self, offset: i64, scene: &mut Scene) -> Result<i64, Violation> {
        let id = self.route.id;
        let least = self.known.map_or(0, |(_, stable)| stable);
        require!(
            offset >= least,
            "stable-offset",
            "{id:?} is stable up to {offset}, and was up to {least}"
        );
        scene.findings.count("stable-offset-listed");
        scene.history.told_stable(id, offset);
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

    fn roam(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let route = scene.any_of(routes.values())?;
        let is_lasting = scene.plan.workload.topic_names().contains(&&route.name[..]);
        let log = scene.history.log(route.id);
        let start = log.start_asked.min(log.end());
        let end = log.end();
        let (position, isolation) = match (scene.draw.below(8), self.positions.get(&route.id)) {
            // ListOffsets identifies a topic by name, and a new topic may have taken the name of a deleted one.
            (0, _) if is_lasting => (LATEST, READ_COMMITTED),
            (1 | 2, Some(position)) => (*position, READ_COMMITTED),
            (3, _) => (log.stable, READ_COMMITTED),
            (draw, _) => {
                let position = scene.draw.between(start as u64, end as u64) as i64;
                (position, i8::from(draw != 4))
            }
        };
        let replicas = self.replicas.get(&route.id).into_iter().flatten().copied();
        let any = scene.any_of(replicas).filter(|_| position >= 0);
        self.fetching = Fetching::new(route, position, isolation);
        Some(self.fetching.call(any.unwrap_or(route.leader), scene))
    }

    fn read_all(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let route = routes.values().find(|it| !self.finished.contains(&it.id));
        self.has_read_all = route.is_none();
        let route = route?;
        let position = self.positions.get(&route.id).copied().unwrap_or(0);
        self.fetching = Fetching::new(route, position, READ_COMMITTED);
        Some(self.fetching.call(route.leader, scene))
    }
}

impl Script for Reader {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        if std::mem::replace(&mut self.phase, scene.history.phase) != self.phase {
            self.positions.clear();
        }
        match self.phase {
            Phase::Chaos => self.roam(routes, scene),
            Phase::Reading if self.is_last => self.read_all(routes, scene),
            _ => None,
        }
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Some((_, next)) = self.fetching.hear(&response, scene)? else {
            return Ok(false);
        };
        let id = self.fetching.route.id;
        self.positions.insert(id, next);
        let end = self
            .fetching
            .high_watermark
            .max(scene.history.log(id).end());
        if self.phase == Phase::Reading && next >= end {
            self.finished.insert(id);
        }
        Ok(true)
    }

    fn learn(&mut self, told: &MetadataResponse) {
        let partitions = told.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let topic = topic.id;
                let index = it.index as u32;
                (PartitionId { topic, index }, it.replicas.clone())
            })
        });
        self.replicas = partitions.collect();
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || !self.is_last || self.has_read_all
    }
}
