//! The records of `__consumer_offsets`. They have Kafka's format, so that Kafka's tools can read them.
//!
//! A key is a 16-bit type, the group id and further fields, in the non-flexible encoding. A value is a 16-bit version
//! and its fields; a tombstone has no value. Types and versions follow Kafka 4.3's `GroupCoordinatorRecordHelpers`.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::{JoinGroupRequest, PartitionsById, Protocol};
use crate::codec::{read_versioned, write_versioned};
use crate::codec::{Form, Malformed, Reader, Wire, Writer, OWN_TAG};
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// A committed offset.
    pub struct OffsetValue {
        /// Offset of the next record to be read.
        offset: i64;
        /// Leader epoch of the record before it, or -1.
        leader_epoch: i32;
        /// What the client keeps with it.
        metadata: String;
        /// When it was committed, ms since 1970.
        committed_ms: i64;
        /// The topic that had its name then.
        topic_id: Uuid, tag(0);
        /// When it expires, if its client said so. Kafka has this only in a version without the topic's id.
        expires_ms: i64 = -1, tag(OWN_TAG);
    }

    /// A classic group when it was last stable or empty.
    pub struct ClassicValue {
        /// Such as `consumer`.
        protocol_type: String;
        /// Its generation.
        generation: i32;
        /// The chosen protocol.
        protocol: Option<String>;
        /// Null beside members if the assignment is not to be gone on with: a load begins a rebalance.
        leader: Option<String>;
        /// Since when it is so, ms since 1970.
        since_ms: i64;
        /// Members.
        members: Vec<ClassicMember>;
    }

    /// A member of it.
    pub struct ClassicMember {
        /// Id.
        member_id: String;
        /// Instance id of a static member.
        instance_id: Option<String>;
        /// See [`crate::api::Client`].
        client_id: String;
        /// See [`crate::api::Client`].
        client_host: String;
        /// Its rebalance timeout.
        rebalance_ms: i32;
        /// Its session timeout.
        session_ms: i32;
        /// What it offered with the chosen protocol.
        subscription: Bytes;
        /// What the leader gave it.
        assignment: Bytes;
    }

    /// The epoch of a consumer group.
    #[derive(Copy)]
    pub struct EpochValue {
        /// The epoch.
        epoch: i32;
        /// Of the ids and sizes of the topics that its members read.
        topics_hash: i64, tag(0);
    }

    /// What a member of a consumer group has said of itself.
    pub struct MemberValue {
        /// Instance id of a static member.
        instance_id: Option<String>;
        /// Where it runs.
        rack_id: Option<String>;
        /// See [`crate::api::Client`].
        client_id: String;
        /// See [`crate::api::Client`].
        client_host: String;
        /// The topics that it names, rising.
        topic_names: Vec<String>;
        /// Its regular expression.
        topic_regex: Option<String>;
        /// Its rebalance timeout.
        rebalance_ms: i32;
        /// The assignor that it prefers.
        assignor: Option<String>;
        /// Only if it speaks the classic protocol.
        classic: Option<ClassicSpeaker>, tag(0), nullable_since(0);
        /// If it has a regular expression: the principal whose rights decide what that matches.
        principal: String, tag(OWN_TAG);
        /// And the address of that client.
        address: String, tag(OWN_TAG + 1);
    }

    /// What it takes to make a classic member of it again.
    pub struct ClassicSpeaker {
        /// Its session timeout.
        session_ms: i32;
        /// What it offers.
        protocols: Vec<Protocol>;
    }

    /// For which epoch of a consumer group its target assignment was made.
    #[derive(Copy)]
    pub struct TargetEpochValue {
        /// The epoch.
        epoch: i32;
        /// When, ms since 1970.
        made_ms: i64, tag(0);
    }

    /// What a member is to have.
    pub struct TargetValue {
        /// By topic.
        topics: Vec<PartitionsById>;
    }

    /// What a member has.
    pub struct CurrentValue {
        /// Its epoch.
        epoch: i32;
        /// The one before.
        previous_epoch: i32;
        /// 0 stable, 1 it is yet to revoke partitions, 2 it waits for some that others have.
        state: i8;
        /// What it may have.
        assigned: Vec<HeldPartitions>;
        /// What it is to give up.
        revoking: Vec<HeldPartitions>;
    }

    /// Partitions of one topic that a member has.
    pub struct HeldPartitions {
        /// The topic.
        topic_id: Uuid;
        /// Indexes.
        partitions: Vec<i32>;
        /// For each, the member's epoch when it got it (KIP-1251).
        epochs: Option<Vec<i32>>, tag(0);
    }
}

impl ClassicMember {
    /// As it states itself when it joins.
    pub(super) fn of(request: &JoinGroupRequest) -> ClassicMember {
        ClassicMember {
            member_id: request.member_id.clone(),
            instance_id: request.group_instance_id.clone(),
            client_id: request.client.id.clone(),
            client_host: request.client.host.clone(),
            rebalance_ms: match request.rebalance_timeout_ms {
                ..0 => request.session_timeout_ms,
                asked => asked,
            },
            session_ms: request.session_timeout_ms,
            ..ClassicMember::default()
        }
    }
}

/// One key of a group gets a value, or loses it.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Of a topic's name and a partition index.
    Offset(Arc<str>, i32, Option<OffsetValue>),
    /// All of a classic group.
    Classic(Option<Arc<ClassicValue>>),
    /// A consumer group is there while it has this.
    Epoch(Option<EpochValue>),
    /// Of a member.
    Member(String, Option<Arc<MemberValue>>),
    /// Of the target assignment as a whole.
    TargetEpoch(Option<TargetEpochValue>),
    /// Of a member.
    Target(String, Option<TargetValue>),
    /// Of a member.
    Current(String, Option<CurrentValue>),
}

/// One record.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The group's id.
    pub group: Arc<str>,
    /// What changes of it.
    pub change: Change,
}

const OFFSET: (i16, Form) = (4, Form::Flexible);
const CLASSIC: (i16, Form) = (3, Form::Classic);
const CONSUMER: (i16, Form) = (0, Form::Flexible);

fn write_value(value: Option<&impl Wire>, format: (i16, Form)) -> Option<Bytes> {
    value.map(|it| write_versioned(it, format))
}

fn read_value<T: Wire>(bytes: Option<&[u8]>, format: (i16, Form)) -> Result<Option<T>, Malformed> {
    bytes.map(|it| read_versioned(it, format)).transpose()
}

impl Record {
    /// Its key and its value.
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

    /// The way back.
    ///
    /// # Errors
    /// If this build cannot have written it.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Malformed> {
        let key = &mut Reader::new(Bytes::copy_from_slice(key), 0, Form::Classic);
        let (kind, group) = (i16::read(key)?, String::read(key)?.into());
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
