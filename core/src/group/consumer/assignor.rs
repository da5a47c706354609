//! The two server-side assignors that Kafka has, uniform and range. Members are identified by their index.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::assignment::Partitions;
use crate::ids::Uuid;

/// The assignors' names. The first is the default.
pub const ASSIGNORS: [&str; 2] = ["uniform", "range"];
/// The most balancing passes of the uniform assignor over all topics. Differing subscriptions can need several.
const ROUNDS_MAX: usize = 16;

/// For each subscribed topic, its partition count and its subscribers in ascending order.
pub type Topics = BTreeMap<Uuid, (u32, Vec<usize>)>;

/// Cuts each topic into contiguous ranges, so that members with the same topics get the same partition indexes.
pub fn range(topics: &Topics, members: usize) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); members];
    for (id, (count, subscribers)) in topics {
        let mut indexes = 0..*count as i32;
        for (nth, member) in subscribers.iter().enumerate() {
            let share = indexes.len().div_ceil(subscribers.len() - nth);
            targets[*member].extend(indexes.by_ref().take(share).map(|index| (*id, index)));
        }
    }
    targets
}

/// Balances the members' partition counts as far as their subscriptions allow. Members keep as many of their partitions
/// from `before` as possible.
pub fn uniform(topics: &Topics, before: &[&Partitions]) -> Vec<Partitions> {
    let mut loads = vec![0; before.len()];
    let unowned = topics
        .iter()
        .map(|(id, (count, _))| (*id, vec![None; *count as usize]));
    let mut owners: BTreeMap<Uuid, Vec<Option<usize>>> = unowned.collect();
    for (member, partitions) in before.iter().enumerate() {
        for (id, index) in partitions.iter() {
            let reads = topics
                .get(id)
                .is_some_and(|(_, subscribers)| subscribers.binary_search(&member).is_ok());
            let owner = owners
                .get_mut(id)
                .and_then(|it| it.get_mut(*index as usize));
            if let Some(owner @ None) = owner.filter(|_| reads) {
                *owner = Some(member);
                loads[member] += 1;
            }
        }
    }
    // Topics with few subscribers go first, before other topics have loaded those members.
    let mut order = Vec::from_iter(owners.iter_mut().map(|(id, it)| (&topics[id].1, it)));
    order.sort_by_key(|(subscribers, _)| subscribers.len());
    for (subscribers, owners) in &mut order {
        assign_unowned(subscribers, owners, &mut loads);
    }
    for _ in 0..ROUNDS_MAX {
        let moved = order
            .iter_mut()
            .map(|(subscribers, owners)| rebalance_topic(subscribers, owners, &mut loads));
        if moved.sum::<usize>() == 0 {
            break;
        }
    }
    let mut targets = vec![Partitions::new(); before.len()];
    for (id, owners) in owners {
        for (index, owner) in (0..).zip(owners) {
            if let Some(member) = owner {
                targets[member].insert((id, index));
            }
        }
    }
    targets
}

/// Gives each unowned partition of a topic to the subscriber with the fewest partitions.
fn assign_unowned(subscribers: &[usize], owners: &mut [Option<usize>], loads: &mut [usize]) {
    if !owners.contains(&None) {
        return;
    }
    let mut by_load: BTreeSet<(usize, usize)> =
        subscribers.iter().map(|it| (loads[*it], *it)).collect();
    for owner in owners.iter_mut().filter(|it| it.is_none()) {
        if let Some((load, member)) = by_load.pop_first() {
            (*owner, loads[member]) = (Some(member), load + 1);
            by_load.insert((load + 1, member));
        }
    }
}

/// Moves a topic's partitions from the most loaded owner to the least loaded subscriber, while their loads differ by at
/// least two. Returns the number of moves.
fn rebalance_topic(
    subscribers: &[usize],
    owners: &mut [Option<usize>],
    loads: &mut [usize],
) -> usize {
    let least = subscribers.iter().map(|it| loads[*it]).min().unwrap_or(0);
    if owners.iter().flatten().all(|it| loads[*it] <= least + 1) {
        return 0;
    }
    let mut owned: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, owner) in owners.iter().enumerate() {
        if let Some(member) = *owner {
            owned.entry(member).or_default().push(index);
        }
    }
    let mut most_loaded: BTreeSet<(usize, usize)> =
        owned.keys().map(|it| (loads[*it], *it)).collect();
    let mut least_loaded: BTreeSet<(usize, usize)> =
        subscribers.iter().map(|it| (loads[*it], *it)).collect();
    let mut moved = 0;
    while let (Some((most, giver)), Some(&(least, taker))) =
        (most_loaded.pop_last(), least_loaded.first())
    {
        let last_owned = owned.get_mut(&giver).and_then(Vec::pop);
        let Some(index) = last_owned.filter(|_| most > least + 1) else {
            continue;
        };
        (owners[index], loads[giver], loads[taker]) = (Some(taker), most - 1, least + 1);
        least_loaded.pop_first();
        least_loaded.remove(&(most, giver));
        least_loaded.extend([(most - 1, giver), (least + 1, taker)]);
        most_loaded.remove(&(least, taker));
        most_loaded.insert((most - 1, giver));
        moved += 1;
    }
    moved
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn topics(counts: &[u32], reads: impl Fn(usize, usize) -> bool, members: usize) -> Topics {
        let each = counts.iter().enumerate().map(|(nth, count)| {
            let subscribers = Vec::from_iter((0..members).filter(|member| reads(nth, *member)));
            (Uuid([nth as u8; 16]), (*count, subscribers))
        });
        each.filter(|(_, (_, subscribers))| !subscribers.is_empty())
            .collect()
    }

    fn again(topics: &Topics, before: &[Partitions], members: usize) -> Vec<Partitions> {
        let none = Partitions::new();
        uniform(
            topics,
            &Vec::from_iter((0..members).map(|it| before.get(it).unwrap_or(&none))),
        )
    }

    fn assert_each_once_to_a_reader(topics: &Topics, targets: &[Partitions]) {
        let mut all = Vec::from_iter(targets.iter().flatten().copied());
        all.sort();
        let there = topics
            .iter()
            .flat_map(|(id, (count, _))| (0..*count as i32).map(|index| (*id, index)));
        assert_eq!(all, Vec::from_iter(there));
        for (member, target) in targets.iter().enumerate() {
            assert!(target.iter().all(|(id, _)| topics[id].1.contains(&member)));
        }
    }

    proptest! {
        #[test]
        fn whatever_is_read_nobody_has_two_more_than_one_who_could_take_it(
            counts in vec(1..20u32, 1..6), members in 1..8usize, earlier in any::<u64>(), now in any::<u64>(),
        ) {
            let by = |bits: u64| topics(&counts, |topic, member| bits >> (topic * 8 + member) & 1 == 1, members);
            let targets = again(&by(now), &again(&by(earlier), &[], members), members);
            assert_each_once_to_a_reader(&by(now), &targets);
            assert_each_once_to_a_reader(&by(now), &range(&by(now), members));
            for target in &targets {
                for reader in target.iter().flat_map(|(id, _)| by(now)[id].1.clone()) {
                    prop_assert!(target.len() <= targets[reader].len() + 1);
                }
            }
        }

        #[test]
        fn one_who_comes_or_goes_moves_no_more_than_it_must(counts in vec(1..40u32, 1..4), members in 1..9usize) {
            let all = |members| topics(&counts, |_, _| true, members);
            let few = again(&all(members), &[], members);
            prop_assert_eq!(&again(&all(members), &few, members), &few);
            let more = again(&all(members + 1), &few, members + 1);
            let taken: usize = few.iter().zip(&more).map(|(few, more)| few.difference(more).count()).sum();
            prop_assert!(taken <= more[members].len() + counts.len() * members / 2, "{taken}");
            let fewer = again(&all(members), &more, members);
            prop_assert!(more.iter().zip(&fewer).all(|(more, fewer)| more.is_subset(fewer)));
        }
    }

    #[test]
    fn ranges_of_topics_of_one_size_have_the_same_indexes() {
        let targets = range(&topics(&[5, 5], |_, _| true, 3), 3);
        let indexes = Vec::from_iter(
            targets
                .iter()
                .map(|it| Vec::from_iter(it.iter().map(|it| it.1))),
        );
        assert_eq!(indexes, [&[0, 1, 0, 1][..], &[2, 3, 2, 3], &[4, 4]]);
    }
}
