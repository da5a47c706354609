//! Tests that expensive compressed batches and timestamp lookups do not delay other clients' requests.

use std::io::Write;

use seedlog_core::batch::{HEADER_LEN, complete};
use seedlog_core::work::Weight;

use super::*;

/// The number of light jobs of each kind that run at once. Further ones are queued.
const BEGUN: usize = 8;

/// Returns a compressed batch that expands enough to need a heavy job.
fn packed() -> Bytes {
    pack(&batch(5_000))
}

fn pack(plain: &[u8]) -> Bytes {
    let mut out = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    out.write_all(&plain[HEADER_LEN..]).expect("memory");
    let mut batch = plain[..HEADER_LEN].to_vec();
    batch[22] = 1;
    batch.extend(out.finish().expect("memory"));
    complete(&mut batch);
    batch.into()
}

fn lookup() -> Request {
    lookup_in("a")
}

fn lookup_in(topic: &str) -> Request {
    let query = PartitionOffsetQuery {
        index: 0,
        current_leader_epoch: -1,
        timestamp: 0,
    };
    Request::ListOffsets(ListOffsetsRequest {
        topics: vec![TopicOffsetQuery::new(named(topic), vec![query])],
        timeout_ms: -1,
        isolation: 0,
    })
}

/// Returns the error and the offset of the response's first partition.
fn told(response: &Response) -> (ErrorCode, i64) {
    match response {
        Response::Produce(response) => {
            let part = &response.topics[0].partitions[0];
            (part.error, part.base_offset)
        }
        Response::ListOffsets(response) => {
            let part = &response.topics[0].partitions[0];
            (part.error, part.offset)
        }
        other => panic!("{other:?}"),
    }
}

impl World {
    /// Holds back all jobs from now on.
    fn rest(&mut self) {
        self.held_jobs = Some(Vec::new());
    }

    /// Runs light jobs until none is left, and keeps holding the heavy ones.
    fn work_lightly(&mut self) {
        loop {
            let jobs = self.held_jobs.replace(Vec::new()).unwrap_or_default();
            let (light, heavy): (Vec<_>, Vec<_>) = jobs
                .into_iter()
                .partition(|(_, job)| job.weight == Weight::Light);
            self.held_jobs = Some(heavy);
            if light.is_empty() {
                return;
            }
            for (shard, job) in light {
                self.run_job(shard, &job);
            }
            self.run();
        }
    }

    /// Runs the held jobs, and stops holding new ones.
    fn work(&mut self) {
        for (shard, job) in self.held_jobs.take().into_iter().flatten() {
            self.run_job(shard, &job);
        }
        self.run();
    }
}

#[test]
fn what_no_job_has_begun_with_is_left_when_its_client_is_gone() {
    for shards in [1, 2] {
        let mut world = World::start(shards);
        world.topic("a", 1);
        world.rest();
        let gone = 1;
        let stays = 2;
        for _ in 0..BEGUN + 4 {
            world.queue(gone, produce("a", 0, 1, packed()), 100);
        }
        let behind = world.queue(stays, produce("a", 0, 1, batch(10)), 100);
        world.run();
        let at = gone as usize % usize::from(shards);
        let hangup = Input::Hangup { conn: ConnId(gone) };
        world.inputs.push_back((at, hangup));
        world.run();
        world.work();
        assert_eq!(world.jobs, BEGUN, "and no heavy one");
        let answer = world.take_response(behind).expect("an answer");
        assert_eq!(told(&answer), (ErrorCode::None, 0));
        assert_eq!(world.held(), 0);
    }
}

#[test]
fn who_is_gone_before_its_batches_had_their_turn_gets_no_heavy_job() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.rest();
    for _ in 0..3 {
        world.queue(1, produce("a", 0, 1, packed()), 100);
    }
    let hangup = Input::Hangup { conn: ConnId(1) };
    world.inputs.push_back((0, hangup));
    // The shard gets the requests and the hangup in one turn.
    let mut out = Effects::default();
    for (shard, input) in std::mem::take(&mut world.inputs) {
        world.shards[shard].handle(world.now, input, &mut out);
    }
    world.shards[0].settle(world.now, &mut out);
    world.carry_out(0, out);
    world.run();
    world.work();
    assert_eq!((world.jobs, world.held()), (3, 0), "light ones alone");
}

/// With acks=0 a client may disconnect as soon as it has sent everything, so its batches must still be validated.
#[test]
fn what_was_sent_without_waiting_for_an_answer_is_looked_into_all_the_same() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.rest();
    for _ in 0..BEGUN + 4 {
        world.queue(1, produce("a", 0, 0, packed()), 100);
    }
    world.run();
    let hangup = Input::Hangup { conn: ConnId(1) };
    world.inputs.push_back((0, hangup));
    world.run();
    world.work();
    assert_eq!(world.jobs, 2 * (BEGUN + 4), "a light and a heavy one each");
}

#[test]
fn who_waits_long_for_heavy_jobs_makes_room_where_there_is_none_for_others() {
    let conns = 1..=BEGUN as u64 + 3;
    let requests: [(fn() -> Request, u64); 2] = [
        (|| produce("a", 0, 1, packed()), LIMITS.produce_bytes),
        (lookup, LIMITS.request_bytes),
    ];
    for (request, room) in requests {
        let mut world = World::start(1);
        world.topic("a", 1);
        world.ask(0, produce("a", 0, 1, packed()));
        world.rest();
        let each = room / (BEGUN as u64 + 3) + 1;
        let calls: Vec<_> = conns
            .clone()
            .map(|conn| world.queue(conn, request(), each))
            .collect();
        world.run();
        world.work_lightly();
        let rooms = |world: &World| {
            let read_budget = world.shards[0].read_budget();
            [read_budget.produce_bytes, read_budget.request_bytes]
        };
        assert!(rooms(&world).contains(&0), "one pool is used up");
        world.pass(LIMITS.pressed_stall_ms - 1);
        assert!(world.responses.is_empty());
        world.pass(1);
        for call in &calls[1..] {
            let answer = world.take_response(*call).expect("an answer");
            assert_eq!(told(&answer), (ErrorCode::RequestTimedOut, -1));
        }
        assert!(!rooms(&world).contains(&0), "others go on");
        world.work();
        let answer = world
            .take_response(calls[0])
            .expect("the heavy job had begun");
        assert_eq!(told(&answer).0, ErrorCode::None);
        assert_eq!(world.held(), 0);
    }
}

/// An unknown producer may begin at any sequence, but not with the second of its batches in flight. Otherwise the first
/// could never be appended, and librdkafka would report it as delivered.
#[test]
fn what_follows_a_batch_that_was_left_is_not_taken_before_it() {
    assert_finds(Bug::AcceptBatchAfterRefusedOne, || {
        let sequenced = |sequence: i32, packed: bool| {
            let spec = BatchSpec {
                base_sequence: sequence,
                producer_id: 7,
                producer_epoch: 0,
                ..BatchSpec::plain(1_700_000_000_000)
            };
            let plain = build_batch(spec, &[(None, &[7; 5_000][..])]);
            if packed { pack(&plain) } else { plain }
        };
        let mut world = World::start(1);
        world.topic("a", 1);
        world.rest();
        let each = LIMITS.produce_bytes / 2;
        // A heavy job keeps the next one waiting.
        world.queue(1, produce("a", 0, 1, packed()), each);
        let first = world.queue(2, produce("a", 0, 1, sequenced(0, true)), each);
        let second = world.queue(2, produce("a", 0, 1, sequenced(1, false)), 100);
        world.run();
        world.work_lightly();
        world.pass(LIMITS.pressed_stall_ms);
        let answer = world.take_response(first).expect("an answer");
        assert_eq!(told(&answer).0, ErrorCode::RequestTimedOut);
        world.work();
        let answer = world.take_response(second).expect("an answer");
        assert_eq!(told(&answer).0, ErrorCode::NotEnoughReplicas);
        for sequence in [0, 1] {
            let again = world.ask(2, produce("a", 0, 1, sequenced(sequence, sequence == 0)));
            assert_eq!(told(&again), (ErrorCode::None, i64::from(sequence) + 1));
        }
    });
}

/// These batches exhaust no memory pool, yet 12 KB can keep a job busy for a second.
#[test]
fn heavy_batches_do_not_hold_up_those_of_others_for_long() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.rest();
    let heavy: Vec<_> = (0..4)
        .map(|_| world.queue(1, produce("a", 0, 1, packed()), 100))
        .collect();
    let behind = world.queue(2, produce("a", 0, 1, batch(10)), 100);
    let last = world.queue(1, produce("a", 0, 1, packed()), 100);
    world.run();
    world.work_lightly();
    world.pass(LIMITS.pressed_stall_ms);
    assert!(world.responses.is_empty());
    // The first heavy job ends.
    let jobs = world.held_jobs.replace(Vec::new()).unwrap_or_default();
    assert_eq!(jobs.len(), 1);
    for (shard, job) in jobs {
        world.run_job(shard, &job);
    }
    world.run();
    let mut told_of = |call| world.take_response(call).map(|answer| told(&answer));
    assert_eq!(told_of(heavy[0]), Some((ErrorCode::None, 0)));
    for call in &heavy[1..] {
        assert_eq!(told_of(*call), Some((ErrorCode::RequestTimedOut, -1)));
    }
    assert_eq!(told_of(behind), Some((ErrorCode::None, 1)));
    assert_eq!(told_of(last), None, "nobody waits behind it");
    world.work();
    assert_eq!(
        world.take_response(last).map(|it| told(&it)),
        Some((ErrorCode::None, 2))
    );
    assert_eq!(world.held(), 0);
}

#[test]
fn a_lookup_that_waits_for_a_heavy_job_does_not_keep_the_room_of_batches_behind_it() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.ask(0, produce("a", 0, 1, packed()));
    world.rest();
    let first = world.queue(1, lookup(), 100);
    let late = world.queue(2, lookup(), 100);
    let each = LIMITS.produce_bytes / 2;
    let behind = [0, 1].map(|_| world.queue(2, produce("a", 0, 1, batch(10)), each));
    world.run();
    world.work_lightly();
    assert_eq!(world.shards[0].read_budget().large_bytes[0], 0);
    world.pass(LIMITS.pressed_stall_ms * 2);
    let answer = world
        .take_response(late)
        .expect("it has waited long enough");
    assert_eq!(told(&answer), (ErrorCode::RequestTimedOut, -1));
    for call in behind {
        assert_eq!(
            world.take_response(call).map(|it| told(&it).0),
            Some(ErrorCode::None)
        );
    }
    assert_eq!(world.take_response(first), None);
}

#[test]
fn lookups_that_were_queued_for_a_deleted_topic_do_not_block_later_ones() {
    assert_finds(Bug::LookupOfRemovedPartitionLeaks, || {
        let mut world = World::start(1);
        for topic in ["a", "b"] {
            world.topic(topic, 1);
            world.ask(0, produce(topic, 0, 1, batch(10)));
        }
        world.rest();
        // Half of the lookups run. The queued half would be enough to occupy every job slot afterwards.
        let conns = 1..=2 * BEGUN as u64;
        let ids = Vec::from_iter(conns.map(|conn| world.queue(conn, lookup_in("a"), 100)));
        world.run();
        let delete = DeleteTopicsRequest {
            topics: vec![named("a").into()],
            ..Default::default()
        };
        world.ask(0, Request::DeleteTopics(delete));
        world.work();
        for id in &ids[BEGUN..] {
            let response = world.take_response(*id).expect("a response");
            assert_eq!(told(&response), (ErrorCode::UnknownTopicOrPartition, -1));
        }
        assert_eq!(told(&world.ask(0, lookup_in("b"))), (ErrorCode::None, 0));
    });
}
