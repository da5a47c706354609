//! Replays the committed records of the two internal topics. A coordinator's state must equal that replay, whether it
//! has decided the records itself or has loaded them from a compacted log.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_core::group::{self, Groups, ShareRecord};
use seedlog_core::ids::PartitionId;
use seedlog_core::shard::Shard;
use seedlog_core::transaction::{self, TransactionState, TransactionValue, Transactions};

use super::partition::LogTransactions;
use crate::cluster::check::commits::Commits;
use crate::cluster::check::groups::group_records;
use crate::cluster::check::versions::Versions;
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::plan::Cue;

#[derive(Clone, Debug, Default)]
pub struct Ledgers {
    transactions: BTreeMap<PartitionId, Transactions>,
    /// The value of each transactional id after each of its records, by the offset of that record.
    pub versions: BTreeMap<String, Versions<i64, Option<TransactionValue>>>,
    /// The groups of each partition, replayed up to an offset below which no transaction is open.
    groups: BTreeMap<PartitionId, (i64, Groups)>,
}

/// Whether the transaction is ongoing or prepared.
pub fn is_unfinished(value: &TransactionValue) -> bool {
    use TransactionState::*;
    matches!(value.state, Ongoing | PrepareCommit | PrepareAbort)
}

/// Applies the committed records of these batches in the order of their offsets, so that the higher offset wins.
fn replay<'a>(
    groups: &mut Groups,
    batches: impl Iterator<Item = (&'a i64, &'a (BatchHeader, Bytes))>,
    fold: &LogTransactions,
) -> Verdict {
    for (base, (header, body)) in batches.filter(|(_, (header, _))| !header.is_control()) {
        let records: Vec<group::Record> = group_records(header, body)?;
        for it in records_in(header, body)? {
            let record = ShareRecord::decode(&it.key.unwrap_or_default(), it.value.as_deref());
            record.iter().for_each(|it| groups.apply_share(it));
        }
        match fold.outcome_of(*base) {
            Some(true) => records.iter().for_each(|it| groups.apply(it)),
            Some(false) => {}
            None => records
                .iter()
                .for_each(|it| groups.apply_pending(header.producer_id, it)),
        }
    }
    Ok(())
}

impl Ledgers {
    /// Applies the next batch of `__transaction_state`. Returns the fault cue for its last record.
    pub fn take(
        &mut self,
        id: PartitionId,
        (header, body): &(BatchHeader, Bytes),
    ) -> Result<Option<Cue>, Violation> {
        let transactions = self.transactions.entry(id).or_default();
        let mut cue = None;
        for stored in records_in(header, body)? {
            let key = stored.key.unwrap_or_default();
            let record = transaction::Record::decode(&key, stored.value.as_deref());
            let record = record.map_err(|it| ("garbled", it.0.to_string()))?;
            transactions.apply(stored.offset, &record);
            let versions = self.versions.entry(record.id.to_string()).or_default();
            versions.push(stored.offset, record.value.as_deref().cloned());
            cue = match record.value.as_ref().map(|it| it.state) {
                Some(TransactionState::Ongoing) => Some(Cue::Adds),
                Some(TransactionState::PrepareCommit | TransactionState::PrepareAbort) => {
                    Some(Cue::Prepares)
                }
                _ => None,
            };
        }
        Ok(cue)
    }

    pub fn ids(&self) -> impl Iterator<Item = &str> {
        let all = self.transactions.values().flat_map(Transactions::all);
        all.map(|(id, _)| id)
    }

    /// Returns each ongoing or prepared transaction, with its transactional id.
    pub fn unfinished(&self) -> impl Iterator<Item = (&str, &TransactionValue)> {
        let all = self.transactions.values().flat_map(Transactions::all);
        all.filter(|(_, value)| is_unfinished(value))
    }

    /// Compares this shard's coordinator of a partition with the replay. Its log must end at the last committed batch.
    ///
    /// Returns whether there was anything to compare.
    pub fn compare(
        &mut self,
        shard: &Shard,
        id: PartitionId,
        commits: &Commits,
        fold: &LogTransactions,
    ) -> Result<bool, Violation> {
        if let Some(live) = shard.durable_transactions(id) {
            let replayed = self.transactions.entry(id).or_default();
            require!(
                live.all().eq(replayed.all()),
                "replay",
                "the coordinator of {id:?} differs from its records up to offset {}",
                fold.end
            );
            return Ok(true);
        }
        let Some(live) = shard.durable_groups(id) else {
            return Ok(false);
        };
        let (from, groups) = self.groups.entry(id).or_default();
        let stable = fold.stable_at(fold.end);
        replay(groups, commits.batches.range(*from..stable), fold)?;
        *from = stable;
        let mut replayed = groups.clone();
        replay(&mut replayed, commits.batches.range(stable..fold.end), fold)?;
        require!(
            *live == replayed,
            "replay",
            "the coordinator of {id:?} differs from its records up to offset {}",
            fold.end
        );
        Ok(true)
    }
}
