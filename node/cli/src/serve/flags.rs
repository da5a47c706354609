//! The flags that `seedlog dev` and `seedlog start` share.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use seedlog_base::config::listeners::Listener;
use seedlog_base::config::settings::BrokerSettings;
use seedlog_base::logging::writer::{LogLevel, LogOptions, Style};
use seedlog_disk::data_dir;
use seedlog_disk::shard_config::JournalSize;
use seedlog_handle::metrics::options::{Detail, SeriesLimits};
use seedlog_remote::flags::RemoteFlags;
use seedlog_remote::store::Store;
use seedlog_server::options::{Options, Remote};

use super::security::SecurityFlags;
use crate::arguments::Arguments;
use crate::error::CommandError;

/// The end of the long help of `dev` and `start`.
pub fn broker_help() -> String {
    format!(
        "Each flag and setting has an environment variable: SEEDLOG_DATA for --data, SEEDLOG_NUM_PARTITIONS for \
         num.partitions.\nA flag overrides a variable, and a variable overrides the file. KAFKA_* variables count as \
         keys of server.properties.\n\n{}",
        BrokerSettings::help()
    )
}

#[derive(Args, Debug)]
pub struct BrokerFlags {
    /// Serve /metrics, /livez and /readyz over HTTP on this port.
    #[arg(long)]
    metrics_port: Option<u16>,
    /// Address that the metrics port binds to.
    #[arg(long, default_value = "127.0.0.1")]
    metrics_host: IpAddr,
    /// The smallest unit that has metrics of its own. topic includes groups.
    #[arg(long, default_value = "partition")]
    metrics_detail: Detail,
    /// The most topics, partitions, groups and committed offsets that have metrics of their own, each.
    #[arg(long, default_value_t = 10_000)]
    metrics_max_items: usize,
    /// Add a named client listener, such as 'inside://0.0.0.0:9092?advertise=broker-1:9092&mtls'; may be repeated.
    /// Further options, after &: max=N, tls, mtls, sasl=SCRAM-SHA-256+SCRAM-SHA-512+PLAIN+OAUTHBEARER, insecure,
    /// cert=FILE, key=FILE, client-ca=FILE. With the name http or https, or the option http, it serves the HTTP API, and
    /// takes console, admin, verbatim-keys, origins=ORIGIN+ORIGIN and hosts=NAME+NAME. With the option registry, it serves
    /// the schema registry.
    #[arg(long = "listener", value_name = "NAME://HOST:PORT", value_parser = Listener::parse)]
    listeners: Vec<Listener>,
    #[command(flatten)]
    security: SecurityFlags,
    #[command(flatten)]
    remote: RemoteFlags,
    /// Data directory. The default is ./seedlog-data.
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// Number of shards. 0 means one per core, limited to one per 64 MiB of memory. With a peer port, 0 keeps the
    /// number of the last start. If the number changes, the broker moves its partitions before it serves.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=i64::from(data_dir::SHARDS_MAX)))]
    shards: u16,
    /// Initial size of each shard's journal, such as 32MiB.
    #[arg(long, default_value = "32MiB", value_parser = journal_bytes)]
    journal_initial_bytes: u64,
    /// Maximum size of each shard's journal. A batch may be at most an eighth of this size.
    #[arg(long, default_value = "128MiB", value_parser = journal_bytes)]
    journal_max_bytes: u64,
    /// Seconds to wait for a clean shutdown, for example on a full disk, before the process exits anyway.
    #[arg(long, default_value_t = 25, value_parser = seconds)]
    stop_max_seconds: u32,
    /// A setting under its Kafka name, as name=value; may be repeated. Or a config file: Kafka's server.properties, or
    /// TOML as `seedlog config default` prints it.
    #[arg(long = "config")]
    configs: Vec<String>,
    /// Format of the log on standard error. json writes one object per line.
    #[arg(long, default_value = "text")]
    log_format: Style,
    /// Least severe level to log. debug adds lines for single partitions whose leader or ISR changes.
    #[arg(long, default_value = "info", ignore_case = true)]
    log_level: LogLevel,
    /// Log a group that lags by 10,000 records and by this many seconds. 0 turns the check off.
    #[arg(long, default_value_t = 60, value_parser = seconds)]
    lag_warning_seconds: u32,
    /// For tests: limit disk writes to this rate.
    #[arg(long, hide = true)]
    disk_bytes_per_second: Option<u64>,
}

impl BrokerFlags {
    /// The options of the log.
    pub fn log(&self) -> LogOptions {
        LogOptions {
            style: self.log_format,
            level: self.log_level,
        }
    }

    /// Builds the options of a single broker that has only the named listeners.
    pub fn options(self, arguments: &Arguments, must_exist: bool) -> Result<Options, CommandError> {
        let fits = |it: BrokerSettings| it.check_journal(self.journal_max_bytes).map(|()| it);
        let settings = BrokerSettings::parse(&self.configs)
            .and_then(fits)
            .unwrap_or_else(|error| arguments.refuse_setting(&error))
            .with_kafka_keys(
                arguments.cluster_configs.clone(),
                arguments.of_kafka_variables(),
            );
        self.security.open_audit_log()?;
        Ok(Options {
            tokens: self.security.tokens(&self.listeners)?,
            tls: self
                .security
                .tls(&self.listeners, &arguments.tls_passwords)?,
            bootstrap_user: self.security.bootstrap_user()?,
            listeners: self.listeners,
            metrics: self
                .metrics_port
                .map(|port| SocketAddr::new(self.metrics_host, port)),
            series: SeriesLimits {
                detail: self.metrics_detail,
                items: self.metrics_max_items,
            },
            lag_warning: Duration::from_secs(self.lag_warning_seconds.into()),
            data: self.data.unwrap_or("./seedlog-data".into()),
            must_exist,
            remote: Store::open(&self.remote)?.map(Remote::Given),
            cluster: None,
            shards: self.shards,
            journal_bytes: JournalSize {
                initial: self.journal_initial_bytes.min(self.journal_max_bytes),
                max: self.journal_max_bytes,
            },
            settings,
            stop_max: Duration::from_secs(self.stop_max_seconds.into()),
            disk_bytes_per_second: self.disk_bytes_per_second,
        })
    }
}

/// Parses a journal size, and rounds it down to whole pages.
fn journal_bytes(text: &str) -> Result<u64, String> {
    let ByteSize(bytes) = text.parse()?;
    match bytes {
        0x0002_0000..=0x10_0000_0000 => Ok(bytes - bytes % 4096),
        _ => Err("expected a size from 128KiB to 64GiB".into()),
    }
}

/// Parses a number of seconds, or a duration with a unit that amounts to whole seconds.
fn seconds(text: &str) -> Result<u32, &'static str> {
    let time = humantime::parse_duration(text).ok();
    let whole = time.filter(|it| it.subsec_nanos() == 0);
    let seconds = whole.map_or(text.parse().ok(), |it| it.as_secs().try_into().ok());
    seconds.ok_or("expected a number of seconds, or a duration such as 2m")
}

#[cfg(test)]
mod tests {
    #[test]
    fn seconds_may_have_a_unit() {
        assert_eq!(["25", "2m"].map(super::seconds), [Ok(25), Ok(120)]);
        assert!(super::seconds("900ms").is_err());
    }

    #[test]
    fn a_journal_has_whole_pages() {
        assert_eq!(super::journal_bytes("1MB"), Ok(244 * 4096));
    }
}
