//! Restores a restored topic from its own archive, then that one again, and trims and deletes each original. The last
//! topic thus borrows from two deleted archives.

use seedlog_core::api::*;
use seedlog_core::image::{ARCHIVE_NAME, RESTORE_FROM};
use seedlog_net::consumer::{Isolation, topic_ref};

use super::context::{Context, Outgoing, Routes, unexpected_response};
use super::creator::create_topic;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::LATEST_TIERED;

const RESTORES: u8 = 2;
/// The times in which a leader deletes trimmed objects, and in which the controller empties a deleted archive.
const TRIMMED_US: u64 = 100_000;
const EMPTIED_US: u64 = 1_200_000;

/// The name of the topic after so many further restores.
pub fn restored_name(restores: u8) -> String {
    format!("restored-{restores}")
}

pub fn restore(restores: u8, archive: &str, partitions: usize, cx: &mut Context) -> Outgoing {
    let topic = NewTopic {
        name: restored_name(restores),
        partitions: partitions as i32,
        replication_factor: cx.plan.brokers as i16,
        assignments: Vec::new(),
        configs: vec![NewConfig::new(RESTORE_FROM, archive)],
    };
    (cx.any_node(), create_topic(topic))
}

#[derive(Clone)]
enum Step {
    AwaitArchive,
    TrimOriginal,
    DeleteOriginal,
    Describe,
    Restore(String),
    Read,
    Done,
}

#[derive(Clone)]
pub struct RestoredAgain {
    partitions: usize,
    /// The offset of a record that was written to partition 0 of the first restored topic.
    offset: i64,
    restores: u8,
    step: Step,
    /// When the step may begin.
    due_us: u64,
}

impl RestoredAgain {
    pub fn new(partitions: usize, offset: i64) -> RestoredAgain {
        RestoredAgain {
            partitions,
            offset,
            restores: 0,
            step: Step::AwaitArchive,
            due_us: 0,
        }
    }

    pub fn request(&self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let is_of_original = matches!(self.step, Step::TrimOriginal);
        let name = restored_name(self.restores - u8::from(is_of_original));
        let route = routes
            .values()
            .find(|it| it.name == name && it.id.index == 0 && self.due_us <= cx.findings.now_us)?;
        let request = match &self.step {
            Step::AwaitArchive => route.list_offsets(LATEST_TIERED, Isolation::ReadUncommitted),
            Step::TrimOriginal => route.delete_before(-1),
            Step::DeleteOriginal => Request::DeleteTopics(DeleteTopicsRequest {
                topics: vec![topic_ref(&restored_name(self.restores - 1)).into()],
                timeout_ms: 1_000,
                ..Default::default()
            }),
            Step::Describe => Request::DescribeConfigs(DescribeConfigsRequest {
                resources: vec![ConfigQuery {
                    resource_type: RESOURCE_TOPIC,
                    resource_name: name,
                    keys: Some(vec![ARCHIVE_NAME.into()]),
                }],
                ..Default::default()
            }),
            Step::Restore(archive) => {
                return Some(restore(self.restores + 1, archive, self.partitions, cx));
            }
            Step::Read | Step::Done => Request::Fetch(route.fetch(self.offset, 1_000)),
        };
        Some((route.leader, request))
    }

    /// Takes a response that says that the step has had its effect.
    pub fn on_response(&mut self, response: &Response, now_us: u64) -> Verdict {
        self.step = match (&self.step, response) {
            (Step::AwaitArchive, Response::ListOffsets(it))
                if it.topics[0].partitions[0].offset < self.offset =>
            {
                Step::AwaitArchive
            }
            (Step::AwaitArchive, _) if self.restores == 0 => Step::Describe,
            (Step::AwaitArchive, _) => Step::TrimOriginal,
            (Step::TrimOriginal, _) => {
                self.due_us = now_us + TRIMMED_US;
                Step::DeleteOriginal
            }
            (Step::DeleteOriginal, _) if self.restores == RESTORES => {
                self.due_us = now_us + EMPTIED_US;
                Step::Read
            }
            (Step::DeleteOriginal, _) => Step::Describe,
            (Step::Describe, Response::DescribeConfigs(it)) => {
                let archive = it.results[0]
                    .configs
                    .first()
                    .and_then(|it| it.value.clone());
                Step::Restore(archive.ok_or_else(|| unexpected_response(response))?)
            }
            (Step::Restore(_), _) => {
                self.restores += 1;
                Step::AwaitArchive
            }
            (Step::Read, Response::Fetch(it)) => {
                require!(
                    it.topics[0].partitions[0].bytes() > 0,
                    "tier-lost",
                    "a topic that was restored again lacks offset {}",
                    self.offset
                );
                Step::Done
            }
            _ => return Err(unexpected_response(response)),
        };
        Ok(())
    }

    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }
}
