//! Stories of nodes that leave the cluster, and of data directories that must not rejoin unchanged.

use seedlog_core::ids::NodeId;

use super::{plan_of, without_clients};
use crate::cluster::world::World;

fn replicas(world: &World) -> Vec<i32> {
    let all = world.monitor.partitions().flat_map(|it| &it.1.replicas);
    let mut all = Vec::from_iter(all.map(|it| it.0));
    all.sort();
    all.dedup();
    all
}

#[test]
fn a_decommissioning_broker_gets_no_new_partition() {
    let plan = plan_of("brokers 5\nobservers 2");
    let responses = |bug| {
        let mut world = without_clients(&plan, bug);
        // The only replica cannot move off n0 while no broker can copy it.
        world.verbs(&["wait", "create n0", "produce n0", "cut-bulk n0"], 1_000);
        world.verb("decommission n1 n0", 2_000);
        world.verb("grow n1", 500)
    };
    assert_eq!(responses(0), ["answered NONE"]);
    assert_eq!(responses(750), ["BROKEN: placed-on-leaving"]);
}

#[test]
fn a_controller_decommissions_itself_and_an_observer_takes_its_vote() {
    let mut world = without_clients(&plan_of("brokers 4\nobservers 1"), 0);
    world.verb("wait", 1_000);
    let controller = world.monitor.newest().controller().expect("elected").node.0;
    world.verbs(&["create n1 n2 n3", "produce n1"], 500);
    world.history.decommissioned.insert(NodeId(controller));
    world.history.unregistered.insert(NodeId(controller));
    let responses = world.verb(&format!("decommission n0 n{controller}"), 8_000);
    assert_eq!(responses, ["answered NONE"]);
    let others = Vec::from_iter((0..4).filter(|it| *it != controller));
    assert_eq!(replicas(&world), others);
    assert_eq!(world.monitor.voters.newest(), 0b1111 ^ 1 << controller);
    assert_eq!(world.nodes[controller as usize].wipes, 1);
}

#[test]
fn a_decommissioned_voter_keeps_its_vote_while_the_only_observer_is_down() {
    let mut world = without_clients(&plan_of("brokers 4\nobservers 1"), 0);
    world.verbs(&["wait", "crash n0"], 3_000);
    world.history.decommissioned.insert(NodeId(3));
    world.history.unregistered.insert(NodeId(3));
    assert_eq!(world.verb("decommission n1 n3", 8_000), ["answered NONE"]);
    assert_eq!(world.monitor.voters.newest(), 0b1110);
    world.verb("start n0", 8_000);
    assert_eq!(world.monitor.voters.newest(), 0b0111);
}

#[test]
fn a_decommissioned_directory_cannot_register_again() {
    let plan = plan_of("brokers 4\nobservers 1");
    let responses = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1", "crash n0"], 2_000);
        world.history.decommissioned.insert(NodeId(0));
        world.verb("decommission n1 n0", 3_000);
        // An old directory without a registration tries to register before it reads of its own removal.
        assert!(!world.monitor.newest().members().contains_key(&NodeId(0)));
        world.nodes[0].disk = Default::default();
        world.monitor.wiped(0, world.nodes[0].directory());
        world.verb("hold-metadata n0", 0);
        world.verb("start n0", 2_000)
    };
    assert_eq!(responses(0), [""; 0]);
    assert_eq!(responses(751), ["BROKEN: removed-returns"]);
}

#[test]
fn a_copy_from_the_last_run_loses_its_vote_and_its_eligibility() {
    let plan = plan_of("brokers 5");
    let outcome = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n4 n3"], 1_000);
        // The start counter does not distinguish this copy from its original.
        world.nodes[4].backup = Some((world.nodes[4].disk.clone(), -1));
        world.verbs(&["produce n4", "crash n3", "crash n4"], 2_000);
        world.nodes[4].is_restored = true;
        world.options.clients_only = true;
        world.verb("start n4", 3_000);
        let (_, state) = world.monitor.partitions().next().expect("it was made");
        (state.leader.0, state.elr.clone())
    };
    // The copy lacks the acknowledged record, so the partition must wait for n3.
    assert_eq!(outcome(0), (-1, vec![NodeId(3)]));
    assert_eq!(outcome(754).0, 4);
}

#[test]
fn a_stopping_broker_is_listed_and_serves_its_records_until_it_is_gone() {
    // One of the three is the controller.
    for (node, other, after) in [(0, 1, "[1, 2]"), (1, 2, "[0, 2]"), (2, 0, "[0, 1]")] {
        let mut world = without_clients(&plan_of("linger_ms 3000"), 0);
        world.verbs(&["wait", "create n0 n1 n2", "produce n0"], 2_000);
        world.verb(&format!("hand-over n{node}"), 1_000);
        let (_, state) = world.monitor.partitions().next().expect("it was made");
        assert!(!state.isr.contains(&NodeId(node)), "{state:?}");
        let list = format!("list-brokers n{other}");
        assert_eq!(world.verb(&list, 200), ["[0, 1, 2]"]);
        assert_eq!(
            world.verb(&format!("fetch n{node}"), 1_000),
            ["answered NONE"]
        );
        world.verb("wait", 3_000);
        assert_eq!(world.verb(&list, 200), [after]);
    }
}
