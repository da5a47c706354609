//! Logs a broker's start and stop, and records in its data directory how the run has ended.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use seedlog_base::logging::line::Line;
use seedlog_base::logging::quorum::WARN_INTERVAL;
use seedlog_base::logging::rate_limit::LogOnce;
use seedlog_base::memory;
use seedlog_client::routing::join_host_port;
use seedlog_core::config::ClientListener;
use seedlog_disk::data_dir::DataDir;
use seedlog_disk::last_run::RunState;
use tracing::Level;

use crate::error::ServerError;
use crate::exposure;
use crate::options::Options;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One run of a broker, from the moment that it has its ports.
pub struct Run<'a> {
    options: &'a Options,
    data_dir: &'a DataDir,
    began: Instant,
    waits: LogOnce,
    warned_at: Instant,
}

/// Adds the memory limit, and the sizes of the pools that follow from it.
fn with_memory(line: Line, options: &Options, shards: u16) -> Line {
    let (it, shards) = (options.settings.shard_limits(shards), u64::from(shards));
    let requests = it.produce_bytes + it.request_bytes + it.parked_bytes + it.frame_bytes;
    line.with("memory_limit_bytes", options.settings.memory_limit())
        .with("request_pool_bytes", shards * requests)
        .with(
            "response_pool_bytes",
            shards * (it.fetch_bytes + it.reply_bytes),
        )
        .with("journal_memory_bytes", shards * it.tail_bytes)
        .with("request_max_bytes", it.request_max_bytes as u64)
        .with("fetch_max_bytes", it.fetch_max_bytes as u64)
}

/// Says why the system may kill the broker. A killed broker cannot say so.
fn memory_risk(planned: u64, real: u64, largest_journal: u64) -> Option<String> {
    let mib = real >> 20;
    if largest_journal > real / 2 {
        let journal = largest_journal >> 20;
        Some(format!(
            "a start reads a journal of {journal} MiB whole, and the broker has only {mib} MiB"
        ))
    } else if planned > real {
        Some(format!(
            "memory.limit.bytes exceeds the {mib} MiB that the broker has"
        ))
    } else {
        (real < memory::ADVISED_MIN).then(|| {
            format!(
                "the broker has {mib} MiB, and needs {}",
                memory::ADVISED_MIN >> 20
            )
        })
    }
}

fn warn_of_memory(options: &Options, data_dir: &DataDir) {
    let journals = std::fs::read_dir(data_dir.path.join("journal"))
        .into_iter()
        .flatten();
    let largest = journals
        .filter_map(|it| Some(it.ok()?.metadata().ok()?.len()))
        .max();
    if let Some(why) = memory_risk(
        options.settings.memory_limit(),
        memory::limit(),
        largest.unwrap_or(0),
    ) {
        let text = format!("{why}, so the system may kill it");
        Line::event(Level::WARN, "memory_short", text)
            .of(options.label())
            .log();
    }
}

impl<'a> Run<'a> {
    /// Logs the start.
    pub fn begin(
        options: &'a Options,
        data_dir: &'a DataDir,
        listeners: &[ClientListener],
        shards: u16,
    ) -> Run<'a> {
        let (level, last_run, story) = match data_dir.last_run() {
            None => (Level::INFO, "unknown", "no earlier run is on record".into()),
            Some(RunState::Stopped) => {
                (Level::INFO, "clean", "the last run stopped cleanly".into())
            }
            Some(RunState::Running) => (
                Level::WARN,
                "killed",
                "the last run was killed, crashed or lost power".into(),
            ),
            Some(RunState::Failed(reason)) => (
                Level::WARN,
                "failed",
                format!("the last run failed: {reason}"),
            ),
        };
        let address = |(host, port): &(String, u16)| join_host_port(host, (*port).into());
        let node = data_dir.stamp.node.0;
        let listeners = Vec::from_iter(listeners.iter().filter(|it| !it.is_http));
        let line = Line::event(
            level,
            "starting",
            format!("seedlog {VERSION} starts as node {node}; {story}"),
        )
        .with("version", VERSION)
        .with("node", node)
        .with("cluster_id", data_dir.stamp.cluster.to_base64())
        .with("pid", std::process::id())
        .with("data", data_dir.path.display().to_string())
        .with("shards", shards)
        .with(
            "listen",
            Vec::from_iter(listeners.iter().map(|it| address(&it.bound))),
        )
        .with(
            "advertise",
            Vec::from_iter(listeners.iter().map(|it| address(&it.advertised))),
        )
        .with(
            "peer_address",
            options.with_peers().map(|it| it.me.address.as_str()),
        )
        .with("last_run", last_run);
        with_memory(line, options, shards).of(options.label()).log();
        warn_of_memory(options, data_dir);
        exposure::warn_of_flags(options);
        let began = Instant::now();
        Run {
            options,
            data_dir,
            began,
            waits: LogOnce::default(),
            warned_at: began,
        }
    }

    /// Logs what a node with peers waits for: once for each cause, and then as a warning that repeats.
    pub fn waits(&mut self, description: String) {
        if self.warned_at.elapsed() < WARN_INTERVAL {
            return self.waits.log(Level::INFO, description);
        }
        self.warned_at = Instant::now();
        let line = Line::event(Level::WARN, "waiting", description);
        line.with("seconds", self.began.elapsed().as_secs()).log();
    }

    /// Logs that the broker serves clients.
    pub fn ready(&self, address: SocketAddr) {
        let node = self.data_dir.stamp.node.0;
        Line::event(
            Level::INFO,
            "ready",
            format!("node {node} serves clients on {address}"),
        )
        .with("node", node)
        .with("after_ms", self.began.elapsed().as_millis() as u64)
        .of(self.options.label())
        .log();
    }

    /// Logs that the broker serves an API over HTTP.
    pub fn http_ready(&self, event: &str, api: &str, url: &str) {
        Line::event(Level::INFO, event, format!("the {api} is at {url}"))
            .with("url", url)
            .of(self.options.label())
            .log();
    }

    /// Logs that a signal has begun a clean stop.
    pub fn stopping(&self) {
        let text = "stopping; send the signal again to exit immediately";
        Line::event(Level::INFO, "stopping", text)
            .of(self.options.label())
            .log();
    }

    /// Records the outcome for the next start. The caller logs an error.
    pub fn end(self, outcome: &Result<(), ServerError>) {
        if let Err(error) = outcome {
            // Later sentences give advice, which may be wrong by the next start.
            let cause = error.to_string().split(". ").take(1).collect();
            return self.data_dir.record_run(&RunState::Failed(cause));
        }
        self.data_dir.record_run(&RunState::Stopped);
        let (node, seconds) = (self.data_dir.stamp.node.0, self.began.elapsed().as_secs());
        let uptime = humantime::format_duration(Duration::from_secs(seconds));
        Line::event(
            Level::INFO,
            "stopped",
            format!("seedlog {VERSION} has stopped cleanly as node {node}, after {uptime}"),
        )
        .with("version", VERSION)
        .with("node", node)
        .with("seconds", seconds)
        .of(self.options.label())
        .log();
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_shortage_of_memory_is_named() {
        let risk = |sizes: [u64; 3]| {
            let [planned, real, journal] = sizes.map(|it| it << 20);
            super::memory_risk(planned, real, journal).unwrap_or_default()
        };
        assert_eq!(risk([256, 256, 128]), "");
        assert!(risk([256, 256, 256]).contains("a journal of 256 MiB"));
        assert!(risk([512, 256, 4]).contains("memory.limit.bytes exceeds"));
        assert!(risk([128, 128, 4]).contains("needs 256"));
    }
}
