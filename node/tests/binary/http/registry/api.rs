//! Tests of the routes. Each request goes to another broker than the one before.

use std::collections::BTreeSet;
use std::thread;

use super::*;
use crate::http::web::*;
use crate::process::*;
use crate::security::Site;

#[test]
fn every_broker_shows_each_acknowledged_change() {
    let site = Site::new("registry-changes");
    let (_broker, webs) = brokers(&site, 3, "");
    let mut turns = webs.iter().cycle();
    let mut web = || turns.next().expect("endless");
    assert_eq!(web().get("/subjects").ok(), json!([]));
    let (first, second) = (ints(&["a", "b"]), ints(&["a"]));
    assert_eq!(register(web(), "t-value", &first), 1);
    assert_eq!(web().get("/schemas/ids/1").ok()["schema"], first);
    assert_eq!(register(web(), "t-value", &second), 2);
    assert_eq!(register(web(), "t-value", &first.replace(',', " ,\r\n")), 1);
    assert_eq!(register(web(), "a%2Fb", &second), 2);
    assert_eq!(web().get("/subjects").ok(), json!(["a/b", "t-value"]));
    offer(web(), "t-value", "AVRO", &ints(&["c"])).fails(409, "field c");
    let latest = web().get("/subjects/t-value/versions/latest").ok();
    assert_eq!((&latest["version"], &latest["id"]), (&json!(2), &json!(2)));
    let by_guid = format!("/schemas/guids/{}", latest["guid"].as_str().expect("text"));
    assert_eq!(web().get(&by_guid).ok()["schema"], second);
    let found = web().post("/subjects/t-value", json!({"schema": first}));
    assert_eq!(found.ok()["version"], 1);

    delete(web(), "/subjects/t-value/versions/1?permanent=true").fails(40407, "not deleted first");
    assert_eq!(delete(web(), "/subjects/t-value/versions/1").ok(), 1);
    assert_eq!(web().get("/subjects/t-value/versions").ok(), json!([2]));
    assert_eq!(web().get("/schemas/ids/1").ok()["schema"], first);
    delete(web(), "/subjects/t-value/versions/1?permanent=True").ok();
    web()
        .get("/schemas/ids/1")
        .fails(40403, "Schema 1 not found");
    assert_eq!(delete(web(), "/subjects/t-value").ok(), json!([2]));
    web()
        .get("/subjects/t-value/versions")
        .fails(40401, "not found");
    assert_eq!(register(web(), "t-value", &ints(&["c"])), 3);
    assert_eq!(web().get("/subjects/t-value/versions").ok(), json!([3]));
}

#[test]
fn configs_modes_and_references_decide_what_gets_in() {
    let site = Site::new("registry-rules");
    let (_broker, webs) = brokers(&site, 3, "");
    let mut turns = webs.iter().cycle();
    let mut web = || turns.next().expect("endless");
    assert_eq!(web().get("/config").ok()["compatibilityLevel"], "BACKWARD");
    web().get("/config/s").fails(40408, "subject-level");
    put(web(), "/config/s", json!({"compatibility": "sideways"})).fails(42203, "compatibility");
    put(web(), "/config/s", json!({"compatibility": "FORWARD"})).ok();
    register(web(), "s", &ints(&["a"]));
    let test = "/compatibility/subjects/s/versions/latest";
    for (fields, verdict) in [(&["a", "b"][..], true), (&[], false)] {
        let answer = web().post(test, json!({"schema": ints(fields)})).ok();
        assert_eq!(answer, json!({"is_compatible": verdict}));
    }

    let user = json!({"schema": r#"["null", "R"]"#, "references": [{"name": "R", "subject": "s", "version": 1}]});
    offer(web(), "user", "AVRO", r#"["null", "R"]"#).fails(42201, "R");
    let id = web().post("/subjects/user/versions", user).ok()["id"].take();
    assert_eq!(
        web().get("/subjects/s/versions/1/referencedby").ok(),
        json!([id])
    );
    delete(web(), "/subjects/s").fails(42206, "references exist");

    put(web(), "/mode", json!({"mode": "READONLY"})).ok();
    offer(web(), "new", "AVRO", r#""int""#).fails(42205, "read-only");
    assert_eq!(register(web(), "s", &ints(&["a"])), 1);
    put(web(), "/mode/new", json!({"mode": "IMPORT"})).ok();
    let import = |id| json!({"schema": r#""int""#, "id": id, "version": 7});
    web()
        .post("/subjects/new/versions", import(1))
        .fails(42205, "Overwrite");
    assert_eq!(
        web().post("/subjects/new/versions", import(70)).ok()["id"],
        70
    );
    assert_eq!(web().get("/subjects/new/versions").ok(), json!([7]));

    let with_rule =
        json!({"schema": r#""int""#, "ruleSet": {"domainRules": [{"type": "ENCRYPT"}]}});
    web()
        .post("/subjects/s/versions", with_rule)
        .fails(42210, "ruleSet");
    web()
        .get("/subjects/:.other:s/versions")
        .fails(42208, "default context");
    web()
        .get("/associations/resources/-/t")
        .fails(404, "no such route");
}

/// Under BACKWARD each of these schemas excludes the others.
#[test]
fn of_registrations_that_race_only_compatible_ones_get_in_and_no_id_is_shared() {
    let site = Site::new("registry-race");
    let (_broker, webs) = brokers(&site, 3, "");
    let race = |client: usize| {
        let offers = (0..20).map(|subject| {
            let schema = ints(&[&format!("f{client}_{subject}")]);
            offer(&webs[client % 3], &format!("s{subject}"), "AVRO", &schema)
        });
        Vec::from_iter(offers)
    };
    let answers = thread::scope(|scope| {
        let clients = Vec::from_iter((0..6).map(|it| scope.spawn(move || race(it))));
        Vec::from_iter(clients.into_iter().flat_map(|it| it.join().expect("done")))
    });
    let (won, lost): (Vec<_>, Vec<_>) = answers.iter().partition(|it| it.status == 200);
    lost.iter().for_each(|it| it.fails(409, "incompatible"));
    let ids = BTreeSet::from_iter(won.iter().map(|it| it.body["id"].as_i64()));
    assert_eq!((won.len(), ids.len()), (20, 20));
    assert!(
        webs.iter()
            .all(|it| it.get("/schemas").ok() == webs[0].get("/schemas").ok())
    );
}

#[test]
fn start_serves_the_registry_only_on_a_listener_that_asks_for_it() {
    let site = Site::new("registry-listeners");
    let more =
        "--listener http://127.0.0.1:0 --listener only://127.0.0.1:0?registry --metrics-port 0";
    let broker = site.start("", more);
    let log = site.logged(&["event=registry_ready"]);
    let address = log.split("schema registry is at http://").nth(1);
    let registry = Web::at(address.and_then(|it| it.split(' ').next()).expect("logged"));
    let web = &listeners(&site, 1)[0];
    web.get("/subjects").fails(404, "no such route");
    web.post("/topics/t", values(&[json!(1)])).ok();
    web.get("/topics/t/partitions/0/records?format=decoded")
        .fails(42206, "option registry");
    registry
        .get("/topics")
        .fails(404, "only the schema registry");
    assert_eq!(client(&broker, &words("topic ls")), "t\t1 partitions\n");
    assert_eq!(register(&registry, "s", r#""int""#), 1);
    site.scraped("seedlog_registry_unreadable 0");
}
