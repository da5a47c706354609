//! Tests the migration of `tests/folders/2-killed`, which a format 2 build wrote on two shards until kill -9.
//!
//! Every record's value is its offset, and batches have ten records. The broker started twice. The directory holds:
//!
//! | Topic | Contents |
//! |---|---|
//! | `kept` | Partition 0 has offsets 35 to 209 and partition 1 has 0 to 199. Leader epoch 2 begins at offset 100. Producer 0 wrote partition 0 up to there, and producer 1000 from there on. The last batch is only in the journal. |
//! | `fresh` | Offsets 13 to 19, only in the journal. |
//! | `emptied` | It starts and ends at offset 5. |
//! | `large` | No record, and `segment.bytes=5000000000`. |
//! | 249 times `x` | Ten records, only in the journal: that build could not create its directory. |
//! | `gone` | It was deleted. |

use std::fs;
use std::ops::Range;

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::error_code::ErrorCode;

use crate::formats::copy_of;
use crate::process::*;

const TOTALS: &str = "partitions=6 damaged=0 records=392 ";

fn lines(offsets: Range<i64>) -> String {
    offsets.map(|offset| format!("{offset}\n")).collect()
}

fn consumed(broker: &Broker, topic: &str, partition: &str) -> String {
    client(
        broker,
        &["consume", topic, "--partition", partition, "--until-end"],
    )
}

fn checked(data: &std::path::Path) -> (bool, String) {
    let out = output_of(seedlog().arg("check").arg(data));
    let output = String::from_utf8_lossy(&out.stdout).into_owned();
    (out.status.success(), output)
}

/// Sends ten records to `kept/0` as this producer.
fn produce(broker: &Broker, producer_id: i64, base_sequence: i32) -> (ErrorCode, i64) {
    let spec = BatchSpec {
        producer_id,
        producer_epoch: 0,
        base_sequence,
        ..BatchSpec::plain(1_700_000_000_000)
    };
    let partition = PartitionProduce {
        index: 0,
        records: Some(build_batch(spec, &[(None, &b"v"[..]); 10])),
    };
    let topic = TopicRef {
        name: "kept".into(),
        ..TopicRef::default()
    };
    let request = Request::Produce(ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topics: vec![TopicProduce {
            topic,
            partitions: vec![partition],
        }],
        ..Default::default()
    });
    let Response::Produce(output) = call(broker, &request) else {
        panic!("another answer");
    };
    let output = &output.topics[0].partitions[0];
    (output.error, output.base_offset)
}

#[test]
fn topics_ids_configs_offsets_and_log_starts_are_whole() {
    let data = copy_of("2-killed", "whole");
    let before = contents(&data);
    let (is_whole, output) = checked(&data);
    assert!(is_whole && output.contains(TOTALS), "{output}");
    assert!(output.contains("the next start migrates it"), "{output}");
    assert!(contents(&data) == before, "a check has written");
    // The second start finds what a kill has left of the first, and moves the partitions to other shards.
    for (shards, epoch) in [("2", 3), ("3", 4)] {
        let broker = started(dev(&data).args(["--shards", shards]));
        assert_eq!(consumed(&broker, "kept", "0"), lines(35..210));
        assert_eq!(consumed(&broker, "kept", "1"), lines(0..200));
        assert_eq!(consumed(&broker, "fresh", "0"), lines(13..20));
        assert_eq!(consumed(&broker, &"x".repeat(249), "0"), lines(0..10));
        let epoch = format!("epoch={epoch}");
        for (topic, wanted) in [
            ("kept", "id=N5R-jLFlwysB048R9DqTAA"),
            ("kept", "config segment.bytes=1000\n"),
            ("kept", "config retention.ms=-1\n"),
            ("kept", &epoch),
            ("emptied", "start=5 end=5"),
            ("large", "config segment.bytes=2147483647\n"),
        ] {
            let output = client(&broker, &["topic", "describe", topic]);
            assert!(output.contains(wanted), "{wanted} is not in {output}");
        }
        assert!(!client(&broker, &["topic", "ls"]).contains("gone"));
    }
    let (is_whole, output) = checked(&data);
    assert!(is_whole && output.contains(TOTALS), "{output}");
    assert_eq!(output.lines().count(), 7, "{output}");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn producers_go_on_where_they_were() {
    let data = copy_of("2-killed", "producers");
    let broker = start(&data);
    // A manifest has the first producer, and only the journal has the last batch of the second.
    assert_eq!(produce(&broker, 0, 50), (ErrorCode::None, 50));
    assert_eq!(produce(&broker, 1000, 100), (ErrorCode::None, 200));
    let gap = produce(&broker, 1000, 120).0;
    assert_eq!(gap, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(produce(&broker, 1000, 110), (ErrorCode::None, 210));
    let request = Request::InitProducerId(InitProducerIdRequest::default());
    let Response::InitProducerId(output) = call(&broker, &request) else {
        panic!("another answer");
    };
    assert!(output.producer_id >= 2000, "{output:?}");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_damaged_batch_is_reported_and_stays_unreadable() {
    // Kafka's checksum covers the records, and only the identity checksum covers the leader epoch.
    for at in [100, 15] {
        let data = copy_of("2-killed", "damaged");
        let file = data.join("topics/kept-0.37947e8c/00000000000000000090.log");
        let mut bytes = fs::read(&file).expect("read");
        bytes[at] ^= 1;
        fs::write(&file, bytes).expect("written");
        let assert_damaged = || {
            let (is_whole, output) = checked(&data);
            let is_reported = output.contains("kept/0\tDAMAGED 90 to 100");
            assert!(
                !is_whole && is_reported && output.contains(" records=382 "),
                "{output}"
            );
        };
        assert_damaged();
        let log = data.with_extension("log");
        drop(started(
            dev(&data).stderr(fs::File::create(&log).expect("made")),
        ));
        let output = fs::read_to_string(&log).expect("read");
        assert!(output.contains("offsets 90 to 99 are damaged"), "{output}");
        assert_damaged();
        fs::remove_file(&log).expect("removed");
        fs::remove_dir_all(&data).expect("removed");
    }
}

#[test]
fn format_leaves_the_migration_to_the_next_start() {
    let data = copy_of("2-killed", "format");
    let stamp = fs::read(data.join("stamp.a")).expect("read");
    let cluster = seedlog_core::ids::Uuid(stamp[12..28].try_into().expect("an id"));
    let mut command = seedlog();
    command.args([
        "format",
        "--node-id",
        "0",
        "--cluster-id",
        &cluster.to_base64(),
    ]);
    let out = output_of(command.arg("--data").arg(&data));
    let output = String::from_utf8_lossy(&out.stdout);
    assert!(output.contains("was already formatted"), "{out:?}");
    assert!(output.contains("the next start migrates"), "{out:?}");
    assert_eq!(fs::read(data.join("stamp.a")).expect("read"), stamp);
    fs::remove_dir_all(&data).expect("removed");
}
