//! Tests of `seedlog cluster rebalance` and `seedlog cluster decommission` on real processes.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::{consumed, logged, member, produce};
use crate::operate::{run, succeeds, wait_for_output};
use crate::process::*;

fn node(data: &Path, ports: usize, id: usize) -> Command {
    let more = "--cluster-id test --format-if-empty --shards 1";
    member(&data.join(id.to_string()), ports, id, more)
}

fn wait_for_members(broker: &Broker, wanted: &str, count: usize) {
    let members = || run(broker, "cluster members");
    until(members, |it| it.matches(wanted).count() == count);
}

#[test]
fn a_fourth_broker_is_filled_and_then_takes_the_place_of_a_voter() {
    let data = scratch_dir("rebalance");
    let [first, second, _third] = [1, 2, 3]
        .map(|id| spawned(&mut node(&data, 8200, id)))
        .map(ready);
    run(&first, "topic create t --partitions 8");
    produce(&first, 0..100);
    let refusal = client_refused(&first, &words("cluster decommission 1"));
    assert!(
        refusal.contains("topic 't' has 3 replicas, and only 2"),
        "{refusal}"
    );
    let fourth = started(node(&data, 8200, 4).args(["--rack", "b"]));
    wait_for_output(&first, "cluster status", "8 of 8");
    wait_for_members(&first, "\tup\t", 4);

    let plan = run(&first, "cluster rebalance --dry-run");
    assert!(
        plan.contains("broker 4\tup\treplicas=0->6 leaders=0->2"),
        "{plan}"
    );
    assert!(plan.contains(": 6 replicas with"), "{plan}");
    assert!(run(&first, "cluster members").contains("replicas=0"));
    assert!(run(&first, "cluster rebalance").ends_with("the cluster is balanced\n"));
    wait_for_members(&second, "replicas=6 leads=2", 4);
    assert!(run(&first, "cluster rebalance").contains("no move would improve"));

    let warning = crate::operate::tried(&first, "cluster rebalance --dry-run").stderr;
    assert!(warning.ends_with(b"no --rack: 1,2,3\n"));
    let mut shell = std::process::Command::new("sh");
    shell.args([
        "-c",
        r#""$0" cluster decommission 1 -b "$1" 0<&1 2>&1"#,
        SEEDLOG,
        &first.address,
    ]);
    let (printed, _) = crate::mistakes::typing(shell, "2\n");
    assert!(printed.contains("not confirmed"), "{printed}");

    // The command's own broker is the one that goes.
    let done = run(&first, "cluster decommission 1");
    assert!(done.contains("the voters are 2,3,4"), "{done}");
    wait_for_members(&second, "replicas=8", 3);
    assert_eq!(consumed(&fourth, ""), Vec::from_iter(0..100));
    drop(first);
    let end = failed(&output_of(&mut node(&data, 8200, 1)));
    assert!(
        end.contains("was decommissioned") && !end.contains("shard stopped"),
        "{end}"
    );
    fs::remove_dir_all(data.join("1")).expect("removed");
    let again = started(&mut node(&data, 8200, 1));
    wait_for_members(&again, "replicas=0", 1);
    drop((again, second, _third, fourth));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_voter_leaves_only_once_an_observer_can_take_its_place() {
    let data = scratch_dir("awaited-voter");
    let voters = [1, 2, 3]
        .map(|id| spawned(&mut node(&data, 8240, id)))
        .map(ready);
    drop(started(&mut node(&data, 8240, 4)));
    wait_for_members(&voters[1], "fenced", 1);
    let mut command = seedlog();
    command.args(["cluster", "decommission", "1", "-b", &voters[1].address]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    logged(&mut process, "start, repair or decommission 4");
    let fourth = started(&mut node(&data, 8240, 4));
    let out = ended(process);
    assert!(out.stdout.ends_with(b"the voters are 2,3,4\n"), "{out:?}");
    drop((voters, fourth));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn the_controller_fills_a_broker_that_joins_and_replaces_one_that_is_gone() {
    let data = scratch_dir("auto-rebalance");
    let voters = [1, 2, 3]
        .map(|id| spawned(&mut node(&data, 8220, id)))
        .map(ready);
    let any = &voters[0];
    run(any, "topic create t --partitions 8");
    produce(any, 0..100);
    let refusal = client_refused(any, &words("cluster rebalance --auto on --auto-delay soon"));
    assert!(refusal.contains("must be a number"), "{refusal}");
    run(any, "cluster rebalance --auto on --auto-delay 1s");
    assert!(client_refused(any, &words("cluster downgrade --to 3")).contains("auto.replica"));
    let mut fourth = started(&mut node(&data, 8220, 4));
    wait_for_members(any, "replicas=6 leads=2", 4);
    assert_eq!(stop(&mut fourth, "-KILL"), None);
    wait_for_members(any, "replicas=8", 3);
    assert_eq!(consumed(any, ""), Vec::from_iter(0..100));
    run(any, "cluster rebalance --auto off");
    run(any, "cluster decommission 4");
    succeeds(any, "cluster downgrade --to 3");
    drop(voters);
    fs::remove_dir_all(&data).expect("removed");
}
