//! A broker's machine, and the process on it.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use seedlog_core::config::{ClientListener, Config, Knobs, Settings};
use seedlog_core::ids::{NodeId, PartitionId, ShardId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::partition::Replica;
use seedlog_core::sasl::Mechanism;
use seedlog_core::shard::{shards_to_run, Shard};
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

/// What `docs/cluster.md` promises of a broker that is cut off.
pub const LEASE_MS: u64 = 1_500;
pub const METADATA_JOURNAL: &str = "journal/metadata.ring";

/// A shard of one process.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub node: usize,
    pub life: u64,
    pub shard: usize,
}

/// A machine, and what the faults and the judge know of it.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub machine: Machine,
    pub wipes: u8,
    /// An older copy of its folder, with the count of starts in it; and whether it was put back and has not served since.
    pub backup: Option<(SimDisk, i32)>,
    pub is_restored: bool,
    /// Such a copy was put back at some time.
    pub was_restored: bool,
    /// A process has served clients from this folder.
    pub has_served: bool,
    /// Its last process has ended on request, with everything synced.
    pub has_stopped_cleanly: bool,
    /// A file that a start reads is damaged before the next start.
    pub has_damage_coming: bool,
    /// The content and the name of that file, until a process serves or refuses it.
    pub damaged_journal: Option<(Option<Bytes>, String)>,
    pub wanted_shards: u16,
    /// A fault has changed that number.
    pub was_resharded: bool,
    /// Its process is moving partitions between shards.
    pub is_resharding: bool,
    /// By shard: a second of the run, and the tails that the shard has carried forward in it.
    pub carries: BTreeMap<usize, (u64, u32)>,
    /// A bit for each client that cannot reach it, and until when.
    pub cut_clients: (u64, u64),
    /// Its clients read nothing before then.
    pub slow_clients_until: u64,
    /// Transactional requests to it may be held before then.
    pub holds_requests_until: u64,
    /// Some of its CPU jobs and reads take long before then.
    pub slow_jobs_until: u64,
    /// The longest that such a job takes.
    pub slow_job_us: u64,
    /// A recovery of the quorum has given its directory up.
    pub is_lost: bool,
    /// Its metadata journal when it first served.
    pub first_journal: Option<Bytes>,
    /// Before days pass: the first offset of each log that its journal holds.
    pub journal_starts: BTreeMap<PartitionId, i64>,
    /// In the topic that opts out of syncing: when each log end was acknowledged that is not synced.
    pub unsynced: BTreeMap<i64, u64>,
    /// It still takes clients.
    pub is_handing_over: bool,
    /// By its own clock: when it has sent the last heartbeat that was answered, or has last been the controller.
    pub answered_at: Instant,
    pub down_until: u64,
    pub full_until: u64,
    /// When a siege has last kept it from writing a segment.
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

    /// Its wall clock is so far ahead from now on. Bug 701 is a driver's: it takes the time of timers from that clock.
    pub fn set_clock(&mut self, skew_s: i64, bug: u16) {
        if bug == 701 {
            self.clock.uptime_s = self
                .clock
                .uptime_s
                .saturating_add_signed(skew_s - self.clock.skew_ms / 1_000);
        }
        self.clock.skew_ms = skew_s * 1_000;
    }

    /// Takes the drift of such a long time out of its wall clock, as NTP does at a boot.
    pub fn correct_drift(&mut self, span_us: u64) {
        self.clock.skew_ms -= (self.clock.span_us(span_us) as i64 - span_us as i64) / 1_000;
    }

    pub fn directory(&self) -> Uuid {
        let mut id = [2; 16];
        (id[0], id[1]) = (self.id.0 as u8, self.wipes);
        Uuid(id)
    }

    pub fn place(&self, shard: usize) -> Place {
        Place {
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

    /// The config of the first shard of its next process.
    pub fn config(&self, plan: &Plan, bug: u16, shards: u16, disk: &SimDisk) -> Config {
        let journals = disk.list("journal");
        Config {
            node: self.id,
            // An empty folder that names itself alone founds another cluster.
            voters: (if self.wipes > 0 {
                0
            } else {
                plan.observers as i32
            }..plan.brokers as i32)
                .map(NodeId)
                .collect(),
            peer_address: format!("n{}:9093", self.id.0),
            rack: (self.id.0 as u64)
                .checked_rem(plan.racks)
                .map(|it| it.to_string()),
            is_broker: (self.id.0 as u64) < plan.holders(),
            cluster_id: Uuid([1; 16]),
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
        // It is also how often expired ids are looked for.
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
        (
            settings.consumer_session_ms,
            settings.consumer_min_session_ms,
        ) = (SESSION_MS, SESSION_MS);
        settings.consumer_heartbeat_ms = HEARTBEAT_MS;
        settings.consumer_min_heartbeat_ms = HEARTBEAT_MS;
    }
    if plan.security > 0 {
        (settings.reauth_ms, settings.login_timeout_ms) = (REAUTH_MS, LOGIN_TIMEOUT_MS);
    }
    settings
}

/// The first listener takes certificates and anonymous clients, and the second asks for a SASL login.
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

/// The replicas of a shard, that of the metadata too.
pub fn replicas_of(shard: &Shard) -> impl Iterator<Item = &Replica> {
    shard.replicas().chain(shard.metadata_replica())
}
