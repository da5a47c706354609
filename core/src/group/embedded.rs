//! Parses the subscriptions and assignments that consumers embed in the classic protocol (Kafka's `ConsumerProtocol`).
//!
//! A classic rebalance never parses them. Only three operations do, and each can refuse malformed bytes: deciding which
//! offsets may be deleted, converting a classic group, and serving a classic member of a consumer group.

use bytes::Bytes;

use super::assignment::{Partition, Partitions, by_topic};
use crate::codec::{Form, Reader, Wire, Writer};
use crate::image::Image;
use crate::schema;

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";
/// The highest known version. Later ones only add fields at the end.
const VERSION_MAX: i16 = 3;
/// The most topic names and partition indexes in one subscription or assignment.
const ITEMS_MAX: u32 = 200_000;

schema! {
    /// The metadata that a consumer sends with each assignor that it supports.
    pub struct Subscription {
        /// The subscribed topics.
        topics: Vec<String>;
        /// The assignor's opaque data.
        user_data: Option<Bytes>;
        /// The partitions that the consumer keeps during a cooperative rebalance (KIP-429).
        owned: Vec<PartitionsByName>, since(1);
        /// The generation in which the consumer got the `owned` partitions.
        generation: i32 = -1, since(2);
        /// The consumer's rack.
        rack_id: Option<String>, since(3);
    }

    /// The assignment that the leader gives to a consumer.
    pub struct Assignment {
        /// The partitions, by topic.
        topics: Vec<PartitionsByName>;
        /// The assignor's opaque data.
        user_data: Option<Bytes>;
    }

    /// Some partitions of a topic.
    pub struct PartitionsByName {
        /// The topic name.
        topic: String;
        /// The partition indexes.
        partitions: Vec<i32>;
    }
}

/// Parses a [`Subscription`] or an [`Assignment`]. Returns `None` if the bytes are malformed.
pub fn read<T: Wire>(bytes: &Bytes) -> Option<T> {
    let mut reader = Reader::new(bytes.clone(), 0, Form::Classic).with_items(ITEMS_MAX);
    let version = i16::read(&mut reader).ok().filter(|it| *it >= 0)?;
    reader.switch(version.min(VERSION_MAX), Form::Classic);
    T::read(&mut reader).ok()
}

/// Encodes a [`Subscription`] or an [`Assignment`] at this version.
pub fn write(message: &impl Wire, version: i16) -> Bytes {
    let mut writer = Writer::new(version, Form::Classic);
    version.write(&mut writer);
    message.write(&mut writer);
    writer.into_bytes()
}

/// Resolves topic names to ids, and drops the partitions that do not exist.
pub(super) fn by_id(image: &Image, topics: &[PartitionsByName]) -> Partitions {
    let known = topics
        .iter()
        .filter_map(|it| Some((image.named(&it.topic)?, &it.partitions)));
    let each = known.flat_map(|((id, topic), indexes)| {
        let existing = indexes.iter().filter(|index| topic.has(**index));
        existing.map(move |index| (id, *index))
    });
    each.collect()
}

/// Encodes sorted partitions as an assignment of version 0, which every consumer reads.
pub(super) fn assignment<'a>(
    image: &Image,
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> Bytes {
    let topics = by_topic(partitions).into_iter().filter_map(|it| {
        Some(PartitionsByName {
            topic: image.topics().get(&it.topic_id)?.name().into(),
            partitions: it.partitions,
        })
    });
    let assignment = Assignment {
        topics: topics.collect(),
        user_data: None,
    };
    write(&assignment, 0)
}
