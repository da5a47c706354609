//! The shard: the part of a broker that one thread runs.
//!
//! [`Shard::boot`] starts recovery, [`Shard::handle`] takes one input, and [`Shard::settle`] ends the turn with one
//! journal block.
//!
//! A shard owns one instance of each component and passes values between them. It decides nothing itself, and no
//! component calls another. The gateway sends requests as messages, even to its own shard. The last shard of a broker
//! hosts the metadata log and serves no clients. See "The core's contract" in `docs/architecture.md`.

mod authorization;
mod coordinators;
mod dispatch;
mod inspect;
mod metadata;
mod participants;
mod peers;
mod queues;
mod requests;
mod settle;
#[cfg(all(test, feature = "work", feature = "planted"))]
mod tests;
mod tiers;
mod transactions;

pub use crate::broker::{LOCAL_STORE, OTHER_VOTERS, standalone_local_store};
pub use crate::broker::{RecoveryRefusal, Takeover};
#[doc(hidden)]
pub use crate::legacy::storage::shard::*;
pub use crate::storage::shards_to_run;

use std::collections::VecDeque;

use metadata::MetadataShard;

use crate::broker::Stopping;
use crate::config::{ClientListener, Config};
use crate::contract::{Effects, HaltCause, ShardMessage};
use crate::gateway::Gateway;
use crate::group::GroupCoordinator;
use crate::ids::{OpOwner, Uuid};
use crate::image::Image;
use crate::ledger::Ledgers;
use crate::replication::Replication;
use crate::requests::{Requester, Requests, Unverified};
use crate::seed::{Key, Seed};
use crate::share::Queues;
use crate::storage::Storage;
use crate::tier::Tiers;
use crate::time::{Instant, Now};
use crate::transaction::{MarkerSender, Participants, TransactionCoordinator};

/// One shard of a broker: a pure function of (config, seed, inputs).
#[derive(Clone, Debug)]
pub struct Shard {
    config: Config,
    next_op: u64,
    /// Messages from this shard to itself.
    mailbox: VecDeque<ShardMessage>,
    /// The committed metadata; `None` until the metadata shard has published it.
    image: Option<Image>,
    gateway: Gateway,
    requests: Requests,
    storage: Storage,
    stopping: Stopping,
    groups: Ledgers<GroupCoordinator, Requester>,
    /// The id of `__consumer_offsets`, if there is that topic.
    offsets_topic: Option<Uuid>,
    transactions: Ledgers<TransactionCoordinator, Requester>,
    /// The id of `__transaction_state`, if there is that topic.
    transactions_topic: Option<Uuid>,
    marker_sender: MarkerSender,
    participants: Participants<Unverified>,
    queues: Queues,
    tiers: Tiers,
    replication: Replication,
    lease: Instant,
    metadata: MetadataShard,
}

/// Borrows the fields that every component needs as a [`crate::turn::Turn`].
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
    /// Starts a shard, which begins to recover from its disk. `seed` must be fresh for every incarnation.
    pub fn boot(config: Config, seed: [u8; 32], now: Now, out: &mut Effects) -> Shard {
        Shard::boot_with_listeners(config, Vec::new(), seed, now, out)
    }

    /// [`Shard::boot`] for a broker with named listeners. All its shards must get the same list.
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
            groups: Ledgers::owned_by(OpOwner::Groups, seed.stream(Key::Groups)),
            offsets_topic: None,
            transactions: Ledgers::owned_by(OpOwner::Transactions, seed.stream(Key::Transactions)),
            transactions_topic: None,
            marker_sender: MarkerSender::default(),
            participants: Participants::new(),
            queues: Queues::new(seed.stream_of_queues(), now.mono),
            tiers: Tiers::new(seed.stream_of_tiers()),
            stopping: Stopping::default(),
            replication: Replication::default(),
            lease: Instant(0),
            metadata: MetadataShard::new(seed),
            config,
        };
        shard.storage.begin(turn!(shard, now, out));
        if shard.config.is_quorum() {
            shard.metadata.startup.begin(turn!(shard, now, out));
        }
        shard
    }

    /// Sets two further bounds, for a broker whose `bytes` of memory cannot hold what [`Config::limits`] leaves open.
    /// The tails of all shards get a quarter: the smallest count too, and followers wait for it. A produced batch may
    /// decompress to a sixteenth.
    pub fn fit_to_memory(&mut self, bytes: u64) {
        let shards = u64::from(self.config.shards.max(1));
        self.storage.limit_all_tails(bytes / 4 / shards);
        self.requests.limit_uncompressed(bytes / 16);
    }

    /// The config that the shard was booted with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Why the shard reported [`Halt::Fatal`](crate::contract::Halt::Fatal), if it has.
    pub fn halt_cause(&self) -> Option<&HaltCause> {
        self.storage.halt_cause()
    }

    /// Whether the shard serves clients.
    pub fn is_ready(&self) -> bool {
        self.storage.is_ready() && self.image.is_some()
    }
}
