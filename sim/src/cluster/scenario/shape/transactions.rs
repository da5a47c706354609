//! Adds transactions to the plan of a seed: their clients, their topics, and the faults that aim at them.

use crate::choices::Choices;
use crate::cluster::scenario::plan::{Cue, Fault, Kind, Plan, Target};
use crate::cluster::scenario::workload::{
    RETENTION_BYTES, RETENTION_MS, TopicPlan, TransactionsPlan,
};

pub const CHAOS_MAX_MS: u64 = 8_000;

impl Plan {
    pub(super) fn add_transactions(&mut self, draw: &mut Choices) {
        let usual = TransactionsPlan::DEFAULT;
        let (copiers, classic_copiers) = draw.pick(&[(2, 0), (0, 2), (2, 0), (0, 2), (0, 0)]);
        self.workload.transactions = Some(TransactionsPlan {
            writers: draw.pick(&[2, 3, 5, 5]),
            copiers,
            classic_copiers,
            readers: 1,
            epoch_max: draw.pick(&[usual.epoch_max, usual.epoch_max, 3, 8]),
            id_expiration_ms: if draw.chance(1, 8) {
                1_000
            } else {
                usual.id_expiration_ms
            },
        });
        // Only `sim 3` has a line for this workload.
        self.is_sim_3 = true;
        (self.workload.producers, self.workload.consumers) = (1, 1);
        // A transaction takes several commits, so the run is shorter and slower than others.
        self.chaos_ms = self.chaos_ms.min(CHAOS_MAX_MS);
        self.pace_ms = self.pace_ms.clamp(100, 200);
        self.faults.retain(|it| it.at_ms < self.chaos_ms);
        // With little memory for tails, open transactions reach the segments.
        self.tail_kib = draw.pick(&[self.tail_kib, 16]);
        if draw.chance(1, 3) {
            self.declare_topics(draw);
        }
        if self.unclean == 0 && draw.chance(1, 3) {
            self.remove_general_faults();
        }
        // A partition with an open transaction loses its only replica, while the coordinators keep running.
        if self.least_copies == 1 && self.brokers > 1 {
            let at_ms = draw.between(1_000, self.chaos_ms - 1_000) / 2;
            let leader = Target::Next(Cue::WritesUnreplicated);
            self.insert(Fault::new(at_ms, Kind::HandOver, leader, 1_500, 0));
        }
        for _ in 0..draw.pick(&[0, 2, 2, 3, 3, 3, 4, 4]) {
            self.add_transaction_faults(draw);
        }
    }

    /// Removes the general faults. Few transactions end under them, and a late message only harms a next transaction.
    fn remove_general_faults(&mut self) {
        self.faults.clear();
        (self.chaos_ms, self.pace_ms, self.nap_ms, self.dead) = (5_000, 100, 0, 0);
        self.latency_us = self.latency_us.min(1_000);
    }

    /// Replaces the standard topics by ones with small segments, retention, and a compaction that soon removes markers.
    fn declare_topics(&mut self, draw: &mut Choices) {
        (self.pipeliners, self.members, self.classic_members) = (0, 0, 0);
        (self.abuser, self.tombstones, self.unclean) = (0, 0, 0);
        self.mixed_clients = 0;
        self.sessions = 0;
        let retention = if self.has_right_time() {
            (RETENTION_MS, "2000")
        } else {
            (RETENTION_BYTES, "6000")
        };
        let compaction = [
            ("cleanup.policy", "compact"),
            ("max.compaction.lag.ms", "300"),
            ("delete.retention.ms", "0"),
        ];
        let topics = [
            ("input", &[][..]),
            ("expiring", &[retention]),
            ("table", &compaction),
        ];
        for (name, configs) in topics {
            let configs = [configs, &[("internal.segment.bytes", "4096")]].concat();
            let has_fewest = name == "expiring" && draw.chance(1, 2);
            let replicas = if has_fewest { self.least_copies } else { 3 };
            let partitions = draw.pick(&[1, 2]);
            let topic = TopicPlan::new(name, partitions, self.holders().min(replicas), &configs);
            self.workload.topics.push(topic);
        }
    }

    /// May add late requests and datagrams on all brokers, and a fault that waits for a step of a transaction.
    fn add_transaction_faults(&mut self, draw: &mut Choices) {
        use Kind::*;
        let at_ms = draw.between(500, self.chaos_ms - 1_000);
        let late = [
            (HoldRequest, 4_000),
            (EchoTransactions, 4_000),
            (draw.pick(&[DelayTransactions, DelayGrants]), 1_500),
        ];
        for (kind, for_ms) in late.into_iter().filter(|_| draw.chance(1, 2)) {
            for node in 0..self.holders() as usize {
                self.insert(Fault::new(at_ms, kind, Target::Node(node), for_ms, 0));
            }
        }
        if draw.chance(2, 3) {
            let cue = Target::Next(draw.pick(&[Cue::Adds, Cue::Prepares, Cue::Marks]));
            let kind = draw.pick(&[Crash, PowerLoss, HandOver, FalseHint]);
            // The longest outage lets the other replicas compact twice.
            let at_ms = draw.below(self.chaos_ms);
            let for_ms = draw.pick(&[100, 600, 3_000]);
            self.insert(Fault::new(at_ms, kind, cue, for_ms, draw.below(10_000)));
        }
    }
}
