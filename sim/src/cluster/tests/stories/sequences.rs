//! A batch of an idempotent producer overtakes an earlier one while their partition moves.

use seedlog_core::planted::Bug;
use seedlog_net::records;

use super::{NodeId, TOPIC, plan_of, reassignment, route_of, send_to, without_clients};
use crate::cluster::clients::Route;
use crate::cluster::world::World;
use crate::kernel::clock::Clock;
use crate::wire::records::record;

fn produce(world: &mut World, route: &Route, node: usize, sequence: i32) -> String {
    let record = record(0, Clock::default().wall_ms(world.now_us), 20);
    let batch = records::build(&[record], Some((7, 0, sequence)));
    send_to(world, node, &route.produce(batch, 1_000))
}

#[test]
fn an_only_replica_holds_back_a_gap_behind_deleted_batches() {
    let responses = |bug| {
        let mut world = without_clients(&plan_of("brokers 3"), bug);
        world.verbs(&["wait", "create n0"], 2_000);
        let route = route_of(&world);
        assert_eq!(produce(&mut world, &route, 0, 0), "acknowledged at 0");
        send_to(&mut world, 0, &reassignment(TOPIC, 0, &[NodeId(1)]));
        world.verbs(&["wait"], 2_000);
        assert_eq!(
            send_to(&mut world, 1, &route.delete_before(1)),
            "answered NONE"
        );
        [2, 1, 2].map(|it| produce(&mut world, &route, 1, it))
    };
    let in_order = [
        "answered NOT_ENOUGH_REPLICAS",
        "acknowledged at 1",
        "acknowledged at 2",
    ];
    assert_eq!(responses(0), in_order);
    let overtaken = responses(Bug::TrustUnknownSequenceAtOnce.number());
    assert_eq!(overtaken[1], "answered OUT_OF_ORDER_SEQUENCE_NUMBER");
}

#[test]
fn a_new_leader_remembers_the_batch_that_it_has_refused() {
    for replicas in [&[NodeId(0)][..], &[NodeId(0), NodeId(1)]] {
        let mut world = without_clients(&plan_of("brokers 3"), 0);
        world.verbs(&["wait", "create n0"], 2_000);
        let route = route_of(&world);
        send_to(&mut world, 0, &reassignment(TOPIC, 0, replicas));
        world.verbs(&["wait"], 2_000);
        let refusal = produce(&mut world, &route, 1, 0);
        assert_eq!(refusal, "answered NOT_LEADER_OR_FOLLOWER");
        send_to(&mut world, 0, &reassignment(TOPIC, 0, &[NodeId(1)]));
        world.verbs(&["wait"], 2_000);
        // The second batch has waited in two connections that its client has given up.
        let responses = [1, 1, 0, 1].map(|it| produce(&mut world, &route, 1, it));
        let again = "answered NOT_ENOUGH_REPLICAS";
        assert_eq!(
            responses,
            [again, again, "acknowledged at 0", "acknowledged at 1"]
        );
    }
}
