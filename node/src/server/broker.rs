//! Starts and stops a broker.
//!
//! The main thread opens the data directory and starts one thread per shard. It then accepts client connections,
//! watches the data directory and handles signals until all shards have halted.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use seedlog_core::config::{ClientListener, Config, Knobs, Settings};
use seedlog_core::contract::{Halt, Input, Note};
use seedlog_core::ids::ShardId;
use seedlog_core::limits::Limits;
use seedlog_net::peer::frame_bytes_max;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver, UnboundedSender};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Instant;
use tracing::Level;

use crate::config::listeners::Listener;
use crate::config::settings::Chosen;
use crate::disk::data_dir::{Folder, Seen};
use crate::disk::executor::Executor;
use crate::disk::slow_disk::Throttle;
use crate::disk::space::Space;
use crate::disk::worker::Device;
use crate::http::{self, Health};
use crate::logging::writer::{log, Once};
use crate::server::acceptor::{Acceptor, Place};
use crate::server::descriptors::{raise_open_files, Descriptors};
use crate::server::event::Event;
use crate::server::journal_startup::Rings;
use crate::server::memory;
use crate::server::peers::{self, Identity, Peers};
use crate::server::shard_loop::{self, Lanes};
use crate::server::signals::{survive_file_size_limit, Signals};

/// The memory for one shard's threads, write buffers and journal, apart from its share of the broker's pools.
const SHARD_MEMORY: u64 = 64 << 20;
/// The interval at which the main thread checks the data directory and releases free memory.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// After a broker has handed over its leaderships, it serves for this long so that clients learn the new leaders.
/// Closing their connections first would send them into their reconnect backoff.
const LINGER: Duration = Duration::from_millis(200);

/// Everything that a broker is started with.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where to listen for clients: at least one.
    pub listeners: Vec<Listener>,
    /// Where to serve metrics and health, if anywhere.
    pub metrics: Option<SocketAddr>,
    /// The data directory.
    pub data: PathBuf,
    /// Whether the data directory must already hold a broker's data.
    pub must_exist: bool,
    /// The number of shards; 0 for one per core. If it differs from the last start, partitions are resharded first.
    pub shards: u16,
    /// The size limits of each shard's journal.
    pub journal_bytes: (u64, u64),
    /// The settings from `--config`.
    pub chosen: Chosen,
    /// How long a clean stop may take.
    pub stop_max: Duration,
    /// For tests: the write rate of the disk, for all shards together.
    pub disk_bytes_per_second: Option<u64>,
    /// `None` for a standalone broker.
    pub cluster: Option<Membership>,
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
    fn open_folder(&self) -> Result<Folder, String> {
        let owner = self.cluster.as_ref().map(|it| (it.me.cluster, it.me.node));
        let folder = Folder::open(&self.data, self.must_exist, owner)?;
        crate::offline::migration::run(&folder, self.journal_bytes.0)?;
        Ok(folder)
    }

    /// The prefix of this broker's log lines, if the process runs several brokers.
    fn label(&self) -> String {
        let shares = self.cluster.as_ref().filter(|it| it.in_process > 1);
        shares.map_or(String::new(), |it| format!("broker {}: ", it.me.node.0))
    }

    /// Applies these options and the bound listeners to a shard's config.
    fn applied_to(&self, mut config: Config, listeners: &[ClientListener]) -> Config {
        if let Some(cluster) = &self.cluster {
            config.voters = cluster.me.ids();
            config.peer_address = cluster.me.address.clone();
            (config.rack, config.is_broker) = (cluster.rack.clone(), cluster.is_broker);
            config.advertised = listeners.first().map(|it| it.advertised.clone());
        }
        self.chosen.applied_to(config)
    }

    fn descriptors(&self, running: u16) -> Result<Descriptors, String> {
        let (limit, cluster) = (raise_open_files(), self.cluster.as_ref());
        let share = limit / cluster.map_or(1, |it| u64::from(it.in_process));
        let with_peers = cluster.filter(|it| it.listener.is_some());
        let apart = self.metrics.map_or(0, |_| http::DESCRIPTORS)
            + with_peers.map_or(0, |it| peers::descriptors(&it.me));
        let files = Descriptors::divide(share.saturating_sub(apart), running + 1);
        match files.sockets {
            0 => Err(format!(
                "the open file limit of {limit} is too low for {running} shards and one client; raise it with \
                 ulimit -n"
            )),
            _ => Ok(files),
        }
    }
}

fn runtime() -> Result<Runtime, String> {
    let built = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    built.map_err(|e| format!("cannot start the async runtime: {e}"))
}

/// Run brokers until they are told to stop, or one fails. `greet` gets their addresses once all are ready.
pub fn run_all(all: Vec<Options>, greet: impl Fn(&[SocketAddr]) + 'static) -> Result<u8, String> {
    let shared = Rc::new((RefCell::new(vec![None; all.len()]), greet));
    LocalSet::new().block_on(&runtime()?, async {
        let mut brokers = JoinSet::new();
        // All listen before any starts, or a signal would stop only some.
        let signals: io::Result<Vec<_>> = all.iter().map(|_| Signals::listen()).collect();
        let signals = signals.map_err(|e| e.to_string())?;
        for (at, (options, signals)) in all.into_iter().zip(signals).enumerate() {
            // Its lock goes with the process, as in `run`.
            let folder = std::mem::ManuallyDrop::new(options.open_folder()?);
            let shared = shared.clone();
            let ready = move |address| {
                let (addresses, greet) = &*shared;
                addresses.borrow_mut()[at] = Some(address);
                if let Some(all) = addresses
                    .borrow()
                    .iter()
                    .copied()
                    .collect::<Option<Vec<_>>>()
                {
                    greet(&all);
                };
            };
            brokers.spawn_local(async move {
                let over = serve(&options, &folder, signals, ready).await;
                over.map_err(|why| options.label() + &why)
            });
        }
        while let Some(over) = brokers.join_next().await {
            over.map_err(|e| e.to_string())??;
        }
        Ok(0)
    })
}

/// Run a broker until it is told to stop. Returns the process' exit code.
pub fn run(options: &Options, greet: impl Fn(SocketAddr)) -> Result<u8, String> {
    let folder = options.open_folder()?;
    let over = runtime()?.block_on(async {
        let signals = Signals::listen().map_err(|e| e.to_string())?;
        serve(options, &folder, signals, greet).await
    });
    if over.is_err() {
        // A write may be on its way to the disk still. The lock goes with the process, which ends once the system
        // is done with that: another broker must not begin before.
        std::mem::forget(folder);
    }
    over
}

/// One shard per core, limited by the available memory.
fn default_shards(cores: usize, memory: u64) -> u16 {
    (cores as u64).min(memory / SHARD_MEMORY).clamp(1, 64) as u16
}

async fn serve(
    options: &Options,
    folder: &Folder,
    mut signals: Signals,
    greet: impl Fn(SocketAddr),
) -> Result<u8, String> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let cores = default_shards(cores, memory::limit());
    let wanted = match options.shards {
        0 if options.cluster.is_some() => Some(folder.shards_to_run(0)?)
            .filter(|it| *it > 0)
            .unwrap_or(cores),
        0 => cores,
        shards => shards,
    };
    let mut acceptor = Acceptor::bind(&options.listeners)?;
    survive_file_size_limit().map_err(|e| e.to_string())?;
    let health = Arc::new(Health {
        cluster: options
            .cluster
            .as_ref()
            .and(options.metrics)
            .map(|_| Default::default()),
        ..Health::default()
    });
    if let Some(at) = options.metrics {
        let started = http::start(at, health.clone());
        started.map_err(|e| {
            format!("cannot serve metrics on {at}: {e}; choose another port with --metrics-port")
        })?;
    }
    let peers = options.cluster.as_ref().and_then(|it| {
        let config = config(folder, 0, (wanted, wanted), options.journal_bytes);
        Some(peers::start(
            it.me.clone(),
            it.listener.as_ref()?,
            frame_bytes_max(&config),
        ))
    });
    let peers = peers
        .transpose()
        .map_err(|e| format!("cannot start the peer connections: {e}"))?;
    loop {
        let shards = Shards::start(
            options,
            folder,
            (wanted, &acceptor.listeners()),
            health.clone(),
            peers.clone(),
        )?;
        let live = shards.live(
            folder,
            &mut acceptor,
            (&mut signals, options.stop_max),
            &greet,
        );
        if live.await? == Halt::Clean {
            if let Some(peers) = peers {
                peers.flush().await;
            }
            return Ok(0);
        }
    }
}

/// One incarnation of a broker's shards, each on its own thread. Resharding ends it and starts another.
struct Shards {
    wanted: u16,
    lanes: Vec<UnboundedSender<Event>>,
    halts: UnboundedReceiver<(ShardId, Halt)>,
    stages: UnboundedReceiver<Note>,
    /// `max.connections`, or fewer if file descriptors are short.
    sockets: usize,
    space: Arc<Space>,
    health: Arc<Health>,
    peers: Option<Arc<Peers>>,
}

impl Shards {
    fn start(
        options: &Options,
        folder: &Folder,
        (wanted, listeners): (u16, &[ClientListener]),
        health: Arc<Health>,
        peers: Option<Arc<Peers>>,
    ) -> Result<Shards, String> {
        let space = Arc::<Space>::default();
        space.refresh(&folder.path);
        let running = folder.shards_to_run(wanted)?;
        let (halted, halts) = unbounded_channel();
        let (stage, stages) = unbounded_channel();
        let started = std::time::Instant::now();
        let (sends, receives): (Vec<_>, Vec<_>) =
            (0..=running).map(|_| unbounded_channel()).unzip();
        let files = options.descriptors(running)?;
        if let Some(peers) = &peers {
            peers.deliver_to(&sends);
        }
        let device = Device {
            throttle: Throttle::new(options.disk_bytes_per_second),
            ..Device::default()
        };
        let rings = Rings::within(memory::limit());
        health.shard.send_replace(Some(sends[0].clone()));
        let work = crate::server::cpu_pool::start(&sends)
            .map_err(|e| format!("cannot start a thread: {e}"))?;
        for (shard, events) in receives.into_iter().enumerate() {
            let shard = shard as u16;
            let config = config(folder, shard, (wanted, running), options.journal_bytes);
            let config = options.applied_to(config, listeners);
            let disk = Executor::start(
                &folder.path,
                (shard, config.is_quorum()),
                files.per_thread,
                &sends[usize::from(shard)],
                &device,
            )
            .map_err(|e| format!("cannot start a thread: {e}"))?;
            let lanes = Lanes {
                events,
                shards: sends.clone(),
                peers: peers.clone(),
                label: options.label(),
                disk,
                work: work.clone(),
                halted: halted.clone(),
                stages: stage.clone(),
                started,
                space: space.clone(),
                health: health.clone(),
                rings: rings.clone(),
            };
            start_shard(config, listeners.to_vec(), lanes)?;
        }
        Ok(Shards {
            wanted,
            lanes: sends,
            halts,
            stages,
            sockets: files.sockets.min(options.chosen.max_connections()) as usize,
            space,
            health,
            peers,
        })
    }

    fn name_of(&self, shard: ShardId) -> String {
        match usize::from(shard.0) + 1 == self.lanes.len() {
            true => "the metadata shard".into(),
            false => format!("shard {}", shard.0),
        }
    }

    /// The first signal starts a clean shutdown. The second exits immediately.
    fn stop(&self, again: bool) {
        if again {
            std::process::exit(130);
        }
        log(
            Level::INFO,
            "stopping; send the signal again to exit immediately",
        );
        match self.lanes.last().filter(|_| self.peers.is_some()) {
            Some(quorum) => drop(quorum.send(Event::Input(Input::HandOver))),
            None => shut_down(&self.lanes),
        }
    }

    /// Serves until every shard has halted, either cleanly or to be restarted.
    async fn live(
        mut self,
        folder: &Folder,
        acceptor: &mut Acceptor,
        (signals, stop_max): (&mut Signals, Duration),
        greet: &impl Fn(SocketAddr),
    ) -> Result<Halt, String> {
        let wanted = usize::from(self.wanted);
        let (mut stopping, mut shutdown_at) = (None, None);
        let mut last = Halt::Clean;
        let (mut over, mut serving, mut next) = (0, 0, 0);
        let mut look = tokio::time::interval_at(Instant::now() + LOOK_EVERY, LOOK_EVERY);
        let (mut seen, mut waits) = (Seen::default(), Once::default());
        while over < self.lanes.len() {
            tokio::select! {
                biased;
                halt = self.halts.recv() => match halt {
                    Some((shard, Halt::Fatal(reason))) => return Err(format!("{} stopped: {reason}", self.name_of(shard))),
                    Some((_, halt)) => (over, last) = (over + 1, halt),
                    None => return Err("the shard threads ended unexpectedly".into()),
                },
                Some(stage) = self.stages.recv() => if stage == Note::HandedOver {
                    shutdown_at = Some(Instant::now() + LINGER);
                } else {
                    serving += 1;
                    if serving == wanted {
                        folder.is_still_there(&mut seen, self.wanted)?;
                        acceptor.open(self.sockets)?;
                        self.health.serves.store(true, Relaxed);
                        greet(acceptor.address());
                    }
                },
                () = over_at(shutdown_at) => {
                    shutdown_at = None;
                    shut_down(&self.lanes);
                }
                () = signals.recv() => {
                    self.health.stops.store(true, Relaxed);
                    acceptor.close();
                    self.stop(stopping.is_some());
                    stopping = Some(Instant::now() + stop_max);
                }
                _ = look.tick() => {
                    // Until all shards serve, recovery may still create and remove journals.
                    let journals = if serving == wanted { self.wanted } else { 0 };
                    folder.is_still_there(&mut seen, journals)?;
                    self.space.refresh(&folder.path);
                    memory::purge_if_due();
                    crate::disk::read_ahead::BUFFERS.trim();
                    if let Some(peers) = self.peers.as_ref().filter(|_| serving < wanted) {
                        waits.log(Level::INFO, awaited(peers));
                    }
                }
                () = over_at(stopping) => return Err(format!(
                    "the clean shutdown did not finish within {} s, because the disk or pending client requests \
                     blocked it; acknowledged records are kept",
                    stop_max.as_secs()
                )),
                (stream, place) = acceptor.accept() => {
                    hand_over(stream, place, &self.lanes[next % wanted]);
                    next += 1;
                }
            }
        }
        self.health.serves.store(false, Relaxed);
        match stopping {
            Some(_) => Ok(Halt::Clean),
            None => Ok(last),
        }
    }
}

/// Describes what a cluster node that is not ready yet is waiting for.
fn awaited(peers: &Peers) -> String {
    let me = peers.me.node.0;
    match peers.unreached().join(", ").as_str() {
        "" => format!("broker {me} can reach all known nodes, and is recovering or waiting to be registered. Registration \
             needs a majority of the voters, not counting those with empty data directories, and they must be able \
             to reach this broker: see their logs"),
        others => format!("broker {me} waits for {others}: a new cluster needs all voters, and an existing one needs a majority"),
    }
}

/// Moves a socket to a shard's thread, whose own runtime will drive it.
fn hand_over(stream: tokio::net::TcpStream, place: Place, shard: &UnboundedSender<Event>) {
    if let Ok(stream) = stream.into_std() {
        let _ = shard.send(Event::Accepted(stream, place));
    }
}

/// Waits until the deadline, or forever if there is none. Shutdown needs a deadline, because a shard that must write to
/// a full or stalled disk never halts by itself.
async fn over_at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn shut_down(shards: &[UnboundedSender<Event>]) {
    for shard in shards {
        let _ = shard.send(Event::Input(Input::Shutdown));
    }
}

fn start_shard(config: Config, listeners: Vec<ClientListener>, lanes: Lanes) -> Result<(), String> {
    let name = config.shard_name();
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|e| format!("cannot get random bytes: {e}"))?;
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        match runtime {
            Ok(runtime) => {
                let local = LocalSet::new();
                runtime.block_on(local.run_until(shard_loop::run(config, listeners, seed, lanes)));
            }
            Err(error) => panic!("cannot start the async runtime: {error}"),
        }
    };
    thread::Builder::new()
        .name(name)
        .spawn(run)
        .map_err(|e| format!("cannot start a thread: {e}"))?;
    Ok(())
}

/// Builds a shard's config from the data directory and the defaults. `running` exceeds `wanted` while resharding.
pub fn config(
    folder: &Folder,
    shard: u16,
    (wanted, running): (u16, u16),
    journal_bytes: (u64, u64),
) -> Config {
    Config {
        node: folder.stamp.node,
        cluster_id: folder.stamp.cluster,
        directory_id: folder.stamp.directory,
        shard: ShardId(shard),
        shards: wanted,
        running,
        advertised: None,
        auto_create_topics: true,
        default_partitions: 1,
        settings: Settings::DEFAULT,
        data_dir: std::path::absolute(&folder.path)
            .unwrap_or_default()
            .display()
            .to_string(),
        limits: Limits::default().for_shards(wanted),
        voters: Vec::new(),
        peer_address: String::new(),
        rack: None,
        is_broker: true,
        journal_initial_bytes: journal_bytes.0,
        journal_max_bytes: journal_bytes.1,
        knobs: Knobs::default(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_memory_limit_bounds_the_default_shards() {
        let hosts = [(2, 1 << 30), (96, 1 << 40), (64, 256 << 20), (8, 1)];
        assert_eq!(
            hosts.map(|(cores, memory)| super::default_shards(cores, memory)),
            [2, 64, 4, 1]
        );
    }
}
