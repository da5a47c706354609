//! What the judge knows of one queue: its committed values, and the deliveries of its offsets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use seedlog_core::api::AcknowledgeType;
use seedlog_core::ids::{ConnId, NodeId, PartitionId};

use crate::cluster::check::versions::Versions;

/// The key types of a share group's records in `__consumer_offsets`.
pub const MEMBER: i16 = 10;
pub const EPOCH: i16 = 11;
const QUEUE: i16 = 10_000;

pub fn is_share_key(mut key: &[u8]) -> bool {
    key.try_get_i16()
        .is_ok_and(|it| [MEMBER, EPOCH, QUEUE].contains(&it))
}

/// A share group and a partition.
pub type QueueId = (&'static str, PartitionId);

/// The record of a dead letter: a group, a topic's name, a partition's index and an offset.
pub type Origin = (String, String, u32, i64);

/// A delivery of one offset that has left its broker.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub member: String,
    pub conn: ConnId,
    pub node: usize,
    /// -1 if the delivery may belong to the period before.
    pub leader_epoch: i32,
    /// The arrival of the fetch, and the metadata offset that its broker had reached then.
    pub since_us: u64,
    pub applied: i64,
    pub left_us: u64,
    /// The lock has begun, or has been renewed, no earlier.
    pub locked_us: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Offset {
    /// By delivery count.
    pub deliveries: BTreeMap<i16, Delivery>,
    /// The attempts that count: those that have left a broker, and those that a change of the leader leaves unknown.
    pub attempts: i16,
    /// The member whose accept, reject or gap is confirmed.
    pub finished_by: Option<(String, AcknowledgeType)>,
    /// When the offset became a dead letter.
    pub given_up_us: u64,
}

/// The life of a queue between two resets or deletions.
#[derive(Clone, Debug, Default)]
pub struct Period {
    pub since_us: u64,
    /// The commit of the first value that a leader has saved. It proves that the leader knows of the period.
    pub adopted_us: Option<u64>,
    /// The committed values, by the time of their commit.
    pub values: Versions<u64, Value>,
    pub offsets: BTreeMap<i64, Offset>,
    /// The arrival of each confirmed acknowledgement, by broker, offset, member and type. A deposed leader may still
    /// confirm a release, of which its successor knows nothing.
    pub confirmed_us: BTreeMap<(NodeId, i64, String, AcknowledgeType), u64>,
}

impl Period {
    pub fn is_adopted_before(&self, at_us: u64) -> bool {
        self.adopted_us.is_some_and(|it| it < at_us)
    }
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
    /// The open offsets that wait for their letters.
    pub dead_letters: BTreeSet<i64>,
    /// The metadata offset that all brokers had reached at the commit.
    pub applied: i64,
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
        let mut dead_letters = BTreeSet::new();
        while !ranges.is_empty() {
            // These are zigzag varints, and none is negative.
            let [distance, length, state] = [(); 3].map(|()| unsigned_varint(&mut ranges) / 2);
            at += distance + length;
            open.extend((at - length..at).map(|offset| (offset, (state / 4) as i16)));
            dead_letters.extend((at - length..at).filter(|_| state % 4 > 0));
        }
        Value {
            leader_epoch,
            is_reset: last_epoch < 0 && open.is_empty(),
            end,
            open,
            dead_letters,
            applied: -1,
        }
    }

    /// The lowest offset that is not done.
    pub fn start(&self) -> i64 {
        self.open.keys().next().copied().unwrap_or(self.end)
    }

    /// Describes the value for a timeline.
    pub fn words(&self) -> String {
        let open = Vec::from_iter(
            self.open
                .iter()
                .map(|(offset, count)| (*offset, *count, self.dead_letters.contains(offset))),
        );
        let runs = open
            .chunk_by(|one, next| (one.0 + 1, one.1, one.2) == *next)
            .map(|run| {
                let (first, count, is_dead_letter) = run[0];
                let last = (run.len() > 1).then(|| format!("-{}", first + run.len() as i64 - 1));
                let letter = if is_dead_letter {
                    " as dead letters"
                } else {
                    ""
                };
                format!(
                    ", {first}{} open at count {count}{letter}",
                    last.unwrap_or_default()
                )
            });
        format!(
            "end {} in leader epoch {}{}",
            self.end,
            self.leader_epoch,
            String::from_iter(runs)
        )
    }

    pub fn is_done(&self, offset: i64) -> bool {
        offset < self.end && !self.open.contains_key(&offset)
    }
}
