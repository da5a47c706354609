//! Offsets are committed and fetched, at any version, and the answers judged.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::process::Process;
use super::scene::{FEEDS_FROM, MOST_PARTITIONS, Next, OWN, Scene, feed_named, group_name};
use crate::legacy::check::groups::{Broken, Feed, Group};
use crate::legacy::load::ops::named;

/// A commit of new offsets by a member, or by nobody. Old versions may ask for a retention that is over at once.
pub(super) fn commit(
    group: usize,
    by: Option<&Process>,
    feeds: &[Feed],
    scene: &mut Scene,
) -> Next {
    let oldest = match by {
        Some(me) if !me.is_classic => 9,
        Some(me) if me.instance.is_some() => 7,
        _ => 2,
    };
    let version = scene.choice.between(oldest, 9) as i16;
    let expires = version <= 4 && by.is_some();
    let groups = &mut scene.history.groups;
    groups.commits += 1;
    // Each is new, and many are lower than the last, as after a reset.
    let offset = groups.commits * 7_919 % 100_003;
    for feed in feeds {
        groups
            .all
            .entry(group)
            .or_default()
            .writes(*feed, offset, scene.at.now_us, expires);
    }
    let row = |feed: &Feed| PartitionCommit {
        index: feed.1,
        offset,
        leader_epoch: -1,
        metadata: Some(offset.to_string()),
    };
    let topics = feeds.chunk_by(|a, b| a.0 == b.0).map(|feeds| TopicCommit {
        topic: named(FEEDS_FROM + feeds[0].0),
        partitions: feeds.iter().map(row).collect(),
    });
    let request = OffsetCommitRequest {
        group_id: group_name(group),
        epoch: by.map_or(-1, |me| me.epoch),
        member_id: by.map(|me| me.id.clone()).unwrap_or_default(),
        group_instance_id: by.and_then(Process::instance_id),
        retention_time_ms: if expires { 1 } else { -1 },
        topics: topics.collect(),
        ..Default::default()
    };
    Next::Send(Request::OffsetCommit(request), Some((8, version)))
}

/// Returns the error of its last partition.
pub(super) fn committed(
    group: usize,
    asked: &OffsetCommitRequest,
    told: &OffsetCommitResponse,
    scene: &mut Scene,
) -> ErrorCode {
    let (offset, (sent_us, now_us)) = (asked.topics[0].partitions[0].offset, scene.interval());
    let wanted = asked.topics.iter().flat_map(|it| &it.partitions);
    let given = told.topics.iter().flat_map(|it| &it.partitions);
    scene
        .history
        .fits(wanted.map(|it| it.index), given.map(|it| it.index));
    let mut last = ErrorCode::UnknownServerError;
    for row in &told.topics {
        for outcome in &row.partitions {
            let feed = (
                feed_named(&row.topic.name).unwrap_or_default(),
                outcome.index,
            );
            last = outcome.error;
            if scene.is_away(group, last) {
                continue;
            }
            let is_done = last == ErrorCode::None;
            let model = scene.history.groups.all.entry(group).or_default();
            let is_wrong = !is_done && model.was_read(feed, offset);
            model.written(feed, (offset, sent_us), is_done.then_some(now_us));
            if is_wrong {
                scene
                    .history
                    .violate("G2", format!("{feed:?}: {offset} was read, and is refused"));
            }
            scene.history.mark(if is_done {
                "offset-committed"
            } else {
                "offset-refused"
            });
        }
    }
    last
}

/// Every partition that this topic may come to have.
pub(super) fn feeds_of(topic: usize) -> impl Iterator<Item = Feed> {
    (0..MOST_PARTITIONS).map(move |index| (topic, index))
}

pub(super) fn all_feeds() -> Vec<Feed> {
    (0..=OWN).flat_map(feeds_of).collect()
}

pub(super) fn fetch(group: usize, feeds: &[Feed], scene: &mut Scene) -> Next {
    let request = query(group, feeds, scene.choice.chance(1, 2));
    Next::Send(request, Some((9, scene.choice.between(2, 9) as i16)))
}

pub(super) fn query(group: usize, feeds: &[Feed], require_stable: bool) -> Request {
    let topics = feeds.chunk_by(|a, b| a.0 == b.0).map(|feeds| TopicIndexes {
        topic: named(FEEDS_FROM + feeds[0].0),
        partitions: feeds.iter().map(|it| it.1).collect(),
    });
    let query = GroupOffsetQuery {
        group_id: group_name(group),
        topics: Some(topics.collect()),
        ..Default::default()
    };
    Request::OffsetFetch(OffsetFetchRequest {
        single: query.clone(),
        groups: vec![query],
        require_stable,
        by_id: false,
    })
}

fn rows(told: &GroupOffsets) -> impl Iterator<Item = (Feed, &PartitionCommitted)> {
    told.topics.iter().flat_map(|row| {
        let topic = feed_named(&row.topic.name).unwrap_or_default();
        row.partitions.iter().map(move |it| ((topic, it.index), it))
    })
}

pub(super) fn fetched(group: usize, told: &OffsetFetchResponse, scene: &mut Scene) -> ErrorCode {
    let (told, interval) = (
        told.groups.first().unwrap_or(&told.single),
        scene.interval(),
    );
    if told.error == ErrorCode::None {
        let groups = &mut scene.history.groups;
        let model = groups.all.entry(group).or_default();
        groups.early_reads +=
            u64::from(rows(told).any(|(feed, it)| model.is_open(feed, it.offset)));
        let verdict = judge_fetched(model, told, interval);
        scene.judge(verdict.map_err(|(rule, text)| (rule, format!("group {group}: {text}"))));
        rows(told).for_each(|_| scene.history.mark("offset-fetched"));
    }
    told.error
}

/// G2, of an answer without an error.
pub(super) fn judge_fetched(
    model: &mut Group,
    told: &GroupOffsets,
    interval: (u64, u64),
) -> Result<(), Broken> {
    rows(told).try_for_each(|(feed, part)| {
        let metadata = Some(part.offset)
            .filter(|it| *it >= 0)
            .map(|it| it.to_string());
        if part.error != ErrorCode::None || part.metadata != Some(metadata.unwrap_or_default()) {
            return Err(("G2", format!("{feed:?}: {part:?}")));
        }
        model.read(feed, part.offset, interval)
    })
}
