//! A client that asks for what cannot be, of the partitions that the others use (L6). It must be refused each time; that
//! the others are served meanwhile is what the phases wait for.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::records;

use super::answers::Subject;
use super::scene::{unasked, Call, Route, Routes, Scene, Script};
use crate::cluster::findings::{require, Violation};
use crate::plan::Clock;

const TIMEOUT_MS: i32 = 1_000;

#[derive(Clone, Default)]
pub struct Abuser {
    /// What its last call may be refused with.
    refusals: &'static [ErrorCode],
    id: PartitionId,
}

/// A batch of which one bit is wrong. A reader that gets it finds it garbled.
fn corrupt(route: &Route, scene: &mut Scene) -> Request {
    let time = Clock::default().wall_ms(scene.findings.now_us);
    let record = scene.history.record(route.id, 0, 100, time);
    let mut batch = records::build(&[record], None).to_vec();
    let at = batch.len() - 1 - scene.draw.below(100) as usize;
    batch[at] ^= 1;
    route.produce(batch.into(), TIMEOUT_MS)
}

fn fetch(route: &Route, current_leader_epoch: i32, fetch_offset: i64) -> Request {
    let partitions = vec![PartitionFetch {
        index: route.id.index as i32,
        current_leader_epoch,
        fetch_offset,
        max_bytes: i32::MAX,
        ..Default::default()
    }];
    let topics = vec![TopicFetch {
        topic: route.by_id(),
        partitions,
    }];
    Request::Fetch(FetchRequest {
        max_bytes: i32::MAX,
        by_id: true,
        topics,
        ..Default::default()
    })
}

impl Script for Abuser {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        use ErrorCode::*;
        let route = scene.any_of(routes.values())?;
        let offset = scene.draw.pick(&[i64::MIN, -7, 1 << 40, i64::MAX]);
        // The first id that holds no replicas is a controller's, or nobody's.
        let stranger = [0, scene.plan.holders() as i32];
        self.id = route.id;
        let request;
        (request, self.refusals) = match scene.draw.below(6) {
            0 => (fetch(route, -1, offset), &[OffsetOutOfRange][..]),
            1 => (fetch(route, i32::MAX, 0), &[UnknownLeaderEpoch][..]),
            2 => (
                route.delete_before(offset),
                &[OffsetOutOfRange, PolicyViolation][..],
            ),
            3 => {
                let nodes = scene.draw.pick(&[&[][..], &[0, 0], &[-1], &stranger]);
                let replicas = nodes.iter().copied().map(NodeId).collect();
                (
                    route.reassign(Some(replicas), TIMEOUT_MS),
                    &[InvalidReplicaAssignment][..],
                )
            }
            _ => (corrupt(route, scene), &[CorruptMessage][..]),
        };
        Some((route.leader, request))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = match &response {
            Response::Produce(it) => it.topics[0].partitions[0].error,
            Response::Fetch(it) => it.topics[0].partitions[0].error,
            Response::DeleteRecords(it) => it.topics[0].partitions[0].error,
            Response::AlterPartitionReassignments(it) => it.topics[0].partitions[0].error,
            other => return Err(unasked(other)),
        };
        require!(error != ErrorCode::None, "abuse-taken", "{response:?}");
        let (subject, refusals) = match response {
            // The controller may know of the topic's deletion.
            Response::AlterPartitionReassignments(_) => (
                Subject::Reassignment,
                &[ErrorCode::UnknownTopicOrPartition][..],
            ),
            _ => (Subject::Partition(self.id), &[][..]),
        };
        scene.allows(
            "an invalid request",
            subject,
            error,
            &[self.refusals, refusals].concat(),
        )?;
        if error == self.refusals[0] {
            scene.findings.count("abuse-refused");
        }
        Ok(false)
    }
}
