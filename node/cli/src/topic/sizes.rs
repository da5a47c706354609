//! Asks the brokers for the sizes of partitions on their disks.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::routing::Client;
use seedlog_core::api::{DescribeLogDirsRequest, Request, Response, TopicMetadata};

/// The size of each partition's largest replica, among the brokers that respond.
pub fn partition_sizes(
    client: &mut Client,
    topics: &[TopicMetadata],
) -> BTreeMap<(String, i32), u64> {
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let up = partitions.flat_map(|it| {
        it.replicas
            .iter()
            .filter(|node| !it.offline_replicas.contains(node))
    });
    let request = Request::DescribeLogDirs(DescribeLogDirsRequest { topics: None });
    let mut sizes = BTreeMap::new();
    for node in BTreeSet::from_iter(up) {
        let Ok(Response::DescribeLogDirs(response)) = client.call_at(*node, &request) else {
            continue;
        };
        for topic in response.dirs.iter().flat_map(|it| &it.topics) {
            for it in &topic.partitions {
                let size = sizes
                    .entry((topic.topic.name.clone(), it.index))
                    .or_insert(0);
                *size = u64::try_from(it.size).unwrap_or(0).max(*size);
            }
        }
    }
    sizes
}
