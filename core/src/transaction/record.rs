//! The records of `__transaction_state`. They have Kafka's format, so that Kafka's tools can read them.
//!
//! A key is version 0 of `TransactionLogKey`, and a value is version 1 of `TransactionLogValue`. An expired id has a
//! tombstone.

use std::sync::Arc;

use bytes::Bytes;

use crate::codec::{Form, Malformed, OWN_TAG, Reader, Type, Wire, Writer};
use crate::codec::{read_versioned, write_versioned};
use crate::ids::{PartitionId, ProducerIdAndEpoch, Uuid};
use crate::schema;

const KEY: (i16, Form) = (0, Form::Classic);
const VALUE: (i16, Form) = (1, Form::Flexible);

/// The state of a transactional id, with Kafka's names and numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// The producer has begun no transaction since InitProducerId.
    #[default]
    Empty = 0,
    /// A transaction is open.
    Ongoing = 1,
    /// The transaction commits, and its markers are being written.
    PrepareCommit = 2,
    /// The transaction aborts, and its markers are being written.
    PrepareAbort = 3,
    /// The last transaction has committed.
    CompleteCommit = 4,
    /// The last transaction has aborted.
    CompleteAbort = 5,
}

impl TransactionState {
    /// Every state.
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// Kafka's name.
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// Whether the outcome is decided, and markers are still to be written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether no transaction is open or prepared.
    pub fn is_idle(self) -> bool {
        self != Self::Ongoing && !self.is_prepared()
    }

    /// Whether the last transaction commits, once that is decided.
    pub fn is_commit(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

impl Wire for TransactionState {
    const TYPE: Type = i8::TYPE;

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let number = i8::read(reader)?;
        let known = Self::ALL.into_iter().find(|it| *it as i8 == number);
        known.ok_or(Malformed("an unknown state of a transaction"))
    }

    fn write(&self, writer: &mut Writer) {
        (*self as i8).write(writer);
    }

    fn heap_bytes(&self) -> u64 {
        0
    }
}

schema! {
    /// All that is stored about one transactional id.
    pub struct TransactionValue {
        /// The producer id.
        producer_id: i64;
        /// The producer's epoch. While the transaction is prepared, the epoch of its markers.
        producer_epoch: i16;
        /// The producer's `transaction.timeout.ms`.
        timeout_ms: i32;
        /// The state.
        state: TransactionState;
        /// The partitions of an open or prepared transaction, by rising topic ids.
        topics: Option<Vec<TransactionTopic>>;
        /// When this was written, in ms since 1970.
        updated_ms: i64;
        /// When the last transaction began, in ms since 1970; -1 if this record neither belongs to one nor ends one.
        started_ms: i64 = -1;
        /// The producer id before this one, whose epochs were used up.
        previous_producer_id: i64 = -1, tag(0);
        /// The producer id that replaces this one when the prepared transaction is complete.
        next_producer_id: i64 = -1, tag(1);
        /// 2 if the producer's EndTxn has raised the epoch.
        client_version: i16, tag(2);
        /// The producer id that the same producer had before the epoch was last raised; -1 once it has used the new
        /// epoch, or was fenced. Kafka keeps this in memory only, so there a retry fails after a failover.
        last_producer_id: i64 = -1, tag(OWN_TAG);
        /// The epoch that goes with `last_producer_id`.
        last_epoch: i16 = -1, tag(OWN_TAG + 1);
        /// The coordinator has aborted the last transaction, for a timeout or an InitProducerId.
        is_forced: bool, tag(OWN_TAG + 2);
    }

    /// The partitions of one topic in a transaction.
    pub struct TransactionTopic {
        /// The topic's name.
        name: String;
        /// The partition indexes, in ascending order.
        partitions: Vec<u32>;
        /// The topic's id. A topic that was recreated under the same name gets no marker.
        id: Uuid, tag(OWN_TAG);
    }
}

impl TransactionValue {
    /// The partitions of the open or prepared transaction.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.topics.iter().flatten().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|&index| PartitionId {
                topic: topic.id,
                index,
            })
        })
    }

    pub(super) fn contains(&self, id: PartitionId) -> bool {
        let topics = self.topics.as_deref().unwrap_or_default();
        let topic = topics.binary_search_by_key(&id.topic, |it| it.id);
        topic.is_ok_and(|at| topics[at].partitions.binary_search(&id.index).is_ok())
    }

    pub(super) fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch::new(self.producer_id, self.producer_epoch)
    }

    /// Whether the same producer held this id and epoch before the epoch was last raised.
    pub(super) fn was_held(&self, producer: ProducerIdAndEpoch) -> bool {
        let last = ProducerIdAndEpoch::new(self.last_producer_id, self.last_epoch);
        last.id >= 0 && last == producer
    }

    /// The id and epoch for the producer's next transaction.
    pub(super) fn next_producer(&self) -> ProducerIdAndEpoch {
        match self.next_producer_id {
            ..0 => self.producer(),
            id => ProducerIdAndEpoch::new(id, 0),
        }
    }
}

/// One record.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The transactional id.
    pub id: Arc<str>,
    /// Its new value; `None` when it expires.
    pub value: Option<Arc<TransactionValue>>,
}

impl Record {
    /// Its key and its value.
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let value = self.value.as_deref().map(|it| write_versioned(it, VALUE));
        (write_versioned(&self.id.to_string(), KEY), value)
    }

    /// Reads a record.
    ///
    /// # Errors
    /// If this build cannot have written it.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, Malformed> {
        let value = value.map(|it| read_versioned(it, VALUE)).transpose()?;
        Ok(Record {
            id: read_versioned::<String>(key, KEY)?.into(),
            value: value.map(Arc::new),
        })
    }

    /// Whether it prepares or completes a transaction that has partitions. Such a record may use the journal's reserve.
    pub(crate) fn ends_transaction(&self) -> bool {
        let value = self.value.as_ref();
        value.is_some_and(|it| it.state.is_commit().is_some() && it.started_ms >= 0)
    }
}
