//! Remembers which data losses an operator has acknowledged.
//!
//! A partition keeps its [`DataLoss`] for good, because a replica from before the loss may return at any time.

use std::collections::BTreeSet;

use super::record::{ConfigEntry, ConfigsRecord, DataLoss, Record};
use super::state::Image;
use crate::ids::Uuid;

/// The config that a topic has after an unclean election in one of its partitions. Deleting it acknowledges the loss.
pub const DATA_LOSS: &str = "seedlog.data.loss";

/// The name of a pseudo broker resource whose configs map sorted topic ids to the metadata offset of their
/// acknowledgement. No request can name it, and builds of every feature level keep it.
const ACKNOWLEDGED: &str = "acknowledged";
/// An upper bound of one entry's size.
pub(crate) const ENTRY_BYTES: u64 = 64;

fn acknowledged_at(image: &Image, topic: Uuid) -> Option<i64> {
    let entries = image.broker_configs(ACKNOWLEDGED);
    let at = entries
        .binary_search_by(|it| it.key.cmp(&topic.to_base64()))
        .ok()?;
    entries[at].value.parse().ok()
}

impl Image {
    /// The data losses of a topic that nobody has acknowledged, each with its partition's index.
    pub fn data_losses(&self, topic: Uuid) -> impl Iterator<Item = (u32, DataLoss)> + '_ {
        let known = self.topics().get(&topic);
        let states = known.into_iter().flat_map(|it| it.states());
        let losses = states.filter_map(|(index, state)| Some((index, state.loss?)));
        losses.filter(move |(_, loss)| acknowledged_at(self, topic) <= Some(loss.offset))
    }
}

/// Returns the record that acknowledges the current losses of these topics. It drops the entries of deleted topics.
pub(crate) fn acknowledge(image: &Image, topics: &BTreeSet<Uuid>) -> Option<Record> {
    if topics.is_empty() {
        return None;
    }
    let mut configs = Vec::from_iter(image.topics().keys().filter_map(|id| {
        let offset = if topics.contains(id) {
            image.offset()
        } else {
            acknowledged_at(image, *id)?
        };
        Some(ConfigEntry {
            key: id.to_base64(),
            value: offset.to_string(),
        })
    }));
    configs.sort_by(|one, other| one.key.cmp(&other.key));
    let record = ConfigsRecord::of_broker(ACKNOWLEDGED, configs);
    Some(Record::Configs(record))
}
