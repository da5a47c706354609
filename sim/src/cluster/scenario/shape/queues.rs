//! Adds share groups to the plan of a seed: their clients, and the faults that aim at their saves.

use super::has;
use super::transactions::CHAOS_MAX_MS;
use crate::choices::Choices;
use crate::cluster::scenario::plan::{Cue, Fault, Kind, Plan, Target};
use crate::cluster::scenario::workload::{QUEUE_GROUPS, QueuesPlan};

impl Plan {
    fn draw_queues(&self, draw: &mut Choices) -> QueuesPlan {
        // A lower feature level has other defaults.
        let has_defaults = self.upgrader == 0 && has(self.seed, "queue-defaults", 2);
        QueuesPlan {
            workers: draw.pick(&[2, 3, 3, 4]),
            locks: draw.pick(&[8, 30, 200]),
            lock_ms: draw.pick(&[1_000, 1_000, 3_000]),
            deliveries: draw.pick(&[1, 3, 3, 5]),
            misbehaves: 1,
            resets: draw.below(2),
            reconfigures: draw.chance(1, 3).into(),
            starts: draw.pick(&[0, 0, 1, 1, 2]),
            backoff_ms: draw.pick(&[0, 0, 300]),
            dead_letters: draw.below(2) << u64::from(has_defaults),
            proxies: draw.below(2),
            defaults: has_defaults.into(),
        }
    }

    pub(super) fn add_queues(&mut self, draw: &mut Choices) {
        self.workload.queues = Some(self.draw_queues(draw));
        // Only `sim 3` has a line for this workload.
        self.is_sim_3 = true;
        // Each delivery takes a commit, so the run is shorter than others.
        self.chaos_ms = self.chaos_ms.min(CHAOS_MAX_MS + 2_000);
        self.pace_ms = self.pace_ms.min(100);
        self.faults.retain(|it| it.at_ms < self.chaos_ms);
        if draw.chance(1, 4) {
            let groups = self.workload.coordinator_keys().len() - QUEUE_GROUPS.len();
            let group = Target::CoordinatorOf(groups + draw.below(2) as usize);
            self.insert(Fault::new(
                draw.between(1_000, self.chaos_ms - 1_000),
                Kind::ResetQueue,
                group,
                0,
                0,
            ));
        }
        // Under ACLs, a broker that the controller cannot reach must deliver nothing, and must spend no attempt on that.
        if self.security > 0 && self.brokers > 1 {
            let node = Target::Node(draw.below(self.holders()) as usize);
            let cut = draw.pick(&[Kind::Isolate, Kind::Deafen]);
            self.insert(Fault::new(
                draw.between(1_000, self.chaos_ms - 3_000),
                cut,
                node,
                5_000,
                0,
            ));
        }
        for _ in 0..draw.below(4) {
            let at_ms = draw.between(500, self.chaos_ms - 1_000);
            if draw.chance(1, 2) {
                let node = Target::Node(draw.below(self.holders()) as usize);
                self.insert(Fault::new(at_ms, Kind::DelaySaves, node, 3_000, 0));
            }
            let cue = Target::Next(draw.pick(&[Cue::SendsSave, Cue::StoresQueue]));
            let kind = draw.pick(&[
                Kind::Crash,
                Kind::PowerLoss,
                Kind::HandOver,
                Kind::FalseHint,
            ]);
            self.insert(Fault::new(
                at_ms,
                kind,
                cue,
                draw.pick(&[100, 600, 3_000]),
                draw.below(10_000),
            ));
        }
    }
}
