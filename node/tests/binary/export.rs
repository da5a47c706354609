//! Tests of `seedlog export`: it writes every readable record, names the rest, and changes nothing.

use std::fs;
use std::path::Path;
use std::process::Output;

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch, into_transactional};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Record};
use serde_json::{Value, json};

use crate::check::filled;
use crate::cluster::{member, produce};
use crate::formats::copy_of;
use crate::operate::wait_for_output;
use crate::process::*;

fn export(data: &Path, flags: &str) -> Output {
    let before = contents(data);
    let out = output_of(
        seedlog()
            .arg("export")
            .arg(data)
            .args(flags.split_whitespace()),
    );
    assert!(contents(data) == before, "something was written");
    out
}

fn parsed(lines: &[u8]) -> Vec<Value> {
    let values = serde_json::Deserializer::from_slice(lines).into_iter();
    values.map(|it| it.expect("JSON")).collect()
}

/// The records and the notes of an export that must succeed.
fn exported(data: &Path, flags: &str) -> (Vec<Value>, String) {
    let out = export(data, flags);
    let notes = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{notes}");
    (parsed(&out.stdout), notes)
}

/// The values, which must be numbers.
fn numbers(records: &[Value]) -> Vec<i64> {
    let texts = records.iter().map(|it| it["value"].as_str().expect("text"));
    texts.map(|it| it.parse().expect(it)).collect()
}

/// What a consumer finds in a topic, in the order and the form of an export.
fn consumed(broker: &Broker, topic: &str) -> Vec<Value> {
    let lines = client(broker, &["consume", topic, "--until-end", "-o", "json"]);
    let mut records = parsed(lines.as_bytes());
    records.sort_by_key(|it| it["partition"].as_i64());
    records.iter_mut().for_each(|it| it["topic"] = topic.into());
    records
}

fn odd_records() -> Vec<Record> {
    let parts: [Option<&'static [u8]>; 6] = [
        None,
        Some(b""),
        Some(b"\xff\x00\xfe"),
        Some("\u{feff}é\r\n\u{1b}[2J\"\\".as_bytes()),
        Some(br#"{"base64": "YQ=="}"#),
        Some(b"null"),
    ];
    let part = |at: usize| parts[at % parts.len()].map(bytes::Bytes::from_static);
    let records = (0..36).map(|at| Record {
        offset: 0,
        timestamp: [1_700_000_000_000, 0, -1, 5][at % 4],
        key: part(at),
        value: part(at / 6),
        headers: (0..at % 3).map(|n| ("h\n".into(), part(at + n))).collect(),
    });
    records.collect()
}

fn send_batch(broker: &Broker, topic: &str, index: i32, batch: bytes::Bytes) {
    send_as(broker, None, topic, index, batch);
}

fn send_as(
    broker: &Broker,
    transactional_id: Option<String>,
    topic: &str,
    index: i32,
    batch: bytes::Bytes,
) {
    let request = Request::Produce(ProduceRequest {
        transactional_id,
        acks: -1,
        timeout_ms: 30_000,
        zstd_allowed: true,
        topics: vec![TopicProduce {
            topic: TopicRef {
                name: topic.into(),
                ..TopicRef::default()
            },
            partitions: vec![PartitionProduce {
                index,
                records: Some(batch),
            }],
        }],
        ..Default::default()
    });
    let Response::Produce(response) = call(broker, &request) else {
        panic!("another response");
    };
    assert_eq!(response.topics[0].partitions[0].error, ErrorCode::None);
}

/// A transactional producer of partition 0 of the topic `t`, in the protocol of KIP-890.
struct Transactional<'a> {
    broker: &'a Broker,
    name: String,
    id: i64,
    epoch: i16,
}

impl Transactional<'_> {
    fn new<'a>(broker: &'a Broker, name: &str) -> Transactional<'a> {
        let find = Request::FindCoordinator(FindCoordinatorRequest {
            key_type: 1,
            keys: vec![name.into()],
            ..Default::default()
        });
        let init = Request::InitProducerId(InitProducerIdRequest {
            transactional_id: Some(name.into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        });
        let mut given = InitProducerIdResponse::default();
        let ask = || {
            call(broker, &find);
            if let Response::InitProducerId(response) = call(broker, &init) {
                given = response;
            }
            given.error.name().into()
        };
        until(ask, |error| error == ErrorCode::None.name());
        Transactional {
            broker,
            name: name.into(),
            id: given.producer_id,
            epoch: given.producer_epoch,
        }
    }

    /// Sends the only record of a transaction.
    fn send(&self, value: &str) {
        let spec = BatchSpec {
            base_sequence: 0,
            ..BatchSpec::plain(1)
        };
        let batch = build_batch(spec, &[(None, value.as_bytes())]);
        let batch = into_transactional(&batch, self.id, self.epoch);
        send_as(self.broker, Some(self.name.clone()), "t", 0, batch);
    }

    fn end(&mut self, committed: bool) {
        let request = Request::EndTxn(EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        });
        let Response::EndTxn(response) = call(self.broker, &request) else {
            panic!("another response");
        };
        assert_eq!(response.error, ErrorCode::None);
        self.epoch = response.producer_epoch;
    }
}

#[test]
fn aborted_and_open_transactions_are_left_out_unless_they_are_asked_for() {
    let data = scratch_dir("export-transactions").join("data");
    let mut broker = start(&data);
    client(&broker, &words("topic create t -p 1 -c segment.ms=1"));
    let mut producer = Transactional::new(&broker, "p");
    // Each send waits for the marker before it, so the records have the offsets 0, 2, 4 and 6.
    for (value, committed) in [("0", true), ("2", false), ("4", true)] {
        producer.send(value);
        producer.end(committed);
    }
    producer.send("6");
    let segments = || {
        // The broker creates the directories with the first segment.
        let entries = |dir| {
            fs::read_dir(dir)
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.path())
        };
        let paths = entries(data.join("topics")).flat_map(entries);
        let is_segment = |it: &str| it.contains("/t-0.") && it.ends_with(".log");
        Vec::from_iter(paths.filter(|it| is_segment(&it.to_string_lossy())))
    };
    let inspected = || {
        let inspect = |path| output_of(seedlog().args(["inspect", "segment"]).arg(path)).stdout;
        String::from_utf8_lossy(&Vec::from_iter(segments().iter().flat_map(inspect))).into_owned()
    };
    // The broker may still be writing an earlier segment when that is inspected.
    let shown = until(inspected, |it| {
        (0..=6).all(|offset| it.contains(&format!("offsets={offset}..{offset} ")))
    });
    assert!(
        shown.contains(" control marker=commit coordinator-epoch="),
        "{shown}"
    );
    assert!(shown.contains(" first-offset=2 crc=ok"), "{shown}");
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));

    assert!(
        output_of(seedlog().arg("check").arg(&data))
            .status
            .success()
    );
    let (records, notes) = exported(&data, "");
    assert_eq!(numbers(&records), [0, 4]);
    for note in [
        "t/0: 1 records of aborted transactions are left out",
        "t/0: 1 records of open transactions are left out",
        "__transaction_state: left out",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
    let (records, _) = exported(&data, "--isolation read_uncommitted");
    assert_eq!(numbers(&records), [0, 2, 4, 6]);

    // Without the index entry of the abort, its record must not pass for committed.
    for index in segments().iter().map(|it| it.with_extension("seal")) {
        let mut entries = fs::read(&index).expect("an index");
        let aborts = entries.chunks_mut(49).filter(|it| it[0] == 2);
        aborts.for_each(|entry| entry[30] ^= 1);
        fs::write(index, entries).expect("written");
    }
    let out = export(&data, "");
    assert!(!numbers(&parsed(&out.stdout)).contains(&2));
    assert!(failed(&out).contains("offsets 2 to 2: the batch index that tells"));
}

#[test]
fn exported_records_come_back_unchanged_through_produce() {
    let dir = scratch_dir("export-round-trip");
    let (data, files) = (dir.join("old"), dir.join("files"));
    let mut old = start(&data);
    let new = start(&dir.join("new"));
    let topics = ["gzip", "lz4", "snappy", "stamped", "uncompressed", "zstd"];
    for topic in topics {
        let config = match topic {
            "stamped" => "message.timestamp.type=LogAppendTime".into(),
            codec => format!("compression.type={codec}"),
        };
        client(&old, &["topic", "create", topic, "-p", "3", "-c", &config]);
        client(&new, &["topic", "create", topic, "-p", "3"]);
        for index in [0, 2, 2] {
            send_batch(&old, topic, index, records::build(&odd_records(), None));
        }
    }
    let wanted = topics.map(|topic| consumed(&old, topic));
    assert!(
        wanted[3]
            .iter()
            .all(|it| it["timestamp"].as_i64() > Some(1_700_000_000_000))
    );
    assert_eq!(wanted[0][2]["key"], json!({"base64": "/wD+"}));
    assert!(refused(&output_of(seedlog().arg("export").arg(&data))).contains("is in use"));
    assert_eq!(stop(&mut old, "-KILL"), None);

    let (all, notes) = exported(&data, "");
    assert_eq!(all, wanted.concat());
    assert!(
        notes.contains("zstd: 108 records from 3 of 3 partitions"),
        "{notes}"
    );
    assert!(!notes.contains("high watermark"), "{notes}");
    assert_eq!(exported(&data, "-t lz4 -p 0").0, wanted[1][..36]);
    let to_files = format!("--to {}", files.display());
    assert!(exported(&data, &to_files).0.is_empty());
    for (topic, wanted) in topics.into_iter().zip(wanted) {
        let lines = fs::read(files.join(format!("{topic}.jsonl"))).expect("a file");
        let flags = "-o json --keep-partitions --allow new-timestamps";
        client_with(&new, &words(&format!("produce {topic} {flags}")), &lines);
        assert_eq!(consumed(&new, topic), wanted);
    }
    for (flags, why) in [
        (&to_files[..], "gzip.jsonl exists already"),
        (
            &format!("--to {}/a/b", data.display()),
            "outside the data directory",
        ),
        ("-t snapy", "did you mean snappy?"),
        ("-t lz4 -p 3", "no replica of lz4/3"),
    ] {
        assert!(failed(&export(&data, flags)).contains(why), "{flags}");
    }
    drop(new);
    fs::remove_dir_all(&dir).expect("removed");
}

#[test]
fn every_saved_directory_is_exported() {
    let kept = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/folders"));
    for entry in kept
        .expect("folders")
        .flatten()
        .filter(|it| it.path().is_dir())
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        let data = copy_of(&name, "exported");
        let (mut records, notes) = match &name[..] {
            "3-cluster" => exported(&data.join("1"), "--topic copied"),
            _ => exported(&data, ""),
        };
        let wanted = match &name[..] {
            "3-cluster" => vec![1..10, 10..11],
            "3-transactions" => {
                let others = records.extract_if(.., |it| it["topic"] != "filler");
                assert_eq!(
                    Vec::from_iter(others.map(|it| it["value"].clone())),
                    ["committed", "plain"].repeat(2)
                );
                vec![1..100, 100..101]
            }
            "3-queues" => vec![1..101, 0..6],
            // `migration.rs` lists the contents.
            "2-killed" => vec![13..20, 35..210, 0..200, 0..10],
            _ => vec![0..200, 200..201],
        };
        assert_eq!(
            numbers(&records),
            Vec::from_iter(wanted.into_iter().flatten()),
            "{name}: {notes}"
        );
        fs::remove_dir_all(&data).expect("removed");
    }
}

/// Damages the first segment of a topic whose values are its offsets. Exactly the named range must be missing.
fn assert_only_the_named_range_is_lost(data: &Path, topic: &str, end: i64, harm: fn(&Path)) {
    let is_segment = |path: &&std::path::PathBuf| {
        path.starts_with(data.join("topics")) && path.extension().is_some_and(|it| it == "log")
    };
    harm(contents(data).keys().find(is_segment).expect("a segment"));
    let out = export(data, "");
    let notes = failed(&out);
    let range = notes.split_once(&format!("DAMAGED: {topic}/0, offsets "));
    let range = range.and_then(|it| it.1.split_once(':')?.0.split_once(" to "));
    let [first, last] = <[&str; 2]>::from(range.expect(&notes)).map(|it| it.parse().expect(it));
    let rest = Vec::from_iter((0..first).chain(last + 1..end));
    assert!(
        !rest.is_empty() && numbers(&parsed(&out.stdout)) == rest,
        "{notes}"
    );
    assert!(notes.contains("the export is incomplete"), "{notes}");
}

fn flip_a_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("written");
}

#[test]
fn damage_is_named_and_the_rest_is_exported() {
    let remove = |path: &Path| fs::remove_file(path).expect("removed");
    for (data, topic, end) in [
        (filled("export-damaged"), "lines", 20_000),
        (copy_of("2", "export-damaged"), "kept", 201),
    ] {
        assert_only_the_named_range_is_lost(&data, topic, end, flip_a_bit);
        assert_only_the_named_range_is_lost(&data, topic, end, remove);
        fs::remove_dir_all(&data).expect("removed");
    }
}

#[test]
fn a_directory_that_no_broker_starts_on_gives_up_its_intact_shards() {
    let data = scratch_dir("export-refused");
    let mut broker = started(dev(&data).args(["--shards", "2"]));
    client(&broker, &words("topic create t -p 8"));
    produce(&broker, 0..200);
    assert_eq!(stop(&mut broker, "-KILL"), None);
    let all = exported(&data, "").0;
    let without = |name: &str| {
        let (path, bytes) = (data.join(name), fs::read(data.join(name)).expect(name));
        fs::write(&path, vec![0xff; bytes.len()]).expect("written");
        let out = export(&data, "");
        fs::write(&path, bytes).expect("written");
        let notes = failed(&out);
        assert!(
            notes
                .lines()
                .any(|it| it.contains("DAMAGED") && it.contains(name)),
            "{notes}"
        );
        parsed(&out.stdout)
    };
    assert_eq!(without("local-store"), all);
    assert_eq!(without("journal/metadata.ring"), all);
    let halves = ["journal/shard-0.ring", "journal/shard-1.ring"].map(without);
    assert!(halves.iter().all(|it| !it.is_empty()));
    let mut joined = halves.concat();
    joined.sort_by_key(|it| it["partition"].as_i64());
    assert_eq!(joined, all);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn one_node_of_a_lost_cluster_exports_its_replicas_and_says_what_is_doubtful() {
    let data = scratch_dir("export-cluster");
    let dir = |id: usize| data.join(id.to_string());
    let flags = "--cluster-id test --format-if-empty --shards 1";
    let each = [1, 2, 3].map(|id| spawned(&mut member(&dir(id), 8640, id, flags)));
    let mut brokers = each.map(ready);
    client(&brokers[0], &words("topic create t -p 2 -r 3"));
    client(&brokers[0], &words("topic create single -p 3 -r 1"));
    wait_for_output(&brokers[0], "cluster status", "5 of 5");
    produce(&brokers[0], 0..50);
    client(&brokers[0], &words("consume t --until-end -g g"));
    produce(&brokers[0], 50..100);
    let wanted = consumed(&brokers[0], "t");
    for broker in &mut brokers {
        broker.process.kill().expect("killed");
    }
    drop(brokers);
    for id in [1, 2, 3] {
        let out = export(&dir(id), "");
        let notes = failed(&out);
        assert_eq!(parsed(&out.stdout), wanted, "{notes}");
        for note in [
            "single: 0 records from 1 of 3 partitions",
            "this directory lacks records of single/",
            "__consumer_offsets: left out",
        ] {
            assert!(notes.contains(note), "{notes}");
        }
    }
    // The high watermark is stored lazily, so a crash leaves the last batches above it.
    let notes = String::from_iter([1, 2, 3].map(|id| exported(&dir(id), "-t t").1));
    assert!(notes.contains("above the stored high watermark"), "{notes}");
    fs::remove_dir_all(&data).expect("removed");
}
