//! The hard state of a transaction coordinator: the last record of each transactional id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::{Record, TransactionValue};
use crate::codec::Wire;

/// The memory of an id beside its texts.
const ID_BYTES: u64 = 320;
/// The memory of a partition in a transaction. Most of it is the grant at the partition's leader.
const PARTITION_BYTES: u64 = 128;

/// The memory that this value takes under this id.
pub fn bytes_of(id: &str, value: &TransactionValue) -> u64 {
    let partitions = value.partitions().count() as u64;
    ID_BYTES + id.len() as u64 + value.heap_bytes() + PARTITION_BYTES * partitions
}

/// The transactional ids of one partition of `__transaction_state`.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Each value with the offset of its record.
    ids: BTreeMap<Arc<str>, (i64, Arc<TransactionValue>)>,
    /// The ids without a transaction, by the time of their last record.
    idle: BTreeSet<(i64, Arc<str>)>,
    last_offset: i64,
    bytes: u64,
}

impl Transactions {
    /// Every id with its value.
    pub fn all(&self) -> impl Iterator<Item = (&str, &TransactionValue)> {
        self.ids.iter().map(|(id, (_, value))| (&**id, &**value))
    }

    /// The value of this id.
    pub fn get(&self, id: &str) -> Option<&TransactionValue> {
        self.ids.get(id).map(|(_, value)| &**value)
    }

    /// The offset and the value of this id's Prepare record, if that is its last.
    pub(crate) fn prepared(&self, id: &str) -> Option<(i64, &TransactionValue)> {
        let (offset, value) = self.ids.get(id)?;
        value.state.is_prepared().then_some((*offset, value))
    }

    /// The ids that have had no transaction since this time, the oldest first.
    pub(super) fn idle_since(&self, time_ms: i64) -> impl Iterator<Item = &Arc<str>> {
        let old = self.idle.iter().take_while(move |(ms, _)| *ms <= time_ms);
        old.map(|(_, id)| id)
    }

    /// The offset of the last record.
    pub(super) fn last_offset(&self) -> i64 {
        self.last_offset
    }

    /// The memory of all ids, approximately.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Applies the record at this offset.
    pub fn apply(&mut self, offset: i64, Record { id, value }: &Record) {
        self.last_offset = offset;
        if let Some((id, (_, before))) = self.ids.remove_entry(id) {
            self.bytes -= bytes_of(&id, &before);
            self.idle.remove(&(before.updated_ms, id));
        }
        if let Some(value) = value {
            self.bytes += bytes_of(id, value);
            if value.state.is_idle() {
                self.idle.insert((value.updated_ms, id.clone()));
            }
            self.ids.insert(id.clone(), (offset, value.clone()));
        }
        assert_eq!(self.ids.is_empty(), self.bytes == 0, "ids are miscounted");
    }
}
