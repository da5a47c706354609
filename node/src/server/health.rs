//! What the threads of a broker share about its state, for the health checks, the metrics and the command line.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{watch, Mutex};

use crate::client::cluster::DISK_FULL;
use crate::disk::space::DiskSpace;
use crate::metrics::cluster::ClusterMetrics;
use crate::metrics::security::SecurityMetrics;
use crate::server::awaited::AwaitedResponses;
use crate::server::event::Event;
use crate::server::peers::Peers;

/// What the HTTP API's thread shares with the rest of the broker.
#[derive(Debug, Default)]
pub struct HttpState {
    /// Takes the connections of the HTTP listeners, if there are any.
    pub connections: OnceLock<UnboundedSender<Event>>,
    /// Each produce and consumer instance holds a receiver. A clean stop waits until none is left.
    pub work: watch::Sender<()>,
    /// The requests that wait for a broker.
    pub proxied: AwaitedResponses,
    /// The cluster's feature level is too low for one broker to pass a client's request to another.
    pub cannot_proxy: AtomicBool,
}

/// The state of one broker.
#[derive(Debug, Default)]
pub struct Health {
    pub node: NodeId,
    pub cluster_id: Uuid,
    /// When the broker started, since 1970.
    pub started_at: Duration,
    /// Whether all shards have recovered and clients are accepted.
    pub serves: AtomicBool,
    /// The broker is shutting down.
    pub stops: AtomicBool,
    /// The broker has a metrics port. Only then do its shards count.
    pub is_scraped: bool,
    /// The metrics of the cluster, as this node sees it.
    pub cluster: ClusterMetrics,
    /// The metrics of certificates, logins and ACLs.
    pub security: Arc<SecurityMetrics>,
    /// The size and free space of the data directory's file system.
    pub space: DiskSpace,
    /// The number of shards that are out of space.
    pub full_shards: AtomicUsize,
    /// `max.connections`, or fewer if file descriptors are short.
    pub sockets: AtomicUsize,
    /// While the node has lost its controller: who is missing.
    pub outage: watch::Sender<Option<String>>,
    /// The peer links, if the node has a peer port.
    pub peers: OnceLock<Arc<Peers>>,
    /// The shards' queues. The last shard hosts the metadata.
    pub shards: watch::Sender<Vec<UnboundedSender<Event>>>,
    pub http: HttpState,
    /// Whoever collects the groups holds this, which bounds the load on the shards.
    pub groups_turn: Arc<Mutex<()>>,
}

impl Health {
    /// Whether a shard cannot write its segments for lack of space, or will not be able to. Some file systems report a
    /// size of 0.
    pub fn is_disk_full(&self) -> bool {
        let is_used_up = self
            .space
            .read()
            .is_some_and(|it| it.total > 0 && it.usable == 0);
        is_used_up || self.full_shards.load(Relaxed) > 0
    }

    /// Describes what a node that is not ready yet is waiting for.
    pub fn describe_wait(&self) -> String {
        let Some(peers) = self.peers.get() else {
            return "the broker is recovering or resharding".into();
        };
        let me = peers.me.node.0;
        match peers.unreachable().join(", ").as_str() {
            "" => format!(
                "broker {me} can reach all known nodes, and is recovering or waiting to be \
                 registered. Registration needs a majority of the voters, not counting those with \
                 empty data directories, and they must be able to reach this broker: see their logs"
            ),
            others => format!(
                "broker {me} waits for {others}: a new cluster needs all voters, and an existing one \
                 needs a majority"
            ),
        }
    }

    /// Adds to a response what only the driver knows.
    ///
    /// A successful DescribeCluster gets this node's problems as its error message, one on each line. Kafka's clients
    /// ignore a message without an error code, and a broker answers this request without the controller.
    pub fn fill_in(&self, response: &mut Response) {
        match response {
            Response::DescribeCluster(it) if it.error == ErrorCode::None => {
                let outage = self.outage.borrow().clone();
                let problems = outage
                    .into_iter()
                    .chain(self.is_disk_full().then(|| DISK_FULL.into()));
                it.error_message = problems.reduce(|first, rest| first + "\n" + &rest);
            }
            other => self.space.fill_in(other),
        }
    }
}
