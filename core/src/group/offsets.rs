//! Commits, fetches, deletes and expires a group's offsets (Kafka's `OffsetMetadataManager.java`).
//!
//! An offset stores its topic's id, and counts only while the topic of that name has that id. So a recreated topic has
//! no offsets at once, without a record that a crash could lose. The next expiry scan deletes the stale ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::embedded::CONSUMER;
use super::record::{Change, ClassicValue, OffsetValue};
use super::state::KEY_BYTES;
use super::step::Step;
use super::view::{GroupView, SubscribedTopics};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::image::{MIRROR_MEMBER_ID, Topic};

/// Refuses a mirror's commit for a promoted topic, whose own consumers may have committed by now.
fn fence_mirror(
    step: &Step,
    request: &OffsetCommitRequest,
    topic: &Topic,
) -> Result<(), ErrorCode> {
    let is_late = request.member_id == MIRROR_MEMBER_ID && !topic.is_mirror();
    if is_late && !planted!(step, PromotedTopicTakesMirrorCommits) {
        return Err(ErrorCode::PolicyViolation);
    }
    Ok(())
}

/// Whether the topic of this name still has the id that the offset was committed for.
fn has_same_topic(step: &Step, name: &str, value: &OffsetValue) -> bool {
    let id = step.image().names().get(name);
    id.is_some_and(|id| *id == value.topic_id || planted!(step, OffsetsSurviveTopicDeletion))
}

/// Builds the OffsetFetch result for a partition whose offset an open transaction may change.
fn unstable(index: i32) -> PartitionCommitted {
    PartitionCommitted {
        index,
        error: ErrorCode::UnstableOffsetCommit,
        ..PartitionCommitted::default()
    }
}

fn committed(index: i32, value: &OffsetValue) -> PartitionCommitted {
    PartitionCommitted {
        index,
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: Some(value.metadata.clone()),
        error: ErrorCode::None,
    }
}

impl<'a> GroupView<'a> {
    fn offsets(&self) -> impl Iterator<Item = (&'a (Arc<str>, i32), &'a OffsetValue)> + use<'a> {
        self.hard.into_iter().flat_map(|it| &it.offsets)
    }

    fn offset(&self, topic: &Arc<str>, index: i32) -> Option<&'a OffsetValue> {
        self.hard?.offsets.get(&(topic.clone(), index))
    }

    /// Whether an open transaction has written this key.
    fn is_pending(&self, topic: &Arc<str>, index: i32) -> bool {
        self.hard
            .is_some_and(|it| !it.pending.get(&(topic.clone(), index)).is_empty())
    }

    fn check_commit(
        &mut self,
        step: &mut Step,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        match &self.soft.classic {
            Some(classic) => classic.check_commit(step, request),
            None if !self.exists() && request.epoch >= 0 && request.knows_epochs => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None if !self.exists() && request.epoch >= 0 => Err(ErrorCode::IllegalGeneration),
            None => self.draft().check_commit(step, request),
        }
    }

    /// Handles OffsetCommit.
    pub fn commit(
        &mut self,
        step: &mut Step,
        request: &OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let allowed = self.check_commit(step, request);
        let topics = self.write_offsets(step, request, allowed, false);
        OffsetCommitResponse { topics }
    }

    /// Handles TxnOffsetCommit. A request that names no member predates KIP-447, and is not checked against the group.
    pub fn commit_in_transaction(
        &mut self,
        step: &mut Step,
        request: &TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let topics = request.topics.iter().map(|it| TopicCommit {
            topic: TopicRef {
                name: it.name.clone(),
                id: Uuid::ZERO,
            },
            partitions: it.partitions.iter().map(Into::into).collect(),
        });
        let commit = OffsetCommitRequest {
            epoch: request.epoch,
            member_id: request.member_id.clone(),
            group_instance_id: request.group_instance_id.clone(),
            knows_epochs: true,
            topics: topics.collect(),
            ..OffsetCommitRequest::default()
        };
        let names_member =
            commit.epoch >= 0 || !commit.member_id.is_empty() || commit.group_instance_id.is_some();
        let allowed = match names_member.then(|| self.check_commit(step, &commit)) {
            None | Some(Ok(()) | Err(ErrorCode::RebalanceInProgress)) => Ok(()),
            // Producers know only the classic protocol's error, ILLEGAL_GENERATION.
            Some(Err(ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound)) => {
                Err(ErrorCode::IllegalGeneration)
            }
            Some(refused) => refused,
        };
        let topics = self.write_offsets(step, &commit, allowed, true);
        TxnOffsetCommitResponse { topics }
    }

    /// Writes the offsets if they are `allowed`. An unknown partition gets its own error in any case.
    fn write_offsets(
        &self,
        step: &mut Step,
        request: &OffsetCommitRequest,
        allowed: Result<(), ErrorCode>,
        is_pending: bool,
    ) -> Vec<TopicOutcomes> {
        let allowed = self
            .share()
            .map_or(allowed, |_| Err(ErrorCode::GroupIdNotFound));
        let mut more = 0;
        let mut batch = 0;
        let expires_ms = match request.retention_time_ms {
            ..0 => -1,
            kept_ms => step.wall_ms().saturating_add(kept_ms),
        };
        let mut topics = Vec::new();
        for requested in &request.topics {
            let known = step.image().resolve(&requested.topic, request.by_id);
            let name: Arc<str> = known.map_or("", |(_, topic)| topic.name()).into();
            let mut commit = |part: &PartitionCommit| {
                let (topic_id, topic) = known?;
                if !topic.has(part.index) {
                    return Err(ErrorCode::UnknownTopicOrPartition);
                }
                allowed?;
                fence_mirror(step, request, topic)?;
                let metadata = part.metadata.clone().unwrap_or_default();
                // Kafka counts the characters of a Java string.
                if metadata.encode_utf16().count() as u64 > step.settings().metadata_max_bytes {
                    return Err(ErrorCode::OffsetMetadataTooLarge);
                }
                let bytes = |metadata: &str| {
                    KEY_BYTES + (step.group.len() + name.len() + metadata.len()) as u64
                };
                let replaced = self.offset(&name, part.index).filter(|_| !is_pending);
                let before = replaced.map_or(0, |it| bytes(&it.metadata));
                batch += bytes(&metadata);
                more += bytes(&metadata).saturating_sub(before);
                if batch > step.context.turn.config.batch_bytes_max()
                    || !step.has_capacity(self.hard.map_or(0, |it| it.offset_bytes), more)
                {
                    return Err(ErrorCode::InvalidCommitOffsetSize);
                }
                let value = OffsetValue {
                    offset: part.offset,
                    leader_epoch: part.leader_epoch,
                    metadata,
                    committed_ms: step.wall_ms(),
                    topic_id,
                    expires_ms,
                };
                step.write(Change::Offset(name.clone(), part.index, Some(value)));
                Ok(())
            };
            let outcomes = requested.partitions.iter().map(|it| PartitionOutcome {
                index: it.index,
                error: commit(it).err().unwrap_or_default(),
            });
            topics.push(TopicOutcomes {
                topic: requested.topic.clone(),
                partitions: outcomes.collect(),
            });
        }
        topics
    }

    /// Handles OffsetFetch for one group. An offset requested twice is returned once, as its metadata may be large.
    pub fn fetch(
        &mut self,
        step: &Step,
        request: &OffsetFetchRequest,
        query: &GroupOffsetQuery,
    ) -> Result<Vec<TopicCommitted>, ErrorCode> {
        if self.consumer().is_some() {
            self.draft().check_fetch(query)?;
        }
        let Some(requested) = &query.topics else {
            return Ok(self.all_offsets(step, request.require_stable));
        };
        let mut seen = BTreeSet::new();
        let by_id = request.by_id;
        let topics = requested.iter().map(|requested| {
            let known = step.image().resolve(&requested.topic, by_id);
            let name: Arc<str> = known.map_or("", |(_, topic)| topic.name()).into();
            let error = known.err().filter(|_| by_id).unwrap_or_default();
            let partitions = requested.partitions.iter().copied().filter_map(|index| {
                let stored = self.offset(&name, index);
                match stored.filter(|it| has_same_topic(step, &name, it)) {
                    known
                        if request.require_stable
                            && self.is_pending(&name, index)
                            && !(known.is_none()
                                && planted!(step, FirstPendingOffsetLooksAbsent)) =>
                    {
                        Some(unstable(index))
                    }
                    Some(value) => seen
                        .insert((value.topic_id, index))
                        .then(|| committed(index, value)),
                    None => Some(PartitionCommitted {
                        index,
                        error,
                        ..PartitionCommitted::default()
                    }),
                }
            });
            TopicCommitted {
                topic: requested.topic.clone(),
                partitions: partitions.collect(),
            }
        });
        Ok(topics.collect())
    }

    fn all_offsets(&self, step: &Step, require_stable: bool) -> Vec<TopicCommitted> {
        let mut topics: Vec<TopicCommitted> = Vec::new();
        for ((name, index), value) in self.offsets() {
            if !has_same_topic(step, name, value) {
                continue;
            }
            let partition = if require_stable && self.is_pending(name, *index) {
                unstable(*index)
            } else {
                committed(*index, value)
            };
            match topics.last_mut().filter(|it| it.topic.name == **name) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(TopicCommitted {
                    topic: TopicRef {
                        name: name.to_string(),
                        id: value.topic_id,
                    },
                    partitions: vec![partition],
                }),
            }
        }
        topics
    }

    /// Handles OffsetDelete, which deletes only offsets of topics that no member subscribes to.
    pub fn delete_offsets(
        &self,
        step: &mut Step,
        request: &OffsetDeleteRequest,
    ) -> Result<(), ErrorCode> {
        if !self.exists() || self.share().is_some() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        if self.has_members() && self.protocol_type() != CONSUMER {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let subscribed_topics = self.subscribed_topics();
        let image = step.image();
        let mut deleted = BTreeSet::new();
        let topics = request.topics.iter().map(|requested| {
            let known = image.named(&requested.name);
            let name: Arc<str> = requested.name[..].into();
            let is_read = subscribed_topics.includes(image, &name)
                && !planted!(step, DeleteOffsetsOfSubscribedTopic);
            let indexes = requested.partitions.iter().map(|it| it.index);
            let outcomes = indexes.map(|index| {
                let error = match known {
                    Some((_, topic)) if topic.has(index) && is_read => {
                        ErrorCode::GroupSubscribedToTopic
                    }
                    Some((_, topic)) if topic.has(index) => {
                        let exists =
                            self.offset(&name, index).is_some() || self.is_pending(&name, index);
                        deleted.extend(exists.then(|| (name.clone(), index)));
                        ErrorCode::None
                    }
                    _ => ErrorCode::UnknownTopicOrPartition,
                };
                PartitionOutcome { index, error }
            });
            let partitions = outcomes.collect();
            TopicOutcomes {
                topic: TopicRef {
                    name: requested.name.clone(),
                    id: Uuid::ZERO,
                },
                partitions,
            }
        });
        let response = OffsetDeleteResponse {
            error: ErrorCode::None,
            topics: topics.collect(),
        };
        // As in Kafka, a group that had only offsets stays until it is deleted, or until the next expiry scan.
        let has_only_offsets = self.soft.classic.is_none()
            && self.consumer().is_none()
            && self.hard.is_some_and(|it| it.classic.is_none());
        if has_only_offsets
            && !deleted.is_empty()
            && self.offsets().all(|(key, _)| deleted.contains(key))
        {
            let empty = ClassicValue {
                since_ms: step.wall_ms(),
                ..ClassicValue::default()
            };
            step.write(Change::Classic(Some(empty.into())));
        }
        for (name, index) in deleted {
            step.write(Change::Offset(name, index, None));
        }
        step.respond(Response::OffsetDelete(response));
        Ok(())
    }

    /// Handles DeleteGroups for this group.
    pub fn delete(&mut self, step: &mut Step) -> Result<(), ErrorCode> {
        if !self.exists() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        if self.has_members() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let pending = self.hard.into_iter().flat_map(|it| it.pending.keys());
        let mut keys = BTreeSet::from_iter(self.offsets().map(|(key, _)| key).chain(pending));
        planted!(step, DeleteGroupsLeavesOffset => keys.pop_first());
        for (name, index) in keys {
            step.write(Change::Offset(name.clone(), *index, None));
        }
        if self.hard.is_some_and(|it| it.classic.is_some()) {
            step.write(Change::Classic(None));
        }
        if self.consumer().is_some() {
            step.write(Change::TargetEpoch(None));
            step.write(Change::Epoch(None));
        }
        self.share().inspect(|it| it.delete(step));
        *self.soft = Default::default();
        step.cancel_all();
        Ok(())
    }

    /// Expires offsets that have had no commit and no subscriber for the retention time (KIP-211), and deletes an empty
    /// group with its last offset. The end of a subscription is not stored. The group's last change stands in for it,
    /// because that is never earlier.
    pub fn expire(&mut self, step: &mut Step, now_ms: i64) {
        let Some(group) = self.hard else {
            return;
        };
        if group.share.exists() {
            return group.share.sweep(step);
        }
        let changed_ms = group
            .classic
            .as_ref()
            .map(|it| it.since_ms)
            .or(group.consumer.target_epoch.map(|it| it.made_ms));
        let before_ms =
            now_ms.saturating_sub(step.settings().offsets_retention_minutes as i64 * 60_000);
        let is_old = |value: &OffsetValue| match value.expires_ms {
            -1 => {
                let changed_ms =
                    changed_ms.filter(|_| !planted!(step, OffsetsExpireFromCommitTime));
                value.committed_ms.max(changed_ms.unwrap_or(0)) <= before_ms
            }
            at_ms => at_ms <= now_ms,
        };
        let expired = self
            .offsets()
            .filter(|((name, _), value)| is_old(value) && has_same_topic(step, name, value));
        let mut old = Vec::from_iter(expired.map(|(key, _)| key));
        if !old.is_empty() {
            let subscribed_topics = if self.is_rebalancing() {
                SubscribedTopics::Unknown
            } else {
                self.subscribed_topics()
            };
            let subscribed_topics = planted!(step, ExpireOffsetsOfSubscribedTopic => SubscribedTopics::Nothing, else subscribed_topics);
            old.retain(|(name, _)| !subscribed_topics.includes(step.image(), name));
        }
        // These offsets' topics are deleted. The metadata image cannot be too old to know such a topic: the image of
        // the commit is no newer than this coordinator's image.
        let dead = self
            .offsets()
            .filter(|((name, _), value)| !has_same_topic(step, name, value));
        old.extend(dead.map(|(key, _)| key));
        // A tombstone would discard the pending offset too.
        old.retain(|(name, index)| !self.is_pending(name, *index));
        let is_unused = old.len() == group.offsets.len()
            && group.pending.is_empty()
            && self.soft.classic.is_none();
        if !is_unused || self.delete(step).is_err() {
            old.into_iter()
                .for_each(|(name, index)| step.write(Change::Offset(name.clone(), *index, None)));
        }
    }
}
