//! Tests of who may use the API: hosts, origins, logins, ACLs and quotas.

use std::io::{BufRead, BufReader, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::tail::Tail;
use super::web::*;
use crate::process::*;
use crate::security::{BOOTSTRAP, PASSWORD, Site};
use crate::tls::{Authority, FILES};
use crate::tokens::Issuer;

pub fn as_user(web: &Web, user: &str, password: &str) -> Web {
    web.with(&format!(
        "Authorization: Basic {}",
        BASE64_STANDARD.encode(format!("{user}:{password}"))
    ))
}

#[test]
fn a_foreign_host_or_origin_is_refused_before_anything_happens() {
    let site = Site::new("http-origins");
    let (_broker, webs) = brokers(
        &site,
        1,
        "--listener http://127.0.0.1:0?origins=https://app.example&hosts=log.example",
    );
    let (web, body) = (&webs[0], values(&[json!(1)]));
    web.with("Host: rebound.example")
        .post("/topics/t", body.clone())
        .fails(421, "rebound.example");
    for header in [
        "Origin: https://other.example",
        "Origin: null",
        "Origin: https://app.example.org",
        "Sec-Fetch-Site: same-site",
    ] {
        let answer = web.with(header).post("/topics/t", body.clone());
        answer.fails(40301, "origins");
        assert!(!answer.head.contains("access-control"), "{answer:?}");
        assert_eq!(web.with(header).send("OPTIONS /topics/t", &[]).status, 403);
    }
    web.get("/topics?access_token=x")
        .fails(400, "Authorization");
    assert_eq!(
        web.with("Host: log.example:80\r\nOrigin: https://log.example:80")
            .get("/topics")
            .ok(),
        json!([])
    );
    let listed = web.with("Origin: https://app.example\r\nSec-Fetch-Site: cross-site");
    for answer in [
        listed.send("OPTIONS /topics/t", &[]),
        listed.post("/topics/t", body),
    ] {
        assert!(
            answer
                .head
                .contains("access-control-allow-origin: https://app.example"),
            "{answer:?}"
        );
        assert!(!answer.head.contains("allow-credentials"));
        answer.ok();
    }
}

#[test]
fn the_metrics_port_refuses_a_browser_under_a_foreign_name() {
    const BROWSER: &str = "User-Agent: Mozilla/5.0";
    const SCRAPER: &str = "User-Agent: Prometheus/3.5.0";
    let site = Site::new("http-rebound-metrics");
    let _broker = site.start("advertise=broker.example:9092", "--metrics-port 0");
    let log = site.logged(&["metrics are at"]);
    let (_, url) = log.split_once("metrics are at http://").expect("logged");
    let port = Web::at(url.split_once('/').expect("a path").0);
    for (path, host, headers, status) in [
        ("/metrics", "rebound.example:9094", BROWSER, 421),
        ("/metrics", "rebound.example.", BROWSER, 421),
        ("/metrics", "rebound.example", "Accept-Language: en", 421),
        ("/metrics", "broker-1.corp.example:9094", SCRAPER, 200),
        ("/metrics", "seedlog-0.seedlog.prod", SCRAPER, 200),
        ("/metrics", "Broker.example:9094", BROWSER, 200),
        ("/metrics", "seedlog.prod.svc.cluster.local", BROWSER, 200),
        ("/metrics", "localhost:9094", BROWSER, 200),
        ("/metrics", "127.0.0.1:9094", BROWSER, 200),
        ("/metrics", "[::1]:9094", BROWSER, 200),
        ("/readyz", "rebound.example", BROWSER, 200),
    ] {
        let answer = port.with(&format!("Host: {host}\r\n{headers}")).get(path);
        assert_eq!(answer.status, status, "{path} {host} {headers}");
    }
}

/// Starts three brokers that enforce ACLs. Returns a way to run commands as their superuser, and their HTTP listeners.
pub fn secured(site: &Site) -> (impl Fn(&str) -> String + use<>, Vec<Web>) {
    let (broker, webs) = secured_brokers(site);
    let login = login_flag(site, "admin");
    let run = move |line: &str| client(&broker, &words(&format!("{line} {login}")));
    (run, webs)
}

/// The flag with which a command logs in as this user.
pub fn login_flag(site: &Site, user: &str) -> String {
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={user}\nsasl.password={PASSWORD}\n"
    );
    site.write(user, &login);
    format!("--command-config {}", site.0.join(user).display())
}

pub fn secured_brokers(site: &Site) -> (Broker, Vec<Web>) {
    let listeners = "--listener http://127.0.0.1:0?sasl=PLAIN&console&admin --listener admin://127.0.0.1:0?sasl=PLAIN";
    let (mut broker, webs) = brokers(site, 3, &format!("{listeners} {BOOTSTRAP}"));
    let log = site.logged(&["event=starting"]);
    let mut ports = log
        .split(" listen=")
        .nth(1)
        .expect("logged")
        .split("127.0.0.1:");
    let port = ports
        .nth(2)
        .and_then(|it| it.split(|it: char| !it.is_ascii_digit()).next());
    broker.address = format!("127.0.0.1:{}", port.expect("a port"));
    (broker, webs)
}

/// The ACLs and quotas are checked at a leader, which two of the three brokers are not.
#[test]
fn users_have_their_rights_and_quotas_at_every_broker() {
    let site = Site::new("http-rights");
    let (run, webs) = secured(&site);
    for user in ["ann", "bob"] {
        run(&format!(
            "user set {user} --password-file {}",
            site.0.join("password").display()
        ));
    }
    run("topic create t");
    run("acl add --allow ann --topic t --operation Write --host 127.0.0.1");
    run("acl add --allow bob --consumer --topic t --group g");
    let body = values(&[json!("x".repeat(50_000))]);
    for web in &webs {
        let (ann, bob) = (as_user(web, "ann", PASSWORD), as_user(web, "bob", PASSWORD));
        until(|| bob.get("/topics").body.to_string(), |it| it == "[\"t\"]");
        let stranger = web.get("/topics");
        stranger.fails(40101, "Basic");
        assert!(stranger.head.contains("www-authenticate: basic"));
        as_user(web, "ann", "wrong")
            .get("/topics")
            .fails(40101, "wrong");
        ann.post("/topics/t", body.clone()).ok();
        bob.post("/topics/t", body.clone())
            .fails(40301, "not written");
        ann.post("/topics/new", body.clone())
            .fails(40301, "topic new");
        ann.get("/topics/t/partitions/0/records")
            .fails(40301, "t/0");
        ann.get("/topics/t/events").fails(40301, "t/0");
        ann.post("/consumers/g", json!({})).fails(40301, "group g");
        bob.post("/consumers/g", json!({"name": "b"})).ok();
        ann.send("DELETE /consumers/g/instances/b", &[])
            .fails(40403, "no such");
    }
    site.logged(&["event=access_denied", "principal=User:bob", "listener=http"]);
    let mut tail = Tail::open(&as_user(&webs[0], "bob", PASSWORD), "/topics/t/events");
    run("acl rm --allow bob --consumer --topic t --group g");
    assert_eq!(tail.next().1["error_code"], 40301);
    run("quota set --user ann --producer-byte-rate 1000");
    for web in &webs {
        let answer = || as_user(web, "ann", PASSWORD).post("/topics/t", body.clone());
        until(
            || answer().head,
            |it| it.contains(" 429 ") && it.contains("retry-after"),
        );
    }
}

/// Creates a user who may only create consumer instances in the group `own`.
fn stranger(site: &Site, run: impl Fn(&str) -> String, web: &Web) -> Web {
    let password = site.0.join("password");
    run(&format!(
        "user set eve --password-file {}",
        password.display()
    ));
    run("acl add --allow eve --group own --operation read");
    let eve = as_user(web, "eve", PASSWORD);
    until(
        || {
            eve.post("/consumers/own", json!({"name": "e"}))
                .status
                .to_string()
        },
        |it| it == "200",
    );
    eve
}

#[test]
fn every_route_treats_a_hidden_topic_like_an_absent_one() {
    let site = Site::new("http-hidden");
    let (run, webs) = secured(&site);
    run("topic create hidden --partitions 2");
    let eve = stranger(&site, &run, &webs[0]);
    let v3 = eve.v3_path("TOPIC");
    let partitions = r#"{"partitions": [{"topic": "TOPIC", "partition": 1}]}"#;
    let offsets = r#"{"offsets": [{"topic": "TOPIC", "partition": 1, "offset": 0}]}"#;
    for (line, body) in [
        ("POST /topics/TOPIC", r#"{"records": [{}]}"#),
        ("POST /topics/TOPIC/partitions/1", r#"{"records": [{}]}"#),
        ("POST /topics/TOPIC/partitions/2", r#"{"records": [{}]}"#),
        (&format!("POST {v3}"), "{}"),
        (&format!("POST {v3}:batch"), r#"{"entries": [{"id": "a"}]}"#),
        ("GET /topics/TOPIC", ""),
        ("GET /topics/TOPIC/events", ""),
        ("GET /topics/TOPIC/partitions", ""),
        ("GET /topics/TOPIC/partitions/1", ""),
        ("GET /topics/TOPIC/partitions/1/offsets", ""),
        ("GET /topics/TOPIC/partitions/1/records", ""),
        ("GET /topics/TOPIC/records", ""),
        ("POST /topics/TOPIC/records:search", "{}"),
        ("GET /ui/api/topic?name=TOPIC", ""),
        ("GET /ui/api/partition?topic=TOPIC&index=1", ""),
        ("POST /consumers/own/instances/e/assignments", partitions),
        ("GET /consumers/own/instances/e/offsets", partitions),
        ("POST /consumers/own/instances/e/offsets", offsets),
        (
            "POST /consumers/own/instances/e/subscription",
            r#"{"topics": ["TOPIC"]}"#,
        ),
    ] {
        let [hidden, absent] = ["hidden", "absent"].map(|topic| {
            let response = eve.send(
                &line.replace("TOPIC", topic),
                body.replace("TOPIC", topic).as_bytes(),
            );
            format!("{} {}", response.status, response.body).replace(topic, "TOPIC")
        });
        assert_eq!(hidden, absent, "{line}");
        assert!(hidden.starts_with("403"), "{line}: {hidden}");
    }
}

#[test]
fn a_user_without_the_right_holds_no_stream_and_no_body() {
    let site = Site::new("http-held");
    let (run, webs) = secured(&site);
    run("topic create t");
    run("acl add --allow eve --topic t --operation describe");
    let eve = stranger(&site, &run, &webs[0]);
    let v3 = eve.v3_path("t");
    for path in [
        &v3,
        &format!("{v3}:batch"),
        "/topics/t",
        "/topics/t/records:search",
        "/consumers/g",
    ] {
        let (status, head) = read_head(&mut BufReader::new(eve.begin_chunked(path)));
        assert_eq!(status, 403, "{path}: {head}");
    }

    run("acl add --allow eve --topic t --operation write");
    until(
        || eve.post(&v3, json!({})).status.to_string(),
        |it| it == "200",
    );
    let stream = eve.begin_chunked(&v3);
    let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
    // No leader sees an invalid record, so none can deny it.
    let mut send_invalid = || {
        (&stream).write_all(b"7\r\n{\"a\":1}\r\n").expect("sent");
        lines.find(|it| it.starts_with('{')).expect("a result")
    };
    assert!(send_invalid().contains("42206"));
    run("acl rm --allow eve --topic t --operation write");
    until(send_invalid, |it| it.contains("40301"));
    assert_eq!(lines.find(|it| !it.is_empty()).as_deref(), Some("0"));
}

#[test]
fn a_token_or_a_certificate_names_the_user() {
    let (site, issuer, authority) = (Site::new("http-tokens"), Issuer::new(), Authority::new("a"));
    issuer.publish(&site);
    authority.install(&site);
    site.write("ca", &authority.0.pem());
    let flags = format!("--listen 127.0.0.1:0 {FILES} {BOOTSTRAP}");
    let oauth = "--oauth-jwks-file jwks --oauth-issuer us --oauth-audience log";
    let broker = site.start(
        "http&tls&sasl=OAUTHBEARER+PLAIN",
        &format!("{flags} {oauth}"),
    );
    let web = listeners(&site, 1).remove(0);
    let send = |web: &Web, line: &str, body: &Value| {
        web.send_on(
            authority.secure(web.connect(), None),
            line,
            body.to_string().as_bytes(),
        )
    };
    let (large, admin) = (
        values(&[json!("x".repeat(900_000))]),
        as_user(&web, "admin", PASSWORD),
    );
    send(&admin, "POST /topics/t", &large).ok();
    assert_eq!(
        send(&admin, "GET /topics/t/partitions/0/records", &json!({})).ok()[0]["value"],
        large["records"][0]["value"]
    );
    let bearer = |name, value| {
        web.with(&format!(
            "Authorization: Bearer {}",
            issuer.token(name, value)
        ))
    };
    send(&bearer("sub", json!("admin")), "GET /topics/t", &json!({})).ok();
    send(&bearer("sub", json!("ann")), "GET /topics/t", &json!({})).fails(40301, "topic t");
    send(&bearer("exp", json!(1)), "GET /topics/t", &json!({})).fails(40101, "expired");
    drop(broker);

    let _broker = site.start(
        "http&mtls",
        &format!(
            "{flags} --tls-client-ca ca --config ssl.principal.mapping.rules=RULE:^CN=([a-z]*).*$/$1/"
        ),
    );
    let web = listeners(&site, 1).remove(0);
    let get = |name| {
        web.send_on(
            authority.secure(web.connect(), Some(authority.issue(name))),
            "GET /topics/t",
            &[],
        )
    };
    get("admin").ok();
    get("ann").fails(40301, "topic t");
}
