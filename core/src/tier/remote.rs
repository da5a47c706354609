//! What all of a shard's users of the remote store share.

use super::cache::{Cache, Loader, Priority};
use super::same_store::NodeKeys;
use super::store::{Failure, Store};
use crate::contract::{RemoteConfig, TierEvent};
use crate::ids::PartitionId;
use crate::seed::Stream;
use crate::time::Instant;

/// The most events that wait for the driver. An outage has one for each partition.
const EVENTS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub struct Remote {
    pub(super) is_attached: bool,
    pub(super) config: RemoteConfig,
    pub(super) store: Store,
    pub(super) cache: Cache,
    pub(super) node_keys: NodeKeys,
    pub(super) draws: Stream,
    pub(super) events: Vec<TierEvent>,
}

impl Remote {
    pub fn new(draws: Stream) -> Remote {
        Remote {
            is_attached: false,
            config: RemoteConfig::default(),
            store: Store::default(),
            cache: Cache::default(),
            node_keys: NodeKeys::default(),
            draws,
            events: Vec::new(),
        }
    }

    pub fn require_store(&self) -> Result<(), Failure> {
        let missing = || {
            Failure::Store("this broker has no remote store: start it with --remote-store".into())
        };
        self.is_attached.then_some(()).ok_or_else(missing)
    }

    pub fn loader(&mut self, now: Instant, priority: Priority) -> Loader<'_> {
        Loader {
            cache: &mut self.cache,
            store: &mut self.store,
            now,
            priority,
        }
    }

    pub fn report(&mut self, event: TierEvent) {
        if self.events.len() < EVENTS_MAX && self.events.last() != Some(&event) {
            self.events.push(event);
        }
    }

    pub fn failed(&mut self, partition: Option<PartitionId>, failure: &Failure) {
        if let Some(reason) = failure.reason().map(String::from) {
            self.report(TierEvent::Failed { partition, reason });
        }
    }
}
