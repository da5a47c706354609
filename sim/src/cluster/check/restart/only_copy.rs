//! Damages copies of an idle node's disk. No peer can help, so the broker must refuse exactly the damaged data.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::log::SET_ASIDE;
use seedlog_core::log::journal::PAGE;
use seedlog_core::partition::Replica;
use seedlog_core::shard::{LOCAL_STORE, Shard};
use seedlog_net::records;

use super::Restarted;
use super::copy::CONN;
use crate::choices::Choices;
use crate::cluster::check::contents::Source;
use crate::cluster::clients::Route;
use crate::cluster::faults::damaged_files::{DamageKind, FileDamage};
use crate::cluster::history::records_of;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::world::World;
use crate::cluster::world::node::{METADATA_JOURNAL, replicas_of};
use crate::disk::SimDisk;
use crate::disk::faults::{Ending, FaultKind};
use crate::kernel::wrong_entry;

impl World {
    pub fn check_only_copy(&mut self) -> Verdict {
        if self.options.clients_only || self.history.is_fork {
            return Ok(());
        }
        let mut draw = self.draws.of("only-copy", 0);
        let node = draw.below(self.plan.holders()) as usize;
        self.check_restart(node)?;
        let checks = [
            World::check_damaged_journal,
            World::check_unreadable_journal,
            World::check_start_files,
            World::check_damaged_range,
            World::check_damaged_range,
        ];
        let verdict = checks
            .iter()
            .try_for_each(|check| check(self, node, &mut draw))
            .and_then(|()| self.check_old_metadata(node));
        verdict.map_err(|(rule, text)| (rule, format!("on a copy of n{node}: {text}")))
    }

    /// Checks that a start on a damaged journal either refuses and leaves the file unchanged, or loses nothing.
    fn check_damaged_journal(&mut self, node: usize, draw: &mut Choices) -> Verdict {
        let mut disk = self.nodes[node].disk.clone();
        let kind = draw.pick(Ending::ALL);
        let file = disk.damage_journal(kind, true, draw);
        let bytes = disk.bytes(&file);
        let restarted = self.restart_on(node, disk);
        self.findings.count("only-journal-damaged");
        let Some(reason) = &restarted.refusal else {
            require!(
                !matches!(kind, Ending::NewerFormat | Ending::JournalCut),
                "refusal",
                "a start accepts {} in {file}",
                kind.name()
            );
            return self.compare(node, &restarted);
        };
        require!(
            reason.contains("journal/"),
            "refusal",
            "the refusal names no file: {reason}"
        );
        require!(
            bytes.is_none() || restarted.disk.bytes(&file) == bytes,
            "refusal",
            "a start changes {file}"
        );
        require!(
            self.restart_on(node, restarted.disk).refusal.is_some(),
            "refusal",
            "a second start accepts {file}"
        );
        Ok(())
    }

    /// Checks that a start with a failed read does no harm, whether it refuses or not: the next start loses nothing.
    fn check_unreadable_journal(&mut self, node: usize, draw: &mut Choices) -> Verdict {
        let mut disk = self.nodes[node].disk.clone();
        disk.arm(FaultKind::BootReadError, draw.below(100));
        let mut disk = self.restart_on(node, disk).disk;
        disk.heal();
        self.compare(node, &self.restart_on(node, disk))
    }

    /// Checks that a start survives a flipped bit in one copy of the local store, and refuses one in a checkpoint log.
    fn check_start_files(&mut self, node: usize, draw: &mut Choices) -> Verdict {
        let byte = draw.below(PAGE);
        let bit = 1 << draw.below(8);
        let refusal = |file: &str, page: u64| {
            let mut disk = self.nodes[node].disk.clone();
            disk.change(file, &mut |bytes| {
                bytes[(page * PAGE + byte) as usize] ^= bit
            });
            self.restart_on(node, disk).refusal
        };
        if let Some(reason) = refusal(LOCAL_STORE, draw.below(2)) {
            let text = format!("one copy of {LOCAL_STORE} is whole, and a start says: {reason}");
            return Err(("halt", text));
        }
        let checkpoints = self.nodes[node].shards.iter().find_map(|shard| {
            let number = replicas_of(shard)
                .map(|it| it.log().checkpoint_file())
                .max()
                .filter(|it| *it > 0)?;
            let name = shard.config().shard_name();
            Some(format!("journal/{name}.checkpoints{}", number % 2))
        });
        if let Some(file) = checkpoints {
            require!(
                refusal(&file, 0).is_some_and(|it| it.starts_with(&file)),
                "refusal",
                "a start accepts a wrong bit in {file}"
            );
            self.findings.count("checkpoint-rot-refused");
        }
        Ok(())
    }

    /// Checks that a start deletes no segment when its metadata journal is older than the topics.
    fn check_old_metadata(&mut self, node: usize) -> Verdict {
        let Some(bytes) = self.nodes[node].first_journal.clone() else {
            return Ok(());
        };
        let mut disk = self.nodes[node].disk.clone();
        disk.lose(METADATA_JOURNAL);
        disk.put(METADATA_JOURNAL, bytes);
        let mut restarted = self.restart_alone(node, disk);
        let serves = restarted.serve(|it| it.shards.iter().all(Shard::is_ready));
        self.findings.count_if("old-metadata-served", serves);
        let logs = self.nodes[node].topic_replicas().map(Replica::log);
        for log in logs.filter(|it| self.keeps_all(it.id())) {
            for path in log.segments().iter().map(|it| log.segment_path(it.name())) {
                require!(
                    restarted.disk.has(&path) || restarted.disk.has(&format!("{path}{SET_ASIDE}")),
                    "deleted-by-absence",
                    "a start on older metadata removes {path}"
                );
            }
        }
        Ok(())
    }

    fn keeps_all(&self, id: PartitionId) -> bool {
        let workload = &self.plan.workload;
        let name = self.monitor.name_of(id);
        name == workload.first_topic() && !workload.is_trimmed(name) && !workload.is_compacted(name)
    }

    /// Starts the node as the only one of its cluster, as `seedlog recover` does.
    fn restart_alone(&self, node: usize, mut disk: SimDisk) -> Restarted {
        let restarted = self.restart_on(node, disk.clone());
        match self.take_over(node, &restarted, &mut disk, &[]) {
            Ok(()) => self.restart_on(node, disk),
            Err(_) => restarted,
        }
    }

    /// Checks that a fetch fails only for the damaged offsets, and returns the committed batches for all others.
    fn check_damaged_range(&mut self, node: usize, draw: &mut Choices) -> Verdict {
        let log = self.nodes[node]
            .topic_replicas()
            .map(Replica::log)
            .find(|it| self.keeps_all(it.id()) && it.tail_start() > 0);
        let damage_kind = DamageKind::draw(draw);
        let Some(damage) = log.and_then(|it| {
            let offset = draw.below(it.tail_start() as u64) as i64;
            FileDamage::at(&self.nodes[node], it.id(), offset, damage_kind, draw)
        }) else {
            return Ok(());
        };
        let id = damage.id;
        let mut disk = self.nodes[node].disk.clone();
        damage.apply(&mut disk);
        let mut restarted = self.restart_alone(node, disk);
        let end = self.monitor.commits[&id].end;
        let leads = |it: &Restarted| {
            let replica = it.replica(id);
            it.shards.iter().all(Shard::is_ready)
                && replica.is_some_and(|it| it.leader_epoch() >= 0 && it.high_watermark() == end)
        };
        // A start may find the batches in its journal, and a node that was the only voter cannot take over.
        let is_listed = restarted
            .replica(id)
            .is_some_and(|it| it.log().tail_start() >= damage.reach.end);
        if !is_listed || !restarted.serve(leads) {
            return Ok(());
        }
        self.findings.count("only-copy-damaged");
        restarted.give(self.accept(0, CONN, node));
        // This copy has no remote store.
        let start = restarted.replica(id).map_or(0, |it| it.log().start());
        let near = (damage.reach.start - 4).max(start)..damage.reach.end + 4;
        let near = self.monitor.commits[&id].overlapping(near);
        let near = near.filter(|(header, _)| header.base_offset >= start);
        for offset in Vec::from_iter(near.map(|(header, _)| header.base_offset)) {
            let request = Route {
                id,
                ..Route::default()
            }
            .fetch(offset, 8_000);
            let Some(Response::Fetch(response)) = restarted.send(Request::Fetch(request)) else {
                return Err(("hung-call", format!("a fetch of {id:?} gets no response")));
            };
            let response = &response.topics[0].partitions[0];
            if response.error == ErrorCode::KafkaStorageError && damage.reach.contains(&offset) {
                continue;
            }
            require!(
                response.bytes() > 0,
                "storage-error",
                "offset {offset} gets no records and {}, with {}",
                response.error.name(),
                damage.words()
            );
            let end = records_of(&response.records)?.1;
            let batches = records::batches(response.records.concat().into()).unwrap_or_default();
            self.check_contents(id, offset..end.max(offset + 1), &batches, Source::File)?;
        }
        // A fetch does not need every field of an index entry, but a lookup by timestamp trusts them.
        let log = restarted.replica(id).map(Replica::log);
        let wrong = log
            .filter(|_| damage_kind == DamageKind::FlipRow)
            .and_then(|it| wrong_entry(it, it.segment_at(damage.offsets.start)?, &restarted.disk));
        wrong.map_or(Ok(()), |text| Err(("rows", text)))
    }
}
