//! Tests of `seedlog consume --queue`, and of `seedlog group` for share groups.

use std::collections::BTreeSet;
use std::fs::File;
use std::process::{Child, Command, Stdio};

use crate::cluster::{consumed, produce};
use crate::metrics::value;
use crate::operate::{racked, run, succeeds, wait_for_output};
use crate::process::*;
use crate::security::Site;

/// Starts a broker whose topic `t` has the records 0 to 9.
fn with_jobs(site: &Site) -> Broker {
    let broker = restarted(site);
    client_with(
        &broker,
        &words("produce t"),
        b"0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n",
    );
    broker
}

fn restarted(site: &Site) -> Broker {
    let mut command = dev_for_groups(&site.0.join("data"));
    command.args(words("--metrics-port 0"));
    started(command.stderr(File::create(site.0.join("log")).expect("created")))
}

#[test]
fn a_worker_takes_no_more_than_it_prints_and_the_group_goes_on_after_a_crash() {
    let site = Site::new("queue-crash");
    let mut broker = with_jobs(&site);
    assert_eq!(run(&broker, "consume t --queue g -n 3"), "0\n1\n2\n");
    let page = site.metrics();
    assert_eq!(value(&page, "seedlog_queue_deliveries_total"), 3.0);
    assert_eq!(
        value(&page, "seedlog_queue_outcomes_total{outcome=\"accepted\"}"),
        3.0
    );
    stop(&mut broker, "-KILL");
    let broker = restarted(&site);
    assert_eq!(run(&broker, "consume t --queue g -n 1"), "3\n");
    assert_eq!(run(&broker, "group ls"), "g\tshare\tEmpty\n");
    let described = run(&broker, "group describe g");
    assert!(described.contains("start=4 open=0 lag=6"), "{described}");
    let rest = || run(&broker, "consume t --queue g --until-end");
    assert_eq!((rest(), rest()), ("4\n5\n6\n7\n8\n9\n".into(), "".into()));
}

#[test]
fn records_that_a_worker_cannot_print_come_again() {
    let site = Site::new("queue-full-output");
    let broker = with_jobs(&site);
    run(&broker, "group config g share.record.lock.duration.ms=1000");
    let mut command = seedlog();
    command
        .args(words("consume t --queue g -b"))
        .arg(&broker.address);
    command.stdout(
        File::options()
            .write(true)
            .open("/dev/full")
            .expect("a device"),
    );
    let output = failed(&ended(command.stderr(Stdio::piped()).spawn().expect("run")));
    assert!(output.contains("No space left"), "{output}");
    assert_eq!(
        run(&broker, "consume t --queue g --until-end")
            .lines()
            .count(),
        10
    );
}

/// A worker of the group `g` that runs `script` in the site's folder.
fn executing(site: &Site, broker: &Broker, flags: &str, script: &str) -> Command {
    let mut command = seedlog();
    command.args(words(&format!(
        "consume t --queue g {flags} -b {}",
        broker.address
    )));
    command.args(["--exec", script]).current_dir(&site.0);
    command
}

/// Starts a worker, and waits until its first job has begun. The job ends once the site has a file `done`.
fn busy_worker(site: &Site, broker: &Broker, flags: &str) -> Child {
    let script = "touch began; until [ -e done ]; do sleep 0.05; done";
    let worker = executing(site, broker, flags, script)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("started");
    until(
        || site.0.join("began").exists().to_string(),
        |it| it == "true",
    );
    worker
}

#[test]
fn the_exit_code_of_a_command_accepts_or_releases_its_job() {
    let site = Site::new("queue-exec");
    let broker = with_jobs(&site);
    let script = r#"read job; echo "$job:$JOB_DELIVERY_COUNT"; [ "$JOB_TOPIC/$JOB_PARTITION/$JOB_OFFSET" = "t/0/$job" ] &&
        case $job:$JOB_DELIVERY_COUNT in 1:1) exit 3;; 1:2) kill -KILL $$;; esac"#;
    let out = output_of(&mut executing(&site, &broker, "-n 5", script));
    assert_eq!(
        String::from_utf8_lossy(&out.stdout),
        "0:1\n1:1\n1:2\n1:3\n2:1\n"
    );
    assert_eq!(
        String::from_utf8_lossy(&out.stderr),
        "seedlog: job t/0 at offset 1 has failed in attempt 1 (exit status: 3); it comes again\n\
         seedlog: job t/0 at offset 1 has failed in attempt 2 (signal: 9 (SIGKILL)); it comes again\n"
    );
    // A worker that dies loses neither its job nor the later ones.
    output_of(&mut executing(&site, &broker, "-n 9", "kill -KILL $PPID"));
    let rest = run(&broker, "consume t --queue g --until-end");
    assert_eq!(
        rest.lines().collect::<BTreeSet<_>>(),
        ["3", "4", "5", "6", "7", "8", "9"].into()
    );
}

#[test]
fn a_command_gets_a_record_as_bytes_and_need_not_read_it() {
    let site = Site::new("queue-exec-bytes");
    let broker = restarted(&site);
    let awkward = b"$(touch made); `touch made` \x1b[2J \xff\0 '\n";
    client_with(
        &broker,
        &words("produce t"),
        &[&awkward[..], &[b'x'; 500_000], b"\n"].concat(),
    );
    assert_eq!(
        output_of(&mut executing(&site, &broker, "-n 1", "cat")).stdout,
        awkward
    );
    assert!(!site.0.join("made").exists());
    assert!(
        output_of(&mut executing(&site, &broker, "--until-end", "true"))
            .status
            .success()
    );
    assert!(run(&broker, "group describe g").contains("start=2 open=0 lag=0"));
}

#[test]
fn a_command_that_cannot_run_spends_no_attempt() {
    let site = Site::new("queue-exec-slips");
    let broker = with_jobs(&site);
    site.write("plain", "true\n");
    for (script, cause) in [
        (" ", "is empty"),
        ("if true", "is not valid"),
        ("./absent", "could not run (exit status: 127)"),
        ("./plain", "could not run (exit status: 126)"),
    ] {
        let out = output_of(&mut executing(&site, &broker, "--until-end", script));
        assert!(
            !out.status.success() && String::from_utf8_lossy(&out.stderr).contains(cause),
            "{out:?}"
        );
    }
    // Ctrl-C reaches the worker and its command.
    output_of(&mut executing(
        &site,
        &broker,
        "--until-end",
        "kill -INT $PPID; kill -TERM $$",
    ));
    let script = "echo $JOB_OFFSET:$JOB_DELIVERY_COUNT";
    assert_eq!(
        output_of(&mut executing(&site, &broker, "-n 2", script)).stdout,
        b"0:1\n1:1\n"
    );
}

#[test]
fn from_applies_only_to_a_topic_that_the_group_has_never_read() {
    let site = Site::new("queue-from");
    let broker = with_jobs(&site);
    let work = || run(&broker, "consume t --queue g --from end --until-end");
    assert_eq!(work(), "");
    run(&broker, "topic alter t --partitions 2");
    client_with(&broker, &words("produce t -p 1"), b"added\n");
    assert_eq!(work(), "added\n");

    // The worker of another topic keeps this one from setting the start.
    client_with(&broker, &words("produce t"), b"job\n");
    client_with(&broker, &words("produce u"), b"older\n");
    let script = format!(
        "{} consume u --queue g --from end --accept-loss --until-end -b {}",
        env!("CARGO_BIN_EXE_seedlog"),
        broker.address
    );
    let out = output_of(&mut executing(&site, &broker, "-n 1", &script));
    assert!(
        String::from_utf8_lossy(&out.stderr).contains("warning: group g has members"),
        "{out:?}"
    );
}

#[test]
fn a_stalled_coordinator_costs_a_long_job_no_lock() {
    let (data, site) = (
        scratch_dir("queue-stalled-coordinator"),
        Site::new("queue-stalled"),
    );
    let [one, two, _three] = [1, 2, 3].map(|id| racked(&data, 8370, id)).map(ready);
    for (topic, replicas) in [("t", "1"), ("__consumer_offsets", "2")] {
        run(
            &one,
            &format!("topic create {topic} --partitions 1 --config min.insync.replicas=1"),
        );
        run(
            &one,
            &format!("cluster reassign {topic} --replicas {replicas} --wait"),
        );
    }
    run(
        &one,
        "group config g share.record.lock.duration.ms=3000 share.heartbeat.interval.ms=100",
    );
    produce(&one, 0..1);
    let worker = busy_worker(&site, &one, "-n 1");
    suspend(&two.process);
    // The fencing takes longer than a lock lasts.
    wait_for_output(&one, "cluster members", "fenced");
    send(&two, "-CONT");
    wait_for_output(&one, "group describe g", "status=locked");
    site.write("done", "");
    let out = ended(worker);
    assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
}

#[test]
fn a_long_job_keeps_its_lock_and_ends_after_a_signal() {
    let site = Site::new("queue-exec-long");
    let broker = with_jobs(&site);
    run(&broker, "group config g share.record.lock.duration.ms=2000");
    let worker = busy_worker(&site, &broker, "-n 9");
    send_to(&worker, "-TERM");
    // A later lock of the same duration times out, so the first would have too.
    let mut stalled = executing(&site, &broker, "-n 1", "kill -STOP $PPID")
        .spawn()
        .expect("started");
    let timed_out = || {
        value(
            &site.metrics(),
            "seedlog_queue_outcomes_total{outcome=\"timed_out\"}",
        )
        .to_string()
    };
    until(timed_out, |it| it != "0");
    stalled
        .kill()
        .and_then(|()| stalled.wait())
        .expect("killed");
    site.write("done", "");
    let out = ended(worker);
    assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
    assert_eq!(timed_out(), "1");
    assert!(run(&broker, "group describe g").contains("start=1 open=1 lag=9"));
}

#[test]
fn a_share_group_is_reset_and_deleted() {
    let site = Site::new("queue-reset");
    let broker = with_jobs(&site);
    run(&broker, "group reset g --share --topic t --to 8 --execute");
    assert_eq!(run(&broker, "consume t --queue g --until-end"), "8\n9\n");
    let reset = run(&broker, "group reset g --shift -3 --execute");
    assert!(reset.starts_with("t/0  10 -> 7\n"), "{reset}");
    assert_eq!(run(&broker, "consume t --queue g -n 1"), "7\n");
    run(&broker, "group rm g");
    assert_eq!(run(&broker, "group ls"), "");
    assert_eq!(run(&broker, "consume t --queue g --from 5 -n 1"), "5\n");
}

#[test]
fn a_queue_delivers_the_records_whose_offsets_an_unclean_election_reuses() {
    let data = scratch_dir("queue-unclean");
    let [mut one, mut two, three] = [1, 2, 3].map(|id| racked(&data, 8330, id)).map(ready);
    let work = |broker| consumed(broker, " --queue g");
    run(
        &three,
        "topic create t --partitions 1 --config min.insync.replicas=1",
    );
    run(&three, "cluster reassign t --replicas 1,2 --wait");
    produce(&three, 0..10);
    assert_eq!(work(&three), Vec::from_iter(0..10));
    stop(&mut two, "-KILL");
    wait_for_output(&three, "cluster status --why t", "isr=1\n");
    produce(&three, 10..20);
    assert_eq!(work(&three), Vec::from_iter(10..20));
    stop(&mut one, "-KILL");
    let _two = ready(racked(&data, 8330, 2));
    wait_for_output(&three, "cluster status --why t", "start broker 1");
    succeeds(&three, "cluster elect t/0 --unclean");
    // The log grows beyond the queue's end, so only the leader epochs reveal the loss.
    produce(&three, 20..40);
    assert_eq!(work(&three), Vec::from_iter(20..40));
}

#[test]
fn mistakes_about_share_groups_name_their_cause() {
    let site = Site::new("queue-mistakes");
    let broker = with_jobs(&site);
    run(&broker, "consume t --group readers -n 1");
    run(&broker, "consume t --queue workers -n 1");
    for (line, cause) in [
        (
            "consume t --queue readers --exec true",
            "readers is a consumer group",
        ),
        ("consume t --group workers --exec true", "share group"),
        (
            "group reset readers --share --to 0",
            "readers is a consumer group",
        ),
        ("group config g share.delivery.count.limit=26", "25"),
        ("group config g share.auto.offset.reset=first", "earliest"),
        ("group config g errors.deadletterqueue.topic.name=t", "dlq."),
    ] {
        let output = client_refused(&broker, &words(line));
        assert!(output.contains(cause), "{line}: {output}");
    }
    let mut command = dev(&site.0.join("other"));
    let out = output_of(command.args(words("--config group.share.delivery.count.limit=3")));
    let output = String::from_utf8_lossy(&out.stderr);
    assert!(output.contains("seedlog cluster config set"), "{output}");
}
