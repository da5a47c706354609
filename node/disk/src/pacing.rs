//! Paces segment appends and the deletion of large files, so that they do not delay acknowledgements.
//!
//! A flush covers the whole device, so a journal sync waits for every earlier write. One round of write-behind is 12 MB
//! per shard, or a write to each of a thousand files, which would all precede the next sync. While journals are being
//! written, appends therefore go out in small slices. Threads wait for them, so a slow device has a short queue too.
//!
//! Segments may be written several times as fast as the journals, and at full speed once the journals are idle. So
//! pacing ends if all producers are waiting for write-behind.
//!
//! Nothing is paced on a device so slow that journal blocks are more than [`IDLE_AFTER`] apart.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::huge_pages::ALIGNED;

/// The bytes per second that segment appends may always use, for all shards and compaction together.
const RATE_MIN: f64 = 200e6;
/// The writes per second that they may always use. A small cloud volume allows 3,000, and the journals need their part.
const IOPS_MIN: f64 = 1_000.0;
/// The bytes per second that may always be freed from deleted files.
const FREEING_RATE_MIN: f64 = 1e9;
/// Appends and deletion may use this multiple of the journals' rate, if that is more.
const RATE_FACTOR: f64 = 8.0;
/// The journals' rate is a moving average over about this time.
const AVERAGED_OVER: Duration = Duration::from_millis(100);
/// The journals count as idle this long after their last block.
const IDLE_AFTER: Duration = Duration::from_millis(20);
/// One slice holds the bytes of this much time at the allowed rate.
const SLICE: Duration = Duration::from_millis(2);
/// The size of a slice while the journals are idle. It bounds what their next block finds ahead of it.
const IDLE_SLICE_BYTES: u64 = 2 << 20;
/// A thread waits for the device once so many bytes have gone to it. While the journals are idle, smaller appends are
/// left to their sync, which writes them all at once.
const IN_FLIGHT_BYTES: u64 = 256 << 10;
/// The same in writes. With a wait for each, a device's latency would bound how many partitions are written in a second.
const IN_FLIGHT_WRITES: u64 = 8;

/// The next part of an append.
#[derive(Debug, PartialEq)]
pub struct Slice {
    pub bytes: u64,
    /// The time to wait before it. That is at most about one [`SLICE`] per writing thread.
    pub pause: Duration,
    pub write_back: WriteBack,
}

/// When a slice goes to the device.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum WriteBack {
    AtSync,
    /// At once, while the thread goes on.
    Async,
    /// At once, and the thread waits for it.
    Sync,
}

/// Shared by the disk threads of all shards.
#[derive(Clone, Debug, Default)]
pub struct Pacer(Arc<Mutex<Option<JournalLoad>>>);

#[derive(Debug)]
struct JournalLoad {
    last_block_at: Instant,
    /// The journals' write rate as of `last_block_at`.
    bytes_per_second: f64,
    next_slice_at: Instant,
    /// The bytes since a thread last waited for the device. A write counts as at least its share.
    in_flight: u64,
}

impl JournalLoad {
    fn is_idle(&self, now: Instant) -> bool {
        now >= self.last_block_at + IDLE_AFTER
    }
}

impl Pacer {
    fn load(&self) -> MutexGuard<'_, Option<JournalLoad>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a journal writes a block of this size.
    pub fn record_block(&self, bytes: usize, now: Instant) {
        let mut load = self.load();
        let load = load.get_or_insert(JournalLoad {
            last_block_at: now,
            bytes_per_second: 0.0,
            next_slice_at: now,
            in_flight: 0,
        });
        let age = now.saturating_duration_since(load.last_block_at);
        let before = load.bytes_per_second * AVERAGED_OVER.as_secs_f64();
        load.bytes_per_second = (before + bytes as f64) / (AVERAGED_OVER + age).as_secs_f64();
        load.last_block_at += age;
    }

    /// Returns the pause after so many bytes of a deleted file were freed.
    pub fn pause_after_freeing(&self, bytes: u64, now: Instant) -> Duration {
        let load = self.load();
        let busy = load.as_ref().filter(|it| !it.is_idle(now));
        busy.map_or(Duration::ZERO, |it| {
            let rate = FREEING_RATE_MIN.max(RATE_FACTOR * it.bytes_per_second);
            Duration::from_secs_f64(bytes as f64 / rate)
        })
    }

    /// Returns how to go on with an append that has `wanted` bytes left.
    pub fn next_slice(&self, wanted: u64, now: Instant) -> Slice {
        let mut load = self.load();
        let Some(load) = load.as_mut().filter(|it| !it.is_idle(now)) else {
            return Slice {
                bytes: wanted.min(IDLE_SLICE_BYTES),
                pause: Duration::ZERO,
                write_back: if wanted < IN_FLIGHT_BYTES {
                    WriteBack::AtSync
                } else {
                    WriteBack::Sync
                },
            };
        };
        let by_journals = RATE_FACTOR * load.bytes_per_second;
        let capacity = (RATE_MIN.max(by_journals) * SLICE.as_secs_f64()) as u64;
        let bytes = wanted.min(capacity.next_multiple_of(ALIGNED as u64));
        let rate = RATE_MIN.min(IOPS_MIN * bytes as f64).max(by_journals);
        let begins_at = load.next_slice_at.max(now);
        load.next_slice_at = begins_at + Duration::from_secs_f64(bytes as f64 / rate);
        load.in_flight += bytes.max(IN_FLIGHT_BYTES / IN_FLIGHT_WRITES);
        let write_back = if load.in_flight < IN_FLIGHT_BYTES {
            WriteBack::Async
        } else {
            load.in_flight = 0;
            WriteBack::Sync
        };
        Slice {
            bytes,
            pause: begins_at - now,
            write_back,
        }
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
    const GIB: u64 = 1 << 30;

    /// The MB that three threads start to write in one second on an infinitely fast device, while the journals write
    /// `journals` MB/s.
    fn written_beside(pacer: &Pacer, now: &mut Instant, journals: usize) -> u64 {
        let (mut threads, mut written) = ([(0, *now); 3], 0);
        for _ in 0..1_000 {
            pacer.record_block(journals * 1_000, *now);
            for thread in threads.iter_mut().filter(|it| it.1 <= *now) {
                let Slice { bytes, pause, .. } = pacer.next_slice(GIB, *now);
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
    fn small_appends_are_paced_by_their_number_and_still_outrun_the_journals() {
        let (pacer, mut now) = (Pacer::default(), Instant::now());
        let pauses = [1, 10].map(|journals| {
            written_beside(&pacer, &mut now, journals);
            let [first, second] = [(); 2].map(|()| pacer.next_slice(40_000, now).pause);
            (second - first).as_micros() / 10
        });
        assert_eq!(pauses, [100, 50]);
    }

    #[test]
    fn a_thread_waits_for_every_eighth_small_append() {
        let pacer = Pacer::never_idle();
        let waits = |_: &u64| pacer.next_slice(48, Instant::now()).write_back == WriteBack::Sync;
        assert_eq!(Vec::from_iter((1..20).filter(waits)), [8, 16]);
    }

    #[test]
    fn freeing_pauses_only_beside_the_journals_and_outruns_them() {
        let (pacer, mut now) = (Pacer::default(), Instant::now());
        let pauses = [10, 1_000].map(|journals| {
            written_beside(&pacer, &mut now, journals);
            pacer.pause_after_freeing(100_000_000, now).as_millis()
        });
        assert_eq!(pauses, [100, 12]);
        assert!(pacer.pause_after_freeing(GIB, now + IDLE_AFTER).is_zero());
    }

    #[test]
    fn idle_journals_hold_nothing_back_and_unused_time_is_not_saved_up() {
        let (pacer, mut now) = (Pacer::default(), Instant::now());
        let next = |wanted, now| {
            let it = pacer.next_slice(wanted, now);
            (it.bytes, it.pause.as_nanos(), it.write_back)
        };
        for _ in 0..2 {
            assert_eq!(next(GIB, now), (IDLE_SLICE_BYTES, 0, WriteBack::Sync));
            assert_eq!(next(8_192, now), (8_192, 0, WriteBack::AtSync));
            pacer.record_block(ALIGNED, now);
            now += 19 * MS;
            assert_eq!(next(8_192, now), (8_192, 0, WriteBack::Async));
            assert_eq!(next(GIB, now), (401_408, 1_000_000, WriteBack::Sync));
            now += MS;
        }
    }
}
