//! Tracks the groups and their committed offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use seedlog_core::api::{Request, Response, ShareTopic};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::topic_ref;

use super::acknowledgements;
use super::fetches::Fetches;
use super::names::{Name, Names, Partition};
use super::pending::Outcome;
use super::timeline::{Activity, Operation, Origin};

const SKIPS_MAX: usize = 1_000;
/// A consumer with the default interval of 5 s has committed within this time.
pub const FIRST_COMMIT: Duration = Duration::from_secs(7);
/// A client outside the group that commits this often is a consumer with its own assignment, and no operator.
const COMMITS_OF_A_CONSUMER: u64 = 3;

#[derive(Clone, Debug)]
pub struct Group {
    /// The latest request of a consumer.
    pub last_request: Origin,
    /// The latest commit in each partition. A share group has a 0 for each partition that it has fetched.
    pub offsets: BTreeMap<Partition, i64>,
    pub is_share: bool,
    /// The most offsets that one commit has passed, over all partitions.
    pub largest_commit: u64,
    pub commits: u64,
    has_member: bool,
}

impl Group {
    /// Whether the application consumes in this group, and does not only set its offsets.
    pub fn is_consumed(&self) -> bool {
        self.has_member || self.commits >= COMMITS_OF_A_CONSUMER
    }
}

#[derive(Clone, Debug, Default)]
pub struct Commits {
    pub groups: BTreeMap<Name, Group>,
    /// The commits by which a member has passed offsets that no client had been sent.
    pub skips: Vec<Activity>,
    pub has_dropped_skips: bool,
    pub count: u64,
}

/// The group of a consumer's request, and whether a member has sent it.
fn group_of(request: &Request) -> Option<(&str, bool)> {
    Some(match request {
        Request::JoinGroup(it) => (&it.group_id, it.protocol_type == "consumer"),
        Request::ConsumerGroupHeartbeat(it) => (&it.group_id, true),
        Request::OffsetCommit(it) => (&it.group_id, !it.member_id.is_empty()),
        Request::TxnOffsetCommit(it) => (&it.group_id, !it.member_id.is_empty()),
        Request::ShareGroupHeartbeat(it) => (&it.group_id, true),
        Request::ShareFetch(it) => (it.group_id.as_ref()?, true),
        Request::ShareAcknowledge(it) => (it.group_id.as_ref()?, true),
        _ => return None,
    })
}

/// Like [`group_of`], for a request that has reached a broker.
fn forwarded_by(outcome: &mut Outcome) -> Option<(Name, bool)> {
    let (name, is_member) =
        group_of(&outcome.call.request).filter(|_| outcome.call.is_forwarded)?;
    Some((outcome.names.name(name)?, is_member))
}

/// The offsets of a commit that the coordinator may have stored.
fn offsets_of(outcome: &mut Outcome) -> Vec<(Partition, i64)> {
    let mut offsets = BTreeMap::new();
    match &outcome.call.request {
        Request::OffsetCommit(request) => {
            for topic in &request.topics {
                offsets.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| ((topic.topic.clone(), it.index), it.offset)),
                );
            }
        }
        Request::TxnOffsetCommit(request) => {
            for topic in &request.topics {
                offsets.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| ((topic_ref(&topic.name), it.index), it.offset)),
                );
            }
        }
        _ => {}
    }
    let results = match outcome.response {
        Some(Response::OffsetCommit(it)) => &it.topics[..],
        Some(Response::TxnOffsetCommit(it)) => &it.topics[..],
        _ => &[],
    };
    for topic in results {
        let parts = topic.partitions.iter();
        for it in
            parts.filter(|it| !matches!(it.error, ErrorCode::None | ErrorCode::RequestTimedOut))
        {
            offsets.remove(&(topic.topic.clone(), it.index));
        }
    }
    let valid = offsets.into_iter().filter(|it| it.1 >= 0);
    let named = valid
        .filter_map(|((topic, index), it)| Some((outcome.names.partition(&topic, index)?, it)));
    named.collect()
}

impl Commits {
    /// The share group that reads a topic, unless a consumer group reads it too.
    pub fn share_group_of(&self, topic: &str) -> Option<&Name> {
        let reads = |it: &Group| it.offsets.keys().any(|it| it.topic == topic);
        let readers = self.groups.iter().filter(|it| reads(it.1));
        let (name, group) = readers.min_by_key(|it| it.1.is_share)?;
        group.is_share.then_some(name)
    }

    /// Whether this is an OffsetCommit with only offsets that its group has already.
    pub(super) fn is_repeated(&self, names: &mut Names, request: &Request) -> bool {
        let Request::OffsetCommit(request) = request else {
            return false;
        };
        let group = self.groups.get(&request.group_id[..]);
        request.topics.iter().all(|topic| {
            topic.partitions.iter().all(|it| {
                let partition = names.partition(&topic.topic, it.index);
                partition.and_then(|it| group?.offsets.get(&it)) == Some(&it.offset)
            })
        })
    }

    pub(super) fn note_request(&mut self, names: &mut Names, origin: &Origin, request: &Request) {
        let Some((name, is_member)) = group_of(request) else {
            return;
        };
        let Some(name) = names.name(name) else {
            return;
        };
        let group = self.groups.entry(name).or_insert_with(|| Group {
            last_request: origin.clone(),
            offsets: BTreeMap::new(),
            is_share: false,
            largest_commit: 0,
            commits: 0,
            has_member: false,
        });
        group.last_request = origin.clone();
        group.has_member |= is_member;
    }

    pub(super) fn record(&mut self, outcome: &mut Outcome, fetches: &Fetches) {
        let Some((name, is_member)) = forwarded_by(outcome) else {
            return;
        };
        let (Some(group), offsets) = (self.groups.get_mut(&name), offsets_of(outcome)) else {
            return;
        };
        self.count += u64::from(!offsets.is_empty());
        group.commits += u64::from(!offsets.is_empty());
        let mut passed = 0u64;
        for (partition, offset) in offsets {
            if !group.offsets.contains_key(&partition) && !outcome.names.admits(0) {
                continue;
            }
            let before = group.offsets.insert(partition.clone(), offset);
            if before == Some(offset) {
                continue;
            }
            // A first commit skips nothing: the consumer may have begun anywhere.
            let offsets = before.unwrap_or(offset).min(offset)..offset;
            let first_sent = || {
                fetches
                    .unsent(&partition, 0..offset)
                    .first()
                    .filter(|it| it.start == 0)
                    .map_or(0, |it| it.end)
            };
            passed = passed
                .saturating_add(offset.abs_diff(before.unwrap_or_else(first_sent).min(offset)));
            let is_skip = is_member && !fetches.unsent(&partition, offsets.clone()).is_empty();
            let activity = outcome.activity(Operation::Commit(name.clone()), &partition, offsets);
            if is_skip && self.skips.len() < SKIPS_MAX {
                self.skips.push(activity.clone());
            } else {
                self.has_dropped_skips |= is_skip;
            }
            outcome.timeline.record(activity);
        }
        group.largest_commit = group.largest_commit.max(passed);
    }

    pub(super) fn record_acknowledgements(&mut self, outcome: &mut Outcome, topics: &[ShareTopic]) {
        if let Some((name, _)) = forwarded_by(outcome) {
            self.count += u64::from(acknowledgements::record(outcome, &name, topics));
        }
    }

    /// Notes that a share group has fetched these partitions.
    pub(super) fn note_queues(&mut self, outcome: &mut Outcome, partitions: Vec<Partition>) {
        let Some(group) = forwarded_by(outcome).and_then(|it| self.groups.get_mut(&it.0)) else {
            return;
        };
        for partition in partitions {
            if !group.offsets.contains_key(&partition) && outcome.names.admits(0) {
                group.is_share = true;
                group.offsets.insert(partition, 0);
            }
        }
    }

    pub(super) fn forget_group(&mut self, name: &str) {
        self.groups.remove(name);
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        for group in self.groups.values_mut() {
            group.offsets.retain(|it, _| it.topic != topic);
        }
        self.skips.retain(|it| it.partition.topic != topic);
    }
}
