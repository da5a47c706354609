//! Sizes the pools for the memory that a broker may use.

use seedlog_core::limits::Limits;

use crate::memory::SMALL_BELOW;

/// The memory that no pool counts: the program, its threads, its sockets, and pages on their way to the disk.
const OVERHEAD: u64 = 128 << 20;
/// The pools shrink to this fraction and no further, so that each still holds a few batches.
const SHRINKS_BY_MAX: u64 = 16;
/// A request takes twice its size, and each shard runs one whatever its size. This holds the largest body of the HTTP API.
const REQUEST_BYTES_MIN: u64 = 16 << 20;

/// The size within `memory` bytes of a pool that has `full` by default.
pub fn size_within(memory: u64, full: u64) -> u64 {
    let usable = memory.clamp(OVERHEAD, SMALL_BELOW) - OVERHEAD;
    (full * usable / (SMALL_BELOW - OVERHEAD)).max(full / SHRINKS_BY_MAX)
}

/// Shrinks the size of a request, and the bounds at which clients wait or a cache forgets.
/// Those on groups, sessions, transactions and
/// producers stay, because the broker would refuse a client, or forget what a larger one has stored.
pub(crate) fn within(memory: u64, limits: Limits) -> Limits {
    let size = |full| size_within(memory, full);
    Limits {
        produce_bytes: size(limits.produce_bytes),
        request_bytes: size(limits.request_bytes),
        parked_bytes: size(limits.parked_bytes),
        frame_bytes: size(limits.frame_bytes),
        fetch_bytes: size(limits.fetch_bytes),
        reply_bytes: size(limits.reply_bytes),
        row_bytes: size(limits.row_bytes),
        tail_batches: size(limits.tail_batches),
        tail_bytes: size(limits.tail_bytes),
        key_bytes: size(limits.key_bytes),
        request_max_bytes: size(limits.request_max_bytes as u64).max(REQUEST_BYTES_MIN) as usize,
        ..limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_shrink_only_below_a_gibibyte_and_never_vanish() {
        for memory in [1 << 30, u64::MAX] {
            assert_eq!(within(memory, Limits::DEFAULT), Limits::DEFAULT);
        }
        let sizes = [576 << 20, 256 << 20, 0].map(|memory| size_within(memory, 112));
        assert_eq!(sizes, [56, 16, 7]);
    }
}
