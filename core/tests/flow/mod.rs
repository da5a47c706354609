//! Tests flow control: floods, slow readers and a stalled disk must not exceed the memory bounds or stop other clients.
//! The bounds are small here, so that the tests reach them.

mod controller;
mod fetch_rounds;
mod fetch_sessions;
mod jobs;
mod journal_space;
mod parked;
mod sequences;
mod shard_messages;
mod stalled;
mod unread;

use crate::driver::{self, Driver, assert_finds};
use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch, parse_header};
use seedlog_core::config::Config;
use seedlog_core::contract::{CloseReason, Effects, Input};
use seedlog_core::disk::DiskRequest;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, RequestId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;
use seedlog_core::shard::Shard;
use seedlog_core::time::Instant;

const LIMITS: Limits = Limits {
    request_max_bytes: 1 << 20,
    produce_bytes: 64 << 10,
    request_bytes: 64 << 10,
    parked_bytes: 256 << 10,
    frame_bytes: 64 << 10,
    fetch_bytes: 256 << 10,
    reply_bytes: 64 << 10,
    small_answer_bytes: 1 << 10,
    small_request_bytes: 8 << 10,
    light_growth: 1,
    pressed_pace_bytes: 100,
    fetch_max_bytes: 1 << 20,
    unsent_per_connection: 8 << 10,
    items_per_request: 1_000,
    timeout_min_ms: 1_000,
    ..Limits::DEFAULT
};

/// These tests use the driver directly.
type World = Driver;

impl World {
    fn start(shards: u16) -> World {
        World::within(shards, LIMITS)
    }

    fn within(shards: u16, limits: Limits) -> World {
        let mut world = Driver::new();
        // The floods take many turns, and each invariant check visits everything that the shard holds.
        world.checks_every_turn = false;
        world.boot((0..=shards).map(|shard| {
            let config = Config {
                limits,
                ..driver::config(shard, shards)
            };
            (config, [shard as u8; 32])
        }));
        assert!(world.is_ready());
        world
    }

    /// Holds back the writes to files below this directory.
    fn stall_writes(&mut self, dir: &'static str) {
        self.stall_disk(
            move |it| matches!(it, DiskRequest::Write { file, .. } if file.starts_with(dir)),
        );
    }

    /// Advances the clock, and runs every turn when it is due.
    fn pass(&mut self, millis: u64) {
        let end = self.now.mono.plus_millis(millis);
        while let Some(due) = self.next_due().filter(|due| *due < end) {
            self.advance_to(due);
        }
        self.advance_to(end);
    }

    fn next_due(&self) -> Option<Instant> {
        self.next_deadline().filter(|due| *due > self.now.mono)
    }

    fn advance_to(&mut self, at: Instant) {
        self.now.wall_ms += (at.0 - self.now.mono.0) as i64 / 1_000_000;
        self.now.mono = at;
        self.run();
    }

    /// Sends a request and waits for its response. The disk must not be stalled.
    fn ask(&mut self, conn: u64, request: Request) -> Response {
        let call = self.queue(conn, request, 100);
        self.run();
        for _ in 0..100 {
            if let Some(response) = self.take_response(call) {
                return response;
            }
            self.pass(10);
        }
        panic!("{call:?} was not answered");
    }

    fn topic(&mut self, name: &str, partitions: i32) {
        self.topic_of(name, partitions, &[]);
    }

    fn topic_of(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs
            .iter()
            .map(|(name, value)| NewConfig::new(name, value));
        let topic = NewTopic {
            name: name.into(),
            partitions,
            replication_factor: -1,
            configs: configs.collect(),
            ..NewTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..CreateTopicsRequest::default()
        };
        let Response::CreateTopics(made) = self.ask(0, Request::CreateTopics(request)) else {
            panic!("an answer to something else");
        };
        assert_eq!(made.topics[0].error, ErrorCode::None);
    }

    /// Returns a partition of the topic that another shard hosts.
    fn partition_elsewhere(&self, name: &str, shard: usize) -> i32 {
        let image = self.shards[0].image().expect("metadata");
        let topic = image.names()[name];
        let others = self.shards.iter().enumerate().filter(|row| row.0 != shard);
        let mut replicas = others.flat_map(|(_, shard)| shard.replicas());
        let of_topic = replicas.find(|replica| replica.log().id().topic == topic);
        of_topic.expect("a partition").log().id().index as i32
    }

    fn held(&self) -> u64 {
        let pools = self.shards.iter().map(Shard::pools);
        pools
            .map(|pools| {
                pools.frames.held()
                    + pools.produces.held()
                    + pools.requests.held()
                    + pools.parked.held()
                    + pools.fetches.held()
                    + pools.replies.held()
                    + pools.large_replies.held()
            })
            .sum()
    }
}

fn named(name: &str) -> TopicRef {
    TopicRef {
        name: name.into(),
        id: Uuid::ZERO,
    }
}

fn batch(size: usize) -> Bytes {
    let spec = BatchSpec {
        timestamp: 1_700_000_000_000,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
    };
    build_batch(spec, &[(None, &vec![7; size][..])])
}

fn produce(topic: &str, index: i32, acks: i16, records: Bytes) -> Request {
    Request::Produce(ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 2_000,
        zstd_allowed: true,
        by_id: false,
        topics: vec![TopicProduce {
            topic: named(topic),
            partitions: vec![PartitionProduce {
                index,
                records: Some(records),
            }],
        }],
        ..Default::default()
    })
}

/// Returns the error and the base offset of the first partition of a Produce response.
fn produced(response: Response) -> (ErrorCode, i64) {
    let Response::Produce(response) = response else {
        panic!("{response:?}");
    };
    let part = &response.topics[0].partitions[0];
    (part.error, part.base_offset)
}

/// Builds a Fetch of these partitions from offset 0.
fn fetch(topic: &str, partitions: &[i32], max_bytes: i32, max_wait_ms: i32) -> FetchRequest {
    let partition = |index: &i32| PartitionFetch {
        follower: None,
        index: *index,
        current_leader_epoch: -1,
        fetch_offset: 0,
        last_fetched_epoch: -1,
        max_bytes: 1 << 20,
    };
    FetchRequest {
        rack_id: String::new(),
        forgotten: Vec::new(),
        max_wait_ms,
        min_bytes: 1,
        max_bytes,
        session_id: 0,
        session_epoch: -1,
        by_id: false,
        replica_id: -1,
        replica_state: Default::default(),
        isolation: 0,
        topics: vec![TopicFetch {
            topic: named(topic),
            partitions: partitions.iter().map(partition).collect(),
        }],
    }
}

fn fetched(response: Response) -> Vec<PartitionFetched> {
    let Response::Fetch(response) = response else {
        panic!("an answer to something else");
    };
    let topics = response.topics.into_iter();
    topics.flat_map(|topic| topic.partitions).collect()
}

/// Returns the indexes of the partitions that have records, and the total bytes of the records.
fn with_data(parts: &[PartitionFetched]) -> (Vec<i32>, usize) {
    let parts = parts.iter().filter(|part| !part.records.is_empty());
    let size = |part: &PartitionFetched| -> usize {
        let bytes = Bytes::from(part.records.concat());
        assert!(parse_header(&bytes).is_ok(), "whole batches");
        bytes.len()
    };
    parts.fold((Vec::new(), 0), |(mut indexes, sum), part| {
        indexes.push(part.index);
        (indexes, sum + size(part))
    })
}

fn find_coordinator() -> Request {
    Request::FindCoordinator(FindCoordinatorRequest {
        key: String::new(),
        key_type: 0,
        keys: vec!["group".into()],
    })
}

fn metadata() -> Request {
    Request::Metadata(MetadataRequest::default())
}

#[test]
fn calls_behind_a_parked_fetch_are_answered_in_order_without_recursion() {
    let mut world = World::start(2);
    world.topic("a", 2);
    let before = world.held();
    let waits = Request::Fetch(fetch("a", &[0, 1], 1_000, 300));
    let mut calls = vec![world.queue(0, waits, 100)];
    for _ in 0..10_000 {
        calls.push(world.queue(0, find_coordinator(), 1));
        calls.push(world.queue(0, metadata(), 1));
    }
    world.run();
    assert_eq!(world.responses.len(), 0);
    world.pass(300);
    world.run();
    let order: Vec<RequestId> = world.responses.iter().map(|row| row.1).collect();
    assert_eq!(order, calls);
    assert_eq!(world.held(), before);
}

#[test]
fn a_hangup_frees_what_waits_behind_a_fetch_that_would_wait_for_ever() {
    let mut world = World::start(1);
    world.topic("a", 2);
    let before = world.held();
    world.queue(0, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    for _ in 0..1_000 {
        world.queue(0, find_coordinator(), 1);
    }
    world.run();
    assert_eq!(world.responses.len(), 0);
    let call = world.queue(1, produce("a", 1, -1, batch(100)), 200);
    world.run();
    assert!(world.take_response(call).is_some(), "others go on");
    world
        .inputs
        .push_back((0, Input::Hangup { conn: ConnId(0) }));
    world.run();
    assert_eq!(world.held(), before);
    assert_eq!(world.responses.len(), 0);
}

#[test]
fn a_client_that_has_left_keeps_no_fetch_parked_and_loses_no_records() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.queue(0, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    let sent = world.queue(0, produce("a", 0, 0, batch(10)), 100);
    world.run();
    assert_eq!(world.responses.len(), 0);
    world
        .inputs
        .push_back((0, Input::Leaving { conn: ConnId(0) }));
    world.run();
    assert_eq!(world.take_response(sent), Some(Response::Nothing));
    // A Produce that arrived before a hangup still runs, even if it waits behind a fetch.
    world.topic("b", 1);
    world.queue(2, Request::Fetch(fetch("b", &[0], 1_000, i32::MAX)), 100);
    world.queue(2, produce("a", 0, 0, batch(10)), 100);
    world.run();
    world
        .inputs
        .push_back((0, Input::Hangup { conn: ConnId(2) }));
    world.run();
    let parts = fetched(world.ask(1, Request::Fetch(fetch("a", &[0], 1 << 20, 0))));
    assert_eq!(parts[0].high_watermark, 2);
}

#[test]
fn fetches_and_metadata_go_on_while_produces_wait_for_the_disk() {
    let mut world = World::start(2);
    world.topic("a", 2);
    world.ask(0, produce("a", 0, -1, batch(100)));
    world.stall_writes("journal/");
    let mut calls = Vec::new();
    while world.shards[0].read_budget().produce_bytes > 0 {
        calls.push(world.queue(0, produce("a", 0, 0, batch(1_000)), 1_100));
        world.run();
    }
    assert!(calls.len() >= 59, "{} batches", calls.len());
    assert!(
        world.responses.is_empty(),
        "acks=0 is charged until it is in"
    );
    assert!(world.shards[0].read_budget().request_bytes > 0);
    for conn in [2, 3, 4, 5] {
        let parts = fetched(world.ask(conn, Request::Fetch(fetch("a", &[0], 1 << 20, 0))));
        assert_eq!(with_data(&parts).0, [0]);
        world.ask(conn, metadata());
    }
    world.resume_disk();
    let answered: Vec<RequestId> = world.responses.drain(..).map(|row| row.1).collect();
    assert_eq!(answered, calls);
    assert_eq!(world.held(), 0);
}

#[test]
fn a_produce_is_given_up_after_its_timeout_and_its_bytes_once_it_is_done() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.stall_writes("journal/");
    let call = world.queue(0, produce("a", 0, -1, batch(1_000)), 1_100);
    world.run();
    world.pass(1_999);
    assert_eq!(world.take_response(call), None);
    world.pass(1);
    let Some(Response::Produce(response)) = world.take_response(call) else {
        panic!("no answer in time");
    };
    assert_eq!(
        response.topics[0].partitions[0].error,
        ErrorCode::RequestTimedOut
    );
    assert_eq!(world.shards[0].pools().produces.held(), 1_100);
    world.resume_disk();
    assert_eq!(world.held(), 0);
    assert!(world.responses.is_empty(), "a call is answered once");
    let parts = fetched(world.ask(1, Request::Fetch(fetch("a", &[0], 1 << 20, 0))));
    assert_eq!(parts[0].high_watermark, 1, "it came about all the same");
}

#[test]
fn acks_0_that_fails_closes_its_connection_and_answers_nothing() {
    let mut world = World::start(2);
    world.topic("a", 1);
    let call = world.queue(0, produce("a", 0, 0, batch(10)), 100);
    world.run();
    assert_eq!(world.take_response(call), Some(Response::Nothing));
    assert_eq!(world.closes, []);
    let mut bad = batch(10).to_vec();
    *bad.last_mut().expect("bytes") ^= 1;
    for (conn, request) in [
        (2, produce("nowhere", 0, 0, batch(10))),
        (4, produce("a", 9, 0, batch(10))),
        (6, produce("a", 0, 0, bad.into())),
    ] {
        world.queue(conn, request, 100);
        // No later request of the connection runs.
        let later = world.queue(conn, metadata(), 100);
        world.run();
        let reason = CloseReason::UnansweredFailure;
        assert_eq!(world.closes.pop(), Some((ConnId(conn), reason)));
        assert_eq!(world.take_response(later), None);
    }
    assert_eq!(world.held(), 0);
}

/// Apache Kafka 4.3 does the same: 1, 2 and 6 partitions, partition 1 if it is first, and one under partition limits.
#[test]
fn a_fetch_keeps_to_max_bytes_over_all_shards_in_the_order_of_the_request() {
    for shards in [1, 2, 3, 6] {
        let mut world = World::start(shards);
        world.topic("a", 6);
        for index in 0..6 {
            world.ask(0, produce("a", index, -1, batch(10_000)));
        }
        let one = batch(10_000).len();
        let all = [0, 1, 2, 3, 4, 5];
        for (order, max_bytes, given) in [
            (&all[..], 1, 1),
            (&all[..], 25_000, 2),
            (&all[..], 100_000, 6),
            (&[1, 0][..], 1, 1),
            (&[5, 3, 4, 0][..], 3 * one as i32, 3),
        ] {
            let request = Request::Fetch(fetch("a", order, max_bytes, 500));
            let parts = fetched(world.ask(0, request));
            assert_eq!(parts.len(), order.len());
            let (indexes, size) = with_data(&parts);
            assert_eq!(indexes, &order[..given], "{shards} shards, {max_bytes}");
            assert_eq!(size, given * one);
        }
        let mut request = fetch("a", &all, 1 << 20, 500);
        for part in &mut request.topics[0].partitions {
            part.max_bytes = 1;
        }
        let parts = fetched(world.ask(0, Request::Fetch(request)));
        assert_eq!(with_data(&parts), (vec![0], one), "{shards} shards");
    }
}

#[test]
fn many_fetches_that_nobody_reads_share_what_there_is_and_then_let_go() {
    let mut world = World::start(2);
    world.topic("a", 2);
    for _ in 0..8 {
        for index in [0, 1] {
            world.ask(0, produce("a", index, -1, batch(20_000)));
        }
    }
    world.nobody_reads = true;
    let most = LIMITS.fetch_bytes + 21_000;
    for conn in 0..200 {
        for _ in 0..3 {
            let request = fetch("a", &[0, 1], i32::MAX, 500);
            world.queue(conn, Request::Fetch(request), 100);
        }
        world.run();
        for shard in &world.shards {
            let held = shard.pools().fetches.held();
            assert!(held <= most, "{held} bytes of fetched records");
        }
    }
    world.nobody_reads = false;
    let late = world.queue(1_000, Request::Fetch(fetch("a", &[0], i32::MAX, 0)), 100);
    world.run();
    assert_eq!(world.take_response(late), None, "there is no room");
    world.pass(LIMITS.pressed_stall_ms);
    assert!(
        world.take_response(late).is_some(),
        "those that do not read gave way"
    );
    let stalled = |row: &(ConnId, CloseReason)| row.1 == CloseReason::StalledReader;
    assert!(!world.closes.is_empty() && world.closes.iter().all(stalled));
    // The other stalled readers are closed when their own timeouts expire.
    for _ in 0..200 {
        world.pass(LIMITS.pressed_stall_ms);
    }
    world.pass(LIMITS.stalled_reader_ms);
    assert_eq!(world.held(), 0);
}

#[test]
fn a_clean_stop_answers_a_call_that_waits_for_room() {
    let mut world = World::start(1);
    world.topic("a", 1);
    (0..16).for_each(|_| drop(world.ask(0, produce("a", 0, -1, batch(20_000)))));
    world.nobody_reads = true;
    let ask = || Request::Fetch(fetch("a", &[0], i32::MAX, 0));
    for conn in 0..40 {
        world.queue(conn, ask(), 100);
        world.run();
    }
    world.nobody_reads = false;
    let late = world.queue(1_000, ask(), 100);
    world.run();
    assert_eq!(world.take_response(late), None);
    world.inputs.push_back((0, Input::Shutdown));
    world.run();
    (0..100).for_each(|_| world.pass(LIMITS.pressed_stall_ms));
    assert!(
        world.take_response(late).is_some(),
        "it was heard before the stop"
    );
}

#[test]
fn what_two_shards_may_read_for_a_fetch_is_held_until_they_have() {
    let mut world = World::start(2);
    world.topic_of("small", 4, &[("max.message.bytes", "1000")]);
    world.topic("usual", 4);
    // No batch is larger than an eighth of the ring, whatever the topic's `max.message.bytes` is.
    for (topic, most) in [("small", 20_000), ("usual", 2 * (512 << 10))] {
        let request = fetch(topic, &[0, 1, 2, 3], 10_000, 0);
        let call = world.queue(0, Request::Fetch(request), 100);
        let mut out = Effects::default();
        for (shard, input) in std::mem::take(&mut world.inputs) {
            world.shards[shard].handle(world.now, input, &mut out);
        }
        world.shards[0].settle(world.now, &mut out);
        assert_eq!(world.shards[0].pools().fetches.held(), most, "{topic}");
        world.carry_out(0, out);
        world.run();
        assert!(world.take_response(call).is_some());
        assert_eq!(world.held(), 0);
    }
}

#[test]
fn the_next_call_waits_until_the_socket_took_the_answers_before() {
    let mut world = World::start(1);
    world.topic("a", 100);
    world.nobody_reads = true;
    for _ in 0..50 {
        world.queue(0, metadata(), 100);
    }
    world.run();
    let first = world.responses.len();
    assert!((1..5).contains(&first), "{first} answers at once");
    let bytes = world.responses[0].2.held_bytes();
    world.inputs.push_back((
        0,
        Input::Sent {
            conn: ConnId(0),
            bytes,
        },
    ));
    world.run();
    assert_eq!(world.responses.len(), first + 1);
}

#[test]
fn a_folder_goes_only_after_what_may_yet_write_into_it() {
    let mut world = World::start(1);
    world.topic_of("a", 1, &[("segment.ms", "2000")]);
    world.ask(0, produce("a", 0, -1, batch(100)));
    world.stall_writes("topics/");
    world.pass(6_000);
    assert!(
        !world.held_disk_ops.is_empty(),
        "a write-behind is under way"
    );
    let delete = DeleteTopicsRequest {
        topics: vec![named("a").into()],
        topic_names: Vec::new(),
        timeout_ms: 1_000,
    };
    world.ask(0, Request::DeleteTopics(delete));
    let of_topics = |world: &World| {
        let files = world.disk.files.keys();
        files.filter(|file| file.starts_with("topics/")).count()
    };
    for _ in 0..3 {
        world.pass(6_000);
    }
    world.resume_disk();
    assert!(of_topics(&world) > 0, "the disk wrote after all");
    world.pass(6_000);
    assert_eq!(of_topics(&world), 0);
}
