//! Plants segments that no journal lists in a partition's directory while its broker is down.
//!
//! Such a segment stands for acknowledged records that an older journal does not know. The broker may rename the
//! segment, but must never remove or overwrite it.

use bytes::Bytes;
use seedlog_core::batch::parse_header;

use super::machine::Machine;
use super::paths::dir_of;
use crate::choices::Choices;
use crate::disk::SimDisk;

/// The directory and base offset of a foreign segment, and the segment that it is copied from.
pub struct Placement {
    dir: String,
    base: i64,
    source: String,
}

impl Placement {
    /// Chooses a base offset in a log's tail, or one that the log will reach. The broker must still be running.
    pub fn draw(machine: &Machine, choices: &mut Choices) -> Option<Placement> {
        let logs = Vec::from_iter(machine.topic_replicas().map(|it| it.log()));
        let segments = Vec::from_iter(machine.disk.paths().filter(|it| it.ends_with(".log")));
        if logs.is_empty() || segments.is_empty() {
            return None;
        }
        let log = logs[choices.below(logs.len() as u64) as usize];
        // While a manifest is being written, the journal may soon list segments up to the log end.
        let front = log.tail().front().filter(|_| log.is_idle());
        let first = front.map_or(log.end(), |it| it.row.base);
        let end = log.end();
        let base = match choices.below(4) {
            0 => first,
            1 => end,
            2 => choices.between(first as u64, end as u64) as i64,
            _ => end + choices.below(30) as i64,
        };
        Some(Placement {
            dir: log.dir().to_string(),
            base,
            source: segments[choices.below(segments.len() as u64) as usize].to_string(),
        })
    }

    /// Writes the segment once the broker is down, unless its name is taken. Returns its path and bytes.
    pub fn put(self, disk: &mut SimDisk) -> Option<(String, Bytes)> {
        let [path, index] =
            ["log", "seal"].map(|it| format!("{}/{:020}.{it}", self.dir, self.base));
        let bytes = disk.bytes(&self.source).unwrap_or_default();
        // With the same base offset, the file might be a true copy of journaled batches, which the broker may remove.
        let is_foreign = parse_header(&bytes).is_ok_and(|it| it.base_offset != self.base);
        if !is_foreign || disk.has(&path) || disk.has(&index) {
            return None;
        }
        disk.put(&path, bytes.clone());
        Some((path, bytes))
    }
}

/// Whether the disk still has these bytes under this path, or under the name to which the broker has set them aside.
pub fn is_kept(disk: &SimDisk, path: &str, bytes: &Bytes) -> bool {
    let dir = dir_of(path);
    let mut paths = disk
        .list(dir)
        .into_iter()
        .map(|it| format!("{dir}/{}", it.0));
    paths.any(|it| it.starts_with(path) && disk.bytes(&it).as_ref() == Some(bytes))
}
