//! Tests of the routes that read and search a whole topic.

use std::io::{BufReader, Read, Write};

use serde_json::{Value, json};

use super::tail::Tail;
use super::web::*;
use crate::process::*;
use crate::security::Site;

const COUNT: usize = 3_000;

/// Writes records of 1 KiB to five partitions of `t`, so that each takes several steps. Record `n` has the time `n`.
fn fill(broker: &Broker) {
    client(broker, &words("topic create t -p 5 -c retention.ms=-1"));
    let line = |n: usize| {
        let value = json!({"n": n, "user": {"id": n % 1_000}, "pad": "x".repeat(1_000)});
        format!(
            "{}\n",
            json!({"partition": n * n % 7 % 5, "timestamp": 1_700_000_000_000 + n, "value": value})
        )
    };
    for first in (0..COUNT).step_by(300) {
        let lines = String::from_iter((first..first + 300).map(line));
        client_with(broker, &words("produce t -f json"), lines.as_bytes());
    }
}

/// The field `n` of all matches. It asks the brokers in turn.
fn search(webs: &[Web], mut body: Value) -> Vec<usize> {
    let mut found = Vec::new();
    for web in webs.iter().cycle() {
        let page = web.post("/topics/t/records:search", body.clone()).ok();
        let records = page["records"].as_array().expect("an array").iter();
        found.extend(records.map(|it| it["value"]["n"].as_u64().expect("a number") as usize));
        assert_eq!(page["cursor"].is_null(), page["remaining"] == 0);
        if page["cursor"].is_null() {
            break;
        }
        body["cursor"] = page["cursor"].clone();
    }
    found
}

#[test]
fn pages_have_each_match_once_and_in_the_order_of_time() {
    let site = Site::new("http-search");
    let (broker, webs) = brokers(&site, 3, "");
    fill(&broker);
    for max_records in [170, 1_000] {
        let all = |order| search(&webs, json!({"order": order, "max_records": max_records}));
        assert_eq!(all("oldest"), Vec::from_iter(0..COUNT));
        assert_eq!(all("newest"), Vec::from_iter((0..COUNT).rev()));
    }
    let filtered = json!({"filter": "user.id = 12", "order": "newest", "max_records": 1});
    assert_eq!(search(&webs, filtered), [2_012, 1_012, 12]);
    let times = json!({"start": "2023-11-14T22:13:20.100Z", "end": "2023-11-14T22:13:20.110Z", "order": "newest"});
    assert_eq!(search(&webs, times), Vec::from_iter((100..110).rev()));
    assert_eq!(
        search(&webs, json!({"partitions": [0], "start": "1", "end": "3"})),
        [7, 14]
    );

    // A trim overtakes a search, which goes on with what is left.
    let path = "/topics/t/records:search";
    let first = webs[0]
        .post(path, json!({"partitions": [0], "max_records": 1}))
        .ok();
    client(&broker, &words("topic trim t --to -1 --execute"));
    assert_eq!(search(&webs, json!({"cursor": first["cursor"]})), [2_996]);
    client(&broker, &words("topic create u"));
    webs[0]
        .post(
            "/topics/u/records:search",
            json!({"cursor": first["cursor"]}),
        )
        .fails(40903, "cursor");
    webs[0]
        .post(path, json!({"filter": "id ="}))
        .fails(42206, "needs a value");
    webs[0]
        .post(path, json!({"partitions": [5]}))
        .fails(40402, "no partition 5");
}

#[test]
fn a_whole_topic_is_read_as_lines_that_produce_takes() {
    let site = Site::new("http-whole");
    let (broker, webs) = brokers(&site, 1, "");
    fill(&broker);
    let lines = |query: &str| {
        let body = webs[0].get(&format!("/topics/t/records?{query}")).ok();
        body.as_str().expect("several lines").to_string()
    };
    client(&broker, &words("topic create copy -p 5 -c retention.ms=-1"));
    client_with(
        &broker,
        &words("produce copy -f json"),
        lines("format=text").as_bytes(),
    );
    let [original, copy] = ["t", "copy"].map(|topic| {
        let text = client(&broker, &["consume", topic, "--until-end", "-o", "json"]);
        std::collections::BTreeSet::from_iter(text.lines().map(String::from))
    });
    assert!(original.len() == COUNT && original == copy);
    assert_eq!(lines("filter=user.id+%3D+12").lines().count(), 3);
    assert_eq!(lines("max_records=1500").lines().count(), 1_500);
}

#[test]
fn a_filter_compares_times_and_refuses_a_record_that_it_cannot_test() {
    let site = Site::new("http-search-times");
    let (broker, webs) = brokers(&site, 1, "");
    let lines = b"{\"n\":1,\"at\":1797703200000}\n{\"n\":2,\"at\":1797789600000}\n";
    client_with(&broker, &words("produce t"), lines);
    assert_eq!(search(&webs, json!({"filter": "at < 2026-12-20"})), [1]);
    assert_eq!(search(&webs, json!({"filter": "at >= 2026-12-20"})), [2]);
    webs[0]
        .with("Seedlog-UTC-Offset: 540")
        .get("/topics/t/records?filter=at+%3C+2026-12-20")
        .fails(42206, "2026-12-20T00:00:00+09:00");

    client_with(&broker, &words("produce t"), b"\0\0\0\0\x07\x02\n");
    for order in ["oldest", "newest"] {
        let body = json!({"filter": "n > 0", "order": order});
        (webs[0].post("/topics/t/records:search", body)).fails(42206, "t/0 at offset 2");
    }
    for route in ["records?", "events?from=start&"] {
        let path = format!("/topics/t/{route}filter=n+%3E+0");
        webs[0].get(&path).fails(42206, "format=decoded");
    }
}

#[test]
fn an_export_that_fails_lacks_its_last_chunk() {
    let site = Site::new("http-broken-export");
    let (broker, webs) = brokers(&site, 1, "");
    // No socket's buffers hold this much, so the export waits for its reader.
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(400);
    client_with(&broker, &words("produce t"), lines.as_bytes());
    let export = |query: &str, meanwhile: &str| {
        let mut stream = webs[0].connect();
        let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        write!(stream, "GET /topics/t/records{query} {head}").expect("sent");
        let mut reader = BufReader::new(stream);
        assert_eq!(read_head(&mut reader).0, 200);
        client(&broker, &words(meanwhile));
        let mut body = String::new();
        reader.read_to_string(&mut body).expect("read");
        body.split_off(body.len() - 200)
    };
    assert!(export("?max_records=2", "topic ls").ends_with("\r\n0\r\n\r\n"));
    let end = export("", "topic rm t");
    assert!(
        end.contains("error_code") && !end.ends_with("\r\n0\r\n\r\n"),
        "{end}"
    );
}

#[test]
fn the_newest_records_are_found_behind_an_aborted_transaction() {
    let site = Site::new("http-search-aborted");
    let (broker, webs) = brokers(&site, 1, "");
    webs[0]
        .post("/topics/t", values(&[json!({"n": 1}), json!({"n": 2})]))
        .ok();
    let mut tail = Tail::open(
        &webs[0],
        "/topics/t/events?isolation=read_uncommitted&filter=n+%3E+3",
    );
    let mut import = open_import(
        &broker,
        &format!("{}{{\"n\":4}}\n", "{\"n\":3}\n".repeat(5_000)),
    );
    assert_eq!(tail.next().1["value"]["n"], 4);
    let newest = |isolation| {
        search(
            &webs,
            json!({"order": "newest", "isolation": isolation, "filter": "n != 3"}),
        )
    };
    assert_eq!(newest("read_committed"), [2, 1]);
    assert_eq!(newest("read_uncommitted"), [4, 2, 1]);
    import.kill().and_then(|()| import.wait()).expect("killed");
    client(&broker, &words("txn abort import"));
    webs[0].post("/topics/t", values(&[json!({"n": 5})])).ok();
    until(
        || format!("{:?}", newest("read_committed")),
        |it| it == "[5, 2, 1]",
    );
}
