//! Tests of consumer instances.

use serde_json::{Value, json};

use super::web::*;
use crate::process::*;
use crate::security::Site;

/// Creates an instance in the group `g`, and returns its path.
fn instance(web: &Web, name: &str, auto_commit: bool) -> String {
    let config = json!({"name": name, "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": auto_commit});
    let told = web.post("/consumers/g", config).ok();
    let path = format!("/consumers/g/instances/{name}");
    assert_eq!(told["base_uri"], format!("http://{}{path}", web.address));
    path
}

fn poll(web: &Web, instance: &str) -> Value {
    column(
        &web.get(&format!("{instance}/records?timeout=30000")).ok(),
        "value",
    )
}

fn committed(web: &Web, instance: &str) -> Value {
    let body = json!({"partitions": [{"topic": "t", "partition": 0}]}).to_string();
    column(
        &web.send(&format!("GET {instance}/offsets"), body.as_bytes())
            .ok()["offsets"],
        "offset",
    )
}

#[test]
fn an_automatic_commit_covers_only_what_the_client_has_come_back_from() {
    let site = Site::new("http-auto-commit");
    let (_broker, webs) = brokers(&site, 1, "");
    let (web, write) = (&webs[0], |it| {
        webs[0].post("/topics/t", values(&[json!(it)])).ok()
    });
    write(0);
    let one = instance(web, "one", true);
    web.post("/consumers/g", json!({"name": "one"}))
        .fails(40902, "exists");
    web.get(&format!("{one}/records"))
        .fails(40903, "no subscription");
    web.post(
        &format!("{one}/subscription"),
        json!({"topic_pattern": "("}),
    )
    .fails(42206, "REGULAR");
    web.post(
        &format!("{one}/subscription"),
        json!({"topic_pattern": "t.*"}),
    )
    .ok();
    assert_eq!(
        (poll(web, &one), committed(web, &one)),
        (json!([0]), json!([0]))
    );
    write(1);
    assert_eq!(
        (poll(web, &one), committed(web, &one)),
        (json!([1]), json!([1]))
    );
    web.with("User-Agent: Mozilla/5.0\r\nContent-Type: text/plain")
        .get(&format!("{one}/records"))
        .fails(40301, "browser");
    web.with("Accept: application/vnd.kafka.binary.v2+json")
        .get(&format!("{one}/records"))
        .fails(40601, "format");
    web.send(&format!("DELETE {one}"), &[]).ok();
    web.get(&format!("{one}/records"))
        .fails(40403, "no such instance");
    write(2);
    let next = instance(web, "next", true);
    web.post(&format!("{next}/subscription"), json!({"topics": ["t"]}))
        .ok();
    assert_eq!(poll(web, &next), json!([2]));
}

#[test]
fn an_instance_seeks_and_commits_by_hand() {
    let site = Site::new("http-manual");
    let (_broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    web.post("/topics/t", values(&[json!(0), json!(1), json!(2)]))
        .ok();
    let one = instance(web, "one", false);
    let post = |rest: &str, body: &Value| web.post(&format!("{one}/{rest}"), body.clone());
    let partitions = json!({"partitions": [{"topic": "t", "partition": 0}]});
    let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1}]});
    post("positions", &offsets).fails(40903, "not assigned");
    post("assignments", &partitions).ok();
    post("subscription", &json!({"topics": ["t"]})).fails(40903, "cannot subscribe");
    post("positions", &offsets).ok();
    assert_eq!(poll(web, &one), json!([1, 2]));
    post("positions/beginning", &partitions).ok();
    assert_eq!(
        (poll(web, &one), committed(web, &one)),
        (json!([0, 1, 2]), json!([]))
    );
    post("offsets", &offsets).ok();
    assert_eq!(committed(web, &one), json!([2]));
    web.send(&format!("POST {one}/offsets"), &[]).ok();
    assert_eq!(committed(web, &one), json!([3]));
}

#[test]
fn instances_at_two_brokers_share_the_partitions_between_their_polls() {
    let site = Site::new("http-group");
    let (broker, webs) = brokers(&site, 3, "");
    client(&broker, &words("topic create t --partitions 2"));
    let both = [
        (&webs[0], instance(&webs[0], "a", true)),
        (&webs[1], instance(&webs[1], "b", true)),
    ];
    for (web, path) in &both {
        web.post(&format!("{path}/subscription"), json!({"topics": ["t"]}))
            .ok();
    }
    let owned = |(web, path): &(&Web, String)| {
        column(
            &web.get(&format!("{path}/assignments")).ok()["partitions"],
            "partition",
        )
    };
    until(
        || format!("{}{}", owned(&both[0]), owned(&both[1])),
        |it| it == "[0][1]" || it == "[1][0]",
    );
    let records = json!({"records": [{"partition": 0, "value": 0}, {"partition": 1, "value": 1}]});
    webs[2].post("/topics/t", records).ok();
    for it in &both {
        assert_eq!(poll(it.0, &it.1), owned(it));
    }
    webs[0].send(&format!("DELETE {}", both[0].1), &[]).ok();
    until(|| owned(&both[1]).to_string(), |it| it == "[0,1]");
}

#[test]
fn an_instance_leaves_its_group_before_its_broker_stops() {
    let site = Site::new("http-stop");
    let (mut broker, webs) = brokers(&site, 1, "");
    webs[0].post("/topics/t", values(&[json!(0)])).ok();
    let one = instance(&webs[0], "one", true);
    webs[0]
        .post(&format!("{one}/subscription"), json!({"topics": ["t"]}))
        .ok();
    assert!(client(&broker, &words("group describe g")).contains("members=1"));
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let (broker, _) = brokers(&site, 1, "");
    assert!(client(&broker, &words("group describe g")).contains("members=0"));
}
