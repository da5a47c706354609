//! `seedlog cluster config`: shows a broker's configs, and changes those that need no restart.

use clap::Subcommand;
use seedlog_base::config::suggest::closest;
use seedlog_base::config::units::name_and_value;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::cluster;
use seedlog_client::routing::Client;
use seedlog_client::topics::{
    alter_configs, alter_resource, config_source, configs_in, configs_request, set_config,
};
use seedlog_core::api::*;
use serde_json::json;

use super::model::cluster_config;
use crate::error::CommandError;
use crate::output::{print_json, print_rows, Output};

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

/// Refuses a name that is not among the `configs` of `owner`. A broker reports the deletion of any name as done.
pub fn check_names(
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
fn warn_of_unset(client: &mut Client, names: &[String]) -> Result<(), CommandError> {
    for name in names {
        if cluster_config(client, name)?.is_none() {
            report_error(&format!("warning: {name} is not set for the cluster; `seedlog cluster config get` shows what is"));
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
            if node.is_none() {
                warn_of_unset(client, names)?;
            }
            ("reset", deletions(names), node)
        }
    };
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
        let each = configs.iter().map(|it| {
            (
                &it.name,
                json!({"value": it.value, "source": config_source(it)}),
            )
        });
        return print_json(&each.collect());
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
