//! The seeds that are built for one kind of bug.

use crate::choices::Choices;
use crate::cluster::scenario::plan::{Fault, Kind, Plan, Target};

impl Plan {
    /// Some bugs show only in a cluster of one shape, and without other faults. One seed in 50 has each of these.
    pub(super) fn take_rare_shape(&mut self, draw: &mut Choices) {
        let steps = match self.seed % 50 {
            // A leader cannot write its folder, and its journal is too large to fill.
            13 => {
                (self.journal_kib, self.pace_ms, self.chaos_ms, self.mover) =
                    (8_192, 200, 12_000, 0);
                vec![(1_500, Kind::StuckFolder, Target::Leader, 0)]
            }
            // A full leader has nobody to give way to, until it cannot store the metadata any more.
            23 => {
                (self.brokers, self.observers, self.controllers) = (5, 3, 2);
                (
                    self.journal_kib,
                    self.pace_ms,
                    self.chaos_ms,
                    self.ballast_bytes,
                ) = (8_192, 100, 19_000, 2_000);
                let full = |node| (500, Kind::FullDisk, Target::Node(node), 14_000);
                vec![
                    full(1),
                    full(2),
                    (1_500, Kind::StuckFull, Target::Node(0), 0),
                ]
            }
            // Controllers are replaced before they know it, while clients ask them for what changes nothing.
            49 => {
                (self.pace_ms, self.chaos_ms, self.abuser, self.mover) = (100, 9_000, 1, 0);
                let depose = |at_ms| {
                    [
                        (at_ms, Kind::Isolate, Target::Controller, 1_200),
                        (at_ms, Kind::FalseHint, Target::Same, 0),
                    ]
                };
                [1_000, 3_000, 5_000, 7_000].map(depose).concat()
            }
            // A new controller finds two brokers gone (KAFKA-13173).
            43 => {
                (self.brokers, self.observers, self.controllers) = (5, 0, 0);
                (self.dead, self.frozen, self.sustained, self.chaos_ms) = (2, 0, 0, 6_000);
                vec![(5_950, Kind::Crash, Target::Controller, 50)]
            }
            // An only broker's shards learn of new topics at different times. Its disk then stalls beyond a timeout, and
            // in the end it is idle until it trusts its clock.
            33 => {
                self.use_one_broker();
                (self.shards, self.pace_ms, self.chaos_ms) = (3, 40, 12_000);
                (self.exact_clocks, self.idle_s) = (1, 660);
                let hold = |at_ms| (at_ms, Kind::HoldMetadata, Target::Node(0), 1_000);
                let mut steps = [1_000, 2_100, 3_200, 4_300].map(hold).to_vec();
                steps.push((5_500, Kind::StalledDisk, Target::Node(0), 6_000));
                steps
            }
            _ => return,
        };
        let fault = |(at_ms, kind, target, for_ms)| {
            Fault::new(at_ms, kind, target, for_ms, draw.below(10_000))
        };
        (self.operator, self.balancer) = (0, 0);
        self.faults = steps.into_iter().map(fault).collect();
    }

    fn use_one_broker(&mut self) {
        (self.brokers, self.least_copies, self.mixed_clients) = (1, 1, 6);
        (self.observers, self.controllers, self.dead, self.mover) = (0, 0, 0, 0);
    }
}
