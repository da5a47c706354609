//! Tests that idle and stalled connections are closed on time, and not earlier.

use super::*;

/// Starts a broker whose request memory is exhausted by two connections that read no responses. The second sends half
/// as many requests as the first, 10 ms later.
fn without_room_for_requests() -> World {
    let mut world = World::start(1);
    world.topic("a", 100);
    world.nobody_reads = true;
    for (conn, calls) in [(0, 10), (1, 5)] {
        for _ in 0..calls {
            world.queue(conn, metadata(), LIMITS.request_bytes / 10);
        }
        world.pass(10);
    }
    assert_eq!(world.shards[0].read_budget().request_bytes, 0);
    world
}

#[test]
fn calls_behind_answers_that_nobody_takes_give_way_when_there_is_no_room_for_others() {
    let mut world = without_room_for_requests();
    // The broker cannot decode a request that arrives now, which is not its sender's fault.
    let conn = begins_a_request(&mut world, 2, LIMITS.frame_bytes);
    world.pass(LIMITS.pressed_stall_ms - 11);
    assert_eq!(world.closes, []);
    world.pass(1);
    let given_up = [0, 1].map(|conn| (ConnId(conn), CloseReason::StalledReader));
    assert_eq!(world.closes, given_up[..1], "no more than needed");
    assert!(world.shards[0].read_budget().request_bytes > 0);
    // Now that the request could be decoded, its client is to blame for the stall.
    world.pass(LIMITS.pressed_stall_ms);
    assert_eq!(
        world.closes.last(),
        Some(&(conn, CloseReason::StalledRequest))
    );
}

/// The process is paused until just after a client's deadline, so the turn does not look late.
#[test]
fn a_shard_that_wakes_for_a_deadline_hears_its_clients_first() {
    for takes in [false, true] {
        let mut world = without_room_for_requests();
        world.stop_for(LIMITS.pressed_stall_ms + 1);
        assert_eq!(world.closes, [], "the sockets have not been looked at");
        if takes {
            for (conn, _, answer) in std::mem::take(&mut world.responses) {
                let bytes = answer.held_bytes();
                world.inputs.push_back((0, Input::Sent { conn, bytes }));
            }
        }
        world.run();
        world.pass(60);
        assert_eq!(world.closes.is_empty(), takes);
    }
}

#[test]
fn who_is_idle_or_stalled_is_given_up_in_time_and_not_before() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let wait = |world: &mut World, millis: u64, conn: u64, why: CloseReason| {
        world.pass(millis - 1);
        assert_eq!(world.closes, [], "{why:?}");
        world.pass(1);
        assert_eq!(world.closes.pop(), Some((ConnId(conn), why)));
    };
    world
        .inputs
        .push_back((0, Input::Hangup { conn: ConnId(0) }));
    world.run();
    // A parked fetch does not count as activity.
    world.queue(1, Request::Fetch(fetch("a", &[0], 1_000, i32::MAX)), 100);
    world.run();
    wait(&mut world, LIMITS.idle_ms, 1, CloseReason::Idle);
    let receiving = |conn, bytes| {
        (
            0,
            Input::Receiving {
                conn: ConnId(conn),
                bytes,
                whole: false,
            },
        )
    };
    world
        .inputs
        .push_back((0, Input::Connect { conn: ConnId(2) }));
    for bytes in [5, 10, 15] {
        world.inputs.push_back(receiving(2, bytes));
        world.run();
        world.pass(LIMITS.stalled_request_ms - 1);
    }
    assert_eq!(world.closes, [], "it moves");
    world.pass(1);
    let stalled = CloseReason::StalledRequest;
    assert_eq!(world.closes.pop(), Some((ConnId(2), stalled)));
    world.nobody_reads = true;
    world.queue(3, metadata(), 100);
    world.run();
    let stalled = CloseReason::StalledReader;
    wait(&mut world, LIMITS.stalled_reader_ms, 3, stalled);
    assert_eq!(world.held(), 0);
}

/// After SIGSTOP or a suspended machine, the shard has not yet seen what its clients did meanwhile.
#[test]
fn a_shard_that_was_stopped_hears_its_clients_before_it_gives_them_up() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let connected = |conn| (0, Input::Connect { conn: ConnId(conn) });
    let receiving = |conn, bytes| {
        let conn = ConnId(conn);
        (
            0,
            Input::Receiving {
                conn,
                bytes,
                whole: false,
            },
        )
    };
    for conn in [1, 2] {
        world.inputs.push_back(connected(conn));
        world.inputs.push_back(receiving(conn, 5));
    }
    world.nobody_reads = true;
    for conn in [3, 4] {
        world.queue(conn, metadata(), 100);
    }
    world.run();
    let bytes = world.responses.pop().expect("an answer").2.held_bytes();
    world.stop_for(LIMITS.stalled_request_ms + 500);
    assert_eq!(world.closes, [], "the sockets have not been looked at");
    // The connections that made progress meanwhile stay open, and the others are closed soon.
    world.inputs.push_back(receiving(1, 10));
    let conn = ConnId(3);
    world.inputs.push_back((0, Input::Sent { conn, bytes }));
    world.run();
    world.pass(2_000);
    let mut closed: Vec<ConnId> = world.closes.iter().map(|row| row.0).collect();
    closed.sort();
    assert_eq!(closed, [ConnId(2), ConnId(4)]);
}

/// Connects a client, and delivers the first `bytes` of a request.
fn begins_a_request(world: &mut World, conn: u64, bytes: u64) -> ConnId {
    let conn = ConnId(conn);
    world.inputs.push_back((0, Input::Connect { conn }));
    world.inputs.push_back((
        0,
        Input::Receiving {
            conn,
            bytes,
            whole: false,
        },
    ));
    conn
}

#[test]
fn two_stops_in_a_row_spare_a_client_and_a_third_does_not() {
    let mut world = World::start(1);
    for conn in [1, 2] {
        let conn = begins_a_request(&mut world, conn, 5);
        world.run();
        world.pass(LIMITS.stalled_request_ms - 100);
        for _ in 0..2 {
            world.stop_for(200);
            world.stop_for(3);
            assert_eq!(world.closes, []);
        }
        world.stop_for(200);
        assert_eq!(
            world.closes.pop(),
            Some((conn, CloseReason::StalledRequest))
        );
    }
}

#[test]
fn slow_turns_do_not_keep_a_pool_used_up_with_or_without_quick_ones_between_them() {
    for (quick_ms, slow_turns) in [(0, 2), (3, 3)] {
        let mut world = World::start(1);
        let conn = begins_a_request(&mut world, 1, LIMITS.frame_bytes);
        world.run();
        world.pass(LIMITS.pressed_stall_ms - 100);
        for _ in 0..slow_turns {
            assert_eq!(world.closes, []);
            world.stop_for(200);
            world.stop_for(quick_ms);
        }
        assert_eq!(world.closes, [(conn, CloseReason::StalledRequest)]);
    }
}

/// A shard that is slow, and not paused, is late in every turn.
#[test]
fn a_shard_whose_turns_are_always_late_gives_up_who_stalls() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let conn = begins_a_request(&mut world, 1, 5);
    world.run();
    for _ in 0..4 {
        world.stop_for(LIMITS.stalled_request_ms / 3);
    }
    let mut turns = 0;
    while world.closes.is_empty() && turns < 20 {
        world.stop_for(7_000);
        turns += 1;
    }
    assert_eq!(world.closes, [(conn, CloseReason::StalledRequest)]);
    assert!(turns <= 2, "{turns} late turns");
}

/// Work deferred to the next turn is due at once, but must not make that turn count as late.
#[test]
fn a_shard_with_more_work_than_a_turn_takes_gives_up_who_stalls_in_time() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let conn = begins_a_request(&mut world, 1, 5);
    world.run();
    world.pass(LIMITS.stalled_request_ms - 500);
    let fetch = || Request::Fetch(fetch("a", &[0], 1_000, 250));
    for other in 0..10_000 {
        world.queue(10 + other, fetch(), 1);
        world.queue(10 + other, find_coordinator(), 1);
    }
    world.run();
    let asked = world.responses.len();
    world.pass(250);
    assert_eq!(world.responses.len() - asked, 20_000, "all at one time");
    world.pass(249);
    assert_eq!(world.closes, []);
    world.pass(1);
    assert_eq!(world.closes, [(conn, CloseReason::StalledRequest)]);
}

#[test]
fn stalled_requests_give_way_when_there_is_no_room_for_others() {
    let mut world = World::start(1);
    for conn in 0..8 {
        begins_a_request(&mut world, conn, LIMITS.frame_bytes / 8);
        world.pass(10);
    }
    assert_eq!(world.shards[0].read_budget().frame_bytes, 0);
    world.pass(LIMITS.pressed_stall_ms);
    let closed: Vec<ConnId> = world.closes.iter().map(|row| row.0).collect();
    assert_eq!(
        closed,
        [ConnId(0)],
        "the longest stalled, and no more than needed"
    );
    assert!(world.shards[0].read_budget().frame_bytes > 0);
}

/// The client is not to blame when its complete Produce waits for memory, however long that takes.
#[test]
fn who_sent_a_whole_request_is_not_given_up_for_the_room_that_it_waits_for() {
    let mut world = World::start(1);
    world.topic("a", 1);
    let conn = begins_a_request(&mut world, 1, LIMITS.frame_bytes);
    let bytes = LIMITS.frame_bytes;
    let whole = |whole| Input::Receiving { conn, bytes, whole };
    world.inputs.push_back((0, whole(true)));
    world.run();
    world.pass(LIMITS.stalled_request_ms + 1_000);
    assert_eq!(world.closes, []);
    // The next request has begun to arrive, and stalls.
    world.inputs.push_back((0, whole(false)));
    world.run();
    world.pass(LIMITS.pressed_stall_ms);
    let given_up = (conn, CloseReason::StalledRequest);
    assert_eq!(world.closes.pop(), Some(given_up));
    // A complete request behind unread responses does not protect the connection: it is closed as a stalled reader.
    world.nobody_reads = true;
    world.queue(2, metadata(), 100);
    let conn = ConnId(2);
    let whole = Input::Receiving {
        conn,
        bytes,
        whole: true,
    };
    world.inputs.push_back((0, whole));
    world.run();
    world.pass(LIMITS.pressed_stall_ms);
    let given_up = (conn, CloseReason::StalledReader);
    assert_eq!(world.closes.pop(), Some(given_up));
    assert_eq!(world.held(), 0);
}

#[test]
fn a_request_that_uses_up_the_room_and_trickles_is_given_up_and_not_those_it_keeps_out() {
    let mut world = World::start(1);
    let kept_out = begins_a_request(&mut world, 1, 500);
    let mut bytes = LIMITS.frame_bytes;
    let slow = begins_a_request(&mut world, 2, bytes);
    world.run();
    assert_eq!(world.shards[0].read_budget().frame_bytes, 0);
    for _ in 0..3 {
        world.pass(LIMITS.pressed_stall_ms / 3);
        assert_eq!(world.closes, []);
        // This pace would be enough for a small request.
        bytes += LIMITS.pressed_pace_bytes;
        let conn = slow;
        let whole = false;
        let more = Input::Receiving { conn, bytes, whole };
        world.inputs.push_back((0, more));
        world.run();
    }
    world.pass(LIMITS.pressed_stall_ms / 3);
    assert_eq!(world.closes, [(slow, CloseReason::StalledRequest)]);
    assert!(world.shards[0].read_budget().frame_bytes > 0);
    world.pass(LIMITS.pressed_stall_ms * 3);
    assert_eq!(world.closes.len(), 1, "{kept_out:?} may go on");
}

#[test]
fn a_sender_that_the_shard_does_not_read_stays_and_shields_no_stalled_one() {
    let mut world = World::start(1);
    let bytes = LIMITS.frame_bytes;
    let conn = begins_a_request(&mut world, 1, bytes);
    let stalled = begins_a_request(&mut world, 2, bytes / 2);
    world.run();
    for _ in 0..20 {
        world.pass(LIMITS.pressed_stall_ms / 5);
        let whole = false;
        world
            .inputs
            .push_back((0, Input::Receiving { conn, bytes, whole }));
        world.run();
    }
    assert_eq!(world.closes, [(stalled, CloseReason::StalledRequest)]);
    world.pass(LIMITS.pressed_stall_ms);
    assert_eq!(world.closes[1..], [(conn, CloseReason::StalledRequest)]);
}

#[test]
fn a_steady_reader_with_a_large_receive_buffer_is_closed_only_once_it_stops() {
    let mut world = World::start(1);
    world.topic("a", 1);
    world.ask(0, produce("a", 0, -1, batch(400_000)));
    let request = || Request::Fetch(fetch("a", &[0], i32::MAX, 0));
    (0..100).for_each(|_| drop(world.ask(1, request())));
    world.nobody_reads = true;
    world.ask(1, request());
    assert!(world.shards[0].pools().fetches.is_nearly_full());
    world.pass(4_000);
    assert_eq!(world.closes, []);
    world.pass(1_000);
    assert_eq!(world.closes, [(ConnId(1), CloseReason::StalledReader)]);
}
