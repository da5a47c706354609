//! Tests one round of a fetch: how much the shards read, when the fetch completes, and changes during the reads.

use seedlog_core::contract::{PartitionResult, ShardMessage, ShardResponse};

use super::*;

/// The gateway would cut the excess, but only after the shard has read more than the memory reserved for it.
#[test]
fn a_shard_reads_beyond_max_bytes_for_its_first_partition_only() {
    assert_finds(Bug::EveryPartitionExceedsLimit, || {
        let mut world = World::start(2);
        world.topic("a", 8);
        for index in 0..8 {
            world.ask(0, produce("a", index, -1, batch(10_000)));
        }
        let all = Vec::from_iter(0..8);
        world.stall_link(1, 0);
        world.queue(0, Request::Fetch(fetch("a", &all, 1_000, 0)), 100);
        world.run();
        let [
            ShardMessage::Answer {
                answer: ShardResponse::Partitions(results),
                ..
            },
        ] = &world.held_messages[..]
        else {
            panic!("{:?}", world.held_messages);
        };
        let parts = Vec::from_iter(results.iter().map(|(_, result)| match result {
            PartitionResult::Fetched(part) => part.clone(),
            other => panic!("{other:?}"),
        }));
        assert!(parts.len() > 1, "the shard has several partitions");
        assert_eq!(
            with_data(&parts),
            (vec![parts[0].index], batch(10_000).len())
        );
    });
}

/// No shard reaches its own limit here. Only the gateway sees that the response cannot grow.
#[test]
fn a_fetch_that_fills_its_memory_grant_does_not_wait_for_min_bytes() {
    assert_finds(Bug::FetchWaitsBeyondItsBudget, || {
        let mut world = World::start(2);
        world.topic("a", 4);
        for index in 0..4 {
            for _ in 0..2 {
                world.ask(0, produce("a", index, -1, batch(20_000)));
            }
        }
        let request = FetchRequest {
            min_bytes: 2 * LIMITS.fetch_bytes as i32,
            ..fetch("a", &[0, 1, 2, 3], 1 << 20, i32::MAX)
        };
        let id = world.queue(0, Request::Fetch(request), 100);
        world.run();
        let response = world.take_response(id).expect("the fetch does not wait");
        let bytes = with_data(&fetched(response)).1;
        assert!(
            (100_000..160_000).contains(&bytes),
            "the grant cuts it: {bytes}"
        );
    });
}

#[test]
fn a_record_that_arrives_while_another_shard_still_reads_ends_the_wait() {
    assert_finds(Bug::WakeDuringFetchIsLost, || {
        let mut world = World::start(2);
        world.topic("a", 2);
        let local = world.partition_elsewhere("a", 1);
        world.stall_link(1, 0);
        let id = world.queue(0, Request::Fetch(fetch("a", &[0, 1], 1_000, i32::MAX)), 100);
        world.run();
        // Shard 0 has found nothing, and the round still waits for shard 1.
        assert_eq!(world.held_messages.len(), 1);
        world.ask(2, produce("a", local, -1, batch(10)));
        world.resume_link();
        let response = world.take_response(id).expect("the fetch does not park");
        assert_eq!(with_data(&fetched(response)).0, [local]);
    });
}

#[test]
fn records_that_are_deleted_during_their_disk_read_are_not_returned() {
    assert_finds(Bug::AnswerReadBelowLogStart, || {
        let mut world = World::start(1);
        world.topic_of("a", 1, &[("segment.ms", "2000")]);
        for _ in 0..3 {
            world.ask(0, produce("a", 0, -1, batch(100)));
        }
        world.pass(6_000);
        world.stall_disk(
            |it| matches!(it, DiskRequest::Read { file, .. } if file.ends_with(".log")),
        );
        let id = world.queue(1, Request::Fetch(fetch("a", &[0], 1_000, 0)), 100);
        world.run();
        assert_eq!(world.held_disk_ops.len(), 1, "the fetch reads the segment");
        // The last record keeps the file, so the read succeeds.
        let start = NewLogStart {
            index: 0,
            offset: 2,
        };
        let delete = DeleteRecordsRequest {
            topics: vec![TopicLogStarts::new(named("a"), vec![start])],
            timeout_ms: 1_000,
        };
        world.ask(2, Request::DeleteRecords(delete));
        world.resume_disk();
        let parts = fetched(world.take_response(id).expect("a response"));
        assert_eq!(
            (parts[0].error, with_data(&parts).1),
            (ErrorCode::OffsetOutOfRange, 0)
        );
    });
}
