//! A consumer with a fetch session (KIP-227). It adds, moves and forgets partitions that others write to and trim.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, NodeId, PartitionId};

use super::{by_topic, is_lasting};
use crate::cluster::clients::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::scenario::workload::FAR_OFFSET;

#[derive(Clone, Default)]
pub struct SessionReader {
    node: NodeId,
    conn: Option<ConnId>,
    id: i32,
    epoch: i32,
    offsets: BTreeMap<PartitionId, i64>,
    /// Whether the last request has a wrong session epoch on purpose.
    is_wrong: bool,
}

impl Script for SessionReader {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let toggled = cx
            .any_of(routes.values().filter(|it| is_lasting(it)))
            .filter(|_| cx.has_mixed_load())?;
        if self.id == 0 {
            *self = SessionReader {
                node: toggled.leader,
                ..SessionReader::default()
            };
        }
        self.is_wrong = self.id != 0 && cx.draw.chance(1, 60);
        let mut request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch + i32::from(self.is_wrong),
            max_wait_ms: cx.draw.pick(&[0, 40, 80]),
            min_bytes: 1,
            max_bytes: 20_000,
            ..Default::default()
        };
        if self.offsets.len() > 1
            && cx.draw.chance(1, 8)
            && self.offsets.remove(&toggled.id).is_some()
        {
            request.forgotten.push(ForgottenTopic {
                topic: toggled.by_name(),
                partitions: vec![toggled.id.index as i32],
            });
        } else {
            self.offsets.entry(toggled.id).or_insert(-1);
        }
        let moved = self.offsets.iter_mut().filter_map(|(id, offset)| {
            let route = routes.get(id)?;
            let fetch_offset = match cx.draw.below(60) {
                0 => FAR_OFFSET,
                1..=20 if *offset >= 0 => *offset,
                _ => cx.history.log(*id).end(),
            };
            let partition = PartitionFetch {
                index: id.index as i32,
                fetch_offset,
                max_bytes: 4_000,
                ..Default::default()
            };
            (std::mem::replace(offset, fetch_offset) != fetch_offset).then_some((route, partition))
        });
        request.topics = by_topic(moved, false);
        Some((self.node, Request::Fetch(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::Fetch(response) = &response else {
            return Err(unexpected_response(&response));
        };
        let has_reconnected = std::mem::replace(&mut self.conn, cx.call.conn) != self.conn;
        let expected = if self.is_wrong {
            ErrorCode::InvalidFetchSessionEpoch
        } else {
            ErrorCode::None
        };
        require!(
            response.error == expected
                || (has_reconnected && response.error == ErrorCode::FetchSessionIdNotFound),
            "session",
            "a fetch in a session gets {}",
            response.error.name()
        );
        for row in response.topics.iter().flat_map(|it| &it.partitions) {
            cx.allows(row.error, &[ErrorCode::OffsetOutOfRange])?;
        }
        self.id = if response.error == ErrorCode::None {
            response.session_id
        } else {
            0
        };
        self.epoch += 1;
        Ok(true)
    }

    fn on_no_response(&mut self, _: &mut Context) {
        self.id = 0;
    }
}
