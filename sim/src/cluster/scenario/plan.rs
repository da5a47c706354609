//! A cluster's run as data: a header, a workload, faults and expectations. `language/` reads and writes its text.

use std::ops::RangeInclusive;

use super::expect::{Expectation, unmet};
use super::workload::{
    MIRRORED, TransactionsPlan, UNCLEAN, WIDE, Workload, holds_letters, source_of,
};
use crate::cluster::history::tenancy::is_tenant_topic;
use crate::cluster::report::findings::Findings;

/// The `for_ms` of a fault that lasts until all faults end.
pub const UNTIL_END: u64 = u32::MAX as u64;
/// The latest time at which the faults of a run end.
pub const DURATION_MAX_MS: u64 = 600_000;

pub const FEATURE_COUNTERS: [&str; 21] = [
    "with-transactions",
    "with-security",
    "with-http",
    "with-transactions-security",
    "with-transactions-http",
    "with-security-http",
    "with-queues",
    "with-transactions-queues",
    "with-security-queues",
    "with-http-queues",
    "with-tiering",
    "with-transactions-tiering",
    "with-security-tiering",
    "with-http-tiering",
    "with-queues-tiering",
    "with-mirror",
    "with-transactions-mirror",
    "with-security-mirror",
    "with-http-mirror",
    "with-queues-mirror",
    "with-tiering-mirror",
];

macro_rules! named {
    ($(#[$doc:meta])* $kind:ident { $($(#[$says:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $kind {
            $($(#[$says])* $variant,)*
        }

        impl $kind {
            pub const ALL: &[$kind] = &[$($kind::$variant),*];

            pub fn name(self) -> &'static str {
                match self {
                    $($kind::$variant => $name,)*
                }
            }

            pub(crate) fn named(name: &str) -> Option<$kind> {
                $kind::ALL.iter().copied().find(|it| it.name() == name)
            }
        }
    };
}

named! {
    /// The kind of a fault. `docs/scenarios.md` describes each.
    Kind {
        Crash = "crash",
        PowerLoss = "power-loss",
        /// All brokers lose power at once.
        Blackout = "blackout",
        Stop = "stop",
        /// A controlled shutdown.
        HandOver = "hand-over",
        /// All brokers restart in turn, beginning with the target. Each waits until all brokers serve again.
        RollingRestart = "rolling-restart",
        /// A copy of the world has a blackout and must recover, while this run continues.
        Oracle = "power-cut-oracle",
        /// The target's wall clock jumps by up to hours.
        ClockJump = "clock-jump",
        /// The target crashes, and restarts with another number of shards.
        Reshard = "reshard",
        /// The target restarts with an empty directory, if the cluster can spare the old one.
        Wipe = "wipe",
        /// The target crashes, and its directory is copied. Or a copy is restored, if that is tolerable and detectable.
        Restore = "restore",
        Pause = "pause",
        /// One of the target's shards freezes.
        PauseShard = "pause-shard",
        SlowDisk = "slow-disk",
        StalledDisk = "stalled-disk",
        FullDisk = "full-disk",
        JournalError = "journal-error",
        /// A read, write or sync of a segment fails once.
        FileError = "file-error",
        /// A listing, a rename, a removal, a directory sync, the growth of a file or a read at startup fails once.
        FolderError = "folder-error",
        /// The target stops. A journal, checkpoint log or local store is damaged or lost, if the cluster can spare it.
        JournalDamage = "journal-damage",
        /// Segments on the target and on other nodes are damaged, within the budget of `faults/damage_budget.rs`.
        Rot = "rot",
        /// This and the next three kinds are lasting disk faults that a broker cannot repair. See `faults/damage.rs`.
        StuckFolder = "stuck-folder",
        StuckRot = "stuck-rot",
        StuckFull = "stuck-full",
        Ruin = "ruin",
        /// The other nodes are wrongly told that the target is gone.
        FalseHint = "false-hint",
        Isolate = "isolate",
        /// The target's outgoing links are cut.
        Mute = "mute",
        /// The target's incoming links are cut.
        Deafen = "deafen",
        /// The link between the target and one other broker is cut.
        Cut = "cut",
        CutOneWay = "cut-one-way",
        CutBulk = "cut-bulk",
        CutControl = "cut-control",
        /// The largest minority that includes the target is cut off from the rest.
        Split = "split",
        Lose = "lose",
        Duplicate = "duplicate",
        Reorder = "reorder",
        /// The target's datagrams arrive only when the fault ends.
        HoldSent = "hold-sent",
        /// The metadata log reaches the target only when the fault ends. All other datagrams arrive as usual.
        HoldMetadata = "hold-metadata",
        /// Copies of datagrams arrive seconds later, perhaps at another incarnation.
        Echo = "echo",
        /// Some of the target's client connections are reset, or die in one direction, at any byte.
        Disconnect = "disconnect",
        /// About half of the clients cannot reach the target.
        CutClients = "cut-clients",
        /// The target's clients read no responses.
        SlowClients = "slow-clients",
        /// The target crashes, and at its restart finds a segment that its journal does not list.
        ForeignSegment = "foreign-segment",
        /// Some of the target's CPU jobs and segment reads are slow, so that later ones overtake them.
        SlowJobs = "slow-jobs",
        /// A copy of the world loses most voters and goes through quorum recovery, while this run continues.
        LoseQuorum = "lose-quorum",
        /// Some transactional requests reach the target only after their clients have given up and moved on.
        HoldRequest = "hold-request",
        /// Datagrams of earlier transactions, to or from the target, arrive again during later transactions.
        EchoTransactions = "echo-transactions",
        /// Half of the transactions' datagrams to or from the target are delayed.
        DelayTransactions = "delay-transactions",
        /// Every grant that the target sends to a partition's leader is delayed, so that markers overtake it.
        DelayGrants = "delay-grants",
        /// The saves of queues and their responses, to or from the target, are delayed and repeated.
        DelaySaves = "delay-saves",
        /// The workers of the target's share group leave, and an operator resets one of its queues.
        ResetQueue = "reset-queue",
        /// The remote store refuses or ignores all operations: those of the target, or of all nodes.
        StoreOutage = "store-outage",
        SlowStore = "slow-store",
        /// Some operations fail, and take effect all the same, perhaps much later.
        FlakyStore = "flaky-store",
        /// Some Puts store other bytes, and some Gets return other bytes.
        LyingStore = "lying-store",
        /// The target restarts with a store of its own, and with the right one when the fault ends.
        PrivateStore = "private-store",
        /// All directories are backed up. When the fault ends, a copy of the world restores them beside its newer store.
        RestoreCluster = "restore-cluster",
        /// A new cluster restores a topic from a copy of the store.
        RestoreTopic = "restore-topic",
    }
}

impl Kind {
    /// The kinds that need no feature. Seeds draw from this list, so changing it changes every seed's plan.
    pub const GENERAL: &[Kind] = Kind::ALL.split_at(Kind::HoldRequest as usize).0;

    pub fn loses_directory(self) -> bool {
        matches!(self, Kind::Wipe | Kind::Restore | Kind::JournalDamage)
    }

    /// Whether this kind strikes a copy of the world and leaves the run itself alone.
    pub fn strikes_copy(self) -> bool {
        matches!(
            self,
            Kind::Oracle | Kind::LoseQuorum | Kind::RestoreCluster | Kind::RestoreTopic
        )
    }
}

named! {
    /// An event on a broker that a fault can wait for. The fault then strikes that broker.
    Cue {
        Votes = "next-voter",
        Controls = "next-controller",
        CommitsMetadata = "next-metadata-commit",
        Leads = "next-leader",
        Commits = "next-commit",
        Truncates = "next-truncation",
        MovesStart = "next-log-start",
        AltersIsr = "next-alter-isr",
        Forwards = "next-forwarder",
        Starts = "next-start",
        ChangesVoters = "next-voter-change",
        Grows = "next-journal-growth",
        Removes = "next-removal",
        Adds = "next-add",
        Prepares = "next-prepare",
        Marks = "next-marker",
        WritesUnreplicated = "next-unreplicated-write",
        SendsSave = "next-save",
        StoresQueue = "next-queue-commit",
        PutsIndex = "next-index",
    }
}

impl Cue {
    /// The cues that need no feature. See [`Kind::GENERAL`].
    pub const GENERAL: &[Cue] = Cue::ALL.split_at(Cue::Adds as usize).0;
}

/// The node or group member that a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Node(usize),
    /// The latest leader of the metadata quorum.
    Controller,
    /// The latest leader of the first topic's first partition.
    Leader,
    /// Another replica of the first topic's first partition.
    Follower,
    /// The latest leader of a partition. `topic` is a position in [`Workload::topic_names`].
    LeaderOf {
        topic: usize,
        index: u32,
    },
    /// A replica of a partition other than its leader.
    FollowerOf {
        topic: usize,
        index: u32,
    },
    /// The latest coordinator of the group or transactional id at this position in [`Workload::coordinator_keys`].
    CoordinatorOf(usize),
    /// A consumer in one of the declared groups.
    Member {
        group: usize,
        index: usize,
    },
    /// The node that the previous fault struck.
    Same,
    Next(Cue),
}

/// One fault of a plan. `value` seeds any further choice that the fault makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    pub at_ms: u64,
    pub kind: Kind,
    pub target: Target,
    /// The other end of a cut. Without it, `value` chooses one.
    pub peer: Option<Target>,
    pub for_ms: u64,
    pub value: u64,
}

impl Fault {
    pub fn new(at_ms: u64, kind: Kind, target: Target, for_ms: u64, value: u64) -> Fault {
        Fault {
            at_ms,
            kind,
            target,
            peer: None,
            for_ms,
            value,
        }
    }

    /// The features without which the fault would have no effect.
    pub fn needed_features(&self) -> impl Iterator<Item = &'static str> + use<> {
        let of_kind = match self.kind {
            Kind::DelaySaves | Kind::ResetQueue => Some("queues"),
            kind if kind as usize >= Kind::StoreOutage as usize => Some("tiering"),
            kind => (!Kind::GENERAL.contains(&kind)).then_some("transactions"),
        };
        let of_cue = match self.target {
            Target::Next(Cue::SendsSave | Cue::StoresQueue) => Some("queues"),
            Target::Next(Cue::PutsIndex) => Some("tiering"),
            Target::Next(cue) if !Cue::GENERAL.contains(&cue) => Some("transactions"),
            _ => None,
        };
        of_kind.into_iter().chain(of_cue)
    }
}

macro_rules! header {
    ($($(#[$doc:meta])* $field:ident = $default:literal, $range:expr;)*) => {
        /// Everything that determines a run.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Plan {
            $($(#[$doc])* pub $field: u64,)*
            pub(crate) faults: Vec<Fault>,
            pub(crate) workload: Workload,
            pub(crate) expected: Vec<Expectation>,
            /// Whether the plan's text begins with `sim 3`.
            pub(crate) is_sim_3: bool,
        }

        impl Default for Plan {
            fn default() -> Plan {
                Plan {
                    $($field: $default,)*
                    faults: Vec::new(),
                    workload: Workload::default(),
                    expected: Vec::new(),
                    is_sim_3: false,
                }
            }
        }

        impl Plan {
            /// The keys of the header.
            pub(crate) const KEYS: &[&str] = &[$(stringify!($field)),*];

            /// Returns the field for this header key, and its allowed range.
            pub(crate) fn setting(&mut self, key: &str) -> Option<(&mut u64, RangeInclusive<u64>)> {
                match key {
                    $(stringify!($field) => Some((&mut self.$field, $range)),)*
                    _ => None,
                }
            }

            /// Returns each header key with its value.
            pub(crate) fn header(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($field), self.$field)),*]
            }
        }
    };
}

header! {
    /// The seed of all random draws.
    seed = 0, 0..=u64::MAX;
    /// The number of nodes.
    brokers = 3, 1..=7;
    /// The number of nodes that start without a vote. They have the lowest ids.
    observers = 0, 0..=6;
    /// The number of nodes that hold no replicas. They have the highest ids.
    controllers = 0, 0..=4;
    /// If 1, an operator changes the voters and unregisters brokers.
    operator = 0, 0..=1;
    /// The most shards of a broker.
    shards = 1, 1..=3;
    /// The largest size of a journal, in KiB.
    journal_kib = 1024, 256..=65_536;
    /// The memory for a shard's tails, in KiB.
    tail_kib = 65_536, 8..=65_536;
    /// The size in bytes from which batches are written through; 0 for never.
    through_bytes = 0, 0..=65_536;
    /// The lowest replication factor and `min.insync.replicas` of the standard topics.
    least_copies = 1, 1..=2;
    /// The percentage of process deaths that a peer learns of at once.
    hints_percent = 0, 0..=100;
    /// The time for which a stopping broker goes on serving after its handover, in milliseconds.
    linger_ms = 0, 0..=6_000;
    /// The longest delay of a datagram without faults, in microseconds.
    latency_us = 500, 50..=50_000;
    /// The typical pause of a client between requests, in milliseconds.
    pace_ms = 100, 1..=1_000;
    /// The length of some group names that get configs, so that a metadata snapshot takes several datagrams.
    ballast_bytes = 0, 0..=2_000;
    /// The time at which all faults end, in milliseconds.
    chaos_ms = 5_000, 0..=DURATION_MAX_MS;
    /// The number of brokers that stay broken after the faults, until the others have taken writes. At most a minority.
    dead = 0, 0..=3;
    /// The way in which the `dead` brokers are broken: 0 crashed, 1 isolated, 2 deaf, 3 mute, 4 linked to one node
    /// only, 5 without links for records, 6 a stalled disk, 7 a stalled shard.
    frozen = 0, 0..=7;
    /// The number of producers with several requests in flight on a connection.
    pipeliners = 0, 0..=4;
    /// If above 0, two groups of three members use the consumer protocol (KIP-848).
    members = 0, 0..=4;
    /// If above 0, an operator reassigns partitions, this many times slower than `pace_ms`.
    mover = 0, 0..=20;
    /// The number of racks; 0 for none. Brokers are placed in the racks in turn, and consumers read from them in turn.
    racks = 0, 0..=3;
    /// If above 0, the two groups of `members` use the classic protocol, or both protocols if `members` is set too.
    classic_members = 0, 0..=4;
    /// If 1, a client sends requests that must be refused, while the other clients must still be served.
    abuser = 0, 0..=1;
    /// If 1, clients keep their pace after the faults end, until nine of ten writes succeed.
    sustained = 0, 0..=1;
    /// The number of clients that use every option of Produce, Fetch and ListOffsets, on topics with random configs.
    mixed_clients = 0, 0..=8;
    /// If 1, one of the `mixed_clients` uses a fetch session.
    sessions = 0, 0..=1;
    /// If 1, clients use two compacted topics with tombstones. One of these topics has retention too.
    tombstones = 0, 0..=1;
    /// If 1, an operator forces unclean elections in a dedicated topic.
    unclean = 0, 0..=1;
    /// If 1, the brokers' memory pools are so small that clients exhaust them.
    small_pools = 0, 0..=1;
    /// If 1, the brokers' clocks neither drift nor differ, so that rules about retention times can be judged.
    exact_clocks = 0, 0..=1;
    /// The longest of the pauses that each client takes now and then, in milliseconds.
    nap_ms = 0, 0..=60_000;
    /// The seconds for which clients idle after the faults. Above an hour, the brokers are without power meanwhile.
    idle_s = 0, 0..=200_000;
    /// If above 0, an operator decommissions nodes and toggles auto-rebalancing, this many times slower than `pace_ms`.
    balancer = 0, 0..=40;
    /// If 1, the brokers enforce ACLs. Tenants log in and try every API, while an admin changes users, ACLs and quotas.
    security = 0, 0..=1;
    /// If 1, madsim schedules the shards as its tasks, and kills and starts the processes.
    tasks = 0, 0..=1;
    /// The number of producers that react to errors as librdkafka does.
    librdkafka = 0, 0..=4;
    /// If 1, an operator keeps changing `broker.session.timeout.ms` and `replica.lag.time.max.ms`.
    timeouts = 0, 0..=1;
    /// If 1, an operator keeps lowering and raising the feature level.
    upgrader = 0, 0..=1;
    /// If above 0, the topics have this `flush.messages`, which must not weaken a sync.
    flush_messages = 0, 0..=100;
    /// The days that the brokers spend without power at the end. Producers expire after 1 day, and offsets after 7.
    expiry_days = 0, 0..=10;
    /// If 1, the consumers outside groups use fetch sessions.
    consumer_sessions = 0, 0..=1;
    /// If 1, classic leaders assign by their own Metadata responses, tenants keep old leaders, and clients try broken nodes.
    stale_metadata = 0, 0..=1;
    /// If 1, a client asks for a coordinator at once, without waiting until all brokers have registered.
    early_client = 0, 0..=1;
    /// `journal.wipe.ms`.
    wipe_ms = 120_000, 500..=120_000;
    /// If above 0, the standard topics include one with so many partitions. Clients use its first and its last two.
    wide_partitions = 0, 0..=1_100;
}

impl Plan {
    /// Returns the number of faults.
    pub fn fault_lines(&self) -> usize {
        self.faults.len()
    }

    /// Returns the same plan with another seed, and so with other timing.
    pub fn with_seed(&self, seed: u64) -> Plan {
        Plan {
            seed,
            ..self.clone()
        }
    }

    /// Whether the plan has an `expect` line.
    pub fn has_expectations(&self) -> bool {
        !self.expected.is_empty()
    }

    /// Returns one line for each expectation that a run has missed. Without expectations, every rule must hold.
    pub fn unmet(&self, found: &Findings) -> Vec<String> {
        unmet(&self.expected, found)
    }

    /// Inserts a fault, and keeps the faults sorted by time.
    pub(crate) fn insert(&mut self, fault: Fault) {
        let place = self.faults.partition_point(|it| it.at_ms < fault.at_ms);
        self.faults.insert(place, fault);
    }

    /// Whether a fault damages segments. Such damage may be found only by the scrubber.
    pub(crate) fn has_rot(&self) -> bool {
        self.faults
            .iter()
            .any(|it| matches!(it.kind, Kind::Rot | Kind::StuckRot | Kind::Ruin))
    }

    /// Whether no fault blocks heartbeats, and no operator can cause a change of controller.
    pub(crate) fn is_mild(&self) -> bool {
        use Kind::{ClockJump, Duplicate, SlowDisk};
        self.operator + self.balancer == 0
            && self.faults.iter().all(|it| {
                matches!(it.kind, SlowDisk | Duplicate | ClockJump | Kind::ResetQueue)
                    || it.kind.strikes_copy()
            })
    }

    /// Whether no fault strikes the run itself, and no operator moves a leader or a voter.
    pub(crate) fn is_without_faults(&self) -> bool {
        self.operator + self.balancer + self.mover == 0
            && self.faults.iter().all(|it| it.kind.strikes_copy())
    }

    /// The first four of [`Plan::ALL_FEATURES`].
    pub const FEATURES: [&str; 4] = ["transactions", "security", "http", "queues"];
    /// The names that [`Plan::has_feature`] knows.
    pub const ALL_FEATURES: &[&str] = &[
        "transactions",
        "security",
        "http",
        "queues",
        "tiering",
        "mirror",
    ];

    /// Whether the plan has the feature of this name.
    pub fn has_feature(&self, name: &str) -> bool {
        match name {
            "transactions" => self.has_transactions(),
            "security" => self.security > 0,
            "http" => self.workload.http.is_some(),
            "queues" => self.workload.queues.is_some(),
            "tiering" => self.workload.tiering.is_some(),
            "mirror" => self.workload.mirror.is_some(),
            _ => false,
        }
    }

    /// Returns the counter name of each feature of the plan, and of each pair of its features.
    pub(crate) fn feature_counters(&self) -> impl Iterator<Item = &'static str> + '_ {
        FEATURE_COUNTERS
            .into_iter()
            .filter(|it| it.split('-').skip(1).all(|it| self.has_feature(it)))
    }

    pub(crate) fn has_mixed_load(&self) -> bool {
        self.mixed_clients > 0
    }

    pub(crate) fn has_members(&self) -> bool {
        self.members + self.classic_members > 0
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.workload.transactions.is_some()
    }

    /// Returns the lowest producer epoch that no client gets.
    pub(crate) fn epoch_max(&self) -> u64 {
        let transactions = self.workload.transactions;
        transactions.unwrap_or(TransactionsPlan::DEFAULT).epoch_max
    }

    /// Whether a coordinator may expire a transactional id within the run.
    pub(crate) fn expires_ids(&self) -> bool {
        let transactions = self.workload.transactions;
        transactions
            .is_some_and(|it| it.id_expiration_ms < TransactionsPlan::DEFAULT.id_expiration_ms)
    }

    /// Returns the number of internal topics that clients create. Each keeps its initial replication factor.
    pub(crate) fn internal_topics(&self) -> usize {
        1 + usize::from(self.has_transactions() || self.security > 0)
    }

    /// Whether every broker's wall clock is right throughout the run.
    pub(crate) fn has_right_time(&self) -> bool {
        self.exact_clocks > 0 && self.faults.iter().all(|it| it.kind != Kind::ClockJump)
    }

    /// Whether this topic is used only by the client that created it, or by the group members.
    pub(crate) fn is_private(&self, topic: &str) -> bool {
        (self.workload.is_standard() && topic.starts_with("topic-"))
            || holds_letters(topic)
            || (self.workload.mirror.is_some() && source_of(topic).is_some())
    }

    /// Returns the topics that the mirrors copy, if they exist.
    pub(crate) fn mirrored_topics(&self) -> Vec<&str> {
        let all = if self.workload.is_standard() {
            MIRRORED.into()
        } else {
            self.workload.topic_names()
        };
        let bits = self.workload.mirror.map_or(0, |it| it.topics);
        let each = (0..u64::BITS)
            .zip(all)
            .filter(|(nth, _)| bits >> nth & 1 == 1);
        each.map(|it| it.1).collect()
    }

    /// Whether clients write to this partition, and read it.
    pub(crate) fn is_used(&self, topic: &str, index: u32) -> bool {
        topic != WIDE || index == 0 || u64::from(index) + 2 >= self.wide_partitions
    }

    /// Returns the topics that the share groups read. The admin keeps deleting and creating the standard topic `y`.
    pub(crate) fn queue_topics(&self) -> Vec<&str> {
        let passing = self.workload.is_standard().then_some("y");
        let unclean = (self.unclean > 0).then_some(UNCLEAN);
        let lasting = self.workload.topic_names().into_iter();
        lasting.chain(passing).chain(unclean).collect()
    }

    /// Whether only the tenants use this topic.
    pub(crate) fn is_of_tenants(&self, topic: &str) -> bool {
        self.security > 0 && is_tenant_topic(topic)
    }

    /// Returns the number of nodes that hold replicas. They have the lowest ids.
    pub(crate) fn holders(&self) -> u64 {
        self.brokers - self.controllers
    }

    /// Whether a fault may lose a data directory. The last three nodes then stay voters: fewer could not spare one.
    pub(crate) fn loses_directories(&self) -> bool {
        self.faults.iter().any(|it| it.kind.loses_directory())
    }
}
