//! Tests that parked fetches and queued lookups do not delay other requests.

use super::*;

#[test]
fn fetches_that_wait_keep_no_room_from_other_requests_and_answer_early_beyond_their_own() {
    for shards in [1, 2] {
        let mut world = World::start(shards);
        world.topic("a", 2);
        let before = world.held();
        let each = 4 << 10;
        let calls: Vec<RequestId> = (0..100)
            .map(|conn| {
                let asked = Request::Fetch(fetch("a", &[0, 1], 1_000, i32::MAX));
                let call = world.queue(2 * conn, asked, each);
                world.run();
                call
            })
            .collect();
        let parked = world.shards[0].pools().parked.held();
        assert!(parked < LIMITS.parked_bytes && parked + each >= LIMITS.parked_bytes);
        let room = world.shards[0].read_budget().request_bytes;
        assert_eq!(room, LIMITS.request_bytes, "of other requests all");
        // The fetches that have waited longest complete early.
        let answered: Vec<RequestId> = world.responses.iter().map(|row| row.1).collect();
        let beyond = calls.len() - (parked / each) as usize;
        assert_eq!(answered, calls[..beyond]);
        // The other fetches stay parked, and complete as soon as records arrive.
        world.ask(2, produce("a", 1, -1, batch(10)));
        world.run();
        assert_eq!(world.responses.len(), calls.len());
        assert_eq!(world.held(), before);
    }
}

/// An early response would restart the rebalance.
#[test]
fn fetches_evict_a_waiting_join_only_if_joins_hold_half_of_the_pool() {
    for (join_bytes, is_evicted) in [(100, false), (LIMITS.parked_bytes / 2 + 1, true)] {
        let mut world = World::start(1);
        world.topic("a", 1);
        world.ask(0, find_coordinator());
        world.pass(1_000);
        let join = |instance: &str| {
            Request::JoinGroup(JoinGroupRequest {
                group_id: "group".into(),
                session_timeout_ms: 30_000,
                rebalance_timeout_ms: 60_000,
                group_instance_id: Some(instance.into()),
                protocol_type: "any".into(),
                protocols: vec![Protocol::default()],
                ..Default::default()
            })
        };
        world.queue(0, join("first"), 100);
        world.run();
        world.pass(4_000);
        // The second member waits until the first has joined again.
        let waiting = world.queue(1, join("second"), join_bytes);
        world.run();
        assert_eq!(world.shards[0].pools().parked.held(), join_bytes);
        for conn in 2..102 {
            let request = Request::Fetch(fetch("a", &[0], 1_000, i32::MAX));
            world.queue(conn, request, 4 << 10);
            world.run();
        }
        assert!(world.shards[0].pools().parked.held() < LIMITS.parked_bytes);
        assert_eq!(world.take_response(waiting).is_some(), is_evicted);
    }
}

#[test]
fn one_fetch_that_waits_may_hold_more_than_all_may() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let fetch = || Request::Fetch(fetch("a", &[0], 1_000, i32::MAX));
    let first = world.queue(0, fetch(), 2 * LIMITS.parked_bytes);
    world.run();
    assert_eq!(world.take_response(first), None);
    let second = world.queue(1, fetch(), 10);
    world.run();
    assert!(
        world.take_response(first).is_some(),
        "it gives way to the next"
    );
    assert_eq!(world.take_response(second), None);
}

#[test]
fn a_fetch_that_waits_gives_way_to_calls_behind_it_that_fill_a_pool() {
    let mut world = World::start(1);
    world.topic("a", 2);
    let before = world.held();
    world.queue(0, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    world.run();
    let count = 600_000;
    for _ in 0..count {
        world.queue(0, find_coordinator(), 1);
    }
    world.run();
    assert_eq!(world.responses.len(), count + 1);
    assert_eq!(world.held(), before);
    // A Produce is also served if it is queued behind the fetch before the fetch has read anything.
    world.queue(2, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    let call = world.queue(2, produce("a", 1, -1, batch(100)), LIMITS.produce_bytes);
    world.run();
    assert!(world.take_response(call).is_some());
    assert_eq!(world.held(), before);
}

#[test]
fn lookups_of_who_is_gone_are_left() {
    for shards in [1, 2] {
        let mut world = World::start(shards);
        let partitions = 100;
        world.topic("a", partitions);
        for index in 0..partitions {
            world.ask(0, produce("a", index, -1, batch(10)));
        }
        let held = world.held();
        let jobs = world.jobs;
        let of_time = |index| PartitionOffsetQuery {
            index,
            current_leader_epoch: -1,
            timestamp: 5,
        };
        let request = ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(
                named("a"),
                (0..partitions).map(of_time).collect(),
            )],
            timeout_ms: -1,
            isolation: 0,
        };
        let asked = world.queue(1, Request::ListOffsets(request.clone()), 1_000);
        world.run();
        assert!(world.take_response(asked).is_some());
        assert_eq!(world.jobs - jobs, partitions as usize, "one for each");
        let jobs = world.jobs;
        world.queue(1, Request::ListOffsets(request), 1_000);
        let shard = 1 % usize::from(shards);
        let conn = ConnId(1);
        world.inputs.push_back((shard, Input::Hangup { conn }));
        world.run();
        let begun = world.jobs - jobs;
        assert!((1..=40).contains(&begun), "{begun} of {partitions}");
        assert_eq!(world.held(), held);
    }
}

/// Reading all available records again after each append would take quadratic time.
#[test]
fn a_fetch_that_wants_much_is_looked_at_again_when_there_may_be_enough() {
    let mut world = World::start(2);
    world.topic("a", 2);
    let size = batch(1_000).len();
    let min_bytes = 40 * size;
    let mut asked = fetch("a", &[0, 1], 50 * size as i32, i32::MAX);
    asked.min_bytes = min_bytes as i32;
    let call = world.queue(0, Request::Fetch(asked), 100);
    world.run();
    let mut given = 0;
    while world.responses.is_empty() {
        assert!(given < 45, "{given} batches are there");
        // Every batch goes to the partition on the other shard.
        let index = world.partition_elsewhere("a", 0);
        world.queue(1, produce("a", index, 0, batch(1_000)), 100);
        world.run();
        world.responses.retain(|row| row.1 == call);
        given += 1;
    }
    assert_eq!(given, 40);
    let (_, bytes) = with_data(&fetched(world.take_response(call).expect("an answer")));
    assert_eq!(bytes, min_bytes);
    // Each shard wakes the fetch at half of the missing bytes. The gateway learns the actual bytes a round later.
    assert!((2..=12).contains(&world.wakes), "{} times", world.wakes);
}

/// As in `KafkaApis.handleFetchRequest`. Otherwise a consumer that still fetches a deleted partition would busy-loop.
#[test]
fn a_fetch_waits_though_one_of_its_partitions_is_unknown() {
    for shards in [1, 2] {
        let mut world = World::start(shards);
        world.topic("a", 2);
        let ask = |parts: &[i32]| Request::Fetch(fetch("a", parts, 1_000, i32::MAX));
        let call = world.queue(1, ask(&[9, 0, 1]), 100);
        world.run();
        assert_eq!(world.take_response(call), None);
        world.ask(0, produce("a", 1, 1, batch(10)));
        let parts = fetched(world.take_response(call).expect("an answer"));
        let told: Vec<_> = parts.iter().map(|part| (part.index, part.error)).collect();
        let unknown = ErrorCode::UnknownTopicOrPartition;
        assert_eq!(
            told,
            [(9, unknown), (0, ErrorCode::None), (1, ErrorCode::None)]
        );
        assert_eq!(with_data(&parts).0, [1]);
        // With only an unknown partition, the fetch does not wait.
        assert_eq!(fetched(world.ask(1, ask(&[9])))[0].error, unknown);
    }
}

/// Records that are appended before the fetch reads, but become visible only afterwards, count towards `min_bytes`.
#[test]
fn a_fetch_is_told_of_what_was_on_its_way_when_it_looked() {
    let mut world = World::start(2);
    world.topic("a", 2);
    let index = world.partition_elsewhere("a", 0);
    let size = batch(1_000).len();
    world.stall_writes("journal");
    for _ in 0..3 {
        world.queue(1, produce("a", index, 1, batch(1_000)), 100);
    }
    world.run();
    let mut asked = fetch("a", &[index], 50 * size as i32, i32::MAX);
    asked.min_bytes = 3 * size as i32;
    let call = world.queue(0, Request::Fetch(asked), 100);
    world.run();
    assert_eq!(world.take_response(call), None);
    world.resume_disk();
    let (_, bytes) = with_data(&fetched(world.take_response(call).expect("an answer")));
    assert_eq!(bytes, 3 * size);
}

/// As in `DelayedFetch.scala`, case F. Otherwise a lagging consumer would wait at the end of each segment.
#[test]
fn a_fetch_that_ends_at_a_segment_is_answered_with_less_than_it_wants() {
    let mut world = World::start(1);
    world.topic_of("a", 1, &[("internal.segment.bytes", "50000")]);
    let size = batch(10_000).len();
    let segments = |world: &World| -> usize {
        let replicas = world.shards[0].replicas();
        replicas.map(|replica| replica.log().segments().len()).sum()
    };
    let mut count = 0;
    while segments(&world) < 3 {
        world.ask(0, produce("a", 0, 1, batch(10_000)));
        count += 1;
        assert!(count < 10_000, "nothing goes to segments");
    }
    let mut asked = fetch("a", &[0], 64_000, 500);
    asked.min_bytes = 60_000;
    let before = world.now;
    let mut offset = 0;
    let mut rounds = 0;
    while offset + 6 < count {
        asked.topics[0].partitions[0].fetch_offset = offset;
        let parts = fetched(world.ask(0, Request::Fetch(asked.clone())));
        let (_, bytes) = with_data(&parts);
        assert!(bytes > 0, "{offset} of {count}");
        offset += (bytes / size) as i64;
        rounds += 1;
    }
    assert!(rounds >= 3);
    assert_eq!(world.now, before, "nothing was waited for");
}

/// `DelayedFetch.tryComplete` counts a partition's readable bytes up to its limit, even if the batch that crosses the
/// limit is not returned. Otherwise a consumer whose batches never fill the limit exactly would wait in every fetch.
#[test]
fn a_batch_that_a_partitions_own_limit_leaves_out_counts() {
    for shards in [1, 2] {
        let mut world = World::start(shards);
        world.topic_of("a", 2, &[("max.message.bytes", "2000")]);
        let size = batch(1_000).len();
        let mut asked = fetch("a", &[0, 1], 6_400, i32::MAX);
        for part in &mut asked.topics[0].partitions {
            part.max_bytes = 1_600;
        }
        asked.min_bytes = 1_500;
        world.ask(0, produce("a", 0, 1, batch(1_000)));
        let call = world.queue(1, Request::Fetch(asked.clone()), 100);
        world.run();
        assert_eq!(world.take_response(call), None, "one is too little");
        world.ask(0, produce("a", 0, 1, batch(1_000)));
        let parts = fetched(world.take_response(call).expect("an answer"));
        assert_eq!(with_data(&parts), (vec![0], size), "two are enough");
        // The two partitions together count for no more than the sum of their limits.
        asked.min_bytes = 3_201;
        for index in [0, 1, 1] {
            world.ask(0, produce("a", index, 1, batch(1_000)));
        }
        let call = world.queue(3, Request::Fetch(asked.clone()), 100);
        world.run();
        assert_eq!(world.take_response(call), None);
        asked.min_bytes = 3_200;
        let parts = fetched(world.ask(5, Request::Fetch(asked)));
        assert_eq!(with_data(&parts), (vec![0, 1], 2 * size));
    }
}

/// Checks that queued lookups and queued requests are started in a loop, and not recursively.
fn lookups_without_recursion(shards: u16) {
    let mut world = World::start(shards);
    let partitions = 2_000;
    world.topic("a", partitions);
    let before = world.held();
    let asked = |indexes: std::ops::Range<i32>, timestamp| {
        let query = |index| PartitionOffsetQuery {
            index,
            current_leader_epoch: -1,
            timestamp,
        };
        Request::ListOffsets(ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(
                named("a"),
                indexes.map(query).collect(),
            )],
            timeout_ms: -1,
            isolation: 0,
        })
    };
    let found = |response| {
        let Response::ListOffsets(response) = response else {
            panic!("an answer to something else");
        };
        let parts = response
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions);
        let told = parts.map(|part| (part.index, part.error, part.offset));
        told.collect::<Vec<_>>()
    };
    // The queries are by timestamp, max timestamp, latest and earliest. The logs are empty, so none reads a batch.
    let times = [(5, -1), (-3, -1), (-1, 0), (-2, 0)];
    for (timestamp, offset) in times {
        let told = found(world.ask(1, asked(0..partitions, timestamp)));
        let all = (0..partitions).map(|index| (index, ErrorCode::None, offset));
        assert!(told.into_iter().eq(all), "{timestamp}");
    }
    // Requests on many connections wait behind fetches, and all become runnable at once. A single connection would
    // start only a few, because its socket must drain the responses.
    let mut calls = Vec::new();
    for conn in (0..500).map(|conn| conn * u64::from(shards)) {
        let fetch = fetch("a", &[0], 1_000, 300);
        calls.push((conn, world.queue(conn, Request::Fetch(fetch), 50)));
        for (timestamp, _) in times {
            let index = conn as i32 % partitions;
            let call = world.queue(conn, asked(index..index + 1, timestamp), 1);
            calls.push((conn, call));
        }
    }
    world.run();
    assert_eq!(world.responses.len(), 0);
    world.pass(300);
    // Each connection's responses are in order.
    world.responses.sort_by_key(|row| row.0);
    let order: Vec<_> = world.responses.iter().map(|row| (row.0.0, row.1)).collect();
    assert_eq!(order, calls);
    for (at, (conn, _, response)) in world.responses.drain(..).enumerate() {
        if let Some((_, offset)) = (at % 5).checked_sub(1).map(|at| times[at]) {
            let index = conn.0 as i32 % partitions;
            assert_eq!(found(response), [(index, ErrorCode::None, offset)]);
        }
    }
    assert_eq!(world.held(), before);
}

#[test]
fn thousands_of_lookups_are_answered_on_a_small_stack() {
    for shards in [1, 2] {
        let thread = std::thread::Builder::new().stack_size(256 << 10);
        let run = thread.spawn(move || lookups_without_recursion(shards));
        run.expect("a thread").join().expect("all are answered");
    }
}

/// The client has sent a complete request, which waits undecoded behind the fetch.
#[test]
fn a_fetch_that_waits_before_a_large_request_gives_way_where_nothing_more_may_arrive() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let parked = world.queue(1, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    let other = world.queue(2, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    world.run();
    let conn = ConnId(1);
    let whole = true;
    let bytes = LIMITS.frame_bytes;
    world
        .inputs
        .push_back((0, Input::Receiving { conn, bytes, whole }));
    world.run();
    world.pass(1);
    assert!(world.take_response(parked).is_some());
    assert_eq!(world.take_response(other), None);
    assert_eq!(world.closes, []);
}

#[test]
fn fetches_that_are_woken_or_due_together_wait_for_room() {
    for (shards, by_a_record) in [(1, true), (2, true), (1, false), (2, false)] {
        let mut world = World::start(shards);
        world.topic("a", 1);
        world.ask(0, produce("a", 0, -1, batch(20_000)));
        let before = world.held();
        for conn in 1..=100 {
            let asked = FetchRequest {
                min_bytes: 20_500,
                ..fetch("a", &[0], 30_000, 100)
            };
            world.queue(2 * conn, Request::Fetch(asked), 100);
            world.run();
        }
        assert!(world.responses.is_empty());
        world.nobody_reads = true;
        if by_a_record {
            drop(world.ask(1, produce("a", 0, -1, batch(1_000))))
        } else {
            world.pass(100)
        }
        let held = world.shards[0].pools().fetches.held();
        assert!((100_000..=LIMITS.fetch_bytes).contains(&held), "{held}");
        // One client that waits for memory disconnects, and the stalled readers are closed. All others get a response.
        world
            .inputs
            .push_back((0, Input::Hangup { conn: ConnId(100) }));
        world.nobody_reads = false;
        world.pass(LIMITS.stalled_reader_ms + 1_000);
        assert_eq!(world.responses.len(), 99);
        assert_eq!(world.held(), before);
    }
}
