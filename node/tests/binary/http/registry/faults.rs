//! Tests of what happens to the registry when its topic is altered, unavailable, damaged or set back.

use std::fs;
use std::process::Command;
use std::time::Instant;

use seedlog_core::image::SCHEMAS_TOPIC;

use super::*;
use crate::access::assert_fails;
use crate::http::web::*;
use crate::process::*;
use crate::security::Site;

#[test]
fn no_client_writes_trims_or_grows_the_topic_and_its_deletion_empties_the_registry() {
    let site = Site::new("registry-topic");
    let (broker, webs) = brokers(
        &site,
        1,
        "--config log.retention.ms=1 --config message.max.bytes=100",
    );
    let web = &webs[0];
    for name in [SCHEMAS_TOPIC, "__seedlog.schemas"] {
        assert_fails(&broker, &format!("topic create {name}"), 1, "reserved");
    }
    register(web, "s", &ints(&["a"]));
    web.post(&format!("/topics/{SCHEMAS_TOPIC}"), values(&[json!(1)]))
        .fails(42206, "INVALID_TOPIC");
    assert_fails(
        &broker,
        &format!("topic trim {SCHEMAS_TOPIC} --to end --execute"),
        1,
        "internal",
    );
    assert_fails(
        &broker,
        &format!("topic alter {SCHEMAS_TOPIC} -p 2"),
        1,
        "cannot grow",
    );
    assert_fails(&broker, &format!("produce {SCHEMAS_TOPIC}"), 1, "internal");
    assert_fails(
        &broker,
        &format!("topic rm {SCHEMAS_TOPIC}"),
        1,
        "not confirmed",
    );
    assert_eq!(web.get("/subjects").ok(), json!(["s"]));
    client(&broker, &["topic", "rm", SCHEMAS_TOPIC, "--yes"]);
    assert_eq!(web.get("/subjects").ok(), json!([]));
    register(web, "other", &ints(&["a"]));
}

#[test]
fn without_a_leader_known_schemas_are_served_and_nothing_is_called_absent() {
    let cluster = seedlog_test::Cluster::start_with(seedlog().arg("chaos")).expect("started");
    let urls = cluster.registry().split(',');
    let webs = Vec::from_iter(urls.map(|it| Web::at(it.trim_start_matches("http://"))));
    let (schema, other) = (ints(&["a"]), ints(&[]));
    let id = register(&webs[1], "s", &schema);
    let described = output_of(seedlog().args([
        "topic",
        "describe",
        SCHEMAS_TOPIC,
        "-b",
        cluster.bootstrap(),
    ]));
    let described = String::from_utf8_lossy(&described.stdout);
    let follower = (0..3)
        .find(|it| !described.contains(&format!("leader={it} ")))
        .expect("three");
    let web = &webs[follower];
    web.get("/subjects").ok();
    for node in (0..3).filter(|it| *it != follower) {
        cluster.fault(&format!("pause n{node}")).expect("struck");
    }
    assert_eq!(
        web.get(&format!("/schemas/ids/{id}")).ok()["schema"],
        schema
    );
    assert_eq!(register(web, "s", &schema), id);
    web.get(&format!("/schemas/ids/{}", id + 1))
        .fails(50002, "timed out");
    offer(web, "s", "AVRO", &other).fails(50002, "timed out");
    cluster.heal().expect("healed");
    until(
        || offer(web, "s", "AVRO", &other).status.to_string(),
        |it| it == "200",
    );
    assert_eq!(webs[2].get("/subjects/s/versions").ok(), json!([1, 2]));
}

/// Producers still write the ids that the backup lacks.
#[test]
fn after_a_restore_a_lost_id_names_no_other_schema() {
    let site = Site::new("registry-restore");
    let (data, backup) = (site.0.join("data"), site.0.join("backup"));
    let (mut broker, webs) = brokers(&site, 1, "");
    let kept = register(&webs[0], "kept", &ints(&["a"]));
    let registered_at = Instant::now();
    stop(&mut broker, "-KILL");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &backup])
            .status()
            .expect("run")
            .success()
    );
    let (mut broker, webs) = brokers(&site, 1, "");
    let lost = ["b", "c"].map(|it| register(&webs[0], it, &ints(&[it])));
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    fs::remove_dir_all(&data)
        .and_then(|()| fs::rename(&backup, &data))
        .expect("restored");
    // The promise holds once a second has passed for each id.
    until(String::new, |_| {
        registered_at.elapsed().as_secs() as i64 >= lost[1] - kept
    });
    let (_broker, webs) = brokers(&site, 1, "");
    assert_eq!(webs[0].get("/subjects").ok(), json!(["kept"]));
    assert!(register(&webs[0], "new", &ints(&["d"])) > lost[1]);
}

#[test]
fn a_damaged_record_is_an_error_and_no_missing_schema() {
    let site = Site::new("registry-damage");
    let (mut broker, webs) = brokers(&site, 1, "");
    register(&webs[0], "s", &ints(&["damaged_field"]));
    // These fill the journal several times, so a checkpoint moves the first record into a segment.
    for nth in 0..40 {
        let schema = json!({"type": "int", "doc": nth.to_string().repeat(10_000)});
        register(&webs[0], "filler", &schema.to_string());
    }
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let mut damaged = 0;
    for (path, mut bytes) in contents(&site.0.join("data")) {
        let found = bytes.windows(13).position(|it| it == b"damaged_field");
        if let Some(at) = found.filter(|_| !path.to_string_lossy().ends_with(".ring")) {
            bytes[at] ^= 1;
            fs::write(path, bytes).expect("written");
            damaged += 1;
        }
    }
    assert_eq!(damaged, 1);
    let (_broker, webs) = brokers(&site, 1, "--metrics-port 0");
    for path in ["/schemas/ids/1", "/subjects"] {
        webs[0].get(path).fails(50001, SCHEMAS_TOPIC);
    }
    offer(&webs[0], "other", "AVRO", r#""int""#).fails(50001, SCHEMAS_TOPIC);
    site.logged(&["event=registry_unreadable"]);
    site.scraped("seedlog_registry_unreadable 1");
}

#[test]
fn after_the_topic_was_deleted_no_broker_goes_on_decoding_with_its_schemas() {
    let site = Site::new("registry-stale");
    let (broker, webs) = brokers(&site, 3, "");
    register(&webs[0], "t-value", &ints(&["old"]));
    webs[0]
        .post(
            &webs[0].v3_path("t"),
            json!({"value": {"data": {"old": 1}}}),
        )
        .ok();
    let read = || {
        webs[1]
            .get("/topics/t/partitions/0/records?format=decoded")
            .body[0]["value"]
            .to_string()
    };
    assert_eq!(read(), r#"{"old":1}"#);
    client(&broker, &["topic", "rm", SCHEMAS_TOPIC, "--yes"]);
    assert_eq!(register(&webs[0], "t-value", &ints(&["new"])), 1);
    until(read, |it| it == r#"{"new":1}"#);
}
