//! The records of share groups in `__consumer_offsets`. Members and epochs have Kafka's format. Queues have a key type of
//! Seedlog's own, which Kafka's tools skip.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::codec::{Form, Malformed, OWN_TAG, Reader, Wire, Writer};
use crate::contract::QueueValue;
use crate::group::record::{read_value, write_value};
use crate::ids::{PartitionId, Uuid};
use crate::schema;

const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const QUEUE: i16 = 10_000;
const FORMAT: (i16, Form) = (0, Form::Flexible);

schema! {
    /// The metadata and the subscription of a member.
    pub struct ShareMember {
        /// The member's rack.
        rack_id: Option<String>;
        /// See [`crate::api::Client`].
        client_id: String;
        /// See [`crate::api::Client`].
        client_host: String;
        /// The names of the subscribed topics, sorted.
        topic_names: Vec<String>;
        /// See [`crate::api::ShareGroupHeartbeatRequest::is_proxy`].
        is_proxy: bool, tag(OWN_TAG);
    }

    /// The epoch of a share group. The group exists while this key has a value.
    #[derive(Copy)]
    pub struct ShareEpoch {
        /// The group epoch.
        epoch: i32;
        /// A hash of the ids and partition counts of the subscribed topics.
        topics_hash: i64;
        /// The version of each queue that has no value. It changes when queues are deleted, so that a late save
        /// revives none.
        absent_version: u64, tag(OWN_TAG);
        /// Whether the group was created at a feature level that has Seedlog's defaults for its start and its isolation.
        has_safe_defaults: bool, tag(OWN_TAG + 1);
    }
}

/// A queue's value, and the summary of its open ranges.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredQueue {
    pub value: QueueValue,
    /// The lowest offset that is not done.
    pub start: i64,
    pub open: i64,
    pub has_dead_letters: bool,
}

impl StoredQueue {
    /// Returns `None` if no broker can have written the value.
    pub fn new(value: &QueueValue) -> Option<StoredQueue> {
        let ranges = value.ranges()?;
        Some(StoredQueue {
            start: ranges.first().map_or(value.end, |it| it.offsets.start),
            open: ranges
                .iter()
                .map(|it| it.offsets.end - it.offsets.start)
                .sum(),
            has_dead_letters: ranges.iter().any(|it| it.dead_letter.is_some()),
            value: QueueValue {
                // A slice would keep its whole datagram in memory.
                open: Bytes::copy_from_slice(&value.open),
                ..*value
            },
        })
    }
}

/// A new value for one key of a share group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareChange {
    Member(String, Option<Arc<ShareMember>>),
    Epoch(Option<ShareEpoch>),
    Queue(PartitionId, Option<StoredQueue>),
}

/// A record of a share group in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ShareRecord {
    pub(in crate::group) group: Arc<str>,
    pub(in crate::group) change: ShareChange,
}

impl fmt::Display for ShareRecord {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "share-group={:?} ", self.group)?;
        match &self.change {
            ShareChange::Queue(id, Some(StoredQueue { value, .. })) => {
                let (end, open) = (value.end, value.ranges().unwrap_or_default());
                write!(
                    out,
                    "Queue({id:?}, end={end}, leader-epoch={}, open={open:?})",
                    value.leader_epoch
                )
            }
            change => write!(out, "{change:?}"),
        }
    }
}

impl ShareRecord {
    pub(in crate::group) fn encode(&self) -> (Bytes, Option<Bytes>) {
        let (kind, value) = match &self.change {
            ShareChange::Member(_, it) => (MEMBER, write_value(it.as_deref(), FORMAT)),
            ShareChange::Epoch(it) => (EPOCH, write_value(it.as_ref(), FORMAT)),
            ShareChange::Queue(_, it) => {
                (QUEUE, write_value(it.as_ref().map(|it| &it.value), FORMAT))
            }
        };
        let mut key = Writer::new(0, Form::Classic);
        kind.write(&mut key);
        self.group.to_string().write(&mut key);
        match &self.change {
            ShareChange::Member(id, _) => id.write(&mut key),
            ShareChange::Epoch(_) => {}
            ShareChange::Queue(id, _) => {
                id.topic.write(&mut key);
                id.index.write(&mut key);
            }
        }
        (key.into_bytes(), value)
    }

    /// Decodes a record from its key and its value.
    ///
    /// # Errors
    /// If the record is of another kind of group, or this build cannot have written it.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<ShareRecord, Malformed> {
        let key = &mut Reader::new(Bytes::copy_from_slice(key), 0, Form::Classic);
        let kind = i16::read(key)?;
        let group = String::read(key)?.into();
        let change = match kind {
            MEMBER => {
                ShareChange::Member(String::read(key)?, read_value(value, FORMAT)?.map(Arc::new))
            }
            EPOCH => ShareChange::Epoch(read_value(value, FORMAT)?),
            QUEUE => {
                let id = PartitionId {
                    topic: Uuid::read(key)?,
                    index: u32::read(key)?,
                };
                let checked =
                    |it| StoredQueue::new(&it).ok_or(Malformed("a queue's ranges are invalid"));
                ShareChange::Queue(id, read_value(value, FORMAT)?.map(checked).transpose()?)
            }
            _ => return Err(Malformed("a key of an unknown type")),
        };
        Ok(ShareRecord { group, change })
    }
}
