//! The records of the metadata log and their encoding: a type, a version, and the fields of that version.
//!
//! To add a field, raise the record's version in the table below, and declare the field `since` that version with a
//! default for older records. A record is written at the lowest version that can hold it. The controller writes what an
//! older build cannot read only once the cluster's feature level ([`LEVEL`]) allows it.

use bytes::Bytes;

use super::config_keys::{sets_ignored, IGNORED_SINCE};
use super::security_records::{
    AuthorizerRecord, CredentialRecord, QuotaRecord, RemoveCredentialRecord, SaltKeyRecord,
    SECURITY_SINCE,
};
use crate::api::{AclBinding, Listener};
use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::config::LISTENERS_SINCE;
use crate::ids::{NodeId, Uuid};
use crate::schema;

/// The highest level of the feature `seedlog.version` that this build has. docs/formats.md says what each brings.
pub const LEVEL: i16 = 6;
/// The level from which the cluster serves transactions.
pub const TRANSACTIONS_SINCE: i16 = 5;
/// The level from which the metadata remembers the leader epochs of deleted topics.
pub(crate) const DELETED_EPOCH_SINCE: i16 = 4;
/// The name of the feature whose levels these are.
pub const FEATURE: &str = "seedlog.version";
/// Kafka's feature for the protocol of transactions (KIP-890). It follows [`FEATURE`], and cannot be set.
pub const TRANSACTION_FEATURE: &str = "transaction.version";

schema! {
    /// A broker has started.
    pub struct RegisterBrokerRecord {
        /// Which.
        node: NodeId;
        /// Its data folder: with another one it is a new replica.
        directory: Uuid;
        /// Its starts on that folder, from 1.
        incarnation: i32;
    }

    /// The process of a broker in a cluster: it has registered, is fenced, or is so no more.
    pub struct MemberRecord {
        /// The broker.
        node: NodeId;
        /// See [`crate::contract::peer::Address`].
        incarnation: u64;
        /// Its shards with partitions.
        shards: u16;
        /// Where clients reach it.
        host: String;
        /// And on which port.
        port: u16;
        /// The offset at which it was fenced, which it must have read to come back; -1 if it is not.
        fenced_at: i64;
        /// Its `broker.rack`.
        rack: Option<String>, since(2);
        /// Where it listens for peers.
        peer_address: String, since(2);
        /// It may hold replicas.
        is_broker: bool = true, since(2);
        /// The offset at which it last came with another folder, or an older copy; else 0.
        replaced_at: i64, since(2);
        /// See [`crate::contract::peer::Registration::listeners`].
        listeners: Vec<Listener>, since(3);
    }

    /// The cluster has another feature level (KIP-584). Without this record it has level 1.
    pub struct LevelRecord {
        /// See [`LEVEL`].
        level: i16;
    }

    /// A node has left the cluster for good.
    pub struct UnregisterRecord {
        /// Which.
        node: NodeId;
    }

    /// A broker leads the quorum of a cluster. It is the first record of each epoch (Raft, 5.4.2) and the last of each
    /// snapshot, so an image without it is not whole.
    pub struct ControllerRecord {
        /// The broker.
        node: NodeId;
        /// The epoch.
        epoch: i32;
    }

    /// Producer ids were given out.
    pub struct ProducerIdsRecord {
        /// First id not given out.
        next: i64;
    }

    /// A topic was created, or has other configs.
    pub struct TopicRecord {
        /// Id.
        id: Uuid;
        /// Name.
        name: String;
        /// Configs set.
        configs: Vec<ConfigEntry>;
    }

    /// All brokers, one, or a group, have other configs.
    pub struct ConfigsRecord {
        /// [`crate::api::RESOURCE_BROKER`] or [`crate::api::RESOURCE_GROUP`].
        resource_type: i8;
        /// The group's id, or the broker's; empty for all brokers.
        name: String;
        /// All that is set.
        configs: Vec<ConfigEntry>;
    }

    /// A config that was set.
    pub struct ConfigEntry {
        /// Name.
        key: String;
        /// Value.
        value: String;
    }

    /// Adjacent partitions are new or have changed. Kafka has a record for each; with one for all that are alike,
    /// the metadata of one broker does not grow with them.
    pub struct PartitionsRecord {
        /// Topic.
        topic: Uuid;
        /// Index of the first; all before it exist.
        first: u32;
        /// How many.
        count: u32;
        /// What each of them is.
        state: PartitionState;
    }

    /// Where a partition lives (Kafka's `PartitionRegistration`).
    pub struct PartitionState {
        /// Brokers that hold it, the preferred leader first.
        replicas: Vec<NodeId>;
        /// Those that are in sync.
        isr: Vec<NodeId>;
        /// Those that are not, and hold all that is committed (KIP-966).
        elr: Vec<NodeId>;
        /// -1 if there is none.
        leader: NodeId;
        /// Rises with every new leadership.
        leader_epoch: i32;
        /// Rises with every change.
        partition_epoch: i32;
        /// The replicas that it is to have, while it is reassigned (KIP-455); else empty.
        target: Vec<NodeId>, since(2);
        /// So many of `replicas`, at their end, are added by that.
        adding: u16, since(2);
        /// Metadata up to this offset knows nothing of the last of those; else 0.
        added_at: i64, since(2);
        /// Its last unclean election.
        loss: Option<DataLoss>, since(2);
    }

    /// An operator has had a replica elected that may lack committed records. All other logs from before are void.
    #[derive(Copy)]
    pub struct DataLoss {
        /// Metadata up to this offset knows nothing of it.
        offset: i64;
        /// Whose log counts.
        leader: NodeId;
        /// Its first epoch.
        leader_epoch: i32;
    }

    /// In a snapshot: what the deletions before it have left.
    pub struct DeletedEpochRecord {
        /// The highest leader epoch that a partition of a deleted topic had.
        leader_epoch: i32;
    }

    /// The transaction coordinators have their topic. From now on any log may hold transactions, which older builds
    /// would misread. They cannot read this record, and so refuse the directory.
    pub struct TransactionsRecord {
        /// The topic's id.
        topic: Uuid;
    }

    /// A topic was deleted.
    pub struct RemoveTopicRecord {
        /// Topic.
        id: Uuid;
    }
}

impl ConfigEntry {
    /// Bytes of the record that sets these on something of this name, to within a few.
    pub fn bytes(name: &str, configs: &[ConfigEntry]) -> u64 {
        let configs: usize = configs
            .iter()
            .map(|it| 8 + it.key.len() + it.value.len())
            .sum();
        (30 + name.len() + configs) as u64
    }
}

/// The value of this key, if it is set.
pub fn value_of<'a>(configs: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    configs
        .iter()
        .find(|it| it.key == key)
        .map(|it| &it.value[..])
}

impl PartitionsRecord {
    /// The index after its last.
    pub fn end(&self) -> u32 {
        self.first.saturating_add(self.count)
    }
}

impl PartitionState {
    /// The replicas that it had before the reassignment that is under way; all, if none is.
    pub fn former_replicas(&self) -> &[NodeId] {
        &self.replicas[..self.replicas.len().saturating_sub(self.adding.into())]
    }

    /// The others.
    pub fn added_replicas(&self) -> &[NodeId] {
        &self.replicas[self.former_replicas().len()..]
    }

    /// Those that it has afterwards.
    pub fn final_replicas(&self) -> &[NodeId] {
        if self.target.is_empty() {
            &self.replicas
        } else {
            &self.target
        }
    }

    /// It has these and no others, and does not move.
    pub(crate) fn set_replicas(&mut self, replicas: Vec<NodeId>) {
        self.isr.retain(|it| replicas.contains(it));
        self.elr.retain(|it| replicas.contains(it));
        (self.replicas, self.target, self.adding, self.added_at) = (replicas, Vec::new(), 0, 0);
    }

    /// The most preferred replica of the ISR; -1 if that is empty.
    pub(crate) fn first_in_sync(&self) -> NodeId {
        self.replicas
            .iter()
            .copied()
            .find(|it| self.isr.contains(it))
            .unwrap_or(NodeId::NONE)
    }

    /// A new partition on one broker.
    pub fn alone(leader: NodeId, leader_epoch: i32) -> PartitionState {
        PartitionState {
            replicas: vec![leader],
            isr: vec![leader],
            leader,
            leader_epoch,
            ..PartitionState::default()
        }
    }
}

/// The first version that loses nothing of this record.
fn lowest_version<T: Wire + PartialEq>(record: &T, newest: u8) -> u8 {
    let holds = |version: &u8| {
        let mut writer = Writer::new((*version).into(), Form::Stored);
        record.write(&mut writer);
        T::read(&mut Reader::new(
            writer.into_bytes(),
            (*version).into(),
            Form::Stored,
        ))
        .is_ok_and(|it| it == *record)
    };
    (1..newest).find(holds).unwrap_or(newest)
}

/// A record that needs its version: no build writes one at a higher.
fn read_at_lowest<T: Wire + PartialEq>(reader: &mut Reader, version: u8) -> Result<T, Malformed> {
    let record = T::read(reader)?;
    match lowest_version(&record, version) == version {
        true => Ok(record),
        false => Err(Malformed("a record of a higher version than it needs")),
    }
}

macro_rules! records {
    ($($name:ident($record:ident) = $kind:literal, version($version:literal);)*) => {
        /// One change of the metadata.
        #[derive(Clone, Debug, PartialEq, Hash)]
        pub enum Record {
            $(#[doc = concat!("Kind ", $kind, ", up to version ", $version, ".")] $name($record),)*
        }

        impl Record {
            fn write(&self, writer: &mut Writer) {
                match self {$(
                    Record::$name(record) => {
                        let version = lowest_version(record, $version);
                        writer.raw(&[$kind, version]);
                        writer.switch(version.into(), Form::Stored);
                        record.write(writer);
                    }
                )*}
            }

            fn read(reader: &mut Reader) -> Result<Record, Malformed> {
                let (kind, version) = (u8::read(reader)?, u8::read(reader)?);
                reader.switch(version.into(), Form::Stored);
                match (kind, version) {
                    $(($kind, 1..=$version) => read_at_lowest(reader, version).map(Record::$name),)*
                    _ => Err(Malformed("a record of an unknown kind or version")),
                }
            }
        }
    };
}

records! {
    RegisterBroker(RegisterBrokerRecord) = 1, version(1);
    ProducerIds(ProducerIdsRecord) = 2, version(1);
    Topic(TopicRecord) = 3, version(1);
    Partitions(PartitionsRecord) = 4, version(2);
    RemoveTopic(RemoveTopicRecord) = 5, version(1);
    Configs(ConfigsRecord) = 6, version(1);
    Member(MemberRecord) = 7, version(3);
    Controller(ControllerRecord) = 8, version(1);
    Level(LevelRecord) = 9, version(1);
    Unregister(UnregisterRecord) = 10, version(1);
    DeletedEpoch(DeletedEpochRecord) = 11, version(1);
    Credential(CredentialRecord) = 12, version(1);
    RemoveCredential(RemoveCredentialRecord) = 13, version(1);
    SaltKey(SaltKeyRecord) = 14, version(1);
    Acl(AclBinding) = 15, version(1);
    RemoveAcl(AclBinding) = 16, version(1);
    Quota(QuotaRecord) = 17, version(1);
    Authorizer(AuthorizerRecord) = 18, version(1);
    Transactions(TransactionsRecord) = 19, version(1);
}

impl Record {
    /// The lowest feature level whose builds read it.
    pub fn level(&self) -> i16 {
        let configs = match self {
            Record::Topic(it) => &it.configs[..],
            Record::Configs(it) => &it.configs,
            Record::Member(it) if !it.listeners.is_empty() => return LISTENERS_SINCE,
            Record::DeletedEpoch(_) => return DELETED_EPOCH_SINCE,
            Record::Transactions(_) => return TRANSACTIONS_SINCE,
            Record::Credential(_)
            | Record::RemoveCredential(_)
            | Record::SaltKey(_)
            | Record::Acl(_)
            | Record::RemoveAcl(_)
            | Record::Quota(_)
            | Record::Authorizer(_) => return SECURITY_SINCE,
            _ => &[],
        };
        if configs.iter().any(|it| sets_ignored(&it.key, &it.value)) {
            return IGNORED_SINCE;
        }
        match encode_records(std::slice::from_ref(self))[..] {
            [..=8, 1, ..]
                if configs
                    .iter()
                    .all(|it| !it.key.contains(".replication.throttled.")) =>
            {
                1
            }
            _ => 2,
        }
    }
}

/// The bytes of records that take effect together.
pub fn encode_records(records: &[Record]) -> Bytes {
    let mut writer = Writer::new(0, Form::Stored);
    records.iter().for_each(|record| record.write(&mut writer));
    writer.into_bytes()
}

/// Read records back; `None` for bytes that neither this build nor an older one wrote.
pub fn decode_records(bytes: Bytes) -> Option<Vec<Record>> {
    let mut reader = Reader::new(bytes, 0, Form::Stored);
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        records.push(Record::read(&mut reader).ok()?);
    }
    Some(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_bytes_mean_the_same_record_of_version_2() {
        let member = Record::Member(MemberRecord {
            replaced_at: 1,
            ..MemberRecord::default()
        });
        let partitions = [(None, 1), (Some(DataLoss::default()), 0)].map(|(loss, adding)| {
            let state = PartitionState {
                loss,
                adding,
                ..PartitionState::default()
            };
            Record::Partitions(PartitionsRecord {
                state,
                ..PartitionsRecord::default()
            })
        });
        for record in partitions.into_iter().chain([member]) {
            let written = encode_records(std::slice::from_ref(&record));
            assert_eq!(
                (written[1], decode_records(written.clone())),
                (2, Some(vec![record]))
            );
            for (at, byte) in (0..written.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
                let mut bytes = written.to_vec();
                bytes[at] = byte;
                if let Some(read) = decode_records(bytes.clone().into()) {
                    assert_eq!(encode_records(&read), bytes, "{byte} at {at}");
                }
            }
        }
    }

    /// A round trip does not see what changes in both directions at once.
    #[test]
    fn records_that_are_on_disks_keep_their_meaning() {
        let id = Uuid(*b"0123456789abcdef");
        let numbers = [7, 8, 1, 1, 1, 2, 1, 3, 4, 5, 6]
            .map(i32::to_be_bytes)
            .concat();
        let stored: [&[u8]; 7] = [
            b"\x01\x01\0\0\0\x030123456789abcdef\0\0\0\x02",
            b"\x02\x01\0\0\0\0\0\0\0\x09",
            b"\x03\x010123456789abcdef\0\0\0\x01a\0\0\0\x01\0\0\0\x01k\0\0\0\x01v",
            b"\x04\x010123456789abcdef",
            &numbers,
            b"\x05\x010123456789abcdef",
            b"\x06\x01\x20\0\0\0\x01g\0\0\0\x01\0\0\0\x01k\0\0\0\x01v",
        ];
        let [replicas, isr, elr] = [1, 2, 3].map(|node| vec![NodeId(node)]);
        let state = PartitionState {
            replicas,
            isr,
            elr,
            leader: NodeId(4),
            leader_epoch: 5,
            partition_epoch: 6,
            ..PartitionState::default()
        };
        let configs = vec![ConfigEntry {
            key: "k".into(),
            value: "v".into(),
        }];
        let records = vec![
            Record::RegisterBroker(RegisterBrokerRecord {
                node: NodeId(3),
                directory: id,
                incarnation: 2,
            }),
            Record::ProducerIds(ProducerIdsRecord { next: 9 }),
            Record::Topic(TopicRecord {
                id,
                name: "a".into(),
                configs: configs.clone(),
            }),
            Record::Partitions(PartitionsRecord {
                topic: id,
                first: 7,
                count: 8,
                state,
            }),
            Record::RemoveTopic(RemoveTopicRecord { id }),
            Record::Configs(ConfigsRecord {
                resource_type: 32,
                name: "g".into(),
                configs,
            }),
        ];
        let bytes = Bytes::from(stored.concat());
        assert_eq!(decode_records(bytes.slice(..bytes.len() - 1)), None);
        assert_eq!(
            decode_records(encode_records(&records)).as_ref(),
            Some(&records)
        );
        assert_eq!(decode_records(bytes), Some(records));
    }
}
