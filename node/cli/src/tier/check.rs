//! `seedlog tier check`: reads all that the newest fork of each partition leads to.

use std::collections::BTreeMap;
use std::ops::Range;

use indicatif::ProgressBar;
use seedlog_base::logging::escape;
use seedlog_core::format::archive::{Entry, Key};
use seedlog_core::image::ArchiveName;
use seedlog_remote::archives::ReadError;
use seedlog_remote::store::Store;
use serde_json::{Value, json};

use super::indexes::{each_index, newest_forks, no_archive, without_index};
use crate::error::CommandError;
use crate::output::{Output, bar_of, print_json, print_line};

/// Something that is absent or damaged.
struct Fault {
    archive: ArchiveName,
    partition: Option<u32>,
    offsets: Option<Range<i64>>,
    reason: String,
}

impl Fault {
    fn of_archive(archive: &ArchiveName, reason: impl ToString) -> Fault {
        Fault {
            archive: archive.clone(),
            partition: None,
            offsets: None,
            reason: reason.to_string(),
        }
    }

    fn of_fork(keys: &[Key], offsets: Option<Range<i64>>, error: ReadError) -> Fault {
        Fault {
            partition: Some(keys[0].partition),
            offsets,
            ..Fault::of_archive(&keys[0].archive, error)
        }
    }

    fn json(&self, topic: Option<&str>) -> Value {
        let (start, end) = self.offsets.as_ref().map(|it| (it.start, it.end)).unzip();
        json!({"archive": self.archive.to_string(), "topic": topic, "partition": self.partition, "start": start, "end": end, "reason": self.reason})
    }

    fn line(&self, topic: Option<&str>) -> String {
        let mut place = vec![self.archive.to_string()];
        place.extend(topic.map(|it| format!("topic {it}")));
        place.extend(self.partition.map(|it| format!("partition {it}")));
        place.extend(
            self.offsets
                .as_ref()
                .map(|it| format!("offsets {} to {}", it.start, it.end - 1)),
        );
        format!("{}: {}", place.join(", "), self.reason)
    }
}

struct Checker<'a> {
    store: &'a Store,
    bar: ProgressBar,
    objects: u64,
    bytes: u64,
    faults: Vec<Fault>,
}

impl Checker<'_> {
    /// Records a fault in an entry, unless a running cluster has let that entry go meanwhile.
    async fn judge(
        &mut self,
        keys: &[Key],
        entry: &Entry,
        error: ReadError,
    ) -> Result<(), ReadError> {
        if matches!(error, ReadError::Store(..)) {
            return Err(error);
        }
        let now = self.store.highest_index(keys).await;
        let is_passed = |start| {
            if entry.is_page {
                start > entry.start
            } else {
                start >= entry.end
            }
        };
        if !now.is_ok_and(|it| is_passed(it.start)) {
            self.faults
                .push(Fault::of_fork(keys, Some(entry.start..entry.end), error));
        }
        Ok(())
    }

    async fn check_forks(&mut self, forks: &[&[Key]]) -> Result<(), ReadError> {
        for keys in forks {
            match self.store.highest_index(keys).await {
                Ok(index) => {
                    for entry in &index.entries {
                        self.check_entry(keys, entry).await?;
                    }
                }
                Err(error @ ReadError::Store(..)) => return Err(error),
                Err(error) => self.faults.push(Fault::of_fork(keys, None, error)),
            }
        }
        Ok(())
    }

    async fn check_entry(&mut self, keys: &[Key], entry: &Entry) -> Result<(), ReadError> {
        let objects = match self.store.objects_of(entry).await {
            Ok(objects) => objects,
            Err(error) => return self.judge(keys, entry, error).await,
        };
        for object in objects {
            match self.store.check_object(&object).await {
                Ok(()) => {
                    (self.objects, self.bytes) = (self.objects + 1, self.bytes + object.bytes)
                }
                Err(error) => self.judge(keys, &object, error).await?,
            }
            self.bar.inc(object.bytes);
        }
        Ok(())
    }
}

/// What the highest indexes say. The check reads each again, because all together may not fit into memory.
#[derive(Default)]
struct Topics<'a> {
    /// The name of each archive's topic, and its number of partitions.
    of: BTreeMap<&'a ArchiveName, (String, u32)>,
    bytes: u64,
}

async fn topics<'a>(store: &Store, forks: &[&'a [Key]]) -> Result<Topics<'a>, ReadError> {
    let mut topics = Topics::default();
    each_index(store, forks, |keys, result| {
        match result {
            Ok(index) => {
                topics.bytes = topics.bytes.saturating_add(index.bytes());
                let known = topics.of.entry(&keys[0].archive).or_default();
                *known = (index.topic, index.partitions.max(known.1));
            }
            Err(error @ ReadError::Store(..)) => return Err(error),
            // The check itself reports it.
            Err(_) => {}
        }
        Ok(())
    })
    .await?;
    Ok(topics)
}

pub async fn check(
    store: &Store,
    only: Option<&ArchiveName>,
    output: Output,
) -> Result<(), CommandError> {
    // The objects are listed first, so that an archive which begins meanwhile is no fault.
    let mut unlisted = store.archives_with_objects().await?;
    let all = store.indexes(only).await?;
    unlisted.retain(|it| !all.contains_key(it) && only.is_none_or(|only| only == it));
    if all.is_empty() && unlisted.is_empty() {
        return Err(no_archive(store, only));
    }
    let newest = newest_forks(all.values());
    let topics = topics(store, &newest).await?;
    let lost = "it has objects and no index, so its indexes are lost or it is being deleted";
    let mut faults = Vec::from_iter(unlisted.iter().map(|it| Fault::of_archive(it, lost)));
    for (archive, (_, count)) in &topics.of {
        let absent = without_index(*count, |it| all[*archive].contains_key(&it));
        faults.extend(absent.map(|it| Fault::of_archive(archive, it)));
    }
    let mut checker = Checker {
        store,
        bar: bar_of(
            topics.bytes,
            "{bar:30} {bytes} of {total_bytes}, {eta} left",
        ),
        objects: 0,
        bytes: 0,
        faults,
    };
    let checked = checker.check_forks(&newest).await;
    checker.bar.finish_and_clear();
    let Checker {
        objects,
        bytes,
        faults,
        ..
    } = checker;
    let topic = |it: &Fault| topics.of.get(&it.archive).map(|it| &it.0[..]);
    let archives = all.len() + unlisted.len();
    // The faults so far are printed also if the store has ended the check.
    if output == Output::Json {
        let faults = Value::from_iter(faults.iter().map(|it| it.json(topic(it))));
        print_json(
            &json!({"finished": checked.is_ok(), "archives": archives, "objects": objects, "bytes": bytes, "faults": faults}),
        )?;
    } else {
        faults
            .iter()
            .try_for_each(|it| print_line(&escape::line(&it.line(topic(it)))))?;
        print_line(&format!(
            "archives: {archives}, intact objects: {objects}, bytes: {bytes}"
        ))?;
    }
    checked?;
    match faults.len() {
        0 => Ok(()),
        count => Err(CommandError::failed(format!("absent or damaged: {count}"))),
    }
}
