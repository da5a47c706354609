//! The command line: defines the commands, parses the arguments and runs the chosen command.
//!
//! Exit codes, advice to the user and output formats belong here. No other module imports this one.

mod arguments;
mod bench;
mod cluster;
mod cluster_flags;
pub mod consume;
mod group;
mod output;
mod position;
mod produce;
mod record_json;
mod record_text;
mod topic;

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use tracing::Level;

use crate::client::connection::Failure;
use crate::client::topics;
use crate::config::cluster_id;
use crate::config::listeners::{self, HostPort, Listener};
use crate::config::settings::Chosen;
use crate::disk::data_dir;
use crate::logging::writer::{self, log, tell, Style};
use crate::offline::check;
use crate::offline::inspect::{self, Inspect};
use crate::server::broker;
use crate::server::panics;
use arguments::Arguments;
use bench::Bench;
use cluster::Operate;
use cluster_flags::{Format, Seat};
use consume::Consume;
use group::Group;
use output::Printing;
use produce::Produce;
use topic::Topic;

const EXIT_CODES: &str = "Exit codes: 0 success, 1 failed or refused, 2 usage error, 3 no broker reachable, 130 interrupted.";

/// The end of the long help of `dev` and `start`.
fn broker_help() -> String {
    format!(
        "Each flag and setting has an environment variable: SEEDLOG_DATA for --data, SEEDLOG_NUM_PARTITIONS for \
         num.partitions.\nA flag overrides a variable, and a variable overrides the file.\n\n{}",
        Chosen::help()
    )
}

/// A durable log that speaks the Kafka protocol.
#[derive(Debug, Parser)]
#[command(name = "seedlog", version, after_long_help = EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker, or a small cluster, on this machine for development.
    #[command(after_long_help = broker_help())]
    Dev(Dev),
    /// Run a node of a cluster. Without --voters, the cluster has this one node.
    #[command(after_long_help = broker_help())]
    Start {
        #[command(flatten)]
        seat: Box<Seat>,
        #[command(flatten)]
        serving: Serving,
    },
    /// Format the data directory of a cluster node. `--config FILE` accepts the same file as `start`.
    Format(Format),
    /// Print a template for --config FILE.
    Config {
        #[command(subcommand)]
        command: ConfigFile,
    },
    /// Verify the data directory of a stopped broker, without changing it. Reads every record, and reports what a start
    /// would truncate, set aside or refuse.
    Check {
        /// Data directory.
        #[arg(default_value = "./seedlog-data")]
        data: PathBuf,
    },
    /// List, create, alter, describe and delete topics.
    Topic {
        #[command(subcommand)]
        command: Topic,
        #[command(flatten)]
        printing: Printing,
    },
    /// Show a cluster's health and members, and move its partitions.
    Cluster(Operate),
    /// List, describe, reset and delete consumer groups.
    Group {
        #[command(subcommand)]
        command: Group,
        #[command(flatten)]
        printing: Printing,
    },
    /// Dump a segment or journal file.
    Inspect {
        #[command(subcommand)]
        command: Inspect,
    },
    /// Produce each line of standard input as a record, without its line ending.
    Produce(Produce),
    /// Print a topic's records.
    Consume(Consume),
    /// Benchmark any Kafka-compatible broker or cluster.
    Bench {
        #[command(subcommand)]
        command: Bench,
    },
    /// Print a shell completion script: source <(seedlog completions bash)
    Completions {
        /// Shell to generate the script for.
        shell: clap_complete::Shell,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigFile {
    /// Print a TOML file with every key, its description and its default.
    Default,
}

#[derive(Args, Debug)]
struct Dev {
    /// Port to listen on.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// Number of brokers to run as a cluster in this process. They use consecutive ports and subdirectories of --data.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(cluster_flags::BROKERS_MAX)))]
    brokers: u16,
    /// Refuse to start unless the data directory already holds a broker's data. This guards against an unmounted disk.
    #[arg(long)]
    must_exist: bool,
    #[command(flatten)]
    serving: Serving,
}

#[derive(Args, Debug)]
struct Serving {
    /// Serve /metrics, /livez and /readyz over HTTP on this port.
    #[arg(long)]
    metrics_port: Option<u16>,
    /// Address that the metrics port binds to.
    #[arg(long, default_value = "127.0.0.1")]
    metrics_host: IpAddr,
    /// Add a named client listener, such as 'inside://0.0.0.0:9092?advertise=broker-1:9092'; may be repeated.
    #[arg(long = "listener", value_name = "NAME://HOST:PORT", value_parser = Listener::parse)]
    listeners: Vec<Listener>,
    /// Data directory. The default is ./seedlog-data.
    #[arg(long)]
    data: Option<PathBuf>,
    /// Number of shards. 0 means one per core, limited to one per 64 MiB of memory. If the number changes, a standalone
    /// broker moves its partitions before it serves; a cluster node keeps its original number.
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
    /// For tests: limit disk writes to this rate.
    #[arg(long, hide = true)]
    disk_bytes_per_second: Option<u64>,
}

/// Parse the command line and run. Exit codes: 0 ok, and those of [`crate::client::connection::Failure`].
pub fn run() -> ExitCode {
    let (mut arguments, matches) = Arguments::parse(Cli::command);
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let named = matches
        .subcommand()
        .and_then(|it| it.1.try_get_raw("cluster_id").ok()??.next());
    let about_id = named.and_then(|it| cluster_id::explain(it.to_str()?));
    let outcome = match cli.command {
        Command::Format(format) => {
            arguments.warnings.drain(..).for_each(|it| tell(&it));
            let told = format.run().map_err(Failure::failed);
            told.and_then(|it| topics::say(&it))
                .inspect(|()| about_id.iter().for_each(|it| tell(it)))
        }
        Command::Config {
            command: ConfigFile::Default,
        } => topics::say(&arguments::documented(Cli::command())),
        Command::Dev(options) => {
            return serve(options.serving.log_format, &arguments, || {
                dev(options, &arguments)
            })
        }
        Command::Start { seat, serving } => {
            return serve(serving.log_format, &arguments, || {
                let is_default_folder = serving.data.is_none();
                one(
                    &seat.take(serving.options(&arguments, true), is_default_folder)?,
                    about_id,
                )
            })
        }
        Command::Bench { command } => bench::run(&command),
        Command::Cluster(options) => cluster::run(&options),
        Command::Group { command, printing } => group::run(&command, printing.output()),
        Command::Inspect { command } => inspect::run(&command),
        Command::Check { data } => check::check(&data),
        Command::Topic { command, printing } => topic::run(&command, printing.output()),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "seedlog", &mut script);
            let written = std::io::stdout().write_all(&script);
            written.map_err(topics::not_written)
        }
        Command::Produce(produce) => produce::produce(&produce),
        Command::Consume(options) => consume::consume(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !failure.text.is_empty() {
                tell(&failure.text);
            }
            ExitCode::from(failure.code)
        }
    }
}

impl Serving {
    /// Builds the options of a standalone broker that has only the named listeners.
    fn options(self, arguments: &Arguments, must_exist: bool) -> broker::Options {
        let fits = |it: Chosen| it.check_journal(self.journal_max_bytes).map(|()| it);
        let chosen = Chosen::parse(&self.configs)
            .and_then(fits)
            .unwrap_or_else(|why| arguments.refuse_setting(&why));
        broker::Options {
            listeners: self.listeners,
            metrics: self
                .metrics_port
                .map(|port| SocketAddr::new(self.metrics_host, port)),
            data: self.data.unwrap_or("./seedlog-data".into()),
            must_exist,
            cluster: None,
            shards: self.shards,
            journal_bytes: (
                self.journal_initial_bytes.min(self.journal_max_bytes),
                self.journal_max_bytes,
            ),
            chosen,
            stop_max: Duration::from_secs(self.stop_max_seconds.into()),
            disk_bytes_per_second: self.disk_bytes_per_second,
        }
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

fn dev(given: Dev, arguments: &Arguments) -> Result<u8, String> {
    let mut options = given.serving.options(arguments, given.must_exist);
    if let Some(it) = options.listeners.iter().find(|it| !it.listen.is_loopback()) {
        return Err(format!(
            "{}: `dev` listens on loopback only; use `seedlog start` for other addresses",
            it.listen
        ));
    }
    options
        .listeners
        .push(Listener::unnamed(HostPort::loopback(given.port), None));
    options.listeners = listeners::checked(options.listeners)?;
    if given.brokers == 1 {
        let inside = (1..)
            .take_while(|id| cluster_flags::folder_of(&options.data, *id).is_dir())
            .count();
        if inside > 1 {
            return Err(format!(
                "{}: the directory holds the data of {inside} brokers; start them with --brokers {inside}",
                options.data.display()
            ));
        }
        return one(&options, None);
    }
    let all = cluster_flags::in_one_process(&options, given.brokers)?;
    let folders = Vec::from_iter(all.iter().map(|it| it.data.display().to_string()));
    broker::run_all(all, move |addresses| {
        let rows = (1..).zip(addresses).zip(&folders);
        let rows =
            rows.map(|((id, address), folder)| format!("  broker {id}  {address}  {folder}\n"));
        greet(addresses[0], &options.data, &String::from_iter(rows));
    })
}

/// Runs one broker, which logs `when_ready` once it serves.
fn one(options: &broker::Options, when_ready: Option<String>) -> Result<u8, String> {
    broker::run(options, |address| {
        when_ready.iter().for_each(|it| log(Level::INFO, it));
        greet(address, &options.data, "");
    })
}

fn serve(
    style: Style,
    arguments: &Arguments,
    run: impl FnOnce() -> Result<u8, String>,
) -> ExitCode {
    panics::end_the_process();
    writer::start_log(style);
    arguments
        .warnings
        .iter()
        .for_each(|it| log(Level::WARN, it));
    let outcome = run();
    writer::finish(outcome.as_ref().err().map(String::as_str));
    // After a failure other threads may still run; the process must not wait for them.
    outcome.map_or_else(|_| std::process::exit(1), ExitCode::from)
}

fn greet(address: SocketAddr, data: &std::path::Path, table: &str) {
    let me = std::env::current_exe().map_or("seedlog".into(), |path| path.display().to_string());
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    let me = match me.chars().all(plain) {
        true => me,
        // Quote the path, so that the commands work when they are pasted.
        false => format!("'{}'", me.replace('\'', r"'\''")),
    };
    let to = match address.port() {
        9092 if address.ip() == Ipv4Addr::LOCALHOST => String::new(),
        _ => format!(" -b {address}"),
    };
    let folder = data.display();
    writer::greet(&format!(
        "seedlog is ready on {address}, data in {folder}\n\
         {table}try:\n  \
         {me} topic create clicks --partitions 3{to}\n  \
         echo 'user1:hello' | {me} produce clicks --key-separator :{to}\n  \
         {me} consume clicks --until-end{to}"
    ));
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
