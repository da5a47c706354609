//! Tests that the command line and the HTTP API guard users, ACLs and quotas alike, on three brokers that enforce ACLs.

use std::io::Write;
use std::time::Duration;

use serde_json::{Value, json};

use super::access::{as_user, login_flag, secured_brokers};
use super::admin::ask;
use super::web::*;
use crate::access::assert_fails;
use crate::operate::{succeeds, tried};
use crate::process::*;
use crate::security::{PASSWORD, Site};

struct Cluster {
    broker: Broker,
    /// An HTTP listener of the broker that serves the commands, so both see the same metadata.
    web: Web,
    site: Site,
}

impl Cluster {
    /// `admin` is the superuser, and each of `users` has a password and no right.
    fn start(name: &str, users: &[&str]) -> Cluster {
        let site = Site::new(name);
        let (broker, mut webs) = secured_brokers(&site);
        let web = webs.remove(0);
        let cluster = Cluster { broker, web, site };
        for user in users {
            cluster.add_user(user);
        }
        cluster
    }

    fn add_user(&self, user: &str) {
        let file = self.site.0.join("password");
        self.run(
            "admin",
            &format!("user set {user} --password-file {}", file.display()),
        );
        self.wait_until(user, "GET topics", 200);
    }

    /// Runs a command that must succeed, and returns its warnings.
    #[track_caller]
    fn run(&self, user: &str, line: &str) -> String {
        let out = tried(
            &self.broker,
            &format!("{line} {}", login_flag(&self.site, user)),
        );
        assert!(out.status.success(), "{line}: {out:?}");
        String::from_utf8_lossy(&out.stderr).into()
    }

    #[track_caller]
    fn fails(&self, line: &str, cause: &str) {
        let line = format!("{line} {}", login_flag(&self.site, "admin"));
        assert_fails(&self.broker, &line, 1, cause);
    }

    fn ask(&self, user: &str, line: &str, body: Value) -> Answer {
        let web = as_user(&self.web, user, PASSWORD);
        until(|| web.get("/topics").status.to_string(), |it| it == "200");
        ask(&web, line, &body)
    }

    fn wait_until(&self, user: &str, line: &str, status: u16) {
        let poll = || self.ask(user, line, Value::Null).status.to_string();
        until(poll, |it| it == status.to_string());
    }

    /// One field of each item of a list.
    fn listed(&self, path: &str, field: &str) -> Value {
        let list = self.ask("admin", &format!("GET {path}"), Value::Null).ok();
        column(&list["data"], field)
    }

    fn wait_for_list(&self, path: &str, field: &str, wanted: Value) {
        let wanted = wanted.to_string();
        until(|| self.listed(path, field).to_string(), |it| it == wanted);
    }
}

fn denial(user: &str, group: &str, host: &str) -> Value {
    json!({
        "permission": "DENY", "principal": format!("User:{user}"), "host": host, "operation": "READ",
        "resource_type": "GROUP", "resource_name": group, "pattern_type": "LITERAL",
    })
}

#[test]
fn a_denial_that_never_matches_gets_a_warning_from_both() {
    let cluster = Cluster::start("rights-warnings", &["alice"]);
    for (user, group, warning) in [
        ("alice,bob", "hr", "'alice,bob': a comma does not separate"),
        ("alcie", "hr", "'alcie': no user of this name"),
        ("Alice", "hr", "'Alice': no user of this name"),
        (
            "alice",
            "team-*",
            "'team-*': '*' is a wildcard only by itself",
        ),
        ("alice", "hr\t", "ends with a space"),
        ("admin", "hr", "no denial applies to a superuser"),
    ] {
        let acl = denial(user, group, "*");
        for (line, body) in [
            ("POST acls", acl.clone()),
            ("POST acls:batch", json!({"data": [acl]})),
        ] {
            let created = cluster.ask("admin", line, body);
            let said = created.body["warnings"].to_string();
            assert!(
                created.status == 201 && said.contains(warning),
                "{created:?}"
            );
        }
        let said = cluster.run(
            "admin",
            &format!("acl add --deny {user} --group {group} --operation read"),
        );
        assert!(said.contains(warning), "{said}");
    }
    let created = cluster.ask("admin", "POST acls", denial("alice", "hr", "*"));
    assert_eq!((created.status, created.body), (201, json!("")));
    let said = cluster.run("admin", "acl rm --deny alice --deny alise --group hr");
    assert_eq!(said, "seedlog: warning: 'User:alise': no ACL matches\n");
}

#[test]
fn a_name_that_cannot_match_is_refused_by_both_before_anything_changes() {
    let cluster = Cluster::start("rights-refusals", &[]);
    let batch = json!({"data": [denial("ann", "g", "*"), denial("ann", "g", "office")]});
    (cluster.ask("admin", "POST acls:batch", batch)).fails(42206, "not an IP address");
    cluster.fails(
        "acl add --allow ann --group g --operation read --host * --host office",
        "not an IP address",
    );
    for (user, cause) in [("*", "default quota"), ("User:ann", "without User:")] {
        let body =
            json!({"entity": {"user": user}, "data": [{"name": "producer_byte_rate", "value": 1}]});
        cluster
            .ask("admin", "POST quotas:alter", body)
            .fails(42206, cause);
        cluster.fails(
            &format!("quota set --user {user} --producer-byte-rate 1"),
            cause,
        );
    }
    cluster.fails(
        "user set User:ann --password-file /dev/null",
        "without User:",
    );
    // This later change shows when the broker has applied any earlier one.
    cluster.add_user("last");
    assert_eq!(cluster.listed("acls", "principal"), json!([]));
    assert_eq!(cluster.listed("quotas", "name"), json!([]));
}

#[test]
fn an_empty_parameter_lists_all_acls_and_deletes_none() {
    const ANY: &str = "resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY";
    let cluster = Cluster::start("rights-filters", &[]);
    cluster.run("admin", "acl add --allow ann --topic t --operation read");
    let ann = json!(["User:ann"]);
    cluster.wait_for_list("acls", "principal", ann.clone());
    for query in [
        "resource_name=&principal=User:ann&host=&operation=",
        "resource_type=topic&pattern_type=any",
    ] {
        assert_eq!(cluster.listed(&format!("acls?{query}"), "principal"), ann);
    }
    let check = "acls:check?principal=User:ann&operation=READ&resource_type=CLUSTER&hots=10.0.0.1";
    for path in ["acls?principle=User:bob", check] {
        (cluster.ask("admin", &format!("GET {path}"), Value::Null))
            .fails(42206, "has no parameter");
    }
    let delete = |query| cluster.ask("admin", &format!("DELETE acls?{ANY}&{query}"), Value::Null);
    for (query, cause) in [
        (
            "principal=User:ann&resource_name=&host=",
            "resource_name is empty",
        ),
        ("principal=", "principal is empty"),
        ("principal=User:", "the name is empty"),
        ("principal=ann", "is User:ann"),
        ("principal=User:ann&host=localhost", "not an IP address"),
    ] {
        delete(query).fails(42206, cause);
    }
    assert_eq!(
        column(&delete("principal=User:ann").ok()["data"], "principal"),
        ann
    );
    assert_eq!(delete("principal=User:ann").ok()["data"], json!([]));
}

#[test]
fn the_last_login_of_a_superuser_goes_only_by_force() {
    const LAST: &str = "admin is the last superuser with a password";
    let cluster = Cluster::start("rights-lockout", &["second", "ops", "auditor"]);
    cluster.run("admin", "acl super-users admin CN=ops typo");
    cluster.run("admin", "acl add --allow ops --cluster --operation alter");
    cluster.run(
        "admin",
        "acl add --allow auditor --cluster --operation describe",
    );
    cluster.wait_until("auditor", "GET users", 200);
    cluster.fails("user rm admin", LAST);
    let as_ops = format!("user rm admin {}", login_flag(&cluster.site, "ops"));
    assert_fails(&cluster.broker, &as_ops, 1, LAST);
    cluster.fails(
        "cluster config set super.users=User:Admin",
        "none of the new superusers",
    );
    cluster.fails(
        "cluster config set super.users=User:a;User:b",
        "`seedlog acl super-users`",
    );
    let delete = |user, body| cluster.ask(user, "POST users:delete", body);
    delete("admin", json!({"name": "admin"})).fails(40903, LAST);
    delete("ops", json!({"name": "admin", "force": false})).fails(40903, LAST);
    delete("auditor", json!({"name": "admin"})).fails(40301, "ALTER on the cluster");
    cluster.fails("acl super-users admn", "none of the new superusers");
    cluster.fails(
        "acl enforce --super-user CN=ops --execute",
        "none of the new superusers",
    );

    cluster.run("admin", "user rm admin --mechanism SCRAM-SHA-256");
    let left = || cluster.listed("users", "mechanisms")[0].to_string();
    until(left, |it| it == r#"["SCRAM-SHA-512"]"#);
    cluster.fails("user rm admin --mechanism SCRAM-SHA-512", LAST);

    delete("ops", json!({"name": "admin", "force": true})).ok();
    let body = json!({"name": "admin", "password": PASSWORD});
    cluster.ask("ops", "POST users:alter", body).ok();
    succeeds(
        &cluster.broker,
        &format!(
            "acl super-users admin second {}",
            login_flag(&cluster.site, "admin")
        ),
    );
    succeeds(
        &cluster.broker,
        &format!("acl ls {}", login_flag(&cluster.site, "second")),
    );
    // The broker closes the connection of each of these commands.
    cluster.run("admin", "user rm admin");
    cluster.run("second", "user rm second --force");
    let users = || {
        column(
            &cluster.ask("ops", "GET users", Value::Null).ok()["data"],
            "name",
        )
        .to_string()
    };
    until(users, |it| it == r#"["auditor","ops"]"#);
}

#[test]
fn a_config_is_deleted_without_the_right_to_list_the_names() {
    let cluster = Cluster::start("rights-unset", &["ann"]);
    cluster.run("admin", "topic create t");
    cluster.run(
        "admin",
        "acl add --deny ann --topic t --group g --operation describe-configs",
    );
    cluster.run(
        "admin",
        "acl add --allow ann --topic t --group g --operation all",
    );
    cluster.wait_until("ann", "GET topics/t", 200);
    cluster.run("ann", "topic alter t --delete-config retention.ms");
    cluster.run("ann", "group config g --unset share.isolation.level");
}

#[test]
fn a_reset_with_one_denied_topic_moves_no_offset() {
    let cluster = Cluster::start("rights-reset", &["ann"]);
    cluster.run("admin", "topic create own other");
    cluster.run(
        "admin",
        "acl add --allow ann --consumer --topic own --group g",
    );
    cluster.run(
        "admin",
        "acl add --allow ann --topic other --operation describe",
    );
    cluster.wait_until("ann", "GET topics/other", 200);
    let offsets =
        ["own", "other"].map(|it| json!({"topic_name": it, "partition_id": 0, "offset": 0}));
    let reset = |validate_only| {
        let body =
            json!({"consumer_group_id": "g", "offsets": offsets, "validate_only": validate_only});
        cluster.ask("ann", "POST consumer-groups:reset", body)
    };
    reset(false).fails(40301, "READ on topic other");
    assert_eq!(
        column(&reset(true).ok()["data"], "before"),
        json!([null, null])
    );
}

#[test]
fn unfinished_changes_of_a_user_without_rights_leave_the_pool_to_others() {
    let cluster = Cluster::start("rights-pool", &["eve"]);
    let [eve, admin] = ["eve", "admin"].map(|it| as_user(&cluster.web, it, PASSWORD));
    let line = format!(
        "POST {}",
        eve.v3_path("t").replace("topics/t/records", "acls:batch")
    );
    // Each body counts three times, so together they would take 126 of the pool's 128 MiB.
    let _unfinished = [(); 6].map(|()| {
        let mut stream = eve.connect();
        eve.begin(&mut stream, &line, 8 << 20);
        stream
            .set_write_timeout(Some(Duration::from_millis(300)))
            .expect("set");
        // The broker does not read a body that waits for its turn.
        let _ = stream.write_all(&vec![b' '; 7 << 20]);
        stream
    });
    let records = vec![json!("x".repeat(500_000)); 8];
    admin.post("/topics/t", values(&records)).ok();
}
