//! The `seedlog_group_*` metrics, for the consumer groups that this broker coordinates.
//!
//! Each scrape sends Kafka requests to a shard, and nothing is cached. It never sends FindCoordinator, which would
//! create `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{channel, Receiver};
use std::time::{Duration, Instant};

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use tokio::sync::mpsc::UnboundedSender;

use crate::client::groups::lag;
use crate::logging::escape;
use crate::server::event::{Event, MetricsQuery, Partition};

/// The number of groups per request, which keeps the responses small.
const GROUPS_AT_ONCE: usize = 100;
/// The maximum wait for one response, and for the groups to load.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// If a leader does not respond within this time, the scrape omits the lag of its partitions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const LOADING_PAUSE: Duration = Duration::from_millis(50);

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

/// The group metrics cannot be collected.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    #[error("no shard is running")]
    NoShard,
    #[error("the broker did not respond to a group request in time")]
    Timeout,
    #[error("cannot read the consumer groups: {}", .0.name())]
    Broker(ErrorCode),
    #[error("unexpected response to {0}")]
    UnexpectedResponse(&'static str),
    #[error("cannot encode the metrics: {0}")]
    Encode(#[from] std::fmt::Error),
    #[error(transparent)]
    Aborted(#[from] tokio::task::JoinError),
}

/// The group metrics of one scrape.
pub struct Scraped {
    /// In the OpenMetrics format, including the final `# EOF`.
    pub text: String,
    /// Whether every committed offset has a lag.
    pub is_complete: bool,
}

/// Escapes control characters, which a terminal would obey. The encoder escapes line ends itself.
fn label(value: &str) -> String {
    Vec::from_iter(value.split('\n').map(escape::line)).join("\n")
}

fn set(gauges: &Gauges, labels: &[(&'static str, &str)], value: i64) {
    let labels = labels.iter().map(|(name, value)| (*name, label(value)));
    gauges.get_or_create(&labels.collect()).set(value);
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
        query: impl FnOnce(std::sync::mpsc::Sender<T>) -> MetricsQuery,
    ) -> Receiver<T> {
        let (response, responses) = channel();
        // A shard that is gone drops the sender.
        let _ = self.0.send(Event::MetricsQuery(query(response)));
        responses
    }

    fn call(&self, request: Request) -> Result<Response, ScrapeError> {
        let responses = self.send_query(|response| MetricsQuery::Call(Box::new(request), response));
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

    /// Returns the group, partition and offset of every commit of these groups.
    fn committed(
        &self,
        groups: &[ListedGroup],
    ) -> Result<Vec<(String, Partition, i64)>, ScrapeError> {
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
        let mut found = Vec::new();
        for group in fetched.groups {
            check(group.error)?;
            for topic in group.topics {
                for it in topic.partitions {
                    check(it.error)?;
                    let partition = (topic.topic.name.clone(), it.index);
                    found.extend(
                        (it.offset >= 0).then(|| (group.group_id.clone(), partition, it.offset)),
                    );
                }
            }
        }
        Ok(found)
    }

    fn high_watermarks(&self, partitions: BTreeSet<Partition>) -> BTreeMap<Partition, i64> {
        let responses =
            self.send_query(|it| MetricsQuery::HighWatermarks(Vec::from_iter(partitions), it));
        std::iter::from_fn(|| responses.recv_timeout(LEADER_TIMEOUT).ok()).collect()
    }
}

/// Collects the group metrics through this shard.
pub fn scrape(shard: &UnboundedSender<Event>) -> Result<Scraped, ScrapeError> {
    let mut registry = Registry::with_prefix("seedlog_group");
    let [members, states, offsets, lags] = [
        ("members", "Number of members in the group"),
        (
            "state",
            "Always 1; the state label has the group's current state",
        ),
        (
            "committed_offset",
            "The offset that a group has committed in a partition",
        ),
        (
            "lag",
            "The partition's high watermark minus the group's committed offset",
        ),
    ]
    .map(|(name, help)| {
        let gauges = Gauges::default();
        registry.register(name, help, gauges.clone());
        gauges
    });
    let (broker, mut committed) = (Broker(shard), Vec::new());
    for groups in broker.groups()?.chunks(GROUPS_AT_ONCE) {
        let counts = broker.members(groups)?;
        for it in groups {
            let group = ("group", it.group_id.as_str());
            set(
                &members,
                &[group],
                counts.get(&it.group_id).map_or(0, |it| *it as i64),
            );
            set(
                &states,
                &[group, ("protocol", &it.group_type), ("state", &it.state)],
                1,
            );
        }
        committed.extend(broker.committed(groups)?);
    }
    let ends = broker.high_watermarks(committed.iter().map(|it| it.1.clone()).collect());
    for (group, partition, offset) in &committed {
        let index = partition.1.to_string();
        let labels = [
            ("group", &group[..]),
            ("topic", &partition.0),
            ("partition", &index),
        ];
        set(&offsets, &labels, *offset);
        if let Some(end) = ends.get(partition) {
            set(&lags, &labels, lag(*offset, *end));
        }
    }
    let mut text = String::new();
    encode(&mut text, &registry)?;
    let is_complete = committed.iter().all(|it| ends.contains_key(&it.1));
    Ok(Scraped { text, is_complete })
}
