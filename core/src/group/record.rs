//! The records of `__consumer_offsets`. They have Kafka's format, so that Kafka's tools can read them.
//!
//! A key is a 16-bit type, the group id and further fields, in the non-flexible encoding. A value is a 16-bit version
//! and its fields; a tombstone has no value. Types and versions follow Kafka 4.3's `GroupCoordinatorRecordHelpers`.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::{JoinGroupRequest, PartitionsById, Protocol};
use crate::codec::{Form, Malformed, OWN_TAG, Reader, Wire, Writer};
use crate::codec::{read_versioned, write_versioned};
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// A committed offset.
    pub struct OffsetValue {
        /// The offset of the next record to read.
        offset: i64;
        /// The leader epoch of the record before that offset, or -1.
        leader_epoch: i32;
        /// The metadata string that the client stores with the offset.
        metadata: String;
        /// The time of the commit, in ms since 1970.
        committed_ms: i64;
        /// The id that the topic had at the commit.
        topic_id: Uuid, tag(0);
        /// The expiry time that the client set, in ms since 1970, or -1. Kafka has it only in a version without ids.
        expires_ms: i64 = -1, tag(OWN_TAG);
    }

    /// A classic group, as of its last record: usually the last time it was stable or empty.
    pub struct ClassicValue {
        /// The protocol type, such as `consumer`.
        protocol_type: String;
        /// The generation id.
        generation: i32;
        /// The chosen protocol.
        protocol: Option<String>;
        /// The leader's member id. Null in a group with members means that a load must start a rebalance.
        leader: Option<String>;
        /// The time of this state, in ms since 1970.
        since_ms: i64;
        /// The members.
        members: Vec<ClassicMember>;
    }

    /// A member of a classic group.
    pub struct ClassicMember {
        /// The member id.
        member_id: String;
        /// The instance id of a static member.
        instance_id: Option<String>;
        /// See [`crate::api::Client`].
        client_id: String;
        /// See [`crate::api::Client`].
        client_host: String;
        /// The rebalance timeout, in ms.
        rebalance_ms: i32;
        /// The session timeout, in ms.
        session_ms: i32;
        /// The member's metadata for the chosen protocol.
        subscription: Bytes;
        /// The assignment that the leader gave the member.
        assignment: Bytes;
    }

    /// The epoch of a consumer group.
    #[derive(Copy)]
    pub struct EpochValue {
        /// The group epoch.
        epoch: i32;
        /// A hash of the ids and partition counts of the subscribed topics.
        topics_hash: i64, tag(0);
    }

    /// The metadata and the subscription of a member of a consumer group.
    pub struct MemberValue {
        /// The instance id of a static member.
        instance_id: Option<String>;
        /// The member's rack.
        rack_id: Option<String>;
        /// See [`crate::api::Client`].
        client_id: String;
        /// See [`crate::api::Client`].
        client_host: String;
        /// The names of the subscribed topics, sorted.
        topic_names: Vec<String>;
        /// The subscribed regular expression.
        topic_regex: Option<String>;
        /// The rebalance timeout, in ms.
        rebalance_ms: i32;
        /// The server-side assignor that the member prefers.
        assignor: Option<String>;
        /// The metadata of a member that uses the classic protocol; otherwise null.
        classic: Option<ClassicSpeaker>, tag(0), nullable_since(0);
        /// For a member with a regular expression, the principal whose ACLs limit the matched topics.
        principal: String, tag(OWN_TAG);
        /// The client address that those ACLs are checked with.
        address: String, tag(OWN_TAG + 1);
    }

    /// The metadata of a classic member in a consumer group, which a downgrade needs.
    pub struct ClassicSpeaker {
        /// The session timeout, in ms.
        session_ms: i32;
        /// The protocols that the member supports.
        protocols: Vec<Protocol>;
    }

    /// The metadata of a consumer group's target assignment.
    #[derive(Copy)]
    pub struct TargetEpochValue {
        /// The group epoch that the assignment was computed for.
        epoch: i32;
        /// The time of the computation, in ms since 1970.
        made_ms: i64, tag(0);
    }

    /// The target assignment of one member.
    pub struct TargetValue {
        /// The partitions, by topic.
        topics: Vec<PartitionsById>;
    }

    /// The current assignment of one member.
    pub struct CurrentValue {
        /// The member epoch.
        epoch: i32;
        /// The previous member epoch.
        previous_epoch: i32;
        /// The member's state: 0 is stable, 1 must revoke partitions, 2 waits for partitions that other members own.
        state: i8;
        /// The assigned partitions.
        assigned: Vec<HeldPartitions>;
        /// The partitions that the member must revoke.
        revoking: Vec<HeldPartitions>;
    }

    /// The partitions of one topic that a member owns.
    pub struct HeldPartitions {
        /// The topic id.
        topic_id: Uuid;
        /// The partition indexes.
        partitions: Vec<i32>;
        /// For each partition, the member epoch at which it was assigned (KIP-1251).
        epochs: Option<Vec<i32>>, tag(0);
    }
}

impl ClassicMember {
    /// Builds a member from its JoinGroup, without a subscription or an assignment.
    pub(super) fn of(request: &JoinGroupRequest) -> ClassicMember {
        ClassicMember {
            member_id: request.member_id.clone(),
            instance_id: request.group_instance_id.clone(),
            client_id: request.client.id.clone(),
            client_host: request.client.host.clone(),
            rebalance_ms: match request.rebalance_timeout_ms {
                ..0 => request.session_timeout_ms,
                requested => requested,
            },
            session_ms: request.session_timeout_ms,
            ..ClassicMember::default()
        }
    }
}

/// A new value for one key of a group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// The committed offset for a topic name and a partition index.
    Offset(Arc<str>, i32, Option<OffsetValue>),
    /// The whole state of a classic group.
    Classic(Option<Arc<ClassicValue>>),
    /// The group epoch. A consumer group exists while this key has a value.
    Epoch(Option<EpochValue>),
    /// The metadata of the member with this id.
    Member(String, Option<Arc<MemberValue>>),
    /// The metadata of the target assignment.
    TargetEpoch(Option<TargetEpochValue>),
    /// The target assignment of the member with this id.
    Target(String, Option<TargetValue>),
    /// The current assignment of the member with this id.
    Current(String, Option<CurrentValue>),
}

/// One record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The group's id.
    pub group: Arc<str>,
    /// The change to the group.
    pub change: Change,
}

const OFFSET: (i16, Form) = (4, Form::Flexible);
const CLASSIC: (i16, Form) = (3, Form::Classic);
const CONSUMER: (i16, Form) = (0, Form::Flexible);

pub(super) fn write_value(value: Option<&impl Wire>, format: (i16, Form)) -> Option<Bytes> {
    value.map(|it| write_versioned(it, format))
}

pub(super) fn read_value<T: Wire>(
    bytes: Option<&[u8]>,
    format: (i16, Form),
) -> Result<Option<T>, Malformed> {
    bytes.map(|it| read_versioned(it, format)).transpose()
}

impl Record {
    /// Encodes the record as a key and a value.
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let (kind, name, value): (i16, Option<&str>, _) = match &self.change {
            Change::Offset(topic, _, it) => (1, Some(topic), write_value(it.as_ref(), OFFSET)),
            Change::Classic(it) => (2, None, write_value(it.as_deref(), CLASSIC)),
            Change::Epoch(it) => (3, None, write_value(it.as_ref(), CONSUMER)),
            Change::Member(id, it) => (5, Some(id), write_value(it.as_deref(), CONSUMER)),
            Change::TargetEpoch(it) => (6, None, write_value(it.as_ref(), CONSUMER)),
            Change::Target(id, it) => (7, Some(id), write_value(it.as_ref(), CONSUMER)),
            Change::Current(id, it) => (8, Some(id), write_value(it.as_ref(), CONSUMER)),
        };
        let mut key = Writer::new(0, Form::Classic);
        kind.write(&mut key);
        for text in [&*self.group].into_iter().chain(name) {
            text.to_string().write(&mut key);
        }
        if let Change::Offset(_, index, _) = &self.change {
            index.write(&mut key);
        }
        (key.into_bytes(), value)
    }

    /// Decodes a record from its key and its value.
    ///
    /// # Errors
    /// If this build cannot have written the record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Malformed> {
        let key = &mut Reader::new(Bytes::copy_from_slice(key), 0, Form::Classic);
        let kind = i16::read(key)?;
        let group = String::read(key)?.into();
        let change = match kind {
            1 => Change::Offset(
                String::read(key)?.into(),
                i32::read(key)?,
                read_value(value, OFFSET)?,
            ),
            2 => Change::Classic(read_value(value, CLASSIC)?.map(Arc::new)),
            3 => Change::Epoch(read_value(value, CONSUMER)?),
            5 => Change::Member(
                String::read(key)?,
                read_value(value, CONSUMER)?.map(Arc::new),
            ),
            6 => Change::TargetEpoch(read_value(value, CONSUMER)?),
            7 => Change::Target(String::read(key)?, read_value(value, CONSUMER)?),
            8 => Change::Current(String::read(key)?, read_value(value, CONSUMER)?),
            _ => return Err(Malformed("a key of an unknown type")),
        };
        Ok(Record { group, change })
    }
}
