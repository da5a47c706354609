//! Tests that an ordinary slip neither reaches another cluster nor leaves a change half done.

use std::io::{BufRead, BufReader};
use std::process::Command;

use crate::access::assert_fails;
use crate::mistakes::typing;
use crate::operate::run;
use crate::ports;
use crate::process::*;
use crate::security::Site;

#[test]
fn the_lines_that_dev_prints_reach_it_beside_a_profile_and_variables() {
    let site = Site::new("slips-banner");
    let other = start(&site.0.join("other"));
    let home = ("XDG_CONFIG_HOME", site.0.display().to_string());
    for line in [
        &format!("profile set prod -b {}", other.address),
        "profile use prod",
    ] {
        assert!(
            output_of(seedlog().args(words(line)).env(home.0, &home.1))
                .status
                .success()
        );
    }
    site.write("tls.properties", "security.protocol=SSL");
    let surroundings = [
        vec![],
        vec![("SEEDLOG_PROFILE", "prod")],
        vec![
            ("SEEDLOG_BOOTSTRAP", &other.address[..]),
            ("SEEDLOG_COMMAND_CONFIG", "tls.properties"),
        ],
    ];
    for (nth, flags) in ["--brokers 1", "--brokers 3", "--secure"]
        .into_iter()
        .enumerate()
    {
        let mut command = dev(&site.0.join(nth.to_string()));
        let mut broker = spawned(command.args(words(flags)).args(["--shards", "1"]));
        let banner = BufReader::new(broker.process.stdout.take().expect("piped"));
        let mut lines = banner.lines().map_while(Result::ok);
        let line = lines
            .find(|it| it.contains(" produce clicks "))
            .expect("a line");
        for variables in &surroundings {
            let mut shell = Command::new("sh");
            shell.args(["-c", &line]).env_clear().env(home.0, &home.1);
            let out = output_of(shell.envs(variables.clone()).current_dir(&site.0));
            assert!(out.status.success(), "{line} with {variables:?}: {out:?}");
        }
    }
    assert_eq!(run(&other, "topic ls"), "");
}

#[test]
fn a_closed_pipe_does_not_end_a_change_halfway() {
    let site = Site::new("slips-pipe");
    let broker = start(&site.0.join("data"));
    run(&broker, "topic create a b c");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = seedlog();
    command
        .args(words("topic rm a b c -b"))
        .arg(&broker.address);
    assert!(
        ended(command.stdout(writer).spawn().expect("run"))
            .status
            .success()
    );
    assert_eq!(run(&broker, "topic ls"), "");
}

#[test]
fn a_group_that_an_attempt_without_a_result_has_deleted_counts_as_deleted() {
    let site = Site::new("slips-retry");
    let broker = started(&mut dev_for_groups(&site.0.join("data")));
    run(&broker, "topic create t");
    run(&broker, "group reset g --topic t --to end --execute");
    let proxy = ports::first_group_deletion_times_out(&broker);
    let out = output_of(seedlog().args(["group", "rm", "g", "-b", &proxy]));
    assert_eq!(out.stdout, b"deleted g\n", "{out:?}");
    assert_fails(&broker, "group rm g", 1, "g");
}

#[test]
fn a_terminal_is_asked_before_all_groups_are_deleted() {
    let site = Site::new("slips-internal");
    let broker = started(&mut dev_for_groups(&site.0.join("data")));
    run(&broker, "topic create t");
    run(&broker, "group reset g --topic t --to end --execute");
    for (typed, is_deleted) in [("y\n", false), ("__consumer_offsets\n", true)] {
        let mut shell = Command::new("sh");
        let script = r#""$0" topic rm __consumer_offsets -b "$1" <&1 2>&1"#;
        shell
            .args(["-c", script, SEEDLOG, &broker.address])
            .env_clear();
        let (printed, status) = typing(shell, typed);
        assert!(printed.contains("holds all groups"), "{printed}");
        assert_eq!(status.success(), is_deleted, "{printed}");
        assert_eq!(
            run(&broker, "topic ls").contains("__consumer_offsets"),
            !is_deleted
        );
    }
}

#[test]
fn a_refused_move_changes_nothing() {
    let site = Site::new("slips-moves");
    let broker = started(dev(&site.0.join("data")).args(words("--brokers 3 --shards 1")));
    run(&broker, "topic create t -r 3");
    let configs = run(&broker, "cluster config get");
    assert_fails(
        &broker,
        "cluster reassign --all --without 7",
        1,
        "node 7 is unknown",
    );
    assert_fails(
        &broker,
        "cluster reassign t --replicas 3,2,1 --throttle 0",
        2,
        "above 0",
    );
    assert_fails(
        &broker,
        "cluster decommission 3 --throttle 1KiB",
        1,
        "replicas",
    );
    assert_eq!(run(&broker, "cluster config get"), configs);
    assert_fails(
        &broker,
        "cluster reassign t --replicas 3",
        0,
        "leaves a single replica",
    );
}

#[test]
fn a_denial_names_the_right_and_changes_nothing() {
    let site = Site::new("slips-write");
    let broker = started(dev_for_groups(&site.0.join("data")).args(words("--secure --shards 1")));
    let admin = site.0.join("data/secure/client.properties");
    let as_admin = |line: &str, input: &[u8]| {
        let login = admin.display().to_string();
        client_with(
            &broker,
            &[words(line), vec!["--command-config", &login]].concat(),
            input,
        )
    };
    as_admin("topic create t u", b"");
    as_admin("user set ann", b"secret");
    let settings = std::fs::read_to_string(&admin).expect("written by dev");
    let (before, _) = settings.split_once("username=").expect("a login");
    site.write(
        "ann",
        &format!("{before}username=\"ann\" password=\"secret\";"),
    );
    for right in [
        "--topic u --operation read",
        "--topic t --operation read",
        "--topic u --operation write",
    ] {
        as_admin(&format!("acl add --allow ann {right}"), b"");
        let mut command = seedlog();
        command
            .args(words("produce t --command-config ann -b"))
            .arg(&broker.address);
        let input = std::fs::File::open(site.0.join("password")).expect("a line");
        let error = failed(&output_of(command.current_dir(&site.0).stdin(input)));
        assert!(
            error.contains("needs the right WRITE") && !error.contains("cluster"),
            "{error}"
        );
    }
    as_admin("topic create hidden", b"");
    as_admin(
        "acl add --allow ann --topic hidden --operation describe",
        b"",
    );
    as_admin("acl add --allow ann --group g --operation read", b"");
    let mut command = seedlog();
    let line = "group reset g --topic t --topic hidden --to end --execute --command-config ann -b";
    command.args(words(line)).arg(&broker.address);
    let error = failed(&output_of(command.current_dir(&site.0)));
    assert_eq!(as_admin("group ls", b""), "");
    assert!(
        error.contains("topic hidden: not authorized: this needs the right READ"),
        "{error}"
    );
}
