//! Measures the cost of consumer groups: the heartbeats of many groups, the rebalance of a large one, and loading
//! offsets.
//!
//! Run it with `cargo run --profile dist --example groups -- target/dist/seedlog`. Each measurement uses a fresh
//! broker.

mod rig;

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};
use std::{fs, thread};

use bytes::Bytes;
use clap::Parser;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use rig::{call, topic, Broker, Scratch, Wire, TIMEOUT, TOPIC};

/// Members of each of the many groups.
const SMALL: usize = 4;
/// Connections that members share.
const CONNECTIONS: usize = 64;
/// Offsets that each group commits.
const OFFSETS_EACH: usize = 100;
/// Between the heartbeats of a member of the large groups.
const SECOND: Duration = Duration::from_secs(1);
const CONFIGS: [&str; 3] = [
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.min.heartbeat.interval.ms=1000",
    "group.consumer.heartbeat.interval.ms=1000",
];

#[derive(Parser)]
struct Options {
    /// Path of the seedlog binary.
    binary: PathBuf,
    /// Groups of four members that send heartbeats.
    #[arg(long, default_value_t = 5000)]
    groups: usize,
    /// Heartbeat interval of each member. Kafka's clients use 3000 (classic) and 5000 (consumer).
    #[arg(long, default_value_t = 3000)]
    heartbeat_ms: u64,
    /// How long their cost is measured.
    #[arg(long, default_value_t = 15)]
    seconds: u64,
    /// Members of the large groups. A classic one takes a thread and a connection for each.
    #[arg(long, default_value_t = 1000)]
    members: usize,
    /// Committed offsets that are loaded.
    #[arg(long, default_value_t = 100_000)]
    offsets: usize,
    /// Directory for the data.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    scratch: PathBuf,
}

/// A member that only sends heartbeats, and so can share its connection.
trait Beating {
    fn heartbeat(&self) -> Request;
    /// Handles the response. Returns whether the next heartbeat is due at once.
    fn take(&mut self, response: Response) -> bool;
}

/// A member of a stable classic group is its heartbeat.
impl Beating for HeartbeatRequest {
    fn heartbeat(&self) -> Request {
        Request::Heartbeat(self.clone())
    }

    fn take(&mut self, response: Response) -> bool {
        assert!(
            matches!(&response, Response::Heartbeat(it) if it.error == ErrorCode::None),
            "{response:?}"
        );
        false
    }
}

/// A member of the consumer protocol, which gives partitions up at once.
#[derive(Default)]
struct Consumer {
    group: String,
    id: String,
    epoch: i32,
    owned: Vec<PartitionsById>,
    /// Whether the member has yet to report its new assignment.
    has_news: bool,
}

impl Consumer {
    fn new(group: usize, member: usize) -> Consumer {
        Consumer {
            group: format!("g{group}"),
            id: format!("m{member}"),
            has_news: true,
            ..Consumer::default()
        }
    }
}

impl Beating for Consumer {
    fn heartbeat(&self) -> Request {
        let joins = self.epoch == 0;
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 300_000 } else { -1 },
            topic_names: joins.then(|| vec![TOPIC.into()]),
            owned: self.has_news.then(|| self.owned.clone()),
            ..ConsumerGroupHeartbeatRequest::default()
        })
    }

    fn take(&mut self, response: Response) -> bool {
        let Response::ConsumerGroupHeartbeat(response) = response else {
            panic!("{response:?}");
        };
        assert_eq!(response.error, ErrorCode::None, "{response:?}");
        self.epoch = response.member_epoch;
        let given = response.assignment.filter(|it| it.topics != self.owned);
        self.has_news = given.map(|it| self.owned = it.topics).is_some();
        self.has_news
    }
}

/// All are in one epoch, and every partition has an owner.
fn is_stable(group: &[Consumer], partitions: usize) -> bool {
    let owned = group
        .iter()
        .flat_map(|it| &it.owned)
        .map(|it| it.partitions.len());
    group
        .iter()
        .all(|it| it.epoch == group[0].epoch && it.epoch > 0 && !it.has_news)
        && owned.sum::<usize>() == partitions
}

/// Heartbeats, spread evenly over the interval, until `is_done`. Returns how many there were.
fn beat<M: Beating>(
    broker: &Broker,
    members: &mut [M],
    interval: Duration,
    is_done: impl Fn(&[M]) -> bool,
) -> usize {
    let mut wires = Vec::from_iter((0..CONNECTIONS).map(|_| Wire::to(&broker.address)));
    let (began, mut turns, mut sent, mut due) = (Instant::now(), 0, 0, Vec::new());
    while !is_done(members) {
        assert!(began.elapsed() < TIMEOUT, "the groups do not become stable");
        let by_now = (began.elapsed().div_duration_f64(interval) * members.len() as f64) as usize;
        // Bound the round, so that no member has two heartbeats in flight and no unread socket fills up.
        let until = by_now.min(turns + members.len().min(16 * CONNECTIONS));
        due.extend((turns..until).map(|turn| turn % members.len()));
        turns = until;
        due.sort();
        due.dedup();
        for at in &due {
            wires[at % CONNECTIONS].send(&members[*at].heartbeat());
        }
        sent += due.len();
        due.retain(|at| members[*at].take(wires[at % CONNECTIONS].receive()));
        thread::sleep(Duration::from_millis(1));
    }
    sent
}

/// Joins and syncs until a generation has `size` members. The leader sends the member count as the assignment.
fn join(wire: &mut Wire, me: &mut HeartbeatRequest, size: usize, pause: Duration) {
    loop {
        let request = JoinGroupRequest {
            group_id: me.group_id.clone(),
            session_timeout_ms: 900_000,
            member_id: me.member_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![Protocol {
                name: "range".into(),
                metadata: vec![0; 32].into(),
            }],
            ..JoinGroupRequest::default()
        };
        let joined = call!(wire, JoinGroup, request);
        (me.member_id, me.generation_id) = (joined.member_id, joined.generation_id);
        if joined.error == ErrorCode::MemberIdRequired {
            continue;
        }
        assert_eq!(joined.error, ErrorCode::None);
        let count = Bytes::from(format!("{:32}", joined.members.len()));
        let assignments = joined.members.into_iter().map(|it| MemberAssignment {
            member_id: it.member_id,
            assignment: count.clone(),
        });
        let request = SyncGroupRequest {
            group_id: me.group_id.clone(),
            generation_id: me.generation_id,
            member_id: me.member_id.clone(),
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        };
        let synced = call!(wire, SyncGroup, request);
        match synced.error {
            ErrorCode::None if synced.assignment == format!("{size:32}") => return,
            ErrorCode::None => await_rebalance(wire, me, pause),
            error => assert_eq!(error, ErrorCode::RebalanceInProgress),
        }
    }
}

fn await_rebalance(wire: &mut Wire, me: &HeartbeatRequest, pause: Duration) {
    loop {
        thread::sleep(pause);
        match call!(wire, Heartbeat, me.clone()).error {
            ErrorCode::None => {}
            error => return assert_eq!(error, ErrorCode::RebalanceInProgress),
        }
    }
}

fn classic(group: usize) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: format!("g{group}"),
        ..HeartbeatRequest::default()
    }
}

/// Wait until all groups are loaded. Returns how many there are.
fn loaded(wire: &mut Wire) -> usize {
    let began = Instant::now();
    loop {
        let response = call!(wire, ListGroups, ListGroupsRequest::default());
        if response.error == ErrorCode::None {
            return response.groups.len();
        }
        assert!(began.elapsed() < TIMEOUT, "{response:?}");
        thread::sleep(Duration::from_millis(2));
    }
}

/// Starts a broker with the topic, and waits until its coordinators have loaded.
fn fresh(options: &Options, partitions: usize) -> (Broker, Scratch) {
    let data = Scratch::below(&options.scratch);
    let broker = Broker::start(&options.binary, &data, &CONFIGS);
    let mut wire = Wire::to(&broker.address);
    wire.create_topic(partitions);
    let find = FindCoordinatorRequest {
        keys: vec!["g0".into()],
        ..FindCoordinatorRequest::default()
    };
    while call!(wire, FindCoordinator, find.clone()).coordinators[0].error != ErrorCode::None {
        thread::sleep(Duration::from_millis(10));
    }
    loaded(&mut wire);
    (broker, data)
}

/// Time on a core so far, seconds.
fn cpu_seconds(broker: &Broker) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", broker.process.id())).expect("/proc");
    let (_, fields) = stat.rsplit_once(") ").expect("a name");
    let ticks = fields
        .split(' ')
        .skip(11)
        .take(2)
        .map(|it| it.parse::<f64>().expect("ticks"));
    // Linux reports CPU time in hundredths of a second, whatever its tick rate is.
    ticks.sum::<f64>() / 100.0
}

fn heartbeats(options: &Options, broker: &Broker, protocol: &str, members: &mut [impl Beating]) {
    let (began, before) = (Instant::now(), cpu_seconds(broker));
    let interval = Duration::from_millis(options.heartbeat_ms);
    let sent = beat(broker, members, interval, |_| {
        began.elapsed().as_secs() >= options.seconds
    });
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "{protocol}: {} groups x {SMALL} members, {:.0} heartbeats/s: {:.1} % of a core, {:.0} MB resident",
        options.groups,
        sent as f64 / seconds,
        (cpu_seconds(broker) - before) / seconds * 100.0,
        broker.megabytes("VmRSS:"),
    );
}

fn many_classic(options: &Options) {
    let (broker, _data) = &fresh(options, SMALL);
    // A JoinGroup holds up its connection, so the members of a group join over different ones.
    let lane = |lane: usize| {
        let mut wire = Wire::to(&broker.address);
        let groups = (lane / SMALL..options.groups).step_by(CONNECTIONS / SMALL);
        let mut members = Vec::from_iter(groups.map(classic));
        members
            .iter_mut()
            .for_each(|me| join(&mut wire, me, SMALL, Duration::from_millis(2)));
        members
    };
    let mut members: Vec<_> = thread::scope(|scope| {
        let queues = Vec::from_iter((0..CONNECTIONS).map(|at| scope.spawn(move || lane(at))));
        queues
            .into_iter()
            .flat_map(|it| it.join().expect("joined"))
            .collect()
    });
    heartbeats(options, broker, "classic", &mut members);
}

fn many_consumers(options: &Options) {
    let (broker, _data) = &fresh(options, SMALL);
    let mut members =
        Vec::from_iter((0..options.groups * SMALL).map(|at| Consumer::new(at / SMALL, at)));
    beat(broker, &mut members, SECOND, |all| {
        all.chunks(SMALL).all(|group| is_stable(group, SMALL))
    });
    heartbeats(options, broker, "consumer", &mut members);
}

fn print_rebalance(protocol: &str, size: usize, formed: Duration, again: Duration) {
    println!("{protocol}: {size} members, heartbeats every 1 s: stable {formed:.2?} after the first joined, {again:.2?} after one more");
}

fn large_classic(options: &Options) {
    let ((broker, _data), size) = (&fresh(options, 1), options.members);
    let (began, synced) = (Instant::now(), AtomicUsize::new(0));
    let wait_for = |count| {
        while synced.load(SeqCst) < count {
            assert!(
                began.elapsed() < TIMEOUT,
                "the group does not become stable"
            );
            thread::sleep(Duration::from_millis(1));
        }
    };
    let member = || {
        let (wire, me) = (&mut Wire::to(&broker.address), &mut classic(0));
        join(wire, me, size, SECOND);
        synced.fetch_add(1, SeqCst);
        await_rebalance(wire, me, SECOND);
        join(wire, me, size + 1, SECOND);
        synced.fetch_add(1, SeqCst);
    };
    thread::scope(|scope| {
        (0..size).for_each(|_| drop(scope.spawn(member)));
        wait_for(size);
        // All members have just begun their pause, so this rebalance has the longest wait for their heartbeats.
        let (formed, again) = (began.elapsed(), Instant::now());
        join(
            &mut Wire::to(&broker.address),
            &mut classic(0),
            size + 1,
            SECOND,
        );
        wait_for(2 * size);
        print_rebalance("classic", size, formed, again.elapsed());
    });
}

fn large_consumer(options: &Options) {
    let (size, partitions) = (options.members, 2 * options.members);
    let (broker, _data) = &fresh(options, partitions);
    let mut members = Vec::from_iter((0..size).map(|at| Consumer::new(0, at)));
    let settle = |members: &mut [Consumer]| {
        let began = Instant::now();
        beat(broker, members, SECOND, |all| is_stable(all, partitions));
        began.elapsed()
    };
    let formed = settle(&mut members);
    members.insert(0, Consumer::new(0, size));
    print_rebalance("consumer", size, formed, settle(&mut members));
}

fn load(options: &Options) {
    let (broker, data) = fresh(options, OFFSETS_EACH);
    let (mut wire, groups) = (
        Wire::to(&broker.address),
        options.offsets.div_ceil(OFFSETS_EACH),
    );
    for group in 0..groups {
        let partitions = (0..OFFSETS_EACH as i32).map(|index| PartitionCommit {
            index,
            offset: group as i64,
            ..PartitionCommit::default()
        });
        let request = OffsetCommitRequest {
            group_id: format!("g{group}"),
            topics: vec![TopicCommit {
                topic: topic(),
                partitions: partitions.collect(),
            }],
            ..OffsetCommitRequest::default()
        };
        let response = call!(wire, OffsetCommit, request);
        assert!(
            response.topics[0]
                .partitions
                .iter()
                .all(|it| it.error == ErrorCode::None),
            "{response:?}"
        );
    }
    drop(broker);
    let began = Instant::now();
    let broker = Broker::start(&options.binary, &data, &CONFIGS);
    let (ready, mut wire) = (began.elapsed(), Wire::to(&broker.address));
    assert_eq!(loaded(&mut wire), groups);
    let (all, count) = (began.elapsed(), groups * OFFSETS_EACH);
    for group in 0..groups {
        let query = GroupOffsetQuery {
            group_id: format!("g{group}"),
            topics: None,
            ..GroupOffsetQuery::default()
        };
        let request = OffsetFetchRequest {
            groups: vec![query],
            ..OffsetFetchRequest::default()
        };
        let response = call!(wire, OffsetFetch, request);
        let kept = response.groups[0].topics[0]
            .partitions
            .iter()
            .filter(|it| it.offset == group as i64);
        assert_eq!(kept.count(), OFFSETS_EACH);
    }
    println!("{count} offsets after kill -9: ready {ready:.2?} after the start, all loaded {all:.2?} after it");
}

fn main() {
    let options = Options::parse();
    let mut files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    files.current = files.maximum;
    // If this fails, a later connection attempt reports the lack of descriptors.
    let _ = rustix::process::setrlimit(rustix::process::Resource::Nofile, files);
    for measure in [
        many_classic,
        many_consumers,
        large_classic,
        large_consumer,
        load,
    ] {
        measure(&options);
    }
}
