//! Tests what the controller may report while its log waits for the disk.

use super::journal_space::{create, created};
use super::*;

/// A client treats TOPIC_ALREADY_EXISTS as proof that the topic exists, but a power cut could still undo the creation.
#[test]
fn a_topic_is_not_reported_to_exist_before_its_creation_is_durable() {
    assert_finds(Bug::RefusalBeforeCommit, || {
        let mut world = World::start(1);
        world.stall_writes("journal/");
        let ids = [0, 1].map(|conn| world.queue(conn, create("a", &[]), 100));
        world.run();
        world.pass(500);
        assert_eq!(ids.map(|id| created(world.take_response(id))), [None; 2]);
        world.resume_disk();
        let errors = ids.map(|id| created(Some(world.wait(id))));
        assert_eq!(
            errors,
            [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(Some)
        );
    });
}
