//! Applies one decision to a consumer group: changes its members, raises its epoch, computes the target assignment, and
//! moves one member towards its target.

use std::borrow::Cow;
use std::sync::Arc;

use super::assignor::{ASSIGNORS, Topics, range, uniform};
use super::topics::Subscribed;
use crate::codec::Wire;
use crate::contract::RebalanceCause;
use crate::group::assignment::{Current, PartitionEpochs, Partitions, Progress, target_change};
use crate::group::deadlines::GroupTimer;
use crate::group::record::{Change, EpochValue, MemberValue, TargetEpochValue};
use crate::group::state::{ConsumerGroup, KEY_BYTES};
use crate::group::step::Step;
use crate::image::{AuthorizerMode, GroupConfig};

/// The epoch of a new group's empty assignment. It is not 0, because member epoch 0 means that a member is joining.
pub(super) const FIRST_EPOCH: i32 = 1;
/// The number of partitions and subscriptions in a target assignment that delay the next one by 1 ms. So a large
/// group that changes constantly cannot monopolise its shard. Kafka waits one second (KIP-1263).
const WORK_PER_MS: usize = 100;

/// Returns the bytes of a member's keys. A member has three records, and each key contains the group id.
pub(super) fn key_bytes(step: &Step, member_id: &str) -> u64 {
    3 * (KEY_BYTES + (step.group.len() + member_id.len()) as u64)
}

/// Returns the assignor that most members prefer.
pub fn preferred_assignor(group: &ConsumerGroup) -> &'static str {
    let wishes = || group.members.values().flat_map(|it| &it.assignor);
    let votes = |name: &&str| wishes().filter(|it| it == name).count();
    let winner = ASSIGNORS.into_iter().rev().max_by_key(votes);
    winner.unwrap_or_default()
}

/// A copy-on-write view of a consumer group during one decision. The hard state is copied when the decision first
/// changes something that it reads again. A heartbeat that only reconciles its own member copies nothing.
pub struct Draft<'a> {
    pub(super) group: Cow<'a, ConsumerGroup>,
    subscribed: &'a mut Subscribed,
    /// Whether the members or their subscriptions have changed.
    changed: bool,
}

impl<'a> Draft<'a> {
    pub fn new(group: Option<&'a ConsumerGroup>, subscribed: &'a mut Subscribed) -> Draft<'a> {
        let group = group.map_or(Cow::Owned(ConsumerGroup::default()), Cow::Borrowed);
        Draft {
            group,
            subscribed,
            changed: false,
        }
    }

    pub(super) fn write(&mut self, step: &mut Step, change: Change) {
        self.group.to_mut().apply(&change);
        step.write(change);
    }

    /// Restarts the session and revocation timers of all members.
    pub fn load(&self, step: &mut Step) {
        for (id, member) in &self.group.members {
            self.refresh(step, id);
            if self.group.current_of(id).progress == Progress::Unrevoked
                && !planted!(step, NoRevokeTimeoutAfterLoad)
            {
                step.set_revocation(id, member.rebalance_ms);
            }
        }
    }

    /// Restarts the member's session timeout.
    pub(super) fn refresh(&self, step: &mut Step, id: &str) {
        let member = self.group.members.get(id);
        if let Some(classic) = member.and_then(|it| it.classic.as_ref()) {
            return step.set_session(id, classic.session_ms);
        }
        let config = GroupConfig::of(step.image(), step.settings(), &step.group);
        step.set(GroupTimer::Session(id.into()), config.session_ms);
    }

    /// Whether the group has capacity for this member, either in place of the member `before` or as a new one.
    pub(super) fn has_capacity(
        &self,
        step: &Step,
        id: &str,
        member: &MemberValue,
        before: Option<&str>,
    ) -> bool {
        let bytes = |id: &str, it: &MemberValue| key_bytes(step, id) + it.heap_bytes();
        let before = before.and_then(|id| Some(bytes(id, self.group.members.get(id)?)));
        let is_full = before.is_none()
            && self.group.members.len() as u64 >= step.settings().consumer_max_size;
        let more = bytes(id, member).saturating_sub(before.unwrap_or(0));
        !is_full && step.has_capacity(step.stored, more)
    }

    /// Adds a member or updates its metadata, and marks the group as changed if that needs a new epoch.
    pub(super) fn set_member(&mut self, step: &mut Step, id: &str, member: MemberValue) {
        let before = self.group.members.get(id);
        if before.is_some_and(|it| **it == member) {
            return;
        }
        let same_topics = |it: &MemberValue| {
            it.topic_names == member.topic_names
                && it.topic_regex == member.topic_regex
                && (it.principal == member.principal && it.address == member.address
                    || step.image().security().mode() != AuthorizerMode::Enforce)
        };
        let is_same = before.is_some_and(|it| {
            (same_topics(it) || planted!(step, SubscriptionKeepsGroupEpoch))
                && it.assignor == member.assignor
        });
        match before {
            None => step.note_cause(RebalanceCause::Joined, id),
            Some(_) if !is_same => step.note_cause(RebalanceCause::Resubscribed, id),
            Some(_) => {}
        }
        self.changed |= !is_same;
        self.write(step, Change::Member(id.into(), Some(Arc::new(member))));
    }

    /// Writes a member's tombstones, and cancels its timers.
    pub(super) fn forget(&mut self, step: &mut Step, id: &str) {
        self.write(step, Change::Current(id.into(), None));
        self.write(step, Change::Target(id.into(), None));
        self.write(step, Change::Member(id.into(), None));
        step.cancel(GroupTimer::Session(id.into()));
        step.cancel(GroupTimer::Revocation(id.into()));
    }

    /// Removes a member that has left or is fenced.
    pub(super) fn remove(&mut self, step: &mut Step, id: &str) {
        step.note_cause(RebalanceCause::Left, id);
        self.forget(step, id);
        self.changed = true;
    }

    /// Moves a returning static member's metadata and partitions to its new member id.
    pub(super) fn replace(&mut self, step: &mut Step, old: &str, new: &str) {
        let member = self.group.members.get(old).cloned();
        let target = self.group.target_of(old);
        let before = self.group.current_of(old);
        let current = Current {
            assigned: before.owned().map(|it| (*it, 0)).collect(),
            ..Current::default()
        };
        self.forget(step, old);
        self.write(step, Change::Member(new.into(), member));
        self.write(step, target_change(new, &target));
        self.write(step, Change::Current(new.into(), Some(current.value())));
    }

    /// Handles a timer that is due.
    pub fn on_timer(&mut self, step: &mut Step, timer: GroupTimer) {
        let cause = match timer {
            GroupTimer::Session(_) => RebalanceCause::SessionTimeout,
            _ => RebalanceCause::RebalanceTimeout,
        };
        match timer {
            GroupTimer::Session(id) | GroupTimer::Revocation(id)
                if self.group.members.contains_key(&id) =>
            {
                step.note_cause(cause, &id);
                self.remove(step, &id)
            }
            GroupTimer::Session(_)
            | GroupTimer::Revocation(_)
            | GroupTimer::Rebalance
            | GroupTimer::Patterns => {}
        }
        self.update(step);
    }

    /// Raises the group epoch if members or topics have changed, and computes a target assignment when one is due.
    pub(super) fn update(&mut self, step: &mut Step) {
        let image = step.image();
        let changed = std::mem::take(&mut self.changed);
        let resolved = self.subscribed.resolve(step, &self.group);
        if changed || self.subscribed.checked != Some((image.changed_at(), self.group.epoch())) {
            let before = self.group.epoch.unwrap_or_default();
            let topics_hash = if resolved && !planted!(step, NewPartitionsKeepGroupEpoch) {
                self.subscribed.hash(step, &self.group)
            } else {
                before.topics_hash
            };
            if changed || topics_hash != before.topics_hash {
                let epoch = before.epoch.max(FIRST_EPOCH).saturating_add(1);
                self.write(step, Change::Epoch(Some(EpochValue { epoch, topics_hash })));
                step.report_rebalance(epoch);
            }
            self.subscribed.checked = Some((image.changed_at(), self.group.epoch()));
        }
        let may = resolved && self.subscribed.assigns_at <= step.context.now;
        if self.group.target_epoch() < self.group.epoch() && (may || self.group.members.is_empty())
        {
            self.assign(step);
        }
    }

    fn assign(&mut self, step: &mut Step) {
        // Sort by instance id, so that static members keep their ranges when they return.
        let mut members = Vec::from_iter(&self.group.members);
        members.sort_by_key(|(_, it)| (it.instance_id.is_none(), &it.instance_id));
        let mut topics = Topics::new();
        for (nth, (_, member)) in members.iter().enumerate() {
            for (id, count) in self.subscribed.of_member(step, member) {
                topics.entry(id).or_insert((count, Vec::new())).1.push(nth);
            }
        }
        let before = Vec::from_iter(members.iter().map(|(id, _)| self.group.target_of(id)));
        let targets = match preferred_assignor(&self.group) {
            "range" => range(&topics, members.len()),
            _ => uniform(&topics, &Vec::from_iter(before.iter().map(|it| &**it))),
        };
        assert_eq!(targets.len(), members.len(), "a member has no target");
        let changed = members
            .iter()
            .zip(before)
            .zip(targets)
            .filter(|((_, before), target)| **before != *target)
            .filter(|(_, target)| !(target.is_empty() && planted!(step, EmptyTargetNotWritten)));
        let changed = changed.map(|(((id, _), _), target)| target_change(id, &target));
        let work: usize = topics
            .values()
            .map(|(count, subscribers)| *count as usize + subscribers.len())
            .sum();
        self.subscribed.assigns_at = step.context.now.plus_millis((work / WORK_PER_MS) as u64);
        let made = TargetEpochValue {
            epoch: self.group.epoch(),
            made_ms: step.wall_ms(),
        };
        for change in Vec::from_iter(changed.chain([Change::TargetEpoch(Some(made))])) {
            self.write(step, change);
        }
    }

    /// Moves a member one step towards its target, and returns its new assignment. `owned` has the partitions that the
    /// member has reported, if any. This must be a decision's last change, because the draft does not apply it.
    pub(super) fn reconcile(
        &self,
        step: &mut Step,
        id: &str,
        owned: Option<&Partitions>,
    ) -> Arc<Current> {
        let before = self.group.current_of(id);
        let epoch = self.group.target_epoch().max(FIRST_EPOCH);
        let still_owns = |held: &PartitionEpochs| {
            !held.is_empty() && owned.is_none_or(|it| held.keys().any(|one| it.contains(one)))
        };
        let stays = match before.progress {
            Progress::Stable => before.epoch == epoch,
            Progress::Unrevoked => {
                still_owns(&before.revoking) && !planted!(step, RevokedWithoutConfirmation)
            }
            Progress::Unreleased => false,
        };
        if stays {
            return before;
        }
        let target = self.group.target_of(id);
        let (assigned, revoking): (PartitionEpochs, PartitionEpochs) = before
            .assigned
            .iter()
            .partition(|(it, _)| target.contains(it));
        let mut next = Current {
            progress: Progress::Unrevoked,
            assigned,
            revoking,
            ..Current::default()
        };
        if !still_owns(&next.revoking) {
            (next.progress, next.revoking) = (Progress::Stable, PartitionEpochs::new());
            for partition in target.iter().filter(|it| !before.assigned.contains_key(it)) {
                let others = self.group.owners.get(partition).copied().unwrap_or(0);
                if others == u32::from(before.revoking.contains_key(partition))
                    || planted!(step, AssignBeforeRevoke)
                {
                    next.assigned.insert(*partition, epoch);
                } else {
                    next.progress = Progress::Unreleased;
                }
            }
        }
        if next.progress == Progress::Stable {
            assert_eq!(
                next.assigned.len(),
                target.len(),
                "a stable member's assignment differs from its target"
            );
        }
        (next.epoch, next.previous_epoch) =
            if next.progress == Progress::Unrevoked || epoch == before.epoch {
                (before.epoch, before.previous_epoch)
            } else {
                (epoch, before.epoch)
            };
        if next != *before {
            step.write(Change::Current(id.into(), Some(next.value())));
            let member = self.group.members.get(id);
            match member.filter(|_| next.progress == Progress::Unrevoked) {
                Some(member) => step.set_revocation(id, member.rebalance_ms),
                None => step.cancel(GroupTimer::Revocation(id.into())),
            }
        }
        Arc::new(next)
    }
}
