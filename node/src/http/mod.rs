//! The HTTP server for `/metrics`, `/livez`, `/readyz` and `/readyz/in-sync`. It runs on its own thread.

mod cluster_metrics;
mod group_metrics;
mod shard_queries;

pub use shard_queries::PendingQueries;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{HeaderValue, CONTENT_TYPE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{watch, Mutex, Semaphore};
use tracing::Level;

use crate::logging::writer::log;
use crate::server::event::Event;
use group_metrics::ScrapeError;

/// The maximum number of open connections. Further ones wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 16;
/// The maximum number of descriptors for the connections, the runtime and the listener.
pub const DESCRIPTORS: u64 = CONNECTIONS_MAX as u64 + 8;
/// The time limits for receiving the request, and for the whole connection. Each connection serves one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// At the connection limit, a connection that has sent no request for this long is closed, so that a probe can get in.
const EVICT_AFTER: Duration = Duration::from_millis(100);
/// The maximum size of a request's headers.
const HEADER_BYTES_MAX: usize = 16 << 10;
/// The pause after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// How long a scrape waits for the group metrics. Prometheus gives up after 10 s.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The broker's state, as the HTTP server sees it.
#[derive(Debug, Default)]
pub struct Health {
    /// Whether all shards have recovered and clients are accepted.
    pub serves: AtomicBool,
    /// The broker is shutting down.
    pub stops: AtomicBool,
    /// The broker has a metrics port. Only then do its shards update `cluster`.
    pub is_scraped: bool,
    /// The metrics of the cluster, as this node sees it.
    pub cluster: cluster_metrics::ClusterMetrics,
    /// The shard that handles a scrape's queries.
    pub shard: watch::Sender<Option<UnboundedSender<Event>>>,
}

struct HttpServer {
    health: Arc<Health>,
    /// Allows one scrape at a time, which bounds the load on the shards.
    scraping: Arc<Mutex<()>>,
}

/// Serves the broker's metrics and health at `listen`, until the process ends.
pub fn start(listen: SocketAddr, health: Arc<Health>) -> io::Result<()> {
    let listener = std::net::TcpListener::bind(listen)?;
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let listener = {
        let _entered = runtime.enter();
        TcpListener::from_std(listener)?
    };
    let local = listener.local_addr()?;
    let port = Arc::new(HttpServer {
        health,
        scraping: Arc::default(),
    });
    let run = move || runtime.block_on(accept(listener, port, REQUEST_TIMEOUT, CONNECTION_TIMEOUT));
    thread::Builder::new().name("metrics".into()).spawn(run)?;
    log(
        Level::INFO,
        &format!("metrics are at http://{local}/metrics"),
    );
    Ok(())
}

async fn accept(
    listener: TcpListener,
    port: Arc<HttpServer>,
    request_timeout: Duration,
    connection_timeout: Duration,
) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let (port, has_request) = (port.clone(), Arc::new(AtomicBool::new(false)));
        let wait_for_eviction = wait_for_eviction(permits.clone(), has_request.clone());
        let service = service_fn(move |request| {
            has_request.store(true, Relaxed);
            let port = port.clone();
            async move { Ok::<_, Infallible>(port.respond(request).await) }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(request_timeout)
            .max_buf_size(HEADER_BYTES_MAX)
            .keep_alive(false)
            .serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            // Connection errors concern only the client.
            tokio::select! {
                biased;
                _ = tokio::time::timeout(connection_timeout, connection) => {}
                () = wait_for_eviction => {}
            }
            drop(permit);
        });
    }
}

/// Completes when the server is at its connection limit and this connection has sent no request.
async fn wait_for_eviction(permits: Arc<Semaphore>, has_request: Arc<AtomicBool>) {
    loop {
        tokio::time::sleep(EVICT_AFTER).await;
        if permits.available_permits() == 0 && !has_request.load(Relaxed) {
            return;
        }
    }
}

fn text(status: StatusCode, body: impl Into<String>) -> Response<String> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

/// A check's name, whether it passes, and what its failure means.
type Check = (&'static str, bool, &'static str);

/// Formats the checks as the Kubernetes API server does. A failure always lists them.
fn verdict(checks: &[Check], verbose: bool) -> Response<String> {
    let lines = String::from_iter(checks.iter().map(|(name, passes, why)| match passes {
        true => format!("[+]{name} ok\n"),
        false => format!("[-]{name} failed: {why}\n"),
    }));
    match (checks.iter().all(|(_, passes, _)| *passes), verbose) {
        (true, false) => text(StatusCode::OK, "ok\n"),
        (true, true) => text(StatusCode::OK, lines + "readyz check passed\n"),
        (false, _) => text(
            StatusCode::SERVICE_UNAVAILABLE,
            lines + "readyz check failed\n",
        ),
    }
}

impl HttpServer {
    async fn respond(&self, request: Request<Incoming>) -> Response<String> {
        if ![Method::GET, Method::HEAD].contains(request.method()) {
            return text(
                StatusCode::METHOD_NOT_ALLOWED,
                "only GET and HEAD are supported\n",
            );
        }
        let mut words = request.uri().query().unwrap_or_default().split(['&', '=']);
        let verbose = words.any(|word| word == "verbose");
        match request.uri().path() {
            "/livez" => text(StatusCode::OK, "ok\n"),
            "/readyz" => verdict(&self.readiness(), verbose),
            "/readyz/in-sync" => verdict(
                &[&self.readiness()[..], &[self.in_sync()]].concat(),
                verbose,
            ),
            "/metrics" => self.scrape().await,
            _ => text(
                StatusCode::NOT_FOUND,
                "not found; the routes are /metrics, /livez, /readyz/in-sync and /readyz?verbose\n",
            ),
        }
    }

    fn readiness(&self) -> [Check; 2] {
        [
            (
                "shards",
                self.health.serves.load(Relaxed),
                "the broker is recovering, resharding or waiting for its cluster",
            ),
            (
                "shutdown",
                !self.health.stops.load(Relaxed),
                "the broker is shutting down",
            ),
        ]
    }

    /// A rollout may stop the next broker once this passes.
    fn in_sync(&self) -> Check {
        (
            "in-sync",
            self.health.cluster.is_in_sync(),
            "a replica of this broker is not in its ISR, or the broker has no contact with a controller",
        )
    }

    async fn groups(&self) -> Result<group_metrics::Scraped, ScrapeError> {
        let turn = self.scraping.clone().lock_owned().await;
        let shard = self
            .health
            .shard
            .borrow()
            .clone()
            .ok_or(ScrapeError::NoShard)?;
        let scraped = tokio::task::spawn_blocking(move || {
            // Hold the lock until the scrape ends, even if the HTTP client has disconnected.
            let _turn = turn;
            group_metrics::scrape(&shard)
        });
        scraped.await?
    }

    async fn scrape(&self) -> Response<String> {
        let ready = verdict(&self.readiness(), false);
        if ready.status() != StatusCode::OK {
            return ready;
        }
        // Serve the cluster metrics even without the groups: they matter most when no leader responds.
        let cluster = &self.health.cluster;
        let body = match tokio::time::timeout(GROUPS_TIMEOUT, self.groups()).await {
            Ok(Ok(groups)) => cluster.text(groups.is_complete) + &groups.text,
            _ => cluster.text(false) + "# EOF\n",
        };
        let mut response = text(StatusCode::OK, body);
        let kind = HeaderValue::from_static(OPEN_METRICS);
        response.headers_mut().insert(CONTENT_TYPE, kind);
        response
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;

    use super::*;

    /// No timeout expires in this test, so only eviction can free a connection.
    #[tokio::test]
    async fn a_probe_is_served_while_silent_connections_exceed_the_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let port = Arc::new(HttpServer {
            health: Arc::default(),
            scraping: Arc::default(),
        });
        let day = Duration::from_secs(86_400);
        tokio::spawn(accept(listener, port, day, day));
        let probe = tokio::task::spawn_blocking(move || {
            let connect = |()| TcpStream::connect(address).expect("connected");
            let _silent = [(); 3 * CONNECTIONS_MAX].map(connect);
            let (mut stream, mut response) = (connect(()), String::new());
            stream.set_read_timeout(Some(Duration::from_secs(30)))?;
            stream.write_all(b"GET /livez HTTP/1.1\r\nHost: test\r\n\r\n")?;
            stream.read_to_string(&mut response).map(|_| response)
        });
        let response = probe.await.expect("no panic").expect("an answer");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
}
