//! `seedlog topic alter`: changes a topic's configs and adds partitions.

use clap::{ArgGroup, Args};
use seedlog_base::config::units::name_and_value;
use seedlog_client::topics::{alter_configs, create_partitions};
use seedlog_core::api::*;
use serde_json::json;

use super::names;
use crate::cluster::config::check_deleted;
use crate::error::CommandError;
use crate::output::Output;
use crate::target::Target;

#[derive(Args, Debug)]
#[command(group(
    ArgGroup::new("change").required(true).multiple(true).args(["configs", "deleted", "partitions"])
))]
pub struct Alter {
    /// Topic names, or patterns such as 'logs-*'.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Set a topic config, such as retention.ms=7d; may be repeated.
    #[arg(long = "config", short = 'c')]
    configs: Vec<String>,
    /// Reset a topic config to its default; may be repeated.
    #[arg(long = "delete-config", value_name = "NAME")]
    deleted: Vec<String>,
    /// Increase the number of partitions to this total. This changes which partition a key maps to.
    #[arg(long, short = 'p')]
    partitions: Option<i32>,
    #[command(flatten)]
    target: Target,
}

/// Runs `topic alter`.
pub fn alter(options: &Alter, output: Output) -> Result<(), CommandError> {
    let change = |name: &str, operation, value: Option<&str>| ConfigChange {
        name: name.to_string(),
        operation,
        value: value.map(str::to_string),
    };
    let mut changes = Vec::new();
    for config in &options.configs {
        let (name, value) = name_and_value(config)?;
        changes.push(change(name, OPERATION_SET, Some(&value)));
    }
    changes.extend(
        options
            .deleted
            .iter()
            .map(|name| change(name, OPERATION_DELETE, None)),
    );
    let client = &mut options.target.connect()?;
    let all = names::expand(client, &options.names)?;
    names::for_each(&all, |name| {
        check_deleted(
            client,
            RESOURCE_TOPIC,
            name,
            &format!("topic {name}"),
            &options.deleted,
        )?;
        // This takes two requests. Validate the second one first, so that nothing has changed if either is refused.
        if let Some(total) = options.partitions {
            create_partitions(client, name, total, true)?;
        }
        if !changes.is_empty() {
            alter_configs(client, &[Some(name)], &changes)?;
        }
        if let Some(total) = options.partitions {
            create_partitions(client, name, total, false)?;
        }
        output.print_line(&format!("altered {name}"), json!({"altered": name}))
    })
}
