//! Tests that commands refuse changes which would harm a degraded cluster. `mistakes.rs` covers a single broker.

use std::fs;
use std::process::Stdio;

use snapbox::{assert_data_eq, str};

use crate::cluster::member;
use crate::operate::{tried, wait_for_output};
use crate::process::*;
use crate::repair::{FLAGS, flip, segments};

fn refusal(broker: &Broker, line: &str) -> String {
    client_refused(broker, &words(line))
}

/// Broker 3 is down, so that no move to it ends.
fn a_move_is_cancelled_while_a_command_waits_for_it(any: &Broker) {
    let mut command = seedlog();
    let line = format!("cluster reassign t --replicas 3 --wait -b {}", any.address);
    let command = command.args(words(&line)).stdout(Stdio::null());
    let waiting = command.stderr(Stdio::piped()).spawn().expect("started");
    wait_for_output(any, "cluster reassign t --cancel", "t/0: cancelled");
    assert_data_eq!(
        failed(&ended(waiting)),
        str![[r#"
seedlog: warning: --replicas 3 leaves a single replica, on broker 3; --replication-factor sets their number
seedlog: t/0: another command changed or cancelled the reassignment

"#]]
    );
}

/// Voters 2 and 3 are down.
fn commands_name_the_missing_voters(any: &Broker) {
    let members = || String::from_utf8_lossy(&tried(any, "cluster members").stderr).into();
    assert_data_eq!(
        until(members, |it| it.contains("warning")
            && it.contains("node 2")),
        str![[r#"
seedlog: warning: no controller is available: an election needs 2 of the 3 voters, and node 1 does not hear node 2 ([..]:7302), node 3 ([..]:7303)
seedlog: no controller is available: an election needs 2 of the 3 voters, and node 1 does not hear node 2 ([..]:7302), node 3 ([..]:7303)

"#]]
    );
    // A request that was sent would have timed out, and might still take effect.
    let creation = failed(&tried(any, "topic create late"));
    assert!(
        creation.ends_with(":7303)\n") && !creation.contains("REQUEST_TIMED_OUT"),
        "{creation}"
    );
    assert_data_eq!(
        String::from_utf8_lossy(&tried(any, "cluster health").stdout).to_string(),
        str![[r#"
error    no-controller     no controller is available: [..] node 2 ([..]), node 3 ([..])

"#]]
    );
}

#[test]
fn each_refusal_gets_its_expected_message() {
    let data = scratch_dir("refusals");
    let start = |id: usize| spawned(&mut member(&data.join(id.to_string()), 7300, id, FLAGS));
    // The first three vote, and the others have the partition.
    let [any, two, three, four, five, six] = [1, 2, 3, 4, 5, 6].map(start).map(ready);
    let run = |line| client(&any, &words(line));
    run("topic create t --config internal.segment.bytes=100000 --config min.insync.replicas=1");
    run("cluster reassign t --replicas 4,5,6 --wait");
    drop((three, four));
    wait_for_output(&any, "cluster status", "fenced=3,4\n");
    a_move_is_cancelled_while_a_command_waits_for_it(&any);
    for n in 0..24 {
        let line = format!("{n:030000}\n");
        client_with(&any, &words("produce t"), line.as_bytes());
    }
    let closed = || (segments(&data.join("5")).len() > 1).to_string();
    until(closed, |it| it == "true");
    drop(five);
    wait_for_output(&any, "topic describe t", "isr=6\n");
    run("cluster reassign t --replicas 4,5,6,3");
    drop(six);
    wait_for_output(&any, "cluster status", "fenced=3,4,5,6\n");
    let elect = "cluster elect t --unclean";
    assert_data_eq!(
        refusal(&any, elect),
        str![[r#"
seedlog: t/0: no replica is up; start one, or name only the other partitions

"#]]
    );

    let back = [4, 5].map(start).map(ready);
    wait_for_output(&any, "cluster status", "fenced=3,6\n");
    assert_data_eq!(
        refusal(&any, "cluster elect t"),
        str![[r#"
seedlog: t/0 [PREFERRED_LEADER_NOT_AVAILABLE]; the preferred replica is down or out of sync: see `seedlog cluster status`

"#]]
    );
    assert_data_eq!(
        refusal(&any, elect),
        str![[r#"
seedlog: t/0 is being reassigned, so broker 4 would be elected although broker 5 has a longer log; stop broker 4 first

"#]]
    );
    flip(&segments(&data.join("5"))[0], 100);
    wait_for_output(&any, "cluster status", "broker 5 cannot read");
    assert_data_eq!(
        refusal(&any, elect),
        str![[r#"
seedlog: t/0: broker 5 has the longest log but cannot read offsets 0 to 0, and the other replicas would delete their copies; wait for its repair, or stop it

"#]]
    );

    drop(two);
    commands_name_the_missing_voters(&any);
    drop((any, back));
    fs::remove_dir_all(&data).expect("removed");
}
