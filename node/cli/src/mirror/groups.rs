//! Reads the offsets of the source's groups, and commits them on the target.
//!
//! It never looks for a coordinator on the source, because that would create `__consumer_offsets` there.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use seedlog_client::error::{ClientError, check_code, check_response};
use seedlog_client::queues::{self, SHARE, is_share_config, queues_request};
use seedlog_client::response;
use seedlog_client::topics::alter_resource;
use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::MIRROR_MEMBER_ID;
use seedlog_net::consumer::{Offsets, TopicPartition, all_offsets_request, committed_in};

use super::cluster::Cluster;
use super::configs;
use super::flags::Groups;

/// The target's coordinator expires an offset that has had no commit for days, so an unchanged one is committed again.
const REFRESH_AFTER: Duration = Duration::from_secs(3_600);
/// The first version of OffsetFetch that takes several groups, and the number of those in a request.
const BATCHED_SINCE: i16 = 8;
const GROUPS_AT_ONCE: usize = 50;
const PARTITIONS_AT_ONCE: usize = 500;

/// A committed offset, or the start of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    /// Kafka Streams keeps its partition time here.
    pub metadata: String,
}

pub type Commits = BTreeMap<TopicPartition, Committed>;

/// A group of the source.
#[derive(Clone, Debug)]
pub struct Group {
    pub id: String,
    pub is_share: bool,
    pub commits: Commits,
}

/// The groups that could be read, and the first error about the others.
#[derive(Debug, Default)]
pub struct Listed {
    pub groups: Vec<Group>,
    pub error: Option<ClientError>,
}

fn commits_in(group: &GroupOffsets, id: &str) -> Result<Commits, ClientError> {
    let committed = |it: &PartitionCommitted| Committed {
        offset: it.offset,
        metadata: it.metadata.clone().unwrap_or_default(),
    };
    committed_in(group, committed)
        .map_err(|it| ClientError::broker(it, &format!("offsets of group {id}"), None))
}

fn starts_in(group: &ShareGroupOffsets) -> Result<Commits, ClientError> {
    let starts = queues::starts(&queues::queues_in(group)?).into_iter();
    let committed = |offset| Committed {
        offset,
        metadata: String::new(),
    };
    Ok(starts
        .map(|(partition, start)| (partition, committed(start)))
        .collect())
}

fn offsets_request(ids: &[String], is_share: bool) -> Request {
    if is_share {
        queues_request(ids, false)
    } else {
        all_offsets_request(ids)
    }
}

/// Returns the offsets of each group of an [`offsets_request`].
fn offsets_in(response: Response, ids: &[String]) -> Vec<(String, Result<Commits, ClientError>)> {
    match response {
        Response::OffsetFetch(it) => {
            Vec::from_iter(ids.iter().zip(&it.groups).map(|(asked, group)| {
                // Older versions take only one group, and do not name it.
                let id = Some(&group.group_id)
                    .filter(|it| !it.is_empty())
                    .unwrap_or(asked);
                (id.clone(), commits_in(group, id))
            }))
        }
        Response::DescribeShareGroupOffsets(it) => Vec::from_iter(
            it.groups
                .iter()
                .map(|it| (it.group_id.clone(), starts_in(it))),
        ),
        other => Vec::from_iter(
            ids.iter()
                .map(|id| (id.clone(), Err(ClientError::unexpected(&other)))),
        ),
    }
}

impl Listed {
    /// Reads the selected groups that have an offset in a topic which `is_wanted`.
    pub fn read(
        source: &mut Cluster,
        selected: &Groups,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Listed {
        let mut listed = Listed::default();
        for node in source
            .nodes
            .clone()
            .into_iter()
            .filter(|_| !selected.is_empty())
        {
            let read = listed.read_at(source, node, selected);
            listed.error = listed.error.or(read.err());
        }
        for group in &mut listed.groups {
            group.commits.retain(|it, _| is_wanted(&it.topic));
        }
        listed.groups.retain(|it| !it.commits.is_empty());
        listed.groups.sort_by(|one, other| one.id.cmp(&other.id));
        listed.groups.dedup_by(|one, other| one.id == other.id);
        listed
    }

    fn read_at(
        &mut self,
        source: &mut Cluster,
        coordinator: NodeId,
        selected: &Groups,
    ) -> Result<(), ClientError> {
        let request = Request::ListGroups(ListGroupsRequest::default());
        let all = response!(ListGroups, source.call_at(coordinator, &request)?);
        let is_batched = source.client()?.version_of(OffsetFetchRequest::API.key) >= BATCHED_SINCE;
        for is_share in [false, true] {
            let groups = all
                .groups
                .iter()
                .filter(|it| it.group_type.eq_ignore_ascii_case(SHARE) == is_share);
            let ids = Vec::from_iter(
                groups
                    .map(|it| it.group_id.clone())
                    .filter(|it| selected.has(it)),
            );
            for some in ids.chunks(if is_batched { GROUPS_AT_ONCE } else { 1 }) {
                let response = source.call_at(coordinator, &offsets_request(some, is_share))?;
                for (id, commits) in offsets_in(response, some) {
                    match commits {
                        Ok(commits) => self.groups.push(Group {
                            id,
                            is_share,
                            commits,
                        }),
                        Err(error) => _ = self.error.get_or_insert(error),
                    }
                }
            }
        }
        check_code(all.error, "list of groups", None)
    }
}

/// Finds a group's coordinator on the target.
fn coordinator(target: &mut Cluster, id: &str) -> Result<NodeId, ClientError> {
    let request = Request::FindCoordinator(FindCoordinatorRequest {
        keys: vec![id.into()],
        ..FindCoordinatorRequest::default()
    });
    let found = response!(FindCoordinator, target.call(&request)?)
        .coordinators
        .pop()
        .unwrap_or_default();
    check_code(
        found.error,
        "its coordinator",
        found.error_message.as_deref(),
    )
    .map(|()| found.node)
}

/// A group on the target.
pub struct TargetGroup<'a> {
    target: &'a mut Cluster,
    coordinator: NodeId,
    id: &'a str,
    is_share: bool,
}

impl<'a> TargetGroup<'a> {
    pub fn find(
        target: &'a mut Cluster,
        id: &'a str,
        is_share: bool,
    ) -> Result<TargetGroup<'a>, ClientError> {
        let coordinator = coordinator(target, id)?;
        Ok(TargetGroup {
            target,
            coordinator,
            id,
            is_share,
        })
    }

    pub fn commits(&mut self) -> Result<Commits, ClientError> {
        let ids = [self.id.to_string()];
        let response = self
            .target
            .call_at(self.coordinator, &offsets_request(&ids, self.is_share))?;
        match offsets_in(response, &ids).pop() {
            Some((_, Err(error))) if error.code() != ErrorCode::GroupIdNotFound => Err(error),
            found => Ok(found.and_then(|it| it.1.ok()).unwrap_or_default()),
        }
    }

    /// With `is_fenced`, the coordinator refuses the offsets of promoted topics. That is no error.
    pub fn commit(&mut self, commits: &Commits, is_fenced: bool) -> Result<(), ClientError> {
        for some in Vec::from_iter(commits).chunks(PARTITIONS_AT_ONCE) {
            let request = if self.is_share {
                queues::reset_request(
                    self.id,
                    &some
                        .iter()
                        .map(|(key, it)| ((*key).clone(), it.offset))
                        .collect(),
                )
            } else {
                self.commit_request(some, is_fenced)
            };
            let mut response = self.target.call_at(self.coordinator, &request)?;
            if let Response::OffsetCommit(it) = &mut response {
                let is_promoted = |it: &PartitionOutcome| it.error == ErrorCode::PolicyViolation;
                it.topics
                    .iter_mut()
                    .for_each(|it| it.partitions.retain(|it| !is_promoted(it)));
            }
            check_response(&response, "cannot commit")?;
        }
        Ok(())
    }

    fn commit_request(
        &self,
        commits: &[(&TopicPartition, &Committed)],
        is_fenced: bool,
    ) -> Request {
        let topics = commits
            .chunk_by(|one, next| one.0.topic == next.0.topic)
            .map(|run| {
                let name = run[0].0.topic.clone();
                let id = self.target.topic_id(&name).unwrap_or_default();
                let partitions = run.iter().map(|(key, it)| PartitionCommit {
                    index: key.index,
                    offset: it.offset,
                    // An epoch of the source would make a consumer look for a truncation.
                    leader_epoch: -1,
                    metadata: Some(it.metadata.clone()),
                });
                TopicCommit {
                    topic: TopicRef { name, id },
                    partitions: partitions.collect(),
                }
            });
        Request::OffsetCommit(OffsetCommitRequest {
            group_id: self.id.into(),
            member_id: if is_fenced { MIRROR_MEMBER_ID } else { "" }.into(),
            topics: topics.collect(),
            ..OffsetCommitRequest::default()
        })
    }
}

/// Whether a commit was refused because the group has members on the target.
pub fn has_members(error: &ClientError) -> bool {
    matches!(
        error.code(),
        ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup
    )
}

/// The changes that give a share group the configs that are set on the source.
pub fn config_changes(
    source: &mut Cluster,
    target: &mut Cluster,
    id: &String,
) -> Result<Vec<ConfigChange>, ClientError> {
    let describe = |it: &mut Cluster| {
        it.configs(None, RESOURCE_GROUP, &[id], None)?
            .remove(id)
            .unwrap_or(Ok(Vec::new()))
    };
    let own = describe(source)?
        .into_iter()
        .filter(|it| it.source == SOURCE_GROUP && !it.read_only && is_share_config(&it.name));
    let wanted = own.filter_map(|it| Some((it.name, it.value?))).collect();
    Ok(configs::changes(&wanted, &describe(target)?))
}

/// Applies [`config_changes`], and returns them.
pub fn copy_configs(
    source: &mut Cluster,
    target: &mut Cluster,
    id: &String,
) -> Result<Vec<ConfigChange>, ClientError> {
    let changes = config_changes(source, target, id)?;
    if !changes.is_empty() {
        target.with(|it| alter_resource(it, RESOURCE_GROUP, id, changes.clone()))?;
    }
    Ok(changes)
}

/// The source's offsets of one group that the mirror is done with, each with the id of its copy.
type Seen = BTreeMap<TopicPartition, (Uuid, Committed)>;

/// Decides which of the source's offsets to commit, cut to the copies' `ends`. The group's consumers may have moved to the
/// target first. So an offset is lowered only if it has not passed the source's value from `before`.
fn due(
    source: &Commits,
    target: &Commits,
    ends: &Offsets,
    before: impl Fn(&TopicPartition) -> Option<i64>,
    is_refresh: bool,
) -> Commits {
    let each = source.iter().filter_map(|(partition, committed)| {
        let offset = committed.offset.min(*ends.get(partition)?);
        let wanted = Committed {
            offset,
            ..committed.clone()
        };
        let is_due = match target.get(partition) {
            Some(current) if *current == wanted => is_refresh,
            Some(current) => Some(current.offset) <= before(partition).max(Some(offset)),
            None => true,
        };
        is_due.then(|| (partition.clone(), wanted))
    });
    each.collect()
}

/// Remembers what it has committed for each group.
#[derive(Debug, Default)]
pub struct OffsetCopier {
    groups: BTreeMap<String, (Seen, Instant)>,
}

impl OffsetCopier {
    /// Commits a group's offsets in the partitions that have `ends`.
    pub fn copy(
        &mut self,
        target: &mut Cluster,
        group: &Group,
        ends: &Offsets,
    ) -> Result<(), ClientError> {
        let known = group.commits.iter().filter(|(it, _)| ends.contains_key(it));
        let now = Seen::from_iter(known.filter_map(|(it, committed)| {
            Some((it.clone(), (target.topic_id(&it.topic)?, committed.clone())))
        }));
        let (before, refreshed_at) = self.groups.get(&group.id).map(|it| (&it.0, it.1)).unzip();
        let is_refresh = refreshed_at.is_none_or(|it| it.elapsed() >= REFRESH_AFTER);
        let was = |it: &TopicPartition| before?.get(it);
        if !is_refresh && now.iter().all(|(it, value)| was(it) == Some(value)) {
            return Ok(());
        }
        let changed = |it: &TopicPartition| {
            was(it)
                .filter(|old| now.get(it) != Some(old))
                .map(|it| it.1.offset)
        };
        let mut there = TargetGroup::find(target, &group.id, group.is_share)?;
        // A queue's start does not expire, and a reset would forget the records that are done above it.
        let commits = due(
            &group.commits,
            &there.commits()?,
            ends,
            changed,
            is_refresh && !group.is_share,
        );
        let result = there.commit(&commits, true);
        // An offset that members have kept out must not rewind them when they restart.
        let is_refused = result.as_ref().is_err_and(has_members);
        if result.is_ok() || is_refused {
            let (seen, at) = self
                .groups
                .entry(group.id.clone())
                .or_insert((Seen::new(), Instant::now()));
            seen.extend(
                now.into_iter()
                    .filter(|(it, (_, value))| is_refused || value.offset <= ends[it]),
            );
            if is_refresh {
                seen.retain(|it, _| group.commits.contains_key(it));
                *at = Instant::now();
            }
        }
        result
    }

    /// Forgets the groups that the source has not listed for long.
    pub fn forget_old(&mut self) {
        self.groups
            .retain(|_, (_, at)| at.elapsed() < 2 * REFRESH_AFTER);
    }
}

/// Moves the start of each queue without lag to its end. Kafka reports a start that trails the last acknowledgements.
pub fn skip_done(
    source: &mut Cluster,
    group: &mut Group,
    ends: &Offsets,
) -> Result<(), ClientError> {
    let all = source.with(|it| queues::queues(it, std::slice::from_ref(&group.id), true))?;
    for (partition, _) in all.values().flatten().filter(|it| it.1.lag == 0) {
        if let Some((start, end)) = group.commits.get_mut(partition).zip(ends.get(partition)) {
            start.offset = *end;
        }
    }
    Ok(())
}

/// Raises the target's offsets to the source's. Returns the partitions in which the target is ahead.
pub fn raise(
    target: &mut Cluster,
    group: &Group,
    ends: &Offsets,
    is_fenced: bool,
) -> Result<Vec<TopicPartition>, ClientError> {
    let mut there = TargetGroup::find(target, &group.id, group.is_share)?;
    let current = there.commits()?;
    there.commit(
        &due(&group.commits, &current, ends, |_| None, false),
        is_fenced,
    )?;
    let ahead = group
        .commits
        .iter()
        .filter(|(it, theirs)| current.get(it).is_some_and(|it| it.offset > theirs.offset));
    Ok(Vec::from_iter(ahead.map(|it| it.0.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due_offset(source: i64, target: Option<i64>, end: i64, before: Option<i64>) -> Option<i64> {
        let partition = TopicPartition::new("t", 0);
        let commits = |offset: Option<i64>| {
            Commits::from_iter(offset.map(|offset| {
                (
                    partition.clone(),
                    Committed {
                        offset,
                        metadata: "m".into(),
                    },
                )
            }))
        };
        let ends = Offsets::from([(partition.clone(), end)]);
        let due = due(
            &commits(Some(source)),
            &commits(target),
            &ends,
            |_| before,
            false,
        );
        due.get(&partition).map(|it| it.offset)
    }

    #[test]
    fn no_offset_passes_the_end_of_its_copy() {
        assert_eq!(due_offset(9, None, 20, None), Some(9));
        assert_eq!(due_offset(9, Some(2), 5, None), Some(5));
        assert_eq!(due_offset(9, Some(5), 5, Some(7)), None);
    }

    #[test]
    fn only_a_rewind_on_the_source_lowers_an_offset() {
        assert_eq!(due_offset(9, Some(12), 20, None), None);
        assert_eq!(due_offset(9, Some(12), 20, Some(12)), Some(9));
        assert_eq!(due_offset(9, Some(12), 20, Some(8)), None);
    }
}
