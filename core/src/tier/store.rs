//! Issues a shard's operations on the remote store, and hands their results to the work that waits for them.

use std::collections::BTreeMap;
use std::task::Poll;

use bytes::Bytes;

use crate::codec::Malformed;
use crate::contract::{
    RemoteDone, RemoteError, RemoteOpId, RemoteRequest, RemoteResult, TierReport,
};

/// Why a job cannot go on now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The store has failed, so the jobs of other partitions wait too.
    Store(String),
    /// An object is absent or damaged, or the local log cannot be read.
    Fault(String),
    /// The log or the pointer has changed under the job.
    Outdated,
}

impl Failure {
    pub fn of(action: &str, key: &str, error: &RemoteError) -> Failure {
        let reason = format!("cannot {action} {key}: {error}");
        match error {
            RemoteError::Absent => Failure::Fault(reason),
            RemoteError::Denied(_) | RemoteError::Unknown(_) => Failure::Store(reason),
        }
    }

    pub fn damaged(key: &str, Malformed(why): Malformed) -> Failure {
        Failure::Fault(format!("{key} is damaged: {why}"))
    }

    pub fn reason(&self) -> Option<&str> {
        match self {
            Failure::Store(reason) | Failure::Fault(reason) => Some(reason),
            Failure::Outdated => None,
        }
    }
}

/// The state of work that is polled until it ends.
pub type Progress<T> = Poll<Result<T, Failure>>;

/// The operations of one shard.
#[derive(Clone, Debug, Default)]
pub struct Store {
    next_id: u64,
    /// The operations that the driver has yet to take.
    outbox: Vec<(RemoteOpId, RemoteRequest)>,
    /// The results of this turn. One that nobody takes belongs to work that was dropped.
    results: BTreeMap<RemoteOpId, RemoteResult>,
    pub(super) counts: TierReport,
}

impl Store {
    pub fn start(&mut self, request: RemoteRequest) -> RemoteOpId {
        if let RemoteRequest::Put { pieces, .. } = &request {
            self.counts.uploaded_bytes += pieces.iter().map(|it| it.len() as u64).sum::<u64>();
        }
        self.next_id += 1;
        self.outbox.push((RemoteOpId(self.next_id), request));
        RemoteOpId(self.next_id)
    }

    pub fn take_requests(&mut self) -> Vec<(RemoteOpId, RemoteRequest)> {
        std::mem::take(&mut self.outbox)
    }

    pub fn completed(&mut self, op: RemoteOpId, result: RemoteResult) {
        match &result {
            Ok(RemoteDone::Data(bytes)) => self.counts.downloaded_bytes += bytes.len() as u64,
            Ok(_) | Err(RemoteError::Absent) => {}
            Err(_) => self.counts.failed_operations += 1,
        }
        self.results.insert(op, result);
    }

    pub fn take_result(&mut self, op: RemoteOpId) -> Option<RemoteResult> {
        self.results.remove(&op)
    }

    pub fn end_turn(&mut self) {
        self.results.clear();
    }
}

/// A place for one operation at a time. The first poll starts the operation, and the last one frees the place.
#[derive(Clone, Debug, Default)]
pub struct Call(Option<RemoteOpId>);

fn unexpected(key: &str) -> Failure {
    Failure::Store(format!("the result for {key} is of another operation"))
}

/// The bytes in the result of a Get.
pub fn data_of(key: &str, result: RemoteResult) -> Result<Bytes, Failure> {
    match result.map_err(|it| Failure::of("read", key, &it))? {
        RemoteDone::Data(bytes) => Ok(bytes),
        _ => Err(unexpected(key)),
    }
}

impl Call {
    fn poll(
        &mut self,
        store: &mut Store,
        request: impl FnOnce() -> RemoteRequest,
    ) -> Poll<RemoteResult> {
        let op = *self.0.get_or_insert_with(|| store.start(request()));
        let result = store.take_result(op);
        self.0.take_if(|_| result.is_some());
        result.map_or(Poll::Pending, Poll::Ready)
    }

    pub fn put(
        &mut self,
        store: &mut Store,
        key: &str,
        pieces: impl FnOnce() -> Vec<Bytes>,
    ) -> Progress<()> {
        let request = || RemoteRequest::Put {
            key: key.into(),
            pieces: pieces(),
        };
        let result = self.poll(store, request);
        result.map(|it| it.map(drop).map_err(|it| Failure::of("write", key, &it)))
    }

    pub fn get(
        &mut self,
        store: &mut Store,
        key: &str,
        range: Option<std::ops::Range<u64>>,
    ) -> Progress<Bytes> {
        let request = || RemoteRequest::Get {
            key: key.into(),
            range,
        };
        self.poll(store, request).map(|it| data_of(key, it))
    }

    pub fn delete(&mut self, store: &mut Store, key: &str) -> Progress<()> {
        let result = self.poll(store, || RemoteRequest::Delete { key: key.into() });
        result.map(|it| match it {
            Ok(_) | Err(RemoteError::Absent) => Ok(()),
            Err(error) => Err(Failure::of("delete", key, &error)),
        })
    }
}

/// A listing of the keys with one prefix.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    prefix: String,
    after: Option<String>,
    is_over: bool,
    call: Call,
}

impl Listing {
    pub fn new(prefix: String) -> Listing {
        Listing {
            prefix,
            ..Listing::default()
        }
    }

    /// The next keys, or `None` after the last.
    pub fn next(&mut self, store: &mut Store) -> Progress<Option<Vec<String>>> {
        if self.is_over {
            return Poll::Ready(Ok(None));
        }
        let request = || RemoteRequest::List {
            prefix: self.prefix.clone(),
            after: self.after.clone(),
        };
        self.call.poll(store, request).map(|result| {
            let done = result.map_err(|it| Failure::of("list", &self.prefix, &it))?;
            let RemoteDone::Keys { mut keys, is_last } = done else {
                return Err(unexpected(&self.prefix));
            };
            // The collector deletes what is listed, so it does not rely on the store to apply the prefix.
            keys.retain(|it| it.starts_with(&self.prefix) && Some(it) > self.after.as_ref());
            if keys.is_empty() && !is_last {
                return Err(Failure::Store(format!(
                    "the listing of {} does not advance",
                    self.prefix
                )));
            }
            (self.after, self.is_over) = (keys.last().cloned(), is_last);
            Ok(Some(keys))
        })
    }
}
