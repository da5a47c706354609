//! Asks a broker what a tiered topic has in the remote store. Kafka's protocol has no request for that, so a topic
//! describes further configs to a client that names them.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{
    DescribeConfigsRequest, DescribedConfig, RESOURCE_TOPIC, Request, Response,
};
use seedlog_core::image::{ARCHIVE_ADOPTING, ARCHIVE_NAME, ARCHIVE_PARTITIONS};
use seedlog_net::consumer::{Isolation, TopicPartition, list_offsets_request};

use crate::routing::Client;
use crate::topics::configs_request;

/// The special timestamp of ListOffsets for the first offset on the leader's disk.
pub const EARLIEST_LOCAL: i64 = -4;

/// Whether the partition's leader says that its disk begins above this offset.
pub fn is_archived(client: &mut Client, partition: TopicPartition, offset: i64) -> bool {
    let request = list_offsets_request(
        &[partition],
        EARLIEST_LOCAL,
        Isolation::ReadUncommitted,
        30_000,
    );
    let Ok(Response::ListOffsets(response)) = client.call(&request) else {
        return false;
    };
    let mut found = response.topics.iter().flat_map(|it| &it.partitions);
    found.any(|it| offset < it.offset)
}

/// Parses the value of [`ARCHIVE_ADOPTING`].
fn adopting(value: &str) -> BTreeSet<i32> {
    value.split(',').filter_map(|it| it.parse().ok()).collect()
}

/// The partitions in each topic's value of [`ARCHIVE_ADOPTING`].
pub fn adopting_partitions(by_topic: &BTreeMap<String, String>) -> BTreeSet<TopicPartition> {
    let each = by_topic.iter().flat_map(|(topic, value)| {
        let indexes = adopting(value).into_iter();
        indexes.map(|it| TopicPartition::new(topic, it))
    });
    each.collect()
}

/// The archive of a tiered topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicArchive {
    /// `CLUSTER/ARCHIVE`.
    pub name: String,
    /// The offset after each partition's last uploaded record, and the size of its archive.
    pub partitions: BTreeMap<i32, (i64, u64)>,
    /// The partitions that serve nobody until their leaders have read the store.
    pub adopting: BTreeSet<i32>,
}

impl TopicArchive {
    pub fn request(topic: &str) -> Request {
        let mut request: DescribeConfigsRequest = configs_request(RESOURCE_TOPIC, topic);
        request.resources[0].keys = Some(
            [ARCHIVE_NAME, ARCHIVE_PARTITIONS, ARCHIVE_ADOPTING]
                .map(String::from)
                .into(),
        );
        Request::DescribeConfigs(request)
    }

    /// Reads the configs of the response. `None` if the topic is not tiered.
    pub fn of(configs: &[DescribedConfig]) -> Option<TopicArchive> {
        let value = |name| configs.iter().find(|it| it.name == name)?.value.as_deref();
        let partition = |text: &str| {
            let mut parts = text.split(':');
            let index = parts.next()?.parse().ok()?;
            Some((
                index,
                (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?),
            ))
        };
        Some(TopicArchive {
            name: value(ARCHIVE_NAME)?.into(),
            partitions: value(ARCHIVE_PARTITIONS)?
                .split(',')
                .filter_map(partition)
                .collect(),
            adopting: adopting(value(ARCHIVE_ADOPTING)?),
        })
    }

    pub fn bytes(&self) -> u64 {
        self.partitions.values().map(|it| it.1).sum()
    }
}
