//! Chooses the brokers for the replicas of a new partition.

use super::space::Refusal;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::image::state::join;
use crate::image::{Image, PartitionState, PartitionsRecord, Record};

/// Whether `brokers` are exactly `factor` distinct brokers of the cluster.
pub(super) fn is_assignment(
    image: &Image,
    config: &Config,
    brokers: &[NodeId],
    factor: usize,
) -> bool {
    let all = image.broker_ids(config);
    let known = all.iter().filter(|it| brokers.contains(it));
    factor > 0 && brokers.len() == factor && known.count() == factor
}

/// Refuses new replicas on a broker that is being decommissioned.
pub(super) fn check_placeable<'a>(
    image: &Image,
    mut brokers: impl Iterator<Item = &'a NodeId>,
) -> Result<(), Refusal> {
    match brokers.find(|it| image.is_decommissioning(**it)) {
        Some(NodeId(node)) => Err((
            ErrorCode::InvalidReplicaAssignment,
            format!("broker {node} is being decommissioned"),
        )),
        None => Ok(()),
    }
}

/// Whether a new partition on these brokers would have a leader.
pub(super) fn has_leader(image: &Image, brokers: &[NodeId]) -> bool {
    brokers.iter().any(|it| image.is_up(*it))
}

/// Returns the records that grow a topic to `total` partitions. The n-th new partition goes on the brokers
/// `assigned[n]`, or else on `factor` chosen brokers.
///
/// The new leader epoch is no lower than that of any deleted topic. A client that knew an earlier topic of this name
/// would take a lower epoch for stale metadata, and librdkafka then stalls.
pub(super) fn place(
    image: &Image,
    config: &Config,
    topic: Uuid,
    total: u32,
    factor: usize,
    assigned: &[&[NodeId]],
) -> Vec<Record> {
    let first = image.topics().get(&topic).map_or(0, |it| it.partitions());
    let own = image.brokers().get(&config.node);
    let leader_epoch = own
        .map_or(1, |it| it.incarnation)
        .max(image.deleted_epoch());
    let is_up = |node: &NodeId| image.is_up(*node);
    let placeable = image.placeable_ids(config);
    let placeable =
        planted!(config, PlacesOnDecommissioning => image.broker_ids(config), else placeable);
    let (mut brokers, fenced): (Vec<NodeId>, Vec<_>) = placeable.iter().partition(|it| is_up(it));
    let missing = factor.saturating_sub(brokers.len());
    brokers.extend(fenced.into_iter().take(missing));
    let rack_of = |node| image.members().get(&node).and_then(|it| it.rack.as_ref());
    let each = (first..total).map(|index| {
        let replicas = match assigned.get((index - first) as usize) {
            Some(assigned) => assigned.to_vec(),
            None => striped(
                &brokers,
                usize::from(topic.0[15]) + index as usize,
                factor,
                rack_of,
            ),
        };
        let (isr, mut elr): (Vec<NodeId>, Vec<_>) = replicas.iter().partition(|it| is_up(it));
        // Fenced replicas may be in the ELR, because an empty partition has no committed record that they could lack.
        elr.retain(|_| isr.len() < 2);
        let leader = isr.first().copied().unwrap_or(NodeId::NONE);
        let state = PartitionState {
            replicas,
            isr,
            elr,
            leader,
            leader_epoch,
            ..PartitionState::default()
        };
        PartitionsRecord {
            topic,
            first: index,
            count: 1,
            state,
        }
    });
    let mut ranges = each.collect();
    join(&mut ranges);
    ranges.into_iter().map(Record::Partitions).collect()
}

/// Chooses the replicas of the `nth` partition. Leaders rotate, and so do each leader's second replicas, so a failed
/// broker's leaderships spread over all others. No rack gets a second replica before each has one (KIP-36).
fn striped<R: PartialEq>(
    brokers: &[NodeId],
    nth: usize,
    factor: usize,
    rack_of: impl Fn(NodeId) -> R,
) -> Vec<NodeId> {
    let mut replicas = brokers.to_vec();
    let count = brokers.len();
    if count > 1 {
        replicas.rotate_left(nth % count);
        replicas[1..].rotate_left(nth / count % (count - 1));
        let order = replicas.clone();
        replicas.sort_by_cached_key(|node| {
            let earlier = order.iter().take_while(|it| *it != node);
            earlier.filter(|it| rack_of(**it) == rack_of(*node)).count()
        });
    }
    replicas.truncate(factor);
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_of_leader_and_successor_comes_once_in_a_round() {
        let brokers = [1, 2, 3, 4, 5].map(NodeId);
        let pairs = std::collections::BTreeSet::from_iter(
            (7..27).map(|nth| striped(&brokers, nth, 2, |_| ())),
        );
        assert_eq!(pairs.len(), 20);
        assert!(pairs.iter().all(|it| it.len() == 2 && it[0] != it[1]));
    }

    #[test]
    fn replicas_are_in_as_many_racks_as_can_be_and_leaders_still_take_turns() {
        let brokers = [10, 11, 12, 20, 21, 30].map(NodeId);
        for nth in 0..30 {
            let replicas = striped(&brokers, nth, 3, |it| it.0 / 10);
            let racks = std::collections::BTreeSet::from_iter(replicas.iter().map(|it| it.0 / 10));
            assert_eq!((racks.len(), replicas[0]), (3, brokers[nth % 6]));
        }
    }

    #[test]
    fn a_new_partition_starts_at_the_epoch_of_a_deleted_one_also_after_a_snapshot() {
        use crate::image::{LevelRecord, RemoveTopicRecord};
        let old = Uuid([1; 16]);
        let mut image = Image::default();
        let level = |level| Record::Level(LevelRecord { level });
        image.add_topic(old, "a", 2);
        let moved = PartitionsRecord {
            topic: old,
            first: 1,
            count: 1,
            state: PartitionState::alone(NodeId(0), 7),
        };
        let removed = Record::RemoveTopic(RemoveTopicRecord { id: old });
        image.apply(&[level(4), Record::Partitions(moved), removed], 0);
        let mut loaded = Image::default();
        loaded.apply(&image.records(), 0);
        assert_eq!(loaded, image);
        let placed = place(&loaded, &Config::of_tests(), Uuid([2; 16]), 1, 1, &[]);
        assert!(
            matches!(&placed[..], [Record::Partitions(it)] if it.state.leader_epoch == 7),
            "{placed:?}"
        );
        image.apply(&[level(3)], 0);
        assert!(image.records().iter().all(|it| it.level() <= 3));
    }

    #[test]
    fn an_assignment_names_known_brokers_once() {
        let config = Config {
            voters: [1, 2, 3].map(NodeId).into(),
            ..Config::of_tests()
        };
        let member = |node| {
            Record::Member(crate::image::MemberRecord {
                node: NodeId(node),
                is_broker: node < 4,
                ..Default::default()
            })
        };
        let mut image = Image::default();
        image.apply(&[1, 2, 3, 4].map(member), 4);
        let fits = |brokers: &[i32]| {
            is_assignment(
                &image,
                &config,
                &Vec::from_iter(brokers.iter().copied().map(NodeId)),
                2,
            )
        };
        assert!(fits(&[3, 1]));
        assert!(!fits(&[1, 1]) && !fits(&[1, 4]) && !fits(&[1]) && !fits(&[1, 2, 2]));
    }
}
