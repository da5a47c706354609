//! `seedlog group config`: shows and changes the configs of a group, which need not exist yet.

use clap::Args;
use seedlog_client::groups;
use seedlog_client::topics::alter_resource;
use seedlog_core::api::{ConfigChange, RESOURCE_GROUP};
use serde_json::json;

use crate::cluster::config::{assignment, check_deleted, deletions, print_configs};
use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::Output;
use crate::target::Target;

#[derive(Args, Debug)]
pub struct Config {
    /// Group id.
    name: String,
    /// The configs to set, such as share.delivery.count.limit=3. Without changes, the command shows all configs.
    #[arg(value_name = "NAME=VALUE", value_parser = assignment)]
    changes: Vec<ConfigChange>,
    /// Remove this config, so that its default applies again; may be repeated.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    #[command(flatten)]
    target: Target,
}

/// Runs `group config`.
pub fn config(options: &Config, output: Output) -> Result<(), CommandError> {
    let client = &mut options.target.connect()?;
    let name = &find_group(client, &options.name)?;
    let changes = [options.changes.clone(), deletions(&options.unset)].concat();
    let owner = format!("group {name}");
    if changes.is_empty() {
        return print_configs(groups::configs(client, name)?, output);
    }
    check_deleted(client, RESOURCE_GROUP, name, &owner, &options.unset)?;
    let names = Vec::from_iter(changes.iter().map(|it| it.name.clone()));
    alter_resource(client, RESOURCE_GROUP, name, changes)?;
    output.print_line(
        &format!("changed {}", names.join(", ")),
        json!({"group": name, "changed": names}),
    )
}
