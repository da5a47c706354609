//! A consumer that pipelines fetches, lookups and deletions for several partitions, with right and wrong leader epochs.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_net::consumer::topic_ref;

use super::{by_topic, is_lasting, some_led_by};
use crate::cluster::clients::PATIENT_US;
use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::{Phase, batches_of};
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::scenario::workload::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, KEYED, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
    TRIMMED,
};

const WAIT_MAX_MS: i32 = 400;

#[derive(Clone, Default)]
pub struct MixedReader {
    /// The next offset of each partition, and the leader epoch of the batch before it.
    positions: BTreeMap<PartitionId, (i64, i32)>,
    /// The partitions of each request in flight.
    open: VecDeque<Vec<Route>>,
    unsent: Vec<Request>,
}

fn some_epoch(route: &Route, cx: &mut Context) -> i32 {
    match cx.draw.below(24) {
        0 => route.epoch - 1,
        1 => route.epoch + 1_000,
        2..=9 => route.epoch,
        _ => -1,
    }
}

fn list_offsets(routes: &[&Route], cx: &mut Context) -> Request {
    let rows = routes.iter().map(|route| {
        let end = cx.history.log(route.id).end();
        let offset = cx.draw.below(end as u64 + 1) as i64;
        let known = cx.history.timestamp_at(route.id, offset).unwrap_or(0);
        let recent = cx.wall_ms() - cx.draw.below(5_000) as i64;
        let mut timestamp = cx.draw.pick(&[
            LATEST,
            LATEST,
            EARLIEST,
            EARLIEST_LOCAL,
            MAX_TIMESTAMP,
            0,
            known,
            known,
            known,
            recent,
        ]);
        if cx.plan.workload.tiering.is_some() && cx.draw.chance(1, 8) {
            timestamp = cx.draw.pick(&[LATEST_TIERED, EARLIEST_PENDING_UPLOAD]);
        }
        let query = PartitionOffsetQuery {
            index: route.id.index as i32,
            current_leader_epoch: some_epoch(route, cx),
            timestamp,
        };
        (*route, query)
    });
    Request::ListOffsets(ListOffsetsRequest {
        topics: by_topic(rows, false),
        timeout_ms: 1_000,
        isolation: 0,
    })
}

fn epoch_end(route: &Route, cx: &mut Context) -> Request {
    cx.findings.count("epoch-end");
    let row = EpochQuery {
        index: route.id.index as i32,
        current_leader_epoch: some_epoch(route, cx),
        leader_epoch: cx.draw.below(route.epoch as u64 + 2) as i32,
    };
    Request::OffsetForLeaderEpoch(OffsetForLeaderEpochRequest {
        topics: vec![PerTopic::new(route.by_name(), vec![row])],
    })
}

impl MixedReader {
    fn fetch(&mut self, routes: &[&Route], cx: &mut Context) -> Request {
        let by_id = cx.draw.chance(1, 3);
        let rows = routes.iter().map(|route| {
            let known = cx.history.log(route.id);
            let start = known.requested_start.min(known.end());
            let end = known.end();
            let (fetch_offset, last_fetched_epoch) =
                match (cx.draw.below(8), self.positions.get(&route.id)) {
                    (0..=3, Some(position)) => *position,
                    (0..=5, _) => (end, -1),
                    _ => (cx.draw.between(start as u64, end as u64) as i64, -1),
                };
            let partition = PartitionFetch {
                index: route.id.index as i32,
                current_leader_epoch: some_epoch(route, cx),
                fetch_offset,
                last_fetched_epoch,
                max_bytes: cx.draw.pick(&[1_000, 8_000, 30_000]),
                ..Default::default()
            };
            (*route, partition)
        });
        Request::Fetch(FetchRequest {
            topics: by_topic(rows, by_id),
            by_id,
            max_wait_ms: cx.draw.pick(&[0, 200, WAIT_MAX_MS, WAIT_MAX_MS]),
            min_bytes: cx.draw.pick(&[1, 1, 1, 500, 6_000]),
            max_bytes: cx.draw.pick(&[8_000, 50_000]),
            ..Default::default()
        })
    }

    fn request(&mut self, routes: &[&Route], cx: &mut Context) -> Request {
        match cx.draw.below(20) {
            0..=6 => list_offsets(routes, cx),
            7 | 8 => epoch_end(routes[0], cx),
            10 => Request::Metadata(MetadataRequest {
                topics: Some(vec![topic_ref("absent").into()]),
                allow_auto_topic_creation: false,
                ..Default::default()
            }),
            _ => self.fetch(routes, cx),
        }
    }
}

impl Script for MixedReader {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let route = cx.any_of(routes.values());
        let leader = route.filter(|_| cx.has_mixed_load())?.leader;
        self.open.clear();
        let trimmed = routes
            .values()
            .find(|it| it.name == TRIMMED && it.leader == leader);
        // With transactions, a deletion may wait for longer than this client does.
        if let Some(route) = trimmed.filter(|_| {
            !cx.plan.has_transactions() && cx.history.phase == Phase::Chaos && cx.draw.chance(1, 20)
        }) {
            let known = cx.history.log(route.id);
            let offset =
                cx.draw
                    .pick(&[LATEST, (known.end() - 3).max(0), (known.end() - 9).max(0)]);
            // The judge raises this when a broker has resolved `LATEST`.
            known.requested_start = offset.max(known.requested_start);
            // The remaining records may be moving from memory into a segment while this lookup runs.
            self.unsent = vec![list_offsets(&[route], cx)];
            return Some((leader, route.delete_before(offset)));
        }
        for _ in 0..cx.draw.pick(&[1, 1, 2, 4]) {
            let chosen = some_led_by(leader, cx.draw.pick(&[1, 1, 3]), routes.values(), cx);
            let request = self.request(&chosen, cx);
            self.unsent.push(request);
            self.open.push_back(chosen.into_iter().cloned().collect());
        }
        Some((leader, self.unsent.remove(0)))
    }

    fn pipelined(&mut self, _: &mut Context) -> Vec<(u64, Request)> {
        self.unsent.drain(..).map(|it| (0, it)).collect()
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let routes = self.open.pop_front().unwrap_or_default();
        let error = first_error(&response);
        match &response {
            Response::Metadata(_) => {
                require!(
                    error == ErrorCode::UnknownTopicOrPartition,
                    "implausible",
                    "Metadata creates a topic that the client does not want"
                );
            }
            Response::Fetch(response) => {
                let partitions = response.topics.iter().flat_map(|it| &it.partitions);
                for (route, response) in routes.iter().zip(partitions) {
                    cx.allows(response.error, &[ErrorCode::OffsetOutOfRange])?;
                    // A replica that has copied a compacted log has not seen every epoch.
                    let last = batches_of(&response.records)?
                        .pop()
                        .filter(|_| is_lasting(route) && route.name != KEYED);
                    self.positions.extend(last.map(|(header, _)| {
                        (route.id, (header.next_offset(), header.leader_epoch))
                    }));
                    if response.error == ErrorCode::OffsetOutOfRange {
                        self.positions.remove(&route.id);
                    }
                }
            }
            Response::DeleteRecords(_) => cx.allows(error, &[ErrorCode::OffsetOutOfRange])?,
            _ => cx.allows(error, &[])?,
        }
        Ok(!cx.may_retry(error))
    }

    fn timeout_us(&self, cx: &mut Context) -> u64 {
        let patient_us = PATIENT_US + 4_000 * WAIT_MAX_MS as u64;
        cx.draw.pick(&[300_000, patient_us, patient_us])
    }
}
