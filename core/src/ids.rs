//! Identifiers. Each has its own type, so that one cannot be passed for another.

#[doc(hidden)]
pub use crate::legacy::ids::*;
use std::cmp::Ordering;
use std::fmt;

/// A shard of one broker. The last one hosts the metadata log, and the others host partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

/// A client connection, unique within one run of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// A request's position on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// One disk operation of one shard; unique for the life of the shard.
///
/// The top byte names the component that gets the result. The rest is a number, which alone identifies the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub u64);

/// The component that gets the result of a disk operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OpOwner {
    Storage,
    Requests,
    Replication,
    Groups,
    Transactions,
    Controller,
    Preview,
    Following,
    LocalStore,
    Tiers,
}

impl OpId {
    const NUMBER_BITS: u32 = 56;

    pub(crate) fn new(owner: OpOwner, number: u64) -> OpId {
        OpId((owner as u64) << Self::NUMBER_BITS | number)
    }

    /// `None` for an id that no shard has issued.
    pub(crate) fn owner(self) -> Option<OpOwner> {
        use OpOwner::*;
        let all = [
            Storage,
            Requests,
            Replication,
            Groups,
            Transactions,
            Controller,
            Preview,
            Following,
            LocalStore,
            Tiers,
        ];
        all.into_iter()
            .find(|it| *it as u64 == self.0 >> Self::NUMBER_BITS)
    }
}

/// One CPU job of one shard; unique for the life of the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkId(pub u64);

/// A broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub i32);

impl NodeId {
    /// No broker.
    pub const NONE: NodeId = NodeId(-1);
}

/// 128-bit identity: topic ids, cluster id, directory id. All zeros means "none" (Kafka's ZERO_UUID).
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Uuid(pub [u8; 16]);

/// Orders by bytes. The derived order would call `memcmp`.
impl Ord for Uuid {
    #[inline]
    fn cmp(&self, other: &Uuid) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for Uuid {
    #[inline]
    fn partial_cmp(&self, other: &Uuid) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Uuid {
    /// Kafka's ZERO_UUID: no id.
    pub const ZERO: Uuid = Uuid([0; 16]);

    /// True for [`Uuid::ZERO`].
    pub fn is_zero(&self) -> bool {
        *self == Uuid::ZERO
    }

    /// Base64 (URL alphabet, no padding), as Kafka prints ids.
    pub fn to_base64(&self) -> String {
        const ALPHABET: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let mut text = String::with_capacity(22);
        for chunk in self.0.chunks(3) {
            let word = (u32::from(chunk[0]) << 16)
                | (u32::from(*chunk.get(1).unwrap_or(&0)) << 8)
                | u32::from(*chunk.get(2).unwrap_or(&0));
            for digit in 0..=chunk.len() {
                text.push(char::from(
                    ALPHABET[(word >> (18 - 6 * digit)) as usize & 63],
                ));
            }
        }
        text
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_base64())
    }
}

/// A partition, identified by its topic's id. The gateway resolves names to these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PartitionId {
    /// The topic's id.
    pub topic: Uuid,
    /// Partition index, from 0.
    pub index: u32,
}

/// Orders by topic, and then by index.
impl Ord for PartitionId {
    #[inline]
    fn cmp(&self, other: &PartitionId) -> Ordering {
        // Every table of a shard compares these, and equality of ids is much cheaper than their order.
        if self.topic == other.topic {
            self.index.cmp(&other.index)
        } else {
            self.topic.cmp(&other.topic)
        }
    }
}

impl PartialOrd for PartitionId {
    fn partial_cmp(&self, other: &PartitionId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A producer id with one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    /// The producer id.
    pub id: i64,
    /// The epoch.
    pub epoch: i16,
}

impl ProducerIdAndEpoch {
    /// No producer.
    pub const NONE: ProducerIdAndEpoch = ProducerIdAndEpoch::new(-1, -1);

    /// This producer id at this epoch.
    pub const fn new(id: i64, epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id, epoch }
    }
}

/// An in-flight request as other shards know it: the shard that its client is connected to, and its token there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Caller {
    pub shard: ShardId,
    pub token: u64,
}

/// The part of a request that concerns one partition, on the shard that hosts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartId {
    /// The hosting shard's number for the request.
    pub request: u64,
    /// The part's position in the client's response.
    pub slot: u32,
}
