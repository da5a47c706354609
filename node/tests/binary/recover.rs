//! Tests of `seedlog recover`, on clusters that have lost most of their voters.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use crate::cluster::{consumed, logged, member, produce};
use crate::operate::{run, succeeds, wait_for_output};
use crate::process::*;

fn node(data: &Path, ports: usize, id: usize, more: &str) -> Command {
    let more = format!("--cluster-id test --format-if-empty --shards 2{more}");
    member(data, ports, id, &more)
}

fn recover(data: &Path, more: &str) -> Output {
    let mut command = seedlog();
    command
        .arg("recover")
        .arg(data)
        .args(more.split_whitespace());
    output_of(command.stdin(std::process::Stdio::null()))
}

fn text(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into()
}

fn an_acknowledged_loss_is_no_longer_shown(survivor: &Broker) {
    let shown = || {
        let status = run(survivor, "cluster status");
        ["t/2", "elsewhere/0"].map(|it| status.contains(&format!("data loss   {it}: broker 1")))
    };
    assert_eq!(shown(), [true, true]);
    for (topic, wanted) in [("t", [false, true]), ("elsewhere", [false, false])] {
        run(
            survivor,
            &format!("topic alter {topic} --delete-config seedlog.data.loss"),
        );
        assert_eq!(shown(), wanted);
    }
}

fn a_new_topic_needs_a_lower_factor(survivor: &Broker) {
    for line in ["topic create new", "produce new"] {
        let refusal = client_refused(survivor, &words(line));
        assert!(
            refusal.contains("with one broker") && refusal.contains("-r 1"),
            "{refusal}"
        );
    }
}

#[test]
fn one_survivor_of_three_brings_back_all_that_it_held_and_grows_again() {
    let data = scratch_dir("recover");
    let command = |id: usize, name: &str| node(&data.join(format!("{name}{id}")), 8100, id, "");
    let mut brokers = [1, 2, 3]
        .map(|id| spawned(&mut command(id, "old")))
        .map(ready);
    let first = data.join("old1");
    run(&brokers[0], "topic create t --partitions 3");
    run(&brokers[0], "topic create elsewhere --partitions 1");
    run(
        &brokers[0],
        "cluster reassign elsewhere --replicas 2,3 --wait",
    );
    client_with(&brokers[0], &["produce", "elsewhere"], b"gone\n");
    produce(&brokers[0], 0..100);
    assert_eq!(consumed(&brokers[0], " -g g"), Vec::from_iter(0..100));
    wait_for_output(&brokers[0], "cluster status", "6 of 6");
    produce(&brokers[0], 100..200);
    assert!(refused(&recover(&first, "--yes")).contains("in use"));
    brokers.iter_mut().for_each(|it| _ = stop(it, "-KILL"));

    let before = contents(&first);
    let report = text(&recover(&first, "--dry-run"));
    assert!(
        report.contains("elsewhere/0\tno-replica\t-\t2,3 -> 1\tloses ALL"),
        "{report}"
    );
    assert_eq!(report.matches("\tin-sync\t0..").count(), 5, "{report}");
    assert!(failed(&recover(&first, "")).contains("not confirmed"));
    assert!(refused(&recover(&first, "--keep 2")).contains("a majority"));
    assert!(refused(&recover(&first, "--keep 7")).contains("node 7 is not"));
    assert!(contents(&first) == before);
    assert!(text(&recover(&first, "--yes")).contains("node 1 is the only voter now"));
    assert!(refused(&recover(&first, "--yes")).contains("only voter already"));

    let mut survivor = started(&mut command(1, "old"));
    logged(
        &mut survivor.process,
        "has recovered the cluster without nodes [2, 3]",
    );
    assert_eq!(consumed(&survivor, ""), Vec::from_iter(0..200));
    produce(&survivor, 200..210);
    assert_eq!(consumed(&survivor, " -g g"), Vec::from_iter(100..210));
    assert_eq!(run(&survivor, "consume elsewhere --until-end"), "");
    an_acknowledged_loss_is_no_longer_shown(&survivor);
    a_new_topic_needs_a_lower_factor(&survivor);
    assert!(client_refused(&survivor, &words("cluster downgrade --to 3")).contains("recover"));
    for id in [2, 3] {
        let refusal = failed(&output_of(&mut command(id, "old")));
        assert!(
            refusal.contains("node 1 has recovered the cluster without"),
            "{refusal}"
        );
    }

    let [second, third] = [2, 3].map(|id| started(&mut command(id, "new")));
    succeeds(&second, "cluster add-voter 2");
    succeeds(&second, "cluster add-voter 3");
    run(
        &third,
        "cluster reassign --all --replication-factor 3 --wait",
    );
    assert_eq!(stop(&mut survivor, "-KILL"), None);
    produce(&second, 210..220);
    assert_eq!(consumed(&third, ""), Vec::from_iter(0..220));
    drop((second, third));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn brokers_follow_a_recovered_controller_unless_their_metadata_is_newer() {
    let data = scratch_dir("recover-controller");
    let command = |id: usize| {
        let role = if id <= 3 { " --controller-only" } else { "" };
        node(&data.join(id.to_string()), 8120, id, role)
    };
    let mut nodes = [1, 2, 3, 4, 5]
        .map(|id| spawned(&mut command(id)))
        .map(ready);
    run(
        &nodes[3],
        "topic create t --partitions 2 --replication-factor 1",
    );
    run(&nodes[3], "cluster reassign t --replicas 4 --wait");
    produce(&nodes[3], 0..50);
    assert_eq!(stop(&mut nodes[3], "-TERM"), Some(0));
    // Node 1 must have all that node 4 had, and less than node 5.
    run(&nodes[4], "topic create known --replication-factor 1");
    wait_for_output(&nodes[0], "topic ls", "known");
    assert_eq!(stop(&mut nodes[0], "-KILL"), None);
    succeeds(&nodes[4], "topic create later --replication-factor 1");
    drop(nodes);

    let report = text(&recover(&data.join("1"), "--yes"));
    assert!(
        report.contains("0 lose all records, 0 were out of sync, 0 were in sync"),
        "{report}"
    );
    let controller = started(&mut command(1));
    let broker = started(&mut command(4));
    assert_eq!(consumed(&broker, ""), Vec::from_iter(0..50));
    let refusal = failed(&output_of(&mut command(5)));
    assert!(refusal.contains("from older metadata"), "{refusal}");
    drop((controller, broker));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn an_observer_takes_over_with_a_kept_voter_and_without_a_lost_observer() {
    let data = scratch_dir("recover-observer");
    let command = |id: usize| node(&data.join(id.to_string()), 8140, id, "");
    let mut nodes = [1, 2, 3, 4, 5]
        .map(|id| spawned(&mut command(id)))
        .map(ready);
    run(&nodes[0], "topic create t --partitions 2");
    run(&nodes[0], "cluster reassign t/0 --replicas 2,1,4 --wait");
    run(&nodes[0], "cluster reassign t/1 --replicas 5,3,4 --wait");
    produce(&nodes[0], 0..50);
    // Node 4 must have all the metadata that node 1 had.
    assert_eq!(stop(&mut nodes[0], "-KILL"), None);
    succeeds(&nodes[3], "topic create later --replication-factor 1");
    drop(nodes);

    let fourth = data.join("4");
    assert!(text(&recover(&fourth, "--keep 1 --dry-run")).contains("directories of nodes 1,5."));
    assert!(refused(&recover(&fourth, "--keep 1 --lost 1")).contains("--lost 1"));
    let report = text(&recover(&fourth, "--keep 1 --lost 5 --yes"));
    assert!(
        report.contains("5,3,4 -> 4\t") && report.contains("--unclean"),
        "{report}"
    );
    let (survivor, kept) = (started(&mut command(4)), started(&mut command(1)));
    assert!(run(&kept, "cluster members").contains("1\tobserver"));
    succeeds(&kept, "cluster elect --all --unclean");
    assert_eq!(consumed(&kept, ""), Vec::from_iter(0..50));
    assert!(
        failed(&output_of(&mut command(5))).contains("node 4 has recovered the cluster without")
    );
    drop((survivor, kept));
    fs::remove_dir_all(&data).expect("removed");
}
