//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The command line: defines the commands, parses the arguments and runs the chosen command.
//!
//! Exit codes, advice to the user and output formats belong here.
#![allow(missing_docs, reason = "the crate offers no API")]

mod acl;
mod advice;
mod arguments;
mod bench;
mod changes;
mod chaos;
mod cluster;
mod command_config;
mod confirmation;
mod consume;
mod doctor;
mod error;
mod export;
mod group;
mod inspect;
mod interrupt;
mod mirror;
mod outage;
mod output;
mod private_file;
mod produce;
mod profile;
mod quota;
mod record_json;
mod record_text;
mod recover;
mod schema;
mod serve;
mod target;
mod tier;
mod topic;
mod txn;
mod user;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use seedlog_base::config::cluster_id;
use seedlog_base::logging::writer::report_error;
use seedlog_offline::check;

use arguments::Arguments;
use bench::Bench;
use cluster::Cluster;
use consume::Consume;
use error::CommandError;
use group::Group;
use inspect::Inspect;
use output::{Output, OutputFlags, print_line};
use produce::Produce;
use serve::dev::{Dev, dev};
use serve::flags::{BrokerFlags, broker_help};
use serve::format::Format;
use serve::process::{run_broker, serve};
use serve::start::ClusterFlags;
use target::Target;
use topic::Topic;

const EXIT_CODES: &str = "Exit codes: 0 success, 1 failed or refused, 2 usage error, 3 no broker reachable, 130 \
     interrupted.";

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
        cluster_flags: Box<ClusterFlags>,
        #[command(flatten)]
        flags: BrokerFlags,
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
    /// Measure a directory's sync latency, and name the settings of this host that will hurt a broker. A broker may be
    /// running on the directory. Exits with 1 for a problem, but not for a warning.
    Doctor(doctor::Doctor),
    /// Write the records of a stopped broker as JSON lines for `produce --format json`, without changing its data
    /// directory. Exits with 1 if a topic is incomplete: damaged, or partly on other brokers or in the remote store.
    Export(export::Export),
    /// Make a stopped node the only voter of its cluster, after half of the voters or more are lost for good. First says
    /// what may be lost, and asks.
    Recover(recover::Recover),
    /// List, create, alter, describe, trim and delete topics.
    Topic {
        #[command(subcommand)]
        command: Topic,
        #[command(flatten)]
        printing: OutputFlags,
    },
    /// List and verify the archives of tiered topics in a remote store, and restore a topic from one.
    Tier(tier::Tier),
    /// Copy topics from Kafka or another Seedlog at the same offsets, and promote the copies.
    Mirror(Remote<mirror::Mirror>),
    /// Show a cluster's health, members and configs, and move its partitions.
    Cluster(Cluster),
    /// List, describe, reset and delete consumer groups and share groups.
    Group {
        #[command(subcommand)]
        command: Group,
        #[command(flatten)]
        printing: OutputFlags,
    },
    /// List, describe and abort transactions.
    Txn(Remote<txn::Txn>),
    /// Set, list and delete the passwords of users.
    User(Remote<user::User>),
    /// Add, list and delete ACLs, and start to enforce them.
    Acl(Remote<acl::Acl>),
    /// Set, list and delete the quotas of users, client ids and IP addresses.
    Quota(Remote<quota::Quota>),
    /// List, register, check, delete, export and import the schemas of any registry with Confluent's API.
    Schema(schema::Schema),
    /// Save the address and the login of a cluster under a name, for --profile.
    Profile {
        #[command(subcommand)]
        command: profile::Profile,
        #[command(flatten)]
        printing: OutputFlags,
    },
    /// Dump a segment or journal file.
    Inspect {
        #[command(subcommand)]
        command: Inspect,
    },
    /// Produce each line of standard input as a record, without its line ending.
    Produce(Box<Produce>),
    /// Print the records of topics.
    Consume(Consume),
    /// Benchmark any Kafka-compatible broker or cluster.
    Bench {
        #[command(subcommand)]
        command: Bench,
    },
    /// Test an application against three brokers that fail on purpose, and report what it did wrong.
    #[command(after_long_help = chaos::EXIT_CODES)]
    Chaos(Box<chaos::Chaos>),
    /// Print a shell completion script: source <(seedlog completions bash)
    Completions {
        /// Shell to generate the script for.
        shell: clap_complete::Shell,
    },
}

// Subcommands that all talk to a broker, with the flags that they share.
#[derive(Args, Debug)]
struct Remote<C: Subcommand> {
    #[command(subcommand)]
    command: C,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: OutputFlags,
}

impl<C: Subcommand> Remote<C> {
    fn run(
        &self,
        run: fn(&C, &Target, Output) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        run(&self.command, &self.target, self.printing.output())
    }
}

#[derive(Debug, Subcommand)]
enum ConfigFile {
    /// Print a TOML file with every key, its description and its default.
    Default,
}

fn print_completions(shell: clap_complete::Shell) -> Result<(), CommandError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "seedlog", &mut script);
    let written = std::io::stdout().write_all(&script);
    written.map_err(CommandError::output)
}

fn fail(error: &CommandError, matches: &ArgMatches) -> ExitCode {
    let mut text = outage::explain(error, matches);
    // A default profile is easy to forget.
    if let (Some(profile), CommandError::Client(_)) =
        (Target::of(matches).and_then(|it| it.profile), error)
    {
        text += &format!(" (profile {profile})");
    }
    report_error(&text);
    ExitCode::from(error.exit_code())
}

/// Parses the command line and runs the command. [`CommandError::exit_code`] defines the exit codes.
pub fn run() -> ExitCode {
    let hidden =
        seedlog_chaos::guard::run_if_asked().or_else(seedlog_schema::process::run_if_asked);
    hidden.unwrap_or_else(run_command)
}

fn run_command() -> ExitCode {
    let (mut arguments, matches) = Arguments::parse(Cli::command);
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if let Err(error) = target::check_address(&matches) {
        return fail(&error, &matches);
    }
    changes::prepare(&arguments, &matches);
    let named = matches
        .subcommand()
        .and_then(|it| it.1.try_get_raw("cluster_id").ok()??.next());
    let about_id = named.and_then(|it| cluster_id::explain(it.to_str()?));
    let outcome = match cli.command {
        Command::Format(format) => {
            arguments
                .warnings
                .drain(..)
                .for_each(|it| report_error(&it));
            let printed = format.run().map_err(CommandError::from);
            printed
                .and_then(|it| print_line(&it))
                .inspect(|()| about_id.iter().for_each(|it| report_error(it)))
        }
        Command::Config {
            command: ConfigFile::Default,
        } => print_line(&arguments::documented(Cli::command())),
        Command::Dev(options) => {
            return serve(options.flags.log(), &arguments, || dev(options, &arguments));
        }
        Command::Start {
            cluster_flags,
            flags,
        } => {
            return serve(flags.log(), &arguments, || {
                let is_default_dir = flags.data.is_none();
                run_broker(
                    cluster_flags.take(flags.options(&arguments, true)?, is_default_dir)?,
                    about_id,
                )
            });
        }
        Command::Chaos(flags) => return chaos::run(&flags),
        Command::Bench { command } => bench::run(&command),
        Command::Cluster(options) => cluster::run(&options),
        Command::Group { command, printing } => group::run(&command, printing.output()),
        Command::Tier(options) => tier::run(&options),
        Command::Mirror(it) => it.run(mirror::run),
        Command::Txn(it) => it.run(txn::run),
        Command::User(it) => it.run(user::run),
        Command::Acl(it) => it.run(acl::run),
        Command::Quota(it) => it.run(quota::run),
        Command::Schema(options) => schema::run(&options),
        Command::Profile { command, printing } => profile::run(&command, printing.output()),
        Command::Inspect { command } => inspect::run(&command),
        Command::Check { data } => check::check(&data).map_err(CommandError::from),
        Command::Doctor(options) => doctor::run(&options),
        Command::Export(options) => export::run(&options),
        Command::Recover(options) => recover::run(&options),
        Command::Topic { command, printing } => topic::run(&command, printing.output()),
        Command::Completions { shell } => print_completions(shell),
        Command::Produce(produce) => produce::produce(*produce),
        Command::Consume(options) => consume::consume(&options),
    };
    match outcome {
        Ok(()) | Err(CommandError::OutputClosed) => ExitCode::SUCCESS,
        Err(error) => fail(&error, &matches),
    }
}
