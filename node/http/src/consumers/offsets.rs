//! Commits and fetches a group's offsets.

use std::collections::BTreeMap;

use seedlog_client::topics::topic_ref;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use crate::client::{response, Client};
use crate::error::{check, ApiError};
use crate::reader::Key;

/// An offset and its metadata for each of some partitions.
pub type Committed = BTreeMap<Key, (i64, Option<String>)>;

fn by_topic<T>(items: impl Iterator<Item = (String, T)>) -> BTreeMap<String, Vec<T>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    items.for_each(|(topic, item)| topics.entry(topic).or_default().push(item));
    topics
}

/// Commits as the member with this id and epoch, or from outside the group. Returns the first error code.
pub async fn commit(
    client: &Client,
    group: &str,
    member: Option<(&str, i32)>,
    offsets: Committed,
) -> Result<ErrorCode, ApiError> {
    let each = offsets
        .into_iter()
        .map(|((topic, index), (offset, metadata))| {
            let commit = PartitionCommit {
                index,
                offset,
                metadata,
                ..PartitionCommit::default()
            };
            (topic, commit)
        });
    let topics = by_topic(each)
        .into_iter()
        .map(|(name, partitions)| TopicCommit {
            topic: topic_ref(&name),
            partitions,
        });
    let request = Request::OffsetCommit(OffsetCommitRequest {
        group_id: group.into(),
        member_id: member.map_or("", |it| it.0).into(),
        epoch: member.map_or(-1, |it| it.1),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    });
    let mut first = None;
    client
        .call_coordinator(group, request)
        .await?
        .for_each_error(|it| _ = first.get_or_insert(it));
    Ok(first.unwrap_or_default())
}

/// The committed offsets of those partitions that have one. It fails while a transaction is about to change one.
pub async fn fetch(client: &Client, group: &str, keys: &[Key]) -> Result<Committed, ApiError> {
    let topics = by_topic(keys.iter().cloned())
        .into_iter()
        .map(|(name, it)| TopicIndexes::new(topic_ref(&name), it));
    let request = Request::OffsetFetch(OffsetFetchRequest {
        groups: vec![GroupOffsetQuery {
            group_id: group.into(),
            topics: Some(topics.collect()),
            ..GroupOffsetQuery::default()
        }],
        require_stable: true,
        ..OffsetFetchRequest::default()
    });
    let (subject, mut found) = (format!("offsets of group {group}"), Committed::new());
    for told in response!(OffsetFetch, client.call_coordinator(group, request).await?).groups {
        check(told.error, &subject)?;
        for topic in told.topics {
            for it in topic.partitions {
                check(it.error, &subject)?;
                let key = (topic.topic.name.clone(), it.index);
                found.extend((it.offset >= 0).then_some((key, (it.offset, it.metadata))));
            }
        }
    }
    Ok(found)
}
