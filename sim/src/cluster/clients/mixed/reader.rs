//! A consumer that pipelines fetches, lookups and deletions for several partitions, with right and wrong leader epochs.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::{by_topic, is_lasting, some_led_by};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::scene::{Call, Route, Routes, Scene, Script};
use crate::cluster::clients::{probes, PATIENT_US};
use crate::cluster::history::{batches_of, Phase};
use crate::cluster::report::findings::{require, Violation};
use crate::cluster::scenario::workload::{
    EARLIEST, EARLIEST_LOCAL, FAR_OFFSET, KEYED, LATEST, MAX_TIMESTAMP, TRIMMED,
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

fn some_epoch(route: &Route, scene: &mut Scene) -> i32 {
    match scene.draw.below(24) {
        0 => route.epoch - 1,
        1 => route.epoch + 1_000,
        2..=9 => route.epoch,
        _ => -1,
    }
}

fn list_offsets(routes: &[&Route], scene: &mut Scene) -> Request {
    let rows = routes.iter().map(|route| {
        let end = scene.history.log(route.id).end();
        let known = scene
            .history
            .timestamp_at(route.id, scene.draw.below(end as u64 + 1) as i64)
            .unwrap_or(0);
        let recent = scene.wall_ms() - scene.draw.below(5_000) as i64;
        let timestamp = scene.draw.pick(&[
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
        (
            *route,
            PartitionOffsetQuery {
                index: route.id.index as i32,
                current_leader_epoch: some_epoch(route, scene),
                timestamp,
            },
        )
    });
    Request::ListOffsets(ListOffsetsRequest {
        topics: by_topic(rows, false),
        timeout_ms: 1_000,
        isolation: 0,
    })
}

fn epoch_end(route: &Route, scene: &mut Scene) -> Request {
    scene.findings.count("epoch-end");
    let row = EpochQuery {
        index: route.id.index as i32,
        current_leader_epoch: some_epoch(route, scene),
        leader_epoch: scene.draw.below(route.epoch as u64 + 2) as i32,
    };
    Request::OffsetForLeaderEpoch(OffsetForLeaderEpochRequest {
        topics: vec![PerTopic::new(route.by_name(), vec![row])],
    })
}

impl MixedReader {
    fn fetch(&mut self, routes: &[&Route], scene: &mut Scene) -> Request {
        let by_id = scene.draw.chance(1, 3);
        let rows = routes.iter().map(|route| {
            let known = scene.history.log(route.id);
            let start = known.start_asked.min(known.end());
            let end = known.end();
            let (fetch_offset, last_fetched_epoch) =
                match (scene.draw.below(8), self.positions.get(&route.id)) {
                    (0..=3, Some(position)) => *position,
                    (0..=5, _) => (end, -1),
                    _ => (scene.draw.between(start as u64, end as u64) as i64, -1),
                };
            (
                *route,
                PartitionFetch {
                    index: route.id.index as i32,
                    current_leader_epoch: some_epoch(route, scene),
                    fetch_offset,
                    last_fetched_epoch,
                    max_bytes: scene.draw.pick(&[1_000, 8_000, 30_000]),
                    ..Default::default()
                },
            )
        });
        Request::Fetch(FetchRequest {
            topics: by_topic(rows, by_id),
            by_id,
            max_wait_ms: scene.draw.pick(&[0, 200, WAIT_MAX_MS, WAIT_MAX_MS]),
            min_bytes: scene.draw.pick(&[1, 1, 1, 500, 6_000]),
            max_bytes: scene.draw.pick(&[8_000, 50_000]),
            ..Default::default()
        })
    }

    fn request(&mut self, routes: &[&Route], scene: &mut Scene) -> Request {
        match scene.draw.below(20) {
            0..=6 => list_offsets(routes, scene),
            7 | 8 => epoch_end(routes[0], scene),
            10 => Request::Metadata(MetadataRequest {
                topics: Some(vec![probes::named("absent").into()]),
                allow_auto_topic_creation: false,
                ..Default::default()
            }),
            _ => self.fetch(routes, scene),
        }
    }
}

impl Script for MixedReader {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let leader = scene
            .any_of(routes.values())
            .filter(|_| scene.has_mixed_load())?
            .leader;
        self.open.clear();
        let trimmed = routes
            .values()
            .find(|it| it.name == TRIMMED && it.leader == leader);
        // With transactions, a deletion may wait for longer than this client does.
        if let Some(route) = trimmed.filter(|_| {
            !scene.plan.has_transactions()
                && scene.history.phase == Phase::Chaos
                && scene.draw.chance(1, 20)
        }) {
            let known = scene.history.log(route.id);
            let offset =
                scene
                    .draw
                    .pick(&[LATEST, (known.end() - 3).max(0), (known.end() - 9).max(0)]);
            known.start_asked = if offset == LATEST {
                FAR_OFFSET
            } else {
                offset.max(known.start_asked)
            };
            // The remaining records may be moving from memory into a segment while this lookup runs.
            self.unsent = vec![list_offsets(&[route], scene)];
            return Some((leader, route.delete_before(offset)));
        }
        for _ in 0..scene.draw.pick(&[1, 1, 2, 4]) {
            let chosen = some_led_by(leader, scene.draw.pick(&[1, 1, 3]), routes.values(), scene);
            let request = self.request(&chosen, scene);
            self.unsent.push(request);
            self.open.push_back(chosen.into_iter().cloned().collect());
        }
        Some((leader, self.unsent.remove(0)))
    }

    fn behind(&mut self, _: &mut Scene) -> Vec<(u64, Request)> {
        self.unsent.drain(..).map(|it| (0, it)).collect()
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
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
            Response::Fetch(told) => {
                for (route, told) in routes
                    .iter()
                    .zip(told.topics.iter().flat_map(|it| &it.partitions))
                {
                    scene.allows(told.error, &[ErrorCode::OffsetOutOfRange])?;
                    // A replica that has copied a compacted log has not seen every epoch.
                    let last = batches_of(&told.records)?
                        .pop()
                        .filter(|_| is_lasting(route) && route.name != KEYED);
                    self.positions.extend(
                        last.map(|(head, _)| (route.id, (head.next_offset(), head.leader_epoch))),
                    );
                    if told.error == ErrorCode::OffsetOutOfRange {
                        self.positions.remove(&route.id);
                    }
                }
            }
            Response::DeleteRecords(_) => scene.allows(error, &[ErrorCode::OffsetOutOfRange])?,
            _ => scene.allows(error, &[])?,
        }
        Ok(!scene.may_retry(error))
    }

    fn timeout_us(&self, scene: &mut Scene) -> u64 {
        scene.draw.pick(&[
            300_000,
            PATIENT_US + 4_000 * WAIT_MAX_MS as u64,
            PATIENT_US + 4_000 * WAIT_MAX_MS as u64,
        ])
    }
}
