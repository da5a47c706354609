//! Generates the plan of a seed. Each seed has only some kinds of faults (swarm testing). The faults come in bursts,
//! because protocols tend to break when a second fault strikes during the recovery from the first.

mod http;
mod mirror;
mod queues;
mod rare;
mod tiering;
mod transactions;

use super::plan::{Cue, Fault, Kind, Plan, Target};
use crate::choices::Choices;

/// One in this many seeds runs its shards as madsim's tasks.
const TASKS_ONE_IN: u64 = 16;
/// The faults that need no second node. The first six stop the broker.
const LOCAL: &[Kind] = {
    use Kind::*;
    &[
        Crash,
        PowerLoss,
        Stop,
        Reshard,
        ForeignSegment,
        Pause,
        ClockJump,
        PauseShard,
        SlowDisk,
        StalledDisk,
        FullDisk,
        JournalError,
        FileError,
        FileError,
        FolderError,
        FolderError,
        StuckFolder,
        SlowJobs,
        HoldMetadata,
        SlowClients,
    ]
};

/// Draws whether a seed has the feature `what`, independently of all other draws.
fn has(seed: u64, what: &str, one_in: u64) -> bool {
    Choices::new(seed, what, 0).chance(1, one_in)
}

/// Draws one of [`Plan::ALL_FEATURES`]. Each is in a third of the seeds, so each pair of them is in a ninth.
fn has_feature(seed: u64, name: &str) -> bool {
    has(seed, name, 3)
}

/// Whether all general faults of this seed leave the cluster available.
fn has_harmless_faults(seed: u64) -> bool {
    seed % 25 == 7
}

impl Plan {
    fn without_faults(seed: u64, draw: &mut Choices) -> Plan {
        let brokers = draw.pick(&[1, 1, 1, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 7]);
        Plan {
            seed,
            brokers,
            shards: draw.pick(&[1, 1, 2, 3]),
            journal_kib: draw.pick(&[256, 256, 1024]),
            tail_kib: if seed % 100 >= 80 { 16 } else { 65_536 },
            through_bytes: Choices::new(seed, "cluster-through", 0).pick(&[0, 0, 0, 0, 1, 400]),
            wipe_ms: Choices::new(seed, "cluster-wipe", 0)
                .pick(&[120_000, 120_000, 120_000, 1_500, 4_000]),
            least_copies: draw.between(1, 2).min(brokers),
            hints_percent: draw.pick(&[0, 50, 100, 100]),
            linger_ms: Choices::new(seed, "cluster-linger", 0).pick(&[0, 0, 300, 2_000]),
            latency_us: draw.pick(&[200, 1_000, 5_000, 20_000]),
            pace_ms: draw.pick(&[40, 100, 200, 400]),
            ballast_bytes: draw.pick(&[0, 0, 0, 1_500]),
            chaos_ms: draw.between(6, if brokers == 1 { 14 } else { 24 }) * 1_000,
            dead: draw.pick(&[0, 0, brokers / 2]),
            frozen: draw.below(8),
            observers: draw.pick(&[0, 0, 1]) * draw.below(brokers),
            controllers: draw.below(2) * draw.below(brokers.max(3) - 2),
            operator: draw.pick(&[0, 0, 0, 1, 1]),
            pipeliners: draw.pick(&[0, 1, 2]),
            mover: Choices::new(seed, "cluster-mover", 0).pick(&[0, 0, 1, 5]),
            racks: Choices::new(seed, "cluster-racks", 0).pick(&[0, 0, 2, 3]),
            abuser: has(seed, "cluster-abuser", 5).into(),
            sustained: has(seed, "cluster-sustained", 3).into(),
            balancer: balancer(seed, brokers),
            security: has_feature(seed, "security").into(),
            tasks: (seed % TASKS_ONE_IN == 5).into(),
            ..Plan::with_clients(seed, brokers)
        }
    }

    /// Draws a seed's additional clients and their conditions. A single broker is cheap to run, so it gets more.
    fn with_clients(seed: u64, brokers: u64) -> Plan {
        let mut draw = Choices::new(seed, "cluster-clients", 0);
        let times = if brokers == 1 { 3 } else { 1 };
        let mixed_clients = draw.pick(&[4, 6]) * u64::from(draw.chance(times, 4));
        Plan {
            mixed_clients,
            sessions: u64::from(draw.chance(1, 2) && mixed_clients > 0),
            members: draw.chance(times, 6).into(),
            classic_members: draw.chance(times, 6).into(),
            tombstones: draw.chance(times, 6).into(),
            flush_messages: draw.pick(&[5, 20, 100]) * u64::from(draw.chance(times, 8)),
            // Few seeds with transactions reach an operator's manual abort, so they get `unclean` twice as often.
            unclean: draw
                .chance(
                    if has_feature(seed, "transactions") {
                        2
                    } else {
                        1
                    },
                    4,
                )
                .into(),
            small_pools: draw.chance(1, 4).into(),
            exact_clocks: draw.chance(1, 2).into(),
            nap_ms: draw.pick(&[0, 0, 0, 8_000]),
            idle_s: match draw.below(200) {
                0 => 660,
                1..=8 => 90_000,
                9..=12 | 51..=70 => 75,
                13..=20 => 20_000,
                21..=50 if brokers == 1 => 660,
                _ => 0,
            },
            expiry_days: draw.pick(&[2, 8]) * u64::from(draw.chance(times, 10)),
            librdkafka: draw.chance(1, 3).into(),
            timeouts: draw.chance(1, 5).into(),
            upgrader: draw.chance(1, 6).into(),
            consumer_sessions: (!has(seed, "plain-fetches", 4)).into(),
            stale_metadata: has(seed, "stale-metadata", 2).into(),
            ..Plan::default()
        }
    }

    /// Removes all faults and disruptive operators, so that availability is judged throughout the run.
    fn remove_faults(&mut self) {
        self.faults.clear();
        (self.operator, self.balancer, self.mover) = (0, 0, 0);
        self.chaos_ms = self.chaos_ms.min(8_000);
    }

    /// Draws the kinds of faults for this plan's bursts.
    fn draw_kinds(&self, draw: &mut Choices) -> Vec<Kind> {
        let mut kinds = vec![draw.pick(&[Kind::Crash, Kind::PowerLoss, Kind::Isolate])];
        kinds.extend((0..draw.between(1, 9)).map(|_| draw.pick(Kind::GENERAL)));
        // Kinds that lose a directory are added below, only if every record has a second copy.
        kinds.retain(|kind| !kind.loses_directory() && !kind.strikes_copy());
        if self.brokers == 1 {
            kinds = Vec::from_iter((0..draw.between(3, 9)).map(|_| draw.pick(LOCAL)));
            kinds.push(Kind::PowerLoss);
        }
        if self.least_copies > 1 && draw.chance(1, 2) {
            kinds.extend(draw.pick(&[
                &[Kind::Wipe][..],
                &[Kind::Restore; 2],
                &[Kind::JournalDamage; 2],
            ]));
        }
        if !kinds.contains(&Kind::JournalDamage) {
            kinds.extend(rot(draw));
        }
        kinds.extend(draw.chance(1, 2).then_some(Kind::Disconnect));
        kinds
    }

    fn add_features(&mut self, seed: u64) {
        if has_feature(seed, "transactions") {
            self.add_transactions(&mut Choices::new(seed, "cluster-transactions", 0));
        }
        if has_feature(seed, "http") {
            self.add_http(&mut Choices::new(seed, "cluster-http", 0));
        }
        if has_feature(seed, "queues") {
            self.add_queues(&mut Choices::new(seed, "cluster-queues", 0));
        }
        if has_feature(seed, "tiering") {
            self.add_tiering(&mut Choices::new(seed, "cluster-tiering", 0));
        }
        if has_feature(seed, "mirror") {
            self.add_mirror(&mut Choices::new(seed, "cluster-mirror", 0));
        }
    }

    /// Generates the plan of this seed.
    pub fn of_seed(seed: u64) -> Plan {
        let mut draw = Choices::new(seed, "cluster-plan", 0);
        let mut plan = Plan::without_faults(seed, &mut draw);
        let brokers = plan.brokers;
        let kinds = plan.draw_kinds(&mut draw);
        let mut at_ms = draw.pick(&[0, 1_000, 2_000, 2_000]);
        let motif = motif(&mut draw, &plan, &kinds).filter(|_| brokers > 1);
        while at_ms < plan.chaos_ms {
            if let Some(motif) = motif.filter(|_| at_ms > 0 && draw.chance(3, 4)) {
                for (after_ms, kind, target, for_ms) in motif(&mut draw, brokers as usize) {
                    at_ms += after_ms;
                    let value = draw.below(10_000);
                    plan.faults
                        .push(Fault::new(at_ms, kind, target, for_ms, value));
                }
                at_ms += draw.between(300, 2_000);
                continue;
            }
            for _ in 0..draw.between(1, 5) {
                let kind = draw.pick(&kinds);
                let target = target(&mut draw, brokers);
                let for_ms = up_to_one_of(&mut draw, &[30, 300, 300, 2_000, 3_000, 5_000, 13_000]);
                // Keep outages of the only broker short, because nothing happens during them.
                let for_ms = if brokers == 1 && LOCAL[..6].contains(&kind) {
                    for_ms.min(300)
                } else {
                    for_ms
                };
                plan.faults
                    .push(Fault::new(at_ms, kind, target, for_ms, draw.below(10_000)));
                at_ms += up_to_one_of(&mut draw, &[4, 50, 400, 1_800]);
            }
            at_ms += draw.between(200, 4_000);
        }
        plan.add_kinds_in_turn(&mut draw);
        // A burst seldom leaves a directory that the cluster can spare, so add wipes at other times.
        if kinds.contains(&Kind::Wipe) {
            plan.add_twice(Kind::Wipe, &mut Choices::new(seed, "cluster-wipes", 0));
        }
        if brokers == 1 && draw.chance(2, 3) {
            plan.add_local_faults(&mut draw);
        }
        plan.aim_at_files(&mut Choices::new(seed, "cluster-files", 0));
        let deposal = &mut Choices::new(seed, "cluster-deposal", 0);
        if brokers > 1 && !deposal.chance(1, 4) {
            plan.depose_controller(deposal.between(1_000, 4_000), deposal);
        }
        plan.delay_revocations(&mut Choices::new(seed, "cluster-revocations", 0));
        plan.faults.retain(|fault| fault.at_ms < plan.chaos_ms);
        plan.vary(&mut Choices::new(seed, "cluster-variant", 0));
        plan.add_features(seed);
        // The features and variants remove many early faults. A plan with few faults is meant to be quiet.
        if brokers > 1 && plan.faults.len() > 10 && !has_harmless_faults(seed) {
            plan.depose_controller(plan.chaos_ms - 1_600, deposal);
        }
        plan.add_fork(&mut draw);
        plan.add_wide_topic(&mut Choices::new(seed, "cluster-wide", 0));
        plan.delay_observers();
        if has(seed, "no-faults", 10) {
            plan.remove_faults();
        }
        plan
    }

    /// Lets a cluster of one or two voters serve before its observers register, unless a fault needs three copies.
    fn delay_observers(&mut self) {
        let can_grow = self.holders() >= 3 && self.brokers - self.observers < 3;
        if can_grow && !self.loses_directories() && !has_harmless_faults(self.seed) {
            self.early_client = 1;
            for node in (0..self.observers as usize).map(Target::Node) {
                self.insert(Fault::new(0, Kind::Isolate, node, 1_500, 0));
            }
        }
    }

    /// Adds nearly every local fault once, and disk errors more often. Some reshardings are interrupted by a restart.
    fn add_local_faults(&mut self, draw: &mut Choices) {
        for kind in [
            LOCAL,
            &[Kind::Reshard, Kind::Stop, Kind::JournalError],
            &[Kind::FolderError; 6],
            &[Kind::FileError; 4],
        ]
        .concat()
        {
            let at_ms = draw.between(500, self.chaos_ms);
            let longest_ms = match kind {
                Kind::StuckFolder | Kind::ClockJump => continue,
                Kind::FullDisk | Kind::SlowJobs | Kind::HoldMetadata => 3_000,
                _ => 300,
            };
            let for_ms = draw.below(longest_ms);
            let value = draw.below(10_000);
            self.insert(Fault::new(at_ms, kind, Target::Node(0), for_ms, value));
            if kind == Kind::Reshard && draw.chance(2, 3) {
                let restart = draw.pick(&[Kind::PowerLoss, Kind::Reshard]);
                let target = Target::Next(Cue::Starts);
                let value = 4 * draw.below(2_500) + 3;
                self.insert(Fault::new(at_ms, restart, target, 0, value));
            }
        }
    }

    /// Adds, in half of the seeds, one fault that strikes a copy of the world.
    fn add_fork(&mut self, draw: &mut Choices) {
        let kind = if self.brokers > 1 && draw.chance(1, 3) {
            Kind::LoseQuorum
        } else {
            Kind::Oracle
        };
        let at_ms = draw.below(self.chaos_ms);
        let target = target(draw, self.brokers);
        if !draw.chance(1, 2) {
            return;
        }
        let value = draw.below(10_000);
        if kind == Kind::LoseQuorum && draw.chance(5, 6) {
            // The recovery prefers the survivor that has missed most.
            let node = Target::Node(draw.below(self.holders()) as usize);
            let cut = draw.pick(&[Kind::Isolate, Kind::HoldMetadata]);
            let at_ms = draw.between(1_000, self.chaos_ms - 2_000);
            self.insert_steps(
                at_ms,
                &[(0, cut, node, 1_800), (1_500, kind, node, 0)],
                || value,
            );
        } else {
            self.insert(Fault::new(at_ms, kind, target, 0, value));
        }
    }

    /// Adds, in one seed of 20, a topic that takes a second word of the broker's dense tables, and rarely a second page.
    fn add_wide_topic(&mut self, draw: &mut Choices) {
        // These operators would move all of its partitions.
        if self.workload.is_standard() && self.balancer + self.operator == 0 && draw.chance(1, 12) {
            self.wide_partitions = 34;
            if draw.chance(1, 10) {
                // A journal's size bounds the metadata.
                (self.wide_partitions, self.journal_kib) = (1_026, 4_096);
            }
        }
    }

    /// Adds kinds of faults round-robin by seed, so that even a short campaign has every kind.
    fn add_kinds_in_turn(&mut self, draw: &mut Choices) {
        for turn in [self.seed, self.seed / 2] {
            let kind = Kind::GENERAL[turn as usize % Kind::GENERAL.len()];
            if !kind.strikes_copy() && (!kind.loses_directory() || self.least_copies > 1) {
                self.add_twice(kind, draw);
            }
        }
    }

    fn add_twice(&mut self, kind: Kind, draw: &mut Choices) {
        // `add_transactions` may shorten the plan later.
        let end_ms = self.chaos_ms.min(transactions::CHAOS_MAX_MS);
        for _ in 0..2 {
            let at_ms = draw.between(1_000, end_ms);
            let target = Target::Node(draw.below(self.brokers) as usize);
            let for_ms = up_to_one_of(draw, &[300, 2_000, 5_000]);
            self.insert(Fault::new(at_ms, kind, target, for_ms, draw.below(10_000)));
        }
    }

    /// May add a disk that fills up just as a journal grows, and a broker that dies as it removes a partition's files.
    fn aim_at_files(&mut self, draw: &mut Choices) {
        let end = draw.pick(&[Kind::Crash, Kind::PowerLoss]);
        for (kind, cue) in [(Kind::FullDisk, Cue::Grows), (end, Cue::Removes)] {
            if draw.chance(1, 4) {
                // With a multiple of 4 as its value, a fault strikes at its cue without delay.
                let value = 4 * draw.below(2_500);
                self.insert(Fault::new(0, kind, Target::Next(cue), 300, value));
            }
        }
    }

    /// Makes a controller append records that no voter gets, and replaces it. It may crash as it truncates them.
    fn depose_controller(&mut self, at_ms: u64, draw: &mut Choices) {
        let end = draw.pick(&[Kind::Crash, Kind::PowerLoss]);
        let steps = [
            (0, Kind::Isolate, Target::Controller, 1_500),
            // The controller appends a record to fence the follower or the leader, whichever is another node.
            (1, Kind::FalseHint, Target::Follower, 0),
            (1, Kind::FalseHint, Target::Leader, 0),
            (700, Kind::FalseHint, Target::Controller, 0),
            (800, end, Target::Next(Cue::Truncates), 100),
        ];
        let steps = &steps[..draw.pick(&[4, 4, 5])];
        self.insert_steps(at_ms, steps, || draw.below(10_000));
    }

    fn insert_steps(&mut self, mut at_ms: u64, steps: &[Step], mut value: impl FnMut() -> u64) {
        for &(after_ms, kind, target, for_ms) in steps {
            at_ms += after_ms;
            self.insert(Fault::new(at_ms, kind, target, for_ms, value()));
        }
    }

    /// Makes brokers of a secured cluster use stale ACLs: once while still reaching the controller, and once not.
    fn delay_revocations(&mut self, draw: &mut Choices) {
        if self.security == 0 {
            return;
        }
        for kind in [Kind::HoldMetadata, Kind::Deafen] {
            let at_ms = draw.between(1_000, self.chaos_ms);
            let node = draw.below(self.holders());
            let target = Target::Node(node as usize);
            let for_ms = draw.between(1_500, 3_000);
            self.insert(Fault::new(at_ms, kind, target, for_ms, draw.below(10_000)));
        }
    }

    /// Makes n0 leave every ISR, and stops n1 before n0 has caught up. Only an unclean election can then make n0 lead.
    fn strand_first_replica(&mut self, draw: &mut Choices) {
        let at_ms = draw.between(1_500, self.chaos_ms.min(transactions::CHAOS_MAX_MS) - 3_000);
        self.faults.retain(|it| it.at_ms > at_ms + 2_000);
        let steps = [
            (0, Kind::CutBulk, Target::Node(0), 2_000),
            (0, Kind::HandOver, Target::Node(0), 400),
            (1_200, Kind::HandOver, Target::Node(1), 2_000),
        ];
        self.insert_steps(at_ms, &steps, || 0);
    }

    fn vary(&mut self, draw: &mut Choices) {
        self.take_rare_shape(draw);
        // The topic for unclean elections may be down to one copy, and must stay on its two brokers.
        self.unclean &=
            u64::from(!self.loses_directories() && self.holders() > 1 && self.balancer == 0);
        if self.unclean > 0 && self.faults.len() > 4 && draw.chance(2, 3) {
            self.strand_first_replica(draw);
        }
        // These operators keep moving leaders, which makes writes fail.
        self.sustained &= u64::from(self.operator + self.mover + self.balancer == 0);
        if has_harmless_faults(self.seed) {
            (self.operator, self.balancer) = (0, 0);
            for fault in &mut self.faults {
                fault.kind = draw.pick(&[
                    Kind::SlowDisk,
                    Kind::SlowDisk,
                    Kind::Duplicate,
                    Kind::ClockJump,
                ]);
                fault.for_ms += 3_000;
            }
        }
    }
}

/// Draws `Plan::balancer`. Three brokers can spare none, so larger clusters have a balancer more often.
fn balancer(seed: u64, brokers: u64) -> u64 {
    let mut draw = Choices::new(seed, "cluster-balancer", 0);
    let has_one = draw.chance(if brokers > 3 { 4 } else { 1 }, 8);
    draw.pick(&[5, 20]) * u64::from(has_one)
}

/// Returns, in one seed of five, the kinds that make bit rot a frequent fault.
fn rot(draw: &mut Choices) -> Vec<Kind> {
    let beside = draw.pick(&[Kind::FileError, Kind::StuckRot, Kind::Ruin]);
    [Kind::Rot, Kind::Rot, beside].repeat(draw.chance(1, 5).into())
}

/// One fault of a motif: its delay after the previous one in ms, its kind, its target, and its length in ms.
type Step = (u64, Kind, Target, u64);

/// Generates a sequence of faults that chance would seldom produce, for this number of brokers.
type FaultSequence = fn(&mut Choices, usize) -> Vec<Step>;

fn motif(draw: &mut Choices, plan: &Plan, kinds: &[Kind]) -> Option<FaultSequence> {
    let any: [FaultSequence; 7] = [
        diverging_leaders,
        diverging_leaders,
        long_tail,
        round_trip,
        round_trip,
        late_proposal,
        zombie,
    ];
    match draw.below(5) {
        0 | 1 => None,
        2 | 3 if kinds.contains(&Kind::Restore) => Some(restore_then_elect),
        2 if plan.operator > 0 => Some(reshuffle),
        3 if kinds.contains(&Kind::Rot) => Some(stale_repair_source),
        _ => Some(draw.pick(&any)),
    }
}

/// Restores an older directory, and forces an election before the restored node is admitted.
fn restore_then_elect(draw: &mut Choices, brokers: usize) -> Vec<Step> {
    let node = Target::Node(draw.below(brokers as u64) as usize);
    vec![
        (0, Kind::Restore, node, 50),
        (1_000, Kind::Restore, node, 50),
        (0, Kind::HoldMetadata, node, draw.below(900)),
        (draw.below(300), Kind::Stop, Target::Controller, 500),
    ]
}

/// Makes some nodes miss changes of the voters, and controllers fail in the middle of a change (Ongaro, 2015).
fn reshuffle(draw: &mut Choices, _: usize) -> Vec<Step> {
    let end = draw.pick(&[Kind::PowerLoss, Kind::Isolate, Kind::Blackout]);
    let changer = Target::Next(Cue::ChangesVoters);
    vec![
        (0, Kind::Split, Target::Follower, 1_000),
        (draw.below(900), end, changer, draw.below(1_500)),
        (0, Kind::HoldSent, changer, draw.below(2_000)),
    ]
}

/// Changes leaders while little is replicated, so that each log gets a diverging tail (Raft's figure 8, KIP-279).
fn diverging_leaders(draw: &mut Choices, brokers: usize) -> Vec<Step> {
    let (cut, leader) = draw.pick(&[
        (Kind::HoldMetadata, Target::Controller),
        (Kind::CutBulk, Target::Leader),
    ]);
    let cuts = (0..brokers).map(|node| (0, cut, Target::Node(node), draw.between(800, 3_000)));
    let mut steps: Vec<Step> = cuts.collect();
    for _ in 0..draw.between(2, 5) {
        let end = draw.pick(&[Kind::Stop, Kind::Crash]);
        steps.push((draw.between(200, 900), end, leader, draw.between(100, 900)));
    }
    steps
}

/// Makes a controller append many unreplicated records, and return when its successor has committed few (Raft, 5.4.1).
fn long_tail(draw: &mut Choices, brokers: usize) -> Vec<Step> {
    let nodes = || (0..brokers).map(Target::Node);
    let mut steps: Vec<Step> = nodes()
        .map(|node| (0, Kind::HoldMetadata, node, 1_000))
        .collect();
    steps.extend(nodes().map(|node| (0, Kind::FalseHint, node, 0)));
    let away_ms = draw.between(400, 700);
    steps.push((900, Kind::Stop, Target::Controller, away_ms));
    steps.push((away_ms - 50, Kind::Stop, Target::Controller, 1_000));
    steps
}

/// Moves a leadership to a lagging replica and back, while a third replica learns of neither change.
fn round_trip(draw: &mut Choices, brokers: usize) -> Vec<Step> {
    let first = draw.below(brokers as u64) as usize;
    let step = draw.pick(&[1, brokers - 1]);
    let [leader, next, third] = [0, 1, 2].map(|it| Target::Node((first + it * step) % brokers));
    let lag_ms = draw.between(200, 900);
    vec![
        (0, Kind::CutBulk, next, lag_ms + 250),
        (lag_ms, Kind::HoldMetadata, third, draw.between(600, 2_000)),
        (0, Kind::FalseHint, leader, 0),
    ]
}

/// Restarts a replica while leaders change, and delays or repeats the ISR change that is proposed for it.
fn late_proposal(draw: &mut Choices, brokers: usize) -> Vec<Step> {
    let node = Target::Node(draw.below(brokers as u64) as usize);
    let late = draw.pick(&[Kind::HoldMetadata, Kind::HoldSent, Kind::Stop]);
    let away_ms = draw.between(100, 600);
    let proposer = Target::Next(Cue::AltersIsr);
    let leader = Target::Next(Cue::Commits);
    vec![
        (0, Kind::Echo, Target::Controller, 1_500),
        (0, Kind::Stop, node, away_ms),
        (0, late, proposer, draw.between(50, 1_000)),
        (
            away_ms + draw.below(300),
            Kind::CutBulk,
            node,
            draw.between(500, 3_000),
        ),
        (draw.below(300), Kind::FalseHint, node, 0),
        (draw.below(900), Kind::Stop, leader, draw.between(20, 1_500)),
    ]
}

/// Replaces a leader, and keeps it from learning so for longer than its lease.
fn zombie(draw: &mut Choices, _: usize) -> Vec<Step> {
    let cut = draw.pick(&[Kind::HoldMetadata, Kind::Isolate, Kind::Deafen]);
    vec![
        (0, cut, Target::Leader, 6_000),
        (0, Kind::FalseHint, Target::Same, 0),
        (5_000, Kind::Pause, Target::Same, 200),
    ]
}

/// Leaves a former leader with a diverging tail while the others request copies to repair rot at those offsets.
fn stale_repair_source(draw: &mut Choices, _: usize) -> Vec<Step> {
    let mut steps = vec![
        (0, Kind::HoldMetadata, Target::Leader, 9_000),
        (0, Kind::Pause, Target::Same, 1_700),
    ];
    steps.extend((0..4).map(|_| (draw.between(1_200, 2_200), Kind::Rot, Target::Leader, 0)));
    steps
}

fn up_to_one_of(draw: &mut Choices, bounds: &[u64]) -> u64 {
    let most = draw.pick(bounds);
    draw.between(most / 4, most)
}

fn target(draw: &mut Choices, brokers: u64) -> Target {
    match draw.below(12) {
        0 | 1 => Target::Node(draw.below(brokers) as usize),
        2 | 3 => Target::Controller,
        4 | 5 => Target::Leader,
        6 => Target::Follower,
        7 => Target::Same,
        _ => Target::Next(draw.pick(Cue::GENERAL)),
    }
}
