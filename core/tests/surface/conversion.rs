//! Tests that a standalone directory of an older build converts to a sole voter's, despite a crash at any point.

use std::fs;
use std::path::Path;

use seedlog_core::api::{Request, Response};
use seedlog_core::config::Config;
use seedlog_core::contract::HaltCause;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::LEVEL;

use super::broker::fetch_of;
use crate::driver::disk::Disk;
use crate::driver::{self, Driver};

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/tests/folders");

#[allow(clippy::disallowed_methods, reason = "the test reads kept directories")]
fn load(root: &Path, dir: &Path, disk: &mut Disk) {
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            load(root, &path, disk);
        } else {
            let name = path.strip_prefix(root).expect("below the root");
            let bytes = fs::read(&path).expect("a file");
            disk.durable.insert(name.display().to_string(), bytes);
        }
    }
}

/// Returns a stopped broker whose disk has a copy of this fixture directory.
fn on_kept(name: &str) -> Driver {
    let mut broker = Driver::new();
    let root = Path::new(KEPT).join(name);
    load(&root, &root, &mut broker.disk);
    broker.disk.cut_power();
    broker.checks_every_turn = false;
    broker
}

fn start(broker: &mut Driver, seed: u8, voters: &[NodeId]) {
    let stamp = broker.disk.files["stamp.a"].clone();
    let id_at = |at: usize| Uuid(stamp[at..at + 16].try_into().expect("16 bytes"));
    broker.boot((0..=1).map(|shard| {
        let config = Config {
            cluster_id: id_at(12),
            directory_id: id_at(28),
            voters: voters.to_vec(),
            journal_initial_bytes: 128 << 10,
            journal_max_bytes: 128 << 10,
            ..driver::config(shard, 1)
        };
        (config, [seed * 2 + shard as u8; 32])
    }));
}

/// Starts a broker whose disk completes only `operations` requests. Returns whether the broker issued more.
fn crash_after(broker: &mut Driver, operations: usize) -> bool {
    let mut left = operations;
    broker.hook_disk(move |disk, request| {
        left = left.checked_sub(1)?;
        Some(disk.run(request.clone()))
    });
    start(broker, 1, &[]);
    assert_eq!(broker.failure(), None);
    broker.hook_disk(|disk, request| Some(disk.run(request.clone())));
    !broker.held_disk_ops.is_empty()
}

fn assert_converted(broker: &mut Driver) {
    assert_eq!(broker.failure(), None);
    let quorum = &broker.shards[1];
    let image = quorum.image().expect("served");
    let voters = quorum.voters();
    assert_eq!(voters.map(|it| &it.nodes[..]), Some(&[NodeId(0)][..]));
    assert_eq!((image.level(), image.partitions()), (LEVEL, 21));
    assert!(image.unfenced(NodeId(0)).is_some());
    for replica in broker.shards[0].replicas() {
        assert!(replica.leader_epoch() > replica.log().last_epoch());
    }
    for offset in [0, 200] {
        let call = broker.queue(0, Request::Fetch(fetch_of("kept", &[(0, offset)])), 100);
        let Response::Fetch(response) = broker.wait(call) else {
            panic!("another response");
        };
        let fetched = &response.topics[0].partitions[0];
        assert_eq!(
            (fetched.error, fetched.high_watermark),
            (ErrorCode::None, 201)
        );
        assert!(!fetched.records.is_empty());
    }
}

#[test]
fn a_crash_after_any_operation_of_the_first_start_loses_nothing() {
    for (name, cuts_power) in [("3", false), ("3", true), ("3-extents", true)] {
        for operations in 0.. {
            let mut broker = on_kept(name);
            let is_early = crash_after(&mut broker, operations);
            if cuts_power {
                broker.disk.cut_power();
            }
            start(&mut broker, 2, &[]);
            assert_converted(&mut broker);
            if !is_early {
                assert!(
                    operations > 10,
                    "{name}: a start of {operations} operations"
                );
                break;
            }
        }
    }
}

#[test]
fn a_standalone_directory_does_not_join_other_voters() {
    let mut broker = on_kept("3");
    let before = broker.disk.files.clone();
    start(&mut broker, 1, &[0, 1, 2].map(NodeId));
    assert_eq!(
        broker.shards[1].halt_cause(),
        Some(&HaltCause::StandaloneDirectory)
    );
    assert!(broker.disk.files == before);
    start(&mut broker, 2, &[NodeId(0)]);
    assert_converted(&mut broker);
}
