//! Buffers for direct I/O, in transparent huge pages where Linux provides them, and a bounded pool of such buffers.
//!
//! A device takes a request as a list of physically contiguous pieces, and the kernel pins each one. 2 MiB is 512
//! pieces in small pages, but one in a huge page. On a virtual disk that makes writes 1.5 to 2 times as fast, and reads
//! 4 times.

use std::io;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use memmap2::MmapMut;
use seedlog_base::os;

/// Direct I/O needs file offsets, lengths and memory addresses to be multiples of this.
pub const ALIGNED: usize = 4096;
/// The size of a huge page on x86-64, and on AArch64 with pages of 4 KiB.
pub const HUGE_PAGE: usize = 2 << 20;

/// Memory that is aligned to huge pages. It returns to the system when it is dropped.
#[derive(Debug)]
pub struct HugePages(MmapMut);

impl HugePages {
    /// Maps at least this many bytes.
    pub fn new(bytes: usize) -> io::Result<HugePages> {
        // A mapping may begin anywhere in a huge page. What is left over at its ends is never touched.
        let mapping = MmapMut::map_anon(bytes.next_multiple_of(HUGE_PAGE) + HUGE_PAGE)?;
        os::advise_huge_pages(&mapping);
        Ok(HugePages(mapping))
    }

    fn range(&self) -> std::ops::Range<usize> {
        let start = self.0.as_ptr().align_offset(HUGE_PAGE);
        start..start + self.0.len() - HUGE_PAGE
    }
}

impl Deref for HugePages {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0[self.range()]
    }
}

impl DerefMut for HugePages {
    fn deref_mut(&mut self) -> &mut [u8] {
        let range = self.range();
        &mut self.0[range]
    }
}

/// Reusable buffers, within a memory budget.
#[derive(Debug)]
pub struct Pool(Mutex<Stock>);

#[derive(Debug)]
struct Stock {
    /// Sorted by size.
    free: Vec<HugePages>,
    /// The part of the budget that is not in use.
    available: usize,
    /// Whether a buffer was requested since the last trim.
    is_used: bool,
}

/// A buffer from a pool. It still holds its last user's bytes. It returns to the pool when it is dropped or, if it was
/// turned into `Bytes`, when the last slice is dropped.
#[derive(Debug)]
pub struct Buffer {
    pages: Option<HugePages>,
    pool: &'static Pool,
}

impl Pool {
    /// Creates a pool whose used and free buffers together never exceed `budget` bytes.
    pub const fn new(budget: usize) -> Pool {
        Pool(Mutex::new(Stock {
            free: Vec::new(),
            available: budget,
            is_used: false,
        }))
    }

    fn stock(&self) -> MutexGuard<'_, Stock> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a buffer of at least this size, unless less than `reserve` bytes of the budget would remain.
    pub fn take(&'static self, bytes: usize, reserve: usize) -> Option<Buffer> {
        let (size, mut stock) = (bytes.next_multiple_of(HUGE_PAGE), self.stock());
        stock.is_used = true;
        let capacity = stock
            .available
            .checked_sub(reserve)
            .filter(|it| *it >= size)?;
        let pages = match stock
            .free
            .iter()
            .position(|it| (size..=capacity.min(2 * size)).contains(&it.len()))
        {
            Some(at) => {
                stock.available -= stock.free[at].len();
                stock.free.remove(at)
            }
            None => {
                stock.available -= size;
                let mut evicted = Vec::new();
                while stock.free.iter().map(|it| it.len()).sum::<usize>() > stock.available {
                    evicted.extend(stock.free.pop());
                }
                // Release the lock before the system calls, because shard threads take it to return buffers.
                drop((stock, evicted));
                HugePages::new(size)
                    .inspect_err(|_| self.stock().available += size)
                    .ok()?
            }
        };
        Some(Buffer {
            pages: Some(pages),
            pool: self,
        })
    }

    /// Returns the free buffers to the system, unless one was requested since the last call.
    pub fn trim(&self) {
        let mut stock = self.stock();
        if !std::mem::take(&mut stock.is_used) {
            let free = std::mem::take(&mut stock.free);
            drop((stock, free));
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.pages.as_deref().unwrap_or_default()
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.pages.as_deref_mut().unwrap_or_default()
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pages) = self.pages.take() {
            let mut stock = self.pool.stock();
            let at = stock.free.partition_point(|it| it.len() < pages.len());
            stock.available += pages.len();
            stock.free.insert(at, pages);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_after_its_last_slice_is_dropped() {
        static POOL: Pool = Pool::new(HUGE_PAGE);
        let mut first = POOL.take(1, 0).expect("room");
        assert_eq!(first.as_ref().as_ptr().align_offset(HUGE_PAGE), 0);
        first.as_mut().fill(7);
        let slice = bytes::Bytes::from_owner(first).slice(5..6);
        assert!(POOL.take(1, 0).is_none());
        drop(slice);
        assert_eq!(POOL.take(HUGE_PAGE, 0).expect("room").as_ref()[5], 7);
        POOL.trim();
        assert_eq!(
            POOL.take(1, 0).expect("room").as_ref()[5],
            7,
            "it was used since the trim before"
        );
        POOL.trim();
        POOL.trim();
        assert_eq!(POOL.take(1, 0).expect("room").as_ref()[5], 0);
    }

    #[test]
    fn free_buffers_are_evicted_for_one_of_another_size() {
        static POOL: Pool = Pool::new(4 * HUGE_PAGE);
        drop([1; 4].map(|bytes| POOL.take(bytes, 0).expect("room")));
        let large = POOL.take(2 * HUGE_PAGE + 1, 0).expect("room");
        assert_eq!(
            (large.as_ref().len(), POOL.stock().free.len()),
            (3 * HUGE_PAGE, 1)
        );
        assert!(POOL.take(HUGE_PAGE + 1, 0).is_none());
        assert!(POOL.take(1, 1).is_none(), "the last one is reserved");
    }
}
