//! Tests that seeds pass, and that the checkers which no planted bug reaches first reject a tampered world.

mod hostile;
mod rejections;
mod stories;

use std::collections::BTreeMap;

use seedlog_core::contract::Halt;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::metadata::{self, PartitionState, PartitionsRecord};
use seedlog_net::records::{self, Record};

use super::check::commits::Commits;
use super::faults::damaged_files::{DamageKind, FileDamage};
use super::history::{History, Phase, Promise};
use super::report::findings::{Findings, Violation};
use super::report::floors::too_few;
use super::scenario::plan::{Kind, Plan};
use super::scenario::shrinker::smallest;
use super::scenario::workload::{PLAIN, TRIMMED};
use super::world::driver::run;
use super::world::links::LinkFault;
use super::world::{Options, World};
use crate::seed_count::seed_count;

fn rule<T>(verdict: Result<T, Violation>) -> &'static str {
    verdict.err().map_or("none", |(rule, _)| rule)
}

/// Runs a plan without faults, and applies `doctor` when `phase` begins. Returns the rule that the run breaks.
fn doctored(phase: Phase, doctor: impl FnOnce(&mut World)) -> &'static str {
    let plan = Plan {
        chaos_ms: 1_500,
        ..Plan::default()
    };
    let mut world = World::new(&plan, Options::default());
    while world.history.phase != phase {
        world.step().expect("all is well so far");
    }
    doctor(&mut world);
    rule(world.run())
}

fn first_of(world: &World, name: &str) -> PartitionId {
    let topic = world.monitor.newest().names()[name];
    PartitionId { topic, index: 0 }
}

fn cut_for_good(world: &mut World, kind: Kind) {
    world.disturb(1 << 50);
    for near in [1, 2] {
        world.links.faults.push(LinkFault {
            kind,
            near,
            far: !near,
            percent: 100,
            until_us: u64::MAX,
        });
    }
}

#[test]
fn a_cluster_that_does_not_come_right_is_rejected() {
    assert_eq!(doctored(Phase::Writing, |_| {}), "none");
    assert_eq!(
        doctored(Phase::Writing, |it| cut_for_good(it, Kind::Isolate)),
        "no-controller"
    );
    assert_eq!(
        doctored(Phase::Writing, |it| cut_for_good(it, Kind::CutBulk)),
        "no-writes"
    );
    assert_eq!(
        doctored(Phase::Resting, |it| it.kill(1, u64::MAX)),
        "not-ready"
    );
    assert_eq!(
        doctored(Phase::Resting, |it| it.nodes[1].stopping_since = Some(0)),
        "clean-stop"
    );
    assert_eq!(
        doctored(Phase::Resting, |it| it.events = 1 << 20),
        "busy-loop"
    );
}

#[test]
fn a_cluster_that_differs_from_what_was_told_is_rejected() {
    let forget_a_batch = |world: &mut World| {
        let id = first_of(world, PLAIN);
        world
            .monitor
            .commits
            .entry(id)
            .or_default()
            .batches
            .pop_last();
    };
    assert_eq!(doctored(Phase::Resting, forget_a_batch), "audit");
    let delete_more =
        |world: &mut World| world.history.log(first_of(world, TRIMMED)).start_acked = 999;
    assert_eq!(doctored(Phase::Reading, delete_more), "undeleted");
    let acknowledge_more = |world: &mut World| {
        world
            .history
            .promises
            .push(Promise::Committed(first_of(world, PLAIN), 999))
    };
    assert_eq!(doctored(Phase::Reading, acknowledge_more), "early-ack");
    doctored(Phase::Resting, |world| {
        let place = world.nodes[0].place(0);
        for halt in [
            Halt::Clean,
            Halt::Fatal("journal/shard-0.ring: no reason".into()),
        ] {
            assert_eq!(rule(world.halted(place, &halt)), "halt");
        }
        world.history.phase = Phase::Over;
    });
}

#[test]
fn the_old_log_of_a_replica_that_is_added_again_is_no_good_copy() {
    doctored(Phase::Resting, |world| {
        let id = first_of(world, PLAIN);
        world.damage.damaged_files.push(FileDamage {
            node: 0,
            id,
            file: "".into(),
            damage_kind: DamageKind::FlipBatch,
            before: Default::default(),
            at: 0,
            offsets: 0..1,
            reach: 0..1,
            replicas: Vec::new(),
            metadata_offset: 0,
            is_passing: false,
        });
        for (adding, has_copy) in [(0, true), (1, false)] {
            let mut image = world.monitor.newest().clone();
            let offset = image.offset();
            let range = PartitionsRecord {
                topic: id.topic,
                first: 0,
                count: 1,
                state: PartitionState {
                    replicas: vec![NodeId(0), NodeId(1)],
                    adding,
                    added_at: offset,
                    ..PartitionState::default()
                },
            };
            image.apply(&[metadata::Record::Partitions(range)], offset + 1);
            world.monitor.images.insert(offset + 1, image);
            assert_eq!(world.is_within_budget(None), has_copy);
        }
        world.history.phase = Phase::Over;
    });
}

#[test]
fn a_history_that_cannot_be_is_rejected() {
    let id = PartitionId::default();
    let at = |offset, record: &Record| Record {
        offset,
        ..record.clone()
    };
    let after = |doctor: &dyn Fn(&mut History, [Record; 3]) -> Result<(), Violation>| {
        let mut history = History::default();
        let first = history.record(id, 0, 20, 0);
        let second = history.record(id, 1, 20, 0);
        history.observe(id, &at(5, &first)).expect("it was sent");
        let third = history.record(id, 2, 20, 0);
        rule(doctor(&mut history, [first, second, third]))
    };
    assert_eq!(
        after(&|it, [_, second, _]| it.observe(id, &at(4, &second))),
        "none"
    );
    assert_eq!(
        after(&|it, [_, second, _]| it.observe(id, &at(5, &second))),
        "changed"
    );
    assert_eq!(
        after(&|it, [first, ..]| it.observe(id, &at(6, &first))),
        "duplicated"
    );
    assert_eq!(
        after(&|it, [.., third]| it.observe(id, &at(4, &third))),
        "reordered"
    );
    assert_eq!(
        after(&|it, [first, ..]| it.refused(&first)),
        "refused-is-there"
    );
    assert_eq!(
        after(&|it, [first, ..]| it.observe(id, &Record { key: None, ..first })),
        "never-sent"
    );
    assert_eq!(
        after(&|it, _| it.producer_id(7).and(it.producer_id(7))),
        "producer-id"
    );
    for compacts in [false, true] {
        let skip = |history: &mut History, [.., third]: [Record; 3]| {
            let mut batch = records::build(&[third], None).to_vec();
            batch[..8].copy_from_slice(&6i64.to_be_bytes());
            history.read(id, 5, &[batch.into()], compacts)?;
            assert!(compacts, "only compaction leaves gaps");
            history.keeps_last_values()
        };
        assert_eq!(after(&skip), "lost");
    }
}

#[test]
fn a_plan_is_read_as_it_was_printed() {
    for plan in (0..200).map(Plan::of_seed) {
        assert_eq!(plan.to_string().parse(), Ok(plan));
    }
    for wrong in ["brokers 9", "colour 1", "at 1 crash nobody for 1 value 1"] {
        assert!(wrong.parse::<Plan>().is_err(), "{wrong}");
    }
}

#[test]
fn shrinking_keeps_just_the_faults_that_are_needed() {
    let plan = (0..)
        .map(Plan::of_seed)
        .find(|it| it.faults.len() > 12)
        .expect("some are long");
    let needed = [plan.faults[2], plan.faults[11]];
    let mut fails = |it: &Plan| needed.iter().all(|fault| it.faults.contains(fault));
    let small = smallest(&plan, &mut fails, &|| true);
    assert_eq!(
        (small.mixed_clients, small.pipeliners, small.shards),
        (0, 0, 1)
    );
    assert_eq!(small.faults, needed);
}

#[test]
fn an_epoch_is_neither_shared_nor_resumed() {
    for second in [(1, 0), (0, 1)] {
        let mut commits = Commits::default();
        assert_eq!(rule(commits.elect(4, (0, 0))), "none");
        assert_eq!(rule(commits.elect(4, second)), "two-leaders");
    }
}

fn holds(plan: &Plan) -> Findings {
    let found = run(plan, Options::default());
    assert_eq!(found.violation, None, "\n{plan}{}", found.dump);
    let records = found.records;
    let counted = (records.read_back + records.deleted, records.lost);
    assert_eq!(counted, (records.acknowledged, 0), "\n{plan}");
    found
}

/// Checks that all these seeds pass, and returns the sums of their counters.
fn all_hold(seeds: impl Iterator<Item = u64>) -> BTreeMap<&'static str, u64> {
    let mut counters = BTreeMap::new();
    let mut acknowledged = 0;
    for found in seeds.map(|seed| holds(&Plan::of_seed(seed))) {
        acknowledged += found.records.acknowledged;
        for (name, count) in found.counters {
            *counters.entry(name).or_default() += count;
        }
    }
    assert!(acknowledged > 0);
    counters
}

#[test]
fn seeds_hold_and_are_not_vacuous() {
    assert!(!too_few(&BTreeMap::new(), 40).is_empty());
    let with_errors = |count| {
        too_few(
            &[("retriable-error", count), ("response-under-faults", 10)].into(),
            0,
        )
        .len()
    };
    assert_eq!([2, 3].map(with_errors), [0, 1]);
    let counters = all_hold(0..seed_count());
    // Fewer seeds miss some kinds of faults by chance.
    if seed_count() >= 48 {
        assert_eq!(too_few(&counters, seed_count()), [""; 0]);
    }
}

#[test]
fn seeds_with_every_feature_hold_and_use_each() {
    let has_all = |seed: &u64| {
        Plan::ALL_FEATURES
            .iter()
            .all(|it| Plan::of_seed(*seed).has_feature(it))
    };
    let counters = all_hold((0..).filter(has_all).take(seed_count() as usize / 2));
    for name in [
        "transaction-committed",
        "logged-in",
        "http-acknowledged",
        "object-judged",
    ] {
        assert!(counters.contains_key(name), "{name}");
    }
}

#[test]
fn each_pair_of_features_meets_in_a_tenth_of_the_seeds() {
    let plans = Vec::from_iter((0..3_000).map(Plan::of_seed));
    for (nth, one) in Plan::ALL_FEATURES.iter().enumerate() {
        for other in &Plan::ALL_FEATURES[..nth] {
            let both = plans
                .iter()
                .filter(|it| it.has_feature(one) && it.has_feature(other));
            let count = both.count();
            assert!(count >= 300, "{one} and {other} meet in {count} seeds");
        }
    }
}

#[test]
fn a_plan_has_one_hash_traced_or_not() {
    let mut plan = Plan::of_seed(3);
    let traced = run(
        &plan,
        Options {
            trace: true,
            ..Options::default()
        },
    );
    assert_eq!(holds(&plan).hash, traced.hash);
    plan.faults.clear();
    assert_ne!(holds(&plan).hash, traced.hash);
}
