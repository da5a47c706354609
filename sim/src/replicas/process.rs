//! The core's modules under test, with the state that a shard would hold around them.

use std::collections::VecDeque;

use seedlog_core::config::{Config, Knobs};
use seedlog_core::contract::{Effects, NeighbourMessage};
use seedlog_core::ids::{NodeId, ShardId, Uuid};
use seedlog_core::ledger::Ledgers;
use seedlog_core::limits::Limits;
use seedlog_core::metadata::{Image, LEVEL, LevelRecord, Record};
use seedlog_core::seed::{Key, Seed};
use seedlog_core::storage::Storage;
use seedlog_core::time::Now;
use seedlog_core::turn::Turn;

use super::counters::Counters;

/// The state that a `Turn` borrows.
pub struct Lanes {
    pub now: Now,
    /// The effects. Disk operations stay here until they complete.
    pub out: Effects,
    pub config: Config,
    pub image: Image,
    mailbox: VecDeque<NeighbourMessage>,
    next_op: u64,
}

impl Lanes {
    pub fn turn(&mut self) -> Turn<'_> {
        Turn {
            lease: Default::default(),
            now: self.now,
            config: &self.config,
            image: &self.image,
            out: &mut self.out,
            mailbox: &mut self.mailbox,
            next_op: &mut self.next_op,
        }
    }
}

/// A request to the ledger, with the epoch and the response that the model expected when the request was made.
#[derive(Clone, Copy, Debug)]
pub struct LedgerRequest {
    pub epoch: i32,
    pub response: u64,
    /// The end offset of the last batch that changed the request's key.
    pub rests_on: i64,
}

/// The state that is lost in a crash.
pub struct Process {
    pub lanes: Lanes,
    pub storage: Storage,
    pub ledgers: Ledgers<Counters, LedgerRequest>,
    /// Whether the partitions are hosted, and have been compared with the model.
    pub open: bool,
    /// Whether a fault has failed an operation during recovery or in `journal/`, which justifies a halt.
    pub may_halt: bool,
    pub unanswered: usize,
}

impl Process {
    pub fn boot(seed: Seed, now: Now, knobs: Knobs, through_bytes: u64) -> Process {
        let config = Config {
            node: NodeId(0),
            cluster_id: Uuid([1; 16]),
            directory_id: Uuid([2; 16]),
            shard: ShardId(0),
            shards: 1,
            running: 1,
            advertised: None,
            auto_create_topics: false,
            default_partitions: 1,
            settings: seedlog_core::config::Settings::DEFAULT,
            data_dir: "/data".into(),
            limits: Limits {
                rows_per_page: 3,
                row_bytes: 1 << 10,
                through_bytes,
                ..Limits::DEFAULT
            },
            voters: Vec::new(),
            peer_address: String::new(),
            rack: None,
            is_broker: true,
            journal_initial_bytes: 64 << 10,
            journal_max_bytes: 96 << 10,
            knobs,
        };
        let mut storage = Storage::new(&config, now, seed.stream(Key::Storage));
        // Write-through needs a feature level above the first.
        let mut image = Image::default();
        image.apply(&[Record::Level(LevelRecord { level: LEVEL })], 0);
        let mut lanes = Lanes {
            now,
            out: Effects::default(),
            config,
            image,
            mailbox: VecDeque::new(),
            next_op: 0,
        };
        storage.begin(&mut lanes.turn());
        Process {
            lanes,
            storage,
            ledgers: Ledgers::new(seed.stream(Key::Ledger)),
            open: false,
            may_halt: false,
            unanswered: 0,
        }
    }
}
