//! The options that a broker is started with, and their translation into each shard's `Config`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use seedlog_base::config::bootstrap_user::BootstrapUser;
use seedlog_base::config::listeners::Listener;
use seedlog_base::config::settings::BrokerSettings;
use seedlog_base::config::tls::Tls;
use seedlog_core::config::{ClientListener, Config};
use seedlog_core::contract::RemoteConfig;
use seedlog_core::ids::NodeId;
use seedlog_disk::data_dir::DataDir;
use seedlog_disk::shard_config::JournalSize;
use seedlog_handle::metrics::options::SeriesLimits;
use seedlog_remote::store::Store;
use seedlog_remote::thread::StoreThread;

use crate::descriptors::{Descriptors, raise_open_files};
use crate::error::ServerError;
use crate::peers::{self, Identity};
use crate::tokens::Tokens;

/// Everything that a broker is started with.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where to listen for clients: at least one.
    pub listeners: Vec<Listener>,
    /// The certificates of each listener that has TLS, by its name.
    pub tls: BTreeMap<String, Tls>,
    /// The keys and rules for tokens, if a listener has OAUTHBEARER.
    pub tokens: Option<Tokens>,
    /// The superuser to create before the listeners open.
    pub bootstrap_user: Option<BootstrapUser>,
    /// Where to serve metrics and health, if anywhere.
    pub metrics: Option<SocketAddr>,
    /// Which series the metrics have.
    pub series: SeriesLimits,
    /// How far a group may fall behind before the broker logs it; zero for no limit.
    pub lag_warning: Duration,
    /// The data directory.
    pub data: PathBuf,
    /// Whether the data directory must already hold a broker's data.
    pub must_exist: bool,
    /// The remote store of tiered topics.
    pub remote: Option<Remote>,
    /// The number of shards; 0 for one per core, or on a node with a peer port for as many as before. If it differs
    /// from the last start, partitions are resharded first.
    pub shards: u16,
    /// The size limits of each shard's journal.
    pub journal_bytes: JournalSize,
    /// The settings from `--config`.
    pub settings: BrokerSettings,
    /// How long a clean stop may take.
    pub stop_max: Duration,
    /// For tests: the write rate of the disk, for all shards together.
    pub disk_bytes_per_second: Option<u64>,
    /// `None` for `seedlog dev`: node 0, which is the only voter and advertises no address.
    pub cluster: Option<Membership>,
}

/// The remote store of a broker.
#[derive(Clone, Debug)]
pub enum Remote {
    Given(Store),
    /// The default of `seedlog dev`: a directory that the broker creates, once its data directory is open.
    Created(PathBuf),
}

/// A broker's membership in a cluster.
#[derive(Clone, Debug)]
pub struct Membership {
    /// This node's identity, and the initial voters.
    pub me: Identity,
    /// The peer port. A sole voter needs none.
    pub listener: Option<Arc<std::net::TcpListener>>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether the node may host replicas.
    pub is_broker: bool,
    /// The number of brokers in this process. They share its file descriptors and its log.
    pub in_process: u16,
}

impl Options {
    /// Opens and locks the data directory, and migrates it if it has an older format.
    pub fn open_data_dir(&self) -> Result<DataDir, ServerError> {
        let owner = self.cluster.as_ref().map(|it| (it.me.cluster, it.me.node));
        let data_dir = DataDir::open(&self.data, self.must_exist, owner)?;
        seedlog_format2::migration::run(&data_dir, self.journal_bytes.initial)?;
        Ok(data_dir)
    }

    /// This broker's id, if the process runs several brokers. Its log lines and errors then start with that id.
    pub fn label(&self) -> Option<NodeId> {
        let shares = self.cluster.as_ref().filter(|it| it.in_process > 1);
        shares.map(|it| it.me.node)
    }

    /// Whether a listener serves the HTTP API.
    pub fn has_http(&self) -> bool {
        self.listeners.iter().any(|it| it.http.is_some())
    }

    fn has_registry(&self) -> bool {
        self.listeners
            .iter()
            .flat_map(|it| &it.http)
            .any(|it| it.has_registry)
    }

    /// The membership, if other nodes can reach this one.
    pub fn with_peers(&self) -> Option<&Membership> {
        self.cluster.as_ref().filter(|it| it.listener.is_some())
    }

    /// Applies these options and the bound listeners to a shard's config.
    pub fn applied_to(&self, mut config: Config, listeners: &[ClientListener]) -> Config {
        config.voters = self.with_peers().map_or(Vec::new(), |it| it.me.ids());
        if let Some(cluster) = &self.cluster {
            config.peer_address = cluster.me.address.clone();
            (config.rack, config.is_broker) = (cluster.rack.clone(), cluster.is_broker);
            config.advertised = listeners.first().map(|it| it.advertised.clone());
        }
        let mut config = self.settings.applied_to(config);
        config.settings.has_keyless_peer_port =
            self.with_peers().is_some_and(|it| it.me.key.0.is_empty());
        config
    }

    /// This broker's share of the open file limit.
    pub fn open_files(&self) -> u64 {
        raise_open_files()
            / self
                .cluster
                .as_ref()
                .map_or(1, |it| u64::from(it.in_process))
    }

    /// The most operations that run on the remote store at once.
    fn remote_operations(&self) -> u64 {
        self.remote
            .as_ref()
            .map_or(0, |_| (self.open_files() / 64).clamp(1, 64))
    }

    /// Starts the thread of the remote store, if the broker has one. Also returns the config for `running` data shards.
    pub fn start_store(
        &self,
        data_dir: &DataDir,
        running: u16,
    ) -> Result<Option<(StoreThread, RemoteConfig)>, ServerError> {
        let store = match &self.remote {
            None => return Ok(None),
            Some(Remote::Given(store)) => store.clone(),
            Some(Remote::Created(path)) => Store::in_new_folder(path)?,
        };
        let cluster = data_dir.stamp.cluster.to_base64();
        let thread = StoreThread::start(store, cluster, self.remote_operations() as usize);
        thread
            .map(|it| Some((it, self.settings.remote_config(running))))
            .map_err(ServerError::cannot("start a thread"))
    }

    /// Divides this broker's share of the open file limit for `running` data shards.
    pub fn descriptors(&self, running: u16) -> Result<Descriptors, ServerError> {
        let share = self.open_files();
        let bulk_links = peers::bulk_links(running, share);
        let apart = self
            .metrics
            .map_or(0, |_| seedlog_http::metrics::DESCRIPTORS)
            + u64::from(self.has_http()) * seedlog_http::server::DESCRIPTORS
            + self
                .with_peers()
                .map_or(0, |it| peers::descriptors(&it.me, bulk_links));
        let pipes = u64::from(self.has_registry()) * seedlog_http::server::REGISTRY_DESCRIPTORS;
        let files = Descriptors::divide(share.saturating_sub(apart), running + 1)
            .set_aside(pipes + 2 * self.remote_operations(), running + 1);
        match files.sockets {
            0 => Err(ServerError::TooFewFiles {
                limit: raise_open_files(),
                shards: running,
            }),
            _ => Ok(files),
        }
    }
}
