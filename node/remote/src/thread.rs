//! The thread that talks to the remote store for all shards of a broker.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use seedlog_core::contract::{RemoteRequest, RemoteResult};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::store::Store;

const TIDY_INTERVAL: Duration = Duration::from_secs(6 * 3_600);

type Job = (RemoteRequest, Box<dyn FnOnce(RemoteResult) + Send>);

/// The thread ends with the last clone. The core bounds the number of operations, so the queue needs no bound.
#[derive(Clone, Debug)]
pub struct StoreThread(UnboundedSender<Job>);

impl StoreThread {
    /// At most `operations` run at once, and each has one file or socket.
    pub fn start(store: Store, cluster: String, operations: usize) -> io::Result<StoreThread> {
        let (jobs, mut queue) = unbounded_channel::<Job>();
        // Neither a DNS lookup nor a file's read can be cancelled, so a silent server must not collect threads.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(operations)
            .build()?;
        let (store, places) = (Arc::new(store), Arc::new(Semaphore::new(operations)));
        let tidied = store.clone();
        let closed = store.clone();
        let own = cluster.clone();
        runtime.spawn_blocking(move || closed.make_private(&own));
        runtime.spawn(async move {
            loop {
                tokio::time::sleep(TIDY_INTERVAL).await;
                let (store, cluster) = (tidied.clone(), cluster.clone());
                _ = tokio::task::spawn_blocking(move || store.tidy(&cluster)).await;
            }
        });
        let serve = async move {
            while let Some((request, done)) = queue.recv().await {
                let (store, place) = (store.clone(), places.clone().acquire_owned().await);
                tokio::spawn(async move {
                    done(store.run(request).await);
                    drop(place);
                });
            }
        };
        std::thread::Builder::new()
            .name("remote".into())
            .spawn(move || runtime.block_on(serve))?;
        Ok(StoreThread(jobs))
    }

    pub fn submit(&self, request: RemoteRequest, done: impl FnOnce(RemoteResult) + Send + 'static) {
        // The thread outlives every sender.
        _ = self.0.send((request, Box::new(done)));
    }
}
