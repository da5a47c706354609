//! The metrics of groups, asked of the broker as any client would. Nothing is kept between scrapes.
//!
//! FindCoordinator is never sent: it would make `__consumer_offsets`. So a broker of a cluster tells of the groups that
//! it coordinates, and asks the leaders where their partitions end.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::blocking::Failure;
use crate::group::asking;
use crate::routing::Client;

/// Groups in one request, so that its answer stays small.
const GROUPS_AT_ONCE: usize = 100;

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

fn set(gauges: &Gauges, labels: &[(&'static str, &str)], value: i64) {
    let labels = labels
        .iter()
        .map(|(name, value)| (*name, value.to_string()));
    gauges.get_or_create(&labels.collect()).set(value);
}

/// The text of `/metrics`.
pub fn scrape(broker: SocketAddr) -> Result<String, Failure> {
    let mut registry = Registry::with_prefix("seedlog_group");
    let [members, state, offset, lag] = [
        ("members", "Members of a group"),
        ("state", "1 for the state that a group is in"),
        ("committed_offset", "Where a group goes on in a partition"),
        ("lag", "Offsets between that and the partition's end"),
    ]
    .map(|(name, help)| {
        let gauges = Gauges::default();
        registry.register(name, help, gauges.clone());
        gauges
    });
    let client = &mut Client::connect(&broker.to_string())?;
    let ids = Vec::from_iter(asking::list(client)?.into_iter().map(|it| it.group_id));
    let mut committed = BTreeMap::new();
    for ids in ids.chunks(GROUPS_AT_ONCE) {
        for it in asking::describe(client, ids, false)? {
            let group = ("group", it.id.as_str());
            set(&members, &[group], it.members.len() as i64);
            set(
                &state,
                &[group, ("protocol", it.protocol), ("state", &it.state)],
                1,
            );
        }
        committed.extend(asking::committed(client, ids)?);
    }
    let partitions = committed.values().flat_map(BTreeMap::keys);
    let ends = asking::ends(client, partitions.map(|(topic, _)| topic.as_str()))?;
    for (group, offsets) in &committed {
        for (partition @ (topic, index), at) in offsets {
            let index = index.to_string();
            let labels = [
                ("group", group.as_str()),
                ("topic", topic),
                ("partition", &index),
            ];
            set(&offset, &labels, *at);
            if let Some(end) = ends.get(partition) {
                set(&lag, &labels, asking::lag(*at, *end));
            }
        }
    }
    let mut text = String::new();
    encode(&mut text, &registry).map_err(|e| Failure::failed(format!("metrics: {e}")))?;
    Ok(text)
}
