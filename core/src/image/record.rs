//! The records of the metadata log and their encoding: a type, a version, and the fields of that version.
//!
//! To add a field, raise the record's version in the table below, and declare the field `since` that version with a
//! default for older records. A record is written at the lowest version that can hold it. The controller writes what an
//! older build cannot read only once the cluster's feature level ([`LEVEL`]) allows it.

use bytes::Bytes;

use super::config_keys::{IGNORED_SINCE, sets_ignored};
use super::mirror::{MIRROR_SINCE, MIRROR_SOURCE};
use super::security_records::{
    AuthorizerRecord, CredentialRecord, QuotaRecord, RemoveCredentialRecord, SECURITY_SINCE,
    SaltKeyRecord,
};
use crate::api::{AclBinding, Listener, RESOURCE_BROKER};
use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::config::LISTENERS_SINCE;
use crate::ids::{NodeId, Uuid};
use crate::schema;

/// The highest level of the feature `seedlog.version` that this build supports. docs/upgrades.md describes each level.
pub const LEVEL: i16 = 10;
/// The level from which share groups have dead letters by default, and new ones have Seedlog's start and isolation.
pub(crate) const QUEUE_DEFAULTS_SINCE: i16 = 10;
/// The level from which topics grow to three replicas.
pub(crate) const GROWTH_SINCE: i16 = 10;
/// The level from which the metadata may hold the backoff of share groups, and all configs of KIP-1191.
pub(crate) const BACKOFF_SINCE: i16 = 8;
/// The level from which a topic may be tiered.
pub(crate) const TIERING_SINCE: i16 = 8;
/// The level from which the cluster serves share groups.
pub const SHARE_GROUPS_SINCE: i16 = 7;
/// The level from which the cluster serves transactions.
pub const TRANSACTIONS_SINCE: i16 = 5;
/// The level from which the metadata remembers the leader epochs of deleted topics.
pub(crate) const DELETED_EPOCH_SINCE: i16 = 4;
/// The name of the feature whose levels these are.
pub const FEATURE: &str = "seedlog.version";
/// Kafka's feature for the protocol of transactions (KIP-890). It follows [`FEATURE`], and cannot be set.
pub const TRANSACTION_FEATURE: &str = "transaction.version";
/// Kafka's feature for share groups (KIP-932). It is 1 at [`SHARE_GROUPS_SINCE`], and 2 at later levels.
pub const SHARE_FEATURE: &str = "share.version";
/// The name of a pseudo broker resource whose configs list the features that have left records in other logs. No
/// request can name it.
pub(crate) const USED_FEATURES: &str = "features";

schema! {
    /// A broker has started.
    pub struct RegisterBrokerRecord {
        /// The broker.
        node: NodeId;
        /// The broker's data directory. With another directory, the broker counts as a new replica.
        directory: Uuid;
        /// The start counter of that directory, from 1.
        incarnation: i32;
    }

    /// A broker's process has registered, was fenced, or was unfenced.
    pub struct MemberRecord {
        /// The broker.
        node: NodeId;
        /// See [`crate::contract::peer::Address`].
        incarnation: u64;
        /// The number of the broker's shards with partitions.
        shards: u16;
        /// The host that clients connect to.
        host: String;
        /// The port that clients connect to.
        port: u16;
        /// The offset at which the broker was fenced, which it must apply before it is unfenced; -1 if it is unfenced.
        fenced_at: i64;
        /// The broker's `broker.rack`.
        rack: Option<String>, since(2);
        /// The address at which the broker listens for peers.
        peer_address: String, since(2);
        /// Whether the node may hold replicas.
        is_broker: bool = true, since(2);
        /// The offset at which the broker last registered with another data directory or an older copy; else 0.
        replaced_at: i64, since(2);
        /// See [`crate::contract::peer::Registration::listeners`].
        listeners: Vec<Listener>, since(3);
    }

    /// The cluster's feature level has changed (KIP-584). Without this record the level is 1.
    pub struct LevelRecord {
        /// See [`LEVEL`].
        level: i16;
    }

    /// A node has left the cluster for good.
    pub struct UnregisterRecord {
        /// The node.
        node: NodeId;
    }

    /// A broker has become the leader of the metadata quorum. This is the first record of each epoch (Raft, 5.4.2) and
    /// the last of each snapshot, so an image without it is incomplete.
    pub struct ControllerRecord {
        /// The broker.
        node: NodeId;
        /// The epoch.
        epoch: i32;
    }

    /// A block of producer ids was allocated.
    pub struct ProducerIdsRecord {
        /// The first id that is not allocated yet.
        next: i64;
    }

    /// A topic was created, or its configs have changed.
    pub struct TopicRecord {
        /// The topic's id.
        id: Uuid;
        /// The topic's name.
        name: String;
        /// All configs that are set on the topic.
        configs: Vec<ConfigEntry>;
        /// Whether the topic was created without a replication factor, where no setting gave one.
        has_default_factor: bool, since(2);
        /// Whether an operator has chosen fewer than three replicas since, and the cluster has had three brokers ever since.
        is_shrunk: bool, since(2);
    }

    /// The configs of all brokers, of one broker or of a group have changed.
    pub struct ConfigsRecord {
        /// [`crate::api::RESOURCE_BROKER`] or [`crate::api::RESOURCE_GROUP`].
        resource_type: i8;
        /// The group's id, or the broker's; empty for all brokers.
        name: String;
        /// All configs that are set on the resource.
        configs: Vec<ConfigEntry>;
    }

    /// A config that was set.
    pub struct ConfigEntry {
        /// The config's name.
        key: String;
        /// The config's value.
        value: String;
    }

    /// Adjacent partitions with the same state are new or have changed. Kafka has a record for each partition. With one
    /// record for a range, the metadata of a single broker does not grow with the number of partitions.
    pub struct PartitionsRecord {
        /// The topic's id.
        topic: Uuid;
        /// The index of the first partition. All partitions before it exist.
        first: u32;
        /// The number of partitions.
        count: u32;
        /// The state of each of these partitions.
        state: PartitionState;
    }

    /// A partition's replicas, leader and epochs (Kafka's `PartitionRegistration`).
    pub struct PartitionState {
        /// The brokers that hold a replica, the preferred leader first.
        replicas: Vec<NodeId>;
        /// The in-sync replicas.
        isr: Vec<NodeId>;
        /// The eligible leader replicas, which are outside the ISR but hold all committed records (KIP-966).
        elr: Vec<NodeId>;
        /// The leader; -1 if there is none.
        leader: NodeId;
        /// The leader epoch, which rises with every new leadership.
        leader_epoch: i32;
        /// The partition epoch, which rises with every change.
        partition_epoch: i32;
        /// The target replicas of the reassignment in progress (KIP-455); else empty.
        target: Vec<NodeId>, since(2);
        /// The number of replicas, at the end of `replicas`, that the reassignment adds.
        adding: u16, since(2);
        /// The offset at which the reassignment last added a replica, or 0. Metadata up to it lacks that replica.
        added_at: i64, since(2);
        /// The partition's last unclean election.
        loss: Option<DataLoss>, since(2);
    }

    /// An operator's unclean election of a replica that may lack committed records. It voids all other earlier logs.
    #[derive(Copy)]
    pub struct DataLoss {
        /// The offset of the election. Metadata up to this offset does not contain it.
        offset: i64;
        /// The elected replica, whose log stays valid.
        leader: NodeId;
        /// The first leader epoch of that replica after the election.
        leader_epoch: i32;
    }

    /// In a snapshot: the leader epoch that the metadata remembers of the topics deleted before it.
    pub struct DeletedEpochRecord {
        /// The highest leader epoch that a partition of a deleted topic had.
        leader_epoch: i32;
    }

    /// The topic of the transaction coordinators was created. From now on any log may hold transactions, which older
    /// builds would misread. Those builds cannot read this record, and so refuse the data directory.
    pub struct TransactionsRecord {
        /// The topic's id.
        topic: Uuid;
    }

    /// A topic was deleted.
    pub struct RemoveTopicRecord {
        /// The topic's id.
        id: Uuid;
    }
}

/// The resource types of the records in `archives.rs`.
pub(super) const RESOURCE_ARCHIVE: i8 = 100;
pub(super) const RESOURCE_POINTER: i8 = 101;

impl ConfigsRecord {
    /// Whether the record holds an archive or a pointer, and no configs.
    pub(crate) fn is_of_archives(&self) -> bool {
        matches!(self.resource_type, RESOURCE_ARCHIVE | RESOURCE_POINTER)
    }

    pub(crate) fn of_broker(name: &str, configs: Vec<ConfigEntry>) -> ConfigsRecord {
        ConfigsRecord {
            resource_type: RESOURCE_BROKER,
            name: name.into(),
            configs,
        }
    }
}

impl ConfigEntry {
    /// Returns the approximate bytes of the record that sets `configs` on a resource of this name.
    pub fn bytes(name: &str, configs: &[ConfigEntry]) -> u64 {
        let each = configs.iter().map(|it| 8 + it.key.len() + it.value.len());
        (30 + name.len() + each.sum::<usize>()) as u64
    }
}

/// The value of this key, if it is set.
pub fn value_of<'a>(configs: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    Some(&configs.iter().find(|it| it.key == key)?.value)
}

impl PartitionsRecord {
    /// Returns the index after the last partition of the range.
    pub fn end(&self) -> u32 {
        self.first.saturating_add(self.count)
    }
}

impl PartitionState {
    /// Returns the replicas from before the reassignment in progress, or all replicas if there is none.
    pub fn former_replicas(&self) -> &[NodeId] {
        &self.replicas[..self.replicas.len().saturating_sub(self.adding.into())]
    }

    /// Returns the replicas that the reassignment in progress adds.
    pub fn added_replicas(&self) -> &[NodeId] {
        &self.replicas[self.former_replicas().len()..]
    }

    /// Returns the replicas after the reassignment in progress, or all replicas if there is none.
    pub fn final_replicas(&self) -> &[NodeId] {
        if self.target.is_empty() {
            &self.replicas
        } else {
            &self.target
        }
    }

    /// Replaces the replicas, drops all other brokers from the ISR and the ELR, and clears any reassignment.
    pub(crate) fn set_replicas(&mut self, replicas: Vec<NodeId>) {
        self.isr.retain(|it| replicas.contains(it));
        self.elr.retain(|it| replicas.contains(it));
        (self.replicas, self.target, self.adding, self.added_at) = (replicas, Vec::new(), 0, 0);
    }

    /// Returns the most preferred replica of the ISR; -1 if the ISR is empty.
    pub(crate) fn first_in_sync(&self) -> NodeId {
        let first = self.replicas.iter().find(|it| self.isr.contains(it));
        first.copied().unwrap_or(NodeId::NONE)
    }

    /// Returns the state of a new partition with a single replica.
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

/// Returns the lowest version that encodes this record without loss.
fn lowest_version<T: Wire + PartialEq>(record: &T, newest: u8) -> u8 {
    let holds = |version: &u8| {
        let mut writer = Writer::new((*version).into(), Form::Stored);
        record.write(&mut writer);
        let mut reader = Reader::new(writer.into_bytes(), (*version).into(), Form::Stored);
        T::read(&mut reader).is_ok_and(|it| it == *record)
    };
    (1..newest).find(holds).unwrap_or(newest)
}

/// Reads a record, and refuses one that a lower version could hold, because no build writes such a record.
fn read_at_lowest<T: Wire + PartialEq>(reader: &mut Reader, version: u8) -> Result<T, Malformed> {
    let record = T::read(reader)?;
    if lowest_version(&record, version) != version {
        return Err(Malformed("a record of a higher version than it needs"));
    }
    Ok(record)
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
                let kind = u8::read(reader)?;
                let version = u8::read(reader)?;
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
    Topic(TopicRecord) = 3, version(2);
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

impl TopicRecord {
    pub(crate) fn is_mirror(&self) -> bool {
        value_of(&self.configs, MIRROR_SOURCE).is_some()
    }
}

impl Record {
    /// Returns the lowest feature level whose builds can read this record.
    pub fn level(&self) -> i16 {
        let configs = match self {
            Record::Topic(it) if it.has_default_factor || it.is_shrunk => return GROWTH_SINCE,
            Record::Topic(it) if it.is_mirror() => return MIRROR_SINCE,
            Record::Topic(it) => &it.configs[..],
            Record::Configs(it) if it.is_of_archives() => return TIERING_SINCE,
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
        let is_throttle = |it: &ConfigEntry| it.key.contains(".replication.throttled.");
        match encode_records(std::slice::from_ref(self))[..] {
            [..=8, 1, ..] if !configs.iter().any(is_throttle) => 1,
            _ => 2,
        }
    }
}

/// Encodes records that take effect together.
pub fn encode_records(records: &[Record]) -> Bytes {
    let mut writer = Writer::new(0, Form::Stored);
    records.iter().for_each(|record| record.write(&mut writer));
    writer.into_bytes()
}

/// Decodes records. Returns `None` for bytes that neither this build nor an older one wrote.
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

    /// Compares with fixed bytes, because a round trip misses a change that affects encoding and decoding alike.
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
                ..TopicRecord::default()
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
