//! Tests of the metrics port, and of the file system size in DescribeLogDirs.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch};

use crate::cluster::{logged, member};
use crate::mistakes::on_terminal;
use crate::operate::tried;
use crate::process::*;

pub fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("connected");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("text");
    response
}

/// Starts a broker with two shards. Returns it with the address of its metrics port.
fn with_metrics(data: &Path, more: &str) -> (Broker, String) {
    let flags = format!("--metrics-port 0 --shards 2{more}");
    let mut broker = started(
        dev_for_groups(data)
            .args(words(&flags))
            .stderr(Stdio::piped()),
    );
    let address = logged(&mut broker.process, "metrics are at http://").replace("/metrics", "");
    (broker, address)
}

pub fn value(page: &str, series: &str) -> f64 {
    let found = page
        .lines()
        .find_map(|it| it.strip_prefix(series)?.strip_prefix(' '));
    found
        .unwrap_or_else(|| panic!("{series}: {page}"))
        .parse()
        .expect("a number")
}

/// The labels of each series of a metric, without quotes.
fn labels(page: &str, name: &str) -> Vec<String> {
    let series = page
        .lines()
        .filter_map(|it| it.strip_prefix(name)?.strip_prefix('{')?.split_once("} "));
    series.map(|it| it.0.replace('"', "")).collect()
}

fn produce_one_good_and_two_bad_batches(broker: &Broker) {
    let record = build_batch(BatchSpec::plain(-1), &[(None, b"x")]);
    let to = |name: &str, index| {
        let topic = TopicRef {
            name: name.into(),
            ..Default::default()
        };
        TopicProduce::new(
            topic,
            vec![PartitionProduce {
                index,
                records: Some(record.clone()),
            }],
        )
    };
    let topics = vec![to("t", 0), to("t", 9), to("unknown", 0)];
    call(
        broker,
        &Request::Produce(ProduceRequest {
            topics,
            acks: -1,
            timeout_ms: 60_000,
            ..Default::default()
        }),
    );
}

#[test]
fn only_accepted_records_count_and_reads_count_from_memory_and_from_disk() {
    let data = scratch_dir("traffic");
    let (mut broker, address) = with_metrics(&data, " --journal-max-bytes 1MiB");
    client(&broker, &words("topic create t -p 4"));
    let lines = String::from_iter((0..3_000).map(|n| format!("{n}:{n:0500}\n")));
    client_with(&broker, &words("produce t -K :"), lines.as_bytes());
    produce_one_good_and_two_bad_batches(&broker);
    client(&broker, &words("consume t --until-end"));
    let page = get(&address, "/metrics");
    let bytes = value(&page, r#"seedlog_topic_size_bytes{topic="t"}"#);
    let ends = (0..4).map(|it| {
        value(
            &page,
            &format!(r#"seedlog_partition_end_offset{{topic="t",partition="{it}"}}"#),
        )
    });
    assert_eq!(ends.sum::<f64>(), 3_001.0);
    for (series, wanted) in [
        (r#"seedlog_topic_records_in_total{topic="t"}"#, 3_001.0),
        (r#"seedlog_topic_records_out_total{topic="t"}"#, 3_001.0),
        (r#"seedlog_topic_bytes_in_total{topic="t"}"#, bytes),
        (r#"seedlog_topic_bytes_out_total{topic="t"}"#, bytes),
        ("seedlog_produce_batch_bytes_sum", bytes),
        (
            r#"seedlog_request_errors_total{api="Produce",error="UNKNOWN_TOPIC_OR_PARTITION"}"#,
            2.0,
        ),
        (
            r#"seedlog_request_duration_seconds_count{api="Produce"}"#,
            value(&page, r#"seedlog_requests_total{api="Produce"}"#),
        ),
    ] {
        assert_eq!(value(&page, series), wanted, "{series}");
    }
    assert!(
        value(&page, "seedlog_journal_block_bytes_count") > 0.0 && !page.contains("unknown\""),
        "{page}"
    );
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));

    let (broker, address) = with_metrics(&data, " --journal-max-bytes 1MiB");
    client(&broker, &words("consume t --until-end"));
    assert_eq!(
        value(
            &get(&address, "/metrics"),
            "seedlog_broker_records_out_total"
        ),
        3_001.0
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

fn commit_of_three_partitions(group: &str) -> Request {
    let topic = TopicRef {
        name: "a".into(),
        ..Default::default()
    };
    let partitions = (0..3).map(|index| PartitionCommit {
        index,
        offset: i64::MAX,
        ..Default::default()
    });
    let topics = vec![TopicCommit {
        topic,
        partitions: partitions.collect(),
    }];
    Request::OffsetCommit(OffsetCommitRequest {
        group_id: group.into(),
        topics,
        ..Default::default()
    })
}

#[test]
fn the_series_are_bounded_and_unique_whatever_clients_create() {
    let data = scratch_dir("bounded");
    let (broker, address) = with_metrics(&data, " --metrics-max-items 4");
    for name in ["e", "d", "c", "b", "a"] {
        client(&broker, &["topic", "create", name, "-p", "3"]);
    }
    client(&broker, &words("consume a --until-end -g z"));
    let long = "g".repeat(20_000);
    // The first two have the same label.
    for group in [
        "\x07",
        r"\u{7}",
        &format!("{long}1"),
        &format!("{long}2"),
        "z",
    ] {
        let commit = commit_of_three_partitions(group);
        until(
            || format!("{:?}", call(&broker, &commit)),
            |it| it.matches("error: None").count() == 3,
        );
    }
    let page = get(&address, "/metrics");
    assert_eq!(
        labels(&page, "seedlog_topic_size_bytes"),
        ["topic=__consumer_offsets", "topic=a", "topic=b", "topic=c"]
    );
    assert_eq!(
        labels(&page, "seedlog_partition_end_offset")[3],
        "topic=a,partition=1"
    );
    let counts = [
        "seedlog_partition_end_offset",
        "seedlog_group_members",
        "seedlog_group_lag",
    ];
    assert_eq!(
        counts.map(|it| labels(&page, it).len()),
        [4, 3, 4],
        "{page}"
    );
    for kind in ["topics", "partitions", "groups", "offsets"] {
        assert_eq!(
            value(
                &page,
                &format!(r#"seedlog_metrics_truncated{{kind="{kind}"}}"#)
            ),
            1.0
        );
    }
    assert!(page.lines().all(|it| it.len() < 400), "{page}");
    let topics = get(&address, "/metrics?detail=topic");
    assert!(
        topics.contains("group=") && !topics.contains("partition="),
        "{topics}"
    );
    let least = get(&address, "/metrics?detail=broker");
    assert!(
        !least.contains("group=") && !least.contains("topic="),
        "{least}"
    );
    assert_eq!(
        value(&least, "seedlog_broker_size_bytes"),
        value(&page, "seedlog_broker_size_bytes")
    );
    assert!(get(&address, "/metrics?detail=all").starts_with("HTTP/1.1 400"));
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

fn status_bounds_thirty_partitions_only_on_a_terminal(broker: &Broker) {
    let mut status = seedlog();
    status.args(["cluster", "status", "-b", &broker.address]);
    let (screen, code) = on_terminal(status);
    assert!(
        code.success() && screen.contains("should be, 30 under-replicated\n"),
        "{screen}"
    );
    assert!(
        screen.ends_with("  and 10 more; a pipe or -o json gets them all\n"),
        "{screen}"
    );
    assert_eq!(
        client(broker, &words("cluster status"))
            .matches("t/")
            .count(),
        30
    );
}

#[test]
fn health_fails_for_a_fenced_broker_and_no_zero_outlives_the_controller() {
    let data = scratch_dir("health");
    let flags = "--cluster-id test --format-if-empty --metrics-port 0 --shards 1";
    let start = |id: usize| spawned(&mut member(&data.join(id.to_string()), 8840, id, flags));
    let mut one = start(1);
    let address = logged(&mut one.process, "metrics are at http://").replace("/metrics", "");
    let waiting = output_of(seedlog().args(["cluster", "health", "--metrics", &address]));
    let printed = String::from_utf8_lossy(&waiting.stdout);
    assert!(
        printed.contains("waits for broker 2 at") && printed.contains("broker 3 at"),
        "{waiting:?}"
    );
    assert_eq!(failed(&waiting), "seedlog: unhealthy: not-ready\n");

    let [one, two, three] = [one, start(2), start(3)].map(ready);
    client(&one, &words("cluster health --wait"));
    client(&one, &words("topic create t -p 30 -r 3"));
    assert_eq!(
        client(&one, &words("cluster health --wait --strict")),
        "healthy\n"
    );
    drop(three);
    let health = || String::from_utf8_lossy(&tried(&one, "cluster health").stdout).into();
    snapbox::assert_data_eq!(
        until(health, |it| it.contains("fenced") && it.contains("(30)")),
        snapbox::str![[r#"
error    broker-down       broker 3 ([..]) is fenced
warning  under-replicated  partitions with a replica out of sync (30): t/0, [..], t/9 and 20 more

"#]]
    );
    let gave_up = failed(&tried(&one, "cluster health --wait 1ms --strict"));
    assert!(
        gave_up.ends_with("unhealthy: broker-down, under-replicated\n"),
        "{gave_up}"
    );
    status_bounds_thirty_partitions_only_on_a_terminal(&one);
    assert_eq!(
        value(
            &get(&address, "/metrics"),
            "seedlog_cluster_offline_partitions"
        ),
        0.0
    );

    drop(two);
    // The scrape during which the controller goes may have read the groups already.
    until(
        || get(&address, "/metrics"),
        |it| it.contains("seedlog_quorum_leader -1"),
    );
    let page = get(&address, "/metrics");
    assert!(
        !page.contains("offline_partitions") && !page.contains("under_min_isr"),
        "{page}"
    );
    assert_eq!(value(&page, "seedlog_group_scraped"), 0.0);
    drop(one);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn health_and_lag_are_served_and_a_scrape_makes_no_topic() {
    let data = scratch_dir("metrics");
    let (mut broker, address) = with_metrics(&data, "");
    let address = &address;
    // Silent connections are closed eventually, even if there are more of them than the connection limit.
    let silent = [(); 40].map(|()| TcpStream::connect(address).expect("connected"));
    for (path, status, end) in [
        ("/livez", 200, "\nok\n"),
        ("/readyz", 200, "\nok\n"),
        (
            "/readyz?verbose",
            200,
            "[+]shutdown ok\nreadyz check passed\n",
        ),
        ("/metrics", 200, "# EOF\n"),
        ("/", 404, "/readyz?verbose\n"),
    ] {
        let output = get(address, path);
        assert!(
            output.starts_with(&format!("HTTP/1.1 {status}")) && output.ends_with(end),
            "{output}"
        );
    }
    assert_eq!(client(&broker, &["topic", "ls"]), "");
    client_with(&broker, &["produce", "t"], b"1\n2\n3\n");
    client(
        &broker,
        &words("group reset a\"b --topic t --to 1 --execute"),
    );
    client(
        &broker,
        &words("group reset c\x1b\nd --topic t --to 3 --execute"),
    );
    let output = get(address, "/metrics");
    for line in [
        r#"seedlog_group_lag{group="c\\u{1b}\nd",topic="t",partition="0"} 0"#,
        r#"seedlog_group_lag{group="a\"b",topic="t",partition="0"} 2"#,
        r#"seedlog_group_committed_offset{group="a\"b",topic="t",partition="0"} 1"#,
        r#"seedlog_group_members{group="a\"b"} 0"#,
        r#"seedlog_group_state{group="a\"b",protocol="classic",state="Empty"} 1"#,
    ] {
        assert!(output.lines().any(|it| it == line), "{line}: {output}");
    }
    for mut stream in silent {
        stream.read_to_end(&mut Vec::new()).expect("closed");
    }
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn describe_log_dirs_reports_the_file_system_size() {
    let data = scratch_dir("log-dirs");
    let broker = start(&data);
    let Response::DescribeLogDirs(output) = call(
        &broker,
        &Request::DescribeLogDirs(DescribeLogDirsRequest::default()),
    ) else {
        panic!("another answer");
    };
    assert!(
        (1..=output.dirs[0].total_bytes).contains(&output.dirs[0].usable_bytes),
        "{output:?}"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
