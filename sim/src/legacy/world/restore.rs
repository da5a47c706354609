//! Nothing is deleted because something is absent. On a copy of the disk the metadata's
//! journal is replaced by one from before there were topics, as a restore of that file alone would. The broker may
//! refuse that or start; it may remove no segment.

use seedlog_core::log::SET_ASIDE;

use super::fork::Fork;
use super::view::View;

const JOURNAL: &str = "journal/metadata.ring";

impl View<'_> {
    /// A shard is about to serve: if it is the first that ever does, nobody has made a topic yet.
    pub(super) fn keep_first_journal(&mut self) {
        let node = &mut *self.node;
        if node.first_journal.is_none() {
            node.first_journal = node.disk.bytes(JOURNAL).map(|bytes| (node.wanted, bytes));
        }
    }

    /// The broker is at rest, so no file is on its way out.
    pub(super) fn restore_first_journal(&mut self) {
        let first = self.node.first_journal.clone();
        let Some((_, bytes)) = first.filter(|(shards, _)| *shards == self.node.wanted) else {
            return;
        };
        let mut disk = self.node.disk.clone();
        disk.lose(JOURNAL);
        disk.put(JOURNAL, bytes);
        let fork = Fork::boot(self, disk);
        if fork.fatal.is_none() {
            self.mark("older-journal-served");
        }
        let shards = self.node.shards.iter();
        for replica in shards.flat_map(|shard| shard.replicas()) {
            let mut paths = replica
                .log()
                .segments()
                .iter()
                .map(|it| replica.log().segment_path(it.name()));
            let is_there =
                |path: &str| fork.disk.has(path) || fork.disk.has(&format!("{path}{SET_ASIDE}"));
            if let Some(path) = paths.find(|path| !is_there(path)) {
                let text = format!("{path} is gone after a start on older metadata");
                return self.history.violate("deleted-by-absence", text);
            }
        }
    }
}
