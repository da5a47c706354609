//! A client that creates the topics that a scenario declares, or that other clients need.

use seedlog_core::api::{CreateTopicsRequest, NewConfig, NewTopic, Request, Response};
use seedlog_core::error_code::ErrorCode;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::TopicPlan;

/// Segments are small unless the scenario says otherwise, so that a short run rolls, compacts and repairs them.
const SEGMENT_BYTES: (&str, &str) = ("internal.segment.bytes", "16384");

#[derive(Clone)]
pub struct Creator {
    /// The topics that do not exist yet. The last one is created next.
    missing: Vec<TopicPlan>,
}

impl Creator {
    pub fn new(topics: &[TopicPlan]) -> Creator {
        let missing = topics.iter().rev().cloned().collect();
        Creator { missing }
    }
}

pub fn create_topic(topic: NewTopic) -> Request {
    Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1_500,
        validate_only: false,
    })
}

impl TopicPlan {
    pub fn request(&self) -> Request {
        let config = |(name, value): &(String, String)| NewConfig::new(name, value);
        let mut configs = Vec::from_iter(self.configs.iter().map(config));
        let (name, value) = SEGMENT_BYTES;
        if configs.iter().all(|it| it.name != name) {
            configs.push(NewConfig::new(name, value));
        }
        create_topic(NewTopic {
            name: self.name.clone(),
            partitions: self.partitions as i32,
            replication_factor: self.replicas as i16,
            assignments: Vec::new(),
            configs,
        })
    }
}

impl Script for Creator {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let mut topic = self.missing.last()?.clone();
        if cx.plan.flush_messages > 0 {
            let config = ("flush.messages".into(), cx.plan.flush_messages.to_string());
            topic.configs.push(config);
        }
        Some((cx.any_node(), topic.request()))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::CreateTopics(response) = &response else {
            return Err(unexpected_response(&response));
        };
        match response.topics[0].error {
            ErrorCode::None | ErrorCode::TopicAlreadyExists => drop(self.missing.pop()),
            error => cx.allows(error, &[])?,
        }
        Ok(false)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Chaos && self.missing.is_empty()
    }
}
