//! What a shard's own work costs as it grows, beside the smallest case of the same run:
//! `cargo run --release -p seedlog-core --example turn_cost`. The disk takes everything at once and keeps nothing.

#![allow(clippy::disallowed_types, reason = "a benchmark reads the clock")]

use std::time::{Duration, Instant as Clock};

use seedlog_core::api::*;
use seedlog_core::batch::{build_batch, BatchSpec};
use seedlog_core::config::Config;
use seedlog_core::contract::{Effects, Input};
use seedlog_core::disk::{DiskDone, DiskError, DiskRequest};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};

#[allow(
    dead_code,
    reason = "the tests check every turn, which is not to be measured"
)]
#[path = "../tests/memory_broker/turns.rs"]
mod turns;

/// Produces of a run. One by one they take 20 virtual seconds, so retention is looked at four times.
const PRODUCES: u64 = 20_000;
const RUNS: usize = 5;

struct Broker {
    shard: Shard,
    now: Now,
    out: Effects,
    calls: u64,
    acks: u64,
    longest_turn: Duration,
}

impl Broker {
    /// One shard with topics of 100 partitions, and these many connections.
    fn with(partitions: u64, connections: u64) -> Broker {
        let config = Config {
            journal_initial_bytes: 512 << 20,
            journal_max_bytes: 512 << 20,
            ..turns::config(0, 1)
        };
        let (mut out, now) = (
            Effects::default(),
            Now {
                mono: Instant(1),
                wall_ms: 1,
            },
        );
        let shard = Shard::boot(config, [1; 32], now, &mut out);
        let mut broker = Broker {
            shard,
            now,
            out,
            calls: 0,
            acks: 0,
            longest_turn: Duration::ZERO,
        };
        broker.run(
            (0..connections)
                .map(|n| Input::Connect { conn: ConnId(n) })
                .collect(),
        );
        for number in 0..partitions / 100 {
            let topic = NewTopic {
                name: number.to_string(),
                partitions: 100,
                replication_factor: 1,
                ..NewTopic::default()
            };
            broker.ask(
                1,
                &Request::CreateTopics(CreateTopicsRequest {
                    topics: vec![topic],
                    ..Default::default()
                }),
            );
        }
        assert_eq!(broker.shard.replicas().count() as u64, partitions);
        broker.longest_turn = Duration::ZERO;
        broker
    }

    /// A millisecond later so many connections send this request at once.
    fn ask(&mut self, connections: u64, request: &Request) {
        self.calls += 1;
        self.now = Now {
            mono: self.now.mono.plus_millis(1),
            wall_ms: self.now.wall_ms + 1,
        };
        let call = CallId(self.calls);
        let input = |conn| Input::Client {
            conn: ConnId(conn),
            call,
            request: request.clone(),
            held: 1_000,
        };
        self.run((0..connections).map(input).collect());
    }

    /// Turns until nothing is left to do at this time.
    fn run(&mut self, mut inputs: Vec<Input>) {
        while !inputs.is_empty()
            || self
                .shard
                .next_deadline()
                .is_some_and(|at| at <= self.now.mono)
        {
            let begun = Clock::now();
            for input in inputs.drain(..) {
                self.shard.handle(self.now, input, &mut self.out);
            }
            self.shard.settle(self.now, &mut self.out);
            self.longest_turn = self.longest_turn.max(begun.elapsed());
            for asked in self.out.disk.drain(..) {
                let result = match asked.request {
                    DiskRequest::List { .. } => Ok(DiskDone::Listing(Vec::new())),
                    DiskRequest::Read { .. } => Err(DiskError::NotFound),
                    _ => Ok(DiskDone::Done),
                };
                inputs.push(Input::Disk {
                    op: asked.op,
                    result,
                });
            }
            for (conn, _, response) in self.out.replies.drain(..) {
                let bytes = response.held_bytes();
                inputs.push(Input::Sent { conn, bytes });
                if let Response::Produce(told) = response {
                    self.acks += u64::from(told.topics[0].partitions[0].error == ErrorCode::None);
                }
            }
            self.out.clear();
        }
    }
}

/// Nanoseconds per acknowledged produce to one partition, and microseconds of the longest turn.
fn measure(partitions: u64, producers: u64) -> (u128, u128) {
    let mut broker = Broker::with(partitions, producers);
    let records = Some(build_batch(BatchSpec::plain(1), &[(None, &[7; 100])]));
    let topic = TopicRef {
        name: "0".into(),
        ..TopicRef::default()
    };
    let topics = vec![TopicProduce::new(
        topic,
        vec![PartitionProduce { index: 0, records }],
    )];
    let request = Request::Produce(ProduceRequest {
        acks: -1,
        topics,
        ..Default::default()
    });
    let begun = Clock::now();
    (0..PRODUCES / producers).for_each(|_| broker.ask(producers, &request));
    assert_eq!(broker.acks, PRODUCES);
    (
        begun.elapsed().as_nanos() / u128::from(PRODUCES),
        broker.longest_turn.as_micros(),
    )
}

fn main() {
    println!(
        "| partitions | producers at once | ns a produce | ratio | longest turn, us | runs, ns |"
    );
    println!("|---|---|---|---|---|---|");
    for cases in [
        &[(100, 1), (10_000, 1), (100_000, 1)][..],
        &[(100, 500), (100, 5_000)],
    ] {
        let mut baseline = None;
        for (partitions, producers) in cases {
            let (mut each, mut longest): (Vec<_>, Vec<_>) =
                (0..RUNS).map(|_| measure(*partitions, *producers)).unzip();
            each.sort();
            longest.sort();
            let (median, longest) = (each[RUNS / 2], longest[RUNS / 2]);
            let ratio = median as f64 / *baseline.get_or_insert(median) as f64;
            println!(
                "| {partitions} | {producers} | {median} | {ratio:.2} | {longest} | {each:?} |"
            );
        }
    }
}
