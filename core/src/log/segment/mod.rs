//! Writes, verifies and removes the segment files of one log.
//!
//! `write_behind.rs` and `write_through.rs` write segments, `verify.rs` checks them, and `orphans.rs` deals with files
//! that no manifest lists. `format/segment.rs` has a segment's metadata.

mod damage;
mod dropped;
mod index_cache;
mod orphans;
mod verify;
mod write_behind;
mod write_through;
mod writer;

pub(super) use damage::Damage;
pub(super) use dropped::DroppedSegments;
pub(super) use index_cache::{CachedPage, IndexCache};
pub use orphans::{OrphanScanStep, SET_ASIDE};
pub use verify::{SegmentVerifier, Verified};
pub use writer::Job;
pub(super) use writer::SegmentWriter;

pub use crate::format::segment::{AbortPage, OffsetRange, Page, PageStart, Segment, SegmentName};
