//! `seedlog profile`: saves the address and the login of a cluster under a name.

use std::collections::BTreeMap;
use std::path::{self, PathBuf};

use clap::{Args, Subcommand};
use seedlog_base::logging::writer::report_error;
use seedlog_core::sasl::Mechanism;
use serde_json::json;

use crate::arguments::error::ArgumentError;
use crate::arguments::profiles::{self, Profiles, SERVERS};
use crate::arguments::{environment, jaas, overriding_default_profile};
use crate::command_config::{self, INSECURE, Properties, registry};
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_json, print_rows};
use crate::target::{DEFAULT_ADDRESS, addresses};
use crate::user::password;

#[derive(Debug, Subcommand)]
pub enum Profile {
    /// Create or replace a profile. With --user, reads the password from standard input, unless a file is given.
    Set(Set),
    /// List the profiles, without their passwords.
    #[command(visible_alias = "list")]
    Ls,
    /// Choose the profile of commands that name no cluster.
    Use {
        /// Profile name.
        #[arg(required_unless_present = "none", value_parser = profiles::name)]
        name: Option<String>,
        /// Use no profile, so that commands go to 127.0.0.1:9092.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile.
    #[command(visible_alias = "delete")]
    Rm {
        /// Profile name.
        #[arg(value_parser = profiles::name)]
        name: String,
    },
}

#[derive(Args, Debug)]
pub struct Set {
    /// Profile name.
    #[arg(value_parser = profiles::name)]
    name: String,
    /// Broker address, or a comma-separated list of them. The default is bootstrap.servers of --command-config.
    #[arg(long = "bootstrap", short = 'b', visible_alias = "bootstrap-server", value_name = "BOOTSTRAP", value_parser = addresses)]
    address: Option<String>,
    /// Copy security.protocol, sasl.*, ssl.* and the schema registry's keys from these Kafka client properties.
    #[arg(long = "command-config", value_name = "FILE", conflicts_with_all = ["user", "tls", "ca"], value_parser = command_config::read_keys)]
    copied: Option<Properties>,
    /// Log in as this user.
    #[arg(long)]
    user: Option<String>,
    /// File whose only line is the password.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN.
    #[arg(long, default_value = "SCRAM-SHA-512", requires = "user", value_parser = command_config::mechanism)]
    mechanism: Mechanism,
    /// Connect with TLS, and trust the system's authorities.
    #[arg(long)]
    tls: bool,
    /// Connect with TLS, and trust the certificates in this PEM file.
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// URL of the cluster's schema registry. With --user, that login goes there too.
    #[arg(long = "registry", value_name = "URL", value_parser = crate::schema::urls)]
    registry_url: Option<String>,
    /// Allow the password to go beyond loopback without TLS: with PLAIN, or to a registry with http://.
    #[arg(long)]
    insecure: bool,
}

impl From<ArgumentError> for CommandError {
    fn from(error: ArgumentError) -> CommandError {
        CommandError::failed(error.to_string())
    }
}

/// Runs a `profile` subcommand.
pub fn run(command: &Profile, output: Output) -> Result<(), CommandError> {
    let profiles = Profiles::of_user(&environment());
    let profiles =
        profiles.ok_or_else(|| CommandError::failed("profiles need HOME or XDG_CONFIG_HOME"))?;
    match command {
        Profile::Set(options) => {
            let name = &options.name;
            profiles.write(name, &options.keys()?)?;
            let path = profiles.path(name).display().to_string();
            let text = format!(
                "saved {name} in {path}; give --profile {name}, or run `seedlog profile use {name}`"
            );
            output.print_line(&text, json!({"saved": name, "path": path}))
        }
        Profile::Ls => list(&profiles, output),
        Profile::Use { name, .. } => {
            name.as_ref().map(|it| profiles.read(it)).transpose()?;
            profiles.set_default(name.as_deref())?;
            if let Some(variable) = overriding_default_profile(&environment()) {
                report_error(&format!(
                    "warning: commands ignore this choice while {variable} is set"
                ));
            }
            let text = name
                .as_ref()
                .map_or("no profile is the default".into(), |it| {
                    format!("{it} is the default profile")
                });
            output.print_line(&text, json!({"default": name}))
        }
        Profile::Rm { name } => {
            profiles.remove(name)?;
            if profiles.default_name()?.as_ref() == Some(name) {
                profiles.set_default(None)?;
                report_error(&format!(
                    "{name} was the default profile; commands now go to {DEFAULT_ADDRESS}"
                ));
            }
            output.print_line(&format!("deleted {name}"), json!({"deleted": name}))
        }
    }
}

impl Set {
    /// The keys that the flags other than `--command-config` stand for.
    fn typed_keys(&self) -> Result<Properties, CommandError> {
        let mut keys = BTreeMap::new();
        let protocol = match (self.user.is_some(), self.tls || self.ca.is_some()) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        keys.insert("security.protocol", protocol.to_string());
        if let Some(path) = &self.ca {
            keys.insert("ssl.truststore.type", "PEM".into());
            keys.insert("ssl.truststore.location", path.clone());
        }
        if let Some(user) = &self.user {
            let password = password::read(self.password_file.as_deref())?;
            let password = String::from_utf8_lossy(password.expose());
            keys.insert("sasl.mechanism", self.mechanism.name().into());
            keys.insert(
                "sasl.jaas.config",
                jaas::config(self.mechanism, user, &password),
            );
        }
        Ok(keys
            .into_iter()
            .map(|(key, value)| (key.into(), value))
            .collect())
    }

    fn keys(&self) -> Result<Properties, CommandError> {
        let copied = self.copied.as_ref().and_then(|it| it.get(SERVERS));
        let servers = self
            .address
            .as_ref()
            .or(copied)
            .map(|it| addresses(&it.replace(' ', "")));
        let Some(Ok(servers)) = servers else {
            return Err(CommandError::Flags(match self.copied {
                Some(_) => {
                    "the file has no valid bootstrap.servers; give the address with -b HOST:PORT"
                }
                None => "give the cluster's address with -b HOST:PORT",
            }));
        };
        let mut keys = self.copied.clone().map_or_else(|| self.typed_keys(), Ok)?;
        keys.retain(|key, _| {
            [
                "security.protocol",
                "sasl.",
                "ssl.",
                "schema.registry.",
                "basic.auth.",
                "bearer.auth.token",
                INSECURE,
            ]
            .iter()
            .any(|it| key.starts_with(it))
        });
        // The profile must work in any directory.
        for (_, path) in keys
            .iter_mut()
            .filter(|(key, _)| key.ends_with(".location"))
        {
            let absolute =
                path::absolute(&*path).map_err(|error| CommandError::io(&*path, error))?;
            *path = absolute.display().to_string();
        }
        keys.insert(SERVERS.into(), servers);
        if let Some(url) = &self.registry_url {
            keys.insert(registry::URL.into(), url.clone());
            keys.extend(
                self.user
                    .as_ref()
                    .map(|_| (registry::SOURCE.into(), "SASL_INHERIT".into())),
            );
        }
        keys.extend(self.insecure.then(|| (INSECURE.into(), "true".into())));
        let config = command_config::of_keys(&keys).map_err(CommandError::Failed)?;
        for url in self.registry_url.iter().flat_map(|it| it.split(',')) {
            crate::schema::with_login(url, &config.registry, config.security.is_insecure)?;
        }
        Ok(keys)
    }
}

fn list(profiles: &Profiles, output: Output) -> Result<(), CommandError> {
    let default = profiles.default_name()?;
    let mut rows = Vec::new();
    let mut objects = Vec::new();
    for name in profiles.names()? {
        let keys = profiles.read(&name)?;
        let is_default = default.as_ref() == Some(&name);
        let protocol = keys
            .get("security.protocol")
            .map_or("PLAINTEXT", String::as_str);
        let user = command_config::login(&keys).ok().map(|it| it.user);
        let servers = keys.get(SERVERS);
        objects.push(json!({"name": name, "bootstrap": servers, "protocol": protocol, "user": user, "is_default": is_default}));
        rows.push([
            name,
            or_dash(servers),
            protocol.into(),
            or_dash(user),
            or_dash(is_default.then_some("default")),
        ]);
    }
    match output {
        Output::Json => print_json(&objects.into()),
        _ => print_rows(
            output,
            ["NAME", "BOOTSTRAP", "PROTOCOL", "USER", "DEFAULT"],
            rows,
        ),
    }
}
