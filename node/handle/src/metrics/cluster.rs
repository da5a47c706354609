//! The `seedlog_cluster_*`, `seedlog_broker_*` and `seedlog_quorum_*` metrics.
//!
//! The metadata shard updates them from this node's metadata image. Without a controller that image stands still, so
//! the gauges that would then claim a healthy cluster are left out.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use seedlog_core::contract::ShardEvent;
use seedlog_core::ids::{NodeId, ShardId, Uuid};
use seedlog_core::image::{Image, PartitionState, Topic};

/// A gauge that counts partitions: its name, its help, and the condition for a partition on a given node.
type PartitionGauge = (
    &'static str,
    &'static str,
    fn(&Topic, &PartitionState, NodeId) -> bool,
);

const PARTITION_GAUGES: [PartitionGauge; 9] = [
    (
        "cluster_partitions",
        "Partitions in the cluster",
        |_, _, _| true,
    ),
    (
        "cluster_offline_partitions",
        "Partitions without a leader",
        |_, it, _| it.leader == NodeId::NONE,
    ),
    (
        "cluster_under_min_isr_partitions",
        "Partitions whose ISR is below min.insync.replicas, so that they reject writes",
        |topic, it, _| it.isr.len() < topic.min_isr(it),
    ),
    (
        "cluster_under_replicated_partitions",
        "Partitions with a replica out of sync, not counting those that a reassignment adds",
        |_, it, _| it.isr.len() < it.former_replicas().len(),
    ),
    (
        "cluster_one_replica_partitions",
        "Partitions that have one replica, and are not being given more",
        |_, it, _| it.final_replicas().len() == 1,
    ),
    (
        "cluster_reassigning_partitions",
        "Partitions that are being reassigned",
        |_, it, _| !it.target.is_empty(),
    ),
    ("broker_replicas", "Replicas on this broker", |_, it, me| {
        it.replicas.contains(&me)
    }),
    (
        "broker_in_sync_replicas",
        "Replicas on this broker that are in sync",
        |_, it, me| it.isr.contains(&me),
    ),
    (
        "broker_leaders",
        "Partitions that this broker leads",
        |_, it, me| it.leader == me,
    ),
];

/// The gauges that only a controller's decisions can make true.
const NEED_CONTROLLER: [&str; 8] = [
    "cluster_offline_partitions",
    "cluster_under_min_isr_partitions",
    "cluster_under_replicated_partitions",
    "cluster_reassigning_partitions",
    "cluster_data_loss_partitions",
    "cluster_fenced_nodes",
    "broker_in_sync_replicas",
    "broker_leaders",
];

/// The values of a partition whose changes the counters track.
#[derive(Clone, Copy, Debug)]
struct Tracked {
    in_sync: i32,
    leader_epoch: i32,
    loss_epoch: i32,
}

/// A counter: its name, its help, and the increment for a partition's old and new values.
type ChangeCounter = (&'static str, &'static str, fn(Tracked, Tracked) -> i32);

const CHANGE_COUNTERS: [ChangeCounter; 4] = [
    (
        "cluster_isr_shrinks",
        "Replicas that were removed from an ISR",
        |was, is| was.in_sync - is.in_sync,
    ),
    (
        "cluster_isr_expands",
        "Replicas that were added to an ISR",
        |was, is| is.in_sync - was.in_sync,
    ),
    (
        "cluster_leader_epochs",
        "Leader epoch increments, summed over all partitions",
        |was, is| is.leader_epoch - was.leader_epoch,
    ),
    (
        "cluster_unclean_elections",
        "Unclean leader elections, which may have lost records",
        |was, is| i32::from(is.loss_epoch != was.loss_epoch),
    ),
];

/// The name and help of the counters for scrubbing and repair.
const REPAIR_COUNTERS: [(&str, &str); 3] = [
    (
        "broker_scrubbed_bytes",
        "Bytes that the scrubber has verified",
    ),
    (
        "broker_repaired_segments",
        "Segments that were repaired from other replicas",
    ),
    ("broker_failed_repairs", "Segment repairs that failed"),
];

#[derive(Debug, Default)]
struct State {
    offset: i64,
    tracked: BTreeMap<Uuid, Vec<Tracked>>,
    /// Help and value, by name.
    gauges: BTreeMap<&'static str, (&'static str, i64)>,
    counters: [i64; CHANGE_COUNTERS.len()],
    repair_counters: [i64; REPAIR_COUNTERS.len()],
    faulty: BTreeMap<ShardId, i64>,
    /// Whether this node is unfenced and in the ISR of each of its partitions, except those that a reassignment adds.
    is_in_sync: bool,
    has_controller: bool,
}

impl State {
    fn count(&mut self, me: NodeId, image: &Image) {
        let mut before = std::mem::take(&mut self.tracked);
        let mut sums = [0; PARTITION_GAUGES.len()];
        for (id, topic) in image.topics() {
            let (was, tracked) = (
                before.remove(id).unwrap_or_default(),
                self.tracked.entry(*id).or_default(),
            );
            for (_, state) in topic.states() {
                sums.iter_mut()
                    .zip(&PARTITION_GAUGES)
                    .for_each(|(sum, it)| *sum += i64::from(it.2(topic, state, me)));
                tracked.push(Tracked {
                    in_sync: state.isr.len() as i32,
                    leader_epoch: state.leader_epoch,
                    loss_epoch: state.loss.map_or(-1, |it| it.leader_epoch),
                });
            }
            for (counter, it) in self.counters.iter_mut().zip(&CHANGE_COUNTERS) {
                *counter += was
                    .iter()
                    .zip(&*tracked)
                    .map(|(was, is)| i64::from(it.2(*was, *is).max(0)))
                    .sum::<i64>();
            }
        }
        self.offset = image.offset();
        let mut ranges = image.topics().values().flat_map(|it| it.ranges());
        self.is_in_sync = image.unfenced(me).is_some()
            && ranges
                .all(|it| it.state.isr.contains(&me) || !it.state.former_replicas().contains(&me));
        self.gauges.extend(
            PARTITION_GAUGES
                .iter()
                .zip(sums)
                .map(|(it, sum)| (it.0, (it.1, sum))),
        );
        self.count_cluster(image);
    }

    fn count_cluster(&mut self, image: &Image) {
        let fenced = image
            .members()
            .values()
            .filter(|it| it.fenced_at >= 0)
            .count();
        let losses = image.topics().keys().flat_map(|it| image.data_losses(*it));
        self.gauges.extend([
            (
                "cluster_data_loss_partitions",
                (
                    "Partitions with an unclean election that nobody has acknowledged",
                    losses.count() as i64,
                ),
            ),
            (
                "cluster_nodes",
                ("Registered nodes", image.members().len() as i64),
            ),
            (
                "cluster_fenced_nodes",
                ("Registered nodes that are fenced", fenced as i64),
            ),
            (
                "cluster_feature_level",
                (
                    "The cluster's level of the feature seedlog.version",
                    image.level().into(),
                ),
            ),
            (
                "quorum_applied_offset",
                (
                    "The metadata offset that this node has applied",
                    image.offset(),
                ),
            ),
        ]);
    }
}

/// The current values. Shards write them, and the metrics port reads them.
#[derive(Debug, Default)]
pub struct ClusterMetrics(Mutex<State>);

impl ClusterMetrics {
    /// Updates the metrics with the image and the events of one turn of the metadata shard.
    pub fn update(&self, me: NodeId, image: Option<&Image>, notes: &[ShardEvent]) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(image) = image.filter(|it| it.offset() != state.offset) {
            state.count(me, image);
        }
        for note in notes {
            if let ShardEvent::Controller { leader, epoch } = *note {
                state.has_controller = leader.is_some();
                state.gauges.extend([
                    (
                        "quorum_leader",
                        (
                            "Node id of the controller that this node is in contact with, or -1",
                            leader.map_or(-1, |it| it.0.into()),
                        ),
                    ),
                    (
                        "quorum_epoch",
                        ("The epoch of the metadata quorum", epoch.into()),
                    ),
                ]);
            }
        }
    }

    /// Whether this node is in contact with a controller and all its replicas are in sync.
    pub fn is_in_sync(&self) -> bool {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.is_in_sync && state.has_controller
    }

    /// Whether this node is in contact with a controller.
    pub fn has_controller(&self) -> bool {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .has_controller
    }

    /// Counts an event from any shard.
    pub fn count_event(&self, shard: ShardId, note: &ShardEvent) {
        let state = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match *note {
            ShardEvent::Scrubbed { bytes } => state().repair_counters[0] += bytes as i64,
            ShardEvent::Repaired { .. } => state().repair_counters[1] += 1,
            ShardEvent::CannotRepair { .. } => state().repair_counters[2] += 1,
            ShardEvent::FaultyLogs(count) => _ = state().faulty.insert(shard, count as i64),
            _ => {}
        }
    }

    /// Encodes these metrics. `has_groups` says whether the same scrape has all group metrics, and `is_current`
    /// whether the metadata shard has responded to it.
    pub fn text(&self, has_groups: bool, is_current: bool) -> String {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut registry = Registry::with_prefix("seedlog");
        let mut gauge =
            |name, help, value: i64| registry.register(name, help, ConstGauge::new(value));
        for (name, (help, value)) in &state.gauges {
            if (is_current && state.has_controller) || !NEED_CONTROLLER.contains(name) {
                gauge(*name, *help, *value);
            }
        }
        gauge(
            "group_scraped",
            "1 if this scrape has all consumer group metrics, 0 if some are missing",
            has_groups.into(),
        );
        gauge(
            "broker_faulty_replicas",
            "Replicas on this broker with an unreadable offset range",
            state.faulty.values().sum(),
        );
        let changes = CHANGE_COUNTERS
            .iter()
            .map(|it| (it.0, it.1))
            .zip(state.counters);
        for ((name, help), value) in
            changes.chain(REPAIR_COUNTERS.into_iter().zip(state.repair_counters))
        {
            registry.register(name, help, ConstCounter::new(value as u64));
        }
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = encode_registry(&mut text, &registry);
        text
    }
}
