//! An admin client that creates, grows, alters and deletes topics. Each creation and config change carries a unique
//! number, so the newest metadata shows which of them have taken effect, and how often.

use seedlog_core::api::{
    ConfigChange, ConfigChanges, CreatePartitionsRequest, DeleteTopicsRequest, NewConfig, NewTopic,
    OPERATION_SET, RESOURCE_GROUP, RESOURCE_TOPIC, Request, Response, TopicGrowth, TopicToDelete,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use super::creator::create_topic;
use super::probes::alter_configs;
use super::tiering::tiering_configs;
use crate::cluster::history::{Phase, Promise, TopicChange};
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{FIRST_TAG, KEYED, PLAIN, TAG, TRIMMED};

const LASTING: [&str; 3] = [PLAIN, TRIMMED, KEYED];
const PASSING: [&str; 2] = ["x", "y"];

const TIMEOUT_MS: i32 = 1_500;

#[derive(Clone, Default)]
pub struct Admin {
    /// The number of topics in `LASTING` that exist.
    made: usize,
    /// The number of the last request. The next three fields are its topic name, topic id and partition count.
    calls: u64,
    name: &'static str,
    id: Uuid,
    total: u32,
    served_in: Phase,
}

impl Admin {
    fn configs(&mut self, cx: &mut Context) -> Vec<NewConfig> {
        record(TopicChange::Sent(self.calls), cx);
        let mut configs = vec![NewConfig::new(TAG, &(FIRST_TAG + self.calls).to_string())];
        if cx.draw.chance(1, 3) {
            let lowest = cx.plan.least_copies;
            let least = cx.draw.pick(&[lowest, 2, 2, lowest, 3]);
            configs.push(NewConfig::new("min.insync.replicas", &least.to_string()));
        }
        configs
    }

    fn create(&mut self, name: &str, cx: &mut Context) -> Request {
        let mut configs = self.configs(cx);
        configs.push(NewConfig::new("internal.segment.bytes", "16384"));
        if name == KEYED {
            configs.push(NewConfig::new("cleanup.policy", "compact"));
            configs.push(NewConfig::new("max.compaction.lag.ms", "1000"));
        } else if cx.plan.workload.tiering.is_some()
            && cx.plan.upgrader == 0
            && cx.draw.chance(1, 2)
        {
            configs.extend(tiering_configs(cx));
        }
        let holders = cx.plan.holders();
        let least = cx.plan.least_copies.min(holders);
        let copies = if name == PLAIN || cx.draw.chance(1, 2) {
            cx.draw.pick(&[-1, holders.min(3) as i16])
        } else if name == TRIMMED && cx.plan.has_transactions() {
            // A transaction must also end in a partition that has no leader for a while.
            least as i16
        } else {
            cx.draw.between(least, holders.min(5)) as i16
        };
        create_topic(NewTopic {
            name: name.into(),
            partitions: cx.draw.pick(&[1, 1, 2]),
            replication_factor: copies,
            assignments: Vec::new(),
            configs,
        })
    }

    fn alter(&mut self, cx: &mut Context) -> Request {
        let change = |NewConfig { name, value }| ConfigChange {
            name,
            operation: OPERATION_SET,
            value,
        };
        let mut resources = vec![ConfigChanges {
            resource_type: RESOURCE_TOPIC,
            resource_name: self.name.into(),
            configs: self.configs(cx).into_iter().map(change).collect(),
        }];
        if cx.plan.ballast_bytes > 0 {
            let timeout_ms = (45_000 + self.calls).to_string();
            let config = NewConfig::new("consumer.session.timeout.ms", &timeout_ms);
            let digit = (self.calls % 3).to_string();
            resources.push(ConfigChanges {
                resource_type: RESOURCE_GROUP,
                resource_name: digit.repeat(cx.plan.ballast_bytes as usize),
                configs: vec![change(config)],
            });
        }
        alter_configs(resources)
    }

    fn grow(&mut self, cx: &mut Context) -> Request {
        self.total = cx.draw.pick(&[2, 2, 3]);
        let topics = vec![TopicGrowth {
            name: self.name.into(),
            total: self.total as i32,
            assignments: None,
        }];
        Request::CreatePartitions(CreatePartitionsRequest {
            topics,
            timeout_ms: TIMEOUT_MS,
            validate_only: false,
        })
    }

    fn create_or_delete(&mut self, routes: &Routes, cx: &mut Context) -> Request {
        let name = cx.draw.pick(&PASSING);
        // No directory name can hold the longest topic name.
        let is_longest = cx.plan.mixed_clients > 0 && name == PASSING[0];
        let name = &name.repeat(if is_longest { 249 } else { 1 })[..];
        let Some(route) = routes.values().find(|it| it.name == name) else {
            return self.create(name, cx);
        };
        self.id = route.id.topic;
        record(TopicChange::Deleting(self.id), cx);
        let topics = vec![TopicToDelete {
            name: None,
            id: self.id,
        }];
        Request::DeleteTopics(DeleteTopicsRequest {
            topics,
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        })
    }
}

fn record(change: TopicChange, cx: &mut Context) {
    cx.history.promises.push(Promise::Topic(change));
}

impl Script for Admin {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        if phase != Phase::Chaos && self.is_done(phase) {
            return None;
        }
        self.calls += 1;
        self.name = cx.draw.pick(&LASTING);
        let request = match (LASTING.get(self.made), phase, cx.draw.below(16)) {
            (Some(name), ..) => self.create(name, cx),
            (_, Phase::Chaos, 0) => self.grow(cx),
            (_, Phase::Chaos, 1..=5) => self.create_or_delete(routes, cx),
            _ => self.alter(cx),
        };
        Some((cx.any_node(), request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::{InvalidPartitions, TopicAlreadyExists, UnknownTopicId};
        let (counter, error, refusal) = match &response {
            Response::CreateTopics(it) => ("topic-created", it.topics[0].error, TopicAlreadyExists),
            Response::DeleteTopics(it) => ("topic-deleted", it.topics[0].error, UnknownTopicId),
            Response::CreatePartitions(it) => {
                ("topic-grown", it.topics[0].error, InvalidPartitions)
            }
            Response::IncrementalAlterConfigs(it) => {
                ("topic-altered", it.results[0].error, ErrorCode::None)
            }
            other => return Err(unexpected_response(other)),
        };
        cx.allows(error, &[refusal])?;
        if error == ErrorCode::None || error == refusal {
            self.made = LASTING.len().min(self.made + 1);
            self.served_in = cx.history.phase;
        }
        let change = match &response {
            _ if [ErrorCode::RequestTimedOut, ErrorCode::KafkaStorageError].contains(&error) => {
                return Ok(false);
            }
            _ if error != ErrorCode::None => TopicChange::Refused(self.calls),
            Response::CreateTopics(it) => TopicChange::Created(it.topics[0].id, self.calls),
            Response::DeleteTopics(_) => TopicChange::Deleted(self.id),
            Response::CreatePartitions(_) => TopicChange::Grown(self.name, self.total),
            _ => TopicChange::Altered(self.name, self.calls),
        };
        cx.findings.count_if(counter, error == ErrorCode::None);
        record(change, cx);
        Ok(false)
    }

    fn is_done(&self, phase: Phase) -> bool {
        self.made == LASTING.len() && self.served_in == phase
    }
}
