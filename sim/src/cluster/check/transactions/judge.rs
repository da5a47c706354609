//! Checks the rules of transactions that need the brokers' internal state.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_core::group::Change;
use seedlog_core::ids::PartitionId;
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::ledgers::Ledgers;
use super::partition::LogTransactions;
use crate::cluster::check::commits::Commits;
use crate::cluster::check::groups::group_records;
use crate::cluster::check::monitor::Monitor;
use crate::cluster::history::outcomes::{Outcomes, Witness, Written};
use crate::cluster::history::{is_commit_marker, records_in, written};
use crate::cluster::report::findings::{Findings, Verdict, Violation, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Cue;
use crate::cluster::scenario::workload::UNCLEAN;
use crate::cluster::world::node::ShardAddress;

/// The offsets of a replica when it was last inspected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Seen {
    start: i64,
    stable: i64,
    watermark: i64,
}

impl fmt::Display for Seen {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "last stable offset {} (log start {}, high watermark {})",
            self.stable, self.start, self.watermark
        )
    }
}

#[derive(Clone, Debug, Default)]
pub struct Judge {
    folds: BTreeMap<PartitionId, LogTransactions>,
    pub ledgers: Ledgers,
    /// The writes that markers have ended, each with its place and whether it is committed. `report_outcomes` drains them.
    marked: Vec<((Written, PartitionId, i64), bool)>,
    /// The highest epoch that InitProducerId has returned, by producer id.
    least_epochs: BTreeMap<i64, i16>,
    /// The last offsets of each replica, by node, incarnation and partition.
    replicas: BTreeMap<(usize, u64, PartitionId), Seen>,
    /// The leader epoch and the log end offset at which a coordinator's state was last compared, by the same key.
    compared: BTreeMap<(usize, u64, PartitionId), (i32, i64)>,
}

/// Returns the records or group offsets that a transactional batch writes, each with its log offset.
fn writes_in(
    (header, body): &(BatchHeader, Bytes),
    is_of_groups: bool,
) -> Result<Vec<(Written, i64)>, Violation> {
    if !is_of_groups {
        let records = records_in(header, body)?;
        return Ok(records.iter().map(|it| (written(it), it.offset)).collect());
    }
    let mut writes = Vec::new();
    for record in group_records(header, body)? {
        let number = match record.change {
            Change::Offset(_, _, Some(value)) => value.metadata.parse().ok(),
            _ => None,
        };
        let text = || format!("{} has no client's offset", header.words());
        let number = number.ok_or_else(|| ("never-sent", text()))?;
        writes.push((Written::Offset(number), header.base_offset));
    }
    Ok(writes)
}

impl Judge {
    /// Returns the transactions in this partition's committed batches.
    pub fn fold(&self, id: PartitionId) -> Option<&LogTransactions> {
        self.folds.get(&id)
    }

    /// Checks the replicas that a shard's turn has changed, and its coordinators.
    pub fn look(
        &mut self,
        place: ShardAddress,
        shard: &Shard,
        monitor: &Monitor,
        findings: &mut Findings,
    ) -> Verdict {
        if monitor.changed.is_empty() {
            return Ok(());
        }
        self.none_hangs(monitor)?;
        let replicas = shard.replicas().filter(|_| shard.has_recovered());
        for replica in replicas.filter(|it| monitor.changed.contains(&it.log().id())) {
            let id = replica.log().id();
            // A replica that has just started does not know its topic's configs yet.
            self.look_at_replica(place, replica, monitor.compacts(id))?;
            self.compare_ledger(place, shard, replica, &monitor.commits[&id], findings)?;
        }
        Ok(())
    }

    /// Passes the markers' outcomes to the clients' history, which checks them.
    pub fn report_outcomes(&mut self, outcomes: &mut Outcomes, findings: &mut Findings) -> Verdict {
        let mut marked = self.marked.drain(..);
        marked.try_for_each(|(what, outcome)| {
            outcomes.observe(what, (outcome, Witness::Marker), findings)
        })
    }

    /// Replays the batches that this partition has committed since the last call.
    pub fn catch_up(&mut self, id: PartitionId, monitor: &mut Monitor) -> Verdict {
        let fold = self.folds.entry(id).or_default();
        let commits = monitor.commits.get(&id);
        let Some(commits) = commits.filter(|it| it.end > fold.end) else {
            return Ok(());
        };
        let name = monitor.names.get(&id.topic).map_or("", String::as_str);
        let state = monitor.newest().partition(id);
        let has_one_replica = state.is_some_and(|it| it.replicas.len() == 1);
        for (_, batch) in commits.batches.range(fold.end..commits.end) {
            let (header, body) = batch;
            let marker = if header.is_control() {
                Some(is_commit_marker(header, &records_in(header, body)?)?)
            } else {
                None
            };
            let least = self.least_epochs.get(&header.producer_id);
            require!(
                marker.is_some() || least.is_none_or(|it| header.producer_epoch >= *it),
                "fencing",
                "{id:?}: offset {} is committed with epoch {} of producer {}, after InitProducerId has returned epoch {}",
                header.base_offset,
                header.producer_epoch,
                header.producer_id,
                least.unwrap_or(&0)
            );
            let ended = fold.take(header, marker);
            // The producer of the topic with unclean elections judges its own transactions.
            for base in ended.into_iter().filter(|_| name != UNCLEAN) {
                let writes = writes_in(&commits.batches[&base], name == OFFSETS_TOPIC)?;
                let marked = |(what, offset)| ((what, id, offset), marker == Some(true));
                self.marked.extend(writes.into_iter().map(marked));
            }
            if marker.is_some() {
                monitor.cues.push(Cue::Marks);
            } else if header.is_transactional() && has_one_replica {
                monitor.cues.push(Cue::WritesUnreplicated);
            }
            if name == TRANSACTIONS_TOPIC {
                monitor.cues.extend(self.ledgers.take(id, batch)?);
            }
        }
        Ok(())
    }

    /// Returns the partition, the producer id and the first offset of each open transaction in an existing partition.
    fn open<'a>(
        &'a self,
        monitor: &'a Monitor,
    ) -> impl Iterator<Item = (PartitionId, i64, i64)> + 'a {
        let folds = self.folds.iter().filter(|(id, fold)| {
            !fold.open.is_empty()
                && monitor.newest().partition(**id).is_some()
                && !monitor.lossy.contains(id)
        });
        folds.flat_map(|(id, fold)| {
            let open = fold.open.iter();
            open.map(|(producer, bases)| (*id, *producer, bases[0]))
        })
    }

    /// Checks that each transaction that is open in a partition has a coordinator that will end it there.
    fn none_hangs(&self, monitor: &Monitor) -> Verdict {
        for (id, producer, first) in self.open(monitor) {
            let mut unfinished = self.ledgers.unfinished().map(|(_, value)| value);
            let is_known = unfinished
                .any(|it| it.producer_id == producer && it.partitions().any(|it| it == id));
            require!(
                is_known,
                "hanging-transaction",
                "{id:?}: producer {producer} has a transaction open from offset {first}, and no coordinator's record has it"
            );
        }
        Ok(())
    }

    /// Checks that no transaction is left unfinished, in a partition or at a coordinator.
    pub fn all_have_ended(&self, monitor: &Monitor) -> Verdict {
        if let Some((id, producer, first)) = self.open(monitor).next() {
            let text = format!("{id:?}: no marker ends offset {first} of producer {producer}");
            return Err(("hanging-transaction", text));
        }
        if let Some((name, it)) = self.ledgers.unfinished().next() {
            let producer = it.producer_id;
            let text = format!("{name}, producer {producer}, is not complete at its coordinator");
            return Err(("hanging-transaction", text));
        }
        Ok(())
    }

    fn look_at_replica(
        &mut self,
        place: ShardAddress,
        replica: &Replica,
        compacts: bool,
    ) -> Verdict {
        let log = replica.log();
        let node = place.node;
        let seen = Seen {
            start: log.start().max(log.pending_start()),
            stable: replica.last_stable_offset(),
            watermark: replica.high_watermark(),
        };
        let id = log.id();
        let fold = &self.folds[&log.id()];
        let before = self.replicas.insert((node, place.life, id), seen);
        if before == Some(seen) || seen.watermark > fold.end {
            return Ok(());
        }
        // A replica that was moved away and back starts with an empty log.
        let before = before.filter(|it| it.watermark <= seen.watermark);
        require!(
            before.is_none_or(|it| it.stable <= seen.stable),
            "stable-offset",
            "{id:?} on n{node} goes back from {} to {seen}",
            before.unwrap_or_default()
        );
        let exact = fold.stable_at(seen.watermark);
        let decided = fold.stable_at(fold.end);
        require!(
            seen.start <= decided,
            "stable-offset",
            "{id:?} on n{node} starts at {}, and a transaction is open from {decided}",
            seen.start
        );
        // A follower cannot know of a transaction whose batches are deleted or compacted. All those have ended.
        let most = if compacts {
            decided.min(seen.watermark)
        } else if exact < seen.start {
            fold.stable_from(seen.start, seen.watermark)
        } else {
            exact
        };
        require!(
            (exact.max(log.start())..=most.max(seen.start)).contains(&seen.stable),
            "stable-offset",
            "{id:?} on n{node} has {seen}, and its batches say {exact}"
        );
        Ok(())
    }

    fn compare_ledger(
        &mut self,
        place: ShardAddress,
        shard: &Shard,
        replica: &Replica,
        commits: &Commits,
        findings: &mut Findings,
    ) -> Verdict {
        let id = replica.log().id();
        let state = (replica.leader_epoch(), replica.log().end());
        let key = (place.node, place.life, id);
        let fold = &self.folds[&id];
        let is_level = state.0 >= 0 && state.1 == fold.end && replica.high_watermark() == fold.end;
        if is_level
            && self.compared.get(&key) != Some(&state)
            && self.ledgers.compare(shard, id, commits, fold)?
        {
            self.compared.insert(key, state);
            findings.count("ledger-replayed");
        }
        Ok(())
    }

    /// Checks that no transaction is open below a last stable offset that a client has received.
    pub fn check_stable(&self, id: PartitionId, offset: i64) -> Verdict {
        let decided = self.folds.get(&id).map_or(0, |it| it.stable_at(it.end));
        require!(
            offset <= decided,
            "stable-offset",
            "{id:?}: a client is told {offset}, and only the offsets below {decided} are decided"
        );
        Ok(())
    }

    /// Records that InitProducerId has returned this epoch, so no batch of an older one may be committed from now on.
    pub fn fence(&mut self, producer: i64, epoch: i16) {
        let least = self.least_epochs.entry(producer).or_default();
        *least = epoch.max(*least);
    }
}
