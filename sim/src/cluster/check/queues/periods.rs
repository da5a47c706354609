//! What the judge knows of one queue: its committed values, and the deliveries of its offsets.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use seedlog_core::ids::{ConnId, PartitionId};

use crate::cluster::check::versions::Versions;

/// The key types of a share group's records in `__consumer_offsets`.
const MEMBER: i16 = 10;
pub const EPOCH: i16 = 11;
pub const QUEUE: i16 = 10_000;

pub fn is_share_key(mut key: &[u8]) -> bool {
    key.try_get_i16()
        .is_ok_and(|it| [MEMBER, EPOCH, QUEUE].contains(&it))
}

/// A share group and a partition.
pub type QueueId = (&'static str, PartitionId);

/// A delivery of one offset that has left its broker.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub member: String,
    pub conn: ConnId,
    pub node: usize,
    pub leader_epoch: i32,
    /// The arrival of the fetch. The lock has begun no earlier.
    pub since_us: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Offset {
    /// By delivery count.
    pub deliveries: BTreeMap<i16, Delivery>,
    /// The highest count that a delivery or a change of the leader explains.
    pub explained: i16,
    pub is_confirmed: bool,
}

/// The life of a queue between two resets or deletions.
#[derive(Clone, Debug, Default)]
pub struct Period {
    pub since_us: u64,
    /// The committed values, by the time of their commit.
    pub values: Versions<u64, Value>,
    pub offsets: BTreeMap<i64, Offset>,
}

/// A committed value of a queue.
#[derive(Clone, Debug, Default)]
pub struct Value {
    pub leader_epoch: i32,
    /// An operator has written the value. Its leader may not know it yet.
    pub is_reset: bool,
    pub end: i64,
    /// The delivery count of each open offset.
    pub open: BTreeMap<i64, i16>,
}

fn unsigned_varint(bytes: &mut Bytes) -> i64 {
    let byte = i64::from(bytes.get_u8());
    if byte < 0x80 {
        byte
    } else {
        (byte & 0x7f) | unsigned_varint(bytes) << 7
    }
}

impl Value {
    /// Decodes the format of `core/src/contract/queues.rs`. Panics if the bytes end too soon.
    pub fn decode(mut bytes: Bytes) -> Value {
        bytes.advance(size_of::<i16>() + size_of::<u64>());
        let (leader_epoch, end, last_epoch) = (bytes.get_i32(), bytes.get_i64(), bytes.get_i32());
        let length = unsigned_varint(&mut bytes) - 1;
        let (mut ranges, mut open, mut at) = (bytes.split_to(length as usize), BTreeMap::new(), 0);
        while !ranges.is_empty() {
            // These are zigzag varints, and none is negative.
            let [distance, length, state] = [(); 3].map(|()| unsigned_varint(&mut ranges) / 2);
            at += distance + length;
            open.extend((at - length..at).map(|offset| (offset, (state / 4) as i16)));
        }
        Value {
            leader_epoch,
            is_reset: last_epoch < 0 && open.is_empty(),
            end,
            open,
        }
    }

    pub fn is_done(&self, offset: i64) -> bool {
        offset < self.end && !self.open.contains_key(&offset)
    }
}
