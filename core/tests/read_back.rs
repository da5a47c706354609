//! Starts a broker from journals that the test builds block by block. The tests check what recovery keeps in memory,
//! and which journals it refuses before it changes the disk.

use crate::driver::{self, Driver, disk::Disk};
use bytes::Bytes;
use seedlog_core::batch::{BatchSpec, build_batch, place};
use seedlog_core::contract::{Effects, Halt, HaltCause, Input};
use seedlog_core::disk::{DiskDone, DiskRequest};
use seedlog_core::format::JournalFault;
use seedlog_core::format::frame::{Frame, JournalRecord, METADATA_DIR, identity_checksum};
use seedlog_core::format::ring::{
    BlockSpec, FILE_PRELUDE, FIRST_PAGE, FORMAT_VERSION, Owner, PAGE, Ring, file_header,
};
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::image::{
    ConfigEntry, MemberRecord, PartitionState, PartitionsRecord, ProducerIdsRecord, Record,
    RemoveTopicRecord, TopicRecord, encode_records,
};
use seedlog_core::metadata::METADATA;
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};

const JOURNAL: &str = "journal/shard-0.ring";
const QUORUM: &str = "journal/metadata.ring";
const PAGES: u64 = 64;
const PARTITION: PartitionId = PartitionId {
    topic: Uuid([7; 16]),
    index: 0,
};

/// A broker with one shard that starts from given journals. Its first journal read returns the test's own buffer, so
/// the test can see whether recovery keeps a reference to it.
struct Start {
    driver: Driver,
    /// The requests that would change the disk.
    changes: Vec<DiskRequest>,
}

impl Start {
    fn on(disk: Disk, mut image: Option<Bytes>) -> Start {
        let mut driver = Driver::new();
        driver.disk = disk;
        let (changed, changes) = std::sync::mpsc::channel();
        driver.hook_disk(move |disk, request| {
            match request {
                DiskRequest::Read {
                    file, offset, len, ..
                } if &**file == JOURNAL => {
                    if let Some(whole) = image.take() {
                        let end = whole.len().min((offset + len) as usize);
                        image = (end < whole.len()).then(|| whole.clone());
                        return Some(Ok(DiskDone::Data(whole.slice(*offset as usize..end))));
                    }
                }
                DiskRequest::Read { .. }
                | DiskRequest::List { .. }
                | DiskRequest::SyncMany { .. } => {}
                change => changed.send(change.clone()).expect("the start is running"),
            }
            Some(disk.run(request.clone()))
        });
        driver.boot((0..=1).map(|shard| (driver::config(shard, 1), [3; 32])));
        let changes = changes.try_iter().collect();
        Start { driver, changes }
    }

    /// Restarts a broker after replacing the journals of its metadata shard and its other shard.
    fn from(metadata: Vec<u8>, image: Bytes) -> Start {
        let mut disk = Start::on(Disk::default(), None).driver.disk;
        disk.files
            .extend([(QUORUM.into(), metadata), (JOURNAL.into(), image.to_vec())]);
        Start::on(disk, Some(image))
    }

    /// Starts with these metadata blocks, and with a partition of two batches.
    fn with_metadata(blocks: &[Vec<Frame>], tail: u64) -> Start {
        Start::from(journal(u16::MAX, blocks, tail), records(&[0, 1]))
    }

    fn replica(&self) -> &Replica {
        let mut replicas = self.driver.shards[0].replicas();
        replicas.next().expect("a partition")
    }

    /// Asserts that the broker serves, and returns the partition's replica.
    fn serves(&self) -> &Replica {
        assert_eq!(self.driver.halts, []);
        assert!(self.driver.shards[0].is_ready());
        self.replica()
    }

    /// Asserts that the start was refused with the disk unchanged, and returns the reason.
    fn refused(&self) -> &str {
        assert!(!self.driver.shards[0].is_ready());
        assert_eq!(self.changes, [], "nothing is written and nothing removed");
        match self.driver.halts.first() {
            Some(Halt::Fatal(reason)) => reason,
            other => panic!("it goes on: {other:?}"),
        }
    }
}

/// Builds a journal of these blocks. The last block marks those before `tail` as free.
fn journal(shard: u16, blocks: &[Vec<Frame>], tail: u64) -> Vec<u8> {
    let config = driver::config(0, 1);
    let mut file = vec![0; (PAGES * PAGE) as usize];
    let owner = Owner {
        cluster: config.cluster_id,
        directory: config.directory_id,
        shard,
    };
    let header = file_header(9, PAGES, &owner);
    for at in [0, header.len()] {
        file[at..at + header.len()].copy_from_slice(&header);
    }
    let mut ring = Ring::fresh(9, PAGES);

    for (at, frames) in blocks.iter().enumerate() {
        let page = ring.find_space(1).expect("room");
        let frames = frames.iter().map(Frame::encode).collect();
        let tail = if at + 1 < blocks.len() { 1 } else { tail };
        let (seq, pieces) = ring.next_block(
            page,
            frames,
            BlockSpec {
                tail,
                ..BlockSpec::default()
            },
        );
        ring.synced(seq);
        let bytes = pieces.concat();
        let at = (page * PAGE) as usize;
        file[at..at + bytes.len()].copy_from_slice(&bytes);
    }
    file
}

fn frame(partition: PartitionId, fact: JournalRecord) -> Frame {
    Frame {
        partition,
        generation: 0,
        fact,
    }
}

fn create(partition: PartitionId, dir: &str) -> Frame {
    frame(
        partition,
        JournalRecord::Create {
            seen: 3,
            dir: dir.into(),
        },
    )
}

fn batch(partition: PartitionId, after: i64, value: &[u8]) -> Frame {
    let built = build_batch(BatchSpec::plain(1_700_000_000_000), &[(None, value)]);
    let (head, front, rest) = place(&built, after, 1, None);
    let seal = identity_checksum(driver::config(0, 1).cluster_id, partition, 0, &head);
    frame(
        partition,
        JournalRecord::Batch {
            after,
            committed: after + 1,
            seal,
            batch: [front, rest].concat().into(),
        },
    )
}

/// The shard's journal, with batches at these offsets.
fn records(offsets: &[i64]) -> Bytes {
    let batches = offsets
        .iter()
        .map(|at| batch(PARTITION, *at, b"some value"));
    journal(
        0,
        &[vec![create(PARTITION, "topics/a-0")], batches.collect()],
        1,
    )
    .into()
}

fn ledger(offset: i64, records: &[Record]) -> Vec<Frame> {
    let each = (offset..).zip(records.chunks(1));
    each.map(|(at, record)| batch(METADATA, at, &encode_records(record)))
        .collect()
}

/// Returns the metadata records of a broker, and of its topic with these configs.
fn topic(configs: &[(&str, &str)]) -> [Record; 3] {
    let configs = configs.iter().map(|(k, v)| ConfigEntry {
        key: k.to_string(),
        value: v.to_string(),
    });
    [
        Record::RegisterBroker(Default::default()),
        Record::Topic(TopicRecord {
            id: PARTITION.topic,
            name: "a".into(),
            configs: configs.collect(),
            ..TopicRecord::default()
        }),
        Record::Partitions(PartitionsRecord {
            topic: PARTITION.topic,
            first: 0,
            count: 1,
            state: PartitionState::alone(NodeId(0), 1),
        }),
    ]
}

/// Returns metadata blocks with the records of `topic`, which end at offset 4.
fn whole(configs: &[(&str, &str)]) -> Vec<Vec<Frame>> {
    let ids = Record::ProducerIds(ProducerIdsRecord { next: 1_000 });
    vec![
        vec![create(METADATA, METADATA_DIR)],
        ledger(0, &topic(configs)),
        ledger(3, &[ids]),
    ]
}

#[test]
fn records_read_back_do_not_keep_the_journal_in_memory() {
    let image = records(&[0, 1]);
    let within = image.as_ptr_range();
    let start = Start::from(journal(u16::MAX, &whole(&[]), 1), image.clone());
    let tail = &start.serves().log().tail();
    assert_eq!(tail.len(), 2);
    for piece in tail.iter().flat_map(|batch| &batch.pieces) {
        assert!(!within.contains(&piece.as_ptr()), "a part of the journal");
    }
    assert!(image.is_unique(), "something else keeps the journal");
}

/// A later build may write unknown configs. Using a default instead could delete records that were to be kept.
#[test]
fn a_config_or_record_that_this_build_does_not_know_is_refused_at_the_start() {
    for (key, value) in [
        ("seedlog.from.tomorrow", "on"),
        ("cleanup.policy", "tomorrow"),
        ("retention.ms", "a while"),
    ] {
        let start = Start::with_metadata(&whole(&[("retention.ms", "5"), (key, value)]), 1);
        let named =
            format!("{METADATA_DIR}: topic 'a': config {key}={value} is unknown to this build: ");
        assert!(start.refused().starts_with(&named), "{}", start.refused());
        assert_eq!(start.replica().log().tail().len(), 2);
    }
    // The same journal with known configs starts.
    let mut known = whole(&[("retention.ms", "5"), ("cleanup.policy", "delete")]);
    assert_eq!(
        Start::with_metadata(&known, 1)
            .serves()
            .log()
            .config()
            .retention_ms,
        5
    );
    known.push(vec![batch(METADATA, 4, b"\x63\x01")]);
    let unknown = "journal/metadata: the records at offset 4 are unknown to this build";
    assert_eq!(Start::with_metadata(&known, 1).refused(), unknown);
    // The unknown config of a deleted topic does not matter.
    let mut gone = whole(&[("seedlog.from.tomorrow", "on")]);
    let id = PARTITION.topic;
    gone.push(ledger(4, &[Record::RemoveTopic(RemoveTopicRecord { id })]));
    let start = Start::with_metadata(&gone, 1);
    assert!(start.driver.halts.is_empty() && start.driver.shards[0].is_ready());
}

/// Asserts that the start is refused, and that the error names this file and this reason.
fn refused_for(start: Start, file: &str, reason: &str) {
    let found = start.refused();
    assert!(
        found.starts_with(&format!("{file}: ")) && found.ends_with(reason),
        "{found}"
    );
}

/// With incomplete metadata the broker would treat missing topics as deleted, and remove their records.
#[test]
fn metadata_of_which_records_are_missing_is_refused_at_the_start() {
    // The last block marks the first ones as free.
    for tail in [2, 3] {
        refused_for(
            Start::with_metadata(&whole(&[]), tail),
            QUORUM,
            "no manifest covers what comes before its records",
        );
    }
    let and = |more: &[Vec<Frame>]| Start::with_metadata(&[&whole(&[]), more].concat(), 1);
    let starts = |offset| vec![frame(METADATA, JournalRecord::LogStart(offset))];
    refused_for(
        and(&[starts(3)]),
        METADATA_DIR,
        "first records are missing, and no snapshot holds them",
    );
    // A snapshot replaces all earlier records.
    assert_eq!(
        and(&[ledger(4, &topic(&[])), starts(4)])
            .serves()
            .leader_epoch(),
        2
    );
    // The first block is needed, and damaged or gone.
    for byte in 0..2 {
        let mut image = journal(u16::MAX, &whole(&[]), 1);
        let page = (FIRST_PAGE * PAGE) as usize;
        match byte {
            0 => image[page..page + PAGE as usize].fill(0),
            _ => image[page + 120] ^= 1,
        }
        let gone = "block 1 is damaged or missing, though it was durable (attested up to 2)";
        refused_for(Start::from(image, records(&[0])), QUORUM, gone);
    }
    refused_for(
        and(&[ledger(5, &topic(&[]))]),
        QUORUM,
        "offsets 4 to 5 are missing",
    );
}

#[test]
fn a_batch_that_is_not_in_its_place_is_refused_at_the_start() {
    let mut foreign = batch(PARTITION, 0, b"v");
    foreign.generation = 1;
    let foreign = journal(0, &[vec![create(PARTITION, "topics/a-0"), foreign]], 1).into();
    for (image, reason) in [
        (foreign, "a batch has the wrong identity checksum"),
        (records(&[0, 2]), "offsets 1 to 2 are missing"),
        (records(&[0, 1, 1]), "offset 1 follows 2"),
    ] {
        refused_for(
            Start::from(journal(u16::MAX, &whole(&[]), 1), image),
            JOURNAL,
            reason,
        );
    }
}

#[test]
fn partitions_without_any_metadata_are_refused_at_the_start() {
    for blocks in [&[][..], &[Vec::new()], &whole(&[])[..1]] {
        refused_for(
            Start::with_metadata(blocks, 1),
            QUORUM,
            "it is missing or blank",
        );
    }
}

/// The first controller records the initial voters before any of them registers.
#[test]
fn metadata_without_a_registration_is_refused_unless_its_cluster_is_new() {
    let with_member = |incarnation| {
        let member = MemberRecord {
            incarnation,
            ..MemberRecord::default()
        };
        let records = [
            Record::Member(member),
            Record::Controller(Default::default()),
        ];
        let blocks = [vec![create(METADATA, METADATA_DIR)], ledger(0, &records)];
        Start::with_metadata(&blocks, 1)
    };
    assert!(with_member(0).driver.is_ready());
    refused_for(
        with_member(7),
        METADATA_DIR,
        "first records are missing, and no snapshot holds them",
    );
}

/// A start with more shards that ran out of disk space can leave a later shard's journal, and lack an earlier one.
/// Going back to fewer shards must not need that space.
#[test]
fn a_shard_that_is_not_wanted_makes_the_smallest_journal() {
    let allocated = |shards: u16| {
        let mut config = driver::config(1, 3);
        (config.shards, config.journal_initial_bytes) = (shards, 256 * PAGE);
        let now = Now {
            mono: Instant(1),
            wall_ms: 1,
        };
        let mut disk = Disk::default();
        let mut out = Effects::default();
        let mut shard = Shard::boot(config, [3; 32], now, &mut out);
        loop {
            let op = out.disk.remove(0);
            if let DiskRequest::Allocate { len, .. } = op.request {
                return len / PAGE;
            }
            let result = disk.run(op.request);
            shard.handle(now, Input::Disk { op: op.op, result }, &mut out);
        }
    };
    assert_eq!((allocated(3), allocated(1)), (256, 16));
}

/// A torn write must not destroy the only intact copy.
#[test]
fn a_damaged_copy_of_the_local_store_is_overwritten_first() {
    for damaged in [0, PAGE] {
        let mut disk = Start::on(Disk::default(), None).driver.disk;
        disk.files.get_mut("local-store").expect("written")[damaged as usize + 40] ^= 1;
        let written = Start::on(disk, None)
            .changes
            .into_iter()
            .filter_map(|it| match it {
                DiskRequest::Write { file, offset, .. } if &*file == "local-store" => Some(offset),
                _ => None,
            });
        assert_eq!(Vec::from_iter(written)[..2], [damaged, PAGE - damaged]);
    }
}

/// An operator is advised to replace a damaged data directory, and must not get that advice for one of a newer build.
#[test]
fn the_halt_cause_tells_a_damaged_journal_from_one_of_a_newer_build() {
    let cause_after = |change: &dyn Fn(&mut [u8])| {
        let mut file = records(&[0, 1]).to_vec();
        file.chunks_mut(PAGE as usize).take(2).for_each(change);
        let start = Start::from(journal(u16::MAX, &whole(&[]), 1), file.into());
        let cause = start.driver.shards[0].halt_cause().expect("a halt");
        assert_eq!(cause.to_string(), start.refused());
        cause.clone()
    };
    let damaged = cause_after(&|header| header[20] ^= 1);
    let path = JOURNAL.into();
    let fault = JournalFault::HeaderDamaged;
    assert_eq!(damaged, HaltCause::JournalDamaged { path, fault });

    let found = FORMAT_VERSION + 1;
    let supported = FORMAT_VERSION;
    let newer = cause_after(&|header| {
        header[8..12].copy_from_slice(&found.to_be_bytes());
        let crc = crc32c::crc32c(&header[..FILE_PRELUDE]);
        header[FILE_PRELUDE..][..4].copy_from_slice(&crc.to_be_bytes());
    });
    let path = JOURNAL.into();
    let fault = JournalFault::UnknownVersion { found, supported };
    assert_eq!(newer, HaltCause::JournalForeign { path, fault });
    assert!(damaged.is_unrepairable() && !newer.is_unrepairable());
}
