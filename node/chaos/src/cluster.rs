//! Starts the three brokers of a run, each with its relay.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::rc::Rc;
use std::time::Duration;

use seedlog_base::os::LOCAL_CONNECT;
use seedlog_client::routing::join_host_port;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::admin::Admin;
use crate::error::ChaosError;
use crate::options::Options;
use crate::port::Port;
use crate::process::{self, Process, Service};
use crate::relay::Relay;
use crate::scratch;
use crate::story::BROKERS;

/// The settings that make groups react quickly, and a new cluster start quickly. `--config` overrides each.
const SETTINGS: [&str; 8] = [
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=1000",
    "group.consumer.session.timeout.ms=6000",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.heartbeat.interval.ms=500",
    "group.consumer.min.heartbeat.interval.ms=100",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
];
/// How much of its log is shown when a program fails.
const LOG_END_BYTES: u64 = 1_500;

/// Where a run keeps its files, and what it starts its programs with.
#[derive(Clone, Debug)]
pub struct Paths {
    /// This binary.
    pub binary: PathBuf,
    pub data: PathBuf,
    pub logs: PathBuf,
}

/// The last lines of a log, for an error message.
pub fn log_end(path: &Path) -> String {
    let mut end = Vec::new();
    let read = File::open(path).and_then(|mut file| {
        let skipped = file.metadata()?.len().saturating_sub(LOG_END_BYTES);
        file.seek(SeekFrom::Start(skipped))?;
        file.read_to_end(&mut end).map(|_| skipped > 0)
    });
    let text = String::from_utf8_lossy(&end);
    match read {
        Ok(true) => text
            .split_once('\n')
            .map_or(&text[..], |it| it.1)
            .trim_end()
            .into(),
        Ok(false) => text.trim_end().into(),
        Err(error) => format!("{}: {error}", path.display()),
    }
}

/// The ports of one broker.
struct Ports {
    /// The relay listens here.
    public: Port,
    /// The broker listens here for the relay.
    relayed: Port,
    admin: Port,
    peer: Port,
    /// It has no relay, so only faults of its broker strike it.
    registry: Port,
}

/// What a broker needs for each of its starts.
struct Launcher {
    node: usize,
    binary: PathBuf,
    args: Vec<String>,
    data: PathBuf,
    /// The remote store, for the application's tiered topics.
    store: PathBuf,
    log: PathBuf,
    ports: Rc<Ports>,
    relay: Rc<Relay>,
    failures: UnboundedSender<ChaosError>,
}

impl Launcher {
    fn launch(self: &Rc<Self>) -> io::Result<Rc<Process>> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        let mut command = process::seedlog(&self.binary);
        command.args(&self.args).arg("--data").arg(&self.data);
        command.arg("--remote-store").arg(&self.store);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let process = Process::spawn(&mut command)?;
        spawn_local(self.clone().watch(process.clone()));
        Ok(process)
    }

    /// Relays while the broker runs, so that clients are refused while it is down.
    async fn watch(self: Rc<Self>, process: Rc<Process>) {
        let failure = tokio::select! {
            code = process.exited() => (!process.was_asked(code)).then(|| self.explain(code)),
            error = self.serve() => Some(error),
        };
        // The run may be over.
        failure
            .into_iter()
            .for_each(|it| _ = self.failures.send(it));
    }

    fn explain(&self, code: u8) -> ChaosError {
        let (node, log) = (self.node, log_end(&self.log));
        match code {
            2 => ChaosError::Usage(format!("the brokers refuse their settings:\n{log}")),
            _ => ChaosError::BrokerDied(format!(
                "broker n{node} has ended with exit code {code}, and no fault asked for that. Its log ends:\n{log}"
            )),
        }
    }

    async fn serve(&self) -> ChaosError {
        let broker = self.ports.relayed.address;
        let connect = || timeout(LOCAL_CONNECT, TcpStream::connect(broker));
        while !matches!(connect().await, Ok(Ok(_))) {
            sleep(Duration::from_millis(2)).await;
        }
        match self.ports.public.listen() {
            Ok(listener) => match self.relay.clone().serve(listener, self.node, broker).await {},
            Err(error) => {
                ChaosError::io(format!("cannot listen on {}", self.ports.public.address))(error)
            }
        }
    }
}

pub struct Cluster {
    pub brokers: Vec<Rc<Service>>,
    ports: Vec<Rc<Ports>>,
    /// The addresses for clients, with commas between them.
    pub bootstrap: String,
    /// The URLs of the schema registry, with commas between them.
    pub registry: String,
}

/// Reserves the port that is this far above `first`, or a free one if that is 0.
fn port_above(options: &Options, first: u16, offset: usize, why: &str) -> Result<Port, ChaosError> {
    let port = match first {
        0 => Some(0),
        first => first.checked_add(offset as u16),
    };
    let port = port.ok_or_else(|| ChaosError::Usage(why.into()))?;
    Port::reserve(SocketAddr::new(options.host, port))
}

/// Reserves the port that is this far above `--port`, or a free one.
pub fn public_port(options: &Options, offset: usize) -> Result<Port, ChaosError> {
    port_above(
        options,
        options.port,
        offset,
        "--port needs three more ports above it",
    )
}

pub fn advertised(options: &Options, port: &Port) -> String {
    join_host_port(&options.advertise, port.address.port().into())
}

fn settings(options: &Options) -> impl Iterator<Item = &str> {
    let given = options.configs.iter().map(String::as_str);
    let name = |it: &str| it.split('=').next().map(String::from);
    let is_kept = move |own: &&str| options.configs.iter().all(|it| name(it) != name(own));
    let all = SETTINGS.into_iter().filter(is_kept).chain(given);
    all.flat_map(|it| ["--config", it])
}

impl Ports {
    fn reserve(options: &Options, node: usize) -> Result<Rc<Ports>, ChaosError> {
        let why = "--registry-port needs two more ports above it";
        Ok(Rc::new(Ports {
            public: public_port(options, node)?,
            registry: port_above(options, options.registry_port, node, why)?,
            relayed: Port::on_loopback()?,
            admin: Port::on_loopback()?,
            peer: Port::on_loopback()?,
        }))
    }
}

impl Cluster {
    /// Starts the brokers, and does not wait for them. `failures` learns of a broker that ends unasked.
    pub fn start(
        options: &Options,
        paths: &Paths,
        relay: &Rc<Relay>,
        failures: &UnboundedSender<ChaosError>,
    ) -> Result<Cluster, ChaosError> {
        let each = (0..BROKERS).map(|node| Ports::reserve(options, node));
        let ports = each.collect::<Result<Vec<_>, ChaosError>>()?;
        let voters =
            (ports.iter().enumerate()).map(|(node, it)| format!("{node}@{}", it.peer.address));
        let shared = format!(
            "start --format-if-empty --shards 1 --journal-initial-bytes 1MiB --cluster-id chaos-{} --voters {}",
            scratch::token()?,
            Vec::from_iter(voters).join(",")
        );
        let store = paths.data.join("remote");
        fs::create_dir_all(&store).map_err(ChaosError::io(store.display()))?;
        let mut brokers = Vec::new();
        for (node, ports) in ports.iter().enumerate() {
            let own = format!(
                "{shared} --node-id {node} --listen {} --listener admin://{} --peer-listen {} --advertise",
                ports.relayed.address, ports.admin.address, ports.peer.address
            );
            let public = advertised(options, &ports.public);
            let registry = format!(
                "--listener=registry://{}?registry&advertise={}",
                ports.registry.address,
                advertised(options, &ports.registry)
            );
            let args = own
                .split(' ')
                .chain([&public[..], &registry])
                .chain(settings(options));
            let launcher = Rc::new(Launcher {
                node,
                binary: paths.binary.clone(),
                args: args.map(String::from).collect(),
                data: paths.data.join(format!("n{node}")),
                store: store.clone(),
                log: paths.logs.join(format!("n{node}.log")),
                ports: ports.clone(),
                relay: relay.clone(),
                failures: failures.clone(),
            });
            fs::write(&launcher.log, "").map_err(ChaosError::io(launcher.log.display()))?;
            let service = Service::start(move || launcher.launch());
            brokers.push(Rc::new(
                service.map_err(ChaosError::io("cannot start a broker"))?,
            ));
        }
        let bootstrap =
            Vec::from_iter(ports.iter().map(|it| advertised(options, &it.public))).join(",");
        let urls = ports
            .iter()
            .map(|it| format!("http://{}", advertised(options, &it.registry)));
        Ok(Cluster {
            registry: Vec::from_iter(urls).join(","),
            brokers,
            ports,
            bootstrap,
        })
    }

    /// The addresses of the listeners that have no relay, with commas between them.
    pub fn bootstrap_without_relays(&self) -> String {
        Vec::from_iter(self.ports.iter().map(|it| it.admin.address.to_string())).join(",")
    }

    /// The brokers that no fault is striking.
    pub fn admin(&self) -> Admin {
        let up = self
            .ports
            .iter()
            .zip(&self.brokers)
            .filter(|it| !it.1.is_struck.get());
        Admin(up.map(|it| it.0.admin.address.to_string()).collect())
    }

    /// Waits until all replicas are in sync, and each relay accepts clients.
    pub async fn wait_until_in_sync(&self) -> Result<(), ChaosError> {
        self.admin().wait_until_in_sync().await?;
        for (ports, broker) in self.ports.iter().zip(&self.brokers) {
            while !broker.is_struck.get() && TcpStream::connect(ports.public.address).await.is_err()
            {
                sleep(Duration::from_millis(2)).await;
            }
        }
        Ok(())
    }
}
