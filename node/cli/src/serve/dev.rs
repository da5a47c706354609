//! `seedlog dev`: runs a single broker on loopback, or with `--brokers` a whole cluster in one process.

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use clap::Args;
use seedlog_base::config::cluster_key::Key;
use seedlog_base::config::listeners::{self, HostPort, Listener};
use seedlog_base::logging::writer::log;
use seedlog_base::{os, random};
use seedlog_core::ids::NodeId;
use seedlog_disk::data_dir::stamp_of;
use seedlog_server::broker;
use seedlog_server::options::{Membership, Options, Remote};
use seedlog_server::peers::{Identity, PeerTls};
use tracing::Level;

use super::flags::BrokerFlags;
use super::process::{examples, print_banner};
use super::start::{BROKERS_MAX, KAFKA_PORT, bind};
use super::{dev_files, dev_secure};
use crate::arguments::Arguments;
use crate::error::CommandError;

/// The port of Confluent's REST Proxy.
const HTTP_PORT: u16 = 8082;

#[derive(Args, Debug)]
struct DevPorts {
    /// Port to listen on.
    #[arg(long, default_value_t = KAFKA_PORT)]
    port: u16,
    /// Port of the HTTP API and the console. The default is 8082 beside port 9092 if it is free, and otherwise any free
    /// port.
    #[arg(long)]
    http_port: Option<u16>,
    /// Serve neither the HTTP API, nor the console and the schema registry on its port.
    #[arg(long, conflicts_with = "http_port")]
    no_http: bool,
    /// A further port for the schema registry, such as Confluent's 8081. The port of the HTTP API serves it too.
    #[arg(long)]
    registry_port: Option<u16>,
}

#[derive(Args, Debug)]
pub struct Dev {
    #[command(flatten)]
    ports: DevPorts,
    /// Number of brokers to run as a cluster in this process. They use consecutive ports and subdirectories of --data.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(BROKERS_MAX)))]
    brokers: u16,
    /// Refuse to start unless the data directory already holds a broker's data. This guards against an unmounted disk.
    #[arg(long)]
    must_exist: bool,
    /// Require TLS and a SCRAM login, and enforce ACLs. Keeps a certificate, a superuser's password and the settings for
    /// clients in the subdirectory secure of --data.
    #[arg(long, conflicts_with_all = ["listeners", "tls_cert", "bootstrap_user"])]
    secure: bool,
    #[command(flatten)]
    pub flags: BrokerFlags,
}

/// Adds the listeners of `dev` to those of `--listener`. Returns whether the first for the HTTP API has the console.
fn add_listeners(
    given: &DevPorts,
    brokers: u16,
    options: &mut Options,
) -> Result<bool, CommandError> {
    if let Some(it) = options.listeners.iter().find(|it| !it.listen.is_loopback()) {
        return Err(CommandError::failed(format!(
            "{}: `dev` listens on loopback only; use `seedlog start` for other addresses",
            it.listen
        )));
    }
    options
        .listeners
        .push(Listener::unnamed(HostPort::loopback(given.port), None));
    let own_http = options
        .listeners
        .iter()
        .find_map(|it| it.http.as_ref().filter(|it| !it.is_registry_only));
    let has_console = own_http.is_none_or(|it| it.has_console);
    if given.http_port.is_some() || (own_http.is_none() && !given.no_http) {
        let port = given
            .http_port
            .unwrap_or_else(|| default_http_port(given.port, brokers));
        options.listeners.push(
            Listener::parse(&format!("http://127.0.0.1:{port}?console"))
                .map_err(CommandError::failed)?,
        );
    }
    if let Some(port) = given.registry_port {
        let listener = Listener::parse(&format!("registry://127.0.0.1:{port}?registry"));
        options
            .listeners
            .insert(0, listener.map_err(CommandError::failed)?);
    }
    for http in options.listeners.iter_mut().flat_map(|it| &mut it.http) {
        (http.has_admin, http.has_registry) = (true, true);
    }
    options.listeners = listeners::checked(std::mem::take(&mut options.listeners))?;
    Ok(has_console)
}

/// Runs `dev`.
pub fn dev(given: Dev, arguments: &Arguments) -> Result<(), CommandError> {
    let mut options = given.flags.options(arguments, given.must_exist)?;
    options
        .remote
        .get_or_insert(Remote::Created(options.data.join("remote")));
    let has_console = add_listeners(&given.ports, given.brokers, &mut options)?;
    let mut all = if given.brokers == 1 {
        let inside = (1..)
            .take_while(|id| broker_dir(&options.data, *id).is_dir())
            .count();
        if inside > 1 {
            return Err(CommandError::failed(format!(
                "{}: the directory holds the data of {inside} brokers; start them with --brokers {inside}",
                options.data.display()
            )));
        }
        vec![options.clone()]
    } else {
        in_one_process(&options, given.brokers)?
    };
    if !given.secure && options.data.join(dev_files::NAME).is_dir() {
        let text = "an earlier start with --secure has turned ACLs on, and they may deny every client; add --secure";
        log(Level::WARN, text);
    }
    let files = given
        .secure
        .then(|| dev_secure::secure(&mut all, &options.data))
        .transpose()?;
    let in_cluster = all.iter().filter(|it| it.cluster.is_some());
    let data_dirs = Vec::from_iter(in_cluster.map(|it| it.data.display().to_string()));
    Ok(broker::run(all, move |addresses| {
        let rows = (1..).zip(addresses).zip(&data_dirs);
        let rows = rows.map(|((id, it), dir)| format!("  broker {id}  {}  {dir}\n", it.kafka));
        let address = addresses[0].kafka;
        let console = addresses[0].http.iter().filter(|_| has_console);
        let console = console.map(|url| format!("console: {url}/ui/\n"));
        let registry = addresses[0]
            .registry
            .iter()
            .map(|url| format!("schema registry: {url}\n"));
        let advice = match &files {
            Some(files) => dev_secure::advice(files, address),
            None => examples(address, " --plaintext"),
        };
        print_banner(
            address,
            &options.data,
            &(String::from_iter(rows.chain(console).chain(registry)) + &advice),
        );
    })?)
}

/// Only the process that has Kafka's default port takes the default HTTP port, so two never race for it.
fn default_http_port(kafka_port: u16, brokers: u16) -> u16 {
    let is_free = |port| {
        let address = (Ipv4Addr::LOCALHOST, port).into();
        os::check_no_listener(address).is_ok() && TcpListener::bind(address).is_ok()
    };
    if kafka_port == KAFKA_PORT && (HTTP_PORT..HTTP_PORT + brokers).all(is_free) {
        HTTP_PORT
    } else {
        0
    }
}

/// Adds an offset to a port. Port 0 stays 0, so that the system chooses.
fn above(port: u16, by: u16) -> Result<u16, CommandError> {
    match port {
        0 => Ok(0),
        _ => port.checked_add(by).ok_or_else(|| {
            CommandError::failed(format!(
                "there are too few ports above {port} for all brokers; choose a lower port"
            ))
        }),
    }
}

/// Adds an offset to the bound and the advertised port of a listener.
fn listener_above(mut listener: Listener, by: u16) -> Result<Listener, CommandError> {
    for address in std::iter::once(&mut listener.listen).chain(&mut listener.advertise) {
        address.port = above(address.port, by)?;
    }
    Ok(listener)
}

/// The data directory of one broker of `dev --brokers`.
fn broker_dir(data: &Path, id: u16) -> PathBuf {
    data.join(format!("broker-{id}"))
}

/// Builds the options of each broker of `dev --brokers`, with subdirectories and consecutive ports.
fn in_one_process(options: &Options, brokers: u16) -> Result<Vec<Options>, CommandError> {
    let name = options.data.display();
    if stamp_of(&options.data)?.is_some() {
        return Err(CommandError::failed(format!(
            "{name}: the directory holds a single broker's data, which `dev` cannot turn into a \
             cluster; choose another directory with --data"
        )));
    }
    let dir = |id: u16| broker_dir(&options.data, id);
    let (mut cluster, mut voters, mut listeners) = (None, Vec::new(), Vec::new());
    for id in 1..=brokers {
        cluster = cluster.or(stamp_of(&dir(id))?.map(|stamp| stamp.cluster));
        let (listener, address) = bind((Ipv4Addr::LOCALHOST, 0).into())?;
        voters.push((NodeId(id.into()), address.to_string()));
        listeners.push(listener);
    }
    let (cluster, key) = (
        cluster.map_or_else(random::uuid, Ok)?,
        Key(random::uuid()?.0.into()),
    );
    let each = (1..=brokers).zip(listeners).map(|(id, listener)| {
        let for_clients = options
            .listeners
            .iter()
            .map(|it| listener_above(it.clone(), id - 1));
        let metrics = options
            .metrics
            .map(|at| above(at.port(), id - 1).map(|port| (at.ip(), port).into()));
        Ok(Options {
            listeners: for_clients.collect::<Result<_, _>>()?,
            metrics: metrics.transpose()?,
            data: dir(id),
            cluster: Some(Membership {
                me: Identity {
                    node: NodeId(id.into()),
                    cluster,
                    address: voters[usize::from(id) - 1].1.clone(),
                    voters: voters.clone(),
                    key: key.clone(),
                    tls: PeerTls::Auto,
                },
                listener: Some(listener),
                rack: None,
                is_broker: true,
                in_process: brokers,
            }),
            ..options.clone()
        })
    });
    each.collect()
}
