//! The flags `--bootstrap` and `--command-config`, which every command that talks to a broker has.

use clap::Args;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::problems;
use seedlog_client::connection::with_port;
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::security::Security;

use crate::command_config;

// A doc comment here would become the help text of each command.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Broker address, or a comma-separated list of them. SEEDLOG_BOOTSTRAP also sets it.
    #[arg(long, short = 'b', visible_alias = "bootstrap-server", global = true, default_value = "127.0.0.1:9092", value_parser = addresses)]
    pub bootstrap: String,
    /// Kafka client properties that say how to use TLS and log in: security.protocol, sasl.* and ssl.*.
    #[arg(long, global = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath, value_parser = command_config::read)]
    command_config: Option<Security>,
}

impl Target {
    /// How to secure each connection.
    pub fn security(&self) -> Security {
        self.command_config.clone().unwrap_or_default()
    }

    /// Connects, and warns at once if the broker has no controller: the command may wait long, or show stale metadata.
    pub fn connect(&self) -> Result<Client, ClientError> {
        let mut client = Client::connect(&self.bootstrap, &self.security())?;
        if let Some(outage) = problems(|it| client.call(it))?.outage {
            report_error(&format!("warning: {outage}"));
        }
        Ok(client)
    }
}

fn addresses(text: &str) -> Result<String, &'static str> {
    let has_port = |it| {
        with_port(it)
            .rsplit_once(':')
            .is_some_and(|it| it.1.parse::<u16>().is_ok())
    };
    match !text.contains('/') && text.split(',').all(has_port) {
        true => Ok(text.into()),
        false => Err("expected HOST or HOST:PORT"),
    }
}
