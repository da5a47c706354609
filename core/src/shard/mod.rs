//! The shard: one thread's worth of broker. It moves what one room says to the next, and decides nothing.
//!
//! [`Shard::boot`] asks the disk what is there; [`Shard::handle`] takes one input; [`Shard::settle`] ends the
//! turn: due deadlines, checkpoints, and the one journal block that makes the turn's promises durable.
//!
//! The rooms know nothing of each other. Clients are at the `gateway`, which asks partitions in messages, also
//! those of its own shard; `requests` keeps what is asked until it is answered; `storage` has the logs and knows
//! what is durable; a `ledger` has the groups whose partitions are here; the last shard has the metadata `ledger` and
//! no client; `broker` leads starts and stops. Each takes what it needs and a [`crate::turn::Turn`], and says what came of it.

mod dispatch;
mod groups;
mod inspect;
mod peers;
mod quorum;
mod requests;
mod settle;

pub use crate::broker::{lone_local_store, LOCAL_STORE, OTHER_VOTERS};
pub use crate::storage::shards_to_run;

use std::collections::VecDeque;

use crate::broker::{Startup, Stopping};
use crate::config::{ClientListener, Config};
use crate::contract::{Effects, NeighbourMessage};
use crate::gateway::Gateway;
use crate::group::GroupCoordinator;
use crate::ids::{Caller, Uuid};
use crate::ledger::{Following, Ledgers};
use crate::metadata::{Controller, Image, Publisher};
use crate::quorum::Member;
use crate::replication::Replication;
use crate::requests::Requests;
use crate::seed::{Key, Seed};
use crate::storage::Storage;
use crate::time::{Instant, Now};

/// One shard of a broker: a pure function of (config, seed, inputs).
#[derive(Clone, Debug)]
pub struct Shard {
    config: Config,
    next_op: u64,
    /// What this shard says to itself.
    mailbox: VecDeque<NeighbourMessage>,
    /// Committed metadata in force here; `None` until the quorum has told.
    image: Option<Image>,
    gateway: Gateway,
    requests: Requests,
    storage: Storage,
    stopping: Stopping,
    groups: Ledgers<GroupCoordinator, Caller>,
    /// The id of `__consumer_offsets`, if there is that topic.
    offsets_topic: Option<Uuid>,
    replication: Replication,
    lease: Instant,
    /// The rest is at work on the quorum's shard alone.
    startup: Startup,
    controller: Ledgers<Controller, Caller>,
    publisher: Publisher,
    /// In a cluster, once the start is so far.
    member: Option<Member>,
    committed: Following<Controller>,
    seed: Seed,
}

/// What a room of this shard works with.
macro_rules! turn {
    ($shard:expr, $now:expr, $out:expr) => {
        &mut $crate::turn::Turn {
            now: $now,
            config: &$shard.config,
            image: $shard.image.as_ref().unwrap_or(&$crate::turn::NO_IMAGE),
            lease: $shard.lease,
            out: &mut *$out,
            mailbox: &mut $shard.mailbox,
            next_op: &mut $shard.next_op,
        }
    };
}
use turn;

impl Shard {
    /// Start a shard. It asks the disk for what is there; recovery is a stage of its own.
    /// `seed` is fresh for every incarnation.
    pub fn boot(config: Config, seed: [u8; 32], now: Now, out: &mut Effects) -> Shard {
        Shard::boot_with_listeners(config, Vec::new(), seed, now, out)
    }

    /// [`Shard::boot`] for a broker that names its listeners. All its shards get the same.
    pub fn boot_with_listeners(
        config: Config,
        listeners: Vec<ClientListener>,
        seed: [u8; 32],
        now: Now,
        out: &mut Effects,
    ) -> Shard {
        assert!(
            cfg!(feature = "planted") || config.knobs == Default::default(),
            "a bug is planted, but seedlog-core was built without its feature `planted`"
        );
        let seed = Seed(seed);
        let mut shard = Shard {
            next_op: 0,
            mailbox: VecDeque::new(),
            image: None,
            gateway: Gateway::new(&config.limits, listeners),
            requests: Requests::default(),
            storage: Storage::new(&config, now, seed.stream(Key::Storage)),
            controller: Ledgers::new(seed.stream(Key::Ledger)),
            groups: Ledgers::new(seed.stream(Key::Groups)),
            offsets_topic: None,
            publisher: Publisher::default(),
            startup: Startup::default(),
            stopping: Stopping::default(),
            replication: Replication::default(),
            lease: Instant(0),
            member: None,
            committed: Following::new(),
            seed,
            config,
        };
        shard.storage.begin(turn!(shard, now, out));
        if shard.config.is_quorum() {
            shard.startup.begin(turn!(shard, now, out));
        }
        shard
    }

    /// What it was booted with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// True once clients are served.
    pub fn is_ready(&self) -> bool {
        self.storage.is_ready() && self.image.is_some()
    }
}
