//! A client that creates the topics that a scenario declares, or that other clients need.

use seedlog_core::api::{CreateTopicsRequest, NewConfig, NewTopic, Request, Response};
use seedlog_core::error_code::ErrorCode;

use super::scene::{unasked, Call, Routes, Scene, Script};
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

impl TopicPlan {
    pub fn request(&self) -> Request {
        let mut configs =
            Vec::from_iter(self.configs.iter().map(|it| NewConfig::new(&it.0, &it.1)));
        if configs.iter().all(|it| it.name != SEGMENT_BYTES.0) {
            configs.push(NewConfig::new(SEGMENT_BYTES.0, SEGMENT_BYTES.1));
        }
        let topic = NewTopic {
            name: self.name.clone(),
            partitions: self.partitions as i32,
            replication_factor: self.replicas as i16,
            assignments: Vec::new(),
            configs,
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 1_500,
            validate_only: false,
        };
        Request::CreateTopics(request)
    }
}

impl Script for Creator {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        let topic = self.missing.last()?;
        Some((scene.any_node(), topic.request()))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::CreateTopics(told) = &response else {
            return Err(unasked(&response));
        };
        match told.topics[0].error {
            ErrorCode::None | ErrorCode::TopicAlreadyExists => drop(self.missing.pop()),
            error => scene.allows(error, &[])?,
        }
        Ok(false)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Chaos && self.missing.is_empty()
    }
}
