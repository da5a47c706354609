//! Cuts the power on a copy of one node's disk, and compares what a start recovers with what the node has promised.

mod copy;
mod only_copy;

use seedlog_core::batch::verify;
use seedlog_core::contract::HaltCause;
use seedlog_core::disk::DiskRequest;
use seedlog_core::log::Log;
use seedlog_core::log::rows::Owner;
use seedlog_core::log::rows::decode_rows;
use seedlog_core::metadata::METADATA;
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;
use seedlog_net::records;

use super::audit::stored_bytes;
use super::contents::Source;
use crate::cluster::faults::damaged_files::log_of;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::TABLE;
use crate::cluster::world::{Event, World};
use crate::disk::SimDisk;

pub use copy::Restarted;

/// The mean number of disk operations per power cut. Cuts are more frequent at file removals and while resharding.
const OPERATIONS_PER_CUT: u64 = 1_500;
const REMOVALS_PER_CUT: u64 = 150;
/// The mean number of removals per cut in [`TABLE`], whose lags can be judged only soon after a compaction.
const COMPACTIONS_PER_CUT: u64 = 30;
const WIPES_PER_CUT: u64 = 16;

/// Whether the request writes zeroes over journal blocks. A block begins with its header.
fn is_wipe(request: &DiskRequest) -> bool {
    matches!(request, DiskRequest::Write { file, pieces, .. }
        if file.ends_with(".ring") && pieces.first().is_some_and(|it| it.iter().all(|byte| *byte == 0)))
}

/// Returns the remembered batches from this offset on, each with its producer id, epoch, sequences and offsets.
fn producers_of(log: &Log, from: i64) -> Vec<(i64, i16, (i32, i32, i64, i64))> {
    let all = log
        .producers()
        .remembered()
        .flat_map(|(id, epoch, batches)| batches.map(move |it| (id, epoch, it)));
    all.filter(|(.., (_, _, base, _))| *base >= from).collect()
}

impl World {
    /// Schedules a restart check at random. It favours removals: they end most procedures, and must follow all syncs.
    pub fn plan_restart(&mut self, node: usize, request: &DiskRequest) {
        let is_wipe = is_wipe(request);
        self.findings.count_if("journal-wiped", is_wipe);
        let one_in = match request {
            _ if is_wipe => WIPES_PER_CUT,
            _ if self.nodes[node].is_resharding => REMOVALS_PER_CUT,
            DiskRequest::Unlink { file } if file.contains(TABLE) => COMPACTIONS_PER_CUT,
            DiskRequest::Unlink { .. } => REMOVALS_PER_CUT,
            _ => OPERATIONS_PER_CUT,
        };
        // A run with one broker is cheap, and its records have no other replica.
        let times = if self.plan.brokers == 1 { 8 } else { 1 };
        if self.draws.of("restart", 0).chance(times, one_in) {
            self.after(0, Event::Restart(node));
        }
    }

    pub fn check_restart(&mut self, node: usize) -> Verdict {
        if self.options.clients_only || !self.nodes[node].has_served {
            return Ok(());
        }
        self.findings.count("restart-compared");
        let disk = self.disk_after_power_cut(node);
        // An operator who interrupts resharding may ask for any number of shards.
        let shards = if self.nodes[node].is_resharding {
            self.draws.of("reshard", 0).between(1, 3) as u16
        } else {
            self.nodes[node].wanted_shards
        };
        let mut restarted = self.restart_with(node, shards, disk);
        if self.nodes[node].was_resharded && !restarted.shards.iter().all(Shard::has_recovered) {
            let mut causes = restarted.shards.iter().filter_map(Shard::halt_cause);
            if causes.any(|it| matches!(it, HaltCause::ShardCountFixed(_))) {
                return Ok(());
            }
            restarted = self.restart_with(node, shards, restarted.disk);
        }
        self.compare(node, &restarted)
            .map_err(|(rule, text)| (rule, format!("if n{node} loses power now: {text}")))
    }

    fn compare(&mut self, node: usize, restarted: &Restarted) -> Verdict {
        if let Some(reason) = &restarted.refusal {
            return Err(("power-cut", format!("it refuses to start: {reason}")));
        }
        let id_of_node = self.nodes[node].id;
        let hosted = self
            .monitor
            .partitions()
            .filter(|(_, it)| it.replicas.contains(&id_of_node))
            .map(|(id, _)| id);
        for id in Vec::from_iter(hosted.chain([METADATA])) {
            let log = restarted.replica(id).map(Replica::log);
            if self.monitor.lossy.contains(&id) {
                let synced = self
                    .replica(id_of_node, id)
                    .map_or(0, |it| it.log().durable_end().min(it.high_watermark()));
                require!(
                    log.map_or(0, Log::end) >= synced,
                    "power-cut",
                    "{id:?} loses records that were synced"
                );
                continue;
            }
            let Some(offsets) = self.monitor.offsets_on(node, id) else {
                continue;
            };
            // While a log restarts at its leader's log start, its disk has either the old batches or the new log start.
            let owed = offsets.watermark.min(offsets.durable);
            require!(
                owed <= offsets.start || log.is_some_and(|it| it.end() >= owed),
                "power-cut",
                "{id:?} loses committed offsets below {owed}"
            );
            let Some(log) = log.filter(|it| it.end() >= offsets.start) else {
                continue;
            };
            require!(
                log.start() >= offsets.durable_start
                    && (id == METADATA
                        || log.start()
                            <= self.monitor.commits[&id]
                                .start
                                .max(self.tiers.local_start(id))),
                "power-cut",
                "{id:?} starts at {}, and has synced the start {}",
                log.start(),
                offsets.durable_start
            );
            if self.damage.of_replica(node, id).next().is_none() {
                self.check_files(log, &restarted.disk, owed)?;
            }
            self.compare_derived(node, log)?;
        }
        Ok(())
    }

    /// Checks that this log's files hold the committed records below `end`, and a valid index entry for each batch.
    pub fn check_files(&mut self, log: &Log, disk: &SimDisk, end: i64) -> Verdict {
        let id = log.id();
        let batches = records::batches(stored_bytes(log, disk).concat().into())
            .map_err(|it| ("garbled", format!("{id:?}: {}", it.0)))?;
        require!(
            batches.iter().all(|(_, it)| verify(it).is_ok()),
            "garbled",
            "{id:?} has a damaged batch"
        );
        for segment in log.segments().iter().filter(|it| it.end > log.start()) {
            let index = disk
                .bytes(&log.rows_path(segment.name()))
                .unwrap_or_default();
            let entries = decode_rows(Owner::of(log.cluster(), id), &index, false);
            require!(
                entries.iter().take_while(|it| it.is_some()).count() >= segment.row_count as usize,
                "rows",
                "{id:?}: the index of segment {} is incomplete",
                segment.base
            );
        }
        self.check_contents(id, log.start()..end, &batches, Source::File)
    }

    /// Checks that a start rebuilds the same epochs, producers and open transactions as the running broker has.
    fn compare_derived(&mut self, node: usize, log: &Log) -> Verdict {
        let id = log.id();
        let is_same = |it: &&Log| {
            it.end() == log.end()
                && it.durable_end() == log.end()
                && self.monitor.commits[&id].held[&node].offsets.watermark == log.end()
        };
        let Some(live) = log_of(&self.nodes[node], id).filter(is_same) else {
            return Ok(());
        };
        let from = live.pending_start().max(live.start()).max(log.start());
        let epoch_at = |it: &Log, offset| {
            let found = it.epochs().iter().rfind(|(_, start)| *start <= offset);
            found.map(|(epoch, _)| *epoch)
        };
        let epochs = live.epochs().iter().chain(log.epochs());
        let mut starts = epochs
            .map(|(_, start)| from.max(*start))
            .filter(|it| *it < log.end());
        require!(
            starts.all(|it| epoch_at(live, it) == epoch_at(log, it)),
            "P7",
            "{id:?} has other leader epochs"
        );
        let from = from.max(self.promises.expired_below(id));
        let [was, is] = [live, log].map(|it| producers_of(it, from));
        for batch @ (producer, _, (_, _, offset, _)) in was.iter().chain(&is) {
            require!(
                was.contains(batch) == is.contains(batch),
                "P7",
                "{id:?} differs in the batch of producer {producer} at offset {offset}"
            );
        }
        let open = |it: &Log| {
            let all = it.open_transactions();
            Vec::from_iter(all.map(|it| (it.producer_id, it.first_offset)))
        };
        require!(
            open(live) == open(log),
            "P7",
            "{id:?} has other open transactions"
        );
        self.findings.count("derived-state-compared");
        Ok(())
    }
}
