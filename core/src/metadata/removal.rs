//! The controller's decisions about nodes that leave for good: decommissioned ones, and those that a recovery gives up.
//!
//! The metadata remembers the data directory of a removed node, and never registers that directory again. A member with
//! such a directory is called lost: a recovery has given it up, and the controller has not unregistered it yet.

use super::brokers::changed;
use super::space::{Refusal, invalid_request};
use crate::config::Config;
use crate::ids::NodeId;
use crate::image::Image;
use crate::image::balancing::REMOVED;
use crate::image::record::*;

/// A recovery skips this many epochs, because clients and nodes may have seen some that the survivor has not.
pub const EPOCH_MARGIN: i32 = 10_000;
/// A recovery skips this many producer ids, because clients may hold some that the survivor does not know.
const PRODUCER_ID_MARGIN: i64 = 1_000_000_000;

/// Refuses to decommission a node that the cluster cannot do without.
pub(super) fn check_decommission(
    image: &Image,
    config: &Config,
    node: NodeId,
) -> Result<(), Refusal> {
    let refuse = |why: String| Err(invalid_request(why));
    let staying = image.placeable_ids(config).into_iter();
    let staying = staying.filter(|it| *it != node).count();
    if staying == 0 {
        return refuse("no other broker would be left".into());
    }
    let factors = image.topics().values().filter_map(|topic| {
        // The former replicas count too, because a reassignment may still be cancelled.
        let states = topic.ranges().iter().map(|it| &it.state);
        let lists = states.flat_map(|it| [it.former_replicas(), it.final_replicas()]);
        let factor = lists.map(<[NodeId]>::len).max()?;
        Some((factor, topic.name()))
    });
    match factors.max() {
        Some((factor, name)) if factor > staying => refuse(format!(
            "topic '{name}' has {factor} replicas, and only {staying} brokers would be left: add a broker, or lower \
             the replication factor with `seedlog cluster reassign`"
        )),
        _ => Ok(()),
    }
}

/// Returns the record that bars the current data directories of these nodes from registering again.
fn bar(image: &Image, nodes: &[NodeId]) -> Record {
    let mut configs = image.broker_configs(REMOVED).to_vec();
    for node in nodes {
        let key = node.0.to_string();
        let value = image.directory_of(*node).to_base64();
        configs.push(ConfigEntry { key, value });
    }
    Record::Configs(ConfigsRecord::of_broker(REMOVED, configs))
}

/// Returns the last records of a decommissioning, for a node that has neither replicas nor a vote.
pub(crate) fn remove(image: &Image, node: NodeId) -> Vec<Record> {
    let unregister = Record::Unregister(UnregisterRecord { node });
    vec![bar(image, &[node]), unregister]
}

/// Returns the records that begin the survivor's first epoch. [`next_of_recovery`] needs nothing else to finish.
pub(crate) fn begin_recovery(image: &Image, lost: &[NodeId]) -> Vec<Record> {
    let next = image.next_producer_id() + PRODUCER_ID_MARGIN;
    let records = [
        Record::Level(LevelRecord { level: LEVEL }),
        Record::ProducerIds(ProducerIdsRecord { next }),
        bar(image, lost),
    ];
    records
        .into_iter()
        .chain(image.archives().adoption())
        .collect()
}

/// Returns the next records that remove lost members, for at most `most` partitions. `survivor` is the controller.
pub(crate) fn next_of_recovery(image: &Image, survivor: NodeId, most: usize) -> Vec<Record> {
    let members = image.members().keys().copied();
    let lost = Vec::from_iter(members.filter(|it| image.is_removed(*it, image.directory_of(*it))));
    if lost.is_empty() {
        return Vec::new();
    }
    let records = changed(image, most, |state, _| {
        *state = after_recovery(image, survivor, &lost, state);
    });
    let unregister = |node| Record::Unregister(UnregisterRecord { node });
    if records.is_empty() {
        lost.into_iter().map(unregister).collect()
    } else {
        records
    }
}

/// Returns the state of a partition after a recovery by `survivor`.
///
/// The partition keeps the replicas that are not lost, so that its min ISR can be met. If one is left, it leads whether
/// it was in sync or not. If none is left, the partition begins empty on the survivor, or on another broker if the
/// survivor is only a controller. Both cases record a data loss. If several are left, they wait for an unclean election
/// of the longest log: a lost leader may have committed more to one of them, under metadata that is lost too.
pub fn after_recovery(
    image: &Image,
    survivor: NodeId,
    lost: &[NodeId],
    before: &PartitionState,
) -> PartitionState {
    let mut state = before.clone();
    let left = before.replicas.iter().filter(|it| !lost.contains(it));
    let left = Vec::from_iter(left.copied());
    if left.len() == before.replicas.len() {
        return state;
    }
    state.leader_epoch = before.leader_epoch.saturating_add(EPOCH_MARGIN);
    if left.len() > 1 {
        state.set_replicas(left);
        (state.leader, state.isr, state.elr) = (NodeId::NONE, Vec::new(), Vec::new());
        return state;
    }
    let brokers = image.members().values();
    let brokers = brokers.filter(|it| it.is_broker && !lost.contains(&it.node));
    let host = brokers.map(|it| it.node).min_by_key(|it| *it != survivor);
    let leader = left.first().copied().or(host).unwrap_or(survivor);
    state.set_replicas(vec![leader]);
    (state.leader, state.isr, state.elr) = (leader, vec![leader], Vec::new());
    state.loss = Some(DataLoss {
        offset: image.offset(),
        leader,
        leader_epoch: state.leader_epoch,
    });
    state
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionId, Uuid};

    const TOPIC: Uuid = Uuid([1; 16]);

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Builds an image with brokers 1 to 4, and a partition for each pair of replicas and ISR.
    fn cluster(partitions: &[(&[i32], &[i32])]) -> Image {
        let mut image = Image::default();
        image.add_topic(TOPIC, "t", partitions.len() as u32);
        for node in nodes(&[1, 2, 3, 4]) {
            let start = RegisterBrokerRecord {
                node,
                directory: Uuid([node.0 as u8; 16]),
                incarnation: 1,
            };
            let member = MemberRecord {
                node,
                ..MemberRecord::default()
            };
            image.apply(&[Record::RegisterBroker(start), Record::Member(member)], 1);
        }
        for ((replicas, isr), first) in partitions.iter().zip(0..) {
            let state = PartitionState {
                replicas: nodes(replicas),
                isr: nodes(isr),
                leader: NodeId(isr[0]),
                ..PartitionState::default()
            };
            let range = PartitionsRecord {
                topic: TOPIC,
                first,
                count: 1,
                state,
            };
            image.apply(&[Record::Partitions(range)], 1);
        }
        image
    }

    #[test]
    fn a_recovery_in_small_batches_keeps_what_is_left_and_records_each_loss() {
        let mut image = cluster(&[
            (&[2, 3, 1], &[2, 3]),
            (&[2, 3], &[2, 3]),
            (&[2, 4, 1], &[2, 4]),
            (&[2, 4, 1], &[2]),
            (&[4], &[4]),
        ]);
        let mut records = begin_recovery(&image, &nodes(&[2, 3]));
        while !records.is_empty() {
            image.apply(&records, image.offset() + 1);
            records = next_of_recovery(&image, NodeId(1), 2);
        }
        let outcome = [0, 1, 2, 3, 4].map(|index| {
            let id = PartitionId {
                topic: TOPIC,
                index,
            };
            let it = image.partition(id).expect("it exists");
            (it.replicas.len(), it.leader.0, it.loss.is_some())
        });
        let expected = [
            (1, 1, true),
            (1, 1, true),
            (2, -1, false),
            (2, -1, false),
            (1, 4, false),
        ];
        assert_eq!(outcome, expected);
        assert!(image.members().keys().eq(&nodes(&[1, 4])));
        let is_barred = |byte| image.is_removed(NodeId(2), Uuid([byte; 16]));
        assert_eq!([2, 9].map(is_barred), [true, false]);
    }

    #[test]
    fn a_broker_stays_while_a_topic_needs_it() {
        let check = |replicas: &[i32]| {
            let image = cluster(&[(replicas, replicas)]);
            check_decommission(&image, &Config::of_tests(), NodeId(1)).map_err(|it| it.1)
        };
        assert_eq!(check(&[1, 2, 3]), Ok(()));
        let refusal = check(&[1, 2, 3, 4]).expect_err("too few");
        assert!(refusal.starts_with("topic 't' has 4 replicas, and only 3"));
    }
}
