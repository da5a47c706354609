//! Raises the limit on open files, and divides it between the broker's uses.
//!
//! Kafka recommends a limit of 100,000 or more, because it keeps every segment open. Seedlog keeps only recently used
//! segments open, so it divides the limit once, at startup:
//!
//! | Part of `RLIMIT_NOFILE` | Use |
//! |---|---|
//! | [`PROCESS`] | Stamps, lock, listener, standard streams, the main runtime |
//! | [`PER_SHARD`] per shard | Its runtime, its disk threads, its journal and checkpoints |
//! | [`TO_WRITE_THROUGH`] per data shard | The write-through threads |
//! | A quarter of the rest, up to [`SEGMENTS_MAX`] | Open segments and batch indexes, split evenly between the background threads. The metadata shard has none, and deletion takes their part. The schema registry's pipes and the remote store's files or sockets come from here. |
//! | The remainder | Client sockets |

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use seedlog_base::os::IS_PORTABLE;
use seedlog_disk::executor::{BACKGROUND, THROUGH};

/// Descriptors of the process itself.
const PROCESS: u64 = 32;
/// Descriptors of a shard: 3 for its runtime, 5 for its disk threads and the running sync, 2 for the journal, 2 for its
/// checkpoints, 3 to watch those files, 4 for the reader threads, and one spare.
const PER_SHARD: u64 = 20;
/// Each write-through thread holds the data directory and one file. The metadata shard has no such threads.
const TO_WRITE_THROUGH: u64 = 2 * THROUGH as u64;
/// Keeping more segments open gives no measurable gain.
const SEGMENTS_MAX: u64 = 8_192;
/// The limit is raised no further than this, because every descriptor costs kernel memory. macOS accepts a higher
/// limit than it may grant.
const RAISED_MAX: u64 = if IS_PORTABLE { 10_240 } else { 1 << 20 };

/// The process's descriptors, divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptors {
    /// `RLIMIT_NOFILE` as it is now.
    pub limit: u64,
    /// The number of files that each background disk thread keeps open.
    pub per_thread: usize,
    /// What is left for clients' sockets.
    pub sockets: u64,
}

impl Descriptors {
    /// Divides `limit` descriptors for this many shards, including the metadata shard. Each thread keeps at least one
    /// file open, even if that leaves no socket.
    pub fn divide(limit: u64, shards: u16) -> Descriptors {
        let shards = u64::from(shards);
        let fixed = PROCESS + PER_SHARD * shards + TO_WRITE_THROUGH * shards.saturating_sub(1);
        let rest = limit.saturating_sub(fixed);
        let threads = shards * BACKGROUND as u64;
        let per_thread = ((rest / 4).min(SEGMENTS_MAX) / threads.max(1)).max(1);
        Descriptors {
            limit,
            per_thread: per_thread as usize,
            sockets: rest.saturating_sub(per_thread * threads),
        }
    }

    /// Sets `count` descriptors aside. The open segments give way first: a segment can be opened again, but a client
    /// without a socket is not served.
    pub fn set_aside(self, count: u64, shards: u16) -> Descriptors {
        let threads = (u64::from(shards) * BACKGROUND as u64).max(1);
        let of_each = count.div_ceil(threads).min(self.per_thread as u64 - 1);
        Descriptors {
            per_thread: self.per_thread - of_each as usize,
            sockets: (self.sockets + of_each * threads).saturating_sub(count),
            ..self
        }
    }
}

/// Raises the soft limit on open files to the hard limit, if the system allows it. Returns the resulting limit.
pub fn raise_open_files() -> u64 {
    let now = getrlimit(Resource::Nofile);
    let (soft, hard) = (
        now.current.unwrap_or(RAISED_MAX),
        now.maximum.unwrap_or(RAISED_MAX),
    );
    let wanted = hard.min(RAISED_MAX);
    if soft >= wanted {
        return soft;
    }
    let raised = Rlimit {
        current: Some(wanted),
        maximum: now.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => wanted,
        Err(_) => soft,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_divided_without_one_left_over() {
        for (limit, shards, per_thread, sockets) in [
            (1 << 20, 2, 2_048, 1_040_300),
            (1_024, 2, 58, 708),
            (256, 2, 10, 132),
            (256, 14, 1, 0),
            (10, 2, 1, 0),
        ] {
            let divided = Descriptors::divide(limit, shards);
            assert_eq!(
                (divided.limit, divided.per_thread, divided.sockets),
                (limit, per_thread, sockets),
                "{limit} for {shards} shards"
            );
        }
    }

    #[test]
    fn segments_give_way_before_sockets() {
        for (limit, count, per_thread, sockets) in
            [(256, 0, 10, 132), (256, 8, 8, 132), (100, 8, 1, 4)]
        {
            let left = Descriptors::divide(limit, 2).set_aside(count, 2);
            assert_eq!((left.per_thread, left.sockets), (per_thread, sockets));
        }
    }

    #[test]
    fn the_soft_limit_becomes_the_hard_one() {
        let limit = raise_open_files();
        let now = getrlimit(Resource::Nofile);
        assert_eq!(now.current, Some(limit));
        let hard = now.maximum.unwrap_or(RAISED_MAX).min(RAISED_MAX);
        assert!(limit >= hard, "{limit} of {hard}");
    }
}
