//! The messages about the queues of share groups: between a gateway and the shard that leads a partition, and between
//! that shard and a group's coordinator.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::api::{AcknowledgeType, OpenOffsets};
use crate::batch::{get_varint, put_varint};
use crate::codec::{Malformed, Reader, Type, Wire, Writer};
use crate::ids::{ConnId, PartitionId, Uuid};
use crate::schema;

/// Why a queue has given a record up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetter {
    Rejected = 1,
    DeliveryLimit = 2,
}

/// Consecutive open offsets in the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OpenRange {
    pub offsets: Range<i64>,
    /// How often each offset has been delivered.
    pub count: i16,
    /// Set while the offsets wait to be written to the group's dead letter topic.
    pub dead_letter: Option<DeadLetter>,
}

impl OpenRange {
    /// Whether both ranges could be one.
    pub fn is_continued_by(&self, next: &OpenRange) -> bool {
        (self.offsets.end, self.count, self.dead_letter)
            == (next.offsets.start, next.count, next.dead_letter)
    }

    /// Describes the range for an operator, as far as it is stored.
    pub fn describe(&self) -> OpenOffsets {
        OpenOffsets {
            first_offset: self.offsets.start,
            last_offset: self.offsets.end - 1,
            delivery_count: self.count,
            is_dead_letter: self.dead_letter.is_some(),
            ..OpenOffsets::default()
        }
    }
}

schema! {
    /// The stored state of a queue. Every offset below `end` is done, unless it is open.
    pub(crate) struct QueueValue {
        /// A random number other than 0 that names this value. A save names the version that it replaces.
        version: u64;
        /// The epoch of the leader that has saved the queue; -1 if none has.
        leader_epoch: i32;
        /// The first offset that has never been delivered.
        end: i64;
        /// The leader epoch of the batch before `end`, which reveals an unclean election; -1 if unknown.
        last_epoch: i32;
        /// Three varints for each open range: its distance from the previous one, its length, and its count times 4
        /// plus its [`DeadLetter`].
        open: Bytes;
        /// The number of partitions that the topic had when the group began on it; 0 if unknown. The coordinator sets it.
        partitions: u32, tag(0);
    }
}

impl QueueValue {
    pub fn encode_ranges<'a>(ranges: impl Iterator<Item = &'a OpenRange>) -> Bytes {
        let (mut out, mut previous) = (BytesMut::new(), 0);
        for it in ranges {
            put_varint(&mut out, it.offsets.start - previous);
            put_varint(&mut out, it.offsets.end - it.offsets.start);
            put_varint(
                &mut out,
                i64::from(it.count) * 4 + it.dead_letter.map_or(0, |it| it as i64),
            );
            previous = it.offsets.end;
        }
        out.freeze()
    }

    /// Decodes the open ranges. Returns `None` if no broker can have written the value.
    pub fn ranges(&self) -> Option<Vec<OpenRange>> {
        let (mut rest, mut ranges, mut previous) = (&self.open[..], Vec::new(), 0i64);
        while !rest.is_empty() {
            let mut next = || get_varint(&mut rest).ok().filter(|it| *it >= 0);
            let start = previous.checked_add(next()?)?;
            previous = start.checked_add(next().filter(|it| *it > 0)?)?;
            let state = next()?;
            let causes = [
                None,
                Some(DeadLetter::Rejected),
                Some(DeadLetter::DeliveryLimit),
            ];
            ranges.push(OpenRange {
                offsets: start..previous,
                count: (state / 4).try_into().ok()?,
                dead_letter: *causes.get(state as usize % 4)?,
            });
        }
        (previous <= self.end).then_some(ranges)
    }
}

schema! {
    /// The content of a [`QueueMessage`]. A message has one of the four lists.
    pub(crate) struct QueueDatagram {
        /// With `saves`: the coordinator's leader epoch, as far as the sender knows. An older coordinator ignores them.
        coordinator_epoch: i32;
        /// A leader's saves, all for one partition of `__consumer_offsets`.
        saves: Vec<QueueSave>;
        /// The coordinator's responses. A coordinator that cannot decide sends none.
        saved: Vec<QueueSaved>;
        /// With `saved`: whether the coordinator's memory for groups is used up.
        is_full: bool;
        /// With the other two lists: the gateway's token for its client's request.
        token: u64;
        /// The partitions whose bounds a gateway needs, to compute the lag.
        bounds_wanted: Vec<LogBounds>;
        /// Their leader's response.
        bounds: Vec<LogBounds>;
        /// With `bounds_wanted`: the group whose open offsets the gateway needs too.
        group: Option<String>, tag(0);
        /// With `bounds`: those queues of that group that the leader has in memory.
        descriptions: Vec<QueueDescription>, tag(1);
    }

    /// The open offsets of a queue, with their holders.
    pub(crate) struct QueueDescription {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The lowest ranges.
        ranges: Vec<OpenOffsets>;
    }

    /// A compare-and-swap of one queue's value.
    pub(crate) struct QueueSave {
        /// The save's id, which rises with each save of the sending shard.
        token: u64;
        /// The group id.
        group: String;
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The version that the leader knows.
        version: u64;
        /// The new value. Without one the save only reads.
        value: Option<QueueValue>;
    }

    /// The response to a [`QueueSave`].
    pub(crate) struct QueueSaved {
        /// The token of the save.
        token: u64;
        /// The group id.
        group: String;
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The stored version. A missing value has a version of its group, or 0 while it may not be created.
        version: u64;
        /// The stored value, unless the leader has it.
        value: Option<QueueValue>;
        /// Without a stored value: whether the partition was added after the group had begun on its topic.
        is_added: bool, tag(0);
        /// Whether the group has Seedlog's defaults for its start and its isolation.
        has_safe_defaults: bool, tag(1);
    }

    /// The offsets that consumers can read in one partition.
    #[derive(Copy)]
    pub(crate) struct LogBounds {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The log start offset.
        start: i64;
        /// The high watermark; -1 in a request, and from a shard that does not lead.
        high_watermark: i64 = -1;
    }
}

impl QueueSave {
    /// The approximate size of the save, in a datagram and in a batch.
    pub fn bytes(&self) -> u64 {
        size_of::<QueueSave>() as u64 + self.heap_bytes()
    }
}

/// A datagram about the queues of share groups. Only the core can read it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct QueueMessage(pub(crate) QueueDatagram);

impl QueueMessage {
    /// The group and the partition of each queue that the message saves.
    pub fn saves(&self) -> impl Iterator<Item = (&str, PartitionId)> {
        let saves = self.0.saves.iter().filter(|it| it.value.is_some());
        saves.map(|it| (&it.group[..], it.id))
    }

    /// The same for each save or read that the message responds to.
    pub fn responses(&self) -> impl Iterator<Item = (&str, PartitionId)> {
        self.0.saved.iter().map(|it| (&it.group[..], it.id))
    }
}

impl Wire for QueueMessage {
    const TYPE: Type = QueueDatagram::TYPE;

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        QueueDatagram::read(reader).map(QueueMessage)
    }

    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }
}

/// A member of a share group on one connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Worker {
    pub group: Arc<str>,
    pub member: String,
    pub conn: ConnId,
}

/// The acknowledgements for one partition, in ascending order.
pub(crate) type Acknowledgements = Vec<(Range<i64>, AcknowledgeType)>;

/// A gateway's request to the queues of a shard.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) enum QueueRequest {
    /// The response is that of a ShareAcknowledge.
    Acknowledge {
        parts: Vec<(PartitionId, Acknowledgements)>,
        /// See [`crate::api::ShareAcknowledgeRequest::undelivered_delay_ms`].
        undelivered_delay_ms: Option<u64>,
    },
    /// The response is that of a ShareFetch. If it has records, the gateway must send [`QueueRequest::Delivered`].
    Fetch(QueueFetch),
    /// The records of these partitions have left for the worker, and the fetch's others never will. There is no response.
    Delivered(Vec<PartitionId>),
    /// Releases the locks that the member has got on this connection. There is no response.
    CloseConnection,
    /// Releases all locks of the member. There is no response.
    CloseSession { undelivered_delay_ms: Option<u64> },
}

/// One round of a ShareFetch on one shard.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct QueueFetch {
    /// The partitions in the order in which they are tried. Each says whether its session has just added it.
    pub partitions: Vec<(PartitionId, bool)>,
    /// The number of partitions that the fetch waits for on all shards.
    pub all_partitions: u32,
    pub max_records: u64,
    pub max_bytes: usize,
    /// The fetch takes a part of a batch rather than exceed `max_records`.
    pub is_record_limit: bool,
    pub takes_dead_letters: bool,
    /// If the fetch finds nothing, the shard wakes it once there is a record.
    pub may_park: bool,
}

/// What the queues of one shard hold, and what they have done since its start. The counters count offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueReport {
    /// The queues in memory.
    pub queues: u64,
    /// Their open offsets.
    pub open: u64,
    /// The bytes that count towards `max.queue.bytes`.
    pub bytes: u64,
    /// Deliveries to members, first and later ones.
    pub delivered: u64,
    /// Accepted by a member, or reported as a gap.
    pub accepted: u64,
    /// Released by a member, or by the end of its session.
    pub released: u64,
    /// Rejected by a member.
    pub rejected: u64,
    /// Released because their lock has timed out.
    pub timed_out: u64,
    /// Given up at the delivery limit.
    pub exhausted: u64,
    /// Rejected or at the delivery limit, and done without a dead letter.
    pub discarded: u64,
    /// Removed from the log before they were done.
    pub deleted: u64,
    /// Written to a dead letter topic.
    pub dead_lettered: u64,
    /// The saves that a coordinator has confirmed.
    pub saves: u64,
    /// The time that those saves took, in ns.
    pub save_nanos: u64,
}

/// Records of one queue that a share group has given up without a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Discarded {
    /// The group id.
    pub group: String,
    /// The topic's name; empty if the topic is deleted.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The smallest range that has all of the records.
    pub offsets: Range<i64>,
    /// Their number.
    pub records: u64,
    /// Whether a member has rejected them. Otherwise they have reached the delivery limit.
    pub is_rejected: bool,
}
