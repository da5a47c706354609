//! Adds tiered storage to the plan of a seed: its sizes, and the faults of the store.

use crate::choices::Choices;
use crate::cluster::scenario::plan::{Cue, Fault, Kind, Plan, Target};
use crate::cluster::scenario::workload::TieringPlan;

const OF_STORE: [Kind; 5] = [
    Kind::StoreOutage,
    Kind::SlowStore,
    Kind::FlakyStore,
    Kind::LyingStore,
    Kind::PrivateStore,
];

impl Plan {
    /// Lets n0 commit records alone that it cannot upload. An unclean election voids them, and n1 uploads others at
    /// their offsets. A second one picks n0 again, whose log then contradicts the archive.
    fn void_and_elect_again(&mut self, draw: &mut Choices) {
        self.faults.retain(|it| it.at_ms > 6_000);
        let steps = [
            (0, Kind::HandOver, Target::Node(1), 3_100),
            (0, Kind::StoreOutage, Target::Node(0), 3_000),
            (3_000, Kind::HandOver, Target::Node(0), 2_300),
            (2_200, Kind::HandOver, Target::Node(1), 1_200),
        ];
        self.insert_steps(600, &steps, || draw.below(10_000));
    }

    pub(super) fn add_tiering(&mut self, draw: &mut Choices) {
        self.workload.tiering = Some(TieringPlan {
            object_bytes: draw.pick(&[1_000, 4_000, 20_000]),
            chunk_bytes: draw.pick(&[200, 1_000, 4_000]),
            page_entries: draw.pick(&[2, 3, 8]),
            cache_kib: draw.pick(&[64, 1_024, 65_536]),
            upload_ms: draw.pick(&[300, 1_000, 3_000]),
        });
        // The metadata may fill a sixteenth of a journal, and has a pointer for each tiered partition. Tenants add topics.
        self.journal_kib = self.journal_kib.max(768 + 256 * self.security);
        // Only `sim 3` has a line for this workload.
        self.is_sim_3 = true;
        let is_rough = self.faults.len() > 4 && !super::has_harmless_faults(self.seed);
        if self.unclean > 0 && is_rough && self.chaos_ms >= 7_000 && draw.chance(1, 2) {
            self.void_and_elect_again(draw);
        }
        let at_ms = draw.between(self.chaos_ms / 2, self.chaos_ms - 1);
        self.insert(Fault::new(
            at_ms,
            Kind::RestoreTopic,
            Target::Node(0),
            0,
            draw.below(10_000),
        ));
        if super::has_harmless_faults(self.seed) {
            return;
        }
        for _ in 0..draw.below(6) {
            let (at_ms, kind) = (draw.between(500, self.chaos_ms - 1), draw.pick(&OF_STORE));
            let target = Target::Node(draw.below(self.holders()) as usize);
            let for_ms = draw.pick(&[300, 2_000, 5_000]);
            self.insert(Fault::new(at_ms, kind, target, for_ms, draw.below(10_000)));
        }
        // A leader that has put an index loses its leadership before or after the commit.
        for _ in 0..draw.below(4) {
            let at_ms = draw.between(500, self.chaos_ms - 1);
            let kind = draw.pick(&[
                Kind::Crash,
                Kind::FalseHint,
                Kind::HoldSent,
                Kind::Echo,
                Kind::Pause,
            ]);
            let for_ms = draw.pick(&[100, 600, 2_000]);
            self.insert(Fault::new(
                at_ms,
                kind,
                Target::Next(Cue::PutsIndex),
                for_ms,
                draw.below(10_000),
            ));
        }
        if draw.chance(1, 4) {
            let at_ms = draw.between(self.chaos_ms / 3, self.chaos_ms - 1);
            let for_ms = draw.pick(&[200, 1_000, 5_000]);
            self.insert(Fault::new(
                at_ms,
                Kind::RestoreCluster,
                Target::Node(0),
                for_ms,
                0,
            ));
        }
    }
}
