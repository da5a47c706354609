//! The list of groups, and one group with its members, its lag and what holds up its rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_client::cluster::{Partitions, TopicPartition};
use seedlog_client::groups::{Described, committed_in};
use seedlog_client::progress::{self, GroupProgress, Progress};
use seedlog_client::queues::{self, Queues};
use seedlog_client::response;
use seedlog_client::topics::{EARLIEST, Isolation, LATEST};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::OFFSETS_TOPIC;
use seedlog_net::consumer::all_offsets_request;
use serde_json::{Value, json};

use super::survey::{DESCRIBED_MAX, Survey, ask, matches, offset_json};
use crate::error::{ApiError, check};

/// The offsets that each partition has.
type Logs = BTreeMap<TopicPartition, Range<i64>>;

struct Group {
    described: Described,
    coordinator: NodeId,
    /// `None` if the coordinator has not returned the committed offsets.
    committed: Option<GroupProgress>,
    queues: Queues,
}

impl Group {
    /// The partitions that have a committed offset or an owner.
    fn partitions(&self) -> BTreeSet<&TopicPartition> {
        let owned = self.described.members.iter().flat_map(|it| &it.owned);
        self.committed
            .iter()
            .flat_map(|it| it.keys())
            .chain(owned)
            .collect()
    }

    /// Drops the partitions of other topics. Returns whether any is left.
    fn keep_only(&mut self, topic: &str) -> bool {
        for member in &mut self.described.members {
            member.owned.retain(|it| it.topic == topic);
        }
        if let Some(committed) = &mut self.committed {
            committed.retain(|it, _| it.topic == topic);
        }
        !self.partitions().is_empty()
    }

    /// The sum over all partitions with a committed offset, if there are any and all their logs are known.
    fn sum(&self, logs: &Logs, count: fn(&Progress, &Range<i64>) -> i64) -> Option<i64> {
        let committed = self.committed.as_ref().filter(|it| !it.is_empty())?;
        committed.iter().try_fold(0i64, |sum, (key, progress)| {
            Some(sum.saturating_add(count(progress, logs.get(key)?)))
        })
    }

    fn summary(&self, logs: &Logs) -> Value {
        json!({
            "id": self.described.id,
            "protocol": self.described.protocol,
            "state": self.described.state,
            "coordinator": self.coordinator.0,
            "member_count": self.described.members.len(),
            "topics": BTreeSet::from_iter(self.partitions().iter().map(|it| &it.topic)),
            "lag": self.sum(logs, Progress::pending_in),
            "deleted": self.sum(logs, Progress::deleted),
        })
    }
}

/// Describes those of a coordinator's groups that exist. A group that fails is noted.
async fn describe(
    survey: &Survey<'_>,
    node: NodeId,
    ids: Vec<String>,
    why: bool,
) -> Result<Vec<Group>, ApiError> {
    let succeeds = |error, id: &str| {
        survey
            .note("groups", check(error, &format!("group {id}")))
            .is_some()
    };
    let request = ConsumerGroupDescribeRequest {
        groups: ids,
        operations: false,
        why,
    };
    let (mut found, mut classic, mut others) = (Vec::<Described>::new(), Vec::new(), Vec::new());
    for it in ask!(survey, node, ConsumerGroupDescribe, request).groups {
        if it.error == ErrorCode::GroupIdNotFound {
            classic.push(it.group_id);
        } else if succeeds(it.error, &it.group_id) {
            found.push(it.into());
        }
    }
    if !classic.is_empty() {
        let request = DescribeGroupsRequest {
            groups: classic,
            why,
            ..Default::default()
        };
        for it in ask!(survey, node, DescribeGroups, request).groups {
            if it.error == ErrorCode::GroupIdNotFound {
                others.push(it.group_id);
            } else if succeeds(it.error, &it.group_id) && it.state != "Dead" {
                found.push(it.into());
            }
        }
    }
    let mut groups = with_offsets(survey, node, found).await?;
    groups.extend(share_groups(survey, node, others).await?);
    Ok(groups)
}

async fn share_groups(
    survey: &Survey<'_>,
    node: NodeId,
    ids: Vec<String>,
) -> Result<Vec<Group>, ApiError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let mut found = response!(
        ShareGroupDescribe,
        survey.ask(node, queues::describe_request(ids)).await?
    )
    .groups;
    found.retain(|it| {
        !queues::is_of_other_type(it.error)
            && survey
                .note("groups", check(it.error, &format!("group {}", it.group_id)))
                .is_some()
    });
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let request = queues::queues_request(found.iter().map(|it| &it.group_id), false);
    let fetched = response!(DescribeShareGroupOffsets, survey.ask(node, request).await?).groups;
    let groups = found.into_iter().map(|described| {
        let own = fetched.iter().find(|it| it.group_id == described.group_id);
        let all = own
            .and_then(|it| survey.note("offsets", queues::queues_in(it).map_err(ApiError::from)));
        Group {
            committed: all.as_ref().map(progress::of_queues),
            queues: all.unwrap_or_default(),
            coordinator: node,
            described: described.into(),
        }
    });
    Ok(groups.collect())
}

/// Adds the committed offsets to consumer groups.
async fn with_offsets(
    survey: &Survey<'_>,
    node: NodeId,
    found: Vec<Described>,
) -> Result<Vec<Group>, ApiError> {
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let request = all_offsets_request(found.iter().map(|it| &it.id));
    let fetched = response!(OffsetFetch, survey.ask(node, request).await?).groups;
    let fetched = BTreeMap::from_iter(fetched.iter().map(|it| (&it.group_id, it)));
    let groups = found.into_iter().map(|described| {
        let committed = fetched
            .get(&described.id)
            .map(|it| committed_in(it, &described.id).map(|it| progress::of_commits(&it)));
        Group {
            committed: committed.and_then(|it| survey.note("offsets", it.map_err(ApiError::from))),
            queues: Queues::new(),
            coordinator: node,
            described,
        }
    });
    Ok(groups.collect())
}

/// The logs of the groups' partitions. Call it after [`describe`], so that no commit appears past the end.
async fn logs(survey: &Survey<'_>, groups: &[Group], mut all: Partitions) -> Logs {
    let used = BTreeSet::from_iter(groups.iter().flat_map(Group::partitions));
    all.retain(|key, _| used.contains(key));
    let at = |timestamp| survey.offsets(&all, timestamp, Isolation::ReadUncommitted);
    let (starts, ends) = tokio::join!(at(EARLIEST), at(LATEST));
    let each = starts.into_iter().filter_map(|(key, start)| {
        let log = start..*ends.get(&key)?;
        Some((key, log))
    });
    each.collect()
}

/// Lists all groups if `topic` is empty. Otherwise it lists the groups of that topic, with their lag in it.
pub async fn list(survey: &Survey<'_>, filter: &str, topic: &str) -> Result<Value, ApiError> {
    let of_broker = async |node| {
        let response = ask!(survey, node, ListGroups, ListGroupsRequest::default());
        check(response.error, "list of groups")?;
        Ok(response
            .groups
            .into_iter()
            .map(move |it| (it.group_id, node)))
    };
    let each = survey.live_brokers().await?.into_iter().map(of_broker);
    let listed = survey.gather("groups", each).await.into_iter().flatten();
    let listed = BTreeMap::from_iter(listed.filter(|it| matches(&it.0, filter)));
    let left_out = listed.len().saturating_sub(DESCRIBED_MAX);
    let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
    for (id, node) in listed.into_iter().take(DESCRIBED_MAX) {
        by_coordinator.entry(node).or_default().push(id);
    }
    let each = by_coordinator
        .into_iter()
        .map(|(node, ids)| describe(survey, node, ids, false));
    let mut groups = Vec::from_iter(survey.gather("groups", each).await.into_iter().flatten());
    if !topic.is_empty() {
        groups.retain_mut(|it| it.keep_only(topic));
    }
    let all = survey.partitions(None).await?;
    let mut offline = all.iter().filter(|it| it.1.leader == NodeId::NONE);
    if let Some((key, _)) = offline.find(|it| it.0.topic == OFFSETS_TOPIC) {
        survey.note::<()>(
            "groups",
            Err(ApiError::unavailable(format!("{key} has no leader"))),
        );
    }
    let logs = logs(survey, &groups, all).await;
    let groups = Value::from_iter(groups.iter().map(|it| it.summary(&logs)));
    Ok(json!({"groups": groups, "left_out": left_out}))
}

async fn open_offsets(
    survey: &Survey<'_>,
    coordinator: NodeId,
    id: &str,
) -> Result<Value, ApiError> {
    let response = survey
        .ask(coordinator, queues::open_offsets_request(id))
        .await?;
    let group = response!(DescribeShareGroupOffsets, response).groups.pop();
    Ok(queues::open_offsets_json(&queues::queues_in(
        &group.unwrap_or_default(),
    )?))
}

pub async fn one(survey: &Survey<'_>, id: &str) -> Result<Value, ApiError> {
    // The lookup of a coordinator would create its topic. Without that topic, any broker says whether the id is denied.
    let offsets_topic = survey.client.brokers.leaders(OFFSETS_TOPIC).await;
    let has_groups = !matches!(offsets_topic, Err(ErrorCode::UnknownTopicOrPartition));
    let coordinator = if has_groups {
        survey.client.coordinator(id).await?
    } else {
        survey.node()
    };
    let groups = describe(survey, coordinator, vec![id.into()], true).await?;
    let Some(group) = groups.first() else {
        let error = survey.error_of("groups");
        let error = error.filter(|it| has_groups || it.code == ApiError::FORBIDDEN);
        return Err(
            error.unwrap_or_else(|| ApiError::new(404, format!("group {id} does not exist")))
        );
    };
    let logs = logs(survey, &groups, survey.partitions(None).await?).await;
    let members = &group.described.members;
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    for (nth, member) in members.iter().enumerate() {
        member
            .owned
            .iter()
            .for_each(|key| owners.entry(key).or_default().push(nth));
    }
    let partitions = group.partitions().into_iter().map(|key| {
        let committed = group.committed.as_ref().and_then(|it| it.get(key));
        let log = logs.get(key);
        json!({
            "topic": key.topic,
            "index": key.index,
            "committed": offset_json(committed.map(|it| &it.start)),
            "end": offset_json(log.map(|it| &it.end)),
            "lag": committed.zip(log).map(|(progress, log)| progress.pending_in(log)),
            "owner": owners.get(key).and_then(|it| it.last()),
            "owners": owners.get(key).unwrap_or(&Vec::new()),
            "open": group.queues.get(key).map(|it| it.open),
        })
    });
    let members = members.iter().map(|it| {
        json!({"id": it.id, "client": it.client, "host": it.host, "is_behind": it.is_behind, "why": it.why})
    });
    let mut object = group.summary(&logs);
    object["members"] = members.collect();
    object["partitions"] = partitions.collect();
    if group.described.protocol == queues::SHARE {
        let configs = super::topics::configs(survey, RESOURCE_GROUP, id);
        let (open, configs) = tokio::join!(open_offsets(survey, coordinator, id), configs);
        object["open_offsets"] = json!(survey.note("open offsets", open));
        object["configs"] = json!(survey.note("configs", configs).map(|mut all| {
            group.described.correct(&mut all);
            all.retain(|it| queues::is_share_config(&it.name));
            Value::from_iter(all.iter().map(super::topics::config_json))
        }));
    }
    Ok(object)
}
