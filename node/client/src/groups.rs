//! The requests about groups: list, describe, fetch and commit offsets, and look up end offsets for the lag.
//!
//! Share groups, and groups of the classic and the consumer protocol, are returned in one common form.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded;
use seedlog_core::image::kafka_default;
use seedlog_net::consumer::{self, Offsets, TopicPartition, all_offsets_request};

use crate::error::{ClientError, check_code, with_retries};
use crate::routing::Client;
use crate::topics::{LATEST, check_topic_id, describe_topic, offsets};
use crate::topics::{configs_in, configs_request};
use crate::{queues, response};

/// From this many records on, the log and `cluster health` mention the lag of a group.
pub const LARGE_LAG: i64 = 10_000;

/// A group of any protocol.
#[derive(Debug)]
pub struct Described {
    /// The group id.
    pub id: String,
    /// `classic`, `consumer` or `share`.
    pub protocol: &'static str,
    /// Such as Stable.
    pub state: String,
    /// The members.
    pub members: Vec<Participant>,
    /// Whether it is a share group that begins at the end of a topic and reads aborted records, unless configs say otherwise.
    pub has_kafka_defaults: bool,
}

impl Described {
    /// Corrects the group's described configs. Only its coordinator knows which defaults it has.
    pub fn correct(&self, configs: &mut [DescribedConfig]) {
        for it in configs {
            let default = kafka_default(&it.name).filter(|_| self.has_kafka_defaults);
            if let Some(value) = default.filter(|_| it.source == SOURCE_DEFAULT) {
                it.value = Some(value.into());
            }
        }
    }
}

/// A member of a group.
#[derive(Debug)]
pub struct Participant {
    /// The member id.
    pub id: String,
    /// The client id.
    pub client: String,
    /// The client's host.
    pub host: String,
    /// The assigned partitions.
    pub owned: Vec<TopicPartition>,
    /// Whether the member has yet to receive its target assignment.
    pub is_behind: bool,
    /// Why the member holds up a rebalance, if that was requested.
    pub why: String,
}

fn partitions(topic: String, indexes: Vec<i32>) -> impl Iterator<Item = TopicPartition> {
    (indexes.into_iter()).map(move |it| TopicPartition::new(&topic, it))
}

impl From<DescribedConsumerGroup> for Described {
    fn from(group: DescribedConsumerGroup) -> Described {
        let members = group.members.into_iter().map(|member| Participant {
            is_behind: member.member_epoch != group.group_epoch
                || member.assignment != member.target_assignment,
            id: member.member_id,
            client: member.client_id,
            host: member.client_host,
            owned: (member.assignment.topics.into_iter())
                .flat_map(|it| partitions(it.topic_name, it.partitions))
                .collect(),
            why: member.why,
        });
        Described {
            id: group.group_id,
            protocol: "consumer",
            has_kafka_defaults: false,
            state: group.state,
            members: members.collect(),
        }
    }
}

impl From<DescribedShareGroup> for Described {
    fn from(group: DescribedShareGroup) -> Described {
        let members = group.members.into_iter().map(|member| Participant {
            is_behind: member.member_epoch != group.group_epoch,
            id: member.member_id,
            client: member.client_id,
            host: member.client_host,
            owned: (member.assignment.topics.into_iter())
                .flat_map(|it| partitions(it.topic_name, it.partitions))
                .collect(),
            why: String::new(),
        });
        Described {
            id: group.group_id,
            protocol: queues::SHARE,
            has_kafka_defaults: group.has_kafka_defaults,
            state: group.state,
            members: members.collect(),
        }
    }
}

impl From<DescribedGroup> for Described {
    fn from(group: DescribedGroup) -> Described {
        let members = group.members.into_iter().map(|member| {
            // The assignments of Kafka Connect and other protocol types are not lists of partitions.
            let given = embedded::read::<embedded::Assignment>(&member.assignment)
                .filter(|_| group.protocol_type == embedded::CONSUMER);
            Participant {
                id: member.member_id,
                client: member.client_id,
                host: member.client_host,
                owned: (given.into_iter().flat_map(|it| it.topics))
                    .flat_map(|it| partitions(it.topic, it.partitions))
                    .collect(),
                is_behind: group.state != "Stable",
                why: member.why,
            }
        });
        Described {
            members: members.collect(),
            id: group.group_id,
            protocol: "classic",
            has_kafka_defaults: false,
            state: group.state,
        }
    }
}

/// The groups that one broker coordinates, in the order of their ids.
pub fn list(client: &mut Client) -> Result<Vec<ListedGroup>, ClientError> {
    let request = Request::ListGroups(ListGroupsRequest::default());
    let mut groups = with_retries(|| {
        let listed = response!(ListGroups, client.call(&request)?);
        check_code(listed.error, "list of groups", None).map(|()| listed.groups)
    })?;
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    Ok(groups)
}

/// Describes those of the groups that exist.
pub fn describe(
    client: &mut Client,
    ids: &[String],
    why: bool,
) -> Result<Vec<Described>, ClientError> {
    with_retries(|| {
        let mut found = consumer_groups(client, ids, why)?;
        for describe in [classic_groups, share_groups] {
            let others = ids.iter().filter(|id| found.iter().all(|it| it.id != **id));
            let others = Vec::from_iter(others.cloned());
            if !others.is_empty() {
                found.extend(describe(client, others, why)?);
            }
        }
        Ok(found)
    })
}

fn classic_groups(
    client: &mut Client,
    groups: Vec<String>,
    why: bool,
) -> Result<Vec<Described>, ClientError> {
    let request = Request::DescribeGroups(DescribeGroupsRequest {
        groups,
        why,
        ..DescribeGroupsRequest::default()
    });
    let mut found = Vec::new();
    for group in response!(DescribeGroups, client.call_with_reconnect(&request)?).groups {
        if group.error != ErrorCode::GroupIdNotFound {
            let what = format!("group {}", group.group_id);
            check_code(group.error, &what, group.error_message.as_deref())?;
            found.extend((group.state != "Dead").then(|| group.into()));
        }
    }
    Ok(found)
}

fn share_groups(
    client: &mut Client,
    ids: Vec<String>,
    _: bool,
) -> Result<Vec<Described>, ClientError> {
    let request = queues::describe_request(ids);
    if !client.is_served(&request) {
        return Ok(Vec::new());
    }
    let groups = response!(ShareGroupDescribe, client.call_with_reconnect(&request)?).groups;
    let each = groups
        .into_iter()
        .filter(|it| !queues::is_of_other_type(it.error))
        .map(|it| {
            check_code(
                it.error,
                &format!("group {}", it.group_id),
                it.error_message.as_deref(),
            )?;
            Ok(it.into())
        });
    each.collect()
}

fn consumer_groups(
    client: &mut Client,
    ids: &[String],
    why: bool,
) -> Result<Vec<Described>, ClientError> {
    let request = Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
        groups: ids.to_vec(),
        operations: false,
        why,
    });
    let mut found = Vec::new();
    if !client.is_served(&request) {
        return Ok(found);
    }
    for group in response!(ConsumerGroupDescribe, client.call_with_reconnect(&request)?).groups {
        if group.error != ErrorCode::GroupIdNotFound {
            let what = format!("group {}", group.group_id);
            check_code(group.error, &what, group.error_message.as_deref())?;
            found.push(group.into());
        }
    }
    Ok(found)
}

/// The group, if there is one.
pub fn describe_one(
    client: &mut Client,
    id: &str,
    why: bool,
) -> Result<Option<Described>, ClientError> {
    Ok(describe(client, &[id.to_string()], why)?.pop())
}

/// Describes the configs of a group, which need not exist.
pub fn configs(client: &mut Client, id: &str) -> Result<Vec<DescribedConfig>, ClientError> {
    let request = Request::DescribeConfigs(configs_request(RESOURCE_GROUP, id));
    let mut configs = configs_in(client.call(&request)?, &format!("group {id}"))?;
    match describe_one(client, id, false) {
        // DESCRIBE_CONFIGS does not imply DESCRIBE.
        Err(error) if error.code() == ErrorCode::GroupAuthorizationFailed => {}
        other => other?.iter().for_each(|it| it.correct(&mut configs)),
    }
    Ok(configs)
}

/// Fetches all committed offsets of these groups, by group id.
pub fn committed(
    client: &mut Client,
    ids: &[String],
) -> Result<BTreeMap<String, Offsets>, ClientError> {
    let request = all_offsets_request(ids);
    with_retries(|| {
        let groups = response!(OffsetFetch, client.call_with_reconnect(&request)?).groups;
        let mut found = BTreeMap::new();
        // Older versions support only one group, and do not name it.
        for (requested, group) in ids.iter().zip(groups) {
            let id = Some(&group.group_id).filter(|id| !id.is_empty());
            let id = id.unwrap_or(requested);
            found.insert(id.clone(), committed_in(&group, id)?);
        }
        Ok(found)
    })
}

/// Reads one group's part of an OffsetFetch response.
pub fn committed_in(group: &GroupOffsets, id: &str) -> Result<Offsets, ClientError> {
    consumer::committed_in(group, |it| it.offset)
        .map_err(|code| ClientError::broker(code, &format!("offsets of group {id}"), None))
}

/// Fetches all committed offsets of one group.
pub fn committed_by(client: &mut Client, id: &str) -> Result<Offsets, ClientError> {
    let mut found = committed(client, &[id.to_string()])?;
    Ok(found.remove(id).unwrap_or_default())
}

/// Sends a commit. If `of` is given, all offsets belong to that topic, and a recreated topic of the same name does not
/// receive them.
pub fn commit(
    client: &mut Client,
    request: OffsetCommitRequest,
    of: Option<&TopicRef>,
) -> Result<(), ClientError> {
    let group = request.group_id.clone();
    let request = Request::OffsetCommit(request);
    if let Some(topic) = of.filter(|_| !client.sends_ids(&request)) {
        check_topic_id(client, topic)?;
    }
    with_retries(|| {
        for result in response!(OffsetCommit, client.call_with_reconnect(&request)?).topics {
            let topic = of.unwrap_or(&result.topic);
            for it in &result.partitions {
                if it.error == ErrorCode::UnknownTopicId {
                    check_topic_id(client, topic)?;
                }
                let subject = format!("commit of {}/{} in group {group}", topic.name, it.index);
                check_code(it.error, &subject, None)?;
            }
        }
        Ok(())
    })
}

/// Looks up the offsets of all partitions of these topics at `EARLIEST` or `LATEST`. A topic that was deleted meanwhile is
/// skipped.
pub fn offsets_at<'a>(
    client: &mut Client,
    topics: impl IntoIterator<Item = &'a str>,
    timestamp: i64,
) -> Result<Offsets, ClientError> {
    let mut found = Offsets::new();
    for name in BTreeSet::from_iter(topics) {
        match describe_topic(client, name).and_then(|topic| offsets(client, &topic, timestamp)) {
            Ok(offsets) => {
                let keyed = |(index, offset)| (TopicPartition::new(name, index), offset);
                found.extend(offsets.into_iter().map(keyed));
            }
            Err(failure) if failure.code() == ErrorCode::UnknownTopicOrPartition => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(found)
}

/// [`offsets_at`] the end.
pub fn ends<'a>(
    client: &mut Client,
    topics: impl IntoIterator<Item = &'a str>,
) -> Result<Offsets, ClientError> {
    offsets_at(client, topics, LATEST)
}

/// The consumer lag. A client may commit an offset beyond the end, which counts as no lag.
pub fn lag(committed: i64, end: i64) -> i64 {
    end.saturating_sub(committed).max(0)
}
