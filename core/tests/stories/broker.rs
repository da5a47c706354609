//! The test broker of the stories. Its journal and its tables are small, so that a short test reaches their limits.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::config::Config;
use seedlog_core::contract::{Halt, ShardEvent};
use seedlog_core::ids::Uuid;
use seedlog_core::limits::Limits;
use seedlog_core::partition::Replica;
use seedlog_core::shard::{Shard, shards_to_run};

use crate::driver::{self, Driver};

pub struct Broker {
    driver: Driver,
    starts: u8,
    /// The number of shards that it was last started with.
    pub(super) wanted: u16,
    /// Copies of files that a story has saved, by label.
    pub(super) kept: BTreeMap<String, BTreeMap<String, Vec<u8>>>,
}

impl Deref for Broker {
    type Target = Driver;

    fn deref(&self) -> &Driver {
        &self.driver
    }
}

impl DerefMut for Broker {
    fn deref_mut(&mut self) -> &mut Driver {
        &mut self.driver
    }
}

impl Broker {
    pub fn start(shards: u16) -> Broker {
        let mut broker = Broker {
            driver: Driver::new(),
            starts: 0,
            wanted: shards,
            kept: BTreeMap::new(),
        };
        broker.boot(shards);
        broker
    }

    pub(super) fn boot(&mut self, shards: u16) {
        self.begin_boot(shards);
        assert!(
            self.failure().is_some() || self.is_ready(),
            "every shard serves"
        );
    }

    /// Starts the broker, as far as the disk lets it.
    pub(super) fn begin_boot(&mut self, shards: u16) {
        self.starts += 1;
        self.wanted = shards;
        let files = self.disk.files.keys();
        let journals = files.filter_map(|path| path.strip_prefix("journal/"));
        let running = shards_to_run(shards, journals);
        self.driver.boot((0..=running).map(|shard| {
            let config = Config {
                shards,
                limits: Limits {
                    segments: 292,
                    producers: 235,
                    ..Limits::DEFAULT
                },
                journal_initial_bytes: 128 << 10,
                journal_max_bytes: 256 << 10,
                ..driver::config(shard, running)
            };
            (
                config,
                std::array::from_fn(|at| [self.starts, shard as u8][at % 2]),
            )
        }));
        if self.halts == vec![Halt::Again; self.shards.len()] {
            self.begin_boot(shards);
        }
    }

    pub(super) fn pass(&mut self, millis: u64) {
        self.advance(millis);
        self.run_until_halt();
    }

    pub(super) fn call(&mut self, request: Request) -> Response {
        let id = self.queue(0, request, 1_000);
        self.wait(id)
    }

    /// How often a shard has reported that it forgot producers.
    pub fn forgotten_producer_events(&self) -> usize {
        let events = self.events.iter();
        events
            .filter(|it| it.1 == ShardEvent::ProducersForgotten)
            .count()
    }

    /// Produces these bytes unchanged.
    pub fn send(&mut self, at: &str, records: Bytes, zstd_allowed: bool) -> PartitionProduced {
        let request = produce_of(at, records, zstd_allowed);
        match self.call(request) {
            Response::Produce(response) => response.topics[0].partitions[0].clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Produces these bytes to the first `partitions` partitions of a topic, in one request.
    pub fn send_to_all(&mut self, topic: &str, partitions: i32, records: &Bytes) -> Response {
        let mut request = produce_of(&format!("{topic}/0"), records.clone(), true);
        if let Request::Produce(produce) = &mut request {
            let parts = (0..partitions).map(|index| PartitionProduce {
                index,
                records: Some(records.clone()),
            });
            produce.topics[0].partitions = parts.collect();
        }
        self.call(request)
    }

    /// Produces these batches on one connection while all CPU jobs are held, and then completes the jobs in reverse
    /// order. Returns each batch's offset and error code.
    pub fn send_with_late_jobs(&mut self, at: &str, batches: &[Bytes]) -> Vec<(i64, i16)> {
        self.held_jobs = Some(Vec::new());
        let queue = |it: &Bytes| self.queue(0, produce_of(at, it.clone(), true), 1_000);
        let ids = Vec::from_iter(batches.iter().map(queue));
        self.run();
        while let Some((shard, job)) = self.held_jobs.as_mut().and_then(Vec::pop) {
            self.run_job(shard, &job);
            self.run();
        }
        self.held_jobs = None;
        self.pass(100);
        let replies = ids.into_iter().map(|id| self.take_response(id));
        let outcomes = replies.map(|reply| match reply {
            Some(Response::Produce(response)) => {
                let part = &response.topics[0].partitions[0];
                (part.base_offset, part.error.code())
            }
            other => panic!("{other:?}"),
        });
        outcomes.collect()
    }

    /// The partitions of all shards.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.shards.iter().flat_map(Shard::replicas)
    }

    /// Returns the batches in this partition's tail.
    pub fn batches(&mut self, at: &str) -> Vec<Bytes> {
        let (_, index) = place(at);
        let mut out = Vec::new();
        for replica in self
            .replicas()
            .filter(|replica| replica.log().id().index == index as u32)
        {
            out.extend(
                replica
                    .log()
                    .tail()
                    .iter()
                    .map(|batch| Bytes::from(batch.pieces.concat())),
            );
        }
        out
    }
}

fn produce_of(at: &str, records: Bytes, zstd_allowed: bool) -> Request {
    let (topic, index) = place(at);
    let topics = vec![TopicProduce {
        topic,
        partitions: vec![PartitionProduce {
            index,
            records: Some(records),
        }],
    }];
    Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 0,
        zstd_allowed,
        topics,
        by_id: false,
        ..Default::default()
    })
}

/// Parses `topic/partition`.
pub(super) fn place(text: &str) -> (TopicRef, i32) {
    let (name, index) = text.split_once('/').expect("topic/partition");
    (
        TopicRef {
            name: name.into(),
            id: Uuid::ZERO,
        },
        index.parse().expect("index"),
    )
}
