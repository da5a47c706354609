//! Tests the errors of the batches that an idempotent producer has in flight behind a refused one.

use ErrorCode::*;

use super::*;

fn sequenced(topic: &str, base_sequence: i32, is_corrupt: bool) -> Request {
    let spec = BatchSpec {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        ..BatchSpec::plain(1_700_000_000_000)
    };
    let mut batch = build_batch(spec, &[(Option::None, b"value")]).to_vec();
    *batch.last_mut().expect("bytes") ^= u8::from(is_corrupt);
    produce(topic, 0, -1, batch.into())
}

fn send(world: &mut World, topic: &str, sequence: i32) -> ErrorCode {
    produced(world.ask(0, sequenced(topic, sequence, false))).0
}

/// Starts a broker on which the producer has written sequence 0 to both topics.
fn with_producer() -> World {
    let mut world = World::start(1);
    for topic in ["a", "b"] {
        world.topic(topic, 1);
        assert_eq!(send(&mut world, topic, 0), None);
    }
    world
}

#[test]
fn only_the_batches_directly_behind_a_retriable_error_are_retriable() {
    assert_finds(Bug::OutOfOrderBehindRefusal, || {
        let world = &mut with_producer();
        assert_eq!(
            produced(world.ask(0, sequenced("a", 1, true))).0,
            CorruptMessage
        );
        assert_eq!(send(world, "b", 2), OutOfOrderSequenceNumber);
        assert_eq!(
            [2, 3, 4, 5].map(|it| send(world, "a", it)),
            [NotEnoughReplicas; 4]
        );
        // Sequence 7 leaves a gap, and 2 and 3 are retried without the refused batch.
        assert_eq!(
            [7, 2, 3].map(|it| send(world, "a", it)),
            [OutOfOrderSequenceNumber; 3]
        );
        assert_eq!([1, 2].map(|it| send(world, "a", it)), [None; 2]);
    });
}

#[test]
fn a_refusal_counts_while_its_request_waits_for_another_partition() {
    let world = &mut with_producer();
    let (Request::Produce(mut both), Request::Produce(other)) =
        (sequenced("a", 1, true), sequenced("b", 1, false))
    else {
        unreachable!()
    };
    both.topics.extend(other.topics);
    world.stall_writes("journal/");
    let first = world.queue(0, Request::Produce(both), 100);
    assert_eq!(send(world, "a", 2), NotEnoughReplicas);
    assert!(world.take_response(first).is_none());
}
