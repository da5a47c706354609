//! Paces large segment appends, so that they do not delay acknowledgements.
//!
//! A flush covers the whole device, so a journal sync waits for every earlier write. One round of write-behind is 12 MB
//! per shard, which at full speed would all precede the next sync. While journals are being written, appends therefore
//! go out in small slices.
//!
//! Segments may be written several times as fast as the journals, and at full speed once the journals are idle. So
//! write-behind catches up with any load, and pacing ends if all producers are waiting for it.
//!
//! Small appends and those that a consumer follows are not paced, because they reach the device only with their sync.
//! Nothing is paced on a device so slow that journal blocks are more than [`IDLE_AFTER`] apart.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::huge_pages::ALIGNED;

/// The bytes per second that segment appends may always use, for all shards and compaction together.
const RATE_MIN: f64 = 200e6;
/// Segment appends may use this multiple of the journals' rate, if that is more.
const RATE_FACTOR: f64 = 8.0;
/// The journals' rate is a moving average over about this time.
const AVERAGED_OVER: Duration = Duration::from_millis(100);
/// The journals count as idle this long after their last block.
const IDLE_AFTER: Duration = Duration::from_millis(20);
/// One slice holds the bytes of this much time at the allowed rate.
const SLICE: Duration = Duration::from_millis(2);

/// Shared by the disk threads of all shards.
#[derive(Clone, Debug, Default)]
pub struct Pacer(Arc<Mutex<Option<Load>>>);

#[derive(Debug)]
struct Load {
    last_block_at: Instant,
    /// The journals' write rate as of `last_block_at`.
    bytes_per_second: f64,
    next_slice_at: Instant,
}

impl Pacer {
    fn load(&self) -> MutexGuard<'_, Option<Load>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a journal writes a block of this size.
    pub fn record_block(&self, bytes: usize, now: Instant) {
        let mut load = self.load();
        let load = load.get_or_insert(Load {
            last_block_at: now,
            bytes_per_second: 0.0,
            next_slice_at: now,
        });
        let age = now.saturating_duration_since(load.last_block_at);
        let before = load.bytes_per_second * AVERAGED_OVER.as_secs_f64();
        load.bytes_per_second = (before + bytes as f64) / (AVERAGED_OVER + age).as_secs_f64();
        load.last_block_at += age;
    }

    /// Returns how many of the `wanted` bytes to write next, and the pause before that. `wanted` is a number of whole
    /// blocks. The pause is at most about one [`SLICE`] per writing thread.
    pub fn next_slice(&self, wanted: u64, now: Instant) -> (u64, Duration) {
        let mut load = self.load();
        let Some(load) = load
            .as_mut()
            .filter(|it| now < it.last_block_at + IDLE_AFTER)
        else {
            return (wanted, Duration::ZERO);
        };
        let rate = RATE_MIN.max(RATE_FACTOR * load.bytes_per_second);
        let capacity = (rate * SLICE.as_secs_f64()) as u64;
        let bytes = wanted.min(capacity.next_multiple_of(ALIGNED as u64));
        let begins_at = load.next_slice_at.max(now);
        load.next_slice_at = begins_at + Duration::from_secs_f64(bytes as f64 / rate);
        (bytes, begins_at - now)
    }
}

#[cfg(test)]
impl Pacer {
    /// A pacer that stays at the minimum rate, however slowly a test runs.
    pub fn never_idle() -> Pacer {
        let (pacer, now) = (Pacer::default(), Instant::now());
        pacer.record_block(0, now);
        pacer.record_block(0, now + Duration::from_secs(86_400));
        pacer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const PLENTY: u64 = 1 << 30;

    /// The MB that three threads start to write in one second on an infinitely fast device, while the journals write
    /// `journals` MB/s.
    fn written_beside(pacer: &Pacer, now: &mut Instant, journals: usize) -> u64 {
        let (mut threads, mut written) = ([(0, *now); 3], 0);
        for _ in 0..1_000 {
            pacer.record_block(journals * 1_000, *now);
            for thread in threads.iter_mut().filter(|it| it.1 <= *now) {
                let (bytes, pause) = pacer.next_slice(PLENTY, *now);
                assert!(
                    bytes.is_multiple_of(ALIGNED as u64) && pause < 13 * MS,
                    "{bytes} after {pause:?}"
                );
                written += std::mem::replace(thread, (bytes, *now + pause)).0;
            }
            *now += MS;
        }
        written / 1_000_000
    }

    #[test]
    fn all_threads_together_follow_the_journals_up_and_down() {
        let (pacer, mut now) = (Pacer::default(), Instant::now());
        for (journals, wanted) in [(10, 200), (300, 2_400), (50, 400), (1, 200)] {
            written_beside(&pacer, &mut now, journals);
            let written = written_beside(&pacer, &mut now, journals);
            assert!(
                written.abs_diff(wanted) <= wanted / 50,
                "{written} beside {journals}"
            );
        }
    }

    #[test]
    fn idle_journals_hold_nothing_back_and_unused_time_is_not_saved_up() {
        let (pacer, mut now) = (Pacer::default(), Instant::now());
        for _ in 0..2 {
            assert_eq!(pacer.next_slice(PLENTY, now), (PLENTY, Duration::ZERO));
            pacer.record_block(ALIGNED, now);
            now += 19 * MS;
            assert_eq!(pacer.next_slice(8_192, now), (8_192, Duration::ZERO));
            assert_eq!(
                pacer.next_slice(PLENTY, now),
                (401_408, Duration::from_nanos(40_960))
            );
            now += MS;
        }
    }
}
