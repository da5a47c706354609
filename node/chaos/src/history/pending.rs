//! A request on its way through the relay, and its outcome.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use seedlog_core::api::{Request, Response};

use super::names::{Name, Names, Partition};
use super::timeline::{Activity, Operation, Origin, Strike, Timeline};
use crate::story::Fault;

const SETTINGS_MAX: usize = 1_000;

/// A setting of a client that risks its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    Acks(i16),
    NoIdempotence,
    ReadUncommitted,
}

/// What the history keeps about one connection.
#[derive(Debug, Default)]
pub struct Connection {
    pub(super) client: Name,
    /// The instance of the command that has opened it.
    pub(super) instance: usize,
    /// The latest fault that has struck a request of this connection.
    pub fault: Option<Arc<Strike>>,
    /// The end of the latest batch that was acknowledged here, for each partition.
    pub(super) acknowledged: BTreeMap<Partition, i64>,
    /// The offsets of each open transaction that a read_uncommitted consumer has got here, by producer id.
    pub(super) transactions: BTreeMap<(Partition, i64), Range<i64>>,
}

impl Connection {
    pub fn of(instance: usize) -> Connection {
        Connection {
            instance,
            ..Connection::default()
        }
    }
}

/// A request whose outcome its client does not know yet.
#[derive(Debug)]
pub struct PendingRequest {
    pub origin: Origin,
    pub request: Request,
    /// Whether the broker may have seen it.
    pub is_forwarded: bool,
    /// Whether it is an OffsetCommit that moves no offset. A crash at it would test nothing.
    pub is_repeated_commit: bool,
    /// For each batch of a Produce, an offset below which it cannot be appended.
    pub(super) floors: Vec<i64>,
}

/// The outcome of a call, with the parts of the history that every API changes.
pub(super) struct Outcome<'a> {
    pub connection: &'a mut Connection,
    pub call: &'a PendingRequest,
    /// `None` if the connection has closed first.
    pub response: Option<&'a Response>,
    pub names: &'a mut Names,
    pub timeline: &'a mut Timeline,
    pub settings: &'a mut BTreeMap<(Setting, Name), Activity>,
}

impl Outcome<'_> {
    pub fn activity(
        &self,
        operation: Operation,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Activity {
        Activity {
            origin: self.call.origin.clone(),
            operation,
            partition: partition.clone(),
            offsets,
        }
    }

    pub fn note_setting(&mut self, setting: Setting, activity: &Activity) {
        if self.settings.len() < SETTINGS_MAX {
            let key = (setting, activity.origin.client.clone());
            self.settings.entry(key).or_insert_with(|| activity.clone());
        }
    }

    /// The fault that best explains why the call has failed, or was slow.
    pub fn cause(&self) -> Option<Arc<Strike>> {
        let own = self.connection.fault.clone();
        let sent_at = self.call.origin.at;
        let has_struck_call = |it: &Arc<Strike>| it.until.get().is_none_or(|it| *it >= sent_at);
        let of_cluster = || {
            self.timeline
                .last_strike(|it| !matches!(it.fault, Fault::Request(_)))
        };
        own.clone()
            .filter(has_struck_call)
            .or_else(of_cluster)
            .or(own)
    }
}
