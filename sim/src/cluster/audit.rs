//! At the end every replica's files are read, followers' too, and held against what was committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::log::{Log, SET_ASIDE};
use seedlog_net::records::Record;

use super::findings::{require, Verdict};
use super::history::{records_in, records_of};
use super::world::World;
use super::wounds::log_of;
use crate::disk::{is_compacted, SimDisk};
use crate::kernel;
use crate::kernel::files::unknown_file;
use crate::kernel::paths::{base_of, dir_of};

impl World {
    pub fn audit(&self) -> Verdict {
        for node in &self.nodes {
            for log in node.replicas().map(|it| it.log()) {
                let named =
                    |(rule, text)| (rule, format!("{:?} on {:?}: {text}", log.id(), node.id));
                if self.monitor.forfeited.contains(&log.id()) {
                    self.audit_forfeited(log, &node.disk).map_err(named)?;
                    continue;
                }
                self.audit_log(log, &node.disk).map_err(named)?;
                self.audit_producers(log).map_err(named)?;
            }
        }
        self.keeps_foreign_segments()
    }

    /// What a compaction had made of records that a start has only in its journal cannot be told from what an older journal has
    /// never heard of, and is rightly set aside. A lone broker's judge has the same rule.
    pub fn note_rename(&mut self, node: usize, from: &str, to: &str) {
        let (dir, base) = (dir_of(from), base_of(from));
        let mut logs = self.nodes[node].replicas().map(|it| it.log());
        if is_compacted(from) && logs.any(|it| it.dir() == dir && base >= Some(it.tail_start())) {
            self.damage.of_unlisted.insert((node, to.into()));
        }
    }

    /// No file and no connection is left that nobody needs.
    pub fn leaks_nothing(&self) -> Verdict {
        for node in &self.nodes {
            // What a power cut has filled with garbage cannot be told from a foreign segment, and is set aside.
            let is_torn = |path: &str| {
                path.contains(SET_ASIDE)
                    && node
                        .disk
                        .garbage
                        .iter()
                        .any(|it| it.rsplit_once('.').is_some_and(|it| path.starts_with(it.0)))
            };
            // A broker scans a directory for foreign segments only before it writes there.
            let is_scanned = |path: &str| {
                let mut logs = node.replicas().map(|it| it.log());
                logs.any(|it| it.dir() == dir_of(path) && it.listed())
            };
            let may_stay = |path: &str| {
                is_torn(path)
                    || self.damage.may_be_aside(node.index, path)
                    || (self.damage.is_foreign(node.index, path)
                        && (path.contains(SET_ASIDE) || !is_scanned(path)))
            };
            let file = unknown_file(&node.shards, &node.disk, may_stay, |_| false);
            require!(file.is_none(), "leak", "{:?}: {file:?}", node.id);
            let unrest = kernel::unrest(node);
            require!(unrest.is_none(), "leak", "{:?}: {unrest:?}", node.id);
            require!(
                node.links.is_empty(),
                "leak",
                "{:?} keeps a connection",
                node.id
            );
        }
        Ok(())
    }

    /// The members of the standard groups have ended, and their sessions are short.
    pub fn groups_are_empty(&mut self) -> Verdict {
        if !self.plan.has_members() {
            return Ok(());
        }
        let verdict = self.stored_groups.check_empty(&self.monitor);
        self.inside(verdict)
    }

    /// Whatever it has been through, a replica knows each producer's last batch above its log start (P7).
    fn audit_producers(&self, log: &Log) -> Verdict {
        let heads = self.monitor.commits[&log.id()]
            .batches
            .range(log.start()..)
            .map(|(_, it)| it.0);
        let mut folded: BTreeMap<i64, i64> = heads
            .filter(|it| it.has_producer())
            .map(|it| (it.producer_id, it.base_offset))
            .collect();
        let lasts = log
            .producers()
            .remembered()
            .filter_map(|(id, _, batches)| Some((id, batches.last()?.2)));
        let known: BTreeMap<i64, i64> = lasts.filter(|it| it.1 >= log.start()).collect();
        // A producer expires a day after its last batch.
        let expired_below = self.promises.ends_before_expiry.get(&log.id()).copied();
        folded.retain(|id, base| known.contains_key(id) || Some(*base) >= expired_below);
        require!(
            known == folded,
            "producers",
            "{known:?}, and its batches say {folded:?}"
        );
        Ok(())
    }

    /// After an unclean election, all replicas end up with the same batches.
    fn audit_forfeited(&self, log: &Log, disk: &SimDisk) -> Verdict {
        let own = stored_bytes(log, disk).concat();
        for node in &self.nodes {
            let other = log_of(node, log.id()).map(|it| stored_bytes(it, &node.disk).concat());
            require!(
                other.is_none_or(|it| it == own),
                "diverged",
                "{:?} has other batches",
                node.id
            );
        }
        Ok(())
    }

    fn audit_log(&self, log: &Log, disk: &SimDisk) -> Verdict {
        let pieces = stored_bytes(log, disk);
        let is_kept = |record: &Record| record.offset >= log.start();
        let mut stored = records_of(&pieces)?
            .0
            .into_iter()
            .filter(is_kept)
            .peekable();
        let batches = self.monitor.commits[&log.id()].batches.values();
        let committed = batches.flat_map(|(head, body)| records_in(head, body).unwrap_or_default());
        let committed: Vec<Record> = committed.filter(is_kept).collect();
        let last: BTreeMap<_, _> = committed
            .iter()
            .map(|it| (it.key.as_deref(), it.offset))
            .collect();
        let others = self
            .nodes
            .iter()
            .filter(|it| !std::ptr::eq(&it.disk, disk))
            .filter_map(|it| log_of(it, log.id()));
        let cleaned_to = others
            .map(|it| it.cleaned_by_all().min(it.cleaned_to()))
            .fold(log.cleaned_to(), i64::max);
        for record in &committed {
            let is_replaced = log.config().compacts && last[&record.key.as_deref()] > record.offset;
            let is_there = stored.next_if_eq(record).is_some();
            // Else the tombstones that any replica lets go might be all that says that a value here is deleted.
            let is_due = is_replaced && last[&record.key.as_deref()] < cleaned_to;
            require!(
                !(is_there && is_due),
                "not-compacted",
                "{record:?} is replaced below {cleaned_to}"
            );
            let is_tombstone = log.config().compacts && record.value.is_none();
            require!(
                is_there || is_replaced || is_tombstone,
                "audit",
                "{record:?} is missing before {:?}",
                stored.peek()
            );
        }
        require!(
            stored.peek().is_none(),
            "audit",
            "{:?} was not committed",
            stored.peek()
        );
        let deleted = self
            .history
            .logs
            .get(&log.id())
            .map_or(0, |it| it.start_acked);
        require!(
            log.start() >= deleted,
            "audit",
            "it starts at {}, below {deleted}",
            log.start()
        );
        Ok(())
    }
}

/// All batches of a log: from its files as far as they hold them, and the others from memory.
fn stored_bytes(log: &Log, disk: &SimDisk) -> Vec<Bytes> {
    let mut pieces: Vec<Bytes> = Vec::new();
    for segment in log.segments() {
        let mut file = disk
            .bytes(&log.segment_path(segment.name()))
            .unwrap_or_default();
        let is_last = log.segments().last() == Some(segment);
        let through = if is_last { log.through_bytes() } else { 0 };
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
