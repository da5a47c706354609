//! The requests that allow a broker to delete records or a group's offsets, for as long as they may take effect.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, PartitionId};

use super::arrivals::{Deletions, ToEnd};
use crate::cluster::history::metadata::rows;
use crate::cluster::scenario::workload::{FAR_OFFSET, LATEST};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

/// The time in which a sound broker takes a request to the partition's shard.
const ARRIVES_WITHIN_US: u64 = 500_000;

impl Deletions {
    fn allow(&mut self, topic: &str, index: u32, start: i64) {
        let highest = self.starts.entry((topic.into(), index)).or_default();
        *highest = start.max(*highest);
    }
}

impl World {
    pub(super) fn note_deletion(
        &mut self,
        place: ShardAddress,
        call: (ConnId, CallId),
        request: &DeleteRecordsRequest,
    ) {
        let (deletions, since_us) = (&mut self.responses.deletions, self.now_us);
        for (topic, row) in rows(&request.topics) {
            let id = self
                .history
                .metadata
                .partition(&topic.name, row.index as u32);
            match row.offset {
                LATEST => drop(deletions.to_end.insert(
                    call,
                    ToEnd {
                        id,
                        place,
                        since_us,
                    },
                )),
                FAR_OFFSET.. => {}
                offset => deletions.allow(&topic.name, id.index, offset),
            }
        }
    }

    /// Bounds a deletion up to the high watermark by its response. After a timeout it may still take effect.
    pub(super) fn note_deleted(
        &mut self,
        call: (ConnId, CallId),
        response: &DeleteRecordsResponse,
    ) {
        if rows(&response.topics).all(|(_, it)| it.error != ErrorCode::RequestTimedOut) {
            self.end_deletion(call);
        }
    }

    /// Bounds the deletions without a definite response, once their process has died or must have run them.
    pub fn look_at_deletions(&mut self) {
        let sound_since_us = self.now_us.saturating_sub(ARRIVES_WITHIN_US);
        let has_ended = |it: &ToEnd| {
            let node = &self.nodes[it.place.node];
            let has_run = it.since_us < sound_since_us
                && self.history.is_sound_since(sound_since_us)
                && !self.is_frozen(node.id);
            node.life != it.place.life || has_run
        };
        let ended = self
            .responses
            .deletions
            .to_end
            .iter()
            .filter(|(_, it)| has_ended(it));
        for call in Vec::from_iter(ended.map(|(call, _)| *call)) {
            self.end_deletion(call);
        }
    }

    fn end_deletion(&mut self, call: (ConnId, CallId)) {
        if let Some(ToEnd { id, .. }) = self.responses.deletions.to_end.remove(&call) {
            let end = self.monitor.commits.get(&id).map_or(0, |it| it.end);
            self.responses
                .deletions
                .allow(self.monitor.name_of(id), id.index, end);
        }
    }

    /// The highest log start that the requests so far allow.
    pub fn requested_start(&self, id: PartitionId) -> i64 {
        let deletions = &self.responses.deletions;
        let named = deletions
            .starts
            .get(&(self.monitor.name_of(id).into(), id.index));
        let commits = self.monitor.commits.get(&id);
        let to_end = commits.filter(|_| deletions.to_end.values().any(|it| it.id == id));
        named
            .copied()
            .unwrap_or(0)
            .max(to_end.map_or(0, |it| it.end))
    }
}
