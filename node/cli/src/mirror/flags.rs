//! The flags of `seedlog mirror`.

use std::net::SocketAddr;

use bytesize::ByteSize;
use clap::Args;
use seedlog_base::config::units::name_and_value;
use seedlog_core::image::{MIRROR_MEMBER_ID, MIRROR_SOURCE};

use crate::arguments::environment;
use crate::arguments::profiles::{Profiles, SERVERS};
use crate::command_config::{self, CommandConfig};
use crate::target::addresses;
use crate::topic::names::{fits, is_pattern};

/// The group whose commits hold the progress. It is never copied.
pub const GROUP: &str = MIRROR_MEMBER_ID;

/// Why a name or a pattern may select nothing.
pub const UNMATCHED: &str =
    "the source has none, or it is excluded, internal, or hidden from the mirror's user";

/// The value of `--from`.
#[derive(Clone, Debug)]
pub struct Source {
    pub addresses: String,
    /// That of a profile.
    pub config: CommandConfig,
}

fn source(text: &str) -> Result<Source, String> {
    if text.contains([':', ',']) {
        let (addresses, config) = (addresses(text)?, CommandConfig::default());
        return Ok(Source { addresses, config });
    }
    let profiles = Profiles::of_user(&environment());
    let profiles =
        profiles.ok_or("profiles need HOME or XDG_CONFIG_HOME; an address needs its port")?;
    let mut keys = profiles
        .read(text)
        .map_err(|it| format!("{it}. An address needs its port"))?;
    keys.retain(|_, value| !value.is_empty());
    let servers = keys
        .get(SERVERS)
        .ok_or(format!("the profile's file lacks {SERVERS}"))?;
    Ok(Source {
        addresses: addresses(&servers.replace(' ', ""))?,
        config: command_config::of_keys(&keys)?,
    })
}

#[derive(Args, Debug)]
pub struct SourceFlags {
    /// The source: the name of a profile, or HOST:PORT, or a comma-separated list of addresses.
    #[arg(long, value_name = "SOURCE", value_parser = source)]
    pub from: Source,
    /// Kafka client properties that say how to use TLS and log in at the source.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, value_parser = command_config::read)]
    pub from_command_config: Option<CommandConfig>,
}

#[derive(Args, Debug)]
pub struct Topics {
    /// Names of topics, or patterns with * and ?. No pattern fits a name that begins with __.
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Leave out the topics that fit this name or pattern. May be repeated.
    #[arg(long, value_name = "TOPIC")]
    pub exclude: Vec<String>,
}

impl Topics {
    pub fn has(&self, name: &str) -> bool {
        let names =
            |word: &String| fits(word, name) && !(is_pattern(word) && name.starts_with("__"));
        self.topics.iter().any(names) && !self.exclude.iter().any(|it| fits(it, name))
    }

    /// The first name or pattern that none of these topics fits.
    pub fn unmatched<'a>(&self, names: impl Iterator<Item = &'a String> + Clone) -> Option<&str> {
        let is_unmatched = |word: &&String| !names.clone().any(|it| fits(word, it));
        self.topics.iter().find(is_unmatched).map(String::as_str)
    }
}

#[derive(Args, Debug)]
pub struct Groups {
    /// Copy the offsets of the groups that fit this name or pattern; '' for none. May be repeated.
    #[arg(long, value_name = "GROUP", default_value = "*")]
    groups: Vec<String>,
}

impl Groups {
    pub fn has(&self, id: &str) -> bool {
        id != GROUP && !id.is_empty() && self.groups.iter().any(|it| fits(it, id))
    }

    pub fn is_empty(&self) -> bool {
        self.groups.iter().all(String::is_empty)
    }
}

fn config(text: &str) -> Result<(String, String), String> {
    match name_and_value(text).map_err(|it| it.to_string())? {
        (MIRROR_SOURCE, _) => Err("the mirror sets this config itself".into()),
        (name, value) => Ok((name.into(), value)),
    }
}

fn rate(text: &str) -> Result<u64, &'static str> {
    let bytes = text.strip_suffix("/s").unwrap_or(text).parse::<ByteSize>();
    let bytes = bytes.ok().map(|it| it.0).filter(|it| *it > 0);
    bytes.ok_or("expected bytes a second above 0, such as 50MB")
}

fn principal(text: &str) -> Result<String, &'static str> {
    let has_type = text.contains(':') || text.starts_with('*');
    has_type
        .then(|| text.into())
        .ok_or("a principal begins with its type, as in 'User:app-*'")
}

#[derive(Args, Debug)]
pub struct Run {
    #[command(flatten)]
    pub topics: Topics,
    #[command(flatten)]
    pub source: SourceFlags,
    #[command(flatten)]
    pub groups: Groups,
    /// Give each copy this topic config, whatever the source has. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = config)]
    pub config: Vec<(String, String)>,
    /// Make the ACLs of the principals that fit this pattern equal to the source's, except on the cluster. This also
    /// deletes ACLs. May be repeated.
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    pub acls: Vec<String>,
    /// Read at most so many bytes a second from the source, such as 50MB.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    pub rate: Option<u64>,
    /// Serve Prometheus metrics at this address, such as 127.0.0.1:9310.
    #[arg(long = "metrics", id = "metrics_address", value_name = "IP:PORT")]
    pub metrics: Option<SocketAddr>,
    /// List what would be copied, changed or refused, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Args, Debug)]
pub struct Status {
    /// Names of mirror topics, or patterns with * and ?. The default is all.
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
}

#[derive(Args, Debug)]
pub struct Verify {
    #[command(flatten)]
    pub topics: Topics,
    #[command(flatten)]
    pub source: SourceFlags,
}

#[derive(Args, Debug)]
pub struct Promote {
    #[command(flatten)]
    pub topics: Topics,
    /// The source: the name of a profile, or HOST:PORT, or a comma-separated list of addresses.
    #[arg(long, value_name = "SOURCE", value_parser = source, required_unless_present = "force")]
    pub from: Option<Source>,
    /// Kafka client properties that say how to use TLS and log in at the source.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, value_parser = command_config::read, requires = "from")]
    pub from_command_config: Option<CommandConfig>,
    #[command(flatten)]
    pub groups: Groups,
    /// Promote without the source, and give up what is not copied yet.
    #[arg(long, conflicts_with_all = ["from", "groups"])]
    pub force: bool,
    /// With --force: first move each partition's end up by so many offsets, so that no checkpoint outside the cluster
    /// lies beyond it.
    #[arg(long, value_name = "N", requires = "force", conflicts_with = "from", value_parser = clap::value_parser!(i64).range(1..=1 << 48))]
    pub skip: Option<i64>,
}
