//! Measures how the CPU cost of a turn grows with the size of a shard, relative to the smallest case of the same run:
//! `cargo run --release -p seedlog-core --example turn_cost`.
//!
//! The disk completes every operation at once and stores nothing. With `--count`, only the cases run whose instructions
//! `.ci/instructions/run` counts.

#![allow(clippy::disallowed_types, reason = "a benchmark reads the clock")]

use std::time::{Duration, Instant as Clock};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::config::Config;
use seedlog_core::contract::{Effects, Input};
use seedlog_core::disk::{DiskDone, DiskError, DiskRequest};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, RequestId};
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};

#[allow(dead_code, reason = "this example plants no bug")]
#[path = "../tests/driver/config.rs"]
mod driver;

/// The number of produces in a run. They take 20 virtual seconds, so the retention scan runs four times.
const PRODUCES: u64 = 20_000;
const RUNS: usize = 5;
/// The number of rounds in a case whose instructions are counted.
const COUNTED: u64 = 200;

struct Broker {
    /// The measured shard, and the metadata shard.
    shards: [(Shard, Effects); 2],
    now: Now,
    /// The time spent on completed journal blocks, which release the responses of their produces.
    releasing: Duration,
    /// Length of the longer checkpoint file.
    checkpoint_bytes: u64,
    calls: u64,
    acks: u64,
    longest_turn: Duration,
}

impl Broker {
    /// Starts one shard with topics of 100 partitions each, and with this many connections.
    fn with(partitions: u64, connections: u64, journal_bytes: u64) -> Broker {
        let now = Now {
            mono: Instant(1),
            wall_ms: 1,
        };
        let shards = [0, 1].map(|shard| {
            let config = Config {
                voters: Vec::new(),
                peer_address: String::new(),
                rack: None,
                is_broker: true,
                journal_initial_bytes: journal_bytes,
                journal_max_bytes: journal_bytes,
                ..driver::config(shard, 1)
            };
            let mut out = Effects::default();
            (Shard::boot(config, [1; 32], now, &mut out), out)
        });
        let mut broker = Broker {
            shards,
            now,
            releasing: Duration::ZERO,
            checkpoint_bytes: 0,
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
                &[Request::CreateTopics(CreateTopicsRequest {
                    topics: vec![topic],
                    ..Default::default()
                })],
            );
        }
        assert_eq!(broker.shards[0].0.replicas().count() as u64, partitions);
        // Each partition gets a record that will expire, and the retention scan has seen it.
        for topic in 0..partitions / 100 {
            broker.ask(1, &[produce(topic, 100, BatchSpec::plain(1))]);
        }
        broker.pass(5_000);
        broker.run(Vec::new());
        (broker.longest_turn, broker.releasing, broker.acks) = Default::default();
        broker
    }

    fn pass(&mut self, millis: u64) {
        self.now.mono = self.now.mono.plus_millis(millis);
        self.now.wall_ms += millis as i64;
    }

    /// Advances the time by 1 ms, and sends these requests at once, round-robin over the connections.
    fn ask(&mut self, connections: u64, requests: &[Request]) {
        self.calls += 1;
        self.pass(1);
        let call = RequestId(self.calls);
        let input = |conn| Input::Client {
            conn: ConnId(conn),
            call,
            request: requests[conn as usize % requests.len()].clone(),
            held: 1_000,
        };
        self.run((0..connections).map(input).collect());
    }

    /// Runs turns until nothing is due at this time.
    fn run(&mut self, inputs: Vec<Input>) {
        let mut inboxes = [inputs, Vec::new()];
        loop {
            let has_work = |at: &usize| {
                let (shard, out) = &self.shards[*at];
                !inboxes[*at].is_empty()
                    || !out.disk.is_empty()
                    || shard
                        .next_deadline()
                        .is_some_and(|due| due <= self.now.mono)
            };
            let Some(at) = (0..2).find(has_work) else {
                return;
            };
            self.turn(at, &mut inboxes);
        }
    }

    fn turn(&mut self, at: usize, inboxes: &mut [Vec<Input>; 2]) {
        let (shard, out) = &mut self.shards[at];
        let inputs = &mut inboxes[at];
        let begun = Clock::now();
        let releases = matches!(inputs[..], [Input::Disk { .. }]);
        inputs
            .drain(..)
            .for_each(|input| shard.handle(self.now, input, out));
        shard.settle(self.now, out);
        self.longest_turn = self.longest_turn.max(begun.elapsed());
        self.releasing += begun.elapsed() * u32::from(releases);
        for asked in out.disk.drain(..) {
            let result = match asked.request {
                DiskRequest::List { .. } => Ok(DiskDone::Listing(Vec::new())),
                DiskRequest::Read { .. } => Err(DiskError::NotFound),
                DiskRequest::Write {
                    file,
                    offset,
                    pieces,
                    ..
                } if file.contains("checkpoints") => {
                    self.checkpoint_bytes =
                        self.checkpoint_bytes.max(offset + pieces[0].len() as u64);
                    Ok(DiskDone::Done)
                }
                _ => Ok(DiskDone::Done),
            };
            inputs.push(Input::Disk {
                op: asked.op,
                result,
            });
        }
        for (conn, _, response) in out.replies.drain(..) {
            inputs.push(Input::Sent {
                conn,
                bytes: response.held_bytes(),
            });
            self.acks += u64::from(match response {
                Response::Produce(it) => it.topics[0].partitions[0].error == ErrorCode::None,
                Response::Fetch(it) => it.topics[0].partitions[0].bytes() > 0,
                _ => false,
            });
        }
        let from = seedlog_core::ids::ShardId(at as u16);
        for (to, message) in out.neighbours.drain(..) {
            inboxes[usize::from(to.0)].push(Input::Neighbour { from, message });
        }
        out.clear();
    }
}

/// Builds a Produce with one record for each of the first `partitions` partitions of a topic.
fn produce(topic: u64, partitions: i32, spec: BatchSpec) -> Request {
    produce_batch(topic, partitions, &build_batch(spec, &[(None, &[7; 100])]))
}

fn produce_batch(topic: u64, partitions: i32, batch: &Bytes) -> Request {
    let topic = TopicRef {
        name: topic.to_string(),
        ..TopicRef::default()
    };
    let parts = (0..partitions).map(|index| PartitionProduce {
        index,
        records: Some(batch.clone()),
    });
    Request::Produce(ProduceRequest {
        acks: -1,
        topics: vec![TopicProduce::new(topic, parts.collect())],
        ..Default::default()
    })
}

/// A fetch from the start of partition 0 of the first topic.
fn fetch() -> Request {
    let topic = TopicRef {
        name: "0".into(),
        ..TopicRef::default()
    };
    let partition = PartitionFetch {
        max_bytes: 1 << 20,
        ..PartitionFetch::default()
    };
    Request::Fetch(FetchRequest {
        max_bytes: 1 << 20,
        topics: vec![TopicFetch::new(topic, vec![partition])],
        ..FetchRequest::default()
    })
}

/// Returns the nanoseconds per acknowledged produce, the nanoseconds of its release, and the longest turn in
/// microseconds.
fn measure(partitions: u64, producers: u64, on_one: u64) -> [u128; 3] {
    let mut broker = Broker::with(partitions, producers, 512 << 20);
    let requests =
        Vec::from_iter((0..producers / on_one).map(|topic| produce(topic, 1, BatchSpec::plain(1))));
    let begun = Clock::now();
    (0..PRODUCES / producers).for_each(|_| broker.ask(producers, &requests));
    assert_eq!(broker.acks, PRODUCES);
    let each = |time: Duration| time.as_nanos() / u128::from(PRODUCES);
    [
        each(begun.elapsed()),
        each(broker.releasing),
        broker.longest_turn.as_micros(),
    ]
}

/// 350,000 producers a day write one record each to one partition.
fn ten_days() {
    const A_DAY: i64 = 350_000;
    let mut broker = Broker::with(100, 1, 128 << 20);
    println!(
        "\n| day | producers remembered, most | longer checkpoint file, bytes |\n|---|---|---|"
    );
    for day in 0..10 {
        let mut most = 0;
        for producer_id in day * A_DAY..(day + 1) * A_DAY {
            broker.pass(246);
            let spec = BatchSpec {
                timestamp: broker.now.wall_ms,
                producer_id,
                producer_epoch: 0,
                base_sequence: 0,
            };
            broker.ask(1, &[produce(0, 1, spec)]);
            if producer_id % 1_000 == 0 {
                most = most.max(
                    broker.shards[0]
                        .0
                        .replicas()
                        .map(|it| it.log().producers().remembered().count())
                        .sum(),
                );
            }
        }
        println!("| {} | {most} | {} |", day + 1, broker.checkpoint_bytes);
    }
    assert_eq!(broker.acks as i64, 10 * A_DAY);
}

/// Callgrind counts within this function, and writes the count down when it returns.
#[inline(never)]
fn counted(work: &mut dyn FnMut()) {
    (0..COUNTED).for_each(|_| work());
}

/// Prints the name of each case, and how many operations it has.
fn count() {
    let batch = |records, size| {
        build_batch(
            BatchSpec::plain(1),
            &vec![(None, &vec![7; size][..]); records],
        )
    };
    let small = batch(1, 100);
    let large = batch(1, 256 << 10);
    counted(&mut || _ = std::hint::black_box(crc32c::crc32c(std::hint::black_box(&large))));
    println!("checksum {COUNTED}");
    for (name, partitions, producers, batch) in [
        ("one", 100, 1, &small),
        ("partitions", 10_000, 1, &small),
        ("producers", 100, 200, &small),
        ("large", 100, 1, &large),
        ("records", 100, 1, &batch(1_000, 10)),
    ] {
        let mut broker = Broker::with(partitions, producers, 512 << 20);
        let request = [produce_batch(0, 1, batch)];
        counted(&mut || broker.ask(producers, &request));
        assert_eq!(broker.acks, COUNTED * producers);
        println!("{name} {}", broker.acks);
    }
    let mut broker = Broker::with(100, 1, 512 << 20);
    let request = [fetch()];
    counted(&mut || broker.ask(1, &request));
    assert_eq!(broker.acks, COUNTED);
    println!("fetch {COUNTED}");
}

fn main() {
    if std::env::args().any(|it| it == "--count") {
        return count();
    }
    println!(
        "| partitions | producers at once | on one partition | ns a produce | ratio | ns its release | ratio | longest turn, us | runs |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for cases in [
        &[(100, 1, 1), (10_000, 1, 1), (100_000, 1, 1)][..],
        // The second case separates the cost of more connections from that of more waiters on one partition.
        &[
            (1_000, 500, 500),
            (1_000, 5_000, 500),
            (1_000, 5_000, 5_000),
        ],
    ] {
        let mut baseline = None;
        for (partitions, producers, on_one) in cases {
            let runs = [(); RUNS].map(|()| measure(*partitions, *producers, *on_one));
            let medians @ [each, release, longest] = [0, 1, 2].map(|at| {
                let mut all = runs.map(|run| run[at]);
                all.sort();
                all[RUNS / 2]
            });
            let baseline = *baseline.get_or_insert(medians);
            let [ratio, of_release] = [0, 1].map(|at| medians[at] as f64 / baseline[at] as f64);
            let runs = runs.map(|run| run[0]);
            println!(
                "| {partitions} | {producers} | {on_one} | {each} | {ratio:.2} | {release} | {of_release:.2} | {longest} | {runs:?} |"
            );
        }
    }
    ten_days();
}
