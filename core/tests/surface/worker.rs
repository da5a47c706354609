//! A member of the share group `g` that takes records from the topic `t`, and an operator's requests about that group.

use std::ops::Range;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{RequestId, Uuid};
use seedlog_core::message;

use super::broker::{Broker, ask};
use super::configs::set;

pub const OK: ErrorCode = ErrorCode::None;

/// Consecutive offsets and their delivery count.
pub type Acquired = (Range<i64>, i16);

/// Starts a broker with a topic `t` of so many partitions. The group `g` reads from the earliest offset.
pub fn broker_with(partitions: i32, topic: &[(&str, &str)], group: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start();
    broker.create("t", partitions, topic);
    prepare_group(&mut broker, group);
    broker
}

/// Creates `__consumer_offsets`, and sets the configs of `g`.
pub fn prepare_group(broker: &mut Broker, group: &[(&str, &str)]) {
    let keys = vec!["g".into()];
    let found = ask!(
        broker,
        FindCoordinator,
        FindCoordinatorRequest {
            keys,
            ..Default::default()
        }
    );
    assert_eq!(found.coordinators[0].error, OK);
    for (name, value) in [("share.auto.offset.reset", "earliest")]
        .iter()
        .chain(group)
    {
        set(broker, (RESOURCE_GROUP, "g"), name, value);
    }
}

/// Produces a batch of so many records to partition 0.
pub fn produce(broker: &mut Broker, count: usize) {
    let batch = broker.batch(&vec![None; count], b"job");
    assert_eq!(broker.produce("t", 0, &batch).error, OK);
}

pub fn acquired_in(response: &ShareFetchResponse) -> Vec<Acquired> {
    assert_eq!(response.error, OK);
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let all = partitions
        .inspect(|it| assert_eq!((it.error, it.acknowledge_error), (OK, OK)))
        .flat_map(|it| &it.acquired);
    all.map(|it| (it.first_offset..it.last_offset + 1, it.delivery_count))
        .collect()
}

pub fn fetched(broker: &mut Broker, call: RequestId) -> ShareFetchResponse {
    match broker.wait(call) {
        Response::ShareFetch(it) => it,
        other => panic!("{other:?}"),
    }
}

#[derive(Clone)]
pub struct Worker {
    pub name: String,
    pub conn: u64,
    pub epoch: i32,
    pub topic: Uuid,
    pub partitions: Vec<i32>,
    /// 0 until the worker has opened its share session.
    pub session_epoch: i32,
}

impl Worker {
    /// A worker that has not joined, with a connection of its own.
    pub fn new(conn: u64) -> Worker {
        Worker {
            name: format!("w{conn}"),
            conn,
            epoch: 0,
            topic: Uuid::ZERO,
            partitions: Vec::new(),
            session_epoch: 0,
        }
    }

    pub fn join(broker: &mut Broker, conn: u64) -> Worker {
        let mut worker = Worker::new(conn);
        assert_eq!(worker.heartbeat(broker), OK);
        worker
    }

    pub fn heartbeat(&mut self, broker: &mut Broker) -> ErrorCode {
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.name.clone(),
            member_epoch: self.epoch,
            topic_names: (self.epoch == 0).then(|| vec!["t".into()]),
        });
        let response = ask!(broker, ShareGroupHeartbeat, request);
        if response.error == OK {
            self.epoch = response.member_epoch;
        }
        for it in response.assignment.into_iter().flat_map(|it| it.topics) {
            (self.topic, self.partitions) = (it.topic_id, it.partitions);
        }
        response.error
    }

    pub fn leave(&mut self, broker: &mut Broker) {
        self.epoch = LEAVES;
        assert_eq!(self.heartbeat(broker), OK);
    }

    /// Builds a fetch of at most `max_records` from the worker's partitions.
    pub fn fetch_of(&mut self, max_records: i32, max_wait_ms: i32) -> ShareFetchRequest {
        let partitions = self
            .partitions
            .iter()
            .map(|it| message!(SharePartition { index: *it }));
        self.session_epoch += 1;
        message!(ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.name.clone()),
            session_epoch: self.session_epoch - 1,
            max_wait_ms,
            max_records,
            acquire_mode: 1,
            topics: vec![message!(ShareTopic {
                topic_id: self.topic,
                partitions: partitions.collect()
            })],
        })
    }

    pub fn send_fetch(
        &mut self,
        broker: &mut Broker,
        max_records: i32,
        max_wait_ms: i32,
    ) -> RequestId {
        broker.send(
            self.conn,
            Request::ShareFetch(self.fetch_of(max_records, max_wait_ms)),
        )
    }

    pub fn fetch(&mut self, broker: &mut Broker, max_records: i32) -> Vec<Acquired> {
        let call = self.send_fetch(broker, max_records, 100);
        acquired_in(&fetched(broker, call))
    }

    /// Acknowledges offsets of partition 0.
    pub fn acknowledgements(&self, all: &[(Range<i64>, AcknowledgeType)]) -> Vec<ShareTopic> {
        let batches = all.iter().map(|(offsets, kind)| {
            message!(AcknowledgementBatch {
                first_offset: offsets.start,
                last_offset: offsets.end - 1,
                types: vec![*kind as i8]
            })
        });
        let partitions = vec![message!(SharePartition {
            acknowledgements: batches.collect()
        })];
        vec![message!(ShareTopic {
            topic_id: self.topic,
            partitions
        })]
    }

    pub fn acknowledge_of(&self, all: &[(Range<i64>, AcknowledgeType)]) -> ShareAcknowledgeRequest {
        message!(ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.name.clone()),
            session_epoch: 1,
            is_renew_ack: all.iter().any(|it| it.1 == AcknowledgeType::Renew),
            topics: self.acknowledgements(all),
        })
    }

    pub fn acknowledge(
        &self,
        broker: &mut Broker,
        all: &[(Range<i64>, AcknowledgeType)],
    ) -> ErrorCode {
        let response = ask!(
            broker,
            self.conn,
            ShareAcknowledge,
            self.acknowledge_of(all)
        );
        assert_eq!(response.error, OK);
        response.topics[0].partitions[0].error
    }
}

/// Returns the start offset, the open offsets and the lag of each queue of `g`.
pub fn queues(broker: &mut Broker) -> Vec<[i64; 3]> {
    let groups = vec![message!(ShareOffsetsQuery {
        group_id: "g".into(),
        topics: None
    })];
    let request = message!(DescribeShareGroupOffsetsRequest {
        groups,
        wants_lag: true
    });
    let group = ask!(broker, DescribeShareGroupOffsets, request)
        .groups
        .remove(0);
    assert_eq!(group.error, OK);
    let partitions = group.topics.iter().flat_map(|it| &it.partitions);
    partitions
        .map(|it| [it.start_offset, it.open, it.lag])
        .collect()
}

/// Resets the queue of partition 0.
pub fn reset(broker: &mut Broker, start_offset: i64) -> ErrorCode {
    let partitions = vec![message!(SharePartitionReset { start_offset })];
    let topics = vec![message!(ShareTopicReset {
        name: "t".into(),
        partitions
    })];
    let request = message!(AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics
    });
    let response = ask!(broker, AlterShareGroupOffsets, request);
    response
        .topics
        .first()
        .map_or(response.error, |it| it.partitions[0].error)
}
