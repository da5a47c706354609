//! Stories of a group coordinator that cannot commit to its log.

use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::OFFSETS_TOPIC;
use seedlog_core::planted::Bug;
use seedlog_net::consumer::topic_ref;

use super::{TOPIC, plan_of, reassignment, send_to, without_clients};
use crate::cluster::world::World;

fn move_group(world: &mut World, replicas: &[NodeId]) {
    let index = world.history.metadata.offsets_partition_of("g").index as i32;
    assert_eq!(
        send_to(world, 2, &reassignment(OFFSETS_TOPIC, index, replicas)),
        "answered NONE"
    );
}

fn commit(offset: i64) -> Request {
    let partitions = vec![PartitionCommit {
        offset,
        ..Default::default()
    }];
    let topics = vec![TopicCommit {
        topic: topic_ref(TOPIC),
        partitions,
    }];
    Request::OffsetCommit(OffsetCommitRequest {
        group_id: "g".into(),
        topics,
        ..Default::default()
    })
}

fn fetch(require_stable: bool) -> Request {
    let groups = vec![GroupOffsetQuery {
        group_id: "g".into(),
        topics: None,
        ..Default::default()
    }];
    Request::OffsetFetch(OffsetFetchRequest {
        groups,
        require_stable,
        ..Default::default()
    })
}

#[test]
fn a_former_coordinator_serves_no_stable_offset() {
    // n0 is not a voter, so it is never the controller.
    let plan = plan_of("brokers 5\nobservers 2");
    let stable_offset = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1", "find-coordinator n0"], 2_000);
        let of_transactions = FindCoordinatorRequest {
            key_type: 1,
            keys: vec!["id".into()],
            ..Default::default()
        };
        send_to(&mut world, 0, &Request::FindCoordinator(of_transactions));
        for replicas in [&[NodeId(0)][..], &[NodeId(0), NodeId(1)]] {
            move_group(&mut world, replicas);
            world.verbs(&["wait"], 2_000);
        }
        assert_eq!(send_to(&mut world, 0, &commit(1)), "answered NONE");
        assert_eq!(send_to(&mut world, 0, &fetch(true)), "offset 1");

        world.verbs(&["hold-metadata n0"], 0);
        move_group(&mut world, &[NodeId(1)]);
        assert_eq!(send_to(&mut world, 1, &commit(2)), "answered NONE");
        assert_eq!(send_to(&mut world, 0, &fetch(false)), "offset 1");
        send_to(&mut world, 0, &fetch(true)) + &world.verb("heal", 2_000).concat()
    };
    assert_eq!(stable_offset(0), "answered NOT_COORDINATOR");
    let with_bug = stable_offset(Bug::FormerCoordinatorServesStableOffsets.number());
    assert!(
        with_bug.starts_with("BROKEN: uncommitted-state"),
        "{with_bug}"
    );
}

#[test]
fn a_coordinator_below_min_isr_keeps_no_request() {
    let plan = plan_of("brokers 5\nobservers 2");
    let held_bytes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0", "find-coordinator n0"], 2_000);
        for replicas in [&[NodeId(0)][..], &[NodeId(0), NodeId(1)]] {
            move_group(&mut world, replicas);
            world.verbs(&["wait"], 2_000);
        }
        assert_eq!(send_to(&mut world, 0, &commit(1)), "answered NONE");
        world.verbs(&["crash n1"], 0);
        // The OffsetCommit starts to wait before the ISR shrinks. The OffsetFetch then reads its uncommitted offset.
        let responses = [commit(2), fetch(false)]
            .map(|it| send_to(&mut world, 0, &it) + &world.verb("wait", 6_000).concat());
        (responses, world.nodes[0].shards[0].pools().requests.held())
    };
    let (responses, held) = held_bytes(0);
    assert_eq!(responses, ["answered NOT_COORDINATOR"; 2]);
    assert_eq!(held, 0);
    assert!(held_bytes(Bug::CoordinatorWaitsUnderMinIsr.number()).1 > 0);
}
