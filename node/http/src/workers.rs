//! Parses and encodes large bodies on further threads, so that the HTTP thread keeps serving its connections.
//!
//! A job outlives a client that leaves, so it must own the charge or the permit that bounds its memory.

use std::panic::resume_unwind;
use std::thread::available_parallelism;

use tokio::task::spawn_blocking;

/// A job on fewer bytes runs in place, which saves two thread switches.
const JOB_BYTES_MIN: usize = 4 << 10;
/// Each thread may decode a body of the largest size, so this bounds that memory.
const THREADS_MAX: usize = 4;

/// The most worker threads. They start on demand, and end when they are idle.
pub fn threads() -> usize {
    let cores = available_parallelism().map_or(1, usize::from);
    (cores - 1).clamp(1, THREADS_MAX)
}

/// Runs a job that processes so many bytes.
pub async fn run<T: Send + 'static>(bytes: usize, job: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes < JOB_BYTES_MIN {
        return job();
    }
    let result = spawn_blocking(job).await;
    result.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}
