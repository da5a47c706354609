//! Handles ShareGroupHeartbeat, by which a member joins, stays or leaves, and describes the members.

use std::sync::Arc;

use super::assignment::{Assignment, Subscribers, hash, topics_of};
use super::record::{ShareChange, ShareEpoch, ShareMember};
use super::state::ShareGroup;
use crate::api::*;
use crate::codec::Wire;
use crate::contract::RebalanceCause;
use crate::error_code::ErrorCode;
use crate::group::assignment::{by_topic, named};
use crate::group::consumer::{Refusal, sorted_unique};
use crate::group::deadlines::GroupTimer;
use crate::group::state::KEY_BYTES;
use crate::group::step::Step;
use crate::image::ShareConfig;
use crate::image::numeric_configs::SHARE_MAX_SIZE;
use crate::image::record::QUEUE_DEFAULTS_SINCE;

/// The epoch of a group that has had no member. Kafka's groups begin there too.
const FIRST_EPOCH: i32 = 1;

/// Validates the fields of a heartbeat that do not depend on its group (`GroupCoordinatorService.java`).
pub fn check_heartbeat(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let is_blank = |text: &String| text.trim().is_empty();
    let why = if is_blank(&request.group_id) {
        "the group id is empty"
    } else if is_blank(&request.member_id) {
        "the member id is empty"
    } else if request.rack_id.as_ref().is_some_and(is_blank) {
        "the rack is empty"
    } else if request.member_epoch < LEAVES {
        "the member epoch is invalid"
    } else if request.member_epoch == 0 && request.topic_names.as_ref().is_none_or(Vec::is_empty) {
        "a joining member must subscribe to topics"
    } else {
        return Ok(());
    };
    Err((ErrorCode::InvalidRequest, why))
}

impl ShareGroup {
    /// The value of the group's next epoch record. The first one creates the group.
    pub(super) fn next_epoch(&self, step: &mut Step) -> ShareEpoch {
        let before = self.epoch.unwrap_or_else(|| ShareEpoch {
            epoch: FIRST_EPOCH,
            topics_hash: 0,
            absent_version: step.new_version(),
            has_safe_defaults: step.image().level() >= QUEUE_DEFAULTS_SINCE,
        });
        ShareEpoch {
            epoch: before.epoch.saturating_add(1),
            ..before
        }
    }

    /// Whether the group has Seedlog's defaults. A downgrade brings Kafka's back, which older builds would apply anyway.
    pub(super) fn has_safe_defaults(&self, step: &Step) -> bool {
        self.epoch.is_some_and(|it| it.has_safe_defaults)
            && step.image().level() >= QUEUE_DEFAULTS_SINCE
    }

    /// Restarts the session timers of all members.
    pub fn load(&self, step: &mut Step) {
        for id in self.members.keys() {
            let session_ms = ShareConfig::of(step.image(), &step.group).session_timeout_ms();
            step.set(GroupTimer::Session(id.clone()), session_ms);
        }
    }
}

/// A share group and its assignment during one decision. The group may not exist yet.
pub struct Members<'a> {
    pub(in crate::group) group: &'a ShareGroup,
    pub(in crate::group) assignment: &'a mut Assignment,
}

impl Members<'_> {
    /// Handles a heartbeat that has passed [`check_heartbeat`]. A refused heartbeat has changed nothing.
    pub fn heartbeat(
        &mut self,
        step: &mut Step,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, Refusal> {
        let id = &request.member_id;
        let stored = self.group.members.get(id).map(|it| &**it);
        // Kafka's GROUP_ID_NOT_FOUND for a missing group is fatal to a Java client.
        if stored.is_none() && request.member_epoch != 0 {
            return Err((ErrorCode::UnknownMemberId, "the group has no such member"));
        }
        if request.member_epoch > self.group.epoch.map_or(0, |it| it.epoch) {
            return Err((ErrorCode::FencedMemberEpoch, "the member must rejoin"));
        }
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            member_epoch: LEAVES,
            ..Default::default()
        };
        if request.member_epoch == LEAVES {
            self.remove(step, id, RebalanceCause::Left);
            return Ok(response);
        }
        let changed = self.write_member(step, request, stored)?;
        self.update(step, changed.as_deref().map(|it| (&id[..], it)));
        let config = ShareConfig::of(step.image(), &step.group);
        step.set(GroupTimer::Session(id.clone()), config.session_timeout_ms());
        self.assignment.tell(id);
        response.member_epoch = self.assignment.epoch;
        response.heartbeat_interval_ms = config.heartbeat_interval_ms();
        // After an error a client names its topics again, and needs its assignment again.
        if request.member_epoch != response.member_epoch || request.topic_names.is_some() {
            let topics = by_topic(&self.assignment.partitions_of(id));
            response.assignment = Some(Assigned { topics });
        }
        Ok(response)
    }

    /// Stores the member's metadata if it has changed. Returns the member if it is new, or has other topics.
    fn write_member(
        &self,
        step: &mut Step,
        request: &ShareGroupHeartbeatRequest,
        stored: Option<&ShareMember>,
    ) -> Result<Option<Arc<ShareMember>>, Refusal> {
        let before = stored.cloned().unwrap_or_default();
        let member = Arc::new(ShareMember {
            rack_id: request.rack_id.clone().or(before.rack_id),
            client_id: request.client.id.clone(),
            client_host: request.client.host.clone(),
            topic_names: request
                .topic_names
                .as_deref()
                .map_or(before.topic_names, sorted_unique),
            is_proxy: request.is_proxy,
        });
        if stored == Some(&*member) {
            return Ok(None);
        }
        let id = &request.member_id;
        let bytes =
            |it: &ShareMember| KEY_BYTES + (step.group.len() + id.len()) as u64 + it.heap_bytes();
        let more = bytes(&member).saturating_sub(stored.map_or(0, bytes));
        let most = SHARE_MAX_SIZE.value(step.image().cluster_configs());
        if (stored.is_none() && self.group.members.len() as u64 >= most)
            || !step.has_capacity(step.stored, more)
        {
            let why = "the group has group.share.max.size members, or the broker has no more memory for groups";
            return Err((ErrorCode::GroupMaxSizeReached, why));
        }
        step.write_share(ShareChange::Member(id.clone(), Some(member.clone())));
        let cause = match stored {
            None => RebalanceCause::Joined,
            Some(it) if it.topic_names != member.topic_names || it.is_proxy != member.is_proxy => {
                RebalanceCause::Resubscribed
            }
            Some(_) => return Ok(None),
        };
        step.note_cause(cause, id);
        Ok(Some(member))
    }

    /// Raises the group epoch if a member or the topics have `changed`, and assigns for the current epoch.
    fn update(&mut self, step: &mut Step, changed: Option<(&str, &ShareMember)>) {
        let image = step.image();
        let mut stored = self.group.epoch.unwrap_or_default();
        let checked = self.assignment.checked.replace(image.changed_at());
        if changed.is_none()
            && checked == Some(image.changed_at())
            && self.assignment.epoch == stored.epoch
        {
            return;
        }
        let mut members = Subscribers::from_iter(self.group.workers().chain(changed));
        members.retain(|_, it| !it.is_proxy);
        let topics = topics_of(image, &members);
        let topics_hash = hash(&topics);
        // The previous coordinator's assignment is unknown, so the members need a new epoch.
        if checked.is_none() {
            step.note_cause(RebalanceCause::Loaded, "");
        }
        if changed.is_some() || checked.is_none() || topics_hash != stored.topics_hash {
            stored = ShareEpoch {
                topics_hash,
                ..self.group.next_epoch(step)
            };
            step.write_share(ShareChange::Epoch(Some(stored)));
            step.report_rebalance(stored.epoch);
        }
        if self.assignment.epoch != stored.epoch {
            self.assignment.assign(stored.epoch, &members, topics);
        }
    }

    /// Removes a member. The next heartbeat assigns its partitions to the others.
    pub fn remove(&mut self, step: &mut Step, id: &str, cause: RebalanceCause) {
        if self.group.members.keys().all(|it| it == id) {
            *self.assignment = Assignment::default();
        }
        // An operator's change removes proxies, and leaves their timers.
        if !self.group.members.contains_key(id) {
            return;
        }
        let next = self.group.next_epoch(step);
        step.write_share(ShareChange::Member(id.into(), None));
        step.write_share(ShareChange::Epoch(Some(next)));
        step.cancel(GroupTimer::Session(id.into()));
        step.note_cause(cause, id);
        step.report_rebalance(next.epoch);
    }

    /// Handles ShareGroupDescribe for this group.
    pub fn describe(&self, step: &Step) -> DescribedShareGroup {
        let Some(ShareEpoch { epoch, .. }) = self.group.epoch else {
            let why = Some("there is no such share group".into());
            return DescribedShareGroup::failed(&step.group, ErrorCode::GroupIdNotFound, why);
        };
        let members = self.group.workers().map(|(id, it)| DescribedShareMember {
            member_id: id.into(),
            rack_id: it.rack_id.clone(),
            member_epoch: self.assignment.epoch_of(id),
            client_id: it.client_id.clone(),
            client_host: it.client_host.clone(),
            topic_names: it.topic_names.clone(),
            assignment: named(step.image(), &self.assignment.partitions_of(id)),
        });
        DescribedShareGroup {
            group_id: step.group.to_string(),
            state: self.group.state().into(),
            group_epoch: epoch,
            assignment_epoch: if self.group.has_members() {
                self.assignment.epoch
            } else {
                epoch
            },
            assignor_name: "simple".into(),
            members: members.collect(),
            has_kafka_defaults: !self.group.has_safe_defaults(step),
            ..Default::default()
        }
    }
}
