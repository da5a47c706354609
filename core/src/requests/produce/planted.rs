//! Code that only planted bugs run.

use crate::batch::ATTRIBUTE_COMPRESSION;
use crate::work::{WorkJob, WorkRequest};

/// `RefuseWellCompressedLz4`: lets an lz4 batch expand to four times its size at most.
pub fn grow_fourfold_at_most(job: &mut WorkJob) {
    const LZ4: i16 = 3;
    let WorkRequest::CheckBatch {
        head,
        records,
        plain_max,
        ..
    } = &mut job.request
    else {
        return;
    };
    if head.attributes & ATTRIBUTE_COMPRESSION == LZ4 {
        *plain_max = (records.len() as u64 * 4).max(1 << 10);
    }
}
