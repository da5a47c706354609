//! Tests of the routes that change the cluster: who may call them, what they do, and what the log says of them.

use std::io::{Read, Write};
use std::net::TcpStream;

use seedlog_core::api::{InitProducerIdRequest, Request};
use seedlog_net::client::Connection;
use serde_json::{Value, json};

use super::access::{as_user, secured};
use super::web::*;
use crate::process::*;
use crate::security::{PASSWORD, Site};

/// Sends a request to a path below the cluster.
pub fn ask(web: &Web, line: &str, body: &Value) -> Answer {
    let below = web.v3_path("t").replace("topics/t/records", "");
    web.send(
        &line.replacen(' ', &format!(" {below}"), 1),
        body.to_string().as_bytes(),
    )
}

/// Each change: its request, its body, the right that it needs, and its words in the log.
const CHANGES: &str = r#"POST topics | {"topic_name": "t"} | CREATE on topic t | create topic t
PATCH topics/t | {"partitions_count": 2} | ALTER on topic t | grow topic t to 2
POST topics/t/configs:alter | {"data": [{"name": "retention.ms", "value": "7d"}]} | ALTER_CONFIGS on topic t | retention.ms=604800000
PUT topics/t/configs/segment.ms | {"value": "1h"} | ALTER_CONFIGS on topic t | segment.ms=3600000
DELETE topics/t/configs/segment.ms | null | ALTER_CONFIGS on topic t | delete segment.ms
POST topics/t/records:delete | {"to": "end"} | DELETE on topic t | delete records of t
POST consumer-groups:reset | {"consumer_group_id": "g", "topic_name": "t", "to": "end"} | READ on group g | reset the offsets of group g
POST consumer-groups:delete | {"consumer_group_id": "g"} | DELETE on group g | delete group g
POST users:alter | {"name": "ann", "password": "hunter2"} | ALTER on the cluster | password of ann
POST users:delete | {"name": "ann"} | ALTER on the cluster | delete the SCRAM
POST quotas:alter | {"entity": {"user": "ann"}, "data": [{"name": "producer_byte_rate", "value": "1KiB"}]} | ALTER_CONFIGS on the cluster | producer_byte_rate=1024
POST acls | {$ACL, "operation": "READ"} | ALTER on the cluster | User:ann from * READ
POST acls:batch | {"data": [{$ACL, "operation": "WRITE"}]} | ALTER on the cluster | User:ann from * WRITE
DELETE acls?resource_type=ANY&pattern_type=ANY&operation=READ&permission=ANY | null | ALTER on the cluster | delete the ACLs that match
DELETE topics/t | null | DELETE on topic t | delete topic t"#;
const ACL: &str = r#""resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL",
    "principal": "User:ann", "host": "*", "permission": "ALLOW""#;

fn changes() -> impl Iterator<Item = [&'static str; 4]> {
    let columns = |row: &'static str| Vec::from_iter(row.split(" | ")).try_into().unwrap();
    CHANGES.lines().map(columns)
}

fn parsed(body: &str) -> Value {
    serde_json::from_str(&body.replace("$ACL", ACL)).unwrap()
}

#[test]
fn a_change_needs_the_option_admin_and_no_other_origin() {
    let site = Site::new("http-admin-gate");
    let broker = site.start("", "--listener http://127.0.0.1:0?console");
    let closed = &listeners(&site, 1)[0];
    let other = Site::new("http-admin-origin");
    let _other = other.start(
        "",
        "--listener http://127.0.0.1:0?admin&origins=https://app.example",
    );
    let open = &listeners(&other, 1)[0];
    let abort = ["POST transactions:abort", "{}", "", ""];
    for [line, body, ..] in changes().chain([abort]) {
        let body = parsed(body);
        ask(closed, line, &body).fails(40301, "the option admin");
        ask(&open.with("Origin: https://app.example"), line, &body).fails(40301, "another origin");
    }
    client(&broker, &words("topic create t"));
    assert_eq!(
        ask(open, "POST topics", &json!({"topic_name": "t"})).status,
        201
    );
    ask(open, "POST topics", &json!({"topic_name": "t"})).fails(40002, "TOPIC_ALREADY_EXISTS");
    assert_eq!(
        column(
            &ask(closed, "GET topics", &Value::Null).ok()["data"],
            "topic_name"
        ),
        json!(["t"])
    );
    assert_eq!(closed.get("/health").ok(), json!({"status": "ready"}));
}

#[test]
fn a_change_refuses_what_it_would_ignore() {
    let site = Site::new("http-admin-ignored");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    client_with(&broker, &words("produce t"), b"a\nb\n");
    for [line, body, ..] in changes() {
        let mark = if line.contains('?') { '&' } else { '?' };
        let dry_run = format!("{line}{mark}validate_only=true");
        ask(web, &dry_run, &parsed(body)).fails(42206, "no parameter validate_only");
        if line.starts_with("DELETE") {
            ask(web, line, &json!({"validate_only": true})).fails(42206, "takes no body");
        }
    }
    let twice =
        json!({"offsets": [{"partition_id": 0, "offset": 0}, {"partition_id": 0, "offset": 2}]});
    ask(web, "POST topics/t/records:delete", &twice).fails(42206, "t/0 is given twice");
    let offsets = [0, 2].map(|it| json!({"topic_name": "t", "partition_id": 0, "offset": it}));
    let twice = json!({"consumer_group_id": "g", "offsets": offsets});
    ask(web, "POST consumer-groups:reset", &twice).fails(42206, "t/0 is given twice");
    let unset = json!({"consumer_group_id": "", "topic_name": "t", "to": "end"});
    ask(web, "POST consumer-groups:reset", &unset).fails(42206, "is empty");
    let misspelt = json!({"data": [{"name": "retention.m", "operation": "DELETE"}]});
    ask(web, "POST topics/t/configs:alter", &misspelt).fails(404, "no config retention.m");
    let twice = r#"{"entity": {"user": "ann", "user": null}, "data": [{"name": "producer_byte_rate", "value": 1}]}"#;
    let quotas = web.v3_path("t").replace("topics/t/records", "quotas:alter");
    (web.send(&format!("POST {quotas}"), twice.as_bytes())).fails(42206, "given twice");
    assert_eq!(client(&broker, &words("consume t --until-end")), "a\nb\n");
}

#[test]
fn behind_a_proxy_that_rewrites_the_host_only_the_own_page_changes_the_cluster() {
    let site = Site::new("http-admin-proxy");
    let _broker = site.start(
        "",
        "--listener http://127.0.0.1:0?admin&advertise=http://log.example:80",
    );
    let web = &listeners(&site, 1)[0];
    for (origin, fetch_site, status) in [
        ("https://proxy.example", Some("same-origin"), 200),
        ("https://proxy.example", Some("same-site"), 403),
        ("http://proxy.example", None, 403),
        ("http://log.example", None, 200),
        ("http://log.example", Some("cross-site"), 403),
        ("http://log.example:81", None, 403),
    ] {
        let mut page = web.with(&format!("Origin: {origin}"));
        if let Some(it) = fetch_site {
            page = page.with(&format!("Sec-Fetch-Site: {it}"));
        }
        let path = web.v3_path("t").replace("/t/records", "");
        let answer = page.post(&path, json!({"topic_name": "t", "validate_only": true}));
        assert_eq!(answer.status, status, "{origin} {fetch_site:?}");
    }
    let rebound = web.with("Host: rebound.example\r\nSec-Fetch-Site: same-origin");
    rebound.get("/topics").fails(421, "rebound.example");
}

#[test]
fn a_change_is_refused_with_its_right_or_else_is_logged() {
    let site = Site::new("http-admin-rights");
    let (run, webs) = secured(&site);
    run(&format!(
        "user set eve --password-file {}",
        site.0.join("password").display()
    ));
    let [admin, eve] = ["admin", "eve"].map(|it| as_user(&webs[1], it, PASSWORD));
    until(|| eve.get("/topics").status.to_string(), |it| it == "200");
    for [line, body, right, logged] in changes() {
        let body = parsed(body);
        ask(&eve, line, &body).fails(40301, right);
        ask(&admin, line, &body).ok();
        let log = site.logged(&[
            "event=admin_request",
            "result=ok",
            "principal=User:admin",
            logged,
        ]);
        assert!(!log.contains("hunter2"));
    }
    let check = |query: &str| {
        let verdict = ask(
            &admin,
            &format!("GET acls:check?resource_type=TOPIC&resource_name=t&{query}"),
            &Value::Null,
        )
        .ok();
        json!([
            verdict["is_granted"],
            verdict["decided_by"],
            verdict["acl"]["operation"]
        ])
    };
    assert_eq!(
        check("principal=User:ann&operation=DESCRIBE"),
        json!([true, "ACL", "WRITE"])
    );
    assert_eq!(
        check("principal=User:ann&operation=READ"),
        json!([false, "NO_ACL", null])
    );
    assert_eq!(
        check("principal=User:admin&operation=READ"),
        json!([true, "SUPER_USER", null])
    );
    run("acl add --deny * --topic t --prefixed --operation all --host 10.0.0.0/8");
    until(
        || check("principal=User:ann&operation=WRITE&host=10.1.2.3").to_string(),
        |it| it == r#"[false,"ACL","ALL"]"#,
    );
    assert_eq!(
        check("principal=User:ann&operation=WRITE&host=11.1.2.3"),
        json!([true, "ACL", "WRITE"])
    );
    let misspelt = "DELETE acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY&principle=User:x";
    ask(&admin, misspelt, &Value::Null).fails(42206, "principle");
    eve.get("/ui/api/broker?id=3").ok()["missing"]["connections"]
        .as_object()
        .expect("denied");
    assert!(admin.get("/ui/api/broker?id=3").ok()["connections"]["limit"].as_u64() > Some(0));
}

#[test]
fn a_preview_changes_nothing_and_an_abort_fences_its_producer() {
    let site = Site::new("http-admin-effects");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    client_with(&broker, &words("produce t"), b"a\nb\nc\nd\n");
    client(&broker, &words("consume t -g g -n 3"));
    for (validate_only, next) in [(true, "committed=3"), (false, "committed=1")] {
        let body = json!({"consumer_group_id": "g", "shift": -2, "validate_only": validate_only});
        let planned = json!([{"topic_name": "t", "partition_id": 0, "before": 3, "after": 1, "start": 0, "end": 4,
            "skipped": 0, "read_again": 2, "is_exact": true}]);
        assert_eq!(
            ask(web, "POST consumer-groups:reset", &body).ok()["data"],
            planned
        );
        assert!(client(&broker, &words("group describe g")).contains(next));
    }
    for (validate_only, left) in [(true, "a\nb\nc\nd\n"), (false, "c\nd\n")] {
        let body = json!({"offsets": [{"partition_id": 0, "offset": "2"}], "validate_only": validate_only});
        assert_eq!(
            ask(web, "POST topics/t/records:delete", &body).ok()["data"][0]["after"],
            2
        );
        assert_eq!(client(&broker, &words("consume t --until-end")), left);
    }

    let mut import = open_import(&broker, "e\n");
    until(
        || {
            client(
                &broker,
                &words("consume t --until-end --isolation read_uncommitted"),
            )
        },
        |it| it.ends_with("e\n"),
    );
    let abort = || {
        ask(
            web,
            "POST transactions:abort",
            &json!({"transactional_id": "import"}),
        )
    };
    // The admin routes' client id gets no line into the log when it comes from a socket.
    let request = Request::InitProducerId(InitProducerIdRequest {
        transactional_id: Some("impostor".into()),
        transaction_timeout_ms: 1_000,
        ..Default::default()
    });
    let (_, frame) = Connection::new("seedlog-http-admin").request(&request);
    let mut socket = TcpStream::connect(&broker.address).unwrap();
    socket.write_all(&frame).unwrap();
    socket.read_exact(&mut [0; 4]).unwrap();
    abort().ok();
    let log = site.logged(&["abort the transaction of import", "result=ok"]);
    assert!(!log.contains("abort the transaction of impostor"));
    abort().fails(40903, "no transaction to abort");
    drop(import.stdin.take());
    assert!(!ended(import).status.success());
}

#[test]
fn a_console_token_ends_with_a_logout_and_with_its_user() {
    let site = Site::new("http-console-token");
    let (run, webs) = secured(&site);
    run(&format!(
        "user set ann --password-file {}",
        site.0.join("password").display()
    ));
    let ann = as_user(&webs[0], "ann", PASSWORD);
    until(|| ann.get("/topics").status.to_string(), |it| it == "200");
    let [first, second] = [(); 2].map(|()| {
        let token = ann.send("POST /ui/api/token", &[]).ok()["token"].take();
        webs[0].with(&format!(
            "Authorization: Console {}",
            token.as_str().expect("a token")
        ))
    });
    assert_eq!(first.get("/ui/api/cluster").ok()["principal"], "User:ann");
    first
        .send("POST /ui/api/token", &[])
        .fails(42206, "Basic or Bearer");
    first.send("DELETE /ui/api/token", &[]).ok();
    first.get("/topics").fails(40101, "has ended");
    second.get("/topics").ok();
    run("user delete ann");
    // Not even the first refusal speaks of a wrong password, which the viewer has never typed.
    let refusal = until(
        || second.get("/topics").body.to_string(),
        |it| it.contains("40101"),
    );
    assert!(refusal.contains("the login has ended"), "{refusal}");
    second.get("/topics").fails(40101, "has ended");
}
