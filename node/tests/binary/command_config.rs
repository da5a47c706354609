//! Tests of commands that log in and use TLS.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{io, thread};

use crate::access::assert_fails;
use crate::cluster::member;
use crate::operate::{run, succeeds, tried};
use crate::ports::serving;
use crate::process::*;
use crate::security::{BOOTSTRAP, PASSWORD, Site};

/// Writes a client's properties, and returns the flag that names them.
pub fn config(site: &Site, name: &str, text: &str) -> String {
    site.write(name, text);
    format!("--command-config {}", site.0.join(name).display())
}

pub fn login(mechanism: &str, user: &str, password: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config=Module required username=\"{user}\" password=\"{password}\";\n"
    )
}

#[test]
fn a_user_gets_what_the_acls_allow_and_advice_for_the_rest() {
    let site = Site::new("command-acls");
    let broker = &site.start("sasl=SCRAM-SHA-256+SCRAM-SHA-512+PLAIN", BOOTSTRAP);
    let admin = config(&site, "admin", &login("SCRAM-SHA-512", "admin", PASSWORD));
    client_with(
        broker,
        &words(&format!("user set al {admin}")),
        "pä ss\r\n".as_bytes(),
    );
    run(broker, &format!("{admin} topic create t"));
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let al = config(&site, "al", &login(mechanism, "al", "pä ss"));
        assert_eq!(run(broker, &format!("topic ls {al}")), "");
    }
    let al = config(&site, "al", &login("PLAIN", "al", "pä ss"));
    assert_fails(broker, "topic ls", 3, "give --command-config");
    assert_fails(broker, &format!("consume t {al}"), 1, "--topic TOPIC");
    assert_fails(broker, &format!("user ls {al}"), 1, "as a superuser");
    assert!(
        tried(broker, &format!("cluster status {al}"))
            .stdout
            .is_empty()
    );
    run(
        broker,
        &format!("acl add --allow al --producer --consumer --topic t --group g {admin}"),
    );
    client_with(broker, &words(&format!("produce t {al}")), b"one\n");
    assert_eq!(
        run(broker, &format!("consume t -g g --until-end {al}")),
        "one\n"
    );
    assert_fails(
        broker,
        &format!("consume t -g other --accept-loss {al}"),
        1,
        "--group GROUP --operation read` (or describe, delete, describe-configs",
    );
    // A worker that may not read the delivery limit cannot tell which attempt is the last.
    run(
        broker,
        &format!("acl add --allow al --consumer --topic t --group q {admin}"),
    );
    let failing = format!("consume t --queue q -n 1 --exec false {al}");
    assert_fails(broker, &failing, 1, "may have given up job t/0 at offset 0");
    run(
        broker,
        &format!("acl add --allow al --cluster --operation describe {admin}"),
    );
    assert_fails(broker, &format!("cluster health {al}"), 1, "configs of t");

    run(broker, &format!("acl mode log {admin}"));
    run(
        broker,
        &format!("acl enforce --super-user al --execute {al}"),
    );
    assert_eq!(run(broker, &format!("acl mode {al}")), "enforce\n");
    assert_fails(broker, &format!("acl ls {admin}"), 1, "as a superuser");
}

#[test]
fn a_failed_login_is_not_repeated() {
    let site = Site::new("command-refused");
    let broker = site.start("sasl=SCRAM-SHA-256", BOOTSTRAP);
    let other = config(&site, "other", &login("PLAIN", "admin", PASSWORD));
    assert_fails(
        &broker,
        &format!("topic ls {other}"),
        1,
        "offers only SCRAM-SHA-256",
    );
    let (connections, address) = (Arc::new(AtomicUsize::new(0)), broker.address.clone());
    let counted = connections.clone();
    let proxy = serving(move |mut client| {
        counted.fetch_add(1, Ordering::SeqCst);
        let mut server = std::net::TcpStream::connect(&address)?;
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        io::copy(&mut client, &mut server).map(drop)
    });
    let wrong = config(&site, "wrong", &login("SCRAM-SHA-256", "admin", "hunter2"));
    for command in ["topic ls", "cluster health --wait"] {
        let line = format!("{command} {wrong} -b {proxy},{proxy}");
        let error = refused(&output_of(seedlog().args(words(&line))));
        assert!(
            error.contains("check the user name") && !error.contains("hunter2"),
            "{error}"
        );
        assert_eq!(connections.swap(0, Ordering::SeqCst), 1, "{command}");
    }
}

#[test]
fn commands_outlive_their_sessions() {
    let site = Site::new("command-sessions");
    let broker = site.start(
        "sasl=SCRAM-SHA-256",
        &format!("{BOOTSTRAP} --config connections.max.reauth.ms=1200"),
    );
    let admin = config(&site, "admin", &login("SCRAM-SHA-256", "admin", PASSWORD));
    run(&broker, &format!("topic create t {admin}"));
    let spawn = |line: &str| {
        let mut command = seedlog();
        command.args(words(&format!("{line} {admin} -b {}", broker.address)));
        (command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()).expect("run")
    };
    let (mut producer, mut consumer) = (spawn("produce t"), spawn("consume t -n 4"));
    let _watched = watch(&consumer);
    let mut lines = BufReader::new(consumer.stdout.take().expect("piped")).lines();
    for number in 0..4 {
        writeln!(producer.stdin.as_mut().expect("piped"), "{number}").expect("written");
        assert_eq!(
            lines.next().expect("a line").expect("read"),
            number.to_string()
        );
        thread::sleep(Duration::from_millis(700));
    }
    assert!(ended(producer).status.success() && ended(consumer).status.success());
    // Unlike `produce` and `consume`, a benchmark does not reconnect.
    run(
        &broker,
        &format!("bench latency --rate 20 --duration 3s {admin}"),
    );
    run(
        &broker,
        &format!("bench mixed --topic t --connections 2 --rate 100 --duration 2s {admin}"),
    );
}

#[test]
fn commands_log_in_at_every_broker_of_a_cluster() {
    let site = Site::new("command-cluster");
    site.write("key", "0123456789abcdef");
    let more = format!(
        "--cluster-id test --format-if-empty --shards 1 --cluster-key-file key {BOOTSTRAP} \
         --listener a://127.0.0.1:0?sasl=PLAIN"
    );
    let brokers = [1, 2, 3].map(|id| {
        let member = member(Path::new(&id.to_string()), 23_610, id, &more);
        // This leaves only the listener with a login.
        let mut args = Vec::from_iter(member.get_args());
        let at = args
            .iter()
            .position(|it| *it == "--listen")
            .expect("a flag");
        args.drain(at..at + 2);
        spawned(
            seedlog()
                .args(args)
                .current_dir(&site.0)
                .stderr(Stdio::null()),
        )
    });
    let [broker, _, _] = &brokers.map(ready);
    let admin = config(&site, "admin", &login("PLAIN", "admin", PASSWORD));
    succeeds(broker, &format!("topic create t -p 3 -r 3 {admin}"));
    for index in 0..3 {
        client_with(
            broker,
            &words(&format!("produce t -p {index} {admin}")),
            b"x\n",
        );
    }
    assert_eq!(
        run(broker, &format!("consume t -g g -n 3 {admin}")),
        "x\nx\nx\n"
    );
    assert!(run(broker, &format!("group ls {admin}")).starts_with("g\t"));
    run(broker, &format!("cluster health --wait {admin}"));
}

#[test]
fn tls_carries_large_records_and_verifies_the_broker() {
    let site = Site::new("command-tls");
    for name in ["other", "cert"] {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).expect("made");
        site.write(name, &made.cert.pem());
        site.write("key", &made.signing_key.serialize_pem());
    }
    let mut broker = site.start(
        "tls&sasl=PLAIN",
        &format!("--tls-cert cert --tls-key key {BOOTSTRAP}"),
    );
    let trusting = |roots: &str| {
        let tls = format!(
            "security.protocol=SASL_SSL\nssl.ca.location={}",
            site.0.join(roots).display()
        );
        config(
            &site,
            &format!("trusts-{roots}"),
            &(login("PLAIN", "admin", PASSWORD) + &tls),
        )
    };
    let (admin, line) = (trusting("cert"), "x".repeat(900_000) + "\n");
    client_with(
        &broker,
        &words(&format!("produce t {admin}")),
        line.as_bytes(),
    );
    assert!(run(&broker, &format!("consume t --until-end {admin}")) == line);
    // Each fetch response spans several TLS records, and the benchmark polls its sockets.
    let load = "--topic t --connections 2 --record-size 20KB --duration 100ms";
    run(&broker, &format!("bench mixed {load} {admin}"));
    assert_fails(
        &broker,
        &format!("topic ls {}", trusting("other")),
        3,
        "invalid peer certificate",
    );
    assert_fails(&broker, "topic ls", 3, "expects TLS");
    broker.address = broker.address.replace("127.0.0.1", "localhost");
    assert_fails(
        &broker,
        &format!("topic ls {admin}"),
        3,
        "not valid for name",
    );
}

#[test]
fn a_producer_with_the_usual_rights_causes_no_denial() {
    let site = Site::new("command-denials");
    let broker = &site.start("sasl=PLAIN", BOOTSTRAP);
    let [admin, al] = ["admin", "al"].map(|it| config(&site, it, &login("PLAIN", it, PASSWORD)));
    client_with(
        broker,
        &words(&format!("user set al {admin}")),
        PASSWORD.as_bytes(),
    );
    run(
        broker,
        &format!("acl add --allow al --producer --topic t {admin}"),
    );
    client_with(broker, &words(&format!("produce t {al}")), b"x\n");
    assert_fails(broker, &format!("user ls {al}"), 1, "as a superuser");
    let log = site.logged(&["event=access_denied", "DescribeUserScramCredentials"]);
    assert_eq!(log.matches("event=access_denied").count(), 1, "{log}");
}
