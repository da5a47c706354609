//! Tests that `seedlog consume` in a group or a queue marks no record as done that nobody has handled.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use crate::operate::{run, wait_for_output};
use crate::process::*;
use crate::security::Site;

const SHORT_SESSIONS: &str = "--config group.consumer.min.session.timeout.ms=3000 --config group.consumer.session.timeout.ms=3000";

/// Starts a broker whose topic `t` has the records 0 to 4.
fn with_records(site: &Site, flags: &str) -> Broker {
    let mut command = dev_for_groups(&site.0.join("data"));
    let broker = started(command.args(flags.split_whitespace()));
    client_with(&broker, &words("produce t"), b"0\n1\n2\n3\n4\n");
    broker
}

fn consumer(site: &Site, broker: &Broker, flags: &str) -> Command {
    let mut command = seedlog();
    command.args(words(&format!("consume t {flags} -b {}", broker.address)));
    command.current_dir(&site.0);
    command
}

#[test]
fn a_pipe_or_a_socket_gets_records_only_if_their_loss_is_accepted() {
    let site = Site::new("exec-pipe");
    let broker = with_records(&site, "");
    for flags in ["--group g --until-end", "--queue q --until-end"] {
        let (socket, _reader) = UnixStream::pair().expect("a socket");
        for output in [Stdio::piped(), OwnedFd::from(socket).into()] {
            let mut command = consumer(&site, &broker, flags);
            let command = command.stdout(output).stderr(Stdio::piped());
            let out = ended(command.spawn().expect("run"));
            let error = String::from_utf8_lossy(&out.stderr);
            assert_eq!(out.status.code(), Some(2), "{out:?}");
            assert!(error.contains("--exec") && error.contains("--accept-loss"));
        }
        let out = output_of(consumer(&site, &broker, flags).arg("--accept-loss"));
        assert_eq!(out.stdout, b"0\n1\n2\n3\n4\n");
    }
}

#[test]
fn a_group_commits_what_has_succeeded_and_stops_at_a_failure() {
    let site = Site::new("exec-group");
    let broker = with_records(&site, "");
    let execute = |flags: &str, script: &str| {
        let flags = format!("--group g --until-end{flags}");
        output_of(consumer(&site, &broker, &flags).args(["--exec", script]))
    };
    let script = r#"read job; echo "$job@$JOB_TOPIC/$JOB_PARTITION/$JOB_OFFSET"; [ "$job" != 2 ]"#;
    let first = execute("", script);
    assert_eq!(first.stdout, b"0@t/0/0\n1@t/0/1\n2@t/0/2\n");
    let error = refused(&first);
    assert!(error.contains("t/0 at offset 2 has failed"), "{error}");
    assert_eq!(execute("", script).stdout, b"2@t/0/2\n");
    assert!(failed(&execute("", "./absent")).contains("could not run"));
    // Ctrl-C reaches the member and its command.
    let interrupted = execute("", "kill -INT $PPID; kill -TERM $$");
    assert!(interrupted.status.success(), "{interrupted:?}");
    wait_for_output(&broker, "group describe g", "committed=2");

    let skipping = error.split('`').nth(1).expect("a command");
    run(&broker, skipping.trim_start_matches("seedlog "));
    let rest = execute(" --filter 3", "cat");
    assert!(rest.status.success() && rest.stdout == b"3\n", "{rest:?}");
    wait_for_output(&broker, "group describe g", "committed=5");
}

#[test]
fn a_member_that_dies_has_committed_each_earlier_record_and_the_next_run_takes_the_rest() {
    let site = Site::new("exec-killed");
    let broker = with_records(&site, SHORT_SESSIONS);
    let script = "[ $JOB_OFFSET != 3 ] || kill -KILL $PPID";
    output_of(consumer(&site, &broker, "--group g").args(["--exec", script]));
    let rest = output_of(&mut consumer(
        &site,
        &broker,
        "--group g --until-end --exec cat",
    ));
    assert!(
        rest.status.success() && rest.stdout == b"3\n4\n",
        "{rest:?}"
    );
}

#[test]
fn a_command_runs_although_nobody_reads_the_output() {
    let site = Site::new("exec-closed");
    let broker = with_records(&site, "");
    for flags in ["--group g --until-end", "--queue q --until-end"] {
        let (_, output) = std::io::pipe().expect("a pipe");
        let mut command = consumer(&site, &broker, flags);
        command.args(["--exec", "cat >> handled"]).stdout(output);
        assert!(ended(command.spawn().expect("run")).status.success());
    }
    let handled = fs::read_to_string(site.0.join("handled")).expect("written");
    assert_eq!(handled, "0\n1\n2\n3\n4\n".repeat(2));
}

#[test]
fn a_long_command_keeps_its_partition_and_a_rebalance_repeats_no_record() {
    let site = Site::new("exec-long");
    let broker = with_records(&site, SHORT_SESSIONS);
    run(&broker, "topic alter t --partitions 2");
    client_with(&broker, &words("produce t -p 1"), b"5\n6\n7\n8\n9\n");
    let member = |group: &str, script: &str| {
        let mut command = consumer(&site, &broker, &format!("--group {group}"));
        watched(command.args(["--exec", script]).spawn().expect("run"))
    };
    let handled = || fs::read_to_string(site.0.join("handled")).unwrap_or_default();
    let script = "cat >> handled; until [ -e done ]; do sleep 0.05; done";
    let _first = member("g", script);
    until(handled, |it| !it.is_empty());
    let _second = member("g", script);
    // A later session of the same duration times out, so the first member's would have too.
    let _silent = member("other", "kill -STOP $PPID");
    wait_for_output(&broker, "group ls", "other\tconsumer\tEmpty");
    site.write("done", "");
    for partition in ["t/0", "t/1"] {
        let done = format!("{partition}  committed=5");
        wait_for_output(&broker, "group describe g", &done);
    }
    let mut lines = Vec::from_iter(handled().lines().map(String::from));
    lines.sort();
    assert_eq!(lines.concat(), "0123456789");
}

#[test]
fn a_worker_that_has_given_a_job_up_exits_with_1() {
    let site = Site::new("exec-given-up");
    let broker = with_records(&site, "");
    let work = |group: &str, script: &str| {
        let limit = format!("group config {group} share.delivery.count.limit=2");
        run(&broker, &limit);
        let flags = format!("--queue {group} --until-end");
        output_of(consumer(&site, &broker, &flags).args(["--exec", script]))
    };
    let retried = work("a", "[ $JOB_OFFSET:$JOB_DELIVERY_COUNT != 1:1 ]");
    assert!(retried.status.success(), "{retried:?}");
    let given_up = work("b", "[ $JOB_OFFSET != 1 ] && cat");
    let error = failed(&given_up);
    assert!(error.contains("gave up job t/0 at offset 1"), "{error}");
    assert_eq!(given_up.stdout, b"0\n2\n3\n4\n");
}

#[test]
fn a_resend_replaces_no_later_value_of_a_compacted_key() {
    let site = Site::new("exec-compacted");
    let broker = started(&mut dev_for_groups(&site.0.join("data")));
    run(&broker, "topic create t --config cleanup.policy=compact");
    run(&broker, "group config q share.delivery.count.limit=1");
    let produce = |lines: &[u8]| client_with(&broker, &words("produce t -f json"), lines);
    produce(b"{\"key\":\"ann\",\"value\":\"a\"}\n{\"key\":\"bo\",\"value\":\"b\"}\n");
    output_of(consumer(&site, &broker, "--queue q --until-end").args(["--exec", "false"]));
    wait_for_output(&broker, "group describe q", "start=2 open=0");
    produce(b"{\"key\":\"ann\",\"value\":null}\n");
    let mut resend = seedlog();
    resend.args(words("group resend q --execute -b"));
    let out = output_of(resend.arg(&broker.address));
    assert!(refused(&out).contains("some letters wait"), "{out:?}");
    let reasons = String::from_utf8_lossy(&out.stdout);
    assert!(reasons.contains("a later record"), "{out:?}");
    assert_eq!(run(&broker, "consume t --from 3 --until-end"), "b\n");
    run(&broker, "group resend q --execute --force");
    assert_eq!(run(&broker, "consume t --from 3 --until-end"), "b\na\n");
}
