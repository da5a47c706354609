//! The story commands that send a Kafka request and print its response.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch, parse_header};
use seedlog_core::ids::Uuid;

use super::broker::{Broker, place};

impl Broker {
    pub(super) fn create(
        &mut self,
        name: &str,
        partitions: Option<String>,
        words: &[&str],
    ) -> Vec<String> {
        let configs = words
            .iter()
            .filter_map(|word| word.split_once('='))
            .filter(|(key, _)| *key != "partitions")
            .map(|(key, value)| NewConfig::new(key, value))
            .collect();
        let topic = NewTopic {
            name: name.into(),
            partitions: partitions.map_or(-1, |n| n.parse().expect("number")),
            replication_factor: -1,
            assignments: Vec::new(),
            configs,
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 0,
            validate_only: false,
        };
        match self.call(Request::CreateTopics(request)) {
            Response::CreateTopics(response) => {
                let topic = &response.topics[0];
                vec![format!(
                    "{} partitions={}",
                    topic.error.name(),
                    topic.partitions
                )]
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn grow(&mut self, name: &str, partitions: Option<String>) -> Vec<String> {
        let total = partitions.expect("partitions=").parse().expect("number");
        let request = CreatePartitionsRequest {
            topics: vec![TopicGrowth {
                name: name.into(),
                total,
                assignments: None,
            }],
            timeout_ms: 0,
            validate_only: false,
        };
        match self.call(Request::CreatePartitions(request)) {
            Response::CreatePartitions(response) => {
                vec![response.topics[0].error.name().to_string()]
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn remove(&mut self, name: &str) -> Vec<String> {
        let topics = vec![
            TopicRef {
                name: name.into(),
                id: Uuid::ZERO,
            }
            .into(),
        ];
        match self.call(Request::DeleteTopics(DeleteTopicsRequest {
            topics,
            topic_names: Vec::new(),
            timeout_ms: 30_000,
        })) {
            Response::DeleteTopics(response) => vec![response.topics[0].error.name().to_string()],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn produce(
        &mut self,
        rest: &[&str],
        pid: Option<String>,
        seq: Option<String>,
        times: Option<String>,
    ) -> Vec<String> {
        let (topic, index) = place(rest[0]);
        let producer_id = pid.map_or(-1, |id| id.parse().expect("number"));
        let ago: i64 = option_of(rest, "ago").map_or(0, |ago| ago.parse().expect("milliseconds"));
        let spec = BatchSpec {
            timestamp: self.now.wall_ms - ago,
            producer_id,
            producer_epoch: if producer_id < 0 { -1 } else { 0 },
            base_sequence: seq.map_or(-1, |seq| seq.parse().expect("number")),
        };
        let batch = build_batch(spec, &[(None, rest[1].as_bytes())]);
        let times: u32 = times.map_or(1, |n| n.parse().expect("number"));
        let mut last = String::new();
        for _ in 0..times {
            let topics = vec![TopicProduce {
                topic: topic.clone(),
                partitions: vec![PartitionProduce {
                    index,
                    records: Some(batch.clone()),
                }],
            }];
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: 0,
                zstd_allowed: true,
                by_id: false,
                topics,
                ..Default::default()
            };
            last = match self.call(Request::Produce(request)) {
                Response::Produce(response) => {
                    let part = &response.topics[0].partitions[0];
                    format!("{} offset={}", part.error.name(), part.base_offset)
                }
                other => panic!("{other:?}"),
            };
        }
        vec![last]
    }

    pub(super) fn fetch(&mut self, at: &str, from: Option<String>) -> Vec<String> {
        let (topic, index) = place(at);
        let partition = PartitionFetch {
            follower: None,
            index,
            current_leader_epoch: -1,
            fetch_offset: from.map_or(0, |from| from.parse().expect("number")),
            last_fetched_epoch: -1,
            max_bytes: 1 << 20,
        };
        let request = FetchRequest {
            rack_id: String::new(),
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_id: 0,
            session_epoch: -1,
            by_id: false,
            replica_id: -1,
            replica_state: Default::default(),
            isolation: 0,
            forgotten: Vec::new(),
            topics: vec![TopicFetch {
                topic,
                partitions: vec![partition],
            }],
        };
        let Response::Fetch(response) = self.call(Request::Fetch(request)) else {
            panic!("fetch")
        };
        let part = &response.topics[0].partitions[0];
        let mut lines = vec![format!(
            "{} start={} watermark={}",
            part.error.name(),
            part.log_start_offset,
            part.high_watermark
        )];
        let mut bytes = Bytes::from(part.records.concat());
        while !bytes.is_empty() {
            let head = parse_header(&bytes).expect("a batch");
            let batch = bytes.split_to(head.size);
            let value: String = batch[seedlog_core::batch::HEADER_LEN..]
                .iter()
                .filter(|byte| byte.is_ascii_alphanumeric())
                .map(|byte| char::from(*byte))
                .collect();
            lines.push(format!(
                "offset={} epoch={} {value}",
                head.base_offset, head.leader_epoch
            ));
        }
        if lines.len() > 8 {
            let cut = lines.len() - 7;
            lines.splice(4..4 + cut, [format!("... {cut} more")]);
        }
        lines
    }

    pub(super) fn offsets(&mut self, at: &str, time: Option<String>) -> Vec<String> {
        let (topic, index) = place(at);
        let timestamp = time.map_or(-1, |time| time.parse().expect("number"));
        let query = PartitionOffsetQuery {
            index,
            current_leader_epoch: -1,
            timestamp,
        };
        let request = ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(topic, vec![query])],
            timeout_ms: 30_000,
            isolation: 0,
        };
        match self.call(Request::ListOffsets(request)) {
            Response::ListOffsets(response) => {
                let part = response.topics[0].partitions[0];
                vec![format!(
                    "{} offset={} time={}",
                    part.error.name(),
                    part.offset,
                    part.timestamp
                )]
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn epoch(&mut self, at: &str, asked: Option<String>) -> Vec<String> {
        let (topic, index) = place(at);
        let asked = asked.expect("asked=").parse().expect("number");
        let request = OffsetForLeaderEpochRequest {
            topics: vec![TopicEpochQuery::new(
                topic,
                vec![EpochQuery {
                    index,
                    current_leader_epoch: -1,
                    leader_epoch: asked,
                }],
            )],
        };
        match self.call(Request::OffsetForLeaderEpoch(request)) {
            Response::OffsetForLeaderEpoch(response) => {
                let part = response.topics[0].partitions[0];
                let epoch = part.leader_epoch;
                let end = part.end_offset;
                vec![format!("{} epoch={epoch} end={end}", part.error.name())]
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn trim(&mut self, at: &str, to: Option<String>) -> Vec<String> {
        let (topic, index) = place(at);
        let offset = to.map_or(-1, |to| to.parse().expect("number"));
        let request = DeleteRecordsRequest {
            topics: vec![TopicLogStarts::new(
                topic,
                vec![NewLogStart { index, offset }],
            )],
            timeout_ms: 30_000,
        };
        match self.call(Request::DeleteRecords(request)) {
            Response::DeleteRecords(response) => {
                let RecordsDeleted {
                    low_watermark: low,
                    error,
                    ..
                } = response.topics[0].partitions[0];
                vec![format!("{} low={low}", error.name())]
            }
            other => panic!("{other:?}"),
        }
    }
}

fn option_of(words: &[&str], name: &str) -> Option<String> {
    let mut values = words.iter();
    values.find_map(|word| Some(word.strip_prefix(name)?.strip_prefix('=')?.to_string()))
}
