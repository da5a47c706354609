//! Runs the consumer against prepared responses.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::time::Instant;

use super::*;
use crate::records::{self, Record};

const TOPIC_ID: Uuid = Uuid([1; 16]);
const NOW: Instant = Instant(1);

fn offsets(entries: &[(i32, i64)]) -> Offsets {
    let entry = |&(index, offset)| (TopicPartition::new("t", index), offset);
    entries.iter().map(entry).collect()
}

fn respond(consumer: &mut Consumer, assignment: Option<PartitionsById>) -> Vec<Uuid> {
    let mut response = ConsumerGroupHeartbeatResponse {
        member_epoch: 7,
        heartbeat_interval_ms: 100,
        ..Default::default()
    };
    if let Some(topic) = assignment {
        response.assignment.get_or_insert_default().topics = vec![topic];
    }
    consumer.heartbeat_succeeded(NOW, response)
}

fn assign(consumer: &mut Consumer, id: Uuid, partitions: &[i32]) {
    let topic = PartitionsById {
        topic_id: id,
        partitions: partitions.into(),
    };
    respond(consumer, Some(topic));
    consumer.accept_offer(&[TopicRef {
        id,
        ..topic_ref("t")
    }]);
}

/// Returns a member of partitions 0 and 1, which has read both past their committed offsets.
fn joined() -> Consumer {
    let member = Member::new("m".into(), Subscription::Topics(vec!["t".into()]), 1_000);
    let mut consumer = Consumer::new("g", Some(member));
    assign(&mut consumer, TOPIC_ID, &[0, 1]);
    consumer.resume_from(&offsets(&[(0, 5), (1, 5)]));
    consumer.positions = offsets(&[(0, 8), (1, 9)]);
    respond(&mut consumer, None);
    consumer
}

fn body(heartbeat: Option<Request>) -> ConsumerGroupHeartbeatRequest {
    match heartbeat {
        Some(Request::ConsumerGroupHeartbeat(it)) => it,
        other => panic!("{other:?} instead of a heartbeat"),
    }
}

#[test]
fn a_revocation_is_confirmed_at_once_and_an_unchanged_assignment_is_not() {
    let mut consumer = joined();
    assign(&mut consumer, TOPIC_ID, &[0, 1]);
    assert_eq!(consumer.due_heartbeat(NOW.plus_millis(99)), None);
    assert!(consumer.due_heartbeat(NOW.plus_millis(100)).is_some());
    assign(&mut consumer, TOPIC_ID, &[1]);
    let owned = body(consumer.due_heartbeat(NOW)).owned.expect("a list");
    assert_eq!(owned[0].partitions, [1]);
    assert_eq!(consumer.uncommitted(), offsets(&[(1, 9)]));
}

#[test]
fn an_offer_waits_for_its_topic_names_and_a_recreated_topic_has_no_positions() {
    let mut consumer = joined();
    let id = Uuid([2; 16]);
    let topic = PartitionsById {
        topic_id: id,
        partitions: vec![0],
    };
    respond(&mut consumer, Some(topic));
    assert_eq!(respond(&mut consumer, None), [id]);
    consumer.accept_offer(&[TopicRef {
        id,
        ..topic_ref("t")
    }]);
    assert_eq!(consumer.without_position(), [TopicPartition::new("t", 0)]);
}

#[test]
fn a_subscription_to_topics_clears_a_former_pattern() {
    let mut member = Member::new("m".into(), Subscription::Pattern("t.*".into()), 1_000);
    member.subscribe(Subscription::Topics(vec!["t".into()]));
    let heartbeat = body(Consumer::new("g", Some(member)).due_heartbeat(NOW));
    assert_eq!(heartbeat.topic_regex.as_deref(), Some(""));
}

#[test]
fn a_fenced_member_rejoins_once_and_commits_nothing() {
    let mut consumer = joined();
    assert!(!consumer.rejoin_if_fenced(ErrorCode::NotCoordinator));
    assert!(consumer.rejoin_if_fenced(ErrorCode::FencedMemberEpoch));
    let heartbeat = body(consumer.due_heartbeat(NOW));
    assert_eq!((heartbeat.member_epoch, heartbeat.owned), (0, Some(vec![])));
    assert_eq!(consumer.uncommitted(), Offsets::new());
    assert!(!consumer.rejoin_if_fenced(ErrorCode::GroupIdNotFound));
    assert_eq!(consumer.leave(), None);
    assert_eq!(body(joined().leave()).member_epoch, LEAVES);
}

#[test]
fn only_moved_positions_are_committed_and_with_the_topic_id() {
    let mut consumer = joined();
    consumer.commit_succeeded(offsets(&[(0, 8)]));
    // A later lookup must not rewind a partition that has a position.
    consumer.resume_from(&offsets(&[(1, 5)]));
    assert_eq!(consumer.uncommitted(), offsets(&[(1, 9)]));
    let request = consumer.commit_request(&consumer.uncommitted(), |_| None);
    assert_eq!((request.epoch, request.topics[0].topic.id), (7, TOPIC_ID));
}

#[test]
fn the_position_passes_an_aborted_batch_and_stops_at_a_refused_record() {
    let batch = |base_offset: i64, producer_id| {
        let plain = records::build(&vec![Record::default(); 2], Some((producer_id, 0, 0)));
        let batch = into_transactional(&plain, producer_id, 0);
        Bytes::from([&base_offset.to_be_bytes(), &batch[8..]].concat())
    };
    let fetched = PartitionFetched {
        records: vec![batch(0, 1), batch(2, 2), batch(4, 1), batch(6, 1)],
        aborted: Some(vec![AbortedTransaction {
            producer_id: 2,
            first_offset: 2,
        }]),
        ..PartitionFetched::default()
    };
    let limits = ReadLimits {
        decompress: |_, records| Some(records.clone()),
        headers_max: 0,
        header_name_bytes_max: 0,
    };
    let mut position = 1;
    let mut offered = Vec::new();
    let read = read_partition(&fetched, &mut position, limits, |record, _| {
        offered.push(record.offset);
        record.offset < 5
    });
    assert_eq!((read, offered, position), (Ok(()), vec![1, 4, 5], 5));
}
