//! The pace of large appends to segments, so that they do not hold up acknowledgements.
//!
//! A flush is of the whole device: a journal's sync waits for all that anybody has written before it. A round of write-behind is
//! 12 MB a shard, and at full speed it stands before the next sync in one piece (BENCHMARKS.md). So while journals are being written
//! it goes out in slices, of which each sync meets a few.
//!
//! Segments may go several times as fast as the journals, and as fast as they can once those are idle. So write-behind catches up with
//! any load, and producers that all wait for it end the pacing.
//!
//! Not paced: appends that are small or that a consumer follows, which reach the device only with their sync; and all appends on a
//! device so slow that blocks are more than [`IDLE_AFTER`] apart.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::disk::huge_pages::ALIGNED;

/// Bytes a second that segments may take beside any load, all shards and their compaction together.
const RATE_MIN: f64 = 200e6;
/// Or so many times the rate of the journals.
const RATE_FACTOR: f64 = 8.0;
/// That rate is a moving average over about this time.
const AVERAGED_OVER: Duration = Duration::from_millis(100);
/// The journals are idle so long after their last block.
const IDLE_AFTER: Duration = Duration::from_millis(20);
/// A slice has the bytes of this time.
const SLICE: Duration = Duration::from_millis(2);

/// Shared by the disk threads of all shards.
#[derive(Clone, Debug, Default)]
pub struct Pace(Arc<Mutex<Option<Load>>>);

#[derive(Debug)]
struct Load {
    last_block_at: Instant,
    /// Of the journals, as of then.
    bytes_per_second: f64,
    next_slice_at: Instant,
}

impl Pace {
    fn load(&self) -> MutexGuard<'_, Option<Load>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A journal writes a block of so many bytes.
    pub fn note_block(&self, bytes: usize, now: Instant) {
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

    /// Of `wanted` bytes, which are whole blocks: how many to write next, and after what pause. The pause is about a [`SLICE`] at most
    /// for each thread that writes.
    pub fn next_slice(&self, wanted: u64, now: Instant) -> (u64, Duration) {
        let mut load = self.load();
        let Some(load) = load
            .as_mut()
            .filter(|it| now < it.last_block_at + IDLE_AFTER)
        else {
            return (wanted, Duration::ZERO);
        };
        let rate = RATE_MIN.max(RATE_FACTOR * load.bytes_per_second);
        let most = (rate * SLICE.as_secs_f64()) as u64;
        let bytes = wanted.min(most.next_multiple_of(ALIGNED as u64));
        let begins_at = load.next_slice_at.max(now);
        load.next_slice_at = begins_at + Duration::from_secs_f64(bytes as f64 / rate);
        (bytes, begins_at - now)
    }
}

#[cfg(test)]
impl Pace {
    /// At the least rate, however slowly a test runs.
    pub fn never_idle() -> Pace {
        let (pace, now) = (Pace::default(), Instant::now());
        pace.note_block(0, now);
        pace.note_block(0, now + Duration::from_secs(86_400));
        pace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const PLENTY: u64 = 1 << 30;

    /// MB that three threads begin to write to an infinitely fast device within a second, beside journals of so many MB a second.
    fn written_beside(pace: &Pace, now: &mut Instant, journals: usize) -> u64 {
        let (mut threads, mut written) = ([(0, *now); 3], 0);
        for _ in 0..1_000 {
            pace.note_block(journals * 1_000, *now);
            for thread in threads.iter_mut().filter(|it| it.1 <= *now) {
                let (bytes, pause) = pace.next_slice(PLENTY, *now);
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
        let (pace, mut now) = (Pace::default(), Instant::now());
        for (journals, wanted) in [(10, 200), (300, 2_400), (50, 400), (1, 200)] {
            written_beside(&pace, &mut now, journals);
            let written = written_beside(&pace, &mut now, journals);
            assert!(
                written.abs_diff(wanted) <= wanted / 50,
                "{written} beside {journals}"
            );
        }
    }

    #[test]
    fn idle_journals_hold_nothing_back_and_unused_time_is_not_saved_up() {
        let (pace, mut now) = (Pace::default(), Instant::now());
        for _ in 0..2 {
            assert_eq!(pace.next_slice(PLENTY, now), (PLENTY, Duration::ZERO));
            pace.note_block(ALIGNED, now);
            now += 19 * MS;
            assert_eq!(pace.next_slice(8_192, now), (8_192, Duration::ZERO));
            assert_eq!(
                pace.next_slice(PLENTY, now),
                (401_408, Duration::from_nanos(40_960))
            );
            now += MS;
        }
    }
}
