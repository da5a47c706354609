//! Tests of the planner. A broker's rack is its id divided by ten.

use proptest::prelude::*;

use super::*;

const MIB: u64 = 1 << 20;

fn planner(brokers: &[i32], partitions: &[(Vec<i32>, u64)], changes_max: usize) -> Planner {
    let broker = |id: &i32| Broker {
        node: NodeId(*id),
        rack: Some((id / 10).to_string()),
        state: BrokerState::Up,
    };
    let partition = |(replicas, bytes): &(Vec<i32>, u64)| Partition {
        topic: 0,
        replicas: replicas.iter().copied().map(NodeId).collect(),
        bytes: *bytes,
        is_settled: true,
    };
    Planner::new(
        brokers.iter().map(broker).collect(),
        partitions.iter().map(partition).collect(),
        changes_max,
    )
}

fn replicas(planner: &Planner) -> Vec<Vec<i32>> {
    let ids = |it: &Partition| it.replicas.iter().map(|it| it.0).collect();
    planner.partitions.iter().map(ids).collect()
}

fn spread(planner: &Planner, measure: fn(&Load) -> u64) -> (u64, u64) {
    let all = Vec::from_iter(planner.loads().values().map(measure));
    (*all.iter().min().unwrap(), *all.iter().max().unwrap())
}

fn copies(planner: &Planner) -> u64 {
    let added = |(index, replicas): (usize, &[NodeId])| {
        let is_new = |it: &&NodeId| !planner.originals[&index].contains(it);
        replicas.iter().filter(is_new).count() as u64
    };
    planner.changes().map(added).sum()
}

fn on_three(sizes: impl Iterator<Item = u64>) -> Vec<(Vec<i32>, u64)> {
    let rotated = |nth: i32| Vec::from_iter((0..3).map(|it| 1 + (nth + it) % 3));
    (0..).map(rotated).zip(sizes).collect()
}

#[test]
fn replicas_stay_where_they_can_and_new_ones_spread_racks_and_leaders() {
    let placed = |brokers: &[i32], all: &[&[i32]], factor| {
        let all = Vec::from_iter(all.iter().map(|it| (it.to_vec(), 0)));
        let mut planner = planner(brokers, &all, usize::MAX);
        let fits = (0..all.len()).all(|index| planner.place(index, factor));
        fits.then(|| replicas(&planner))
    };
    let grown = placed(&[1, 2, 3], &[&[1], &[1], &[1]], 3).unwrap();
    assert_eq!(Vec::from_iter(grown.iter().map(|it| it[0])), [2, 3, 1]);
    let drained = placed(&[10, 11, 20], &[&[10, 30], &[20, 10]], 2).unwrap();
    assert_eq!(drained, [[10, 20], [20, 10]]);
    assert_eq!(placed(&[1, 2], &[&[1, 2, 3]], 3), None);
}

#[test]
fn a_few_large_partitions_among_many_empty_ones_end_up_even() {
    let sizes = (0..65).map(|nth| if nth < 15 { (100 + nth) * MIB } else { 0 });
    let mut planner = planner(&[1, 2, 3, 4, 5], &on_three(sizes), usize::MAX);
    planner.balance_replicas();
    planner.balance_leaders();
    assert_eq!(spread(&planner, |it| it.replicas), (39, 39));
    assert_eq!(spread(&planner, |it| it.leaders), (13, 13));
    let (least, most) = spread(&planner, |it| it.bytes);
    assert!(most - least <= most / 20, "{least} and {most}");
    // Two new brokers need 78 replicas.
    assert!(copies(&planner) <= 82, "{}", copies(&planner));
}

#[test]
fn bytes_are_exchanged_between_brokers_with_as_many_replicas() {
    let all = [(1, 50), (1, 40), (2, 10), (2, 1)].map(|(node, size)| (vec![node], size * MIB));
    let mut planner = planner(&[1, 2], &all, usize::MAX);
    planner.balance_replicas();
    assert_eq!(spread(&planner, |it| it.bytes), (50 * MIB, 51 * MIB));
    assert_eq!(copies(&planner), 2);
}

#[test]
fn without_sizes_each_topic_is_spread() {
    let mut planner = planner(&[1, 2], &vec![(vec![1], 0); 40], usize::MAX);
    for index in 0..4 {
        planner.count(index, false);
        planner.partitions[index].topic = 1;
        planner.count(index, true);
    }
    planner.balance_replicas();
    assert_eq!(planner.brokers[&NodeId(2)].by_topic[&1].replicas, 2);
}

#[test]
fn a_new_rack_gets_a_replica_of_every_partition_that_is_settled() {
    let mut planner = planner(&[1, 2, 3, 10], &on_three([0; 6].into_iter()), usize::MAX);
    planner.partitions[0].is_settled = false;
    planner.balance_replicas();
    let has_it = Vec::from_iter(replicas(&planner).iter().map(|it| it.contains(&10)));
    assert_eq!(has_it, [false, true, true, true, true, true]);
}

#[test]
fn a_new_broker_leads_its_share_of_each_topic() {
    for (topics, changes_max) in [(4, usize::MAX), (12, usize::MAX), (4, 5), (12, 64)] {
        let mut planner = planner(
            &[1, 2, 3, 4],
            &on_three((0..12 * topics).map(|_| 0)),
            changes_max,
        );
        for index in 0..12 * topics {
            planner.count(index, false);
            planner.partitions[index].topic = index / 12;
            planner.count(index, true);
        }
        for step in [Planner::balance_replicas, Planner::balance_leaders] {
            while {
                planner.originals.clear();
                step(&mut planner);
                planner.changes().count() > 0
            } {
                assert!(planner.changes().count() <= changes_max);
            }
        }
        for topic in 0..topics {
            let leaders = Vec::from_iter(
                planner
                    .brokers
                    .values()
                    .map(|it| it.by_topic[&topic].leaders),
            );
            assert_eq!(leaders, [3; 4], "topic {topic} of {topics}");
        }
    }
}

fn cluster() -> impl Strategy<Value = (Vec<i32>, Vec<(Vec<i32>, u64)>)> {
    let ids = vec![1, 2, 3, 10, 11, 20, 21];
    proptest::sample::subsequence(ids, 3..=7).prop_flat_map(|brokers| {
        let replicas = proptest::sample::subsequence(brokers.clone(), 1..=3).prop_shuffle();
        let bytes = prop_oneof![Just(0), 0..200 * MIB];
        let partitions = proptest::collection::vec((replicas, bytes), 0..40);
        (Just(brokers), partitions)
    })
}

proptest! {
    #[test]
    fn a_plan_keeps_factors_and_racks_and_a_second_one_moves_nothing((brokers, all) in cluster()) {
        let mut first = planner(&brokers, &all, usize::MAX);
        first.balance_replicas();
        let racks = |nodes: &[i32]| BTreeSet::from_iter(nodes.iter().map(|it| it / 10)).len();
        let after = replicas(&first);
        for (before, after) in all.iter().zip(&after) {
            prop_assert_eq!(BTreeSet::from_iter(after).len(), before.0.len());
            prop_assert_eq!(racks(after), racks(&brokers).min(after.len()));
        }
        if racks(&brokers) == 1 {
            let mut second = planner(&brokers, &Vec::from_iter(after.into_iter().zip(all.iter().map(|it| it.1))), 99);
            second.balance_replicas();
            prop_assert_eq!(second.changes().count(), 0);
        }
    }

    #[test]
    fn in_one_rack_the_fewest_replicas_move_also_in_small_steps((brokers, all) in cluster(), step in 1..50usize) {
        let rank = |id: &i32| brokers.iter().position(|it| it == id).unwrap() as i32;
        let mut all = Vec::from_iter(all.iter().map(|it| (Vec::from_iter(it.0.iter().map(rank)), 0)));
        let brokers = Vec::from_iter(0..brokers.len() as i32 + 1);
        let mut held = Vec::from_iter(planner(&brokers, &all, 0).loads().values().map(|it| it.replicas));
        held.sort_by(|one, other| other.cmp(one));
        let total = held.iter().sum::<u64>();
        let count = held.len() as u64;
        let shares = (0..count).map(|nth| total / count + u64::from(nth < total % count));
        let fewest: u64 = held.iter().zip(shares).map(|(held, share)| held.saturating_sub(share)).sum();
        let mut moved = 0;
        let last = loop {
            let mut planner = planner(&brokers, &all, step);
            planner.balance_replicas();
            prop_assert!(planner.changes().count() <= step);
            moved += copies(&planner);
            all = replicas(&planner).into_iter().map(|it| (it, 0)).collect();
            if planner.changes().count() == 0 {
                break planner;
            }
        };
        let (least, most) = spread(&last, |it| it.replicas);
        prop_assert_eq!((most - least <= 1, moved), (true, fewest));
    }
}
