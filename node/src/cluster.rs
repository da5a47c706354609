//! From the command line to the brokers of a cluster: `start`, and `dev --brokers`.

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
use crate::folder::{draw_id, stamp_of};
use crate::peers::{Identity, Key};

/// Every broker is a voter, and speaks to every other one.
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

    /// Any other name may lead elsewhere tomorrow.
    fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

fn voter(text: &str) -> Result<(NodeId, HostPort), &'static str> {
    let (id, address) = text.split_once('@').ok_or("it must be ID@HOST:PORT")?;
    // In a folder's stamp 0 stands for a lone broker.
    let id = id.parse().ok().filter(|id| *id > 0);
    Ok((
        NodeId(id.ok_or("an id is a number from 1 on")?),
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
pub struct Seat {
    /// Which of the voters this broker is.
    #[arg(long)]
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
    /// All brokers, this one too, and where they listen for each other. The ids cannot change later.
    #[arg(long, required = true, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = voter)]
    voters: Vec<(NodeId, HostPort)>,
    /// The same on all brokers: an id as Kafka's, or any name.
    #[arg(long, allow_hyphen_values = true, value_parser = cluster_id)]
    cluster_id: Uuid,
    /// A file with a secret by which brokers know each other; needed off loopback. It encrypts nothing.
    #[arg(long)]
    cluster_key_file: Option<PathBuf>,
    /// Begin as a new replica if the data folder is empty or not there.
    #[arg(long)]
    format_if_empty: bool,
}

impl Seat {
    /// The options of `start`, from those that any broker has.
    pub fn take(mut self, options: Options) -> Result<Options, String> {
        let node = NodeId(self.node_id);
        self.voters.sort_by_key(|(id, _)| *id);
        if self.voters.windows(2).any(|pair| pair[0].0 == pair[1].0)
            || self.voters.len() > BROKERS_MAX.into()
        {
            return Err(format!(
                "--voters names each broker once, and {BROKERS_MAX} at most"
            ));
        }
        if self.voters.iter().all(|(id, _)| *id != node) {
            return Err(format!("--node-id {} is not among --voters", node.0));
        }
        let mut addresses = self
            .voters
            .iter()
            .map(|(_, at)| at)
            .chain(Some(&self.peer_listen));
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
        let HostPort { host, port, .. } = self.advertise.unwrap_or(self.listen.clone());
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            return Err(format!("clients cannot be sent to {host}: --advertise HOST:PORT says where they find this broker"));
        }
        if !self.format_if_empty && stamp_of(&options.data)?.is_none() {
            return Err(format!(
                "{}: no broker's data is in it; is its disk mounted? With --format-if-empty a new replica begins here",
                options.data.display()
            ));
        }
        let voters = self
            .voters
            .into_iter()
            .map(|(id, at)| (id, at.text))
            .collect();
        Ok(Options {
            listen: self.listen.resolve()?,
            must_exist: !self.format_if_empty,
            cluster: Some(Membership {
                me: Identity {
                    node,
                    cluster: self.cluster_id,
                    voters,
                    key,
                },
                listener: bind(self.peer_listen.resolve()?)?.0,
                advertised: (host, port),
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

/// The options of `dev --brokers`: folders inside that of `options`, and ports from its own on.
pub fn in_one_process(options: &Options, brokers: u16) -> Result<Vec<Options>, String> {
    let name = options.data.display();
    if stamp_of(&options.data)?.is_some() {
        return Err(format!("{name}: it is one broker's folder, which cannot become a cluster; --data names another"));
    }
    let folder = |id: u16| options.data.join(format!("broker-{id}"));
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
                    voters: voters.clone(),
                    key: key.clone(),
                },
                listener,
                advertised: (options.listen.ip().to_string(), 0),
                in_process: brokers,
            }),
            ..options.clone()
        })
    });
    each.collect()
}
