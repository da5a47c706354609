//! Parses the subscriptions and assignments that consumers embed in the classic protocol (Kafka's `ConsumerProtocol`).
//!
//! A classic rebalance never parses them. Only three operations do, and each can refuse malformed bytes: deciding which
//! offsets may be deleted, converting a classic group, and serving a classic member of a consumer group.

use bytes::Bytes;

use super::assignment::{by_topic, Partition, Partitions};
use crate::codec::{Form, Reader, Wire, Writer};
use crate::image::Image;
use crate::schema;

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";
/// The last version that is known. Later ones only add fields at the end.
const VERSION_MAX: i16 = 3;
/// Names and indexes in one of these at most.
const ITEMS_MAX: u32 = 200_000;

schema! {
    /// What a consumer offers with each assignor.
    pub struct Subscription {
        /// The topics that it reads.
        topics: Vec<String>;
        /// The assignor's own.
        user_data: Option<Bytes>;
        /// What it keeps during a cooperative rebalance (KIP-429).
        owned: Vec<PartitionsByName>, since(1);
        /// The generation in which it got those.
        generation: i32 = -1, since(2);
        /// Where it runs.
        rack_id: Option<String>, since(3);
    }

    /// What the leader gives to a consumer.
    pub struct Assignment {
        /// By topic.
        topics: Vec<PartitionsByName>;
        /// The assignor's own.
        user_data: Option<Bytes>;
    }

    /// Some partitions of a topic.
    pub struct PartitionsByName {
        /// The topic.
        topic: String;
        /// Indexes.
        partitions: Vec<i32>;
    }
}

/// A [`Subscription`] or an [`Assignment`], unless the bytes are something else.
pub fn read<T: Wire>(bytes: &Bytes) -> Option<T> {
    let mut reader = Reader::new(bytes.clone(), 0, Form::Classic).with_items(ITEMS_MAX);
    let version = i16::read(&mut reader).ok().filter(|it| *it >= 0)?;
    reader.switch(version.min(VERSION_MAX), Form::Classic);
    T::read(&mut reader).ok()
}

/// The bytes of one of them at this version.
pub fn write(message: &impl Wire, version: i16) -> Bytes {
    let mut writer = Writer::new(version, Form::Classic);
    version.write(&mut writer);
    message.write(&mut writer);
    writer.into_bytes()
}

/// Those of these partitions that there are.
pub(super) fn by_id(image: &Image, topics: &[PartitionsByName]) -> Partitions {
    let known = topics
        .iter()
        .filter_map(|it| Some((image.named(&it.topic)?, &it.partitions)));
    let each = known.flat_map(|((id, topic), indexes)| {
        indexes
            .iter()
            .filter(|index| topic.has(**index))
            .map(move |index| (id, *index))
    });
    each.collect()
}

/// An assignment of these rising partitions, at the version that every consumer reads.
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
    write(
        &Assignment {
            topics: topics.collect(),
            user_data: None,
        },
        0,
    )
}
