//! What a path says of the file.

use crate::check::part::Part;
use crate::load::ops::{KEPT_FROM, SHARED_FROM};
use crate::load::script::OFFSETS;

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

/// The offset that a segment's file, its rows, or either of them set aside, is named by.
pub fn base_of(path: &str) -> Option<i64> {
    let name = path.rsplit('/').next()?;
    name.split('.').next()?.parse().ok()
}

/// The folder that this file is in.
pub fn dir_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
