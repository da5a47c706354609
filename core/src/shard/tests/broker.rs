//! One replica with its storage and its requests, and what a shard holds around them.

use std::collections::VecDeque;

use bytes::Bytes;

use super::config::config;
use super::disk::Disk;
use crate::batch::{Marker, parse_header};
use crate::config::Config;
use crate::contract::{
    Effects, PartitionRequest, PartitionResult, ShardEvent, ShardMessage, ShardResponse,
};
use crate::disk::DiskDone;
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, NodeId, PartitionId, ShardId, Uuid};
use crate::image::{Image, LEVEL, LevelRecord, Record, TopicConfig};
use crate::log::{ColdRead, Log, ReadPlan};
use crate::partition::{Leadership, Replica};
use crate::requests::{Isolation, Requests};
use crate::seed::{Key, Seed};
use crate::storage::{AppendOutcome, Appended, Released, Storage};
use crate::time::{Instant, Now};
use crate::turn::Turn;

pub const ID: PartitionId = PartitionId {
    topic: Uuid([7; 16]),
    index: 0,
};
pub const CALLER: Caller = Caller {
    shard: ShardId(0),
    token: 1,
};
/// The other replica, as each of the two sees it.
pub const PEER: NodeId = NodeId(1);

/// What a turn borrows.
pub struct Context {
    pub(super) now: Now,
    pub(super) config: Config,
    pub(super) image: Image,
    pub(super) out: Effects,
    pub(super) mailbox: VecDeque<ShardMessage>,
    next_op: u64,
}

impl Context {
    pub fn turn(&mut self) -> Turn<'_> {
        Turn {
            now: self.now,
            config: &self.config,
            image: &self.image,
            lease: Instant(u64::MAX),
            out: &mut self.out,
            mailbox: &mut self.mailbox,
            next_op: &mut self.next_op,
        }
    }
}

pub struct Broker {
    pub(super) context: Context,
    pub(super) storage: Storage,
    pub(super) requests: Requests,
    pub(super) disk: Disk,
    pub(super) topic: TopicConfig,
    /// The events since the test began.
    pub(super) events: Vec<ShardEvent>,
}

impl Broker {
    /// A broker with a small journal, index pages of three entries, and no room to cache them.
    pub fn new(topic: TopicConfig) -> Broker {
        let mut config = config(0, 1);
        (config.journal_initial_bytes, config.journal_max_bytes) = (256 << 10, 256 << 10);
        (config.limits.rows_per_page, config.limits.row_bytes) = (3, 1);
        Broker::with(config, topic)
    }

    pub fn with(config: Config, topic: TopicConfig) -> Broker {
        let mut image = Image::default();
        image.apply(&[Record::Level(LevelRecord { level: LEVEL })], 0);
        let now = Now {
            mono: Instant(1_000_000_000),
            wall_ms: 1_700_000_000_000,
        };
        let mut broker = Broker {
            storage: Storage::new(&config, now, Seed([1; 32]).stream(Key::Storage)),
            context: Context {
                now,
                config,
                image,
                out: Effects::default(),
                mailbox: VecDeque::new(),
                next_op: 0,
            },
            requests: Requests::default(),
            disk: Disk::default(),
            topic,
            events: Vec::new(),
        };
        broker.restart();
        broker
    }

    /// Cuts the power, and starts again. The replica has no role then.
    pub fn restart(&mut self) {
        self.disk.cut_power();
        let context = &mut self.context;
        (context.out, context.mailbox) = Default::default();
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&context.next_op.to_be_bytes());
        let draws = Seed(seed).stream(Key::Storage);
        self.storage = Storage::new(&context.config, context.now, draws);
        self.requests = Requests::default();
        self.storage.begin(&mut context.turn());
        while !self.storage.is_ready() {
            assert!(self.step(0), "the start is stuck");
        }
        let turn = self.context.turn();
        self.storage
            .host(&turn, ID, "topics/a-0".into(), self.topic);
        self.work();
    }

    /// Leads as the only replica, or with an ISR of this broker and these others.
    pub fn lead(&mut self, epoch: i32, others: Option<&[NodeId]>) {
        let leadership = Leadership {
            epoch,
            only: others.is_none(),
            others: others.unwrap_or_default().to_vec(),
            ..Leadership::default()
        };
        self.storage.lead(ID, leadership);
    }

    pub fn replica(&self) -> &Replica {
        self.storage.replica(ID).expect("it is hosted")
    }

    pub fn log(&self) -> &Log {
        self.replica().log()
    }

    /// Ends a turn.
    pub fn settle(&mut self) {
        let turn = &mut self.context.turn();
        while let Some(released) = self.storage.next_released() {
            if let Released::Visible {
                id,
                watermark,
                moved,
            } = released
            {
                self.requests.visible(turn, id, watermark, moved);
            }
        }
        while let Some(lookup) = self.requests.next_lookup(1) {
            let replica = self.storage.replica(ID);
            self.requests.continue_lookup(turn, lookup, replica);
        }
        self.storage.settle(turn, false);
        assert_eq!(turn.out.halt, None);
        if self.storage.is_ready() {
            self.storage.check();
        }
        self.events.append(&mut turn.out.notes);
    }

    /// Completes the oldest disk operation if `choice` is even, and otherwise a CPU job or the newest read of a request
    /// before it. Returns false if there is nothing to complete.
    pub fn step(&mut self, choice: u64) -> bool {
        let out = &mut self.context.out;
        let is_odd = choice % 2 == 1;
        if !out.work.is_empty() && (is_odd || out.disk.is_empty()) {
            let job = out.work.remove(0);
            let turn = &mut self.context.turn();
            let result = crate::work::run(&job.request);
            if Storage::owns_work(job.id) {
                self.storage.work_done(turn, job.id, result)
            } else {
                (self.requests).lookup_done(turn, job.id, result, self.storage.replica(ID))
            }
        } else if !out.disk.is_empty() {
            let is_read = |op| is_odd && self.requests.reads(op).is_some();
            let at = out.disk.iter().rposition(|it| is_read(it.op));
            let op = out.disk.remove(at.unwrap_or(0));
            let turn = &mut self.context.turn();
            let result = self.disk.run(op.request);
            if self.requests.reads(op.op).is_some() {
                let replica = self.storage.replica_mut(ID);
                self.requests.read_done(turn, op.op, result, replica);
            } else {
                self.storage.disk_done(turn, op.op, result);
            }
        } else {
            return false;
        }
        self.settle();
        true
    }

    /// Works until nothing is left to do at this time.
    pub fn work(&mut self) {
        self.settle();
        while self.step(0) {}
    }

    /// Lets time pass until a retention scan has begun.
    pub fn tick(&mut self) {
        let now = &mut self.context.now;
        (now.mono, now.wall_ms) = (now.mono.plus_millis(6_000), now.wall_ms + 6_000);
        self.settle();
    }

    /// Lets write-behind, retention and compaction do all that is due.
    pub fn rest(&mut self) {
        for _ in 0..4 {
            self.work();
            self.tick();
        }
        self.work();
    }

    pub fn produce(&mut self, batch: &Bytes) -> Result<Appended, ErrorCode> {
        let turn = &mut self.context.turn();
        match self.storage.produce(turn, ID, batch, None).expect("hosted") {
            AppendOutcome::Appended(appended) => {
                self.requests.appended(ID, batch.len());
                Ok(appended)
            }
            AppendOutcome::Refused(error, _) => Err(error.code),
        }
    }

    pub fn mark(&mut self, marker: Marker) -> Result<Appended, ErrorCode> {
        let appended = self
            .storage
            .append_marker(&mut self.context.turn(), ID, marker)?;
        self.requests.marker_appended(ID);
        Ok(appended)
    }

    /// Starts a request. [`Broker::response`] completes it.
    pub fn ask(&mut self, what: PartitionRequest, isolation: Isolation, interest: Option<u64>) {
        let turn = &mut self.context.turn();
        let requests = &mut self.requests;
        let replica = self.storage.replica(ID).expect("it is hosted");
        if let Some(enough) = interest {
            requests.register_fetch(turn, CALLER, vec![ID], enough, isolation, |_| Some(replica));
        }
        let parts = vec![(0, ID, what)];
        requests.begin(CALLER, ConnId(1), parts, usize::MAX, interest, isolation);
        let (at, _, what) = requests.next_part().expect("one part");
        let mut start = None;
        match what {
            PartitionRequest::Fetch(fetch) => requests.fetch(turn, at, fetch, replica),
            PartitionRequest::Offset(query) => requests.list_offset(turn, at, replica, query),
            PartitionRequest::Producers => requests.producers(turn, at, replica.log()),
            PartitionRequest::Delete(offset) => {
                start = requests.delete(turn, at, ID, offset, Some(replica))
            }
            other => panic!("{other:?}"),
        }
        if let Some(crate::requests::Deletion::InLog(start, _)) = start {
            self.storage.stage_log_start(ID, start, None);
            let deleted = PartitionResult::Deleted(0, start, ErrorCode::None);
            self.requests.done(turn, at, deleted);
        }
        self.settle();
    }

    /// Works until the request has its response.
    pub fn response(&mut self) -> PartitionResult {
        loop {
            while let Some(message) = self.context.mailbox.pop_front() {
                if let ShardMessage::Answer {
                    answer: ShardResponse::Partitions(mut parts),
                    ..
                } = message
                {
                    return parts.remove(0).1;
                }
            }
            assert!(self.step(0), "no response");
        }
    }

    pub fn call(&mut self, what: PartitionRequest, isolation: Isolation) -> PartitionResult {
        self.ask(what, isolation, None);
        self.response()
    }

    /// Up to about `most` durable batches from this offset on, as a peer gets them.
    pub fn batches(&mut self, mut offset: i64, most: usize) -> Vec<Bytes> {
        let mut log = self.log().clone();
        let mut batches = Vec::new();
        while batches.len() < most {
            let plan = log.below(log.durable_end()).read(offset, usize::MAX, true);
            let mut bytes = match plan.expect("the offset is in the log") {
                ReadPlan::Empty => break,
                ReadPlan::Records(pieces) => Bytes::from(pieces.concat()),
                ReadPlan::Cold(read) => {
                    let Ok(DiskDone::Data(bytes)) = self.disk.run(read.request()) else {
                        panic!("{read:?} has failed");
                    };
                    if let ColdRead::Rows { page, wanted, .. } = read {
                        assert!(log.cache_index_page(&page, wanted, &bytes, Instant(0)));
                        continue;
                    }
                    bytes
                }
            };
            while let Ok(header) = parse_header(&bytes) {
                offset = header.next_offset();
                batches.push(bytes.split_to(header.size));
            }
        }
        batches.truncate(most);
        batches
    }
}
