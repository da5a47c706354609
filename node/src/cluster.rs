//! From the command line to the brokers of a cluster: `format`, `start`, and `dev --brokers`.

use std::fs::File;
use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use clap::Args;
use seedlog_core::ids::{NodeId, Uuid};
use sha2::{Digest, Sha256};

use crate::broker::{Membership, Options};
use crate::folder::{draw_id, stamp_of, Folder};
use crate::peers::{Identity, Key};

/// Voters at most: each speaks to every other one.
pub const BROKERS_MAX: u16 = 15;
/// Bytes of a cluster key.
const KEY_MIN: usize = 16;
const KEY_MAX: usize = 4096;

/// A name or an IP address, and a port.
#[derive(Clone, Debug)]
struct HostPort {
    text: String,
    host: String,
    port: u16,
}

impl HostPort {
    fn parse(text: &str) -> Result<HostPort, &'static str> {
        let halves = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        let (host, port) = halves.ok_or("it must be HOST:PORT")?;
        Ok(HostPort {
            text: text.into(),
            host: host.trim_matches(['[', ']']).into(),
            port: port.parse().or(Err("a port is a number up to 65535"))?,
        })
    }

    fn resolve(&self) -> Result<SocketAddr, String> {
        let text = &self.text;
        let mut found = text.to_socket_addrs().map_err(|e| format!("{text}: {e}"))?;
        found.next().ok_or_else(|| format!("{text}: no address"))
    }

    fn is_unspecified(&self) -> bool {
        self.host
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// Any other name may lead elsewhere tomorrow.
    fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

fn voter(text: &str) -> Result<(NodeId, HostPort), &'static str> {
    let (id, address) = text.split_once('@').ok_or("it must be ID@HOST:PORT")?;
    let id = id.parse().ok().filter(|id| *id >= 0);
    Ok((
        NodeId(id.ok_or("an id is a number from 0 on")?),
        HostPort::parse(address)?,
    ))
}

/// An id as Kafka writes them is itself, and any other name stands for its hash.
fn cluster_id(text: &str) -> Result<Uuid, &'static str> {
    let decoded = BASE64_URL_SAFE_NO_PAD.decode(text).ok();
    let hash = Sha256::digest(text);
    let id = decoded.and_then(|bytes| bytes.try_into().ok());
    let id = Uuid(id.unwrap_or(std::array::from_fn(|at| hash[at])));
    match text.is_empty() || id.is_zero() {
        true => Err("that stands for no id"),
        false => Ok(id),
    }
}

/// White space around it does not count: editors and `echo` add some.
fn read_key(path: &Path) -> Result<Key, String> {
    let (name, mut bytes) = (path.display(), Vec::new());
    File::open(path)
        .and_then(|file| file.take(KEY_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|e| format!("{name}: {e}"))?;
    match bytes.trim_ascii() {
        key if key.len() >= KEY_MIN && bytes.len() <= KEY_MAX => Ok(Key(key.into())),
        _ => Err(format!(
            "{name}: a cluster key has {KEY_MIN} to {KEY_MAX} bytes; `head -c 32 /dev/urandom | base64` makes one"
        )),
    }
}

fn bind(address: SocketAddr) -> Result<(Arc<TcpListener>, SocketAddr), String> {
    let bound =
        TcpListener::bind(address).and_then(|it| it.local_addr().map(|at| (Arc::new(it), at)));
    bound.map_err(|e| format!("{address}, for peers: {e}"))
}

// A doc comment here would be taken for that of the command.
#[derive(Args, Debug)]
pub struct Format {
    /// Data folder: empty, or not there.
    #[arg(long, default_value = "./seedlog-data")]
    data: PathBuf,
    /// This node's id.
    #[arg(long, value_parser = clap::value_parser!(i32).range(0..))]
    node_id: i32,
    /// The same on all nodes: an id as Kafka's, or any name.
    #[arg(long, allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Uuid,
}

impl Format {
    /// A folder that is this node's already stays as it is. Returns what the operator is told.
    pub fn run(&self) -> Result<String, String> {
        let was = stamp_of(&self.data)?.map_or("is now", |_| "was already");
        let stamp = Folder::open(
            &self.data,
            false,
            Some((self.cluster_id, NodeId(self.node_id))),
        )?
        .stamp;
        let [cluster, directory] = [stamp.cluster, stamp.directory].map(|it| it.to_base64());
        Ok(format!(
            "{} {was} formatted for node {} of cluster {cluster}, with directory id {directory}",
            self.data.display(),
            self.node_id
        ))
    }
}

#[derive(Args, Debug)]
pub struct Seat {
    /// This node's id. A broker that was alone has 0.
    #[arg(long, value_parser = clap::value_parser!(i32).range(0..))]
    node_id: i32,
    /// Where to listen for clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    listen: HostPort,
    /// Where clients are told to find this broker, if not at --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    advertise: Option<HostPort>,
    /// Where to listen for the other brokers.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    peer_listen: HostPort,
    /// Where other nodes find this one, if neither --voters nor --peer-listen says so.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    peer_advertise: Option<HostPort>,
    /// The nodes that found the cluster, and where they listen for peers; later, whom to ask first. A node that is no
    /// voter joins as an observer.
    #[arg(long, required = true, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = voter)]
    voters: Vec<(NodeId, HostPort)>,
    /// The same on all nodes: an id as Kafka's, or any name. A formatted folder knows it.
    #[arg(long, allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Option<Uuid>,
    /// Replicas are spread over racks, and consumers may read from their own.
    #[arg(long)]
    rack: Option<String>,
    /// Hold no replicas of topics. A node that was registered as a broker stays one.
    #[arg(long)]
    controller_only: bool,
    /// A file with a secret by which brokers know each other; needed off loopback. It encrypts nothing.
    #[arg(long)]
    cluster_key_file: Option<PathBuf>,
    /// Begin as a new replica if the data folder is empty or not there.
    #[arg(long)]
    format_if_empty: bool,
}

impl Seat {
    /// Who it is among its peers.
    fn identity(&self, cluster: Uuid) -> Result<Identity, String> {
        let node = NodeId(self.node_id);
        let mut voters = Vec::from_iter(self.voters.iter().map(|(id, at)| (*id, at.text.clone())));
        voters.sort();
        if voters.windows(2).any(|pair| pair[0].0 == pair[1].0) || voters.len() > BROKERS_MAX.into()
        {
            return Err(format!(
                "--voters names each broker once, and {BROKERS_MAX} at most"
            ));
        }
        let mut addresses = self
            .voters
            .iter()
            .map(|(_, at)| at)
            .chain([&self.peer_listen]);
        let key = match (
            &self.cluster_key_file,
            addresses.find(|at| !at.is_loopback()),
        ) {
            (Some(path), _) => read_key(path)?,
            (None, None) => Key::default(),
            (None, Some(HostPort { text, .. })) => {
                return Err(format!("{text} is not on loopback: without --cluster-key-file anybody could speak as a broker"));
            }
        };
        let named = self.voters.iter().find(|it| it.0 == node).map(|it| &it.1);
        let own = self
            .peer_advertise
            .as_ref()
            .or(named)
            .unwrap_or(&self.peer_listen);
        let address = own.text.clone();
        if own.is_unspecified() || own.port == 0 {
            return Err(format!("peers cannot be sent to {address}: --peer-advertise HOST:PORT says where they find this node"));
        }
        Ok(Identity {
            node,
            cluster,
            address,
            voters,
            key,
        })
    }

    /// The options of `start`, from those that any broker has.
    pub fn take(self, options: Options) -> Result<Options, String> {
        if self.rack.as_ref().is_some_and(|it| it.len() > 255) {
            return Err("--rack has 255 bytes at most".into());
        }
        let stamped = stamp_of(&options.data)?.map(|it| it.cluster);
        let me = self.identity(self.cluster_id.or(stamped).unwrap_or_default())?;
        let advertised = self.advertise.unwrap_or(self.listen.clone());
        if advertised.is_unspecified() {
            return Err(format!("clients cannot be sent to {}: --advertise HOST:PORT says where they find this broker", advertised.host));
        }
        if stamped.is_none() && !(self.format_if_empty && self.cluster_id.is_some()) {
            return Err(format!(
                "{}: no broker's data is in it; is its disk mounted? After `seedlog format`, or with --format-if-empty and \
                 --cluster-id, a new replica begins here",
                options.data.display()
            ));
        }
        Ok(Options {
            listen: self.listen.resolve()?,
            must_exist: !self.format_if_empty,
            cluster: Some(Membership {
                me,
                listener: bind(self.peer_listen.resolve()?)?.0,
                advertised: (advertised.host, advertised.port),
                rack: self.rack,
                is_broker: !self.controller_only,
                in_process: 1,
            }),
            ..options
        })
    }
}

/// The port so many above, unless the system is to choose.
fn above(address: SocketAddr, by: u16) -> Result<SocketAddr, String> {
    match (address.port(), address.port().checked_add(by)) {
        (0, _) => Ok(address),
        (_, Some(port)) => Ok(SocketAddr::new(address.ip(), port)),
        (port, None) => Err(format!("there are too few ports above {port}")),
    }
}

/// Where `dev --brokers` keeps this broker.
pub fn folder_of(data: &Path, id: u16) -> PathBuf {
    data.join(format!("broker-{id}"))
}

/// The options of `dev --brokers`: folders inside that of `options`, and ports from its own on.
pub fn in_one_process(options: &Options, brokers: u16) -> Result<Vec<Options>, String> {
    let name = options.data.display();
    if stamp_of(&options.data)?.is_some() {
        return Err(format!("{name}: it is one broker's folder, which `dev` makes no cluster of; --data names another"));
    }
    let folder = |id: u16| folder_of(&options.data, id);
    let (mut cluster, mut voters, mut listeners) = (None, Vec::new(), Vec::new());
    for id in 1..=brokers {
        cluster = cluster.or(stamp_of(&folder(id))?.map(|stamp| stamp.cluster));
        let (listener, address) = bind(SocketAddr::new(options.listen.ip(), 0))?;
        voters.push((NodeId(id.into()), address.to_string()));
        listeners.push(listener);
    }
    let (cluster, key) = (cluster.map_or_else(draw_id, Ok)?, Key(draw_id()?.0.into()));
    let each = (1..=brokers).zip(listeners).map(|(id, listener)| {
        Ok(Options {
            listen: above(options.listen, id - 1)?,
            metrics: options.metrics.map(|at| above(at, id - 1)).transpose()?,
            data: folder(id),
            cluster: Some(Membership {
                me: Identity {
                    node: NodeId(id.into()),
                    cluster,
                    address: voters[usize::from(id) - 1].1.clone(),
                    voters: voters.clone(),
                    key: key.clone(),
                },
                listener,
                advertised: (options.listen.ip().to_string(), 0),
                rack: None,
                is_broker: true,
                in_process: brokers,
            }),
            ..options.clone()
        })
    });
    each.collect()
}
