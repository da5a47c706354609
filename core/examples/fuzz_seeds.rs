//! Writes the seed inputs of the core's fuzz targets, using the core's own encoders: `cargo run -p seedlog-core
//! --example fuzz_seeds -- FOLDER`.

#![allow(
    clippy::disallowed_methods,
    reason = "a tool of the fuzzers writes its files"
)]

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use seedlog_core::batch::{
    AbortedRange, BatchSpec, HEADER_LEN, Marker, build_batch, into_transactional,
};
use seedlog_core::format::batch_index::{BatchEntry, Owner};
use seedlog_core::format::checkpoint::{Entry, Tombstone};
use seedlog_core::format::frame::{Frame, JournalRecord};
use seedlog_core::format::ring::Ring;
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::image::{
    ConfigEntry, PartitionState, PartitionsRecord, ProducerIdsRecord, Record, RemoveTopicRecord,
    TopicRecord, encode_records,
};
use seedlog_core::log::{Log, ValidatedBatch};

const PARTITION: PartitionId = PartitionId {
    topic: Uuid([7; 16]),
    index: 0,
};

fn write(folder: &Path, target: &str, name: &str, input: &[&[u8]]) {
    let folder = folder.join(target);
    fs::create_dir_all(&folder).expect("a folder");
    fs::write(folder.join(name), input.concat()).expect("a file");
}

fn batch() -> Bytes {
    let spec = BatchSpec {
        timestamp: 70,
        producer_id: 4,
        producer_epoch: 0,
        base_sequence: 0,
    };
    build_batch(spec, &[(Some(b"key"), b"value"), (None, b"w")])
}

fn frames() -> [(&'static str, Frame); 11] {
    let dir = "topics/a-0";
    let facts = [
        (
            "create",
            JournalRecord::Create {
                seen: 1,
                dir: dir.into(),
            },
        ),
        (
            "batch",
            JournalRecord::Batch {
                after: 0,
                committed: 2,
                seal: 9,
                batch: batch(),
            },
        ),
        (
            "extent",
            JournalRecord::Extent {
                after: 0,
                committed: 2,
                seal: 9,
                head: batch().slice(..seedlog_core::batch::HEADER_LEN),
            },
        ),
        ("log-start", JournalRecord::LogStart(5)),
        ("epoch-start", JournalRecord::EpochStart(2, 5)),
        ("truncate", JournalRecord::Truncate(5)),
        ("roll", JournalRecord::Roll(5)),
        ("faulty", JournalRecord::Faulty(5, 7)),
        ("readable", JournalRecord::Readable(5, 7)),
        ("carried", JournalRecord::Carried(5)),
        ("drop", JournalRecord::Drop(dir.into())),
    ];
    let partition = PARTITION;
    let generation = 1;
    facts.map(|(name, fact)| {
        (
            name,
            Frame {
                partition,
                generation,
                fact,
            },
        )
    })
}

fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut log = Log::empty(PARTITION, Uuid([1; 16]), "topics/a-0".into());
    log.begins_in(1);
    // Three segments in two epochs, of which the first one is dropped.
    for (epoch, now_ms) in [(1, 70), (1, 1 << 40), (2, 1 << 41)] {
        let spec = BatchSpec {
            timestamp: 70,
            producer_id: now_ms,
            producer_epoch: 0,
            base_sequence: 0,
        };
        let batch = build_batch(spec, &[(None, b"v")]);
        let admitted = log.validate(&batch, 70).expect("a batch");
        log.append(&batch, &admitted, (epoch, true), now_ms)
            .expect("appended");
        log.made_durable(log.position());
        log.begin_write_behind(&|_| now_ms, (u64::MAX, 2), false, &mut 0);
        log.job_done(log.end());
        log.start_at(i64::from(epoch) - 1);
        entries.push(Entry::Manifest(Box::new(log.checkpoint(1).0)));
    }
    // An aborted transaction in a segment, and an open one.
    let data = |id| into_transactional(&build_batch(BatchSpec::plain(70), &[(None, b"v")]), id, 0);
    for batch in [data(0), data(1), Marker::default().to_batch(70, Some(3))] {
        let own = ValidatedBatch::own(&batch).expect("a batch");
        log.append(&batch, &own, (2, true), 70).expect("appended");
    }
    log.made_durable(log.position());
    log.begin_write_behind(&|_| 70, (u64::MAX, 2), false, &mut 0);
    log.job_done(log.end());
    entries.push(Entry::Manifest(Box::new(log.checkpoint(1).0)));
    entries.extend([
        Entry::Tombstone(Tombstone {
            since: 2,
            dir: log.dir().into(),
        }),
        Entry::Removed,
    ]);
    entries
}

fn records() -> Vec<(&'static str, Record)> {
    let id = Uuid([3; 16]);
    vec![
        ("broker", Record::RegisterBroker(Default::default())),
        (
            "producer-ids",
            Record::ProducerIds(ProducerIdsRecord { next: 1000 }),
        ),
        (
            "topic",
            Record::Topic(TopicRecord {
                id,
                name: "abc".into(),

                configs: vec![ConfigEntry {
                    key: "retention.ms".into(),
                    value: "5".into(),
                }],
                ..TopicRecord::default()
            }),
        ),
        (
            "partitions",
            Record::Partitions(PartitionsRecord {
                topic: id,
                first: 0,
                count: 3,
                state: PartitionState::alone(NodeId(0), 1),
            }),
        ),
        ("remove", Record::RemoveTopic(RemoveTopicRecord { id })),
    ]
}

/// Returns the bytes in each of Kafka's codecs, with the attribute bits that name the codec.
fn compressed(plain: &[u8]) -> [(&'static str, u8, Vec<u8>); 5] {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    gzip.write_all(plain).expect("memory");
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(plain).expect("memory");
    let snappy = snap::raw::Encoder::new().compress_vec(plain);
    [
        ("none", 0, plain.to_vec()),
        ("gzip", 1, gzip.finish().expect("memory")),
        ("snappy", 2, snappy.expect("memory")),
        ("lz4", 3, lz4.finish().expect("memory")),
        ("zstd", 4, zstd::encode_all(plain, 3).expect("memory")),
    ]
}

fn journals(folder: &Path) {
    for (name, frame) in frames() {
        write(folder, "journal", name, &[&[0], &frame.encode()]);
    }
    let mut ring = Ring::fresh(9, 64);
    let (_, pieces) = ring.next_block(2, vec![frames()[0].1.encode()], Default::default());
    write(folder, "journal", "block", &[&[1], &pieces[0]]);
    let mut rows = BytesMut::new();
    let row = BatchEntry {
        base: 5,
        next: 9,
        position: 100,
        size: 77,
        max_timestamp: 3,
        seal: 8,
        generation: 0,
    };
    let partition = PartitionId {
        topic: Uuid([7; 16]),
        index: 0,
    };
    let owner = Owner::of(Uuid([1; 16]), partition);
    (0..3).for_each(|_| row.encode(owner, &mut rows));
    let aborted = AbortedRange {
        producer_id: 1,
        first_offset: 2,
        marker_offset: 8,
    };
    row.encode_with(Some(aborted), owner, &mut rows);
    write(folder, "journal", "rows", &[&[2, 3, 0], &rows]);
    // Each script gives the journal's size, intact headers, and then blocks with frames of one kind.
    for kind in 0..12 {
        let block = [0, 2, kind, 0, 5, 6, 7, 8, 9, 1, kind, 0, 5, 6, 7, 8, 9, 1];
        let bent = [1, 1, 2, 0, 3, 0xff, 4, 3, 2, 1, 0, 0, 0];
        let script = [&[0, 20, 0][..], &block, &block, &bent].concat();
        write(folder, "recovery", &format!("blocks-{kind}"), &[&script]);
    }
}

/// The new end, a time, and three batches with these records and without a producer.
fn mirror_append(attributes: u8, records: &[u8]) -> Vec<u8> {
    let mut input = vec![20, 70];
    for base_offset in [0, 2, 9] {
        let mut batch = [&batch()[..HEADER_LEN], records].concat();
        (batch[7], batch[22]) = (base_offset, attributes);
        batch[43..57].fill(0xff);
        input.push(batch.len() as u8);
        input.extend(batch);
    }
    input
}

fn main() {
    let folder = &PathBuf::from(std::env::args().nth(1).expect("a folder"));
    journals(folder);
    let mut input = vec![70, 0, 1];
    for (nth, entry) in entries().iter().enumerate() {
        input.extend(entry.encode(PARTITION));
        write(folder, "manifest", &format!("entries-{nth}"), &[&input]);
    }
    let all: Vec<Record> = records().into_iter().map(|(_, record)| record).collect();
    write(folder, "metadata", "all", &[&encode_records(&all)]);
    for (name, record) in records() {
        write(folder, "metadata", name, &[&encode_records(&[record])]);
    }
    let marker = Marker::default().to_batch(70, Some(0));
    write(folder, "records", "marker", &[&[1, 5, 7], &marker]);
    for how in 0..8 {
        write(
            folder,
            "records",
            &format!("batch-{how}"),
            &[&[how, 5, 7], &batch()],
        );
    }
    for (name, attributes, bytes) in compressed(&batch()[HEADER_LEN..]) {
        let input: [&[u8]; 2] = [&[attributes, 2, 0, 0, 0], &bytes];
        write(folder, "decompression", name, &input);
        write(
            folder,
            "mirror",
            name,
            &[&mirror_append(attributes, &bytes)],
        );
    }
}
