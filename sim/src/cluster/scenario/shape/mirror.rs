//! Adds two mirrors to the plan of a seed: their topics, their sizes, and perhaps a promotion.

use crate::choices::Choices;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{MIRRORED, MirrorPlan};

impl Plan {
    pub(super) fn add_mirror(&mut self, draw: &mut Choices) {
        // One topic that every plan has, one more, and the one with unclean elections.
        let last = MIRRORED.len() as u64 - 1;
        let topics = 1 << draw.below(3) | 1 << draw.below(last) | 1 << last;
        let promote_ms = draw.between(self.chaos_ms / 3, self.chaos_ms - 1);
        self.workload.mirror = Some(MirrorPlan {
            topics,
            partition_bytes: draw.pick(&[1_000, 8_000, 200_000]),
            promote_ms: draw.pick(&[0, promote_ms]),
        });
        // Only `sim 3` has a line for this workload.
        self.is_sim_3 = true;
    }
}
