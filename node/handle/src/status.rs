//! The status of a broker. Its threads write it; the health checks, the metrics and DescribeCluster read it.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use seedlog_client::cluster::{DISK_FULL, REMOTE_STORE_FAILED};
use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::connections::Connections;
use crate::metrics::cluster::ClusterMetrics;
use crate::metrics::registry::RegistryMetrics;
use crate::metrics::security::SecurityMetrics;
use crate::space::DiskSpace;

/// How long a failure of the remote store is reported. A shard tries again within 30 s, and waits for as long.
const REMOTE_FAILURE_LASTS: Duration = Duration::from_secs(65);

/// The links to the other nodes.
pub trait PeerLinks: Debug + Send + Sync {
    /// Describes each node that this one cannot reach, and the reason.
    fn unreachable(&self) -> Vec<String>;
}

/// The status of one broker.
#[derive(Debug, Default)]
pub struct Status {
    pub node: NodeId,
    pub cluster_id: Uuid,
    /// The host and port that the first listener advertises.
    pub advertised: (String, u16),
    /// When the broker started, since 1970.
    pub started_at: Duration,
    /// Whether all shards have recovered and clients are accepted.
    pub serves: AtomicBool,
    /// The broker is shutting down.
    pub stops: AtomicBool,
    /// When the metadata last changed, or the shutdown began. Idle HTTP readers wait for it.
    pub changed_at: watch::Sender<Option<Instant>>,
    /// The broker has a metrics port. Only then do its shards count.
    pub is_scraped: bool,
    /// The metrics of the cluster, as this node sees it.
    pub cluster: ClusterMetrics,
    /// The metrics of certificates, logins and ACLs.
    pub security: Arc<SecurityMetrics>,
    pub registry: RegistryMetrics,
    /// The size and free space of the data directory's file system.
    pub space: DiskSpace,
    /// The number of shards that are out of space.
    pub full_shards: AtomicUsize,
    /// When a shard last failed to use the remote store.
    pub remote_failed_at: watch::Sender<Option<Instant>>,
    /// `max.connections`, or fewer if file descriptors are short.
    pub sockets: AtomicUsize,
    /// The open client connections.
    pub connections: Option<Connections>,
    /// While the node has lost its controller: who is missing.
    pub outage: watch::Sender<Option<String>>,
    /// The peer links, if the node has a peer port.
    pub peers: OnceLock<Arc<dyn PeerLinks>>,
    /// The cluster's feature level is too low for one broker to pass a client's request to another.
    pub cannot_proxy: AtomicBool,
    /// Another broker is unfenced.
    pub has_other_brokers: AtomicBool,
    /// The cluster has not taken this node's settings.
    pub has_pending_settings: AtomicBool,
}

impl Status {
    /// Sets [`Status::changed_at`].
    pub fn record_change(&self) {
        self.changed_at.send_replace(Some(Instant::now()));
    }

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
        let me = self.node.0;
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
                let failed_at = *self.remote_failed_at.borrow();
                let has_failed = failed_at.is_some_and(|it| it.elapsed() < REMOTE_FAILURE_LASTS);
                let problems = outage
                    .into_iter()
                    .chain(self.is_disk_full().then(|| DISK_FULL.into()))
                    .chain(has_failed.then(|| REMOTE_STORE_FAILED.into()));
                it.error_message = problems.reduce(|first, rest| first + "\n" + &rest);
            }
            other => self.space.fill_in(other),
        }
    }
}
