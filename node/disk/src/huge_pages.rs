//! Buffers for direct I/O, in transparent huge pages where Linux provides them.
//!
//! A device takes a request as a list of physically contiguous pieces, and the kernel pins each one. 2 MiB is 512
//! pieces in small pages, but one in a huge page. On a virtual disk that makes writes 1.5 to 2 times as fast.

use std::io;
use std::ops::{Deref, DerefMut};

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
