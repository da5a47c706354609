//! The `seedlog_group_*` metrics, for the consumer groups and share groups that this broker coordinates.
//!
//! Each scrape sends Kafka requests to a shard, and nothing is cached. It never sends FindCoordinator, which would
//! create `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use seedlog_base::logging::escape;
use seedlog_client::groups::lag;
use seedlog_client::queues::{self, SHARE};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use tokio::sync::mpsc::UnboundedSender;

use crate::event::{Event, Partition, Query};
use crate::metrics::options::{Detail, SeriesLimits};
use crate::metrics::page::Page;

/// The number of groups per request, which keeps the responses small.
const GROUPS_AT_ONCE: usize = 100;
/// The maximum wait for one response, and for the groups to load.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// If a leader does not respond within this time, the scrape omits the lag of its partitions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const LOADING_PAUSE: Duration = Duration::from_millis(50);
/// A label has at most this many characters of a group's id, which may have 32 KiB.
const LABEL_CHARS: usize = 256;

/// The group metrics cannot be collected.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    #[error("the broker did not respond to a group request in time")]
    Timeout,
    #[error("cannot read the consumer groups: {}", .0.name())]
    Broker(ErrorCode),
    #[error("unexpected response to {0}")]
    UnexpectedResponse(&'static str),
}

/// A group's committed offset in one partition. For a queue, that is the number of offsets that are done.
#[derive(Debug)]
pub struct Commit {
    pub partition: Partition,
    pub offset: i64,
    /// The high watermark, if the partition's leader has responded.
    pub end: Option<i64>,
}

/// One group.
#[derive(Debug, Default)]
pub struct GroupReport {
    pub id: String,
    pub protocol: String,
    pub state: String,
    pub members: usize,
    pub commits: Vec<Commit>,
    /// The open offsets of a share group.
    pub open: Option<i64>,
}

impl GroupReport {
    /// The lag in all partitions together, if all are known.
    pub fn lag(&self) -> Option<i64> {
        let mut commits = self.commits.iter();
        commits.try_fold(0i64, |sum, it| {
            Some(sum.saturating_add(lag(it.offset, it.end?)))
        })
    }

    /// The sum of the committed offsets. A client may commit any number.
    pub fn committed(&self) -> i64 {
        self.commits
            .iter()
            .fold(0, |sum, it| sum.saturating_add(it.offset))
    }
}

/// Escapes control characters, which a terminal would obey. The encoder escapes line ends itself. A long value is cut,
/// and ends in its checksum.
fn label(value: &str) -> String {
    let short = match value.char_indices().nth(LABEL_CHARS) {
        Some((end, _)) => &format!(
            "{}...{:08x}",
            &value[..end],
            crc32c::crc32c(value.as_bytes())
        ),
        None => value,
    };
    Vec::from_iter(short.split('\n').map(escape::line)).join("\n")
}

fn check(error: ErrorCode) -> Result<(), ScrapeError> {
    match error {
        ErrorCode::None => Ok(()),
        error => Err(ScrapeError::Broker(error)),
    }
}

/// Sends queries to one of the broker's shards from another thread.
struct Broker<'a>(&'a UnboundedSender<Event>);

impl Broker<'_> {
    fn send_query<T>(
        &self,
        query: impl FnOnce(std::sync::mpsc::Sender<T>) -> Query,
    ) -> Receiver<T> {
        let (response, responses) = channel();
        // A shard that is gone drops the sender.
        let _ = self.0.send(Event::Query(query(response)));
        responses
    }

    fn call(&self, request: Request) -> Result<Response, ScrapeError> {
        let responses = self.send_query(|response| Query::Request(Box::new(request), response));
        let response = responses.recv_timeout(RESPONSE_TIMEOUT);
        response.map_err(|_| ScrapeError::Timeout)
    }

    fn groups(&self) -> Result<Vec<ListedGroup>, ScrapeError> {
        let began = Instant::now();
        loop {
            let Response::ListGroups(listed) =
                self.call(Request::ListGroups(Default::default()))?
            else {
                return Err(ScrapeError::UnexpectedResponse("ListGroups"));
            };
            if listed.error != ErrorCode::CoordinatorLoadInProgress
                || began.elapsed() > RESPONSE_TIMEOUT
            {
                return check(listed.error).map(|()| listed.groups);
            }
            std::thread::sleep(LOADING_PAUSE);
        }
    }

    /// Counts the members of each group. A group that was deleted meanwhile is omitted.
    fn members(&self, groups: &[ListedGroup]) -> Result<BTreeMap<String, usize>, ScrapeError> {
        let ids = |kind| {
            let of_kind = groups.iter().filter(|it| it.group_type == kind);
            Vec::from_iter(of_kind.map(|it| it.group_id.clone()))
        };
        let classic = Request::DescribeGroups(DescribeGroupsRequest {
            groups: ids("classic"),
            ..Default::default()
        });
        let consumer = Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
            groups: ids("consumer"),
            ..Default::default()
        });
        let (Response::DescribeGroups(classic), Response::ConsumerGroupDescribe(consumer)) =
            (self.call(classic)?, self.call(consumer)?)
        else {
            return Err(ScrapeError::UnexpectedResponse(
                "a request to describe groups",
            ));
        };
        let classic = classic
            .groups
            .into_iter()
            .map(|it| (it.error, it.group_id, it.members.len()));
        let consumer = consumer
            .groups
            .into_iter()
            .map(|it| (it.error, it.group_id, it.members.len()));
        let found = classic
            .chain(consumer)
            .filter(|it| it.0 != ErrorCode::GroupIdNotFound);
        found
            .map(|(error, id, count)| check(error).map(|()| (id, count)))
            .collect()
    }

    /// Returns the commits of these groups, by group.
    fn committed(
        &self,
        groups: &[ListedGroup],
    ) -> Result<BTreeMap<String, Vec<Commit>>, ScrapeError> {
        let queries = groups.iter().map(|it| GroupOffsetQuery {
            group_id: it.group_id.clone(),
            topics: None,
            ..Default::default()
        });
        let request = Request::OffsetFetch(OffsetFetchRequest {
            groups: queries.collect(),
            ..Default::default()
        });
        let Response::OffsetFetch(fetched) = self.call(request)? else {
            return Err(ScrapeError::UnexpectedResponse("OffsetFetch"));
        };
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for group in fetched.groups {
            check(group.error)?;
            let commits = found.entry(group.group_id).or_default();
            for topic in group.topics {
                for it in topic.partitions {
                    check(it.error)?;
                    let partition = (topic.topic.name.clone(), it.index);
                    commits.extend((it.offset >= 0).then_some(Commit {
                        partition,
                        offset: it.offset,
                        end: None,
                    }));
                }
            }
        }
        Ok(found)
    }

    fn consumer_groups(&self, groups: &[ListedGroup]) -> Result<Vec<GroupReport>, ScrapeError> {
        let (members, mut commits) = (self.members(groups)?, self.committed(groups)?);
        let each = groups.iter().map(|it| GroupReport {
            id: it.group_id.clone(),
            protocol: it.group_type.clone(),
            state: it.state.clone(),
            members: members.get(&it.group_id).copied().unwrap_or(0),
            commits: commits.remove(&it.group_id).unwrap_or_default(),
            open: None,
        });
        Ok(each.collect())
    }

    fn share_groups(&self, groups: &[ListedGroup]) -> Result<Vec<GroupReport>, ScrapeError> {
        let ids = Vec::from_iter(groups.iter().map(|it| it.group_id.clone()));
        let responses = (
            self.call(queues::queues_request(&ids, false))?,
            self.call(queues::describe_request(ids))?,
        );
        let (Response::DescribeShareGroupOffsets(offsets), Response::ShareGroupDescribe(described)) =
            responses
        else {
            return Err(ScrapeError::UnexpectedResponse(
                "a request to describe share groups",
            ));
        };
        let mut reports = Vec::new();
        for group in described
            .groups
            .into_iter()
            .filter(|it| it.error != ErrorCode::GroupIdNotFound)
        {
            check(group.error)?;
            let all = offsets
                .groups
                .iter()
                .find(|it| it.group_id == group.group_id)
                .map(queues::queues_in);
            let all = all
                .transpose()
                .map_err(|it| ScrapeError::Broker(it.code()))?
                .unwrap_or_default();
            let commits = all.iter().map(|(key, it)| Commit {
                partition: (key.topic.clone(), key.index),
                offset: queues::done(it),
                end: None,
            });
            reports.push(GroupReport {
                id: group.group_id,
                protocol: SHARE.into(),
                state: group.state,
                members: group.members.len(),
                commits: commits.collect(),
                open: Some(all.values().map(|it| it.open).sum()),
            });
        }
        Ok(reports)
    }

    fn high_watermarks(&self, partitions: BTreeSet<Partition>) -> BTreeMap<Partition, i64> {
        let responses = self.send_query(|it| Query::HighWatermarks(Vec::from_iter(partitions), it));
        std::iter::from_fn(|| responses.recv_timeout(LEADER_TIMEOUT).ok()).collect()
    }
}

/// Describes the groups that this broker coordinates, through this shard. Only one call may run at a time.
pub fn collect(shard: &UnboundedSender<Event>) -> Result<Vec<GroupReport>, ScrapeError> {
    let (broker, mut reports) = (Broker(shard), Vec::new());
    let (shared, others): (Vec<_>, Vec<_>) = broker
        .groups()?
        .into_iter()
        .partition(|it| it.group_type == SHARE);
    for groups in others.chunks(GROUPS_AT_ONCE) {
        reports.extend(broker.consumer_groups(groups)?);
    }
    for groups in shared.chunks(GROUPS_AT_ONCE) {
        reports.extend(broker.share_groups(groups)?);
    }
    let commits = reports.iter().flat_map(|it| &it.commits);
    let ends = broker.high_watermarks(commits.map(|it| it.partition.clone()).collect());
    for commit in reports.iter_mut().flat_map(|it| &mut it.commits) {
        commit.end = ends.get(&commit.partition).copied();
    }
    Ok(reports)
}

/// The groups that a scrape has: the first by name, within the limits.
#[derive(Debug)]
pub struct GroupSeries {
    /// By label. Two ids may have the same, and Prometheus would reject a series that occurs twice.
    groups: BTreeMap<String, GroupReport>,
    offsets_max: usize,
    pub has_more_groups: bool,
    pub has_more_offsets: bool,
}

impl GroupSeries {
    /// Applies the limits to all groups.
    pub fn new(mut all: Vec<GroupReport>, limits: SeriesLimits) -> GroupSeries {
        let (count, offsets_max) = (all.len(), limits.items_at(Detail::Partition));
        all.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        all.truncate(limits.items_at(Detail::Topic));
        let groups = BTreeMap::from_iter(all.into_iter().map(|it| (label(&it.id), it)));
        GroupSeries {
            has_more_groups: groups.len() < count,
            has_more_offsets: groups.values().map(|it| it.commits.len()).sum::<usize>()
                > offsets_max,
            offsets_max,
            groups,
        }
    }

    /// Writes the `seedlog_group_*` families.
    pub fn write(&self, page: &mut Page) -> fmt::Result {
        let groups = || self.groups.iter().map(|(id, it)| ([("group", id)], it));
        page.gauges(
            "seedlog_group_members",
            "Members of the group",
            groups().map(|(id, it)| (id, it.members)),
        )?;
        let states =
            groups().map(|(id, it)| ((id, [("protocol", &it.protocol), ("state", &it.state)]), 1));
        page.gauges(
            "seedlog_group_state",
            "Always 1; the state label has the group's current state",
            states,
        )?;
        let lags = groups().filter_map(|(id, it)| Some((id, it.lag()?)));
        page.gauges(
            "seedlog_group_total_lag",
            "The group's lag in all its partitions",
            lags,
        )?;
        let sums = groups().map(|(id, it)| (id, it.committed()));
        page.gauges(
            "seedlog_group_total_committed",
            "The sum of the group's committed offsets",
            sums,
        )?;
        let open = groups().filter_map(|(id, it)| Some((id, it.open?)));
        page.gauges(
            "seedlog_group_open_offsets",
            "The offsets that a share group has been delivered, and is not done with",
            open,
        )?;
        self.write_partitions(page)
    }

    fn write_partitions(&self, page: &mut Page) -> fmt::Result {
        let commits = || {
            let all = self
                .groups
                .iter()
                .flat_map(|(id, it)| it.commits.iter().map(move |it| (id, it)));
            all.take(self.offsets_max).map(|(id, it)| {
                (
                    (
                        [("group", id), ("topic", &it.partition.0)],
                        [("partition", it.partition.1)],
                    ),
                    it,
                )
            })
        };
        let offsets = commits().map(|(labels, it)| (labels, it.offset));
        page.gauges(
            "seedlog_group_committed_offset",
            "The offset that a group has committed in a partition",
            offsets,
        )?;
        let lags = commits().filter_map(|(labels, it)| Some((labels, lag(it.offset, it.end?))));
        page.gauges(
            "seedlog_group_lag",
            "The partition's high watermark minus the group's committed offset",
            lags,
        )
    }
}
