//! The assignor that the leader of a classic group runs, and helpers that list partitions by topic name or id.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::group::embedded::{self, Assignment, PartitionsByName, Subscription};
use seedlog_core::ids::PartitionId;

use crate::cluster::history::metadata::Metadata;

/// The number of partitions of each topic, from a Metadata response.
pub type Known = BTreeMap<String, usize>;

pub fn by_name(ids: &BTreeSet<PartitionId>, metadata: &Metadata) -> Vec<PartitionsByName> {
    let named = by_id(ids).into_iter().map(|it| PartitionsByName {
        topic: metadata.name_of(it.topic_id).into(),
        partitions: it.partitions,
    });
    named.collect()
}

pub fn by_id(ids: &BTreeSet<PartitionId>) -> Vec<PartitionsById> {
    let ids = Vec::from_iter(ids);
    let topics = ids.chunk_by(|a, b| a.topic == b.topic);
    topics
        .map(|ids| PartitionsById {
            topic_id: ids[0].topic,
            partitions: ids.iter().map(|it| it.index as i32).collect(),
        })
        .collect()
}

pub fn named_ids(topics: &[PartitionsByName], metadata: &Metadata) -> BTreeSet<PartitionId> {
    let ids = topics.iter().flat_map(|it| {
        let indexes = it.partitions.iter();
        indexes.map(|index| metadata.partition(&it.topic, *index as u32))
    });
    ids.collect()
}

/// Assigns each topic's partitions to its subscribers round-robin. A partition that another member still owns goes to
/// nobody (KIP-429). If no member owns any, the first subscriber changes with the generation, so that partitions move.
pub fn assign(
    response: &JoinGroupResponse,
    metadata: &Metadata,
    known: Option<&Known>,
) -> Vec<MemberAssignment> {
    let members = response.members.iter();
    let members = members.filter(|_| !response.skip_assignment);
    let members = BTreeMap::from_iter(members.map(|it| {
        let subscription = embedded::read::<Subscription>(&it.metadata);
        (&it.member_id, subscription.unwrap_or_default())
    }));
    let shift = if members.values().all(|it| it.owned.is_empty()) {
        response.generation_id as usize
    } else {
        0
    };
    let of_member = |(&member, subscription): (&&String, &Subscription)| {
        let others = members.iter().filter(|(id, _)| **id != member);
        let taken = BTreeSet::from_iter(others.flat_map(|(_, it)| named_ids(&it.owned, metadata)));
        let mut given = BTreeSet::new();
        for topic in &subscription.topics {
            let readers = members.iter().filter(|(_, it)| it.topics.contains(topic));
            let readers = Vec::from_iter(readers.map(|(id, _)| *id));
            let is_its = |it: &PartitionId| {
                readers[(it.index as usize + shift) % readers.len()] == member
                    && !taken.contains(it)
            };
            let count = known.map_or(usize::MAX, |it| it.get(topic).copied().unwrap_or(0));
            given.extend(
                metadata
                    .partitions_of(topic)
                    .into_iter()
                    .take(count)
                    .filter(is_its),
            );
        }
        let assignment = Assignment {
            topics: by_name(&given, metadata),
            user_data: None,
        };
        MemberAssignment {
            member_id: member.clone(),
            assignment: embedded::write(&assignment, 3),
        }
    };
    members.iter().map(of_member).collect()
}
