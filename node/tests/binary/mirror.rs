//! Tests of `seedlog mirror` between two brokers. The stage `mirror` copies from Kafka.

use std::fs::{self, File};
use std::ops::Range;
use std::process::{Command, Output};

use serde_json::Value;

use crate::http::web::listeners;
use crate::metrics::{get, value};
use crate::operate::{run, tried, wait_for_output};
use crate::process::*;
use crate::security::Site;

/// A source and a target.
struct Pair {
    source: Broker,
    target: Broker,
    site: Site,
}

fn write(broker: &Broker, topic: &str, numbers: Range<u32>) {
    let lines = String::from_iter(numbers.map(|it| format!("{}:{it}\n", it % 7)));
    let command = format!("produce {topic} --key-separator :");
    client_with(broker, &words(&command), lines.as_bytes());
}

/// Each record with its partition, offset and timestamp.
fn records(broker: &Broker, topic: &str) -> String {
    let all = run(broker, &format!("consume {topic} --until-end -o json"));
    let mut lines = Vec::from_iter(all.lines());
    lines.sort();
    lines.join("\n")
}

fn printed(out: &Output) -> String {
    assert!(out.status.success(), "{out:?}");
    String::from_utf8_lossy(&out.stdout).into()
}

fn cannot_reach_source(out: &Output, why: &str) {
    let error = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(3), "{out:?}");
    assert!(
        error.contains(why) && error.contains("that is the source"),
        "{error}"
    );
}

impl Pair {
    /// The source has 20 records in the topic `t`.
    fn new(name: &str) -> Pair {
        let site = Site::new(name);
        let source = started(&mut dev_for_groups(&site.0.join("source")));
        let mut target = dev_for_groups(&site.0.join("target"));
        target.args(words("--listener web://127.0.0.1:0?http&console"));
        let target = started(target.stderr(File::create(site.0.join("log")).expect("created")));
        run(&source, "topic create t --partitions 2");
        write(&source, "t", 0..20);
        Pair {
            source,
            target,
            site,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = seedlog();
        command.arg("mirror").args(words(line));
        command.args(["--from", &self.source.address, "-b", &self.target.address]);
        command
    }

    fn tried(&self, line: &str) -> Output {
        output_of(&mut self.command(line))
    }

    /// Starts a mirror. Dropping the result kills it.
    fn mirror(&self, flags: &str) -> Broker {
        running(&self.site, self.command(&format!("run {flags}")))
    }

    /// Waits until the mirror has printed these words, and returns the rest of their line.
    fn says(&self, words: &str) -> String {
        says(&self.site, words)
    }

    fn await_copy(&self, topic: &str) {
        wait_for_output(&self.target, "mirror status", &format!("{topic}\t"));
        let wanted = records(&self.source, topic);
        until(|| records(&self.target, topic), |it| it == wanted);
    }
}

fn running(site: &Site, mut command: Command) -> Broker {
    let log = File::create(site.0.join("mirror")).expect("created");
    command.stderr(log.try_clone().expect("a file")).stdout(log);
    watched(command.spawn().expect("started"))
}

fn says(site: &Site, words: &str) -> String {
    let read = || fs::read_to_string(site.0.join("mirror")).expect("a log");
    let log = until(read, |it| it.contains(words) && it.ends_with('\n'));
    let rest = log.split_once(words).and_then(|it| it.1.lines().next());
    rest.unwrap_or_default().into()
}

#[test]
fn a_topic_moves_with_its_offsets_configs_and_groups() {
    let pair = Pair::new("mirror-moves");
    let (source, target) = (&pair.source, &pair.target);
    run(source, "cluster config set log.retention.ms=777000000");
    run(source, "topic trim t --to 3 --execute");
    let read = run(source, "consume t --group g -n 5");
    let mirror = pair.mirror("* --config segment.ms=9000000");
    pair.await_copy("t");
    drop(mirror);
    run(
        source,
        "topic alter t --partitions 3 -c max.message.bytes=5000",
    );
    write(source, "t", 20..40);
    let _mirror = pair.mirror("* --config segment.ms=9000000");
    pair.says("caught up");
    let described = wait_for_output(target, "topic describe t", "start=3");
    for wanted in [
        "mirror of ",
        "retention.ms=777000000",
        "segment.ms=9000000",
        "bytes=5000",
    ] {
        assert!(described.contains(wanted), "{described}");
    }
    assert_eq!(printed(&pair.tried("verify t")), "t: equal in 34 records\n");
    pair.site.write("line", "x\n");
    let line = File::open(pair.site.0.join("line")).expect("a file");
    let refusal = failed(&output_of(
        seedlog()
            .args(words("produce t -b"))
            .arg(&target.address)
            .stdin(line),
    ));
    assert!(refusal.contains("seedlog mirror promote"), "{refusal}");

    assert_eq!(printed(&pair.tried("promote *")), "topic t: promoted\n");
    assert_eq!(records(target, "t"), records(source, "t"));
    write(target, "t", 40..50);
    let all = read + &run(target, "consume t --group g --until-end");
    let (mut all, wanted) = (
        Vec::from_iter(all.lines()),
        run(target, "consume t --until-end"),
    );
    let mut wanted = Vec::from_iter(wanted.lines());
    all.sort();
    wanted.sort();
    assert_eq!(all, wanted);
    write(source, "t", 50..52);
    assert!(pair.says("it is promoted, but").contains("2 more offsets"));
}

#[test]
fn a_dry_run_lists_all_and_changes_nothing() {
    let pair = Pair::new("mirror-dry");
    for broker in [&pair.source, &pair.target] {
        run(broker, "topic create taken");
    }
    run(&pair.source, "topic create left-out");
    run(&pair.source, "consume t --group g -n 5");
    let before = run(&pair.target, "topic ls");
    let out = pair.tried("run * absent --exclude left-* --dry-run");
    assert!(failed(&out).contains("refuse 2 of"));
    let listed = String::from_utf8_lossy(&out.stdout);
    let beginnings = [
        "refuse  topic absent: the source has none",
        "change  topic t: create it with 2 partitions",
        "copy    topic t: 20 offsets",
        "refuse  topic taken: the target has an ordinary topic",
        "copy    group g: its offsets",
    ];
    assert_eq!(listed.lines().count(), beginnings.len(), "{listed}");
    let mut pairs = listed.lines().zip(beginnings);
    assert!(pairs.all(|(line, it)| line.starts_with(it)), "{listed}");
    let out = pair.tried("run t --config retention.ms=soon --dry-run");
    assert!(
        String::from_utf8_lossy(&out.stdout).contains("retention.ms"),
        "{out:?}"
    );
    assert!(failed(&out).contains("refuse 1 of"));
    assert_eq!(run(&pair.target, "topic ls"), before);
}

#[test]
fn the_source_gets_no_internal_topic_and_the_metrics_and_the_console_show_the_copy() {
    let pair = Pair::new("mirror-shown");
    let _mirror = pair.mirror("t --metrics 127.0.0.1:0");
    let address = pair.says("metrics: http://").replace("/metrics", "");
    pair.says("caught up");
    let is_complete = |it: &str| it.contains("seedlog_mirror_records_total 20\n");
    let page = until(|| get(&address, "/metrics"), is_complete);
    assert_eq!(value(&page, "seedlog_mirror_lag_offsets{topic=\"t\"}"), 0.0);
    let web = &listeners(&pair.site, 1)[0];
    let marks = || {
        let topics = web.get("/ui/api/topics").ok()["topics"].take();
        let listed = topics
            .as_array()
            .into_iter()
            .flatten()
            .find(|it| it["name"] == "t");
        let one = web.get("/ui/api/topic?name=t").ok();
        [listed.expect("a row"), &one].map(|it| it["mirror_of"].is_string())
    };
    assert_eq!(marks(), [true; 2]);
    printed(&pair.tried("promote t"));
    assert_eq!(marks(), [false; 2]);
    failed(&tried(&pair.source, "topic describe __consumer_offsets"));
}

#[test]
fn a_recreated_source_stops_its_topic_for_good_and_a_new_copy_replaces_it() {
    let pair = Pair::new("mirror-recreated");
    let mirror = pair.mirror("*");
    pair.await_copy("t");
    let copied = records(&pair.target, "t");
    run(&pair.source, "topic rm t");
    run(&pair.source, "topic create t --partitions 2");
    write(&pair.source, "t", 100..150);
    assert!(
        pair.says("deleted and created again")
            .contains("seedlog topic rm t")
    );
    let status = || String::from_utf8_lossy(&tried(&pair.target, "mirror status").stderr).into();
    until(status, |it| it.contains("created again"));
    drop(mirror);
    let _mirror = pair.mirror("*");
    pair.says("deleted and created again");
    for line in ["verify t", "promote t"] {
        failed(&pair.tried(line));
    }
    assert_eq!(records(&pair.target, "t"), copied);
    run(&pair.target, "topic rm t");
    pair.await_copy("t");
    wait_for_output(&pair.target, "mirror status", "copying");
}

#[test]
fn a_purge_and_a_new_policy_reach_a_compacted_copy_and_stop_nothing() {
    let pair = Pair::new("mirror-policy");
    let (source, flags) = (&pair.source, "t --config min.compaction.lag.ms=86400000");
    let mirror = pair.mirror(flags);
    pair.await_copy("t");
    run(
        source,
        "topic alter t -c cleanup.policy=compact -c max.compaction.lag.ms=1",
    );
    pair.says("max.compaction.lag.ms");
    until(|| records(source, "t"), |it| it.lines().count() == 7);
    drop(mirror);
    run(source, "topic alter t -c cleanup.policy=delete");
    let _mirror = pair.mirror(flags);
    pair.says("caught up");
    printed(&pair.tried("verify t"));
    run(source, "topic trim t --to end --execute");
    run(source, "topic alter t -c cleanup.policy=compact");
    printed(&pair.tried("promote t"));
    assert_eq!(records(&pair.target, "t"), "");
}

#[test]
fn changes_of_a_copy_by_hand_are_named() {
    let pair = Pair::new("mirror-by-hand");
    run(&pair.source, "topic create __own");
    let mirror = pair.mirror("t __own");
    pair.await_copy("t");
    run(&pair.target, "topic trim t --to 2 --execute");
    assert!(printed(&pair.tried("verify t")).contains("has deleted 4 offsets"));
    run(&pair.target, "topic alter t --partitions 3");
    pair.says("more partitions than the source");
    drop(mirror);
    assert!(failed(&pair.tried("promote t")).contains("more partitions"));
    run(
        &pair.source,
        "topic alter t --partitions 3 -c retention.ms=-1",
    );
    let out = pair.tried("promote *");
    assert_eq!(printed(&out), "topic t: promoted\n");
    let warnings = String::from_utf8_lossy(&out.stderr);
    for wanted in [
        "__own stays a mirror",
        "set retention.ms=-1",
        "has deleted 4 offsets",
    ] {
        assert!(warnings.contains(wanted), "{warnings}");
    }
    assert!(printed(&pair.tried("run t --dry-run")).contains("it is promoted"));
}

#[test]
fn another_cluster_at_the_sources_address_stops_nothing() {
    let mut pair = Pair::new("mirror-other");
    let _mirror = pair.mirror("t");
    pair.await_copy("t");
    let address = pair.source.address.clone();
    let start = |name: &str, id: &str| {
        let mut command = seedlog();
        command.args([
            "start",
            "--listen",
            &address,
            "--journal-initial-bytes",
            "131072",
        ]);
        started(
            command
                .args(id.split_whitespace())
                .arg("--data")
                .arg(pair.site.0.join(name)),
        )
    };
    stop(&mut pair.source, "-TERM");
    let other = start("other", "--cluster-id other --format-if-empty");
    run(&other, "topic create t --partitions 2");
    wait_for_output(&pair.target, "mirror status", "answers in place of");
    drop(other);
    pair.source = start("source", "");
    write(&pair.source, "t", 20..30);
    pair.await_copy("t");
}

#[test]
fn a_promotion_waits_for_the_sources_consumers_and_transactions() {
    let pair = Pair::new("mirror-busy");
    let _mirror = pair.mirror("t");
    let mut member = seedlog();
    member
        .args(words("consume t --group g --accept-loss -b"))
        .arg(&pair.source.address);
    let mut member = spawned(&mut member);
    pair.await_copy("t");
    wait_for_output(&pair.target, "group ls", "g\t");
    assert!(failed(&pair.tried("promote t")).contains("group g still reads"));
    stop(&mut member, "-TERM");
    let mut open = crate::http::web::open_import(&pair.source, "open\n");
    let refusal = until(
        || failed(&pair.tried("promote t")),
        |it| it.contains("a transaction is open"),
    );
    assert!(refusal.contains("nothing is promoted"), "{refusal}");
    drop(open.stdin.take());
    assert!(ended(open).status.success());
    printed(&pair.tried("promote t"));
    assert_eq!(records(&pair.target, "t"), records(&pair.source, "t"));
}

#[test]
fn a_forced_promotion_needs_no_source_and_may_skip_offsets() {
    let mut pair = Pair::new("mirror-forced");
    let _mirror = pair.mirror("t");
    pair.await_copy("t");
    let copied = records(&pair.target, "t");
    stop(&mut pair.source, "-KILL");
    cannot_reach_source(&pair.tried("promote t"), "refused");
    let promoted = run(&pair.target, "mirror promote t --force --skip 1000 -o json");
    let end = |it: &str| serde_json::from_str::<Value>(it).ok()?["end"].as_i64();
    assert_eq!(promoted.lines().map(end).sum::<Option<i64>>(), Some(20));
    assert_eq!(records(&pair.target, "t"), copied);
    write(&pair.target, "t", 0..1);
    let next = run(&pair.target, "consume t --from 1000 --until-end");
    assert_eq!(next, "0\n");
    let late = failed(&tried(&pair.target, "mirror promote t --force --skip 1"));
    assert!(late.contains("cannot skip"), "{late}");
}

#[test]
fn both_sides_may_need_tls_and_a_login_and_acls_follow() {
    let site = Site::new("mirror-secure");
    let [source, target] = ["source", "target"].map(|name| {
        let broker = started(dev_for_groups(&site.0.join(name)).arg("--secure"));
        let settings = site.0.join(name).join("secure/client.properties");
        (broker, settings.display().to_string())
    });
    let on = |(broker, settings): &(Broker, String), line: &str| {
        run(broker, &format!("{line} --command-config {settings}"))
    };
    client_with(
        &source.0,
        &["produce", "t", "--command-config", &source.1],
        b"kept\n",
    );
    on(&source, "acl add --allow app-1 --topic t --operation read");
    on(&source, "acl add --allow app-1 --cluster --operation alter");
    on(&source, "acl add --allow other --topic t --operation read");
    on(&target, "acl add --allow app-2 --topic t --operation write");
    on(
        &target,
        "acl add --allow app-mirror --topic t --cluster --operation all",
    );
    let command = |flags: &str| {
        let mut command = seedlog();
        command.args(words(&format!(
            "mirror run t --acls User:app-* --from {} -b {} --command-config {}{flags}",
            source.0.address, target.0.address, target.1
        )));
        command
    };
    cannot_reach_source(&output_of(&mut command("")), "expects TLS");
    let _mirror = running(
        &site,
        command(&format!(" --from-command-config {}", source.1)),
    );
    says(&site, "caught up");
    says(&site, "ACLs: added");
    assert_eq!(on(&target, "consume t --until-end"), "kept\n");
    let acls = on(&target, "acl ls");
    let counts = ["app-1", "READ", "app-mirror", "\n"].map(|it| acls.matches(it).count());
    assert_eq!(counts, [1, 1, 2, 3], "{acls}");
}

#[test]
fn mistakes_are_named() {
    let pair = Pair::new("mirror-mistakes");
    let itself = format!("mirror run t --from {}", pair.source.address);
    assert!(failed(&tried(&pair.source, &itself)).contains("the same cluster"));
    assert!(failed(&pair.tried("promote t")).contains("no topic of the target fits t"));
    assert!(failed(&tried(&pair.target, "mirror status t")).contains("no mirror topic fits t"));
    let out = pair.tried("verify t");
    assert!(String::from_utf8_lossy(&out.stdout).contains("the target has no copy"));
    failed(&out);
    run(&pair.target, "topic create t");
    assert!(failed(&pair.tried("promote t")).contains("an ordinary topic"));
    failed(&pair.tried("verify t"));
    run(&pair.target, "cluster downgrade --to 8");
    assert!(failed(&pair.tried("run t")).contains("seedlog cluster upgrade"));
}
