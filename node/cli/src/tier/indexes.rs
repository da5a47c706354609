//! Opens a remote store, and reads the indexes of its archives.

use std::collections::BTreeMap;

use seedlog_base::logging::line::listed;
use seedlog_core::format::archive::{Index, Key};
use seedlog_core::image::ArchiveName;
use seedlog_remote::archives::{Indexes, ReadError};
use seedlog_remote::flags::{OpenError, RemoteFlags};
use seedlog_remote::store::Store;

use crate::error::CommandError;
use crate::output::bar_of;

pub fn archive_name(text: &str) -> Result<ArchiveName, &'static str> {
    ArchiveName::parse(text).ok_or("expected CLUSTER/ARCHIVE, as `seedlog tier ls` prints it")
}

impl From<ReadError> for CommandError {
    fn from(error: ReadError) -> CommandError {
        CommandError::failed(error.to_string())
    }
}

impl From<OpenError> for CommandError {
    fn from(error: OpenError) -> CommandError {
        CommandError::failed(error.to_string())
    }
}

pub fn open(flags: &RemoteFlags) -> Result<Store, CommandError> {
    let store = Store::open(flags)?;
    store.ok_or(CommandError::Flags(
        "name the store with --remote-store; that of `seedlog dev` is ./seedlog-data/remote",
    ))
}

/// Lists the indexes of all archives, or of one that must exist.
pub async fn indexes(
    store: &Store,
    only: Option<&ArchiveName>,
) -> Result<BTreeMap<ArchiveName, Indexes>, CommandError> {
    let all = store.indexes(only).await?;
    if only.is_some() && all.is_empty() {
        return Err(no_archive(store, only));
    }
    Ok(all)
}

pub fn no_archive(store: &Store, name: Option<&ArchiveName>) -> CommandError {
    let which = name.map_or(String::new(), |it| {
        format!(" {it}; `seedlog tier ls` lists them")
    });
    CommandError::failed(format!("{} has no archive{which}", store.name()))
}

/// The keys of the indexes of each partition's newest fork.
pub fn newest_forks<'a>(archives: impl IntoIterator<Item = &'a Indexes>) -> Vec<&'a [Key]> {
    let partitions = archives.into_iter().flat_map(|it| it.values());
    Vec::from_iter(partitions.filter_map(|it| Some(&it.values().next_back()?[..])))
}

/// Reads the highest index of each fork, with a progress bar.
pub async fn each_index<'k>(
    store: &Store,
    forks: &[&'k [Key]],
    mut take: impl FnMut(&'k [Key], Result<Index, ReadError>) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let bar = bar_of(
        forks.len() as u64,
        "{bar:30} {pos} of {len} indexes, {eta} left",
    );
    let counted = |keys, result| {
        bar.inc(1);
        take(keys, result)
    };
    store.each_highest_index(forks, counted).await
}

/// Names the partitions without an index, if there are any. A leader puts one as soon as it can reach the store.
pub fn without_index(partitions: u32, has_index: impl Fn(u32) -> bool) -> Option<String> {
    // An index comes from outside, and may claim any number.
    let absent = (0..partitions.min(1 << 20)).filter(|it| !has_index(*it));
    let absent = Vec::from_iter(absent.map(|it| it.to_string()));
    (!absent.is_empty()).then(|| {
        format!(
            "the partitions {} have no index",
            listed(&absent, absent.len())
        )
    })
}
