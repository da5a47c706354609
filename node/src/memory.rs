//! The allocator, and when it gives free memory back to the system.
#![allow(
    unsafe_code,
    reason = "the allocators' options and the purge can be reached through C interfaces only"
)]

use libmimalloc_sys::{mi_collect, mi_option_set_default, mi_option_t};

/// Buffers of megabytes come and go: with glibc's allocator a consumer costs the broker twice the CPU time (page
/// faults), and memory after a load is twice as large (BENCHMARKS.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay` of `mimalloc.h`, for which the bindings have no name.
const PURGE_DELAY: mi_option_t = 15;
/// Milliseconds between two purges. A purge gives back all that is free at that moment, also buffers that the next
/// request needs again. With mimalloc's own 1,000, a producer costs 110,000 page faults per GB for that
/// (BENCHMARKS.md).
const PURGE_DELAY_MS: i32 = 10_000;
/// Above so many resident KiB nothing free is kept. Large requests leave free pieces that the next ones do not fit
/// into: kept for the whole delay they added 180 MiB to a flood (`undecoded` of .ci/hostile). Producers at full speed
/// stay below.
const KEPT_UP_TO_KIB: u64 = 320 << 10;

/// Keep free memory for [`PURGE_DELAY_MS`], unless `MIMALLOC_PURGE_DELAY` says otherwise. Call it before the first
/// thread is started.
pub fn delay_purges() {
    // SAFETY: it takes no pointer. Options are not synchronised, and no other thread runs yet.
    unsafe { mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS.into()) }
}

/// Have all threads share one arena of glibc's allocator. Only the C library and zstd use it, yet every new thread would
/// map an arena of its own, which takes 0.8 ms of a start in all. Call it before the first thread is started.
pub fn share_one_arena() {
    // SAFETY: it takes no pointer, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Give back what has been free for that long, or all that is free if the process is large. mimalloc looks only while
/// it allocates, so a broker that has become idle would keep the memory of its last load.
pub fn purge_if_due() {
    let is_large = resident_kib().is_some_and(|kib| kib > KEPT_UP_TO_KIB);
    // SAFETY: any thread may call it at any time, and it touches only memory that is free.
    unsafe { mi_collect(is_large) }
}

/// What Linux says of this process; nothing without `/proc`.
fn resident_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmRSS:"))?;
    line.trim_end_matches("kB").trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_the_one_that_is_meant() {
        // SAFETY: it only reads; nothing in these tests sets an option.
        let delay = unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) };
        let chosen = std::env::var("MIMALLOC_PURGE_DELAY");
        // No other option has this default.
        assert_eq!(delay.to_string(), chosen.unwrap_or("1000".into()));
    }
}
