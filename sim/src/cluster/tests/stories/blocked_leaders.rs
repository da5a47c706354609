//! Stories of leaders that reach the controller, but too few of their replicas.

use seedlog_core::api::Request;
use seedlog_core::batch::into_transactional;
use seedlog_net::records;

use super::{plan_of, route_of, send_to, without_clients};
use crate::cluster::scenario::plan::Kind;
use crate::cluster::world::links::LinkFault;
use crate::kernel::clock::Clock;
use crate::wire::records::record;

#[test]
fn two_replicas_that_reach_only_each_other_resign_for_the_other_three() {
    let plan = plan_of("brokers 5");
    let takes_writes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1 n2 n3 n4", "need-three n0"], 1_000);
        world.disturb(1 << 50);
        world.links.faults.push(LinkFault {
            kind: Kind::CutBulk,
            near: 0b11,
            far: 0b11100,
            percent: 100,
            until_us: u64::MAX,
        });
        let responses = world.verb("produce n0", 40_000);
        assert!(!responses.concat().contains("BROKEN"), "{responses:?}");
        let (_, state) = world.monitor.partitions().next().expect("it was made");
        let responses = world.verb(&format!("produce n{}", state.leader.0), 500);
        responses.concat().contains("acknowledged")
    };
    assert_eq!([0, 752].map(takes_writes), [true, false]);
}

#[test]
fn a_preferred_leader_that_reaches_too_few_gives_way_for_good_and_in_few_steps() {
    let plan = plan_of("brokers 5");
    let outcome = |bug| {
        let mut world = without_clients(&plan, bug);
        for line in ["wait", "create n1 n0 n2 n3", "need-three n0", "produce n1"] {
            world.verb(line, 1_000);
        }
        world.disturb(1 << 50);
        world.links.faults.push(LinkFault {
            kind: Kind::CutBulk,
            near: 0b10,
            far: 0b1100,
            percent: 100,
            until_us: u64::MAX,
        });
        let responses = world.verb("produce n1", 13_000);
        assert!(
            bug != 0 || !responses.concat().contains("BROKEN"),
            "{responses:?}"
        );
        let changes = world
            .monitor
            .partitions()
            .map(|it| it.1.partition_epoch)
            .sum::<i32>();
        (
            changes <= 6,
            world.verb("produce n0", 500) == ["acknowledged at 2"],
        )
    };
    assert_eq!(outcome(0), (true, true));
    assert!(!outcome(730).0 && !outcome(731).1);
}

#[test]
fn below_min_isr_a_transactional_batch_waits_for_no_coordinator() {
    let mut world = without_clients(&plan_of("brokers 3"), 0);
    world.verbs(&["wait", "create n0 n1 n2", "need-three n0"], 1_000);
    world.verbs(&["crash n2"], 8_000);
    let record = record(0, Clock::default().wall_ms(world.now_us), 20);
    let batch = into_transactional(&records::build(&[record], Some((7, 0, 0))), 7, 0);
    let mut request = route_of(&world).produce(batch, 1_000);
    if let Request::Produce(it) = &mut request {
        it.transactional_id = Some("payments".into());
    }
    assert_eq!(
        send_to(&mut world, 0, &request),
        "answered NOT_ENOUGH_REPLICAS"
    );
}
