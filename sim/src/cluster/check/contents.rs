//! Compares the batches of a response or a file with the committed log. Only compaction may omit records.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::batch::{BatchHeader, HEAD_LEN};
use seedlog_core::ids::PartitionId;

use super::audit::stored_bytes;
use super::configs::setting;
use crate::cluster::faults::damaged_files::log_of;
use crate::cluster::history::{records_in, records_of};
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::TABLE;
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

/// The origin of the batches under check.
#[derive(Clone, Copy)]
pub enum Source {
    File,
    Fetch { place: ShardAddress, since_us: u64 },
}

impl World {
    /// Checks that these batches hold the committed records at these offsets.
    pub fn check_contents(
        &mut self,
        id: PartitionId,
        offsets: Range<i64>,
        batches: &[(BatchHeader, Bytes)],
        source: Source,
    ) -> Verdict {
        let commits = &self.monitor.commits[&id];
        let mut batches = batches.iter().filter(|(header, _)| {
            header.next_offset() > offsets.start && header.base_offset < offsets.end
        });
        if !self.monitor.compacts(id) {
            for (header, _) in commits.overlapping(offsets.clone()) {
                let base = header.base_offset;
                if batches.next().is_none_or(|(found, _)| found != header) {
                    self.history.contradicted.0 =
                        Some(Fact::Committed(id, base..header.next_offset()));
                    let text = format!("{id:?} lacks the committed batch at offset {base}");
                    return Err(("lost", text));
                }
            }
            return Ok(());
        }
        self.tables.entry(id).or_default().catch_up(commits)?;
        let mut next = offsets.start;
        for (header, batch) in batches.filter(|(header, _)| !header.is_control()) {
            let records = records_in(header, &batch.slice(HEAD_LEN..))?;
            for record in records.iter().filter(|it| offsets.contains(&it.offset)) {
                self.check_removed(id, next..record.offset, source)?;
                let table = self.tables.entry(id).or_default();
                require!(
                    table.records.get(&record.offset) == Some(record),
                    "compacted-wrong",
                    "{id:?}: offset {} is not the committed record",
                    record.offset
                );
                if let Source::Fetch { place, since_us } = source {
                    table
                        .served_us
                        .insert((place.node, place.life, record.offset), since_us);
                }
                next = record.offset + 1;
            }
        }
        self.check_removed(id, next..offsets.end, source)
    }

    /// Checks that compaction was allowed to remove the records at these offsets.
    fn check_removed(&mut self, id: PartitionId, offsets: Range<i64>, source: Source) -> Verdict {
        if offsets.is_empty() {
            return Ok(());
        }
        let table = &self.tables[&id];
        let topic = &self.monitor.topics[&id.topic];
        let fold = self.transactions.fold(id);
        let least_us = |config, default_ms| {
            setting(topic, config).unwrap_or(default_ms)
                * 1_000
                * u64::from(self.plan.has_right_time())
        };
        let lag_us = least_us("min.compaction.lag.ms", 0);
        let tombstone_us = least_us("delete.retention.ms", 86_400_000);
        // A broker counts whole milliseconds.
        let now_us = self.now_us + 2_000;
        for (&offset, record) in table.records.range(offsets) {
            self.findings.count("compacted-read");
            let appended_us = self.monitor.commits[&id].appended_us(offset);
            require!(
                now_us >= appended_us + lag_us,
                "compacted-early",
                "{id:?}: offset {offset} is gone before its lag has passed"
            );
            if table.is_obsolete(record, fold) {
                continue;
            }
            require!(
                record.value.is_none(),
                "compacted-lost",
                "{id:?}: offset {offset} is the last value of its key, and is gone"
            );
            // A consumer that has just read a deleted value must still find its tombstone.
            let served_us = table.offsets_by_key[&record.key]
                .iter()
                .filter(|it| **it < offset)
                .filter_map(|it| match source {
                    Source::Fetch { place, .. } => {
                        table.served_us.get(&(place.node, place.life, *it)).copied()
                    }
                    Source::File => None,
                });
            require!(
                now_us >= served_us.fold(appended_us, u64::max) + tombstone_us,
                "tombstone-early",
                "{id:?}: the tombstone at offset {offset} is gone too soon"
            );
        }
        Ok(())
    }

    /// Checks that `max.compaction.lag.ms` has left one value per key in [`TABLE`], after its producer has stopped.
    pub fn table_is_compacted(&self) -> Verdict {
        let id = self.history.metadata.partition(TABLE, 0);
        let is_judged = self.plan.tombstones > 0 && self.plan.has_right_time();
        for node in self.nodes.iter().filter(|_| is_judged) {
            let Some(log) = log_of(node, id) else {
                continue;
            };
            let mut keys = BTreeSet::new();
            for record in records_of(&stored_bytes(log, &node.disk))?.0 {
                require!(
                    record.value.is_some() && keys.insert(record.key),
                    "not-compacted",
                    "{id:?} on {:?}: offset {} is a tombstone, or repeats a key",
                    node.id,
                    record.offset
                );
            }
        }
        Ok(())
    }
}
