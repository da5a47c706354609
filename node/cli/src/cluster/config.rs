//! `seedlog cluster config`: shows a broker's configs, and changes those that need no restart.

use clap::Subcommand;
use seedlog_base::config::suggest::closest;
use seedlog_base::config::units::name_and_value;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::cluster;
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::topics::{
    alter_configs, alter_resource, config_source, configs_in, configs_request, set_config,
};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::balancing::DECOMMISSIONING;
use seedlog_core::image::{SUPER_USERS, ThrottleKeys};
use serde_json::json;

use super::model::cluster_config;
use crate::acl::authorizer::check_super_users_config;
use crate::error::CommandError;
use crate::output::{Output, print_json, print_rows};

#[derive(Debug, Subcommand)]
pub enum Config {
    /// Show configs, each with the place where it is set: cluster, broker or default.
    #[command(visible_alias = "ls")]
    Get {
        /// Config names. The default is all.
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Ask this broker. The default is the first that is up.
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
    },
    /// Set configs for the whole cluster, such as log.retention.ms=7d.
    Set {
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = assignment)]
        changes: Vec<ConfigChange>,
        /// Set them only for this broker. Only throttles take that.
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
    },
    /// Remove configs that were set, so that their defaults apply again.
    Reset {
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Remove those of this broker.
        #[arg(long, value_name = "ID")]
        node: Option<i32>,
    },
}

/// Parses `NAME=VALUE`.
pub fn assignment(text: &str) -> Result<ConfigChange, &'static str> {
    let (name, value) = name_and_value(text).or(Err("expected NAME=VALUE"))?;
    Ok(set_config(name, value))
}

/// The changes that remove these configs.
pub fn deletions(names: &[String]) -> Vec<ConfigChange> {
    let deletion = |name: &String| ConfigChange {
        name: name.clone(),
        operation: OPERATION_DELETE,
        value: None,
    };
    names.iter().map(deletion).collect()
}

/// Refuses to delete a config that a resource does not have, because a broker reports that as done. A client that may not
/// read the configs goes unchecked.
pub fn check_deleted(
    client: &mut Client,
    resource_type: i8,
    name: &str,
    owner: &str,
    deleted: &[String],
) -> Result<(), CommandError> {
    if deleted.is_empty() {
        return Ok(());
    }
    let request = Request::DescribeConfigs(configs_request(resource_type, name));
    match configs_in(client.call(&request)?, owner) {
        Err(error) if is_denial(&error) => Ok(()),
        configs => check_names(owner, &configs?, deleted),
    }
}

fn is_denial(error: &ClientError) -> bool {
    matches!(
        error.code(),
        ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed
    )
}

/// Refuses a name that is not among the `configs` of `owner`.
fn check_names(
    owner: &str,
    configs: &[DescribedConfig],
    names: &[String],
) -> Result<(), CommandError> {
    let mut unknown = names
        .iter()
        .filter(|name| configs.iter().all(|it| it.name != **name));
    let Some(unknown) = unknown.next() else {
        return Ok(());
    };
    let close = closest(unknown, configs.iter().map(|it| &it.name));
    let advice = close.map_or(String::new(), |it| format!("; did you mean {it}?"));
    Err(CommandError::failed(format!(
        "{owner} has no config {unknown}{advice}"
    )))
}

/// Brokers list some configs only while they are set, so a mistyped name cannot be told from one that is not set.
fn warn_of_unset(
    client: &mut Client,
    names: &[String],
    node: Option<i32>,
) -> Result<(), CommandError> {
    for name in names {
        if node.is_some() {
            if ThrottleKeys::BOTH.iter().all(|it| it.rate != name) && name != DECOMMISSIONING {
                report_error(&format!(
                    "warning: {name} is no config that a single broker can have"
                ));
            }
        } else if cluster_config(client, name)?.is_none() {
            report_error(&format!(
                "warning: {name} is not set for the cluster; `seedlog cluster config get` shows what is"
            ));
        }
    }
    Ok(())
}

/// Runs a `cluster config` subcommand.
pub fn run(client: &mut Client, command: &Config, output: Output) -> Result<(), CommandError> {
    let (verb, changes, node) = match command {
        Config::Get { names, node } => return get(client, names, *node, output),
        Config::Set { changes, node } => ("set", changes.clone(), node),
        Config::Reset { names, node } => {
            warn_of_unset(client, names, *node)?;
            ("reset", deletions(names), node)
        }
    };
    for it in changes.iter().filter(|it| it.name == SUPER_USERS) {
        check_super_users_config(client, it.value.as_deref().unwrap_or_default())?;
    }
    match node {
        Some(node) => alter_resource(client, RESOURCE_BROKER, &node.to_string(), changes.clone())?,
        None => alter_configs(client, &[None], &changes)?,
    }
    let names = Vec::from_iter(changes.into_iter().map(|it| it.name));
    output.print_line(
        &format!("{verb} {}", names.join(", ")),
        json!({verb: names, "node": node}),
    )
}

fn get(
    client: &mut Client,
    names: &[String],
    node: Option<i32>,
    output: Output,
) -> Result<(), CommandError> {
    let brokers = cluster(client)?.brokers;
    let mut up = brokers.iter().filter(|it| !it.is_fenced).map(|it| it.node);
    let node = up.find(|it| node.is_none_or(|wanted| it.0 == wanted));
    let node = node.ok_or_else(|| {
        CommandError::failed("no such broker is up; see `seedlog cluster status`")
    })?;
    let request = Request::DescribeConfigs(configs_request(RESOURCE_BROKER, &node.0.to_string()));
    let mut configs = configs_in(
        client.call_at(node, &request)?,
        &format!("broker {}", node.0),
    )?;
    check_names(&format!("broker {}", node.0), &configs, names)?;
    configs.retain(|it| names.is_empty() || names.contains(&it.name));
    print_configs(configs, output)
}

/// Prints configs with their sources, in the order of their names.
pub fn print_configs(
    mut configs: Vec<DescribedConfig>,
    output: Output,
) -> Result<(), CommandError> {
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    if output == Output::Json {
        return print_json(&configs_json(&configs));
    }
    let rows = configs.iter().map(|it| {
        [
            it.name.clone(),
            it.value.clone().unwrap_or_default(),
            config_source(it).into(),
        ]
    });
    print_rows(output, ["CONFIG", "VALUE", "SOURCE"], rows)
}

/// The value and the source of each config, by its name.
pub fn configs_json(configs: &[DescribedConfig]) -> serde_json::Value {
    let each = configs.iter().map(|it| {
        (
            &it.name,
            json!({"value": it.value, "source": config_source(it)}),
        )
    });
    each.collect()
}
