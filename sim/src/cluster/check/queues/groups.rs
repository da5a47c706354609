//! The committed state of a share group, and the responses of its coordinator that fit such a state.

use std::collections::BTreeMap;
use std::sync::Arc;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::image::Image;

use super::periods::Value;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::scenario::workload::{PROXY_PREFIX, QUEUE_GROUPS};

/// What DescribeShareGroupOffsets says of a queue.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    start: i64,
    end: i64,
    open: i64,
    has_dead_letters: bool,
}

impl Summary {
    pub fn of(value: &Value) -> Summary {
        Summary {
            start: value.start(),
            end: value.end,
            open: value.open.len() as i64,
            has_dead_letters: !value.dead_letters.is_empty(),
        }
    }

    fn told(it: &SharePartitionOffset) -> Option<Summary> {
        (it.start_offset >= 0).then_some(Summary {
            start: it.start_offset,
            end: it.end_offset,
            open: it.open,
            has_dead_letters: it.has_dead_letters,
        })
    }
}

#[derive(Clone, Debug, Default)]
pub struct StoredShareGroup {
    /// `None` if the group does not exist.
    pub(super) epoch: Option<i32>,
    pub(super) members: Arc<Vec<String>>,
    pub(super) queues: BTreeMap<PartitionId, Summary>,
}

impl StoredShareGroup {
    /// The members other than proxies.
    fn workers(&self) -> impl Iterator<Item = &String> {
        self.members
            .iter()
            .filter(|it| !it.starts_with(PROXY_PREFIX))
    }

    /// Whether a coordinator in this state may send this response. `images` are the oldest and newest it can have had.
    pub fn fits(
        &self,
        request: &Request,
        response: &Response,
        error: ErrorCode,
        images: [&Image; 2],
    ) -> bool {
        let is_empty = self.workers().next().is_none();
        match (request, response, error) {
            (Request::ShareGroupHeartbeat(it), Response::ShareGroupHeartbeat(response), _) => {
                self.fits_heartbeat(it, response)
            }
            (.., ErrorCode::NonEmptyGroup) => !is_empty,
            (.., ErrorCode::GroupIdNotFound) => self.epoch.is_none(),
            (_, Response::ShareGroupDescribe(it), ErrorCode::None) => {
                let group = &it.groups[0];
                let members = group.members.iter().map(|it| &it.member_id);
                self.epoch == Some(group.group_epoch)
                    && members.eq(self.workers())
                    && is_empty == (group.state == "Empty")
            }
            (_, Response::DescribeShareGroupOffsets(it), ErrorCode::None) => {
                self.fits_queues(&it.groups[0], images)
            }
            (
                Request::AlterShareGroupOffsets(it),
                Response::AlterShareGroupOffsets(response),
                ErrorCode::None,
            ) => {
                let reset = &it.topics[0].partitions[0];
                let queue = self
                    .queues
                    .get(&partition_id(response.topics[0].topic_id, reset.index));
                is_empty && queue.is_some_and(|it| (it.end, it.open) == (reset.start_offset, 0))
            }
            (_, Response::DeleteShareGroupOffsets(it), ErrorCode::None) => {
                is_empty
                    && self
                        .queues
                        .keys()
                        .all(|id| id.topic != it.topics[0].topic_id)
            }
            (Request::DeleteGroups(_), _, ErrorCode::None) => {
                self.epoch.is_none() && self.members.is_empty() && self.queues.is_empty()
            }
            _ => true,
        }
    }

    fn fits_heartbeat(
        &self,
        request: &ShareGroupHeartbeatRequest,
        response: &ShareGroupHeartbeatResponse,
    ) -> bool {
        let is_member = self.members.contains(&request.member_id);
        match response.error {
            ErrorCode::None if request.member_epoch == LEAVES => !is_member,
            ErrorCode::None => {
                let mut assigned = response.assignment.iter().flat_map(|it| &it.topics);
                is_member
                    && self.epoch == Some(response.member_epoch)
                    && (!request.is_proxy || assigned.next().is_none())
            }
            ErrorCode::UnknownMemberId => !is_member,
            ErrorCode::FencedMemberEpoch => self.epoch < Some(request.member_epoch),
            _ => true,
        }
    }

    fn fits_queues(&self, response: &ShareGroupOffsets, images: [&Image; 2]) -> bool {
        let mut told = BTreeMap::new();
        for topic in &response.topics {
            let each = topic.partitions.iter();
            told.extend(each.map(|it| (partition_id(topic.topic_id, it.index), it)));
        }
        let is_right = |(id, it): (&PartitionId, &&SharePartitionOffset)| {
            Summary::told(it) == self.queues.get(id).copied()
        };
        // Only the superuser asks for the workers' groups, so no topic is hidden.
        let must_list = |id: &&PartitionId| {
            QUEUE_GROUPS.contains(&&response.group_id[..])
                && images.iter().all(|it| it.partition(**id).is_some())
        };
        told.iter().all(is_right)
            && self
                .queues
                .keys()
                .filter(must_list)
                .all(|it| told.contains_key(it))
    }
}
