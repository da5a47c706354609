//! Starts and stops a broker.
//!
//! The main thread opens the data directory and starts one thread per shard. It then accepts client connections,
//! watches the data directory and handles signals until all shards have halted.

use std::cell::RefCell;
use std::io;
use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use seedlog_base::memory;
use seedlog_base::random;
use seedlog_core::config::{ClientListener, Config};
use seedlog_core::contract::{Halt, ShardEvent};
use seedlog_core::ids::ShardId;
use seedlog_core::image::AuthorizerMode;
use seedlog_disk::completions::Completions;
use seedlog_disk::data_dir::{DataDir, WatchedFiles};
use seedlog_disk::deletion::Deleter;
use seedlog_disk::executor::Executor;
use seedlog_disk::last_run::RunState;
use seedlog_disk::reads::Reader;
use seedlog_disk::shard_config::shard_config;
use seedlog_disk::slow_disk::SlowDisk;
use seedlog_disk::worker::Device;
use seedlog_handle::Handle;
use seedlog_handle::event::Event;
use seedlog_handle::metrics::lag_watch;
use seedlog_handle::status::Status;
use seedlog_net::peer::frame_bytes_max;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::Instant;

use crate::acceptor::Acceptor;
use crate::bootstrap;
use crate::cpu_pool;
use crate::error::ServerError;
use crate::exposure;
use crate::handshakes::Handshakes;
use crate::journal_startup::{JournalAdmission, reserve_checkpoints};
use crate::lifecycle::Run;
use crate::logins;
use crate::options::Options;
use crate::peers::{self, Peers};
use crate::remote::RemoteLink;
use crate::shard_loop::{self, ShardContext};
use crate::shutdown::Shutdown;
use crate::signals::{Signals, survive_file_size_limit};
use crate::systemd;

/// The memory for one shard's threads, write buffers and journal, apart from its share of the broker's pools.
const SHARD_MEMORY: u64 = 64 << 20;
/// The interval at which the main thread checks the data directory and releases free memory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Where a broker serves its clients.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The address of its first listener.
    pub kafka: SocketAddr,
    /// The URL of its first HTTP listener.
    pub http: Option<String>,
    /// The URL of its first listener with the schema registry.
    pub registry: Option<String>,
}

/// Runs brokers until a signal stops them or one fails. `on_ready` gets their addresses once all of them serve.
pub fn run(
    all: Vec<Options>,
    on_ready: impl Fn(&[Endpoints]) + 'static,
) -> Result<(), ServerError> {
    systemd::status("recovering the data directory");
    // The locks are released only when the process exits. After a failure a write may still be in flight, and another
    // broker must not start before it has completed.
    let data_dirs = all
        .iter()
        .map(|it| it.open_data_dir().map(ManuallyDrop::new));
    let data_dirs = data_dirs.collect::<Result<Vec<_>, _>>()?;
    let shared = Rc::new((RefCell::new(vec![None; all.len()]), on_ready));
    let runtime = runtime().map_err(ServerError::cannot("start the async runtime"))?;
    LocalSet::new().block_on(&runtime, async {
        let mut brokers = JoinSet::new();
        // All brokers listen for signals before any starts. Otherwise a signal would stop only some of them.
        let signals: io::Result<Vec<_>> = all.iter().map(|_| Signals::listen()).collect();
        let signals = signals.map_err(ServerError::cannot("install signal handlers"))?;
        for (index, ((options, data_dir), signals)) in
            all.into_iter().zip(data_dirs).zip(signals).enumerate()
        {
            let shared = shared.clone();
            let ready = move |address| {
                let (addresses, on_ready) = &*shared;
                addresses.borrow_mut()[index] = Some(address);
                let all: Option<Vec<_>> = addresses.borrow().iter().cloned().collect();
                if let Some(all) = all {
                    on_ready(&all);
                    systemd::ready(&Vec::from_iter(all.iter().map(|it| it.kafka)));
                }
            };
            brokers.spawn_local(async move {
                let result = serve(&options, &data_dir, signals, ready).await;
                result.map_err(|error| match options.label() {
                    Some(node) => ServerError::OfBroker {
                        node,
                        source: Box::new(error),
                    },
                    None => error,
                })
            });
        }
        while let Some(joined) = brokers.join_next().await {
            joined.map_err(|error| ServerError::cannot("run a broker")(error.into()))??;
        }
        Ok(())
    })
}

/// One shard per core, limited by the available memory.
pub fn default_shards(cores: usize, memory: u64) -> u16 {
    (cores as u64).min(memory / SHARD_MEMORY).clamp(1, 64) as u16
}

/// Creates a broker's handle, and starts the thread of the metrics port if it has one.
fn start_monitoring(
    options: &Options,
    data_dir: &DataDir,
    acceptor: &Acceptor,
) -> Result<Arc<Handle>, ServerError> {
    let handle = Arc::new(Handle::new(Status {
        node: data_dir.stamp.node,
        cluster_id: data_dir.stamp.cluster,
        advertised: acceptor
            .listeners()
            .first()
            .map(|it| it.advertised.clone())
            .unwrap_or_default(),
        started_at: UNIX_EPOCH.elapsed().unwrap_or_default(),
        is_scraped: options.metrics.is_some(),
        connections: Some(acceptor.connections()),
        ..Status::default()
    }));
    if let Some(address) = options.metrics {
        let started = seedlog_http::metrics::start(address, options.series, handle.clone());
        started.map_err(|source| ServerError::Metrics { address, source })?;
    }
    Ok(handle)
}

/// Starts the thread of the HTTP API, if a listener serves it. Returns the queue that takes its connections.
fn start_http(
    options: &Options,
    handle: &Arc<Handle>,
) -> Result<Option<UnboundedSender<Event>>, ServerError> {
    let (listeners, memory) = (options.listeners.clone(), options.settings.memory_limit());
    let start = || seedlog_http::server::start(listeners, handle.clone(), memory);
    let connections = options.has_http().then(start).transpose();
    connections.map_err(ServerError::cannot("start the HTTP API"))
}

/// Runs one broker. It restarts the shards after resharding, and returns after a clean shutdown.
async fn serve(
    options: &Options,
    data_dir: &DataDir,
    mut signals: Signals,
    on_ready: impl Fn(Endpoints),
) -> Result<(), ServerError> {
    let memory_limit = options.settings.memory_limit();
    memory::fit_allocator_to(memory_limit);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let cores = default_shards(cores, memory_limit);
    let wanted = match options.shards {
        0 if options.with_peers().is_some() => Some(data_dir.shards_to_run(0)?)
            .filter(|it| *it > 0)
            .unwrap_or(cores),
        0 => cores,
        shards => shards,
    };
    let mut acceptor = Acceptor::bind(&options.listeners, options.settings.core())?;
    survive_file_size_limit().map_err(ServerError::cannot("install signal handlers"))?;
    let handle = start_monitoring(options, data_dir, &acceptor)?;
    let http = start_http(options, &handle)?;
    let peers = options.cluster.as_ref().and_then(|it| {
        let config = shard_config(data_dir, 0, wanted, wanted, options.journal_bytes);
        Some(peers::start(
            it.me.clone(),
            it.listener.as_ref()?,
            peers::bulk_links(wanted, options.open_files()),
            frame_bytes_max(&config),
        ))
    });
    let peers = peers
        .transpose()
        .map_err(ServerError::cannot("start the peer connections"))?;
    peers
        .iter()
        .for_each(|it| drop(handle.status.peers.set(it.clone())));
    let mut run = Run::begin(options, data_dir, &acceptor.listeners(), wanted);
    let incarnations = async {
        loop {
            let shards = Shards::start(
                options,
                data_dir,
                wanted,
                &acceptor.listeners(),
                handle.clone(),
                peers.clone(),
                http.clone(),
            )?;
            // This waits for a sync, which the shards' recovery hides.
            data_dir.record_run(&RunState::Running);
            let supervised = shards.supervise(
                options,
                data_dir,
                &mut acceptor,
                &mut signals,
                &mut run,
                &on_ready,
            );
            if supervised.await? == Halt::Clean {
                return Ok(());
            }
        }
    };
    let outcome = incarnations.await;
    run.end(&outcome);
    outcome
}

/// One incarnation of a broker's shards, each on its own thread. Resharding ends it and starts another.
struct Shards {
    wanted: u16,
    senders: Vec<UnboundedSender<Event>>,
    halts: UnboundedReceiver<(ShardId, Halt)>,
    stages: UnboundedReceiver<ShardEvent>,
    handle: Arc<Handle>,
    peers: Option<Arc<Peers>>,
    /// Takes the connections of the HTTP listeners, if there are any.
    http: Option<UnboundedSender<Event>>,
    handshakes: Handshakes,
    /// Why the broker stops instead of opening its listeners.
    refusal: Option<ServerError>,
}

impl Shards {
    fn start(
        options: &Options,
        data_dir: &DataDir,
        wanted: u16,
        listeners: &[ClientListener],
        handle: Arc<Handle>,
        peers: Option<Arc<Peers>>,
        http: Option<UnboundedSender<Event>>,
    ) -> Result<Shards, ServerError> {
        handle.status.space.refresh(&data_dir.path);
        let running = data_dir.shards_to_run(wanted)?;
        let (halted, halts) = unbounded_channel();
        let (stage, stages) = unbounded_channel();
        let started = std::time::Instant::now();
        let (sends, receives): (Vec<_>, Vec<_>) =
            (0..=running).map(|_| unbounded_channel()).unzip();
        let files = options.descriptors(running)?;
        if let Some(peers) = &peers {
            peers.deliver_to(&sends);
        }
        let memory_limit = options.settings.memory_limit();
        let device = Device {
            slow_disk: SlowDisk::new(options.disk_bytes_per_second),
            reader: Reader::within(memory_limit),
            deleter: Deleter::new(files.per_thread),
            ..Device::default()
        };
        let journal_admission = JournalAdmission::within(memory_limit);
        handle.shards.send_replace(sends.clone());
        let sockets = files.sockets.min(options.settings.max_connections());
        handle.status.sockets.store(sockets as usize, Relaxed);
        let work = cpu_pool::start(&sends).map_err(ServerError::cannot("start a thread"))?;
        let logins = logins::start(&sends, options.tokens.clone())
            .map_err(ServerError::cannot("start a thread"))?;
        let store = options.start_store(data_dir, running)?;
        for (shard, events) in receives.into_iter().enumerate() {
            let shard = shard as u16;
            let config = shard_config(data_dir, shard, wanted, running, options.journal_bytes);
            let config = options.applied_to(config, listeners);
            let queue = sends[usize::from(shard)].clone();
            let context = ShardContext {
                events,
                shards: sends.clone(),
                peers: peers.clone(),
                label: options.label(),
                remote: RemoteLink::new(store.clone(), queue.clone(), &handle, options.label()),
                disk: start_disk(data_dir, &config, files.per_thread, queue, &device)?,
                work: work.clone(),
                logins: logins.clone(),
                halted: halted.clone(),
                stages: stage.clone(),
                started,
                handle: handle.clone(),
                journal_admission: journal_admission.clone(),
                memory_limit,
            };
            start_shard(config, listeners.to_vec(), context)?;
        }
        let handshakes = Handshakes::start(options, handle.status.security.clone());
        Ok(Shards {
            wanted,
            senders: sends,
            halts,
            stages,
            handle,
            peers,
            http,
            refusal: None,
            handshakes: handshakes.map_err(ServerError::cannot("start a thread"))?,
        })
    }

    fn name_of(&self, shard: ShardId) -> String {
        if usize::from(shard.0) + 1 == self.senders.len() {
            "the metadata shard".into()
        } else {
            format!("shard {}", shard.0)
        }
    }

    /// The first signal begins a clean stop, and the second exits at once. Kafka's listeners stay open for as long as
    /// Metadata lists this broker.
    fn stop(&self, again: bool, acceptor: &mut Acceptor, run: &Run) {
        if again {
            std::process::exit(130);
        }
        self.handle.status.stops.store(true, Relaxed);
        self.handle.status.record_change();
        acceptor.close_http();
        systemd::stopping();
        run.stopping();
    }

    /// The main thread's periodic work.
    fn poll(&self, data_dir: &DataDir, run: &mut Run, is_starting: bool) {
        self.handle.status.space.refresh(&data_dir.path);
        memory::purge_if_due();
        if is_starting && self.peers.is_some() {
            let wait = self.handle.status.describe_wait();
            systemd::status(&wait);
            run.waits(wait);
        }
    }

    fn bootstrap(
        &self,
        options: &Options,
    ) -> impl Future<Output = Result<Option<AuthorizerMode>, ServerError>> + use<> {
        let shards = self.senders[..usize::from(self.wanted)].to_vec();
        let status = self.handle.status.clone();
        bootstrap::run(
            options.bootstrap_user.clone(),
            shards,
            status,
            options.label(),
        )
    }

    /// Opens the listeners after the bootstrap, and reports that the broker serves. If its settings are refused, it
    /// begins a clean stop instead, because it may already lead partitions.
    fn open(
        &mut self,
        bootstrap: Result<Option<AuthorizerMode>, ServerError>,
        options: &Options,
        acceptor: &mut Acceptor,
        run: &mut Run,
        on_ready: &impl Fn(Endpoints),
    ) -> Result<(), ServerError> {
        if let Err(refusal @ ServerError::Settings(_)) = bootstrap {
            self.refusal = Some(refusal);
            self.stop(false, acceptor, run);
            return Ok(());
        }
        bootstrap?.inspect(|mode| exposure::warn_of_mode(options, *mode));
        acceptor.open(self.handle.status.sockets.load(Relaxed))?;
        self.handle.status.serves.store(true, Relaxed);
        run.ready(acceptor.address());
        let (kafka, http) = (
            acceptor.address(),
            acceptor.http_url(|it| !it.is_registry_only),
        );
        let registry = acceptor.http_url(|it| it.has_registry);
        http.iter()
            .for_each(|url| run.http_ready("http_ready", "HTTP API", url));
        registry
            .iter()
            .for_each(|url| run.http_ready("registry_ready", "schema registry", url));
        on_ready(Endpoints {
            kafka,
            http,
            registry,
        });
        lag_watch::start(self.handle.clone(), options.lag_warning, options.label())
            .and_then(|()| crate::dead_letters::start(self.handle.clone(), options.label()))
            .map_err(ServerError::cannot("start a thread"))
    }

    /// Serves until every shard has halted, either cleanly or to be restarted.
    async fn supervise(
        mut self,
        options: &Options,
        data_dir: &DataDir,
        acceptor: &mut Acceptor,
        signals: &mut Signals,
        run: &mut Run<'_>,
        on_ready: &impl Fn(Endpoints),
    ) -> Result<Halt, ServerError> {
        let (wanted, stop_max) = (usize::from(self.wanted), options.stop_max);
        let mut stopping = None;
        let shutdown = Shutdown::new(options, self.handle.clone(), self.senders.clone());
        let mut prepared = pin!(shutdown.prepare());
        let mut is_halting = false;
        let mut last = Halt::Clean;
        let (mut halted, mut serving, mut next) = (0, 0, 0);
        let mut poll = tokio::time::interval_at(Instant::now() + POLL_INTERVAL, POLL_INTERVAL);
        let mut watched = WatchedFiles::default();
        let mut bootstrap = JoinSet::new();
        while halted < self.senders.len() {
            tokio::select! {
                biased;
                halt = self.halts.recv() => match halt {
                    Some((shard, Halt::Fatal(reason))) => return Err(ServerError::halted(data_dir.stamp.node, self.name_of(shard), reason)),
                    Some((_, halt)) => (halted, last) = (halted + 1, halt),
                    None => return Err(ServerError::ShardsGone),
                },
                Some(stage) = self.stages.recv() => if stage == ShardEvent::HandedOver {
                    shutdown.handed_over.notify_one();
                } else {
                    serving += 1;
                    if serving == wanted {
                        data_dir.check_present(&mut watched, self.wanted)?;
                        reserve_checkpoints(&data_dir.path, options.journal_bytes.max);
                        bootstrap.spawn_local(self.bootstrap(options));
                    }
                },
                Some(Ok(outcome)) = bootstrap.join_next(), if stopping.is_none() => {
                    self.open(outcome, options, acceptor, run, on_ready)?;
                    stopping = self.refusal.as_ref().map(|_| Instant::now() + stop_max);
                }
                () = &mut prepared, if stopping.is_some() && !is_halting => {
                    is_halting = true;
                    acceptor.close();
                    shutdown.halt_shards();
                }
                () = signals.recv() => {
                    self.stop(stopping.is_some(), acceptor, run);
                    stopping = Some(Instant::now() + stop_max);
                }
                _ = poll.tick() => {
                    // Until all shards serve, recovery may still create and remove journals.
                    let journals = if serving == wanted { self.wanted } else { 0 };
                    data_dir.check_present(&mut watched, journals)?;
                    self.poll(data_dir, run, serving < wanted);
                }
                () = sleep_until_some(stopping) => return Err(ServerError::ShutdownTimeout(stop_max)),
                (stream, permit) = acceptor.accept() => {
                    let http = self.http.as_ref().filter(|_| options.listeners[permit.listener].http.is_some());
                    self.handshakes.assign(stream, permit, http.unwrap_or(&self.senders[next % wanted]));
                    next += 1;
                }
            }
        }
        self.handle.status.serves.store(false, Relaxed);
        match stopping {
            Some(_) => self.refusal.map_or(Ok(Halt::Clean), Err),
            None => Ok(last),
        }
    }
}

/// Waits until the deadline, or forever if there is none. Shutdown needs a deadline, because a shard that must write to
/// a full or stalled disk never halts by itself.
async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Starts a shard's disk threads, which send their completions to its `queue`.
fn start_disk(
    data_dir: &DataDir,
    config: &Config,
    files: usize,
    queue: UnboundedSender<Event>,
    device: &Device,
) -> Result<Executor, ServerError> {
    let done = Completions::to(queue);
    Executor::start(
        &data_dir.path,
        config.shard.0,
        config.is_quorum(),
        files,
        done,
        device,
    )
    .map_err(ServerError::cannot("start a thread"))
}

fn start_shard(
    config: Config,
    listeners: Vec<ClientListener>,
    context: ShardContext,
) -> Result<(), ServerError> {
    let name = config.shard_name();
    let mut seed = [0; 32];
    random::fill(&mut seed)?;
    let run = move || {
        let runtime =
            runtime().unwrap_or_else(|error| panic!("cannot start the async runtime: {error}"));
        let local = LocalSet::new();
        runtime.block_on(local.run_until(shard_loop::run(config, listeners, seed, context)));
    };
    thread::Builder::new()
        .name(name)
        .spawn(run)
        .map_err(ServerError::cannot("start a thread"))?;
    Ok(())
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
