//! `seedlog tier`: lists and verifies the archives in a remote store, and restores a topic from one.

mod check;
mod indexes;
mod list;
mod restore;

use clap::{Args, Subcommand};
use seedlog_core::image::ArchiveName;
use seedlog_remote::flags::RemoteFlags;

use crate::error::CommandError;
use crate::output::OutputFlags;
use indexes::{archive_name, open};

#[derive(Args, Debug)]
pub struct Tier {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    printing: OutputFlags,
}

#[derive(Args, Debug)]
struct Selection {
    /// One archive, as CLUSTER/ARCHIVE. The default is all.
    #[arg(value_parser = archive_name, allow_hyphen_values = true)]
    archive: Option<ArchiveName>,
    #[command(flatten)]
    store: RemoteFlags,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the archives in a store, or the partitions and forks of one. Needs no cluster.
    Ls(Selection),
    /// Read every record that a restore would get, and verify it. Needs no cluster. Exits with 1 if something is absent
    /// or damaged.
    Check(Selection),
    /// Create a topic that has the records of an archive. The archive must be in the cluster's own store. Nothing is
    /// copied.
    Restore(Box<restore::Restore>),
}

pub fn run(options: &Tier) -> Result<(), CommandError> {
    let output = options.printing.output();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime
        .map_err(|it| CommandError::failed(format!("cannot start the async runtime: {it}")))?;
    match &options.command {
        Command::Ls(Selection {
            archive: None,
            store,
        }) => runtime.block_on(list::archives(&open(store)?, output)),
        Command::Ls(Selection {
            archive: Some(archive),
            store,
        }) => runtime.block_on(list::forks(&open(store)?, archive, output)),
        Command::Check(it) => {
            runtime.block_on(check::check(&open(&it.store)?, it.archive.as_ref(), output))
        }
        Command::Restore(it) => restore::restore(&runtime, it, output),
    }
}
