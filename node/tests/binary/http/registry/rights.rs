//! Tests that topic ACLs guard subjects, on three brokers.

use seedlog_core::image::SCHEMAS_TOPIC;

use super::*;
use crate::access::assert_fails;
use crate::http::access::{as_user, login_flag, secured_brokers};
use crate::http::web::*;
use crate::process::*;
use crate::security::{PASSWORD, Site};

/// `ann` has no right at first. She and the superuser ask different brokers.
struct Cluster {
    broker: Broker,
    site: Site,
    admin: Web,
    ann: Web,
}

impl Cluster {
    fn start(name: &str) -> Cluster {
        let site = Site::new(name);
        let (broker, webs) = secured_brokers(&site);
        let (admin, ann) = (
            as_user(&webs[0], "admin", PASSWORD),
            as_user(&webs[1], "ann", PASSWORD),
        );
        let it = Cluster {
            broker,
            site,
            admin,
            ann,
        };
        let file = it.site.0.join("password");
        it.run(&format!("user set ann --password-file {}", file.display()));
        until(
            || it.ann.get("/subjects").status.to_string(),
            |it| it == "200",
        );
        webs[2].get("/subjects").fails(40101, "");
        it
    }

    fn run(&self, line: &str) {
        let login = login_flag(&self.site, "admin");
        client(&self.broker, &words(&format!("{line} {login}")));
    }

    /// The call is refused with this cause until `ann` has this right.
    #[track_caller]
    fn grant(&self, right: &str, cause: &str, call: impl Fn(&Web) -> Answer) {
        call(&self.ann).fails(40301, cause);
        self.run(&format!("acl add --allow ann --operation {right}"));
        until(|| call(&self.ann).status.to_string(), |it| it == "200");
    }
}

#[test]
fn each_action_needs_its_right_on_the_subjects_topic() {
    let cluster = Cluster::start("registry-rights");
    let (ann, none) = (&cluster.ann, json!({"compatibility": "NONE"}));
    register(&cluster.admin, "t-value", &ints(&["a"]));
    cluster.grant("DESCRIBE --topic t", "DESCRIBE on", |it| {
        it.get("/subjects/t-value/versions")
    });
    cluster.grant("WRITE --topic t", "WRITE on", |it| {
        offer(it, "t-key", "AVRO", r#""int""#)
    });
    cluster.grant("DELETE --topic t", "DELETE on", |it| {
        delete(it, "/subjects/t-key")
    });
    cluster.grant("ALTER_CONFIGS --topic t", "ALTER_CONFIGS on", |it| {
        put(it, "/config/t-value", none.clone())
    });
    put(ann, "/mode/t-value", json!({"mode": "IMPORT"})).fails(40301, "cluster");
    cluster.site.logged(&["ann", "SchemaRegistry"]);

    cluster.grant("ALL --topic *", "WRITE on", |it| {
        offer(it, "other", "AVRO", r#""int""#)
    });
    let login = login_flag(&cluster.site, "ann");
    for change in ["rm --yes", "alter -c retention.ms=1"] {
        let line = format!("topic {change} {SCHEMAS_TOPIC} {login}");
        assert_fails(&cluster.broker, &line, 1, "CLUSTER_AUTHORIZATION_FAILED");
    }
    cluster.grant("ALTER_CONFIGS --cluster", "cluster", |it| {
        put(it, "/config", none.clone())
    });
}

#[test]
fn no_list_id_reference_or_record_reveals_a_hidden_schema() {
    let cluster = Cluster::start("registry-hidden");
    let (admin, ann) = (&cluster.admin, &cluster.ann);
    let open = register(admin, "t-value", &ints(&["a"]));
    let hidden = register(admin, "secret", &ints(&["b"]));
    let entry = json!({"value": {"schema_id": hidden, "data": {"b": 1}}});
    admin.post(&admin.v3_path("t"), entry).ok();
    let read = |web: &Web| web.get("/topics/t/partitions/0/records?format=decoded");
    cluster.grant("READ --topic t", "not authorized", read);
    assert_eq!(
        read(ann).ok()[0]["schema_error"],
        format!("value: Schema {hidden} not found")
    );
    ann.get(&format!("/schemas/ids/{open}")).ok();
    ann.get(&format!("/schemas/ids/{hidden}"))
        .fails(40403, "not found");
    assert_eq!(ann.get("/subjects").ok(), json!(["t-value"]));
    assert_eq!(column(&ann.get("/schemas").ok(), "id"), json!([open]));
    let user = json!({"schema": r#""R""#, "references": [{"name": "R", "subject": "secret", "version": 1}]});
    ann.post("/compatibility/subjects/t-value/versions", user)
        .fails(40301, "secret");
}
