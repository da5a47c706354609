//! Gives some seeds a plan that is built to find one kind of bug.

use crate::choices::Choices;
use crate::cluster::scenario::plan::{Fault, Kind, Plan, Target};

/// The time of a fault in ms, its kind, its target, and its length in ms.
type TimedFault = (u64, Kind, Target, u64);

impl Plan {
    /// Replaces the faults and settings of some seeds. Some bugs show only in one cluster shape, without other faults.
    pub(super) fn take_rare_shape(&mut self, draw: &mut Choices) {
        let Some(faults) = self.take_rare_state().or_else(|| self.take_rare_race()) else {
            return;
        };
        let fault = |(at_ms, kind, target, for_ms)| {
            Fault::new(at_ms, kind, target, for_ms, draw.below(10_000))
        };
        (self.operator, self.balancer) = (0, 0);
        self.faults = faults.into_iter().map(fault).collect();
    }

    /// Sets up a rare state, and returns the faults that lead to it. One seed in 50 gets each state.
    fn take_rare_state(&mut self) -> Option<Vec<TimedFault>> {
        Some(match self.seed % 50 {
            // A leader cannot write a partition's directory, and its journal is too large to fill up.
            13 => {
                (self.journal_kib, self.pace_ms, self.chaos_ms, self.mover) =
                    (8_192, 200, 12_000, 0);
                vec![(1_500, Kind::StuckFolder, Target::Leader, 0)]
            }
            // A leader with a full disk has no replica to hand over to, until it cannot even store the metadata.
            23 => {
                (self.brokers, self.observers, self.controllers) = (5, 3, 2);
                self.journal_kib = 8_192;
                self.pace_ms = 100;
                self.chaos_ms = 19_000;
                self.ballast_bytes = 2_000;
                let full = |node| (500, Kind::FullDisk, Target::Node(node), 14_000);
                vec![
                    full(1),
                    full(2),
                    (1_500, Kind::StuckFull, Target::Node(0), 0),
                ]
            }
            // Controllers are replaced before they know it, while clients send them requests that change nothing.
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
            // The shards of a single broker learn of new topics at different times. The disk then stalls beyond a
            // timeout. At the end the broker idles until it trusts its clock.
            33 => {
                self.use_one_broker();
                (self.shards, self.pace_ms, self.chaos_ms) = (3, 40, 12_000);
                (self.exact_clocks, self.idle_s) = (1, 660);
                let hold = |at_ms| (at_ms, Kind::HoldMetadata, Target::Node(0), 1_000);
                let mut steps = [1_000, 2_100, 3_200, 4_300].map(hold).to_vec();
                steps.push((5_500, Kind::StalledDisk, Target::Node(0), 6_000));
                steps
            }
            _ => return None,
        })
    }

    /// Sets up a rare race, and returns the faults that try it every two seconds. One seed in 100 gets each race.
    fn take_rare_race(&mut self) -> Option<Vec<TimedFault>> {
        let round = match self.seed % 100 {
            // A compaction replaces a segment while a fetch reads it.
            17 => {
                self.use_one_broker();
                (self.tombstones, self.journal_kib, self.pace_ms) = (1, 256, 40);
                (self.mixed_clients, self.sessions, self.small_pools) = (0, 0, 0);
                (self.members, self.classic_members) = (0, 0);
                self.use_busy_clients(self.workload.producers, 8);
                vec![(0, Kind::SlowJobs, Target::Node(0), 2_000)]
            }
            // A new controller loads the metadata log before its repair, and the repair's copies arrive out of order.
            28 => {
                self.use_three_voters();
                (self.ballast_bytes, self.journal_kib, self.pace_ms) = (1_500, 256, 100);
                vec![
                    (0, Kind::Rot, Target::Controller, 0),
                    (1, Kind::Blackout, Target::Node(0), 50),
                    (1, Kind::Reorder, Target::Controller, 1_000),
                ]
            }
            // Clients reach a new leader before its high watermark is current (KIP-207).
            38 => {
                self.use_three_voters();
                (self.hints_percent, self.pace_ms) = (100, 40);
                (self.shards, self.racks) = (3, 0);
                self.use_busy_clients(6, 6);
                let cut = |node| (0, Kind::CutBulk, Target::Node(node), 1_000);
                let hand_over = (50, Kind::HandOver, Target::Leader, 100);
                vec![cut(0), cut(1), cut(2), hand_over]
            }
            _ => return None,
        };
        self.chaos_ms = 11_000;
        let mut faults = Vec::new();
        for start_ms in (1_500..self.chaos_ms).step_by(2_000) {
            for &(at_ms, kind, target, for_ms) in &round {
                faults.push((start_ms + at_ms, kind, target, for_ms));
            }
        }
        Some(faults)
    }

    fn use_busy_clients(&mut self, producers: u64, consumers: u64) {
        // Only `sim 3` has a line for the numbers of clients.
        self.is_sim_3 = true;
        self.workload.producers = producers;
        self.workload.consumers = consumers;
        (self.nap_ms, self.latency_us) = (0, 500);
    }

    fn use_three_voters(&mut self) {
        (self.brokers, self.observers, self.controllers) = (3, 0, 0);
        (self.dead, self.mover, self.idle_s) = (0, 0, 0);
    }

    fn use_one_broker(&mut self) {
        (self.brokers, self.least_copies, self.mixed_clients) = (1, 1, 6);
        (self.observers, self.controllers, self.dead, self.mover) = (0, 0, 0, 0);
    }
}
