//! Tests of the broker's log: its start and stop, admin requests, rebalances and a failover.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use seedlog_core::api::*;
use serde_json::{Value, json};

use crate::cluster::member;
use crate::process::*;

pub fn logging_to<'a>(command: &'a mut Command, log: &Path) -> &'a mut Command {
    fs::create_dir_all(log.parent().expect("a directory")).expect("made");
    command
        .args(["--log-format", "json"])
        .stderr(File::create(log).expect("made"))
}

/// Waits for a line that has these fields, and returns it. Every complete line must be JSON.
pub fn event(log: &Path, fields: Value) -> Value {
    let fields = fields.as_object().expect("an object");
    let find = |text: &str| {
        let lines = text.split_inclusive('\n').filter(|it| it.ends_with('\n'));
        let mut objects = lines.map(|it| serde_json::from_str::<Value>(it).expect(it));
        objects.rfind(|it| fields.iter().all(|(name, value)| it[name] == *value))
    };
    let text = until(
        || fs::read_to_string(log).expect("read"),
        |it| find(it).is_some(),
    );
    find(&text).expect("found")
}

#[test]
fn a_start_says_what_its_memory_limit_leaves_for_the_pools() {
    let root = scratch_dir("memory-limit");
    let (mut command, log) = (dev(&root.join("data")), root.join("log"));
    command.args(["--shards=2", "--config=memory.limit.bytes=576MiB"]);
    let _broker = started(logging_to(&mut command, &log));
    let line = json!({"event": "starting", "memory_limit_bytes": 576 << 20, "response_pool_bytes": 96 << 20});
    event(&log, line);
}

#[test]
fn a_start_says_how_the_last_run_ended() {
    let root = scratch_dir("last-run");
    let (data, log) = (root.join("data"), root.join("log"));
    let start = |last_run: &str| {
        let broker = started(logging_to(&mut dev(&data), &log));
        let starting = json!({"event": "starting", "last_run": last_run, "node": 0, "listen": [broker.address]});
        let line = event(&log, starting);
        assert_eq!(line["version"], env!("CARGO_PKG_VERSION"));
        event(&log, json!({"event": "ready"}));
        (broker, line["message"].to_string())
    };
    assert_eq!(stop(&mut start("unknown").0, "-TERM"), Some(0));
    event(&log, json!({"event": "stopped"}));
    assert_eq!(stop(&mut start("clean").0, "-KILL"), None);
    let (mut broker, _) = start("killed");
    fs::rename(data.join("local-store"), root.join("moved")).expect("moved");
    assert_eq!(broker.process.wait().expect("ended").code(), Some(1));
    fs::rename(root.join("moved"), data.join("local-store")).expect("moved");
    let (mut broker, message) = start("failed");
    assert!(
        message.contains("local-store: this path was removed"),
        "{message}"
    );
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));

    let mut quiet = started(logging_to(dev(&data).args(["--log-level", "warn"]), &log));
    assert_eq!(stop(&mut quiet, "-TERM"), Some(0));
    assert_eq!(fs::read_to_string(&log).expect("read"), "");
    fs::remove_dir_all(&root).expect("removed");
}

fn a_classic_member_joins_and_falls_silent(broker: &Broker, log: &Path) {
    let hostile = "old\n\u{1b}[2J\"";
    let join = JoinGroupRequest {
        group_id: hostile.into(),
        group_instance_id: Some("static".into()),
        session_timeout_ms: 50,
        rebalance_timeout_ms: 600_000,
        protocol_type: "test".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let join = Request::JoinGroup(join);
    until(
        || format!("{:?}", call(broker, &join)),
        |it| it.contains("error: None"),
    );
    let joined = event(
        log,
        json!({"group": hostile, "cause": "joined", "epoch": 1}),
    );
    event(
        log,
        json!({"group": hostile, "cause": "session_timeout", "member": joined["member"]}),
    );
}

#[test]
fn admin_requests_name_their_client_and_rebalances_their_cause() {
    let root = scratch_dir("causes");
    let log = root.join("log");
    let mut command = dev_for_groups(&root.join("data"));
    command.args(["--config", "group.min.session.timeout.ms=1"]);
    let broker = started(logging_to(&mut command, &log));
    client(&broker, &words("topic create t -c retention.ms=5000000"));
    let line = event(
        &log,
        json!({"api": "CreateTopics", "result": "ok", "client_id": "seedlog-cli"}),
    );
    assert_eq!(
        line["message"],
        "a client asked to create topic t (retention.ms=5000000)"
    );
    assert!(
        line["client_address"].to_string().contains("127.0.0.1:"),
        "{line}"
    );
    client_refused(&broker, &words("topic create t"));
    event(
        &log,
        json!({"api": "CreateTopics", "result": "TOPIC_ALREADY_EXISTS"}),
    );

    client_refused(&broker, &words("topic create u -c s3.access.key=hunter2"));
    let line = event(&log, json!({"result": "INVALID_CONFIG"})).to_string();
    assert!(line.contains("s3.access.key=[hidden]"), "{line}");

    let mut consumer = seedlog();
    let consumer = spawned(
        consumer
            .args(words("consume t -g new --accept-loss -b"))
            .arg(&broker.address),
    );
    let joined = event(
        &log,
        json!({"event": "rebalance", "group": "new", "cause": "joined"}),
    );
    client(&broker, &words("topic alter t --partitions 2"));
    event(&log, json!({"group": "new", "cause": "topics_changed"}));
    send(&consumer, "-INT");
    event(
        &log,
        json!({"group": "new", "cause": "left", "member": joined["member"]}),
    );

    a_classic_member_joins_and_falls_silent(&broker, &log);
    drop((consumer, broker));
    fs::remove_dir_all(&root).expect("removed");
}

#[test]
fn a_survivor_logs_a_failover_with_its_reasons_in_a_few_lines() {
    let root = scratch_dir("failover");
    let log = |id: usize| root.join(format!("log-{id}"));
    let start = |id: usize| {
        let flags = "--cluster-id test --format-if-empty --shards 1";
        spawned(logging_to(
            &mut member(&root.join(id.to_string()), 8850, id, flags),
            &log(id),
        ))
    };
    let mut brokers = [1, 2, 3].map(start).map(ready);
    client(&brokers[0], &words("cluster health --wait"));
    client(&brokers[0], &words("topic create t -p 90 -r 3"));
    client(&brokers[0], &words("cluster health --wait --strict"));
    let controller = event(&log(1), json!({"event": "controller_elected"}))["controller"].as_u64();
    let victim = controller.expect("an id") as usize;
    let survivor = &log(victim % 3 + 1);
    assert_eq!(stop(&mut brokers[victim - 1], "-KILL"), None);
    let elected = event(
        survivor,
        json!({"event": "controller_elected", "former": victim}),
    );
    assert!(
        elected["message"]
            .to_string()
            .contains(&format!("elected after controller {victim} has ")),
        "{elected}"
    );
    event(
        survivor,
        json!({"event": "broker_fenced", "node": victim, "level": "WARN"}),
    );
    event(survivor, json!({"event": "leader_changed", "from": victim}));
    event(survivor, json!({"event": "isr_shrunk", "node": victim}));
    let lines = fs::read_to_string(survivor).expect("read");
    assert!(lines.lines().count() < 90, "{lines}");
    let back = ready(start(victim));
    event(
        survivor,
        json!({"event": "broker_unfenced", "node": victim, "restarted": true}),
    );
    event(survivor, json!({"event": "isr_expanded", "node": victim}));
    drop((back, brokers));
    fs::remove_dir_all(&root).expect("removed");
}
