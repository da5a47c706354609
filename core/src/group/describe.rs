//! Describes a group for admin clients, including what its rebalance waits for.

use super::assignment::{Current, Progress, named};
use super::classic::Phase;
use super::consumer::preferred_assignor;
use super::deadlines::GroupTimer;
use super::state::ConsumerGroup;
use super::step::{Step, millis};
use super::view::GroupView;
use crate::api::*;
use crate::error_code::ErrorCode;

/// The authorized operations on a group when no ACL restricts them: Read, Delete, Describe, DescribeConfigs and
/// AlterConfigs (`AclEntry.supportedOperations`).
const GROUP_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;

fn operations(requested: bool) -> i32 {
    if requested {
        GROUP_OPERATIONS
    } else {
        OPERATIONS_OMITTED
    }
}

fn state_of(group: &ConsumerGroup) -> &'static str {
    let is_current =
        |it: &Current| it.progress == Progress::Stable && it.epoch == group.target_epoch();
    let is_reconciled = |id| group.current.get(id).is_some_and(|it| is_current(it));
    if group.members.is_empty() {
        "Empty"
    } else if group.epoch() > group.target_epoch() {
        "Assigning"
    } else if group.members.keys().all(is_reconciled) {
        "Stable"
    } else {
        "Reconciling"
    }
}

/// Explains why this member delays its consumer group's rebalance. Returns an empty string if it does not.
fn delay_reason(step: &Step, group: &ConsumerGroup, id: &str) -> String {
    let member = &group.members[id];
    let current = group.current_of(id);
    let left_ms = step.left_ms(GroupTimer::Revocation(id.into()));
    let waited_ms = left_ms.map(|left| millis(member.rebalance_ms).saturating_sub(left));
    let topics = named(step.image(), current.revoking.keys()).topics;
    let listed = |it: &DescribedPartitions| format!("{} {:?}", it.topic_name, it.partitions);
    let revoking = Vec::from_iter(topics.iter().map(listed)).join(", ");
    match (current.progress, waited_ms) {
        (Progress::Unrevoked, Some(ms)) => format!("has not revoked {revoking} for {ms} ms"),
        (_, Some(ms)) => format!("has not joined again and synced for {ms} ms"),
        _ if current.epoch == LEAVES_FOR_NOW => {
            "has left, and keeps its partitions until its session ends".into()
        }
        _ if current.epoch < group.target_epoch() => {
            let target = group.target_epoch.unwrap_or_default();
            let ms = step.wall_ms().saturating_sub(target.made_ms);
            format!("has not taken up epoch {} for {ms} ms", target.epoch)
        }
        (Progress::Unreleased, None) => "waits for partitions that others have".into(),
        (Progress::Stable | Progress::Unrevoked, None) => String::new(),
    }
}

impl GroupView<'_> {
    pub fn phase(&self) -> Phase {
        let classic = self.soft.classic.as_ref();
        classic.map_or(Phase::Empty, |it| it.phase)
    }

    /// Returns the group's entry for ListGroups, if the group passes the request's filters.
    pub fn listed(&self, id: &str, request: &ListGroupsRequest) -> Option<ListedGroup> {
        let (state, group_type) = match (self.consumer(), self.share()) {
            (Some(group), _) => (state_of(group).to_string(), "consumer"),
            (_, Some(group)) => (group.state().to_string(), "share"),
            (None, None) => (format!("{:?}", self.phase()), "classic"),
        };
        let passes = |filter: &[String], value: &str| {
            filter.is_empty() || filter.iter().any(|it| it.eq_ignore_ascii_case(value))
        };
        (passes(&request.states, &state) && passes(&request.types, group_type)).then(|| {
            ListedGroup {
                group_id: id.into(),
                protocol_type: self.protocol_type().into(),
                state,
                group_type: group_type.into(),
            }
        })
    }

    /// Handles DescribeGroups for this group.
    pub fn describe(&self, step: &Step, request: &DescribeGroupsRequest) -> DescribedGroup {
        let mut response = DescribedGroup {
            group_id: step.group.to_string(),
            state: "Dead".into(),
            ..DescribedGroup::default()
        };
        if !self.exists() || self.consumer().is_some() || self.share().is_some() {
            if request.tells_not_found {
                response.error = ErrorCode::GroupIdNotFound;
                response.error_message = Some("there is no such classic group".into());
            }
            return response;
        }
        response.state = format!("{:?}", self.phase());
        response.protocol_type = self.protocol_type().into();
        response.operations = operations(request.operations);
        if let Some(group) = &self.soft.classic {
            let is_stable = group.phase == Phase::Stable;
            let protocol = group.protocol.as_deref().filter(|_| is_stable);
            response.protocol = protocol.unwrap_or_default().into();
            response.members.extend(group.members.values().map(|it| {
                DescribedMember {
                    member_id: it.saved.member_id.clone(),
                    group_instance_id: it.saved.instance_id.clone(),
                    client_id: it.saved.client_id.clone(),
                    client_host: it.saved.client_host.clone(),
                    metadata: it.metadata(protocol),
                    assignment: protocol
                        .map(|_| it.saved.assignment.clone())
                        .unwrap_or_default(),
                    why: if request.why {
                        group.delay_reason(it, step.context.now)
                    } else {
                        String::new()
                    },
                }
            }));
        }
        response
    }

    /// Handles ShareGroupDescribe for this group.
    pub fn describe_share(
        &mut self,
        step: &Step,
        request: &ShareGroupDescribeRequest,
    ) -> DescribedShareGroup {
        let mut described = self.share_members().describe(step);
        described.operations = operations(request.operations && described.error == ErrorCode::None);
        described
    }

    /// Handles ConsumerGroupDescribe for this group.
    pub fn describe_consumer(
        &self,
        step: &Step,
        request: &ConsumerGroupDescribeRequest,
    ) -> DescribedConsumerGroup {
        let Some(group) = self.consumer() else {
            return DescribedConsumerGroup {
                error: ErrorCode::GroupIdNotFound,
                error_message: Some("there is no such consumer group".into()),
                group_id: step.group.to_string(),
                ..DescribedConsumerGroup::default()
            };
        };
        let members = group.members.iter().map(|(id, member)| DescribedConsumer {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: group.current_of(id).epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topic_names: member.topic_names.clone(),
            topic_regex: member.topic_regex.clone(),
            assignment: named(step.image(), group.current_of(id).assigned.keys()),
            target_assignment: named(step.image(), &*group.target_of(id)),
            member_type: member.classic.is_none().into(),
            why: if request.why {
                delay_reason(step, group, id)
            } else {
                String::new()
            },
        });
        DescribedConsumerGroup {
            group_id: step.group.to_string(),
            state: state_of(group).into(),
            group_epoch: group.epoch(),
            assignment_epoch: group.target_epoch(),
            assignor_name: preferred_assignor(group).into(),
            members: members.collect(),
            operations: operations(request.operations),
            ..DescribedConsumerGroup::default()
        }
    }
}
