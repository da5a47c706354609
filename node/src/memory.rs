//! The allocator, when it gives free memory back to the system, and what Linux is asked about pages.
#![allow(
    unsafe_code,
    reason = "glibc's options, mimalloc's purge and mincore can be reached through C interfaces only"
)]

use std::fs::File;
use std::io;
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

/// The page cache has this byte of the file, or Linux does not tell (mincore(2)).
pub fn is_cached(file: &File, offset: u64) -> bool {
    let start = offset - offset % rustix::param::page_size() as u64;
    let Ok(page) = memmap2::MmapOptions::new()
        .offset(start)
        .len(1)
        .map_raw_read_only(file)
    else {
        return true;
    };
    let mut resident = 1;
    // SAFETY: one page is mapped there, so one byte is written. The page itself is not touched.
    unsafe { libc::mincore(page.as_mut_ptr().cast(), 1, &mut resident) };
    resident & 1 == 1
}

/// A file may say that it has any size, and to ask for more memory than there is ends the process.
pub fn check_fits(bytes: usize) -> io::Result<()> {
    let memory = || {
        let machine = rustix::system::sysinfo();
        (machine.totalram as u64).saturating_mul(machine.mem_unit.into())
    };
    match bytes >= 1 << 30 && bytes as u64 > memory() {
        true => Err(io::Error::other(format!(
            "{bytes} bytes are more than the machine's memory"
        ))),
        false => Ok(()),
    }
}
