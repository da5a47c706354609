//! Names the partition of a file by its topic's number.

use crate::legacy::check::part::Part;
use crate::legacy::load::ops::{KEPT_FROM, SHARED_FROM};
use crate::legacy::load::script::OFFSETS;

/// The partition whose file this is.
pub fn part_of(path: &str) -> Option<Part> {
    let folder = path.strip_prefix("topics/")?.split('.').next()?;
    let (name, index) = folder.rsplit_once('-')?;
    if name == seedlog_core::metadata::OFFSETS_TOPIC {
        return Some((OFFSETS, index.parse().ok()?));
    }
    let (kind, topic) = name.split_once('-')?;
    let first = match kind {
        "churn" => KEPT_FROM,
        "shared" => SHARED_FROM,
        _ => 0,
    };
    let topic: usize = topic.trim_end_matches('_').parse().ok()?;
    Some((first + topic, index.parse().ok()?))
}
