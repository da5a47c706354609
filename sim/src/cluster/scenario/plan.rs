//! A cluster's run as data: a header, a workload, faults and expectations. `language/` reads and writes its text.

use std::ops::RangeInclusive;

use super::expect::{unmet, Expectation};
use super::workload::{TransactionsPlan, Workload};
use crate::cluster::history::tenancy::is_tenant_topic;
use crate::cluster::report::findings::Findings;

/// The length of a fault that lasts until all faults end.
pub const UNTIL_END: u64 = u32::MAX as u64;
/// The latest time at which the faults of a run end.
pub const DURATION_MAX_MS: u64 = 600_000;

pub const FEATURE_COUNTERS: [&str; 6] = [
    "with-transactions",
    "with-security",
    "with-http",
    "with-transactions-security",
    "with-transactions-http",
    "with-security-http",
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
    /// What happens to the broker that is struck.
    Kind {
        Crash = "crash",
        PowerLoss = "power-loss",
        /// All brokers lose power at once.
        Blackout = "blackout",
        Stop = "stop",
        /// A controlled shutdown.
        HandOver = "hand-over",
        /// All brokers stop and start from this one on, each when all serve.
        RollingRestart = "rolling-restart",
        /// A copy of the world has a blackout, and must come right; this one goes on.
        Oracle = "power-cut-oracle",
        /// Its wall clock is set, by up to hours.
        ClockJump = "clock-jump",
        /// It crashes, and starts with another number of shards once: a folder of a cluster must refuse that.
        Reshard = "reshard",
        /// It comes back with an empty folder, if the cluster can afford that.
        Wipe = "wipe",
        /// It crashes, and its folder is copied; or put back from such a copy, if the cluster can afford and tell that.
        Restore = "restore",
        Pause = "pause",
        /// One of its shards alone takes no turn.
        PauseShard = "pause-shard",
        SlowDisk = "slow-disk",
        StalledDisk = "stalled-disk",
        FullDisk = "full-disk",
        JournalError = "journal-error",
        /// A read, write or sync of a segment fails once.
        FileError = "file-error",
        /// A listing, a rename, a removal, a sync of a folder, the growth of a file or a read at a start fails once.
        FolderError = "folder-error",
        /// It stops, and a journal, checkpoint log or the local store is damaged or lost, if the cluster can afford that.
        JournalDamage = "journal-damage",
        /// Segments are damaged, its own and others', as far as the atlas allows.
        Rot = "rot",
        /// The sieges of `damage.rs`.
        StuckFolder = "stuck-folder",
        StuckRot = "stuck-rot",
        StuckFull = "stuck-full",
        Ruin = "ruin",
        /// The others are told that it is gone.
        FalseHint = "false-hint",
        Isolate = "isolate",
        /// Nobody hears it.
        Mute = "mute",
        /// It hears nobody.
        Deafen = "deafen",
        /// Between it and one other broker.
        Cut = "cut",
        CutOneWay = "cut-one-way",
        CutBulk = "cut-bulk",
        CutControl = "cut-control",
        /// The largest minority around it is cut off from the rest.
        Split = "split",
        Lose = "lose",
        Duplicate = "duplicate",
        Reorder = "reorder",
        /// What it sends arrives when the fault ends.
        HoldSent = "hold-sent",
        /// So does the metadata log on its way to it, while it hears all else.
        HoldMetadata = "hold-metadata",
        /// Copies of datagrams arrive seconds later, perhaps at another incarnation.
        Echo = "echo",
        /// Some of its clients' connections are reset, or die in one direction, at any byte.
        Disconnect = "disconnect",
        /// About half of the clients cannot reach it.
        CutClients = "cut-clients",
        /// Its clients read no responses.
        SlowClients = "slow-clients",
        /// It crashes, and finds a segment that its journal does not list.
        ForeignSegment = "foreign-segment",
        /// Some of its CPU jobs and reads of segments take long, so that later ones overtake them.
        SlowJobs = "slow-jobs",
        /// A copy of the world loses most voters, and is recovered; this one goes on.
        LoseQuorum = "lose-quorum",
        /// Some transactional requests to it arrive only after their clients have given up and gone on.
        HoldRequest = "hold-request",
        /// Datagrams of earlier transactions arrive again, at it or from it, in the middle of later ones.
        EchoTransactions = "echo-transactions",
        /// Half of the datagrams of transactions, to it or from it, are late.
        DelayTransactions = "delay-transactions",
        /// Every answer to a leader's question whether a producer may write is late, so that markers overtake it.
        DelayGrants = "delay-grants",
    }
}

impl Kind {
    /// The kinds that need no transactions. Seeds draw from this list, so a change of it changes every seed's plan.
    pub const GENERAL: &[Kind] = Kind::ALL.split_at(Kind::HoldRequest as usize).0;

    pub fn loses_folder(self) -> bool {
        matches!(self, Kind::Wipe | Kind::Restore | Kind::JournalDamage)
    }

    /// It strikes a copy of the world.
    pub fn strikes_copy(self) -> bool {
        matches!(self, Kind::Oracle | Kind::LoseQuorum)
    }
}

named! {
    /// A moment in a broker's life for which a fault can wait.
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
    }
}

impl Cue {
    /// The cues that need no transactions. See [`Kind::GENERAL`].
    pub const GENERAL: &[Cue] = Cue::ALL.split_at(Cue::Adds as usize).0;
}

/// Whom a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Node(usize),
    /// The last leader of the quorum.
    Controller,
    /// The last leader of the first topic's first partition.
    Leader,
    /// Another of its replicas.
    Follower,
    /// The last leader of a partition. `topic` is its topic's place in [`Workload::topic_names`].
    LeaderOf {
        topic: usize,
        index: u32,
    },
    /// Another of that partition's replicas.
    FollowerOf {
        topic: usize,
        index: u32,
    },
    /// The last coordinator of a group or a transactional id, by its place in [`Workload::coordinator_keys`].
    CoordinatorOf(usize),
    /// A consumer in one of the declared groups.
    Member {
        group: usize,
        index: usize,
    },
    /// Whom the last fault struck.
    Same,
    Next(Cue),
}

/// One line of a plan. `value` seeds whatever else the kind has to choose.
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

    /// Without transactions it would strike nothing.
    pub fn needs_transactions(&self) -> bool {
        !Kind::GENERAL.contains(&self.kind)
            || matches!(self.target, Target::Next(cue) if !Cue::GENERAL.contains(&cue))
    }
}

macro_rules! header {
    ($($(#[$doc:meta])* $field:ident = $default:literal, $range:expr;)*) => {
        /// All that decides a run.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Plan {
            $($(#[$doc])* pub $field: u64,)*
            pub(crate) faults: Vec<Fault>,
            pub(crate) workload: Workload,
            pub(crate) expected: Vec<Expectation>,
            /// Its text begins with `sim 3`.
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

            /// The field of this key, and the values that it may have.
            pub(crate) fn setting(&mut self, key: &str) -> Option<(&mut u64, RangeInclusive<u64>)> {
                match key {
                    $(stringify!($field) => Some((&mut self.$field, $range)),)*
                    _ => None,
                }
            }

            /// Each key of the header with its value.
            pub(crate) fn header(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($field), self.$field)),*]
            }
        }
    };
}

header! {
    /// The key of all draws.
    seed = 0, 0..=u64::MAX;
    /// Nodes.
    brokers = 3, 1..=7;
    /// The first so many are not among the founders.
    observers = 0, 0..=6;
    /// The last so many hold no replicas.
    controllers = 0, 0..=4;
    /// An operator changes the voters, and unregisters brokers.
    operator = 0, 0..=1;
    /// Shards of a broker at most.
    shards = 1, 1..=3;
    /// The largest size of a journal.
    journal_kib = 1024, 256..=65_536;
    /// Memory for a shard's tails.
    tail_kib = 65_536, 8..=65_536;
    /// Batches are written through from so many bytes on; 0 for never.
    through_bytes = 0, 0..=65_536;
    /// No topic has a lower replication factor or `min.insync.replicas`.
    least_copies = 1, 1..=2;
    /// Of a hundred deaths of a process, a peer is told of so many.
    hints_percent = 0, 0..=100;
    /// A datagram takes up to so long while all is well.
    latency_us = 500, 50..=50_000;
    /// Clients wait about so long between requests.
    pace_ms = 100, 1..=1_000;
    /// Groups with names so long get configs, so that a snapshot of the metadata takes several datagrams.
    ballast_bytes = 0, 0..=2_000;
    /// All faults end then.
    chaos_ms = 5_000, 0..=DURATION_MAX_MS;
    /// So many brokers are broken after that, until the others have taken writes. Never more than a minority.
    dead = 0, 0..=3;
    /// How: crashed, isolated, deaf, mute, linked to one other alone, without bulk links, a stalled disk, a stalled shard.
    frozen = 0, 0..=7;
    /// Producers with several requests on a connection.
    pipeliners = 0, 0..=4;
    /// Above 0: two groups of three members, who speak the consumer protocol.
    members = 0, 0..=4;
    /// An operator reassigns partitions, so many times slower than the pace; 0 for none.
    mover = 0, 0..=20;
    /// Brokers are in so many racks in turn, and consumers read from them in turn; 0 for none.
    racks = 0, 0..=3;
    /// Above 0: members of those groups speak the classic protocol, or either one if `members` is set too.
    classic_members = 0, 0..=4;
    /// A client asks for what cannot be, while the others must be served.
    abuser = 0, 0..=1;
    /// Clients keep their pace when the faults end, until nine writes of ten succeed.
    sustained = 0, 0..=1;
    /// Clients that use every option of Produce, Fetch and ListOffsets, on topics whose configs the seed draws.
    mixed_clients = 0, 0..=8;
    /// One of them has a fetch session.
    sessions = 0, 0..=1;
    /// Clients use two compacted topics with tombstones, of which one has retention too.
    tombstones = 0, 0..=1;
    /// An operator forces unclean elections in a topic of its own.
    unclean = 0, 0..=1;
    /// The brokers' memory pools are so small that clients use them up.
    small_pools = 0, 0..=1;
    /// The brokers' clocks neither drift nor differ, so that rules about retention times can be judged.
    exact_clocks = 0, 0..=1;
    /// Each client now and then does nothing for up to so long.
    nap_ms = 0, 0..=60_000;
    /// Clients do nothing for so long after the faults. For more than an hour, the brokers are without power.
    idle_s = 0, 0..=200_000;
    /// An operator decommissions nodes and switches automatic rebalancing, so many times slower than the pace; 0 for none.
    balancer = 0, 0..=40;
    /// The brokers enforce ACLs. Tenants log in and try every API, while an admin changes users, ACLs and quotas.
    security = 0, 0..=1;
    /// madsim schedules the shards as its tasks, and kills and starts the processes.
    tasks = 0, 0..=1;
    /// Producers that react to errors as librdkafka does.
    librdkafka = 0, 0..=4;
    /// An operator keeps changing `broker.session.timeout.ms` and `replica.lag.time.max.ms`.
    timeouts = 0, 0..=1;
    /// An operator keeps lowering and raising the feature level.
    upgrader = 0, 0..=1;
    /// Above 0: a client writes to a topic of one replica that syncs only after so many records.
    flush_messages = 0, 0..=100;
    /// At the end the brokers are without power for so many days. Producers expire after 1, and offsets after 7.
    expiry_days = 0, 0..=10;
}

impl Plan {
    /// How many faults it has.
    pub fn fault_lines(&self) -> usize {
        self.faults.len()
    }

    /// The same story under the timing of another seed.
    pub fn with_seed(&self, seed: u64) -> Plan {
        Plan {
            seed,
            ..self.clone()
        }
    }

    /// Whether it has an `expect` line.
    pub fn has_expectations(&self) -> bool {
        !self.expected.is_empty()
    }

    /// One line for each way in which a run of this plan falls short. Without expectations, every rule must hold.
    pub fn unmet(&self, found: &Findings) -> Vec<String> {
        unmet(&self.expected, found)
    }

    /// Adds a fault in the order of time.
    pub(crate) fn insert(&mut self, fault: Fault) {
        let place = self.faults.partition_point(|it| it.at_ms < fault.at_ms);
        self.faults.insert(place, fault);
    }

    /// It damages what only a scrubber may find.
    pub(crate) fn has_rot(&self) -> bool {
        self.faults
            .iter()
            .any(|it| matches!(it.kind, Kind::Rot | Kind::StuckRot | Kind::Ruin))
    }

    /// Nothing in it keeps a heartbeat from being heard, or asks for another controller.
    pub(crate) fn is_mild(&self) -> bool {
        use Kind::{ClockJump, Duplicate, SlowDisk};
        self.operator + self.balancer == 0
            && self.faults.iter().all(|it| {
                matches!(it.kind, SlowDisk | Duplicate | ClockJump) || it.kind.strikes_copy()
            })
    }

    /// No fault strikes, and no operator moves a leader or a voter.
    pub(crate) fn is_without_faults(&self) -> bool {
        self.operator + self.balancer + self.mover == 0
            && self.faults.iter().all(|it| it.kind.strikes_copy())
    }

    /// The names that [`Plan::has_feature`] knows.
    pub const FEATURES: [&str; 3] = ["transactions", "security", "http"];

    /// Whether the plan has the feature of this name.
    pub fn has_feature(&self, name: &str) -> bool {
        match name {
            "transactions" => self.has_transactions(),
            "security" => self.security > 0,
            "http" => self.workload.http.is_some(),
            _ => false,
        }
    }

    /// A counter for each feature that it has, and for each pair of them.
    pub(crate) fn feature_counters(&self) -> impl Iterator<Item = &'static str> + '_ {
        FEATURE_COUNTERS
            .into_iter()
            .filter(|it| it.split('-').skip(1).all(|it| self.has_feature(it)))
    }

    pub(crate) fn has_mixed_load(&self) -> bool {
        self.mixed_clients + self.flush_messages > 0
    }

    pub(crate) fn has_members(&self) -> bool {
        self.members + self.classic_members > 0
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.workload.transactions.is_some()
    }

    /// The producer epoch that no client gets.
    pub(crate) fn epoch_max(&self) -> u64 {
        let transactions = self.workload.transactions;
        transactions.unwrap_or(TransactionsPlan::DEFAULT).epoch_max
    }

    /// A coordinator may forget a transactional id within a run.
    pub(crate) fn expires_ids(&self) -> bool {
        let transactions = self.workload.transactions;
        transactions
            .is_some_and(|it| it.id_expiration_ms < TransactionsPlan::DEFAULT.id_expiration_ms)
    }

    /// How many internal topics its clients have created. Each keeps the replication factor that it gets then.
    pub(crate) fn internal_topics(&self) -> usize {
        1 + usize::from(self.has_transactions() || self.security > 0)
    }

    /// Every broker's wall clock shows the right time throughout.
    pub(crate) fn has_right_time(&self) -> bool {
        self.exact_clocks > 0 && self.faults.iter().all(|it| it.kind != Kind::ClockJump)
    }

    /// Only the client that has created this topic uses it, or the members do.
    pub(crate) fn is_private(&self, topic: &str) -> bool {
        self.workload.is_standard() && topic.starts_with("topic-")
    }

    /// Only the tenants use this topic.
    pub(crate) fn is_of_tenants(&self, topic: &str) -> bool {
        self.security > 0 && is_tenant_topic(topic)
    }

    /// How many nodes hold replicas: the first ones.
    pub(crate) fn holders(&self) -> u64 {
        self.brokers - self.controllers
    }

    /// Folders are lost in it. The last three nodes then stay voters: fewer could not spare one.
    pub(crate) fn loses_folders(&self) -> bool {
        self.faults.iter().any(|it| it.kind.loses_folder())
    }
}
