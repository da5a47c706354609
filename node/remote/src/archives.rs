//! Reads archives straight from a store, without a cluster.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use seedlog_core::batch::{parse_header, verify};
use seedlog_core::codec::Malformed;
use seedlog_core::contract::RemoteError;
use seedlog_core::format::archive::{Entry, Folder, Index, Key, Page, Table, nodes_prefix};
use seedlog_core::image::{ArchiveName, Fork, Part};

use crate::store::{Store, retried};

/// The chunks that one Get of a check reads.
const CHUNKS_AT_ONCE: usize = 8;
const INDEXES_AT_ONCE: usize = 16;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {0}: {1}")]
    Store(String, RemoteError),
    #[error("{0} is absent")]
    Absent(String),
    #[error("{0} is damaged: {1}")]
    Damaged(String, &'static str),
}

impl ReadError {
    fn of(key: &str) -> impl Fn(RemoteError) -> ReadError + '_ {
        move |error| match error {
            RemoteError::Absent => ReadError::Absent(key.into()),
            error => ReadError::Store(key.into(), error),
        }
    }
}

fn damaged(key: &str) -> impl Fn(Malformed) -> ReadError + '_ {
    move |Malformed(why)| ReadError::Damaged(key.into(), why)
}

/// The keys of an archive's indexes, in ascending order, by partition and fork.
pub type Indexes = BTreeMap<u32, BTreeMap<Fork, Vec<Key>>>;

impl Store {
    /// Lists the indexes of one archive, or of all that the store has.
    pub async fn indexes(
        &self,
        only: Option<&ArchiveName>,
    ) -> Result<BTreeMap<ArchiveName, Indexes>, ReadError> {
        let prefixes = match only {
            Some(archive) => vec![Folder::Index.of_archive(archive)],
            None => {
                let clusters = self.folders("").await.map_err(ReadError::of(self.name()))?;
                Vec::from_iter(clusters.iter().map(|it| Folder::Index.of_cluster(it)))
            }
        };
        let mut all = BTreeMap::<ArchiveName, Indexes>::new();
        for prefix in prefixes {
            let keys = self.keys(&prefix).await.map_err(ReadError::of(&prefix))?;
            for key in keys.iter().filter_map(|it| Key::parse(it)) {
                let forks = all
                    .entry(key.archive.clone())
                    .or_default()
                    .entry(key.partition);
                forks.or_default().entry(key.fork).or_default().push(key);
            }
        }
        Ok(all)
    }

    /// Lists the archives that have objects, with or without an index.
    pub async fn archives_with_objects(&self) -> Result<Vec<ArchiveName>, ReadError> {
        let mut all = Vec::new();
        for cluster in self.folders("").await.map_err(ReadError::of(self.name()))? {
            let prefix = Folder::Data.of_cluster(&cluster);
            let ids = self
                .folders(&prefix)
                .await
                .map_err(ReadError::of(&prefix))?;
            all.extend(
                ids.iter()
                    .filter_map(|it| ArchiveName::parse(&format!("{cluster}/{it}"))),
            );
        }
        Ok(all)
    }

    /// Whether a node of this cluster has started with this store.
    pub async fn is_used_by(&self, cluster: &str) -> Result<bool, ReadError> {
        let prefix = nodes_prefix(cluster);
        let keys = self.keys(&prefix).await.map_err(ReadError::of(&prefix))?;
        Ok(!keys.is_empty())
    }

    /// Reads the index that a restore of this fork takes: the highest that is intact. A running cluster may replace the
    /// listed ones meanwhile.
    pub async fn highest_index(&self, listed: &[Key]) -> Result<Index, ReadError> {
        let mut keys = Vec::from_iter(listed.iter().map(Key::to_string));
        let mut error = ReadError::Absent("an index".into());
        while let Some(key) = keys.pop() {
            error = match self.read(&key, None).await {
                Ok(bytes) => match Index::decode(&bytes) {
                    Ok(index) => return Ok(index),
                    Err(why) => damaged(&key)(why),
                },
                Err(absent @ ReadError::Absent(_)) => {
                    let fork = &key[..=key.rfind('/').unwrap_or(0)];
                    let now = self.keys(fork).await.map_err(ReadError::of(fork))?;
                    keys.extend(now.into_iter().filter(|it| *it > key));
                    absent
                }
                Err(error) => return Err(error),
            };
        }
        Err(error)
    }

    /// Reads the highest index of each of these forks, several at a time, and passes them on in order.
    pub async fn each_highest_index<'k>(
        &self,
        forks: &[&'k [Key]],
        mut take: impl FnMut(&'k [Key], Result<Index, ReadError>) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let reads =
            stream::iter(forks).map(|keys| async move { (*keys, self.highest_index(keys).await) });
        let mut results = reads.buffered(INDEXES_AT_ONCE);
        while let Some((keys, result)) = results.next().await {
            take(keys, result)?;
        }
        Ok(())
    }

    async fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, ReadError> {
        let read = retried(|| self.get(key, range.clone()));
        read.await.map_err(ReadError::of(key))
    }

    async fn part(&self, part: &Part) -> Result<Bytes, ReadError> {
        let bytes = self.read(&part.key, Some(part.range())).await?;
        part.verify(&bytes).map_err(damaged(&part.key))?;
        Ok(bytes)
    }

    /// The objects that an entry of an index stands for.
    pub async fn objects_of(&self, entry: &Entry) -> Result<Vec<Entry>, ReadError> {
        if !entry.is_page {
            return Ok(vec![entry.clone()]);
        }
        let page = Page::decode(&self.part(&entry.part).await?);
        page.and_then(|it| it.objects_of(entry))
            .map_err(damaged(&entry.part.key))
    }

    /// Reads an object, and verifies its table, its chunks and each batch.
    pub async fn check_object(&self, object: &Entry) -> Result<(), ReadError> {
        let key = &object.part.key;
        let table = Table::decode(&self.part(&object.part).await?).map_err(damaged(key))?;
        let mut next = 0;
        for chunks in table.chunks.chunks(CHUNKS_AT_ONCE) {
            let range = chunks[0].position..chunks[chunks.len() - 1].part(key).range().end;
            let mut bytes = self.read(key, Some(range)).await?;
            for chunk in chunks {
                let own = bytes.split_to(bytes.len().min(chunk.len as usize));
                chunk.part(key).verify(&own).map_err(damaged(key))?;
                next = check_batches(own, next)
                    .filter(|it| *it == chunk.end)
                    .ok_or(ReadError::Damaged(key.clone(), "a batch is invalid"))?;
            }
        }
        if next < object.end {
            return Err(ReadError::Damaged(key.clone(), "it lacks its last offsets"));
        }
        Ok(())
    }
}

/// Returns the offset after a chunk's batches, if they are valid and begin at `next` or later.
fn check_batches(mut chunk: Bytes, mut next: i64) -> Option<i64> {
    while !chunk.is_empty() {
        let header = parse_header(&chunk)
            .ok()
            .filter(|it| it.base_offset >= next)?;
        verify(&chunk.split_to(header.size)).ok()?;
        next = header.next_offset();
    }
    Some(next)
}
