//! Carries out the core's operations on a folder or a bucket: each once, and under one deadline.

use std::fmt;
use std::fs::DirBuilder;
use std::future::Future;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, future};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutPayloadMut};
use seedlog_core::contract::{RemoteDone, RemoteError, RemoteRequest, RemoteResult};

use crate::buckets::{self, Variables};
use crate::connector::ANSWERS;
use crate::flags::{OpenError, RemoteFlags};
use crate::folder::{Folder, close_to_others, remove_abandoned};

/// The deadline of an operation, from the credentials to the last byte. Each MiB adds a second.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A bucket's own pages have this many keys.
const KEYS_IN_PAGE: usize = 1_000;
/// Small batches are written in blocks of this size.
const BLOCK_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct Store {
    name: String,
    objects: Arc<dyn ObjectStore>,
    folder: Option<Folder>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

fn remote_error(error: Error) -> RemoteError {
    // The library's own words repeat the key, which the core adds.
    let cause = |it: &dyn fmt::Display| {
        let text = it.to_string();
        let text = &text[text.find(ANSWERS).unwrap_or(0)..];
        text.rsplit_once(" - ").map_or(text, |it| it.1).into()
    };
    match error {
        Error::NotFound { .. } => RemoteError::Absent,
        Error::PermissionDenied { source, .. } | Error::Unauthenticated { source, .. } => {
            RemoteError::Denied(cause(&source))
        }
        Error::Generic { source, .. } => RemoteError::Unknown(cause(&source)),
        other => RemoteError::Unknown(cause(&other)),
    }
}

/// Repeats an operation of a command. One of a broker is repeated by the core.
pub(crate) async fn retried<T, F: Future<Output = Result<T, RemoteError>>>(
    attempt: impl Fn() -> F,
) -> Result<T, RemoteError> {
    for pause_ms in [100, 500, 2_000] {
        match attempt().await {
            Err(RemoteError::Unknown(_)) => {
                tokio::time::sleep(Duration::from_millis(pause_ms)).await
            }
            result => return result,
        }
    }
    attempt().await
}

impl Store {
    /// Opens the store that the flags name, without connecting.
    pub fn open(flags: &RemoteFlags) -> Result<Option<Store>, OpenError> {
        Store::open_with(flags, &|name| std::env::var(name).ok())
    }

    pub fn open_with(
        flags: &RemoteFlags,
        variables: Variables,
    ) -> Result<Option<Store>, OpenError> {
        let name = flags.remote_store.as_deref();
        let Some((name, (scheme, rest))) = name.zip(name.and_then(|it| it.split_once("://")))
        else {
            return match flags.bucket_flag() {
                Some(flag) => Err(OpenError::flags(format!(
                    "{flag} needs a bucket as --remote-store"
                ))),
                None => name.map(|it| Store::in_folder(it.as_ref())).transpose(),
            };
        };
        if scheme == "file" {
            return Err(OpenError::flags(
                "--remote-store: give a directory as a path, without file://",
            ));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./".contains(it);
        let prefix = Path::parse(prefix)
            .ok()
            .filter(|_| !bucket.is_empty() && rest.chars().all(is_plain));
        let prefix = prefix.ok_or_else(|| OpenError::flags("--remote-store: expected SCHEME://BUCKET/PREFIX, of letters, digits, '-', '_', '.' and '/'"))?;
        Ok(Some(Store {
            name: name.into(),
            objects: Arc::new(PrefixStore::new(
                buckets::open(scheme, bucket, flags, variables)?,
                prefix,
            )),
            folder: None,
        }))
    }

    /// Creates the folder durably and for this user alone, unless it exists.
    pub fn in_new_folder(path: &std::path::Path) -> Result<Store, OpenError> {
        if !path.exists() {
            let created = DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(path)
                .and_then(|()| std::fs::File::open(path.join(".."))?.sync_all());
            created.map_err(|it| OpenError::flags(format!("{}: {it}", path.display())))?;
        }
        Store::in_folder(path)
    }

    fn in_folder(path: &std::path::Path) -> Result<Store, OpenError> {
        let name = path.display().to_string();
        let folder = Folder::open(path)
            .map_err(|it| OpenError::flags(format!("--remote-store {name}: {it}")))?;
        let objects = LocalFileSystem::new_with_prefix(&folder.path)?;
        Ok(Store {
            name,
            objects: Arc::new(objects.with_fsync(true).with_automatic_cleanup(true)),
            folder: Some(folder),
        })
    }

    /// The directory or the URL. It has no secret.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Closes this cluster's directory in a folder, if every user can open it. Older builds have left it so. It blocks.
    pub(crate) fn make_private(&self, cluster: &str) {
        // The directory may not exist yet, and some file systems have no modes.
        if let Some(folder) = &self.folder {
            _ = close_to_others(&folder.path.join(cluster));
        }
    }

    /// Removes what this cluster's crashed uploads have left in a folder. It blocks.
    pub(crate) fn tidy(&self, cluster: &str) {
        // Another node may remove a directory meanwhile. The next pass goes on.
        self.folder
            .iter()
            .for_each(|it| drop(remove_abandoned(&it.path.join(cluster))));
    }

    pub async fn run(&self, request: RemoteRequest) -> RemoteResult {
        match request {
            RemoteRequest::Put { key, pieces } => {
                self.put(&key, pieces).await.map(|()| RemoteDone::Done)
            }
            RemoteRequest::Get { key, range } => self.get(&key, range).await.map(RemoteDone::Data),
            RemoteRequest::List { prefix, after } => self.list(&prefix, after.as_deref()).await,
            RemoteRequest::Delete { key } => {
                let deleted = self.bounded(0, self.objects.delete(&key.into())).await;
                deleted.map(|()| RemoteDone::Done)
            }
            _ => Err(RemoteError::Denied(
                "this build does not know the operation".into(),
            )),
        }
    }

    async fn bounded<T>(
        &self,
        bytes: u64,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, RemoteError> {
        self.within_deadline(bytes, work.map_err(remote_error))
            .await
    }

    async fn within_deadline<T>(
        &self,
        bytes: u64,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        let timeout = TIMEOUT + Duration::from_secs(bytes >> 20);
        let checked = async {
            self.on_folder(Folder::check).await?;
            let result = work.await;
            self.on_folder(Folder::check).await.and(result)
        };
        let late = |_| {
            Err(RemoteError::Unknown(format!(
                "{} has not answered within {} s",
                self.name,
                timeout.as_secs()
            )))
        };
        tokio::time::timeout(timeout, checked)
            .await
            .unwrap_or_else(late)
    }

    /// Runs a blocking step that only a folder needs.
    async fn on_folder<T: Default + Send + 'static>(
        &self,
        step: impl FnOnce(&Folder) -> Result<T, String> + Send + 'static,
    ) -> Result<T, RemoteError> {
        let Some(folder) = self.folder.clone() else {
            return Ok(T::default());
        };
        let checked = tokio::task::spawn_blocking(move || step(&folder)).await;
        checked
            .unwrap_or_else(|it| Err(it.to_string()))
            .map_err(RemoteError::Unknown)
    }

    async fn put(&self, key: &str, pieces: Vec<Bytes>) -> Result<(), RemoteError> {
        let bytes: usize = pieces.iter().map(Bytes::len).sum();
        let mut payload = PutPayloadMut::new().with_block_size(BLOCK_BYTES.min(bytes));
        pieces
            .into_iter()
            .for_each(|it| payload.extend_from_slice(&it));
        let put = async {
            let path = key.into();
            let put = self.objects.put(&path, payload.freeze());
            put.await.map_err(remote_error)?;
            let key = key.to_owned();
            self.on_folder(move |it| it.sync_above(&key)).await
        };
        self.within_deadline(bytes as u64, put).await
    }

    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, RemoteError> {
        let bytes = range
            .as_ref()
            .map_or(0, |it| it.end.saturating_sub(it.start));
        let options = GetOptions::new().with_range(range);
        self.bounded(bytes, async {
            self.objects
                .get_opts(&key.into(), options)
                .await?
                .bytes()
                .await
        })
        .await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> RemoteResult {
        let mut keys: Vec<String> = if self.folder.is_some() {
            let (prefix, after) = (prefix.to_owned(), after.unwrap_or_default().to_owned());
            let listed = self.on_folder(move |it| it.list(&prefix, &after, KEYS_IN_PAGE));
            self.within_deadline(0, listed).await?
        } else {
            let prefix = Path::from(prefix);
            let found = match after {
                Some(after) => self.objects.list_with_offset(Some(&prefix), &after.into()),
                None => self.objects.list(Some(&prefix)),
            };
            // Not every service applies the offset.
            let keys = found.map_ok(|it| String::from(it.location));
            let keys = keys.try_filter(|it| future::ready(Some(&it[..]) > after));
            self.bounded(0, keys.take(KEYS_IN_PAGE).try_collect())
                .await?
        };
        keys.sort();
        let is_last = keys.len() < KEYS_IN_PAGE;
        Ok(RemoteDone::Keys { keys, is_last })
    }

    /// All keys with this prefix, which ends with a slash. It retries, as a command must.
    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, RemoteError> {
        let mut all: Vec<String> = Vec::new();
        while let RemoteDone::Keys { keys, is_last } =
            retried(|| self.list(prefix, all.last().map(|it| &it[..]))).await?
        {
            all.extend(keys);
            if is_last {
                break;
            }
        }
        Ok(all)
    }

    /// The next parts of all keys with this prefix. Those of the empty prefix are the ids of the store's clusters.
    pub async fn folders(&self, prefix: &str) -> Result<Vec<String>, RemoteError> {
        let prefix = Path::from(prefix);
        let listed =
            retried(|| self.bounded(0, self.objects.list_with_delimiter(Some(&prefix)))).await?;
        let names = listed.common_prefixes.iter().filter_map(Path::filename);
        Ok(names.map(String::from).collect())
    }
}
