//! `seedlog start`: turns the cluster flags into the options of a cluster node.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use seedlog_base::config::cluster_id::cluster_id;
use seedlog_base::config::cluster_key::{Key, read_key};
use seedlog_base::config::listeners::{self, HostPort, Listener};
use seedlog_base::config::node_id::node_id;
use seedlog_base::random;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_disk::data_dir::stamp_of;
use seedlog_server::options::{Membership, Options};
use seedlog_server::peers::{Identity, PeerTls};

use crate::error::CommandError;

/// The maximum number of voters. Each connects to every other one.
pub const BROKERS_MAX: u16 = 15;

fn voter(text: &str) -> Result<(NodeId, HostPort), &'static str> {
    let (id, address) = text.split_once('@').ok_or("expected ID@HOST:PORT")?;
    let id = id.parse().ok().filter(|id| *id >= 0);
    Ok((
        NodeId(id.ok_or("the node id must be a number, 0 or greater")?),
        HostPort::parse(address)?,
    ))
}

/// Binds the peer port. Returns it with its actual address.
pub fn bind(address: SocketAddr) -> Result<(Arc<TcpListener>, SocketAddr), CommandError> {
    let bound =
        TcpListener::bind(address).and_then(|it| it.local_addr().map(|at| (Arc::new(it), at)));
    bound.map_err(|e| CommandError::io(format!("cannot listen for peers on {address}"), e))
}

#[derive(Args, Debug)]
pub struct ClusterFlags {
    /// This node's id, or a pod's name that ends in it, such as seedlog-2. Without --voters it defaults to the id in
    /// the data directory, or to 0 in a new one.
    #[arg(long, value_parser = node_id)]
    node_id: Option<i32>,
    /// Address to listen on for clients. The default is 127.0.0.1:9092, unless --listener is given.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    listen: Option<HostPort>,
    /// Address to advertise to clients. The default is --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    advertise: Option<HostPort>,
    /// Address to listen on for other nodes. A single-node cluster does not need it.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    peer_listen: Option<HostPort>,
    /// Address to advertise to other nodes. The default is this node's entry in --voters, or else --peer-listen.
    #[arg(long, value_name = "HOST:PORT", requires = "peer_listen", value_parser = HostPort::parse)]
    peer_advertise: Option<HostPort>,
    /// The initial voters of the cluster and their peer addresses. Once the cluster exists, these are the nodes to
    /// contact first. A node that is not a voter joins as an observer. Without --voters this node is the only voter.
    #[arg(long, requires_all = ["node_id", "peer_listen"], value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = voter)]
    voters: Vec<(NodeId, HostPort)>,
    /// Cluster id, the same on all nodes: an id in Kafka's format, or a name from which the id is derived. Optional
    /// once the data directory is formatted.
    #[arg(long, allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Option<Uuid>,
    /// This broker's rack. Replicas are spread across racks, and consumers may fetch from a replica in their own rack.
    #[arg(long)]
    rack: Option<String>,
    /// Host no topic replicas. A node that has registered as a broker stays a broker.
    #[arg(long)]
    controller_only: bool,
    /// File with the shared secret that authenticates nodes to each other. Required unless all peer addresses are
    /// loopback.
    #[arg(long)]
    cluster_key_file: Option<PathBuf>,
    /// Whether traffic between nodes uses TLS. It needs --cluster-key-file, and no certificate.
    #[arg(long, default_value = "auto")]
    peer_tls: PeerTls,
    /// Format the data directory if it is empty or missing, and start as a new replica. This is the default if neither
    /// --data nor --voters is given.
    #[arg(long)]
    format_if_empty: bool,
}

/// The default client port.
pub const KAFKA_PORT: u16 = 9092;

impl ClusterFlags {
    /// Reads the cluster key. Only a cluster on loopback may run without one.
    fn key(&self) -> Result<Key, CommandError> {
        let mut addresses = self
            .voters
            .iter()
            .map(|(_, at)| at)
            .chain(&self.peer_listen);
        match (
            &self.cluster_key_file,
            addresses.find(|at| !at.is_loopback()),
        ) {
            (Some(path), _) => Ok(read_key(path)?),
            (None, None) if self.peer_tls == PeerTls::Required => Err(CommandError::failed(
                "--peer-tls required needs --cluster-key-file, because the key authenticates the TLS sessions",
            )),
            (None, None) => Ok(Key::default()),
            (None, Some(at)) => Err(CommandError::failed(format!(
                "peer address {at} is not on loopback, so --cluster-key-file is required; without a key anyone \
                 could connect as a broker"
            ))),
        }
    }

    /// Builds the identity that this node presents to its peers.
    fn identity(&self, cluster: Uuid, node: NodeId) -> Result<Identity, CommandError> {
        let mut voters = Vec::from_iter(self.voters.iter().map(|(id, at)| (*id, at.to_string())));
        voters.sort();
        if voters.windows(2).any(|pair| pair[0].0 == pair[1].0) || voters.len() > BROKERS_MAX.into()
        {
            return Err(CommandError::failed(format!(
                "--voters must list each node once, and at most {BROKERS_MAX} nodes"
            )));
        }
        let key = self.key()?;
        let named = self.voters.iter().find(|it| it.0 == node).map(|it| &it.1);
        let own = self
            .peer_advertise
            .as_ref()
            .or(named)
            .or(self.peer_listen.as_ref());
        let address = own.map(HostPort::to_string).unwrap_or_default();
        if own.is_some_and(|it| it.is_unspecified() || it.port == 0) {
            return Err(CommandError::failed(format!(
                "cannot advertise {address} to peers; give a reachable address with \
                 --peer-advertise HOST:PORT"
            )));
        }
        if voters.is_empty() {
            voters.push((node, address.clone()));
        }
        Ok(Identity {
            node,
            cluster,
            address,
            voters,
            key,
            tls: self.peer_tls,
        })
    }

    /// Returns the error for an unformatted data directory, or `None` if the start may format it.
    fn refusal_to_format(&self, data: &Path, is_default_dir: bool) -> Option<String> {
        let (data, has_peers) = (data.display(), !self.voters.is_empty());
        match (self.format_if_empty, has_peers) {
            (true, true) if self.cluster_id.is_none() => Some(format!(
                "--format-if-empty needs --cluster-id, the same on all nodes, to format {data}"
            )),
            (true, _) => None,
            (false, false) if is_default_dir => None,
            (false, _) => Some(format!(
                "{data}: the directory holds no broker data; is its disk mounted? To start a new replica here, run \
                 `seedlog format` or add --format-if-empty{}",
                if has_peers { " and --cluster-id" } else { "" }
            )),
        }
    }

    /// Adds the cluster flags to the options that every broker has. `is_default_dir` means that --data was not given.
    pub fn take(self, mut options: Options, is_default_dir: bool) -> Result<Options, CommandError> {
        if self.rack.as_ref().is_some_and(|it| it.len() > 255) {
            return Err(CommandError::failed(
                "--rack must be at most 255 bytes long",
            ));
        }
        if self.controller_only && self.peer_listen.is_none() {
            return Err(CommandError::failed(
                "--controller-only needs --peer-listen, so that brokers can connect to this node",
            ));
        }
        let stamp = stamp_of(&options.data)?;
        let cluster = self.cluster_id.or(stamp.map(|it| it.cluster));
        let node = self.node_id.map(NodeId).or(stamp.map(|it| it.node));
        let me = self.identity(
            cluster.map_or_else(random::uuid, Ok)?,
            node.unwrap_or(NodeId(0)),
        )?;
        let lacks_kafka = options.listeners.iter().all(|it| it.http.is_some());
        if self.listen.is_some() || self.advertise.is_some() || lacks_kafka {
            let listen = self
                .listen
                .clone()
                .unwrap_or(HostPort::loopback(KAFKA_PORT));
            options
                .listeners
                .push(Listener::unnamed(listen, self.advertise.clone()));
        }
        let listeners = listeners::checked(options.listeners)?;
        let is_keyless = self.peer_listen.is_some() && self.cluster_key_file.is_none();
        if let Some(it) = listeners.iter().find(|it| is_keyless && it.has_login()) {
            return Err(CommandError::failed(format!(
                "the listener {} has a login, so --cluster-key-file is required; without a key anyone could \
                 connect to the peer port as a broker",
                it.name
            )));
        }
        let refusal = self.refusal_to_format(&options.data, is_default_dir);
        if let (None, Some(why)) = (stamp, &refusal) {
            return Err(CommandError::failed(why));
        }
        let peer_port = self
            .peer_listen
            .map(|it| bind(it.resolve()?[0]))
            .transpose()?;
        Ok(Options {
            listeners,
            must_exist: refusal.is_some(),
            cluster: Some(Membership {
                me,
                listener: peer_port.map(|it| it.0),
                rack: self.rack,
                is_broker: !self.controller_only,
                in_process: 1,
            }),
            ..options
        })
    }
}
