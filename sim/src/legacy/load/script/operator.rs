//! The operator of groups: makes their topics and adds partitions, reads and deletes offsets, deletes groups, and
//! commits to a group without members for a topic that it deletes and makes again.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::commits::{self, all_feeds, feeds_of};
use super::drills::{Drills, Task};
use super::scene::{FEEDS_FROM, FIRST_PARTITIONS, GROUPS, LATE, MOST_PARTITIONS, OWN};
use super::scene::{Next, Scene, create, feed_name, group_name, is_created};
use crate::legacy::check::groups::Feed;
use crate::legacy::load::ops::named;

/// The topics that it makes at once.
const FIRST_TOPICS: [usize; 3] = [0, 1, OWN];

#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// So many of the first topics are there.
    created: usize,
    /// It is to make the topic [`LATE`].
    creates_late: bool,
    drills: Drills,
    has_coordinator: bool,
    /// The topic that is to have one more partition.
    grows: Option<usize>,
    /// The group of its last request.
    group: usize,
    /// The offsets that its last request would remove.
    removes: Vec<Feed>,
    /// Groups whose offsets it has read at the end.
    audited: usize,
    next_us: u64,
}

impl Operator {
    pub fn next(&mut self, scene: &mut Scene) -> Next {
        let now_us = scene.at.now_us;
        if now_us < self.next_us {
            return Next::Wait(self.next_us);
        }
        self.removes.clear();
        let first = FIRST_TOPICS.get(self.created).copied();
        if let Some(topic) = first.or(self.creates_late.then_some(LATE)) {
            return create(FEEDS_FROM + topic, FIRST_PARTITIONS, &[]);
        }
        if scene.history.groups.partitions.is_empty() {
            let topics = (0..LATE).map(|it| named(FEEDS_FROM + it).into());
            let request = MetadataRequest {
                topics: Some(topics.collect()),
                ..Default::default()
            };
            return Next::Send(Request::Metadata(request), None);
        }
        if !self.has_coordinator {
            let request = FindCoordinatorRequest {
                keys: vec![group_name(GROUPS)],
                ..Default::default()
            };
            return Next::Send(Request::FindCoordinator(request), None);
        }
        if let Some(topic) = self.grows {
            let total = scene.history.groups.partitions[topic] + 1;
            let topics = vec![TopicGrowth {
                name: feed_name(topic),
                total,
                assignments: None,
            }];
            let request = CreatePartitionsRequest {
                topics,
                timeout_ms: 1_000,
                validate_only: false,
            };
            return Next::Send(Request::CreatePartitions(request), None);
        }
        if !scene.is_calm() {
            self.next_us = now_us + scene.choice.between(20_000, 120_000);
            return self.meddle(scene);
        }
        if scene.history.groups.are_dismissed {
            return self.audit(scene);
        }
        match self.drills.next(scene) {
            Task::Waits => {}
            Task::Grows(topic) => self.grows = Some(topic),
            Task::Creates => self.creates_late = true,
            Task::Done => scene.history.groups.are_dismissed = true,
        }
        scene.history.groups.may_have_grown = self.grows.is_some() || self.creates_late;
        Next::Wait(now_us + 40_000)
    }

    /// Every offset of every group is read once more.
    fn audit(&mut self, scene: &mut Scene) -> Next {
        self.audited += usize::from(scene.is_damaged(self.audited));
        self.group = self.audited;
        if scene.is_overdue() {
            scene
                .history
                .violate("G6", format!("group {} tells no offsets", self.group));
        }
        match self.group > GROUPS || scene.is_overdue() {
            true => Next::Done,
            false => commits::fetch(self.group, &all_feeds(), scene),
        }
    }

    fn meddle(&mut self, scene: &mut Scene) -> Next {
        self.group = scene.choice.below(GROUPS as u64 + 1) as usize;
        let (topic, group_id) = (
            scene.choice.below(LATE as u64) as usize,
            group_name(self.group),
        );
        let index = scene.choice.below(FIRST_PARTITIONS as u64) as i32;
        let request = match scene.choice.below(24) {
            0 if scene.history.groups.partitions[topic] + 1 < MOST_PARTITIONS => {
                (self.grows, scene.history.groups.may_have_grown) = (Some(topic), true);
                return Next::Wait(self.next_us);
            }
            1 => {
                (self.group, self.removes, self.created) =
                    (GROUPS, feeds_of(OWN).collect(), FIRST_TOPICS.len() - 1);
                let topics = vec![named(FEEDS_FROM + OWN).into()];
                Request::DeleteTopics(DeleteTopicsRequest {
                    topics,
                    topic_names: Vec::new(),
                    timeout_ms: 1_000,
                })
            }
            2 | 3 => {
                self.removes = all_feeds();
                Request::DeleteGroups(DeleteGroupsRequest {
                    groups: vec![group_id],
                })
            }
            4..=6 => {
                self.removes = vec![(topic, index)];
                let topics = vec![TopicOffsetDelete {
                    name: feed_name(topic),
                    partitions: vec![PartitionIndex { index }],
                }];
                Request::OffsetDelete(OffsetDeleteRequest { group_id, topics })
            }
            7..=14 => {
                self.group = GROUPS;
                return commits::commit(GROUPS, None, &[(topic, index), (OWN, index)], scene);
            }
            _ => return commits::fetch(self.group, &all_feeds(), scene),
        };
        let model = scene.history.groups.all.entry(self.group).or_default();
        self.removes
            .iter()
            .for_each(|feed| model.writes(*feed, -1, scene.at.now_us, false));
        Next::Send(request, None)
    }

    pub fn answered(&mut self, request: &Request, response: &Response, scene: &mut Scene) {
        use ErrorCode::*;
        let (error, allowed): (_, &[ErrorCode]) = match (request, response) {
            (_, Response::CreateTopics(told)) => return self.topic_created(told, scene),
            (_, Response::Metadata(told)) => {
                let found = told
                    .topics
                    .iter()
                    .enumerate()
                    .filter(|(_, it)| it.error == None);
                found.for_each(|(topic, it)| scene.history.has_id(FEEDS_FROM + topic, it.id));
                scene.history.groups.partitions = vec![FIRST_PARTITIONS; LATE];
                (
                    told.topics
                        .iter()
                        .map(|it| it.error)
                        .find(|it| *it != None)
                        .unwrap_or(None),
                    &[],
                )
            }
            (_, Response::FindCoordinator(told)) => {
                self.has_coordinator = told.coordinators[0].error == None;
                (told.coordinators[0].error, &[])
            }
            (_, Response::CreatePartitions(told)) => {
                let error = told.topics[0].error;
                if let Some(topic) = self
                    .grows
                    .take_if(|_| matches!(error, None | InvalidPartitions))
                {
                    scene.history.groups.partitions[topic] += 1;
                    has_grown(scene);
                }
                (error, &[InvalidPartitions])
            }
            // A deletion whose answer was missed may take the topic at any time.
            (_, Response::DeleteTopics(told)) => (told.topics[0].error, &[UnknownTopicOrPartition]),
            (Request::OffsetCommit(asked), Response::OffsetCommit(told)) => (
                commits::committed(GROUPS, asked, told, scene),
                &[UnknownTopicOrPartition],
            ),
            (_, Response::OffsetFetch(told)) => {
                let error = commits::fetched(self.group, told, scene);
                self.audited += usize::from(error == None && scene.history.groups.are_dismissed);
                (error, &[])
            }
            (_, Response::DeleteGroups(told)) => {
                (told.groups[0].error, &[NonEmptyGroup, GroupIdNotFound])
            }
            (_, Response::OffsetDelete(told)) => {
                let error = told
                    .topics
                    .first()
                    .map_or(told.error, |it| it.partitions[0].error);
                (error, &[GroupSubscribedToTopic, GroupIdNotFound])
            }
            _ => (UnknownServerError, &[]),
        };
        if error == None || allowed.contains(&error) {
            self.removed(error == None, scene);
        } else if scene.is_away(self.group, error) {
            self.next_us = scene.at.now_us + 60_000;
        } else {
            scene.unexpected(&format!("{request:?}"), error);
        }
    }

    fn topic_created(&mut self, told: &CreateTopicsResponse, scene: &mut Scene) {
        if !is_created(told, scene) {
            return;
        }
        if std::mem::take(&mut self.creates_late) {
            scene.history.groups.partitions.push(FIRST_PARTITIONS);
            has_grown(scene);
        } else {
            self.created += 1;
        }
    }

    /// What would remove offsets has done so, or was refused.
    fn removed(&mut self, is_done: bool, scene: &mut Scene) {
        let interval = scene.interval();
        for feed in std::mem::take(&mut self.removes) {
            let model = scene.history.groups.all.entry(self.group).or_default();
            model.written(feed, (-1, interval.0), is_done.then_some(interval.1));
            if is_done {
                let verdict = model.was_vacant(feed.0, interval);
                scene.judge(verdict);
                scene.history.mark("offset-deleted");
            }
        }
    }
}

/// How many partitions there are is known again.
fn has_grown(scene: &mut Scene) {
    let groups = &mut scene.history.groups;
    (groups.may_have_grown, groups.changed_us) = (false, scene.at.now_us);
}
