//! `seedlog quota`: sets, lists and deletes client quotas.

use std::net::IpAddr;

use bytesize::ByteSize;
use clap::{Args, Subcommand};
use seedlog_client::access::names::check_quotas;
use seedlog_client::access::{alter_quotas, entity_json, quota_number, quotas};
use seedlog_client::routing::Client;
use seedlog_core::api::{
    ENTITY_CLIENT_ID, ENTITY_IP, ENTITY_USER, QuotaChange, QuotaChanges, QuotaEntity, QuotaEntry,
    quota_bits,
};
use seedlog_core::image::QuotaKind;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::output::{Output, print_json, print_rows};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub enum Quota {
    /// Set quotas of a user, a client id, both, or an IP address. Each broker applies them on its own.
    Set {
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        rates: Rates,
    },
    /// List all quotas, or those of a user, a client id or an IP address.
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        entity: Entity,
    },
    /// Delete all quotas of a user, a client id, both, or an IP address, or only the named ones.
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        entity: Entity,
        /// Delete the quota for producing.
        #[arg(long)]
        producer_byte_rate: bool,
        /// Delete the quota for fetching.
        #[arg(long)]
        consumer_byte_rate: bool,
        /// Delete the quota for new connections.
        #[arg(long)]
        connection_creation_rate: bool,
    },
}

#[derive(Args, Debug)]
pub struct Entity {
    /// User name.
    #[arg(long, conflicts_with = "user_defaults")]
    user: Option<String>,
    /// Each user that has no quota of its own.
    #[arg(long)]
    user_defaults: bool,
    /// Client id.
    #[arg(long, alias = "client", conflicts_with = "client_defaults")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long)]
    client_defaults: bool,
    /// IP address.
    #[arg(long, conflicts_with_all = ["ip_defaults", "user", "user_defaults", "client_id", "client_defaults"])]
    ip: Option<IpAddr>,
    /// Each IP address that has no quota of its own.
    #[arg(long, conflicts_with_all = ["user", "user_defaults", "client_id", "client_defaults"])]
    ip_defaults: bool,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub struct Rates {
    /// Bytes per second that a user or client id may produce, such as 10MB.
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    producer_byte_rate: Option<u64>,
    /// Bytes per second that a user or client id may fetch, such as 10MB.
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    consumer_byte_rate: Option<u64>,
    /// Connections per second that an IP address may open.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    connection_creation_rate: Option<u64>,
}

fn byte_rate(text: &str) -> Result<u64, &'static str> {
    let rate = text
        .parse()
        .ok()
        .map(|ByteSize(it)| it)
        .filter(|it| *it > 0);
    rate.ok_or("expected a size above 0, such as 500000, 10MB or 8MiB")
}

impl Entity {
    fn parts(&self) -> Vec<QuotaEntity> {
        let part = |kind: &str, entity_name: Option<String>, is_default: bool| {
            (is_default || entity_name.is_some()).then(|| QuotaEntity {
                entity_type: kind.into(),
                entity_name,
            })
        };
        let parts = [
            part(ENTITY_USER, self.user.clone(), self.user_defaults),
            part(
                ENTITY_CLIENT_ID,
                self.client_id.clone(),
                self.client_defaults,
            ),
            part(
                ENTITY_IP,
                self.ip.map(|it| it.to_string()),
                self.ip_defaults,
            ),
        ];
        parts.into_iter().flatten().collect()
    }

    fn required(&self) -> Result<Vec<QuotaEntity>, CommandError> {
        Some(self.parts()).filter(|it| !it.is_empty()).ok_or(CommandError::Flags(
            "say whose quota it is, with --user, --client-id, --ip, --user-defaults, --client-defaults or --ip-defaults",
        ))
    }
}

fn entity_text(entity: &[QuotaEntity]) -> String {
    let part = |it: &QuotaEntity| match &it.entity_name {
        Some(name) => format!("{}={name}", it.entity_type),
        None => format!("default {}", it.entity_type),
    };
    Vec::from_iter(entity.iter().map(part)).join(", ")
}

fn change(key: &str, rate: Option<u64>) -> QuotaChange {
    QuotaChange {
        key: key.into(),
        value: rate.map_or(0, quota_bits),
        remove: rate.is_none(),
    }
}

/// The changes that delete an entity's quotas with these keys, or all if none is named.
fn deletions(
    client: &mut Client,
    entity: &[QuotaEntity],
    named: &[&str],
) -> Result<Vec<QuotaChange>, CommandError> {
    let existing = quotas(client, entity, true)?
        .into_iter()
        .flat_map(|it| it.values);
    let deleted = existing.filter(|it| named.is_empty() || named.contains(&&it.key[..]));
    let ops = Vec::from_iter(deleted.map(|it| change(&it.key, None)));
    if ops.is_empty() {
        return Err(CommandError::failed(format!(
            "{}: no such quota; list the quotas with `seedlog quota ls`",
            entity_text(entity)
        )));
    }
    Ok(ops)
}

/// Runs a `quota` subcommand.
pub fn run(command: &Quota, target: &Target, output: Output) -> Result<(), CommandError> {
    let (verb, mut client, changes) = match command {
        Quota::Ls { entity } => {
            return print_quotas(
                &quotas(&mut target.connect()?, &entity.parts(), false)?,
                output,
            );
        }
        Quota::Set { entity, rates } => {
            let entity = entity.required()?;
            let rates = [
                rates.producer_byte_rate,
                rates.consumer_byte_rate,
                rates.connection_creation_rate,
            ];
            let given = QuotaKind::ALL.iter().zip(rates).filter(|it| it.1.is_some());
            let ops = given.map(|(kind, rate)| change(kind.key(), rate)).collect();
            ("set", target.connect()?, QuotaChanges { entity, ops })
        }
        Quota::Delete {
            entity,
            producer_byte_rate,
            consumer_byte_rate,
            connection_creation_rate,
        } => {
            let entity = entity.required()?;
            let flags = [
                producer_byte_rate,
                consumer_byte_rate,
                connection_creation_rate,
            ];
            let named = Vec::from_iter(
                QuotaKind::ALL
                    .iter()
                    .zip(flags)
                    .filter(|it| *it.1)
                    .map(|it| it.0.key()),
            );
            let mut client = target.connect()?;
            let ops = deletions(&mut client, &entity, &named)?;
            ("deleted", client, QuotaChanges { entity, ops })
        }
    };
    check_quotas(&changes).map_err(CommandError::Failed)?;
    alter_quotas(&mut client, changes.clone())?;
    let keys = Vec::from_iter(changes.ops.iter().map(|it| &it.key[..]));
    let text = format!(
        "{verb} {} of {}",
        keys.join(" and "),
        entity_text(&changes.entity)
    );
    output.print_line(
        &text,
        json!({verb: keys, "entity": entity_json(&changes.entity)}),
    )
}

fn print_quotas(entries: &[QuotaEntry], output: Output) -> Result<(), CommandError> {
    if output == Output::Json {
        return print_json(&Value::from_iter(entries.iter().map(|entry| {
            let values = entry
                .values
                .iter()
                .map(|it| (&it.key, quota_number(it.value)));
            json!({"entity": entity_json(&entry.entity), "quotas": Value::from_iter(values)})
        })));
    }
    let rows = entries.iter().flat_map(|entry| {
        entry.values.iter().map(|it| {
            [
                entity_text(&entry.entity),
                it.key.clone(),
                quota_number(it.value).to_string(),
            ]
        })
    });
    print_rows(output, ["ENTITY", "QUOTA", "VALUE"], rows)
}
