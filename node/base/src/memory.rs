//! Sets up the allocator and returns its free memory to the system. Also asks the system for the memory limit.
#![allow(
    unsafe_code,
    reason = "glibc's options, mimalloc's purge and sysconf can be reached through C interfaces only"
)]

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use libmimalloc_sys::{mi_collect, mi_option_purge_delay, mi_option_set_default};

/// A broker with less memory shrinks its pools, and returns free memory sooner.
pub const SMALL_BELOW: u64 = 1 << 30;
/// The smallest limit under which a broker is tested.
pub const ADVISED_MIN: u64 = 256 << 20;

/// The broker allocates and frees buffers of megabytes. With glibc's allocator, page faults double the CPU time for a
/// consumer, and twice as much memory stays resident after a load.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes all threads share one glibc arena. Only the C library and zstd use that allocator, and an arena per thread
/// would add 0.8 ms to startup. Call this before the first thread starts.
pub fn share_one_arena() {
    // SAFETY: it takes no pointer, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Shortens the delay of [`purge_if_due`] under a small limit, unless the environment sets it. A second of free memory
/// is a fifth of 256 MiB.
pub fn fit_allocator_to(limit: u64) {
    if limit < SMALL_BELOW {
        // SAFETY: it stores one word, which mimalloc reads anew for each purge.
        unsafe { mi_option_set_default(mi_option_purge_delay, 10) }
    }
}

/// Returns memory that has been free for a second (`MIMALLOC_PURGE_DELAY`). mimalloc checks only while it allocates, so
/// an idle broker would keep the memory of its last load. A longer delay saves page faults, but keeps a third more.
pub fn purge_if_due() {
    // SAFETY: any thread may call it at any time, and it touches only memory that is free.
    unsafe { mi_collect(false) }
}

/// Calls [`purge_if_due`] periodically, forever. Only the allocating thread can return memory that another thread has
/// freed. In a cluster that covers every datagram and all metadata: 30 % of an idle broker with 10,000 partitions.
pub async fn purge_this_thread() {
    loop {
        tokio::time::sleep(Duration::from_secs(3)).await;
        purge_if_due();
    }
}

/// The smallest memory limit of a process's control groups and their ancestors. `groups` is its `/proc/self/cgroup`.
fn cgroup_limit(root: &Path, groups: &str) -> Option<u64> {
    let files = groups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        match controllers {
            "" => Some((root.to_path_buf(), Path::new(path), "memory.max")),
            "memory" => Some((
                root.join("memory"),
                Path::new(path),
                "memory.limit_in_bytes",
            )),
            _ => None,
        }
    });
    let files = files
        .flat_map(|(root, path, name)| path.ancestors().map(move |it| root.join(it).join(name)));
    // A group without a limit says "max".
    files
        .filter_map(|it| fs::read_to_string(it).ok()?.trim().parse().ok())
        .min()
}

/// Bytes of memory that this process may use: the machine's, or its container's limit.
pub fn limit() -> u64 {
    // SAFETY: it takes no pointer.
    let pages = u64::try_from(unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) }).unwrap_or(u64::MAX);
    let machine = pages.saturating_mul(rustix::param::page_size() as u64);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(Path::new("/sys/fs/cgroup"), &groups).map_or(machine, |it| it.min(machine))
}

/// Checks that an allocation fits in memory. A damaged file may claim any size, and a failed allocation aborts the
/// process.
pub fn check_fits(bytes: usize) -> io::Result<()> {
    if bytes >= 1 << 30 && bytes as u64 > limit() {
        Err(io::Error::other(format!(
            "{bytes} bytes do not fit in the available memory"
        )))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_limit_shortens_the_purge_delay() {
        let delays = [SMALL_BELOW, SMALL_BELOW - 1].map(|limit| {
            fit_allocator_to(limit);
            // SAFETY: it only reads the option.
            unsafe { libmimalloc_sys::mi_option_get(mi_option_purge_delay) }
        });
        assert_eq!(delays, [1_000, 10]);
    }

    #[test]
    fn the_smallest_limit_of_the_control_groups_counts() {
        let root = std::env::temp_dir().join(format!("seedlog-cgroup-{}", std::process::id()));
        for (file, text) in [
            ("pod/memory.max", "300\n"),
            ("pod/broker/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "200\n"),
        ] {
            let path = root.join(file);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text).expect("written");
        }
        let limits = [
            "0::/pod/broker\n",
            "3:cpu:/pod\n4:memory:/docker/1\n",
            "0::/\n",
        ]
        .map(|it| cgroup_limit(&root, it));
        assert_eq!(limits, [Some(300), Some(200), None]);
        fs::remove_dir_all(&root).expect("removed");
    }
}
