//! The entries of the group ledger's log: a record, which may belong to a transaction, or a transaction marker.

use super::record::{Change, Record};
use super::share::{ShareChange, ShareRecord};
use super::state::Groups;
use crate::batch::Marker;
use crate::ids::ProducerIdAndEpoch;
use std::sync::Arc;

/// One record of `__consumer_offsets`, with the transaction state from its batch header.
#[derive(Clone, Debug)]
pub enum Entry {
    Plain(Record),
    /// An offset in this producer's transaction.
    Pending(Record, ProducerIdAndEpoch),
    Marker(Marker),
    Share(ShareRecord),
    /// For the planted bug `PendingOffsetWinsByMarker`: a plain record that leaves pending offsets in place.
    BelowPending(Record),
}

/// The state that a response can depend on. Offsets have their own key, so a heartbeat does not wait for their commit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Members(Arc<str>),
    Offsets(Arc<str>),
    /// A marker can change the offsets of any group.
    Markers,
}

impl Entry {
    pub fn record(&self) -> Option<&Record> {
        match self {
            Entry::Plain(it) | Entry::Pending(it, _) | Entry::BelowPending(it) => Some(it),
            Entry::Marker(_) | Entry::Share(_) => None,
        }
    }

    pub fn key(&self) -> Key {
        if let Entry::Share(ShareRecord { group, change }) = self {
            return match change {
                ShareChange::Queue(..) => Key::Offsets(group.clone()),
                _ => Key::Members(group.clone()),
            };
        }
        match self.record() {
            Some(Record {
                group,
                change: Change::Offset(..),
            }) => Key::Offsets(group.clone()),
            Some(record) => Key::Members(record.group.clone()),
            None => Key::Markers,
        }
    }

    pub fn apply(&self, groups: &mut Groups) {
        match self {
            Entry::Plain(record) => groups.apply(record),
            Entry::Pending(record, producer) => groups.apply_pending(producer.id, record),
            Entry::Marker(it) => groups.apply_marker(it.producer_id, it.is_commit),
            Entry::Share(record) => groups.apply_share(record),
            Entry::BelowPending(record) => groups.store(record),
        }
    }
}
