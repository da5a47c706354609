//! The final audit: reads the files of every replica, followers included, and compares them with the committed logs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::log::{Log, SET_ASIDE};
use seedlog_net::records;
use seedlog_net::records::Record;

use super::configs::setting;
use super::transactions::LogTransactions;
use crate::cluster::faults::damaged_files::log_of;
use crate::cluster::history::{batches_of, is_commit_marker, records_in, records_of};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::workload::{RETENTION_BYTES, RETENTION_MS};
use crate::cluster::world::World;
use crate::disk::{SimDisk, is_compacted};
use crate::kernel;
use crate::kernel::files::unknown_file;
use crate::kernel::paths::{base_of, dir_of};

impl World {
    pub fn audit(&self) -> Verdict {
        for node in &self.nodes {
            for log in node.replicas().map(|it| it.log()) {
                let named =
                    |(rule, text)| (rule, format!("{:?} on {:?}: {text}", log.id(), node.id));
                if self.monitor.lossy.contains(&log.id()) {
                    self.audit_lossy_log(log, &node.disk).map_err(named)?;
                    continue;
                }
                self.audit_config(log).map_err(named)?;
                self.audit_outcomes(log, &node.disk).map_err(named)?;
                self.audit_log(log, &node.disk).map_err(named)?;
                self.audit_producers(log, &node.disk).map_err(named)?;
            }
        }
        let unmarked = self.history.outcomes.unmarked_offset();
        require!(
            unmarked.is_none(),
            "atomicity",
            "transaction {} is committed, and an offset of it is not",
            unmarked.words()
        );
        self.keeps_foreign_segments()
    }

    /// Records a segment that a start may set aside, because the broker cannot distinguish it from one that an older
    /// journal never listed. It is compacted, and the start has its records only in the journal. Or a scan of its
    /// directory has failed, and the log start has passed the batches to compare it with since.
    pub fn note_rename(&mut self, node: usize, from: &str, to: &str) {
        let dir = dir_of(from);
        let base = base_of(from);
        let has_failed = self.damage.failed_scans.contains(&(node, dir.into()));
        let is_unprovable = |log: &Log| {
            (is_compacted(from) && base >= Some(log.tail_start()))
                || (has_failed && base < Some(log.start()))
        };
        let mut logs = self.nodes[node].replicas().map(|it| it.log());
        if logs.any(|it| it.dir() == dir && is_unprovable(it)) {
            self.damage.of_unlisted.insert((node, to.into()));
        }
    }

    /// Checks that no node keeps a file, memory or a connection that it does not need.
    pub fn leaks_nothing(&mut self) -> Verdict {
        for node in &self.nodes {
            // A file that a power cut has filled with garbage looks like a foreign segment, and is set aside.
            let is_torn = |path: &str| {
                let mut stems = node
                    .disk
                    .garbage
                    .iter()
                    .filter_map(|it| it.rsplit_once('.'));
                path.contains(SET_ASIDE) && stems.any(|(stem, _)| path.starts_with(stem))
            };
            // A broker scans a directory for foreign segments only before it writes there.
            let is_scanned = |path: &str| {
                let mut logs = node.replicas().map(|it| it.log());
                logs.any(|it| it.dir() == dir_of(path) && it.listed())
            };
            let may_stay = |path: &str| {
                is_torn(path)
                    || self.damage.may_be_set_aside(node.index, path)
                    || (self.damage.is_foreign(node.index, path)
                        && (path.contains(SET_ASIDE) || !is_scanned(path)))
            };
            let file = unknown_file(&node.shards, &node.disk, may_stay, |_| false);
            let name = node.id.words();
            require!(file.is_none(), "leak", "{name}: {}", file.words());
            let mut set_aside = node.disk.paths().filter(|it| it.contains(SET_ASIDE));
            let is_own = set_aside.any(|it| !self.damage.is_foreign(node.index, it));
            self.findings.excuses(Excuse::SetAside, is_own);
            let unrest = kernel::unrest(node);
            require!(unrest.is_none(), "leak", "{name}: {}", unrest.words());
            require!(
                node.links.is_empty(),
                "leak",
                "{:?} keeps a connection",
                node.id
            );
        }
        Ok(())
    }

    /// Checks that the replica knows each producer's last batch above its log start, whatever faults it has had.
    fn audit_producers(&self, log: &Log, disk: &SimDisk) -> Verdict {
        let lasts = log
            .producers()
            .remembered()
            .filter_map(|(id, _, batches)| Some((id, batches.last()?.2)));
        let known: BTreeMap<i64, i64> = lasts.filter(|it| it.1 >= log.start()).collect();
        let mut folded = self.last_batches(log, &known);
        // A producer expires a day after its last batch.
        let expired_below = self.promises.ends_before_expiry.get(&log.id()).copied();
        folded.retain(|id, base| known.contains_key(id) || Some(*base) >= expired_below);
        let stored = records::batches(stored_bytes(log, disk).concat().into()).unwrap_or_default();
        for (producer, base) in known.iter().chain(&folded) {
            require!(
                known.get(producer) == folded.get(producer),
                "producers",
                "it is wrong about the batch of producer {producer} at offset {base}"
            );
            let is_plain = self.monitor.commits[&log.id()]
                .batches
                .get(base)
                .is_some_and(|(header, _)| !header.is_transactional());
            let mut heads = stored.iter().map(|(header, _)| header);
            let has_head = heads.any(|it| it.producer_id == *producer && it.last_offset() >= *base);
            require!(
                !is_plain || Some(*base) < expired_below || has_head,
                "producer-head",
                "the last batch of producer {producer} is gone from offset {base}"
            );
        }
        Ok(())
    }

    /// Returns the base offset of each producer's last batch that a retry may repeat. `known` is the replica's view.
    fn last_batches(&self, log: &Log, known: &BTreeMap<i64, i64>) -> BTreeMap<i64, i64> {
        let batches = self.monitor.commits[&log.id()].batches.range(log.start()..);
        let fold = self.transactions.fold(log.id());
        let mut lasts = BTreeMap::new();
        for header in batches.map(|(_, it)| it.0).filter(|it| it.has_producer()) {
            let producer = header.producer_id;
            if header.base_sequence >= 0 {
                lasts.insert(producer, (header.base_offset, header.producer_epoch));
            } else if let Some(&(base, epoch)) = lasts.get(&producer) {
                let is_aborted = fold.is_some_and(|it| it.outcome_of(base) == Some(false));
                // A replica that has copied a compacted log has not seen every commit marker.
                let may_miss = log.config().compacts && known.contains_key(&producer);
                if is_aborted || (header.producer_epoch > epoch && !may_miss) {
                    lasts.remove(&producer);
                }
            }
        }
        BTreeMap::from_iter(lasts.into_iter().map(|(id, (base, _))| (id, base)))
    }

    /// Checks that the log uses its topic's current configs.
    fn audit_config(&self, log: &Log) -> Verdict {
        let config = log.config();
        let topic = self.monitor.newest().topic_of(log.id());
        for (name, value) in [
            (RETENTION_MS, config.retention_ms),
            (RETENTION_BYTES, config.retention_bytes),
            ("segment.ms", config.segment_ms),
        ] {
            let set = topic.and_then(|it| setting(it, name));
            require!(
                set.is_none_or(|it| it as i64 == value),
                "topic-change",
                "it goes by {name}={value}, and not by {}",
                set.words()
            );
        }
        Ok(())
    }

    /// Checks that all replicas have the same batches, in a partition that may lose committed records.
    fn audit_lossy_log(&self, log: &Log, disk: &SimDisk) -> Verdict {
        // Below its start, a replica may have more of a segment, or the batches with which it has restarted.
        let from_start = |log: &Log, disk: &SimDisk| {
            let stored = Bytes::from(stored_bytes(log, disk).concat());
            let batches = records::batches(stored.clone()).unwrap_or_default();
            let below = batches
                .iter()
                .take_while(|it| it.0.next_offset() <= log.start());
            stored.slice(below.map(|it| it.0.size).sum::<usize>()..)
        };
        let own = from_start(log, disk);
        for node in &self.nodes {
            let other = log_of(node, log.id()).map(|it| from_start(it, &node.disk));
            require!(
                other.is_none_or(|it| it == own),
                "diverged",
                "{:?} has other batches",
                node.id
            );
        }
        Ok(())
    }

    /// Checks that the replica's own batches and markers commit and abort the same records as the committed log.
    fn audit_outcomes(&self, log: &Log, disk: &SimDisk) -> Verdict {
        let Some(committed) = self.transactions.fold(log.id()) else {
            return Ok(());
        };
        let mut own = LogTransactions::default();
        let mut offsets = Vec::new();
        for (header, records) in batches_of(&stored_bytes(log, disk))? {
            let marker = header
                .is_control()
                .then(|| is_commit_marker(&header, &records));
            own.take(&header, marker.transpose()?);
            offsets.extend(records.iter().map(|it| it.offset));
        }
        for offset in offsets.into_iter().filter(|it| *it >= log.start()) {
            let is = own.outcome_of(offset);
            let was = committed.outcome_of(offset);
            require!(
                is == was,
                "fates-differ",
                "its own files give offset {offset} another fate than the committed log"
            );
        }
        Ok(())
    }

    fn audit_log(&self, log: &Log, disk: &SimDisk) -> Verdict {
        let pieces = stored_bytes(log, disk);
        let is_kept = |record: &Record| record.offset >= log.start();
        let (stored, _) = records_of(&pieces)?;
        let mut stored = stored.into_iter().filter(is_kept).peekable();
        let batches = self.monitor.commits[&log.id()].batches.values();
        let markers = batches.clone().filter(|(header, _)| header.is_control());
        let markers = BTreeSet::from_iter(markers.map(|(header, _)| header.base_offset));
        let fold = self.transactions.fold(log.id());
        let is_aborted =
            |it: &Record| fold.is_some_and(|fold| fold.outcome_of(it.offset) == Some(false));
        let committed =
            batches.flat_map(|(header, body)| records_in(header, body).unwrap_or_default());
        let committed: Vec<Record> = committed.filter(is_kept).collect();
        let last: BTreeMap<_, _> = committed
            .iter()
            .filter(|it| !is_aborted(it) && !markers.contains(&it.offset))
            .map(|it| (it.key.as_deref(), it.offset))
            .collect();
        let others = self.nodes.iter().filter(|it| !std::ptr::eq(&it.disk, disk));
        let cleaned_to = others
            .filter_map(|it| log_of(it, log.id()))
            .map(|it| it.cleaned_by_all().min(it.cleaned_to()))
            .fold(log.cleaned_to(), i64::max);
        for record in &committed {
            // The offset that compaction must have passed to remove the record. `audit_outcomes` judges removed markers.
            let removed_at = match record.offset {
                offset if markers.contains(&offset) => Some(i64::MAX),
                offset if is_aborted(record) => Some(offset),
                offset => Some(last[&record.key.as_deref()]).filter(|it| *it > offset),
            };
            let is_replaced = log.config().compacts && removed_at.is_some();
            let is_there = stored.next_if_eq(record).is_some();
            // Otherwise another replica could drop the only tombstone that deletes a value which this replica keeps.
            let is_due = is_replaced && removed_at < Some(cleaned_to);
            require!(
                !(is_there && is_due),
                "not-compacted",
                "{} is replaced below {cleaned_to}",
                record.words()
            );
            let is_tombstone = log.config().compacts && record.value.is_none();
            require!(
                is_there || is_replaced || is_tombstone,
                "audit",
                "{} is missing",
                record.words()
            );
        }
        require!(
            stored.peek().is_none(),
            "audit",
            "{} was not committed",
            stored.peek().words()
        );
        let observed = self.history.logs.get(&log.id());
        let deleted = observed.map_or(0, |it| it.start_acked);
        let start = log.start();
        require!(
            start >= deleted,
            "audit",
            "it starts at {start}, below {deleted}"
        );
        Ok(())
    }
}

/// Returns all batches of a log: those in its segment files, followed by those that are only in memory.
pub fn stored_bytes(log: &Log, disk: &SimDisk) -> Vec<Bytes> {
    let mut pieces: Vec<Bytes> = Vec::new();
    for segment in log.segments() {
        let mut file = disk
            .bytes(&log.segment_path(segment.name()))
            .unwrap_or_default();
        let is_last = log.segments().last() == Some(segment);
        let through = if is_last { log.through_bytes() } else { 0 };
        if segment.end <= log.start() && through == 0 {
            continue;
        }
        file.truncate((segment.size + through) as usize);
        pieces.push(file);
    }
    let unwritten = log
        .tail()
        .iter()
        .filter(|it| it.row.next > log.through_end());
    pieces.extend(unwritten.flat_map(|it| it.pieces.clone()));
    pieces
}
