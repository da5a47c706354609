//! Tests of what a client of Confluent's REST Proxy expects of the admin routes.

use serde_json::{Value, json};

use super::access::{as_user, secured};
use super::admin::ask;
use super::web::*;
use crate::process::*;
use crate::security::{PASSWORD, Site};

/// Follows a URL of a response.
fn follow(web: &Web, url: &str) -> Value {
    let (_, path) = url.split_once(&web.address).expect("this listener's URL");
    web.get(path).ok()
}

fn related(web: &Web, link: &Value) -> Value {
    follow(web, link["related"].as_str().expect("a link"))
}

#[test]
fn one_config_is_read_set_and_reset() {
    let site = Site::new("confluent-configs");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    client(&broker, &words("topic create t"));
    let send = |method: &str, path: &str, body| ask(web, &format!("{method} topics/{path}"), &body);
    let read = || send("GET", "t/configs/retention.ms", Value::Null).ok();
    let default = read();
    assert_eq!(
        follow(web, default["metadata"]["self"].as_str().expect("a URL")),
        default
    );
    assert_eq!(
        send("PUT", "t/configs/retention.ms", json!({"value": "1h"})).status,
        204
    );
    until(|| read()["value"].to_string(), |it| it == "\"3600000\"");
    send("PUT", "t/configs/retention.ms", json!({})).fails(42206, "value");
    send("PUT", "t/configs/retention.ms", json!({"value": "soon"})).fails(42206, "INVALID_CONFIG");
    assert_eq!(
        send("DELETE", "t/configs/retention.ms", Value::Null).status,
        204
    );
    until(|| (read() == default).to_string(), |it| it == "true");
    for (method, body) in [
        ("GET", Value::Null),
        ("PUT", json!({"value": "1"})),
        ("DELETE", Value::Null),
    ] {
        send(method, "t/configs/retention", body.clone()).fails(404, "has no config retention");
        send(method, "absent/configs/retention.ms", body).fails(40401, "absent");
    }
}

#[test]
fn a_creation_takes_the_forms_of_the_proxy_and_gives_its_codes() {
    let site = Site::new("confluent-creations");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    let create = |body| ask(web, "POST topics", &body);
    create(json!({"topic_name": "t", "replication_factor": 2}))
        .fails(40002, "INVALID_REPLICATION_FACTOR");
    let node = &web.get("/brokers").ok()["brokers"];
    let assigned = |partitions| json!({"topic_name": "t", "partitions_count": partitions, "replication_factor": 1, "replicas_assignments": {"0": node, "1": node}});
    create(assigned(3)).fails(42206, "means partitions_count 2");
    let created = create(assigned(2));
    let own = created.body["metadata"]["self"].as_str().expect("a URL");
    assert!(
        created
            .head
            .contains(&format!("location: {}", own.to_lowercase())),
        "{created:?}"
    );
    assert_eq!(created.body["partitions_count"], 2);
    ask(web, "PATCH topics/t", &json!({"partitions_count": 2})).fails(40002, "INVALID_PARTITIONS");

    client(&broker, &words("acl mode log"));
    let acl = json!({
        "resource_type": "topic", "resource_name": "t", "pattern_type": "literal", "principal": "User:ann", "host": "*",
        "operation": "read", "permission": "allow",
    });
    let created = ask(web, "POST acls", &acl);
    let filter = "/acls?permission=allow&principal=user%3aann&operation=read";
    assert!(
        created.status == 201 && created.head.contains(filter),
        "{created:?}"
    );
}

#[test]
fn each_link_leads_to_a_list_with_the_rights_of_the_client() {
    let site = Site::new("confluent-links");
    let (run, webs) = secured(&site);
    run("topic create t -r 1");
    run("group reset g --topic t --to 0 --execute");
    run("acl add --allow ann --topic t --operation read");
    run(&format!(
        "user set ann --password-file {}",
        site.0.join("password").display()
    ));
    let [admin, ann] = ["admin", "ann"].map(|it| as_user(&webs[1], it, PASSWORD));
    until(|| ann.get("/topics").status.to_string(), |it| it == "200");
    let cluster = admin.get("/v3/clusters").ok()["data"][0].take();
    for (link, field, wanted) in [
        ("acls", "principal", json!(["User:ann"])),
        (
            "brokers",
            "broker_id",
            admin.get("/brokers").ok()["brokers"].take(),
        ),
        ("consumer_groups", "consumer_group_id", json!(["g"])),
        ("consumer_groups", "state", json!(["EMPTY"])),
        ("topics", "topic_name", json!(["t"])),
        ("partition_reassignments", "topic_name", json!([])),
    ] {
        assert_eq!(
            column(&related(&admin, &cluster[link])["data"], field),
            wanted,
            "{link}"
        );
    }
    assert!(
        related(&admin, &cluster["broker_configs"])
            .to_string()
            .contains("super.users")
    );
    assert_eq!(
        related(&ann, &cluster["consumer_groups"])["data"],
        json!([])
    );
    let get = |web, path: &str| ask(web, &format!("GET {path}"), &Value::Null);
    get(&ann, "broker-configs").fails(40301, "DESCRIBE_CONFIGS on the cluster");
    get(&ann, "topics/-/partitions/-/reassignment").fails(40301, "DESCRIBE on the cluster");

    let granted = json!(["READ", "DESCRIBE"]);
    let topic = get(&ann, "topics/t?include_authorized_operations=true").ok();
    assert_eq!(topic["authorized_operations"], granted);
    let listed = get(&ann, "topics?includeAuthorizedOperations=True").ok();
    assert_eq!(listed["data"][0]["authorized_operations"], granted);
    assert_eq!(
        get(&ann, "topics/t").ok().get("authorized_operations"),
        None
    );
    assert_eq!(
        related(&admin, &topic["partition_reassignments"])["data"],
        json!([])
    );
}
