//! Tests that no route takes a time for an offset, and that what a route exports imports as the same records.

use serde_json::json;

use super::web::*;
use crate::operate::run;
use crate::process::*;
use crate::security::Site;

#[test]
fn no_route_takes_a_time_for_an_offset() {
    let site = Site::new("http-time-as-offset");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    web.post("/topics/t", values(&[json!(1), json!(2)])).ok();
    run(&broker, "group reset g --topic t --to 1 --execute");
    let trim = web.v3_path("t") + ":delete";
    let reset = web
        .v3_path("t")
        .replace("topics/t/records", "consumer-groups:reset");
    web.post("/consumers/g", json!({"name": "me"})).ok();
    let [assign, seek, commit] =
        ["assignments", "positions", "offsets"].map(|it| format!("/consumers/g/instances/me/{it}"));
    web.post(
        &assign,
        json!({"partitions": [{"topic": "t", "partition": 0}]}),
    )
    .ok();
    for time in [1_799_035_610_i64, 1_799_035_610_613] {
        let text = time.to_string();
        let of_consumer = json!({"offsets": [{"topic": "t", "partition": 0, "offset": time}]});
        let of_group = json!([{"topic_name": "t", "partition_id": 0, "offset": time}]);
        for (path, body) in [
            (&trim[..], json!({"to": text})),
            (
                &trim,
                json!({"offsets": [{"partition_id": 0, "offset": time}]}),
            ),
            (&reset, json!({"consumer_group_id": "g", "to": text})),
            (
                &reset,
                json!({"consumer_group_id": "g", "offsets": of_group}),
            ),
            ("/topics/t/records:search", json!({"start": text})),
            ("/topics/t/records:search", json!({"end": text})),
            (&seek, of_consumer.clone()),
            (&commit, of_consumer),
        ] {
            web.post(path, body)
                .fails(42206, "give that time as 2027-01-04T04:06:50");
        }
        web.get(&format!("/topics/t/records?start={time}"))
            .fails(42206, "give that time as");
        web.get(&format!("/topics/t/partitions/0/records?offset={time}"))
            .fails(42206, "timestamp=");
        let shift = json!({"consumer_group_id": "g", "shift": time, "validate_only": true});
        assert_eq!(web.post(&reset, shift).ok()["data"][0]["after"], 2);
    }
    for path in ["records?from=1", "records?fliter=a", "events?start=1"] {
        web.get(&format!("/topics/t/{path}"))
            .fails(42206, "it takes filter");
    }
    web.get("/topics/t/records?_=17").ok();
    web.post(
        &trim.replace("/t/", "/__consumer_offsets/"),
        json!({"to": "end"}),
    )
    .fails(42206, "is internal");
    assert!(run(&broker, "topic describe t").contains("start=0 end=2"));
    assert!(run(&broker, "group describe g").contains("committed=1"));
}

/// Bytes that some format could confuse with others.
fn awkward_records() -> String {
    let texts = [
        "",
        "v",
        "YQ==",
        "null",
        "7",
        "1.50",
        "\"quoted\"",
        "\"\\ud800\"",
        " [1] ",
        "{\"a\": 1}",
        "{\n  \"a\": 1\r\n}",
        "{\"base64\":\"YQ==\"}",
        "{\"\\u0062ase64\":\"YQ==\"}",
        "\u{feff}\0\u{2028}é",
    ];
    let others = [json!({"base64": "/w=="}), json!(null)];
    let lines = texts.map(|it| json!(it)).into_iter().chain(others).zip(-1..).map(|(it, nth)| {
        let headers = json!([["h", it], ["", null], ["h", ""]]);
        format!("{}\n", json!({"partition": 0, "key": it, "value": it, "headers": headers, "timestamp": nth * nth * nth % 7}))
    });
    lines.collect::<String>() + "{\"partition\":0,\"key\":\"v\",\"value\":null}\n"
}

#[test]
fn every_export_imports_as_the_same_records() {
    let site = Site::new("http-round-trip");
    let (mut broker, webs) = brokers(&site, 1, "");
    let import = |broker: &Broker, topic: &str, lines: &str| {
        run(broker, &format!("topic create {topic} -c retention.ms=-1"));
        client_with(broker, &["produce", topic, "-f", "json"], lines.as_bytes());
        run(broker, &format!("consume {topic} --until-end -o json"))
    };
    let original = import(&broker, "t", &awkward_records());
    assert_eq!(original.lines().count(), 17);
    assert_eq!(import(&broker, "consumed", &original), original);
    for format in ["text", "binary", "json"] {
        let lines = webs[0]
            .get(&format!("/topics/t/records?format={format}"))
            .ok();
        let copy = import(&broker, format, lines.as_str().expect("several lines"));
        assert_eq!(copy, original, "{format}");
    }
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let exported = output_of(
        seedlog()
            .args(words("export data -t t"))
            .current_dir(&site.0),
    )
    .stdout;
    let broker = start(&site.0.join("new"));
    assert_eq!(
        import(&broker, "t", &String::from_utf8_lossy(&exported)),
        original
    );
}
