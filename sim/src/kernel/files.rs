//! Checks that the files of an idle broker are exactly those that its shards know.

use std::collections::BTreeSet;

use seedlog_core::shard::{LOCAL_STORE, Shard};

use crate::disk::SimDisk;

/// Describes a file that no shard knows, or a known file that is missing. A crash may leave orphan files in a
/// partition's directory. They are excused for a while, because a shard scans for them only before a write-behind.
pub fn unknown_file(
    shards: &[Shard],
    disk: &SimDisk,
    may_be_unlisted: impl Fn(&str) -> bool,
    is_lost: impl Fn(&str) -> bool,
) -> Option<String> {
    let logs = || {
        let replicas = shards
            .iter()
            .flat_map(|it| it.replicas().chain(it.metadata_replica()));
        replicas.map(|it| it.log())
    };
    let mut known: BTreeSet<String> = BTreeSet::new();
    for log in logs() {
        for name in log.segments().iter().map(|segment| segment.name()) {
            let paths = [log.segment_path(name), log.rows_path(name)];
            known.extend(paths.map(|path| path.to_string()));
        }
    }
    let names = (1..shards.len()).map(|n| format!("shard-{}", n - 1));
    for name in names.chain(["metadata".into()]) {
        known.insert(format!("journal/{name}.ring"));
        // Checkpoint logs are created on first use.
        let checkpoints = (0..2).map(|n| format!("journal/{name}.checkpoints{n}"));
        known.extend(checkpoints.filter(|path| disk.has(path)));
    }
    known.insert(LOCAL_STORE.into());
    let unlisted: Vec<&str> = logs()
        .filter(|log| !log.listed() && !log.tail().is_empty())
        .map(|log| log.dir())
        .collect();
    let found: BTreeSet<&str> = disk.paths().collect();
    let excused = |path: &str| {
        path.rsplit_once('/')
            .is_some_and(|(dir, _)| unlisted.contains(&dir))
            || may_be_unlisted(path)
    };
    let mut strays = found.iter().filter(|path| !known.contains(**path));
    if let Some(stray) = strays.find(|path| !excused(path)) {
        return Some(format!("nobody knows {stray}"));
    }
    let there = |path: &str| found.contains(path) || is_lost(path);
    let mut gone = known.iter().filter(|path| !there(path));
    gone.next().map(|path| format!("{path} is not there"))
}
