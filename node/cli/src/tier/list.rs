//! `seedlog tier ls`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use bytesize::ByteSize;
use seedlog_base::logging::writer::report_error;
use seedlog_core::format::archive::{Index, Key};
use seedlog_core::image::{ArchiveName, Fork};
use seedlog_remote::archives::ReadError;
use seedlog_remote::store::Store;
use serde_json::{Value, json};

use super::indexes::{each_index, indexes, newest_forks, no_archive};
use crate::error::CommandError;
use crate::output::{Output, bar_of, or_dash, print_json, print_rows};

fn time(ms: u64) -> String {
    // The year 9999 is the last that can be printed.
    let since = Duration::from_millis(ms.min(253_402_300_799_000));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since).to_string()
}

fn size(bytes: u64, output: Output) -> String {
    match output {
        Output::Terminal => ByteSize(bytes).to_string(),
        _ => bytes.to_string(),
    }
}

/// The sums of an archive's newest forks.
#[derive(Default)]
struct Summary {
    topic: String,
    partitions: u32,
    offsets: u64,
    bytes: u64,
    began_ms: Option<u64>,
    /// The other archives to whose objects its indexes lead.
    lenders: BTreeSet<String>,
}

impl Summary {
    fn add(&mut self, key: &Key, index: &Index) {
        self.offsets = self
            .offsets
            .saturating_add(index.end().abs_diff(index.start));
        self.bytes = self.bytes.saturating_add(index.bytes());
        self.began_ms = Some(self.began_ms.unwrap_or(u64::MAX).min(key.fork.time_ms));
        (self.topic, self.partitions) =
            (index.topic.clone(), index.partitions.max(self.partitions));
    }
}

fn print_archives(
    sums: BTreeMap<&ArchiveName, Summary>,
    output: Output,
) -> Result<(), CommandError> {
    let began = |it: &Summary| time(it.began_ms.unwrap_or(0));
    if output == Output::Json {
        let each = sums.iter().map(|(archive, it)| json!({"archive": archive.to_string(), "topic": it.topic, "partitions": it.partitions, "offsets": it.offsets, "bytes": it.bytes, "began": began(it), "borrows_from": it.lenders}));
        print_json(&Value::from_iter(each))
    } else {
        let rows = sums.into_iter().map(|(archive, it)| {
            [
                archive.to_string(),
                it.topic.clone(),
                it.partitions.to_string(),
                it.offsets.to_string(),
                size(it.bytes, output),
                began(&it),
                or_dash(it.lenders.into_iter().reduce(|all, it| all + "," + &it)),
            ]
        });
        print_rows(
            output,
            [
                "ARCHIVE",
                "TOPIC",
                "PARTITIONS",
                "OFFSETS",
                "SIZE",
                "BEGAN",
                "BORROWS FROM",
            ],
            rows,
        )
    }
}

/// Prints a row for each archive. An unreadable index must not hide the others from who is recovering from a disaster.
pub async fn archives(store: &Store, output: Output) -> Result<(), CommandError> {
    let all = indexes(store, None).await?;
    let (mut sums, mut faults) = (BTreeMap::<&ArchiveName, Summary>::new(), Vec::new());
    let mut restored = Vec::new();
    each_index(store, &newest_forks(all.values()), |keys, result| {
        match result {
            Ok(index) => {
                let own = &keys[0].archive;
                sums.entry(own).or_default().add(&keys[0], &index);
                // The oldest object comes first, so an index that borrows begins with another archive's.
                let first = index
                    .entries
                    .first()
                    .and_then(|it| Key::parse(&it.part.key));
                restored.extend(first.filter(|it| it.archive != *own).map(|_| (own, index)));
            }
            Err(error @ ReadError::Store(..)) => return Err(error),
            Err(error) => faults.push(error.to_string()),
        }
        Ok(())
    })
    .await?;
    for (own, index) in restored {
        match forks_used_by(store, &index).await {
            Ok(used) => {
                let others = used.iter().filter(|it| it.0 != *own);
                let sum = sums.entry(own).or_default();
                sum.lenders.extend(others.map(|it| it.0.to_string()));
            }
            Err(error) => faults.push(error.to_string()),
        }
    }
    if all.is_empty() {
        report_error(&no_archive(store, None).to_string());
    }
    print_archives(sums, output)?;
    faults.iter().for_each(|it| report_error(it));
    match faults.len() {
        0 => Ok(()),
        count => Err(CommandError::failed(format!(
            "partitions that cannot be read: {count}"
        ))),
    }
}

/// The forks that hold what this index leads to.
async fn forks_used_by(
    store: &Store,
    index: &Index,
) -> Result<BTreeSet<(ArchiveName, u32, Fork)>, CommandError> {
    let mut forks = BTreeSet::new();
    for entry in &index.entries {
        let objects = store.objects_of(entry).await?;
        let keys = objects
            .iter()
            .chain([entry])
            .filter_map(|it| Key::parse(&it.part.key));
        forks.extend(keys.map(|it| (it.archive, it.partition, it.fork)));
    }
    Ok(forks)
}

/// Prints a row for each fork of each partition. A restored topic borrows objects, so every archive is read.
pub async fn forks(
    store: &Store,
    archive: &ArchiveName,
    output: Output,
) -> Result<(), CommandError> {
    let own = indexes(store, Some(archive))
        .await?
        .remove(archive)
        .unwrap_or_default();
    let mut used = BTreeSet::new();
    if own.values().any(|it| it.len() > 1) {
        let all = indexes(store, None).await?;
        let newest = newest_forks(all.values());
        let bar = bar_of(
            newest.len() as u64,
            "{bar:30} {pos} of {len} partitions, {eta} left",
        );
        for keys in bar.wrap_iter(newest.into_iter()) {
            used.extend(forks_used_by(store, &store.highest_index(keys).await?).await?);
        }
    }
    let (mut rows, mut objects) = (Vec::new(), Vec::new());
    let all = Vec::from_iter(own.values().flat_map(|it| it.values().map(|it| &it[..])));
    each_index(store, &all, |keys, index| {
        let (index, Key { partition, fork, .. }) = (index?, &keys[0]);
        let state = match own[partition].keys().next_back() {
            Some(newest) if newest == fork => "newest",
            _ if used.contains(&(archive.clone(), *partition, *fork)) => "borrowed",
            _ => "unused",
        };
        let (began, start, end, bytes) = (time(fork.time_ms), index.start, index.end(), index.bytes());
        objects.push(json!({"partition": partition, "fork": fork.to_string(), "began": began, "start": start, "end": end, "bytes": bytes, "state": state}));
        rows.push([partition.to_string(), fork.to_string(), began, start.to_string(), end.to_string(), size(bytes, output), state.into()]);
        Ok(())
    })
    .await?;
    match output {
        Output::Json => print_json(&Value::from(objects)),
        _ => print_rows(
            output,
            [
                "PARTITION",
                "FORK",
                "BEGAN",
                "START",
                "END",
                "SIZE",
                "STATE",
            ],
            rows,
        ),
    }
}
