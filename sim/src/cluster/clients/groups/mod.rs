//! Members of consumer groups that leave, die and misbehave, and the operator of their groups.

mod assignor;
pub mod member;
pub mod membership;
pub mod operator;

use seedlog_core::api::*;
use seedlog_net::consumer::topic_ref;

use super::context::Context;

/// The members' topics. The third exists only once a drill has created it, so its subscribers may own nothing.
pub const FEEDS: [&str; 3] = ["topic-feed0", "topic-feed1", "topic-feed2"];

/// Returns an OffsetCommit of a random offset for these partitions, without a member id.
fn commit(group: &str, partitions: &[(&str, i32)], cx: &mut Context) -> OffsetCommitRequest {
    let offset = cx.draw.below(1 << 30) as i64;
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|rows| {
        let row = |&(_, index): &(&str, i32)| PartitionCommit {
            index,
            offset,
            leader_epoch: -1,
            metadata: Some(offset.to_string()),
        };
        TopicCommit {
            topic: topic_ref(rows[0].0),
            partitions: rows.iter().map(row).collect(),
        }
    });
    OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Returns an OffsetFetch for the first three partitions of these topics, or sometimes for all offsets.
fn fetch_offsets(group: &str, topics: &[&str], cx: &mut Context) -> Request {
    let topics = topics.iter().map(|it| TopicIndexes {
        topic: topic_ref(it),
        partitions: vec![0, 1, 2],
    });
    let query = GroupOffsetQuery {
        group_id: group.into(),
        topics: cx.draw.chance(3, 4).then(|| topics.collect()),
        ..Default::default()
    };
    Request::OffsetFetch(OffsetFetchRequest {
        groups: vec![query],
        require_stable: cx.draw.chance(1, 2),
        ..Default::default()
    })
}
