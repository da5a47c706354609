//! Simulates a slow disk for tests (`--disk-bytes-per-second`), by delaying the writes of all shards.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Shared by all threads that write.
#[derive(Clone, Debug, Default)]
pub struct SlowDisk {
    bytes_per_second: Option<u64>,
    /// When the device is free again.
    free_at: Arc<Mutex<Option<Instant>>>,
}

impl SlowDisk {
    /// Simulates this write rate. `None` adds no delay.
    pub fn new(bytes_per_second: Option<u64>) -> SlowDisk {
        SlowDisk {
            bytes_per_second: bytes_per_second.filter(|rate| *rate > 0),
            free_at: Arc::default(),
        }
    }

    /// Sleeps until the simulated device has written all earlier bytes and these.
    pub fn wait(&self, bytes: u64) {
        let Some(rate) = self.bytes_per_second else {
            return;
        };
        let now = Instant::now();
        let until = {
            let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
            let from = free_at.unwrap_or(now).max(now);
            let until = from + Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate);
            *free_at = Some(until);
            until
        };
        thread::sleep(until - now);
    }
}
