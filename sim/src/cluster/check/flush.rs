//! Checks that the topic that opts out of syncing obeys `flush.messages` and `flush.ms`.

use seedlog_core::ids::NodeId;

use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::{FLUSH_MS, UNSYNCED};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

/// The time allowed for a flush, which waits for the previous journal block and then writes its own.
const FLUSH_TAKES_US: u64 = 60_000;

impl World {
    pub fn check_flushes(&mut self, place: ShardAddress) -> Verdict {
        if self.plan.flush_messages == 0 {
            return Ok(());
        }
        let id = self.history.metadata.partition(UNSYNCED, 0);
        let node = &mut self.nodes[place.node];
        let shard = &node.machine.shards[place.shard];
        let Some(replica) = shard.replicas().find(|it| it.log().id() == id) else {
            return Ok(());
        };
        let visible = replica.high_watermark();
        let durable = replica.log().durable_end();
        require!(
            visible - durable < self.plan.flush_messages as i64,
            "late-flush",
            "{id:?} has acknowledged {} records that are not synced",
            visible - durable
        );
        node.unsynced
            .retain(|end, _| (durable + 1..=visible).contains(end));
        if visible > durable && !node.unsynced.contains_key(&visible) {
            node.unsynced.insert(visible, self.now_us);
            self.findings.count("acknowledged-unsynced");
        }
        let mut times = node.unsynced.values().copied();
        let oldest_us = times.find(|it| self.history.is_sound_since(*it));
        require!(
            self.is_frozen(NodeId(place.node as i32))
                || oldest_us.is_none_or(|it| self.now_us < it + FLUSH_MS * 1_000 + FLUSH_TAKES_US),
            "late-flush",
            "{id:?} has not synced offset {durable} within flush.ms"
        );
        Ok(())
    }
}
