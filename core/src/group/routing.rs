//! Routes group requests for the gateway: maps a group to its partition of `__consumer_offsets`, splits a request for
//! several groups, joins the responses, and builds error responses.

use std::collections::BTreeMap;

use super::classic::{join_error, sync_error};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::image::{Image, OFFSETS_TOPIC};

/// The most results for one group that a request repeats. Kafka has no limit, but each result may take megabytes.
const REPEATS_MAX: usize = 4;

/// Returns a group's partition as Kafka does: the absolute Java hash of the group id, modulo the partition count.
pub fn partition_of(group_id: &str, partitions: u32) -> u32 {
    let hash = group_id.encode_utf16().fold(0i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash.checked_abs().unwrap_or(0).unsigned_abs() % partitions.max(1)
}

/// The partition of `__consumer_offsets` that holds this group.
pub fn coordinator_of(image: &Image, group_id: &str) -> Option<PartitionId> {
    let (topic, known) = image.named(OFFSETS_TOPIC)?;
    let index = partition_of(group_id, known.partitions());
    Some(PartitionId { topic, index })
}

/// Returns the group id of a request that concerns a single group.
pub fn group_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::JoinGroup(it) => &it.group_id,
        Request::SyncGroup(it) => &it.group_id,
        Request::Heartbeat(it) => &it.group_id,
        Request::LeaveGroup(it) => &it.group_id,
        Request::ConsumerGroupHeartbeat(it) => &it.group_id,
        Request::OffsetCommit(it) => &it.group_id,
        Request::TxnOffsetCommit(it) => &it.group_id,
        Request::OffsetDelete(it) => &it.group_id,
        Request::ShareGroupHeartbeat(it) => &it.group_id,
        Request::AlterShareGroupOffsets(it) => &it.group_id,
        Request::DeleteShareGroupOffsets(it) => &it.group_id,
        _ => return None,
    })
}

/// Builds one request per partition from these groups. Each group is included at most `repeats` times.
fn split_groups<T>(
    all: Vec<T>,
    partitions: u32,
    repeats: usize,
    id: fn(&T) -> &str,
    build: impl Fn(Vec<T>) -> Request,
) -> BTreeMap<u32, Request> {
    let mut seen = BTreeMap::new();
    let mut parts = BTreeMap::<u32, Vec<T>>::new();
    for one in all {
        let times = seen.entry(id(&one).to_string()).or_insert(0);
        *times += 1;
        if *times <= repeats {
            let index = partition_of(id(&one), partitions);
            parts.entry(index).or_default().push(one);
        }
    }
    parts
        .into_iter()
        .map(|(index, groups)| (index, build(groups)))
        .collect()
}

fn to_all(request: &Request, partitions: u32) -> BTreeMap<u32, Request> {
    (0..partitions)
        .map(|index| (index, request.clone()))
        .collect()
}

/// Splits a request into one request for each partition of `__consumer_offsets` that it concerns.
pub fn split(request: Request, partitions: u32) -> BTreeMap<u32, Request> {
    match request {
        Request::OffsetFetch(it) => split_groups(
            it.groups,
            partitions,
            REPEATS_MAX,
            |it| &it.group_id,
            |groups| {
                Request::OffsetFetch(OffsetFetchRequest {
                    groups,
                    single: Default::default(),
                    ..it
                })
            },
        ),
        Request::DescribeGroups(it) => split_groups(
            it.groups,
            partitions,
            REPEATS_MAX,
            |it| it,
            |groups| Request::DescribeGroups(DescribeGroupsRequest { groups, ..it }),
        ),
        Request::ConsumerGroupDescribe(it) => split_groups(
            it.groups,
            partitions,
            REPEATS_MAX,
            |it| it,
            |groups| Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest { groups, ..it }),
        ),
        Request::ShareGroupDescribe(it) => split_groups(
            it.groups,
            partitions,
            REPEATS_MAX,
            |it| it,
            |groups| Request::ShareGroupDescribe(ShareGroupDescribeRequest { groups, ..it }),
        ),
        Request::DescribeShareGroupOffsets(ref it) if it.wants_dead_letters => {
            to_all(&request, partitions)
        }
        Request::DescribeShareGroupOffsets(it) => split_groups(
            it.groups,
            partitions,
            REPEATS_MAX,
            |it| &it.group_id,
            |groups| {
                Request::DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest {
                    groups,
                    ..it
                })
            },
        ),
        Request::DeleteGroups(it) => split_groups(
            it.groups,
            partitions,
            1,
            |it| it,
            |groups| Request::DeleteGroups(DeleteGroupsRequest { groups }),
        ),
        Request::ListGroups(ListGroupsRequest { states, types }) => {
            let [states, types] = [states, types].map(bounded);
            to_all(
                &Request::ListGroups(ListGroupsRequest { states, types }),
                partitions,
            )
        }
        request => {
            let index = partition_of(group_of(&request).unwrap_or_default(), partitions);
            [(index, request)].into()
        }
    }
}

/// Returns an equivalent filter of states or types that is small enough to be copied for every partition.
fn bounded(filter: Vec<String>) -> Vec<String> {
    const KNOWN: [&str; 9] = [
        "Empty",
        "PreparingRebalance",
        "CompletingRebalance",
        "Stable",
        "Assigning",
        "Reconciling",
        "classic",
        "consumer",
        "share",
    ];
    let named = KNOWN
        .into_iter()
        .filter(|known| filter.iter().any(|it| it.eq_ignore_ascii_case(known)));
    named
        .chain(filter.first().map(|_| "none"))
        .map(String::from)
        .collect()
}

/// Merges one partition's response into the whole response.
pub fn join(whole: &mut Response, part: Response) {
    match (whole, part) {
        (Response::OffsetFetch(whole), Response::OffsetFetch(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::DescribeGroups(whole), Response::DescribeGroups(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::ConsumerGroupDescribe(whole), Response::ConsumerGroupDescribe(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::ShareGroupDescribe(whole), Response::ShareGroupDescribe(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::DescribeShareGroupOffsets(whole), Response::DescribeShareGroupOffsets(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::DeleteGroups(whole), Response::DeleteGroups(part)) => {
            whole.groups.extend(part.groups)
        }
        (Response::ListGroups(whole), Response::ListGroups(part)) => {
            match (whole.error, part.error) {
                (ErrorCode::None, ErrorCode::None) => whole.groups.extend(part.groups),
                // Another broker lists that partition's groups.
                (ErrorCode::None, ErrorCode::NotCoordinator) => {}
                (ErrorCode::None, _) => *whole = part,
                _ => {}
            }
        }
        (whole, part) => *whole = part,
    }
}

/// Builds one group's OffsetFetch result with this error.
pub(crate) fn offset_fetch_error(query: &GroupOffsetQuery, error: ErrorCode) -> GroupOffsets {
    let failed = |index: &i32| PartitionCommitted {
        index: *index,
        error,
        ..PartitionCommitted::default()
    };
    let topics = query.topics.iter().flatten().map(|it| TopicCommitted {
        topic: it.topic.clone(),
        partitions: it.partitions.iter().map(failed).collect(),
    });
    GroupOffsets {
        group_id: query.group_id.clone(),
        topics: topics.collect(),
        error,
    }
}

fn commit_error(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    let failed = |it: &PartitionCommit| PartitionOutcome {
        index: it.index,
        error,
    };
    let topics = request.topics.iter().map(|it| TopicOutcomes {
        topic: it.topic.clone(),
        partitions: it.partitions.iter().map(failed).collect(),
    });
    OffsetCommitResponse {
        topics: topics.collect(),
    }
}

/// Builds the response that fails a whole request with this error.
pub fn refusal(request: &Request, error: ErrorCode) -> Response {
    match request {
        Request::JoinGroup(it) => join_error(error, &it.member_id),
        Request::SyncGroup(_) => sync_error(error),
        Request::Heartbeat(_) => Response::Heartbeat(HeartbeatResponse { error }),
        Request::LeaveGroup(_) => Response::LeaveGroup(LeaveGroupResponse {
            error,
            members: Vec::new(),
        }),
        Request::ConsumerGroupHeartbeat(_) => {
            Response::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
                error,
                ..Default::default()
            })
        }
        Request::OffsetCommit(it) => Response::OffsetCommit(commit_error(it, error)),
        Request::OffsetFetch(it) => Response::OffsetFetch(OffsetFetchResponse {
            groups: it
                .groups
                .iter()
                .map(|it| offset_fetch_error(it, error))
                .collect(),
            ..Default::default()
        }),
        Request::OffsetDelete(_) => Response::OffsetDelete(OffsetDeleteResponse {
            error,
            topics: Vec::new(),
        }),
        Request::DescribeGroups(it) => {
            let groups = it.groups.iter().cloned().map(|group_id| DescribedGroup {
                error,
                group_id,
                ..Default::default()
            });
            Response::DescribeGroups(DescribeGroupsResponse {
                groups: groups.collect(),
            })
        }
        Request::ConsumerGroupDescribe(it) => {
            let failed = |group_id| DescribedConsumerGroup {
                error,
                group_id,
                ..Default::default()
            };
            Response::ConsumerGroupDescribe(ConsumerGroupDescribeResponse {
                groups: it.groups.iter().cloned().map(failed).collect(),
            })
        }
        Request::DeleteGroups(it) => {
            let failed = |group_id| GroupDeleted { group_id, error };
            let groups = it.groups.iter().cloned().map(failed).collect();
            Response::DeleteGroups(DeleteGroupsResponse { groups })
        }
        Request::ListGroups(_) => Response::ListGroups(ListGroupsResponse {
            error,
            groups: Vec::new(),
        }),
        _ => request.refusal(error, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are those of Java's `String.hashCode`. That of "polygenelubricants" is `i32::MIN`.
    #[test]
    fn a_group_has_the_partition_that_kafka_gives_it() {
        for (id, partition) in [
            ("", 0),
            ("a", 97 % 50),
            ("hello", 99_162_322 % 50),
            ("😀", 1_772_899 % 50),
            ("polygenelubricants", 0),
        ] {
            assert_eq!(partition_of(id, 50), partition, "{id}");
        }
        assert_eq!(partition_of("Hello World", 50), 862_545_276 % 50);
    }
}
