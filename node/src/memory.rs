//! The allocator, and when it gives free memory back to the system.
#![allow(
    unsafe_code,
    reason = "glibc's options and mimalloc's purge can be reached through C interfaces only"
)]

use std::time::Duration;

use libmimalloc_sys::mi_collect;

/// Buffers of megabytes come and go: with glibc's allocator a consumer costs the broker twice the CPU time (page
/// faults), and memory after a load is twice as large (BENCHMARKS.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Have all threads share one arena of glibc's allocator. Only the C library and zstd use it, yet every new thread would
/// map an arena of its own, which takes 0.8 ms of a start in all. Call it before the first thread is started.
pub fn share_one_arena() {
    // SAFETY: it takes no pointer, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Give back what has been free for a second (`MIMALLOC_PURGE_DELAY`). mimalloc looks only while it allocates, so a
/// broker that has become idle would keep the memory of its last load.
pub fn purge_if_due() {
    // SAFETY: any thread may call it at any time, and it touches only memory that is free.
    unsafe { mi_collect(false) }
}

/// The same now and then, for good. What a thread has allocated and another has freed, only the first can give back; in a
/// cluster that is every datagram and all metadata, and came to 30 % of an idle broker with 10,000 partitions.
pub async fn purge_this_thread() {
    loop {
        tokio::time::sleep(Duration::from_secs(3)).await;
        purge_if_due();
    }
}
