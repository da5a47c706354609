//! A client that sends invalid requests for the partitions that other clients use. Each request must be refused.
//! The liveness checks require that the other clients are served meanwhile.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::records;

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::scenario::workload::FAR_OFFSET;

const TIMEOUT_MS: i32 = 1_000;

#[derive(Clone, Default)]
pub struct Abuser {
    /// The errors with which the broker may refuse the last request.
    refusals: &'static [ErrorCode],
}

/// Returns a Produce whose batch has one flipped bit. If a broker accepts it, a reader will detect the corruption.
fn corrupt(route: &Route, cx: &mut Context) -> Request {
    let time = cx.wall_ms();
    let record = cx.history.record(route.id, 0, 100, time);
    let mut batch = records::build(&[record], None).to_vec();
    let at = batch.len() - 1 - cx.draw.below(100) as usize;
    batch[at] ^= 1;
    route.produce(batch.into(), TIMEOUT_MS)
}

fn fetch(route: &Route, current_leader_epoch: i32, offset: i64) -> Request {
    let mut request = FetchRequest {
        min_bytes: 0,
        ..route.fetch(offset, i32::MAX)
    };
    request.topics[0].partitions[0].current_leader_epoch = current_leader_epoch;
    Request::Fetch(request)
}

impl Script for Abuser {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        use ErrorCode::*;
        let route = cx.any_of(routes.values())?;
        let offset = cx.draw.pick(&[i64::MIN, -7, FAR_OFFSET, i64::MAX]);
        // The first node id that holds no replicas belongs to a dedicated controller, or to no node.
        let stranger = [0, cx.plan.holders() as i32];
        let request;
        (request, self.refusals) = match cx.draw.below(6) {
            0 => (fetch(route, -1, offset), &[OffsetOutOfRange][..]),
            1 => (fetch(route, i32::MAX, 0), &[UnknownLeaderEpoch][..]),
            2 => (
                route.delete_before(offset),
                &[OffsetOutOfRange, PolicyViolation][..],
            ),
            3 => {
                let nodes = cx.draw.pick(&[&[][..], &[0, 0], &[-1], &stranger]);
                let replicas = nodes.iter().copied().map(NodeId).collect();
                (
                    route.reassign(Some(replicas), TIMEOUT_MS),
                    &[InvalidReplicaAssignment][..],
                )
            }
            _ => (corrupt(route, cx), &[CorruptMessage][..]),
        };
        Some((route.leader, request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = match &response {
            Response::Produce(it) => it.topics[0].partitions[0].error,
            Response::Fetch(it) => it.topics[0].partitions[0].error,
            Response::DeleteRecords(it) => it.topics[0].partitions[0].error,
            Response::AlterPartitionReassignments(it) => it.topics[0].partitions[0].error,
            other => return Err(unexpected_response(other)),
        };
        require!(
            error != ErrorCode::None,
            "abuse-taken",
            "an impossible {} succeeds",
            cx.api.name
        );
        // The controller may already know that the topic is deleted.
        let refusals = &[ErrorCode::UnknownTopicOrPartition][..];
        cx.allows(error, &[self.refusals, refusals].concat())?;
        if error == self.refusals[0] {
            cx.findings.count("abuse-refused");
        }
        Ok(false)
    }
}
