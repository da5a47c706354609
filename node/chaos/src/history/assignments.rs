//! Tracks the partitions of the members of consumer groups, to see when a fault has really moved some.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Assignment};
use seedlog_net::consumer::topic_ref;

use super::members::{ID_BYTES_MAX, MEMBERS_MAX};
use super::names::{Names, Partition};
use super::pending::PendingRequest;
use super::timeline::{Origin, Timeline};

/// The most partitions of one member that are tracked.
const PARTITIONS_MAX: usize = 100;

/// What a response has done to its member's partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Change {
    pub has_lost: bool,
    pub has_gained: bool,
}

/// By member id.
#[derive(Clone, Debug, Default)]
pub struct Assignments(BTreeMap<String, (Origin, BTreeSet<Partition>)>);

/// The member and the partitions that a response assigns to it.
fn assigned<'a>(
    names: &mut Names,
    request: &'a Request,
    response: &Response,
) -> Option<(&'a String, BTreeSet<Partition>)> {
    let mut partitions = Vec::new();
    let id = match (request, response) {
        (Request::SyncGroup(request), Response::SyncGroup(it)) if it.error == ErrorCode::None => {
            let assignment = embedded::read::<Assignment>(&it.assignment);
            for it in assignment.into_iter().flat_map(|it| it.topics) {
                let topic = topic_ref(&it.topic);
                partitions.extend(
                    it.partitions
                        .iter()
                        .filter_map(|it| names.partition(&topic, *it)),
                );
            }
            &request.member_id
        }
        (Request::ConsumerGroupHeartbeat(request), Response::ConsumerGroupHeartbeat(it)) => {
            for topic in &it.assignment.as_ref()?.topics {
                let indexes = topic.partitions.iter();
                partitions
                    .extend(indexes.filter_map(|it| names.partition_by_id(topic.topic_id, *it)));
            }
            &request.member_id
        }
        _ => return None,
    };
    Some((id, partitions.into_iter().take(PARTITIONS_MAX).collect()))
}

impl Assignments {
    pub(super) fn note_response(
        &mut self,
        names: &mut Names,
        timeline: &Timeline,
        call: &PendingRequest,
        response: &Response,
    ) -> Change {
        if let Response::JoinGroup(it) = response {
            // A member with an eager assignor gives up all its partitions before it joins.
            let is_eager = |name: &String| !name.contains("cooperative") && name != "stream";
            let had_partitions = self.0.get(&it.member_id).is_some_and(|it| !it.1.is_empty());
            return Change {
                has_lost: it.error == ErrorCode::None
                    && it.protocol_name.iter().any(is_eager)
                    && had_partitions,
                has_gained: false,
            };
        }
        let Some((id, now)) = assigned(names, &call.request, response) else {
            return Change::default();
        };
        let before = self.0.remove(id).map(|it| it.1).unwrap_or_default();
        let change = Change {
            has_lost: !before.is_subset(&now),
            has_gained: !now.is_subset(&before),
        };
        self.0.retain(|_, it| timeline.is_current(&it.0));
        if self.0.len() < MEMBERS_MAX && id.len() <= ID_BYTES_MAX {
            self.0.insert(id.clone(), (call.origin.clone(), now));
        }
        change
    }
}
