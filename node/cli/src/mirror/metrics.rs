//! Serves the metrics of a running mirror.

use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::registry::Registry;
use seedlog_handle::metrics::page::Page;
use seedlog_net::mirror::Totals;
use tokio::sync::Semaphore;

use super::progress::{Summaries, Summary};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const CONNECTIONS_MAX: usize = 32;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub struct Figures {
    pub totals: Totals,
    /// The offsets that the source has deleted before they were copied.
    pub missed_offsets: u64,
    /// The time as of which all groups' offsets are copied, in ms since 1970.
    pub offsets_ms: Option<i64>,
    pub topics: Summaries,
}

impl Collector for Figures {
    fn encode(&self, encoder: DescriptorEncoder) -> fmt::Result {
        let mut page = Page(encoder);
        page.counter(
            "records",
            "Records that the target has committed",
            self.totals.records,
        )?;
        page.counter(
            "bytes",
            "Bytes of batches that the target has committed",
            self.totals.bytes,
        )?;
        let help = "Offsets that the source has deleted before they were copied";
        page.counter("missed_offsets", help, self.missed_offsets)?;
        let help = "The time as of which the groups' offsets are copied, or 0";
        page.gauge(
            "offsets_timestamp_seconds",
            help,
            self.offsets_ms.unwrap_or(0) / 1_000,
        )?;
        let mut of_topics = |name, help, value: fn(&Summary) -> Option<i64>| {
            let rows = self
                .topics
                .iter()
                .filter_map(|(topic, it)| Some(([("topic", &topic[..])], value(it)?)));
            page.gauges(name, help, rows)
        };
        of_topics(
            "lag_offsets",
            "Offsets of the source that are not copied",
            |it| it.lag,
        )?;
        let help = "The time as of which the copy is complete, or 0";
        of_topics("copied_timestamp_seconds", help, |it| {
            Some(it.copied_ms.unwrap_or(0) / 1_000)
        })?;
        let help = "1 if the source has diverged from the copy";
        of_topics("stopped", help, |it| Some(it.stopped.is_some().into()))?;
        let help = "Partitions that a lasting error holds up";
        of_topics("waiting_partitions", help, |it| {
            Some(it.troubles.len() as i64)
        })
    }
}

/// The figures that the next scrape gets.
#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<Figures>>);

impl Metrics {
    pub fn set(&self, figures: Figures) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = figures;
    }

    fn respond<B>(&self, request: &Request<B>) -> Response<String> {
        let mut response = Response::new(String::new());
        if request.uri().path() != "/metrics" {
            *response.status_mut() = StatusCode::NOT_FOUND;
            return response;
        }
        let figures = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut registry = Registry::with_prefix("seedlog_mirror");
        registry.register_collector(Box::new(figures));
        _ = text::encode(response.body_mut(), &registry);
        response
            .headers_mut()
            .insert(CONTENT_TYPE, OPEN_METRICS.try_into().expect("it is ASCII"));
        response
    }

    /// Serves on a thread until the process ends. Returns the address, whose port may have been 0.
    pub fn serve(&self, address: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let (address, metrics) = (listener.local_addr()?, self.clone());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
        let thread = std::thread::Builder::new().name("metrics".into());
        thread.spawn(move || runtime.block_on(metrics.accept(listener)))?;
        Ok(address)
    }

    async fn accept(self, listener: tokio::net::TcpListener) {
        let open = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = open.clone().acquire_owned().await {
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let metrics = self.clone();
            let service =
                service_fn(move |it| std::future::ready(Ok::<_, Infallible>(metrics.respond(&it))));
            let connection = http1::Builder::new()
                .keep_alive(false)
                .serve_connection(TokioIo::new(socket), service);
            tokio::spawn(async move {
                _ = tokio::time::timeout(REQUEST_TIMEOUT, connection).await;
                drop(place);
            });
        }
    }
}
