//! Tests the newest versions of some APIs, with bytes written by hand from Kafka 4.3's schemas.

use std::fmt::Debug;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::codec::{Form, Wire, Writer};
use seedlog_core::ids::Uuid;

use super::read_ours;

const ID: &[u8; 16] = b"0123456789abcdef";

/// Decodes the message in these pieces, and asserts that it encodes to the same bytes.
fn both_ways<M: Wire + Debug>(version: i16, pieces: &[&[u8]]) -> M {
    let bytes = Bytes::from(pieces.concat());
    let message: M = read_ours(bytes.clone(), version, Form::Flexible);
    let written = Writer::new(version, Form::Flexible).apart(|writer| message.write(writer));
    assert_eq!(written, bytes, "{message:?}");
    message
}

#[test]
fn offsets_are_committed_by_topic_id() {
    let head = b"\x02g\0\0\0\x05\x02m\x02i\x02";
    let part = b"\x02\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x03\x02x\0";
    let it: OffsetCommitRequest = both_ways(10, &[head, ID, part, b"\0\0"]);
    assert_eq!((&*it.group_id, it.epoch, &*it.member_id), ("g", 5, "m"));
    assert_eq!(it.group_instance_id.as_deref(), Some("i"));
    assert_eq!((it.by_id, it.topics[0].topic.id), (true, Uuid(*ID)));
    let part = &it.topics[0].partitions[0];
    assert_eq!((part.index, part.offset, part.leader_epoch), (1, 2, 3));
    assert_eq!(part.metadata.as_deref(), Some("x"));
}

#[test]
fn offsets_are_fetched_by_topic_id() {
    let head = b"\x02\x02g\x02m\0\0\0\x05\x02";
    let it: OffsetFetchRequest = both_ways(10, &[head, ID, b"\x02\0\0\0\x07\0\0\x01\0"]);
    let group = &it.groups[0];
    assert!(it.by_id && it.require_stable);
    assert_eq!((&*group.group_id, group.member_epoch), ("g", 5));
    assert_eq!(group.member_id.as_deref(), Some("m"));
    let topic = &group.topics.as_ref().expect("topics")[0];
    assert_eq!((topic.topic.id, &topic.partitions), (Uuid(*ID), &vec![7]));
}

#[test]
fn a_log_dir_says_last_that_it_is_not_cordoned() {
    let head = b"\0\0\0\0\0\0\x02\0\0\x02d\x01";
    let sizes = [9, 8].map(i64::to_be_bytes).concat();
    let it: DescribeLogDirsResponse = both_ways(5, &[head, &sizes, b"\0\0\0"]);
    let dir = &it.dirs[0];
    assert_eq!(
        (&*dir.log_dir, dir.total_bytes, dir.usable_bytes),
        ("d", 9, 8)
    );
}

#[test]
fn a_marker_ends_with_its_transaction_version() {
    let head = b"\x02\0\0\0\0\0\0\0\x07\0\x03\x01";
    let topics = b"\x02\x02t\x02\0\0\0\x04\0";
    let it: WriteTxnMarkersRequest = both_ways(2, &[head, topics, b"\0\0\0\x09\0", b"\0\0"]);
    let marker = &it.markers[0];
    assert_eq!((marker.producer_id, marker.producer_epoch), (7, 3));
    assert_eq!((marker.committed, marker.coordinator_epoch), (true, 9));
    assert_eq!(
        (&*marker.topics[0].name, &marker.topics[0].partitions),
        ("t", &vec![4])
    );
}

#[test]
fn a_share_fetch_has_its_acquire_mode_before_the_flag_that_renews() {
    let numbers = [1, 2, 3, 4, 5, 6].map(i32::to_be_bytes).concat();
    let it: ShareFetchRequest = both_ways(2, &[b"\x02g\x02m", &numbers, b"\x01\0\x01\x01\0"]);
    assert_eq!((it.session_epoch, it.max_records, it.batch_size), (1, 5, 6));
    assert_eq!((it.acquire_mode, it.is_renew_ack), (1, false));
}

#[test]
fn a_renewal_is_flagged_and_its_response_has_the_lock_timeout() {
    let it: ShareAcknowledgeRequest = both_ways(2, &[b"\x02g\x02m\0\0\0\x03\x01\x01\0"]);
    assert_eq!((it.session_epoch, it.is_renew_ack), (3, true));
    let it: ShareAcknowledgeResponse = both_ways(2, &[&[0; 7], b"\0\0\0\x09\x01\x01\0"]);
    assert_eq!(it.lock_timeout_ms, 9);
}

#[test]
fn the_lag_of_a_queue_follows_its_leader_epoch() {
    let part = b"\x02\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0";
    let it: DescribeShareGroupOffsetsResponse =
        both_ways(1, &[b"\0\0\0\0\x02\x02g\x02\x02t", ID, part, &[0; 6]]);
    let part = &it.groups[0].topics[0].partitions[0];
    assert_eq!((part.index, part.start_offset, part.lag), (1, 2, 4));
}
