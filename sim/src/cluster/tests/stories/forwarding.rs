//! Stories in which the controller changes while an admin request is forwarded to it.

use seedlog_core::planted::Bug;

use super::*;

#[test]
fn a_creation_that_was_undone_is_not_sent_again() {
    let plan = plan_of("brokers 3");
    let topic_exists = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait"], 2_000);
        let controller = world.monitor.newest().controller().expect("one is elected");
        let [leader, sender, other] = [0, 1, 2].map(|it| (controller.node.0 + it) % 3);
        // The forwarding broker never learns that its request succeeded, nor that the topic was deleted afterwards.
        world.verbs(&[&format!("deafen n{sender}")], 1);
        world.verbs(&[&format!("create n{sender} n{other}")], 200);
        assert_eq!(
            world.verb(&format!("delete n{other}"), 200),
            ["answered NONE"]
        );
        world.verbs(&[&format!("crash n{leader}"), "heal"], 1);
        world.verbs(&["wait"], 6_000);
        world.monitor.newest().named(TOPIC).is_some()
    };
    let bugs = [0, Bug::ResendUndoneRequest.number()];
    assert_eq!(bugs.map(topic_exists), [false, true]);
}
