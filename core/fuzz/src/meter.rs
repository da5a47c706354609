//! An allocator that measures a decoder's peak memory, to prove that a forged length cannot make it allocate.
//!
//! Only Rust's allocations count. zstd's own memory is bounded by its window.

#![allow(unsafe_code, reason = "an allocator cannot be stated without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use seedlog_core::decoders::Target;

/// The system's allocator, with counts for each thread.
struct Counting;

/// Bytes that this thread has allocated since [`measure`] began.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The bytes that are not freed yet.
    pub live: i64,
    /// The highest value of `live`.
    pub peak: i64,
    /// The sum of all allocations.
    pub total: i64,
}

const NOTHING: Counts = Counts {
    live: 0,
    peak: 0,
    total: 0,
};

thread_local! {
    static COUNTS: Cell<Counts> = const { Cell::new(NOTHING) };
}

#[global_allocator]
static COUNTING: Counting = Counting;

fn count(change: isize) {
    // A thread that is ending is not measured any more.
    let _ = COUNTS.try_with(|cell| {
        let mut counts = cell.get();
        counts.live += change as i64;
        counts.total += change.max(0) as i64;
        counts.peak = counts.peak.max(counts.live);
        cell.set(counts);
    });
}

/// Counts what `run` allocates. Its result is still live in the counts.
pub fn measure<T>(run: impl FnOnce() -> T) -> (T, Counts) {
    COUNTS.set(NOTHING);
    let value = run();
    (value, COUNTS.get())
}

// SAFETY: every call is passed to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // The old and the new allocation both exist while the bytes are copied.
        count(size as isize);
        count(-(layout.size() as isize));
        unsafe { System.realloc(at, layout, size) }
    }
}

/// Runs a target, and panics if its peak memory exceeds its bound.
pub fn run(target: &Target, input: &[u8]) {
    let took = measure(|| (target.run)(input)).1.peak;
    let may = target.memory + target.memory_per_byte * input.len();
    assert!(
        took <= may as i64,
        "{} took {took} bytes of memory for {} bytes of input, {may} are allowed",
        target.name,
        input.len()
    );
}
