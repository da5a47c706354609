//! Computes the memory that a response holds, which the gateway charges to a pool.

use super::fetch::PartitionFetched;
use super::metadata::TopicMetadata;
use super::table::Response;
use super::topic_ref::PerTopic;
use super::topics::TopicCreated;

/// The bytes charged for one element of a response, besides its strings and records. This approximates its size on the
/// wire and in memory.
pub(crate) const ELEMENT_BYTES: u64 = 64;
/// The size of an aborted transaction on the wire plus its size in memory, in bytes.
const ABORTED_BYTES: usize = 33;

/// Returns the bytes charged for a list of topics: their names, and [`ELEMENT_BYTES`] per topic and per partition.
pub(crate) fn elements(topics: &[impl PerTopic]) -> u64 {
    let each = topics
        .iter()
        .map(PerTopic::parts)
        .map(|(topic, parts)| topic.name.len() as u64 + ELEMENT_BYTES * (1 + parts.len() as u64));
    each.sum()
}

impl Response {
    /// Estimates the bytes that the response holds until it is written to its socket. Counts records and strings
    /// exactly, and [`ELEMENT_BYTES`] for every element.
    pub fn held_bytes(&self) -> u64 {
        let text = |text: &Option<String>| text.as_ref().map_or(0, |text| text.len() as u64);
        let body: u64 = match self {
            Response::Nothing => return 0,
            Response::Metadata(response) => {
                let topic = |topic: &TopicMetadata| {
                    let parts = 1 + topic.partitions.len() as u64;
                    text(&topic.name) + ELEMENT_BYTES * parts
                };
                response.topics.iter().map(topic).sum()
            }
            Response::Produce(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                let texts = parts.map(|part| {
                    let named = part.record_errors.iter();
                    let named = named.map(|record| ELEMENT_BYTES + text(&record.message));
                    text(&part.error_message) + named.sum::<u64>()
                });
                elements(&response.topics) + texts.sum::<u64>()
            }
            Response::Fetch(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                let bytes = |part: &PartitionFetched| {
                    part.bytes() + ABORTED_BYTES * part.aborted.as_ref().map_or(0, Vec::len)
                };
                elements(&response.topics) + parts.map(bytes).sum::<usize>() as u64
            }
            Response::ShareFetch(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                self.heap_bytes() + parts.map(|part| part.bytes() as u64).sum::<u64>()
            }
            Response::ListOffsets(response) => elements(&response.topics),
            Response::OffsetForLeaderEpoch(response) => elements(&response.topics),
            Response::DeleteRecords(response) => elements(&response.topics),
            Response::InitProducerId(_) => 0,
            Response::CreateTopics(response) => {
                let topic = |topic: &TopicCreated| {
                    let configs = topic.configs.iter().flatten();
                    let configs: u64 = configs.map(|it| ELEMENT_BYTES + text(&it.value)).sum();
                    ELEMENT_BYTES + topic.name.len() as u64 + text(&topic.error_message) + configs
                };
                response.topics.iter().map(topic).sum()
            }
            Response::DeleteTopics(response) => {
                let topics = response.topics.iter();
                let each = topics.map(|topic| text(&topic.name) + text(&topic.error_message));
                each.map(|bytes| bytes + ELEMENT_BYTES).sum()
            }
            Response::CreatePartitions(response) => {
                let topics = response.topics.iter();
                let each = topics.map(|topic| topic.name.len() as u64 + text(&topic.error_message));
                each.map(|bytes| bytes + ELEMENT_BYTES).sum()
            }
            _ => self.heap_bytes(),
        };
        ELEMENT_BYTES + body
    }
}
