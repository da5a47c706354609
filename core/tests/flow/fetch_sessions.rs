//! Tests that a fetch session visits only the partitions with news, and still waits for all of them.

use seedlog_core::contract::{ShardMessage, ShardResponse};

use super::*;

const PARTITIONS: i32 = 40;

/// Opens a session of connection 0 on the empty topic `a`. Returns its next request, which waits for ever.
fn in_session() -> (World, FetchRequest) {
    let mut world = World::start(2);
    world.topic("a", PARTITIONS);
    let full = FetchRequest {
        session_epoch: 0,
        ..fetch("a", &Vec::from_iter(0..PARTITIONS), 100_000, 0)
    };
    let Response::Fetch(response) = world.ask(0, Request::Fetch(full)) else {
        panic!("another response");
    };
    let next = FetchRequest {
        session_id: response.session_id,
        session_epoch: 1,
        ..fetch("a", &[], 100_000, i32::MAX)
    };
    (world, next)
}

#[test]
fn a_shard_reads_only_the_partition_that_has_changed() {
    let (mut world, next) = in_session();
    let remote = world.partition_elsewhere("a", 0);
    world.ask(2, produce("a", remote, -1, batch(10)));
    world.stall_link(1, 0);
    let id = world.queue(0, Request::Fetch(next), 100);
    world.run();
    let ShardMessage::Answer {
        answer: ShardResponse::Partitions(results),
        ..
    } = &world.held_messages[0]
    else {
        panic!("{:?}", world.held_messages);
    };
    assert_eq!(results.len(), 1);
    world.resume_link();
    assert_eq!(with_data(&fetched(world.wait(id))).0, [remote]);
}

#[test]
fn idle_partitions_add_up_to_min_bytes_and_respond_in_the_order_of_the_session() {
    let (mut world, mut next) = in_session();
    next.min_bytes = PARTITIONS * batch(100).len() as i32;
    let id = world.queue(0, Request::Fetch(next), 100);
    world.run();
    for index in (0..PARTITIONS).rev() {
        assert_eq!(world.take_response(id), None);
        world.ask(2, produce("a", index, -1, batch(100)));
    }
    let response = world.take_response(id).expect("the last batch is enough");
    assert_eq!(
        with_data(&fetched(response)).0,
        Vec::from_iter(0..PARTITIONS)
    );
    assert!(world.wakes < 5, "{} rounds", world.wakes);
}

#[test]
fn a_batch_that_was_appended_before_the_fetch_wakes_it_with_its_commit() {
    let (mut world, next) = in_session();
    world.stall_disk(|_| true);
    world.queue(2, produce("a", 7, -1, batch(10)), 100);
    world.run();
    let id = world.queue(0, Request::Fetch(next), 100);
    world.run();
    assert_eq!(world.take_response(id), None);
    world.resume_disk();
    let response = world.take_response(id).expect("the commit wakes the fetch");
    assert_eq!(with_data(&fetched(response)).0, [7]);
}

#[test]
fn a_deleted_topic_wakes_the_fetch_of_its_idle_partitions() {
    let (mut world, next) = in_session();
    let id = world.queue(0, Request::Fetch(next), 100);
    world.run();
    let delete = DeleteTopicsRequest {
        topics: vec![named("a").into()],
        ..Default::default()
    };
    world.ask(2, Request::DeleteTopics(delete));
    let parts = fetched(
        world
            .take_response(id)
            .expect("the deletion wakes the fetch"),
    );
    assert!(!parts.is_empty() && parts.iter().all(|it| it.error != ErrorCode::None));
}

#[test]
fn the_shards_forget_a_session_with_its_connection() {
    let (mut world, _) = in_session();
    world.hang_up(0);
    world.pass(1_000);
    assert_eq!(world.shards[0].unrest(), None);
}

#[test]
fn a_rack_longer_than_a_topic_name_gets_no_session() {
    let (mut world, _) = in_session();
    for (bytes, has_session) in [(249, true), (250, false)] {
        let request = FetchRequest {
            session_epoch: 0,
            rack_id: "r".repeat(bytes),
            ..fetch("a", &[0], 100_000, 0)
        };
        let Response::Fetch(response) = world.ask(0, Request::Fetch(request)) else {
            panic!("another response");
        };
        assert_eq!(response.error, ErrorCode::None);
        assert_eq!(response.session_id != 0, has_session, "{bytes} bytes");
    }
}
