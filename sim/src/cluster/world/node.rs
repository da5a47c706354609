//! A simulated node: its machine, its broker's config, and its fault state.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use seedlog_core::config::{ClientListener, Config, Knobs, Settings};
use seedlog_core::ids::{NodeId, PartitionId, ShardId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::log::Log;
use seedlog_core::partition::Replica;
use seedlog_core::sasl::Mechanism;
use seedlog_core::shard::{Shard, shards_to_run};
use seedlog_core::time::{Instant, Now};

use crate::choices::Choices;
use crate::cluster::history::tenancy::{LOGIN_TIMEOUT_MS, REAUTH_MS};
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{
    HEARTBEAT_MS, OFFSETS_PARTITIONS, SESSION_MS, SHORT_SESSION_MS, TRANSACTION_PARTITIONS,
};
use crate::disk::SimDisk;
use crate::kernel::clock::Clock;
use crate::kernel::{Machine, SMALL_POOLS};

pub const CLUSTER_ID: Uuid = Uuid([1; 16]);

/// The length of a lease, as `docs/operating.md` promises it for a broker that is cut off.
pub const LEASE_MS: u64 = 1_500;
pub const METADATA_JOURNAL: &str = "journal/metadata.ring";

/// One shard of one incarnation of a node.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardAddress {
    pub node: usize,
    pub life: u64,
    pub shard: usize,
}

/// The most by which any wall clock has been ahead of the true time, and behind it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Skews {
    pub ahead_ms: i64,
    pub behind_ms: i64,
}

/// A machine, with the state that faults and checkers keep about it.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub machine: Machine,
    pub wipes: u8,
    /// A backup of the directory, with its start counter. `is_restored` holds from a restore until the node serves.
    pub backup: Option<(SimDisk, i32)>,
    pub is_restored: bool,
    /// Whether the backup was ever restored.
    pub was_restored: bool,
    /// Whether a process has served clients from this data directory.
    pub has_served: bool,
    /// Whether the last process has stopped on request, with everything synced.
    pub has_stopped_cleanly: bool,
    /// Whether a fault will damage a journal before the next start.
    pub has_damage_coming: bool,
    /// The content and the name of the damaged journal, until a process serves or refuses to start.
    pub damaged_journal: Option<(Option<Bytes>, String)>,
    pub wanted_shards: u16,
    /// Whether a fault has changed `wanted_shards`.
    pub was_resharded: bool,
    /// Whether the process is moving partitions between shards.
    pub is_resharding: bool,
    /// For each shard, a second of the run and the number of tails carried forward in that second.
    pub carries: BTreeMap<usize, (u64, u32)>,
    /// A bit mask of the clients that cannot reach this node, and the time at which that ends.
    pub cut_clients: (u64, u64),
    /// The time until which this node's clients read nothing.
    pub slow_clients_until: u64,
    /// The time until which a fault may hold transactional requests to this node.
    pub holds_requests_until: u64,
    /// The time until which some CPU jobs and reads are slow.
    pub slow_jobs_until: u64,
    /// The longest duration of a slow CPU job.
    pub slow_job_us: u64,
    /// Whether a quorum recovery has declared this node's directory lost.
    pub is_lost: bool,
    /// The content of the metadata journal when the node first served.
    pub first_journal: Option<Bytes>,
    /// The first offset of each log in the journal, recorded before the plan's `expiry_days` pass.
    pub journal_starts: BTreeMap<PartitionId, i64>,
    /// Whether the node is handing over its leaderships before a stop. It still accepts clients then.
    pub is_handing_over: bool,
    /// The node's own time when it sent the last heartbeat that got a response, or when it last was the controller.
    pub answered_at: Instant,
    /// Whether the running process has a remote store of its own, in place of the cluster's.
    pub has_private_store: bool,
    pub down_until: u64,
    pub full_until: u64,
    /// The last time at which the fault `DiskOutage::Folder` failed a write of a segment.
    pub blocked_us: u64,
}

impl Node {
    pub fn new(plan: &Plan, index: u64) -> Node {
        let mut draw = Choices::new(plan.seed, "machine", index);
        let is_off = i64::from(plan.exact_clocks == 0);
        let machine = Machine {
            index: index as usize,
            id: NodeId(index as i32),
            listeners: match plan.security {
                0 => Vec::new(),
                _ => listeners(index),
            },
            remote: plan.workload.tiering.map(|it| it.remote_config()),
            disk_us: 4_000,
            clock: Clock {
                uptime_s: draw.pick(&[0, 1, 5_000, 900_000]),
                skew_ms: is_off * (draw.below(20_000) as i64 - 10_000),
                drift_ppm: is_off * draw.pick(&[0, 100, -100, 20_000, -20_000]),
            },
            ..Machine::default()
        };
        Node {
            machine,
            wanted_shards: draw.between(1, plan.shards) as u16,
            ..Node::default()
        }
    }

    pub fn now(&self, now_us: u64) -> Now {
        Now {
            mono: self.clock.mono(now_us),
            wall_ms: self.clock.wall_ms(now_us),
        }
    }

    /// Sets the wall clock `skew_s` seconds ahead. Planted bug 701 is a driver's bug: timers follow the wall clock.
    pub fn set_clock(&mut self, skew_s: i64, bug: u16) {
        if bug == 701 {
            let jump_s = skew_s - self.clock.skew_ms / 1_000;
            self.clock.uptime_s = self.clock.uptime_s.saturating_add_signed(jump_s);
        }
        self.clock.skew_ms = skew_s * 1_000;
    }

    /// Removes the drift that the wall clock gathers in `span_us`, as NTP does at a boot.
    pub fn correct_drift(&mut self, span_us: u64) {
        self.clock.skew_ms -= (self.clock.span_us(span_us) as i64 - span_us as i64) / 1_000;
    }

    pub fn directory(&self) -> Uuid {
        let mut id = [2; 16];
        (id[0], id[1]) = (self.id.0 as u8, self.wipes);
        Uuid(id)
    }

    pub fn place(&self, shard: usize) -> ShardAddress {
        ShardAddress {
            node: self.id.0 as usize,
            life: self.life,
            shard,
        }
    }

    pub fn serves(&self) -> bool {
        self.is_ready() && self.stopping_since.is_none()
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.shards.iter().flat_map(replicas_of)
    }

    pub fn logs(&self) -> impl Iterator<Item = &Log> {
        self.replicas().map(Replica::log)
    }

    /// Returns the config for the first shard of the node's next process.
    pub fn config(&self, plan: &Plan, bug: u16, shards: u16, disk: &SimDisk) -> Config {
        let journals = disk.list("journal");
        // A wiped node lists all nodes as voters. If it listed only itself, it would bootstrap another cluster.
        let first_voter = if self.wipes > 0 { 0 } else { plan.observers };
        Config {
            node: self.id,
            voters: Vec::from_iter((first_voter..plan.brokers).map(|it| NodeId(it as i32))),
            peer_address: format!("n{}:9093", self.id.0),
            rack: (self.id.0 as u64)
                .checked_rem(plan.racks)
                .map(|it| it.to_string()),
            is_broker: (self.id.0 as u64) < plan.holders(),
            cluster_id: CLUSTER_ID,
            directory_id: self.directory(),
            shard: ShardId(0),
            shards,
            running: shards_to_run(shards, journals.iter().map(|it| &it.0[..])),
            advertised: Some((format!("n{}", self.id.0), 9092)),
            auto_create_topics: plan.mixed_clients > 0,
            default_partitions: 1,
            settings: settings(plan),
            data_dir: "/data".into(),
            limits: Limits {
                rows_per_page: 12,
                tail_bytes: plan.tail_kib << 10,
                through_bytes: plan.through_bytes,
                wipe_ms: plan.wipe_ms,
                key_bytes: 2 << 10,
                producer_id_block: 3,
                producer_epoch_max: plan.epoch_max() as i16,
                ..[Limits::DEFAULT, SMALL_POOLS][plan.small_pools as usize]
            },
            journal_initial_bytes: 128 << 10,
            journal_max_bytes: plan.journal_kib / 4 * 4_096,
            knobs: Knobs {
                number: bug,
                ..Knobs::default()
            },
        }
    }
}

impl Deref for Node {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.machine
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Machine {
        &mut self.machine
    }
}

fn settings(plan: &Plan) -> Settings {
    let mut settings = Settings {
        offsets_partitions: OFFSETS_PARTITIONS.into(),
        offsets_segment_bytes: 2_048,
        initial_rebalance_delay_ms: if plan.has_members() { 100 } else { 0 },
        scrub_interval_ms: if plan.has_rot() { 1_000 } else { 60_000 },
        ..Settings::DEFAULT
    };
    if plan.has_members() || plan.has_transactions() {
        settings.min_session_ms = SHORT_SESSION_MS;
        settings.consumer_session_ms = SHORT_SESSION_MS;
        settings.consumer_heartbeat_ms = SHORT_SESSION_MS / 5;
    }
    if plan.has_members() || plan.has_transactions() || plan.expiry_days > 0 {
        // This is also the interval of the check for expired transactional ids.
        settings.offsets_check_ms = 700;
    }
    if plan.has_transactions() || plan.security > 0 {
        settings.transaction_partitions = TRANSACTION_PARTITIONS.into();
        settings.transaction_segment_bytes = 4_096;
    }
    if let Some(transactions) = plan.workload.transactions {
        settings.transactional_id_expiration_ms = transactions.id_expiration_ms;
    }
    if !plan.workload.groups.is_empty() {
        settings.consumer_session_ms = SESSION_MS;
        settings.consumer_min_session_ms = SESSION_MS;
        settings.consumer_heartbeat_ms = HEARTBEAT_MS;
        settings.consumer_min_heartbeat_ms = HEARTBEAT_MS;
    }
    if plan.security > 0 {
        (settings.reauth_ms, settings.login_timeout_ms) = (REAUTH_MS, LOGIN_TIMEOUT_MS);
    }
    settings
}

/// Returns two listeners. The first accepts certificates and anonymous clients, and the second requires SASL.
fn listeners(node: u64) -> Vec<ClientListener> {
    let listener = |name: &str, port, mechanisms: &[Mechanism]| ClientListener {
        name: name.into(),
        bound: (format!("n{node}"), port),
        advertised: (format!("n{node}"), port),
        has_tls: true,
        mechanisms: mechanisms.into(),
        is_http: false,
    };
    vec![
        listener("default", 9092, &[]),
        listener("sasl", 9094, &Mechanism::ALL),
    ]
}

/// Returns the replicas of a shard, including that of the metadata log.
pub fn replicas_of(shard: &Shard) -> impl Iterator<Item = &Replica> {
    shard.replicas().chain(shard.metadata_replica())
}
