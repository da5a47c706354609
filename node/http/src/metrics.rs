//! The HTTP server for `/metrics`, `/livez`, `/readyz` and `/readyz/in-sync`. It runs on its own thread.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::log;
use seedlog_handle::Handle;
use seedlog_handle::metrics::options::{Detail, SeriesLimits};
use seedlog_handle::metrics::scrape::scrape;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Semaphore};
use tracing::Level;

use crate::guard::may_be_rebound;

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
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

#[derive(Default)]
struct HttpServer {
    handle: Arc<Handle>,
    series: SeriesLimits,
    /// Allows one scrape at a time, which bounds the load on the shards.
    scraping: Mutex<()>,
}

/// Serves the broker's metrics and health at `listen`, until the process ends.
pub fn start(listen: SocketAddr, series: SeriesLimits, handle: Arc<Handle>) -> io::Result<()> {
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
        handle,
        series,
        scraping: Mutex::default(),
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

/// A check's name, and why it fails if it does.
type Check = (&'static str, Option<String>);

/// Formats the checks as the Kubernetes API server does. A failure always lists them.
fn verdict(checks: &[Check], verbose: bool) -> Response<String> {
    let lines = String::from_iter(checks.iter().map(|(name, failure)| match failure {
        None => format!("[+]{name} ok\n"),
        Some(why) => format!("[-]{name} failed: {}\n", escape::line(why)),
    }));
    match (checks.iter().all(|it| it.1.is_none()), verbose) {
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
        let (head, _) = request.into_parts();
        if ![Method::GET, Method::HEAD].contains(&head.method) {
            return text(
                StatusCode::METHOD_NOT_ALLOWED,
                "only GET and HEAD are supported\n",
            );
        }
        let query = head.uri.query().unwrap_or_default();
        let verbose = query.split(['&', '=']).any(|word| word == "verbose");
        match head.uri.path() {
            "/livez" => text(StatusCode::OK, "ok\n"),
            "/readyz" => verdict(&self.readiness(), verbose),
            "/readyz/in-sync" => verdict(
                &[&self.readiness()[..], &[self.in_sync()]].concat(),
                verbose,
            ),
            "/metrics" if may_be_rebound(&self.handle.status.advertised.0, &head) => text(
                StatusCode::MISDIRECTED_REQUEST,
                "a browser gets the metrics only at an IP address or at the broker's advertised name\n",
            ),
            "/metrics" => self.scrape(query).await,
            _ => text(
                StatusCode::NOT_FOUND,
                "not found; the routes are /metrics, /livez, /readyz/in-sync and /readyz?verbose\n",
            ),
        }
    }

    fn readiness(&self) -> [Check; 2] {
        let (serves, stops) = (
            self.handle.status.serves.load(Relaxed),
            self.handle.status.stops.load(Relaxed),
        );
        [
            (
                "shards",
                (!serves).then(|| self.handle.status.describe_wait()),
            ),
            (
                "shutdown",
                stops.then(|| "the broker is shutting down".into()),
            ),
        ]
    }

    /// A rollout may stop the next broker once this passes.
    fn in_sync(&self) -> Check {
        let cluster = &self.handle.status.cluster;
        let why = || match self.handle.status.outage.borrow().clone() {
            Some(outage) => outage,
            None if cluster.has_controller() => {
                "the broker is fenced, or one of its replicas is not in its ISR".into()
            }
            None => "the broker has no contact with a controller".into(),
        };
        ("in-sync", (!cluster.is_in_sync()).then(why))
    }

    async fn scrape(&self, query: &str) -> Response<String> {
        let mut series = self.series;
        if let Some(name) = query.split('&').find_map(|it| it.strip_prefix("detail=")) {
            let Ok(detail) = Detail::from_str(name, false) else {
                return text(
                    StatusCode::BAD_REQUEST,
                    "detail must be broker, topic or partition\n",
                );
            };
            series.detail = series.detail.min(detail);
        }
        let ready = verdict(&self.readiness(), false);
        if ready.status() != StatusCode::OK {
            return ready;
        }
        let _turn = self.scraping.lock().await;
        let mut response = text(StatusCode::OK, scrape(&self.handle, series).await);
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
        let port = Arc::<HttpServer>::default();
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
