//! Resets the offsets of a group, and deletes a group.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::error::{check_response, first_error};
use seedlog_client::groups::committed_in;
use seedlog_client::position::Position;
use seedlog_client::progress::{self, GroupProgress, Move};
use seedlog_client::{queues, response};
use seedlog_core::api::AclOperation::{Delete, Read};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{Consumer, Offsets, TopicPartition, all_offsets_request};
use serde::Deserialize;
use serde_json::{Value, json};

use super::positions::{
    PARTITIONS_MAX, Planned, Positions, check_offsets, check_preview, in_each, plan,
};
use super::requests::add_offset;
use crate::client::{Client, permits};
use crate::error::{ApiError, check, needs, needs_on_topic};
use crate::http_request::HttpRequest;
use crate::json::{List, Object};
use crate::reply::{self, Reply};
use crate::scalars::{Integer, Parsed};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteBody {
    consumer_group_id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResetBody {
    consumer_group_id: String,
    to: Option<Parsed<Position>>,
    shift: Option<Integer<i64>>,
    offsets: Option<List<Object<NewOffset>, PARTITIONS_MAX>>,
    topic_name: Option<String>,
    partition_id: Option<Integer<i32>>,
    validate_only: Option<bool>,
    preview_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewOffset {
    topic_name: String,
    partition_id: Integer<i32>,
    offset: Integer<u64>,
}

fn has_members(group: &str) -> ApiError {
    let why = format!("the group has members, so stop them first: {group}");
    ApiError::new(ApiError::WRONG_STATE, why)
}

pub async fn delete(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let DeleteBody {
        consumer_group_id: group,
    } = http.read_json().await?;
    let delete = async {
        let request = Request::DeleteGroups(DeleteGroupsRequest {
            groups: vec![group.clone()],
        });
        let response = http.client.call_coordinator(&group, request).await?;
        match first_error(&response) {
            ErrorCode::NonEmptyGroup => Err(has_members(&group)),
            ErrorCode::GroupIdNotFound => {
                Err(ApiError::new(404, format!("group {group} does not exist")))
            }
            other => check(other, &format!("group {group}")),
        }
    };
    delete
        .await
        .map_err(needs(Delete, AclResourceType::Group, &group))?;
    Ok(reply::no_content())
}

/// A group before its reset.
struct Group {
    is_share: bool,
    has_members: bool,
    progress: GroupProgress,
}

/// The members come before the offsets, because a member commits when it leaves.
async fn describe(client: &Client, group: &String) -> Result<Group, ApiError> {
    let call = async |request| client.call_coordinator(group, request).await;
    let ids = || vec![group.clone()];
    let described = call(queues::describe_request(ids())).await?;
    if !queues::is_of_other_type(first_error(&described)) {
        let shares = response!(ShareGroupDescribe, described).groups;
        let response = call(queues::open_offsets_request(group)).await?;
        let found = response!(DescribeShareGroupOffsets, response).groups.pop();
        return Ok(Group {
            is_share: true,
            has_members: shares.iter().any(|it| !it.members.is_empty()),
            progress: progress::of_queues(&queues::queues_in(&found.unwrap_or_default())?),
        });
    }
    let classic = Request::DescribeGroups(DescribeGroupsRequest {
        groups: ids(),
        ..Default::default()
    });
    let classic = response!(DescribeGroups, call(classic).await?).groups;
    let consumer = Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
        groups: ids(),
        ..Default::default()
    });
    let consumer = response!(ConsumerGroupDescribe, call(consumer).await?).groups;
    let found = response!(OffsetFetch, call(all_offsets_request([group])).await?)
        .groups
        .pop();
    Ok(Group {
        is_share: false,
        has_members: classic.iter().any(|it| !it.members.is_empty())
            || consumer.iter().any(|it| !it.members.is_empty()),
        progress: progress::of_commits(&committed_in(&found.unwrap_or_default(), group)?),
    })
}

async fn reset_queues(client: &Client, group: &str, starts: &Offsets) -> Result<(), ApiError> {
    let response = client
        .call_coordinator(group, queues::reset_request(group, starts))
        .await?;
    check_response(&response, &format!("group {group}")).map_err(|error| match error.code() {
        ErrorCode::NonEmptyGroup => has_members(group),
        ErrorCode::GroupAuthorizationFailed => {
            needs(Read, AclResourceType::Group, group)(error.into())
        }
        _ => error.into(),
    })
}

/// The new position of each partition, by topic. A shift skips the partitions without a committed offset.
async fn positions(
    client: &Client,
    body: &ResetBody,
    committed: &GroupProgress,
) -> Result<BTreeMap<String, Positions>, ApiError> {
    let mut all = BTreeMap::<_, Positions>::new();
    let only = body.partition_id.map(|Integer(it)| it);
    let topics = match (&body.offsets, &body.topic_name, only) {
        (Some(List(offsets)), None, None) => {
            for Object(it) in offsets {
                let of_topic = all.entry(it.topic_name.clone()).or_default();
                add_offset(of_topic, &it.topic_name, it.partition_id, it.offset)?;
            }
            return Ok(all);
        }
        (Some(_), ..) => {
            return Err(ApiError::invalid(
                "offsets name their own topics and partitions",
            ));
        }
        (None, None, Some(_)) => return Err(ApiError::invalid("partition_id needs topic_name")),
        (None, None, None) => BTreeSet::from_iter(committed.keys().map(|it| &it.topic)),
        (None, Some(topic), _) => BTreeSet::from([topic]),
    };
    for topic in topics {
        let to = body.to.map_or(Position::Start, |Parsed(it)| it);
        let mut positions = in_each(client, topic, only, to)
            .await
            .map_err(needs_on_topic(Read, topic))?;
        if let Some(Integer(shift)) = body.shift {
            let shifted = positions.keys().filter_map(|&index| {
                let before = committed.get(&TopicPartition::new(topic, index))?;
                Some((index, Position::Offset(before.start.saturating_add(shift))))
            });
            positions = shifted.collect();
        }
        all.insert(topic.clone(), positions);
    }
    Ok(all)
}

async fn commit(client: &Client, group: &str, offsets: &Offsets) -> Result<(), ApiError> {
    let denied = needs(Read, AclResourceType::Group, group);
    let request =
        Request::OffsetCommit(Consumer::new(group, None).commit_request(offsets, |_| None));
    let response = client
        .call_coordinator(group, request)
        .await
        .map_err(&denied)?;
    let Err(error) = check_response(&response, &format!("group {group}")) else {
        return Ok(());
    };
    Err(match error.code() {
        ErrorCode::UnknownMemberId => has_members(group),
        code @ ErrorCode::TopicAuthorizationFailed => {
            // The results are in the order of the request, and may name a topic by its id.
            let names = BTreeSet::from_iter(offsets.keys().map(|it| &it.topic));
            let mut topics = response!(OffsetCommit, response)
                .topics
                .into_iter()
                .zip(names);
            let first =
                topics.find(|(topic, _)| topic.partitions.iter().any(|it| it.error == code));
            needs_on_topic(Read, first.map_or("", |(_, name)| name))(error.into())
        }
        _ => denied(error.into()),
    })
}

/// A coordinator that denies one of several topics still resets the others.
async fn check_reads_all(client: &Client, offsets: &Offsets) -> Result<(), ApiError> {
    let topics = BTreeSet::from_iter(offsets.keys().map(|it| &it.topic));
    for name in topics.iter().filter(|_| topics.len() > 1) {
        if !permits(client.topic_with_operations(name).await?.operations, Read) {
            let denied = check(ErrorCode::TopicAuthorizationFailed, name);
            return denied.map_err(needs_on_topic(Read, name));
        }
    }
    Ok(())
}

/// What a reset does in one partition.
struct Step {
    key: TopicPartition,
    planned: Planned,
    effect: Move,
}

async fn steps(
    client: &Client,
    body: &ResetBody,
    progress: &GroupProgress,
) -> Result<Vec<Step>, ApiError> {
    let mut steps = Vec::new();
    for (topic, positions) in positions(client, body, progress).await? {
        let of_topic = plan(client, &topic, &positions).await;
        let of_topic = of_topic.map_err(needs_on_topic(Read, &topic))?;
        if body.shift.is_none() {
            check_offsets(&topic, &positions, &of_topic)?;
        }
        steps.extend(of_topic.into_iter().map(|(index, planned)| {
            let key = TopicPartition::new(&topic, index);
            let log = planned.start..planned.end;
            let effect = Move::new(progress.get(&key), planned.after, &log);
            Step {
                key,
                planned,
                effect,
            }
        }));
    }
    if steps.is_empty() {
        let why = "the group has no committed offsets here; name a topic and a position";
        return Err(ApiError::new(ApiError::WRONG_STATE, why));
    }
    Ok(steps)
}

pub async fn reset(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let body: ResetBody = http.read_json().await?;
    let given = [
        body.to.is_some(),
        body.shift.is_some(),
        body.offsets.is_some(),
    ];
    if given.into_iter().filter(|it| *it).count() != 1 {
        return Err(ApiError::invalid(
            "give exactly one of to, shift and offsets",
        ));
    }
    let (client, id) = (&http.client, &body.consumer_group_id);
    let group = describe(client, id).await;
    let group = group.map_err(needs(Read, AclResourceType::Group, id))?;
    // Old clients may commit without a group id. Otherwise an empty one is an unset variable of a script.
    if id.is_empty() && group.progress.is_empty() {
        return Err(ApiError::invalid("consumer_group_id is empty"));
    }
    let is_applied = body.validate_only != Some(true);
    if is_applied && group.has_members {
        return Err(has_members(id));
    }
    let steps = steps(client, &body, &group.progress).await?;
    let effects = (steps.iter()).map(|it| ((it.planned.topic_id, it.key.index), &it.effect));
    let preview_id = check_preview(effects, body.preview_id.as_deref())?;
    if is_applied {
        let offsets = Offsets::from_iter(steps.iter().map(|it| (it.key.clone(), it.effect.after)));
        check_reads_all(client, &offsets).await?;
        if group.is_share {
            reset_queues(client, id, &offsets).await?;
        } else {
            commit(client, id, &offsets).await?;
        }
    }
    let each = steps.iter().map(|it| {
        it.effect.add_to(json!({
            "topic_name": it.key.topic,
            "partition_id": it.key.index,
            "start": it.planned.start,
            "end": it.planned.end,
        }))
    });
    http.json(&json!({"data": Value::from_iter(each), "preview_id": preview_id}))
}
