//! Tests of `seedlog consume --queue`, and of `seedlog group` for share groups.

use std::fs::File;
use std::process::Stdio;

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
        ("consume t --queue readers", "readers is a consumer group"),
        ("consume t --group workers", "share group"),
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
