//! Measures the speed and memory use of compaction while a consumer reads the topic.
//!
//! Run it with `cargo run --profile dist --example compaction -- target/dist/seedlog`. The topic is filled first and
//! then switched to compaction, so that only the cleaner is timed. The time includes a few seconds until the broker's
//! next scan for dirty logs, which matters in small runs. Every record that is read is verified against its offset.
//! With `--kills`, the keys are then rewritten repeatedly and the broker is killed during compaction.

mod rig;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use clap::Parser;
use seedlog_core::api::*;
use seedlog_core::batch::HEADER_LEN;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Record};

use rig::{call, topic, Broker, Scratch, Wire, TIMEOUT, TOPIC};

/// Times that each key is written before the cleaner is timed.
const ROUNDS: i64 = 3;
/// Records in a batch.
const BATCH: i64 = 4000;
/// Bytes of a reader's fetch.
const FETCH_BYTES: i32 = 1 << 20;

#[derive(Parser)]
struct Options {
    /// Path of the seedlog binary.
    binary: PathBuf,
    /// Keys in all partitions together.
    #[arg(long, default_value_t = 10_000_000)]
    keys: i64,
    /// Partitions.
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// Pause between the consumer's fetches. Without it the consumer would take a core from the broker.
    #[arg(long, default_value_t = 10)]
    reader_pause_ms: u64,
    /// Afterwards, kill the broker (SIGKILL) this many times during compaction.
    #[arg(long, default_value_t = 0)]
    kills: u32,
    /// Directory for the data, which takes about 500 bytes per key.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    scratch: PathBuf,
}

/// A partition, whose keys are written in the same order in each round.
#[derive(Clone, Copy)]
struct Partition {
    index: i32,
    keys: i64,
    /// Times that each key has been written.
    rounds: i64,
}

impl Partition {
    /// The key and the value that belong at this offset.
    fn content(self, offset: i64) -> ([u8; 12], [u8; 100]) {
        let (mut key, mut value) = ([0; 12], [b'.'; 100]);
        key[..4].copy_from_slice(&self.index.to_be_bytes());
        key[4..].copy_from_slice(&(offset % self.keys).to_be_bytes());
        value[..8].copy_from_slice(&offset.to_be_bytes());
        (key, value)
    }

    /// The offsets of each key's latest value.
    fn last_round(self) -> std::ops::Range<i64> {
        (self.rounds - 1) * self.keys..self.rounds * self.keys
    }

    /// Writes each key `rounds` more times. Returns the bytes written.
    fn fill(&mut self, wire: &mut Wire, rounds: i64) -> usize {
        let first = self.last_round().end;
        self.rounds += rounds;
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a clock");
        let (end, mut bytes) = (self.last_round().end, 0);
        for base in (first..end).step_by(BATCH as usize) {
            let contents = (base..end.min(base + BATCH)).map(|offset| self.content(offset));
            let records = contents.map(|(key, value)| Record {
                timestamp: now.as_millis() as i64,
                key: Some(key.to_vec().into()),
                value: Some(value.to_vec().into()),
                ..Record::default()
            });
            let batch = records::build(&Vec::from_iter(records), None);
            bytes += batch.len();
            let part = PartitionProduce {
                index: self.index,
                records: Some(batch),
            };
            let request = ProduceRequest {
                acks: -1,
                timeout_ms: 60_000,
                topics: vec![TopicProduce::new(topic(), vec![part])],
                ..ProduceRequest::default()
            };
            let response = call!(wire, Produce, request);
            let response = &response.topics[0].partitions[0];
            assert_eq!(
                (response.error, response.base_offset),
                (ErrorCode::None, base)
            );
        }
        bytes
    }

    /// One fetch, which moves `next` on. Returns the offsets of its records.
    fn read(self, wire: &mut Wire, next: &mut i64, max_bytes: i32) -> Vec<i64> {
        let wanted = PartitionFetch {
            follower: None,
            index: self.index,
            current_leader_epoch: -1,
            fetch_offset: *next,
            last_fetched_epoch: -1,
            max_bytes,
        };
        let request = FetchRequest {
            max_bytes,
            session_epoch: -1,
            topics: vec![TopicFetch {
                topic: topic(),
                partitions: vec![wanted],
            }],
            ..FetchRequest::default()
        };
        let response = call!(wire, Fetch, request);
        let (response, mut offsets) = (&response.topics[0].partitions[0], Vec::new());
        assert_eq!(response.error, ErrorCode::None, "at {next}");
        for (header, batch) in records::batches(response.records.concat().into()).expect("batches")
        {
            let each = records::each(&header, &batch[HEADER_LEN..], |record| {
                let (key, value) = self.content(record.offset);
                assert_eq!(
                    (record.key, record.value),
                    (Some(&key[..]), Some(&value[..]))
                );
                offsets.extend((record.offset >= *next).then_some(record.offset));
                Ok(())
            });
            each.expect("records");
            *next = header.next_offset().max(*next);
        }
        offsets
    }

    /// Reads the whole partition, or until `stop` is set, and asserts that no latest value is missing. Returns the
    /// number of records.
    fn read_all(self, wire: &mut Wire, pause: Duration, stop: &AtomicBool) -> i64 {
        let (mut next, mut count, mut last_values) = (0, 0, self.last_round());
        while next < last_values.end && !stop.load(Relaxed) {
            for offset in self.read(wire, &mut next, FETCH_BYTES) {
                count += 1;
                if offset >= self.last_round().start {
                    assert_eq!(Some(offset), last_values.next());
                }
            }
            thread::sleep(pause);
        }
        assert!(
            last_values.is_empty() || stop.load(Relaxed),
            "{last_values:?} are missing"
        );
        count
    }

    /// Whether the first record is a key's latest value.
    fn is_compacted(self, wire: &mut Wire) -> bool {
        let mut next = 0;
        loop {
            assert!(next < self.last_round().end, "no record is left");
            if let Some(first) = self.read(wire, &mut next, 1).first() {
                return *first >= self.last_round().start;
            }
        }
    }

    fn await_compaction(self, wire: &mut Wire) {
        let began = Instant::now();
        while !self.is_compacted(wire) {
            assert!(began.elapsed() < TIMEOUT, "replaced records stay");
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits for compaction, and asserts that exactly the latest values remain.
    fn check_compacted(self, wire: &mut Wire) {
        self.await_compaction(wire);
        let count = self.read_all(wire, Duration::ZERO, &AtomicBool::new(false));
        assert_eq!(count, self.keys);
    }
}

fn compact(wire: &mut Wire) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
    ];
    let configs = configs.map(|(name, value)| ConfigChange {
        name: name.into(),
        operation: OPERATION_SET,
        value: Some(value.into()),
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![ConfigChanges {
            resource_type: RESOURCE_TOPIC,
            resource_name: TOPIC.into(),
            configs: configs.into(),
        }],
        validate_only: false,
    };
    assert_eq!(
        call!(wire, IncrementalAlterConfigs, request).results[0].error,
        ErrorCode::None
    );
}

/// Sets its flag when it is dropped, even in a panic. Otherwise the consumer would never end.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Runs `act` while a consumer reads. Returns how long it took, and how many records were read.
fn while_reading(
    options: &Options,
    broker: &Broker,
    partitions: &[Partition],
    act: impl FnOnce(),
) -> (Duration, i64) {
    let stop = AtomicBool::new(false);
    let pause = Duration::from_millis(options.reader_pause_ms);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut wire = Wire::to(&broker.address);
            let turns = partitions
                .iter()
                .cycle()
                .take_while(|_| !stop.load(Relaxed));
            turns
                .map(|it| it.read_all(&mut wire, pause, &stop))
                .sum::<i64>()
        });
        let (began, stops) = (Instant::now(), Stop(&stop));
        act();
        let took = began.elapsed();
        drop(stops);
        (took, reader.join().expect("all that was read is right"))
    })
}

/// Whether a thread of the CPU pool has run for 10 ms. Nothing here is compressed, so only the cleaner has jobs.
fn has_begun_cleaning(broker: &Broker) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.process.id())).expect("/proc");
    threads.flatten().any(|thread| {
        let read = |name| fs::read_to_string(thread.path().join(name)).expect("/proc");
        let ns = read("schedstat")
            .split(' ')
            .next()
            .and_then(|it| it.parse().ok());
        read("comm") == "work\n" && ns > Some(10_000_000_u64)
    })
}

/// Starts brokers, and kills each up to `longest` after its cleaner has begun. All keys are verified before they are
/// rewritten, because that would hide a loss.
fn kill_often(options: &Options, data: &Scratch, partitions: &mut [Partition], longest: Duration) {
    let (mut kills, mut share) = (0, 0.0);
    while kills < options.kills {
        let broker = Broker::start(&options.binary, data, &[]);
        let wire = &mut Wire::to(&broker.address);
        for partition in partitions.iter_mut() {
            if partition.is_compacted(wire) {
                partition.check_compacted(wire);
                partition.fill(wire, ROUNDS - 1);
            }
        }
        let began = Instant::now();
        while !has_begun_cleaning(&broker) {
            assert!(began.elapsed() < TIMEOUT, "the cleaner does not begin");
            thread::sleep(Duration::from_millis(5));
        }
        // Steps of the golden ratio spread the moments evenly, however many there are.
        share = (share + 0.618_034) % 1.0;
        let (lived, _) = while_reading(options, &broker, partitions, || {
            thread::sleep(longest.mul_f64(share))
        });
        if !partitions.iter().all(|it| it.is_compacted(wire)) {
            kills += 1;
            println!(
                "kill -9 number {kills} after {lived:.2?}, with {} rounds written",
                partitions[0].rounds
            );
        }
    }
}

fn main() {
    let options = Options::parse();
    let data = Scratch::below(&options.scratch);
    let broker = Broker::start(&options.binary, &data, &[]);
    let (wire, keys) = (
        &mut Wire::to(&broker.address),
        (options.keys / i64::from(options.partitions)).max(1),
    );
    let mut partitions = Vec::from_iter((0..options.partitions).map(|index| Partition {
        index,
        keys,
        rounds: 0,
    }));
    wire.create_topic(partitions.len());
    let began = Instant::now();
    let written = partitions
        .iter_mut()
        .map(|it| it.fill(wire, ROUNDS))
        .sum::<usize>() as f64
        / 1e6;
    let (took, peak, resident) = (
        began.elapsed(),
        broker.megabytes("VmHWM:"),
        broker.megabytes("VmRSS:"),
    );
    println!(
        "filled {written:.0} MB in {took:.2?}: peak {peak:.0} MB, now {resident:.0} MB resident"
    );
    // Reset the peak: see proc(5).
    if fs::write(format!("/proc/{}/clear_refs", broker.process.id()), "5").is_err() {
        println!("the next peak includes that one");
    }
    let (took, read) = while_reading(&options, &broker, &partitions, || {
        compact(wire);
        partitions.iter().for_each(|it| it.await_compaction(wire));
    });
    let (rate, peak) = (written / took.as_secs_f64(), broker.megabytes("VmHWM:"));
    println!("compacted in {took:.2?} from the alter on: {rate:.0} MB/s, peak {peak:.0} MB; {read} records read meanwhile");
    drop(broker);
    kill_often(&options, &data, &mut partitions, took / 3);
    let broker = Broker::start(&options.binary, &data, &[]);
    let wire = &mut Wire::to(&broker.address);
    partitions.iter().for_each(|it| it.check_compacted(wire));
    println!("every key has its last value, and no other");
}
