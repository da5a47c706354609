//! Checks that a broker's remote store is the one that the other nodes use. Each node puts a key at its start.
//!
//! A broker with a private directory would take an archive for empty, and would upload what no other can read.

use std::collections::BTreeSet;
use std::task::{Poll, ready};

use super::store::{Failure, Listing, Progress, Store};
use crate::format::archive::{node_key, nodes_prefix};
use crate::ids::NodeId;
use crate::turn::Turn;

/// The keys of nodes that this shard has seen in its store.
#[derive(Clone, Debug, Default)]
pub struct NodeKeys {
    keys: BTreeSet<String>,
    /// Most nodes have had a key here. No other store can say the same.
    has_majority: bool,
}

impl NodeKeys {
    fn check(&mut self, turn: &Turn, needed: &[NodeId]) -> Result<(), Failure> {
        let key_of = |it: NodeId| node_key(turn.config.cluster_id, turn.image.directory_of(it));
        let is_absent = |it: &&NodeId| !self.keys.contains(&key_of(**it));
        let nodes = turn.image.brokers();
        let absent = Vec::from_iter(nodes.keys().filter(is_absent));
        let first = if self.has_majority || 2 * absent.len() < nodes.len() {
            self.has_majority = true;
            absent.into_iter().find(|it| needed.contains(it))
        } else {
            absent.first().copied()
        };
        match first.filter(|_| !planted!(turn, UploadToPrivateStore)) {
            None => Ok(()),
            Some(node) => Err(Failure::Fault(format!(
                "node {} does not use this remote store: {} is absent",
                node.0,
                key_of(*node)
            ))),
        }
    }
}

/// One such check. It lists the keys only if those that the shard knows are not enough.
#[derive(Clone, Debug, Default)]
pub struct SameStoreCheck(Option<Listing>);

impl SameStoreCheck {
    /// Succeeds if most nodes use this store, and all that are `needed`.
    pub fn poll(
        &mut self,
        turn: &Turn,
        node_keys: &mut NodeKeys,
        store: &mut Store,
        needed: &[NodeId],
    ) -> Progress<()> {
        if node_keys.check(turn, needed).is_err() {
            let prefix = || Listing::new(nodes_prefix(&turn.config.cluster_id.to_base64()));
            while let Some(keys) = ready!(self.0.get_or_insert_with(prefix).next(store))? {
                node_keys.keys.extend(keys);
            }
        }
        self.0 = None;
        Poll::Ready(node_keys.check(turn, needed))
    }
}
