//! The flags that choose a cluster and a login. Every command that talks to a broker has them.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::problems;
use seedlog_client::connection::{BrokerConnection, LIVENESS_TIMEOUT, with_port};
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::security::Security;

use crate::command_config::registry::RegistryKeys;
use crate::command_config::{self, CommandConfig};
use crate::error::CommandError;

pub const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";

// A doc comment here would become the help text of each command.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Broker address, or a comma-separated list of them. SEEDLOG_BOOTSTRAP also sets it.
    #[arg(long, short = 'b', visible_alias = "bootstrap-server", global = true, default_value = DEFAULT_ADDRESS, value_parser = addresses)]
    pub bootstrap: String,
    /// Kafka client properties that say how to use TLS and log in: security.protocol, sasl.* and ssl.*. SEEDLOG_COMMAND_CONFIG
    /// also sets it.
    #[arg(long, global = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath, value_parser = command_config::read)]
    command_config: Option<CommandConfig>,
    /// Take the address and the login from this profile; see `seedlog profile`. SEEDLOG_PROFILE also sets it.
    #[arg(long, global = true, value_name = "NAME")]
    pub profile: Option<String>,
    /// Connect without TLS and without a login, whatever a variable or the default profile says.
    #[arg(long, global = true, conflicts_with_all = ["command_config", "profile"])]
    plaintext: bool,
    /// Allow passwords and tokens to go beyond loopback without TLS.
    #[arg(long, global = true)]
    insecure: bool,
}

/// The matches of the innermost subcommand that has these flags.
fn with_flags(matches: &ArgMatches) -> Option<&ArgMatches> {
    let commands = std::iter::successors(Some(matches), |it| Some(it.subcommand()?.1));
    commands
        .filter(|it| it.ids().any(|id| id == "bootstrap"))
        .last()
}

/// Refuses to use the default address with the file of another cluster.
pub fn check_address(matches: &ArgMatches) -> Result<(), CommandError> {
    let is_default = with_flags(matches).is_some_and(|it| {
        it.value_source("bootstrap") == Some(ValueSource::DefaultValue)
            && it.ids().all(|id| id != "metrics")
    });
    let servers = Target::of(matches).and_then(|it| it.command_config?.servers);
    let is_local = |server: &str| {
        let address = with_port(server.rsplit('/').next().unwrap_or_default().trim());
        [DEFAULT_ADDRESS, "localhost:9092"].contains(&&address[..])
    };
    if is_default && servers.is_some_and(|it| !it.split(',').any(is_local)) {
        return Err(CommandError::Flags(
            "bootstrap.servers in the file of --command-config is not the default address 127.0.0.1:9092; choose the \
             cluster with -b HOST:PORT",
        ));
    }
    Ok(())
}

impl Target {
    /// The flags of any command that has them.
    pub fn of(matches: &ArgMatches) -> Option<Target> {
        Target::from_arg_matches(with_flags(matches)?).ok()
    }

    /// What the first reachable broker says about a missing controller.
    pub fn outage(&self) -> Option<String> {
        let connect = |it| BrokerConnection::connect(it, LIVENESS_TIMEOUT, &self.security()).ok();
        let mut broker = self.bootstrap.split(',').find_map(connect)?;
        problems(|it| broker.call(it)).ok()?.outage
    }

    /// How to secure each connection.
    pub fn security(&self) -> Security {
        let mut security = self.command_config.clone().unwrap_or_default().security;
        security.is_insecure |= self.insecure;
        security
    }

    /// What the file of `--command-config` says about the schema registry.
    pub fn registry_keys(&self) -> RegistryKeys {
        self.command_config.clone().unwrap_or_default().registry
    }

    /// Connects, and warns at once if the broker has no controller: the command may fail, or show stale metadata.
    pub fn connect(&self) -> Result<Client, ClientError> {
        let mut client = Client::connect(&self.bootstrap, &self.security())?;
        if let Some(outage) = problems(|it| client.call(it))?.outage {
            report_error(&format!("warning: {outage}"));
            let target = self.clone();
            seedlog_client::outage::begin(move || target.outage().is_some());
        }
        Ok(client)
    }
}

/// Parses the value of `--bootstrap`.
pub fn addresses(text: &str) -> Result<String, &'static str> {
    let has_port = |it| {
        with_port(it)
            .rsplit_once(':')
            .is_some_and(|it| it.1.parse::<u16>().is_ok())
    };
    if !text.is_empty() && !text.contains('/') && text.split(',').all(has_port) {
        Ok(text.into())
    } else {
        Err("expected HOST or HOST:PORT")
    }
}
