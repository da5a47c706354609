//! The clients' view of transactions: the writes of each one, and whether it has committed.
//!
//! An EndTxn response, a reader and a marker each show the outcome of a transaction. All of them must agree.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::PartitionId;

use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Findings, Verdict, require};

/// A record or a group offset that a transaction has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Written {
    /// The record of this number.
    Record(usize),
    /// The offset of one TxnOffsetCommit, which has this number as its metadata.
    Offset(usize),
}

/// The source of evidence for a transaction's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// The coordinator, in its response to EndTxn.
    Coordinator,
    /// A read_committed reader, which has delivered or dropped a record.
    Reader,
    /// A committed marker.
    Marker,
}

impl Witness {
    fn name(self) -> &'static str {
        match self {
            Witness::Coordinator => "its coordinator",
            Witness::Reader => "a read_committed consumer",
            Witness::Marker => "a marker",
        }
    }
}

/// A record that a copier has read: the copier's group, and the record's partition and offset.
pub type Input = (&'static str, PartitionId, i64);

#[derive(Clone, Debug, Default)]
pub struct Transaction {
    /// The transactional id.
    pub id: String,
    /// The coordinator's partition of `__transaction_state`.
    pub home: PartitionId,
    pub is_commit_sent: bool,
    /// Whether this transaction is still open, and began after an EndTxn of the same epoch was held.
    pub follows_held_end: bool,
    /// Whether the coordinator has also reloaded since. It then knows no connections, and may accept the held EndTxn.
    pub is_exposed: bool,
    /// The offset that a copier commits in this transaction, which follows the last input that it has read.
    pub consumed_to: Option<Input>,
    outcome: Option<(bool, Witness)>,
    /// The partition and offset of the first write whose outcome a witness has shown.
    first_witnessed: Option<(PartitionId, i64)>,
}

#[derive(Clone, Debug, Default)]
pub struct Write {
    transaction: usize,
    /// Whether the request is held. Unless a retry is acknowledged, it may join a later transaction of its epoch.
    pub is_held: bool,
    pub is_acknowledged: bool,
    /// The input record, if this write is a copier's copy.
    pub input: Option<Input>,
    /// Whether the write is committed, once a reader or a marker has shown its outcome.
    fate: Option<bool>,
}

/// The InitProducerId requests of one transactional id.
#[derive(Clone, Copy, Debug, Default)]
pub struct Inits {
    pub sent: u64,
    /// The number of requests without a response, which may fence a producer at any time.
    pub open: u64,
}

/// The combined knowledge of all transactional clients.
#[derive(Clone, Debug, Default)]
pub struct Outcomes {
    pub transactions: Vec<Transaction>,
    pub writes: BTreeMap<Written, Write>,
    pub inits: BTreeMap<String, Inits>,
    /// The number of the client process that got each producer id and epoch.
    owners: BTreeMap<(i64, i16), u64>,
    /// The transactional id of each producer id.
    pub ids: BTreeMap<i64, String>,
    /// The transactional ids whose coordinator has reported a timeout since it gave out their last epoch.
    pub timed_out: BTreeSet<String>,
    /// The records whose transactions a failed check is about, the earlier observation first.
    pub disputed: Vec<(PartitionId, i64)>,
    processes: u64,
}

fn word(is_commit: bool) -> &'static str {
    if is_commit { "committed" } else { "aborted" }
}

impl Outcomes {
    pub fn new_process(&mut self) -> u64 {
        self.processes += 1;
        self.processes
    }

    /// Returns the number of a new transaction.
    pub fn begin(&mut self, id: &str, home: PartitionId) -> usize {
        self.transactions.push(Transaction {
            id: id.into(),
            home,
            ..Transaction::default()
        });
        self.transactions.len() - 1
    }

    pub fn write(&mut self, written: Written, transaction: usize) -> &mut Write {
        let write = self.writes.entry(written).or_default();
        write.transaction = transaction;
        write
    }

    /// Records that `owner` got this producer id and epoch. Checks that it is their only owner, and can be fenced.
    pub fn issued(&mut self, pair: (i64, i16), owner: u64, epoch_max: u64) -> Verdict {
        let (producer, epoch) = pair;
        require!(
            (0..epoch_max as i64).contains(&epoch.into()),
            "fencing",
            "producer {producer} gets epoch {epoch}, and no epoch would be left to fence it"
        );
        require!(
            *self.owners.entry(pair).or_insert(owner) == owner,
            "fencing",
            "two producers have got epoch {epoch} of producer id {producer}"
        );
        Ok(())
    }

    /// Records that this coordinator partition has a new leader, which reloads its transactions.
    pub fn note_load(&mut self, home: PartitionId) {
        for it in self.transactions.iter_mut().filter(|it| it.home == home) {
            it.is_exposed |= it.follows_held_end;
        }
    }

    /// Checks a witness's outcome of a transaction against the known one. `what` describes the evidence.
    pub fn decide(
        &mut self,
        number: usize,
        (is_commit, witness): (bool, Witness),
        what: impl FnOnce() -> String,
        findings: &mut Findings,
    ) -> Verdict {
        let transaction = &mut self.transactions[number];
        let known = *transaction.outcome.get_or_insert((is_commit, witness));
        let is_unasked = is_commit && !transaction.is_commit_sent;
        if known.0 == is_commit && !is_unasked {
            return Ok(());
        }
        if findings.excuses(Excuse::LateEnd, transaction.is_exposed) {
            return Ok(());
        }
        let before = if is_unasked {
            "its producer has not asked for a commit".into()
        } else {
            format!("{} has said that it is {}", known.1.name(), word(known.0))
        };
        let text = format!(
            "{} in transaction {number} of {} is {} according to {}, but {before}",
            what(),
            transaction.id,
            word(is_commit),
            witness.name()
        );
        self.disputed.extend(transaction.first_witnessed);
        Err((rule_of(is_commit, witness), text))
    }

    /// Checks a witness's outcome of the write at this offset. Records outside transactions are always committed.
    pub fn observe(
        &mut self,
        (written, id, offset): (Written, PartitionId, i64),
        (is_commit, witness): (bool, Witness),
        findings: &mut Findings,
    ) -> Verdict {
        let what = || format!("{id:?}: offset {offset}");
        let write = self.writes.get_mut(&written);
        let before = write.as_ref().map_or(Some(true), |it| it.fate);
        if before == Some(!is_commit) {
            let now = word(is_commit);
            let before = word(!is_commit);
            let text = format!(
                "{} is {now} according to {}, but was {before}",
                what(),
                witness.name()
            );
            self.disputed.push((id, offset));
            return Err((rule_of(is_commit, witness), text));
        }
        let Some(write) = write.filter(|it| it.fate.is_none()) else {
            return Ok(());
        };
        write.fate = Some(is_commit);
        // An abandoned TxnOffsetCommit may arrive after the commit. The next InitProducerId then aborts it.
        let may_be_late = write.is_held || (matches!(written, Written::Offset(_)) && !is_commit);
        if findings.excuses(Excuse::LateWrite, may_be_late && !write.is_acknowledged) {
            return Ok(());
        }
        let number = write.transaction;
        self.decide(number, (is_commit, witness), what, findings)
            .inspect_err(|_| self.disputed.push((id, offset)))?;
        self.transactions[number]
            .first_witnessed
            .get_or_insert((id, offset));
        Ok(())
    }

    /// Whether this write is committed, or `None` if no witness has shown its outcome.
    pub fn outcome_of(&self, written: Written) -> Option<bool> {
        let Some(write) = self.writes.get(&written) else {
            return Some(true);
        };
        let transaction = &self.transactions[write.transaction];
        let is_bound = write.is_acknowledged && !transaction.is_exposed;
        let outcome = transaction.outcome.filter(|_| is_bound);
        write.fate.or(outcome.map(|it| it.0))
    }

    /// Returns each input that may have a committed copy, with the number of its copies that are known to be committed.
    pub fn copies(&self) -> BTreeMap<Input, u64> {
        let mut copies = BTreeMap::new();
        for (written, write) in &self.writes {
            let outcome = self.outcome_of(*written);
            let may_commit = self.transactions[write.transaction].is_commit_sent;
            if let Some(input) = write.input.filter(|_| outcome.unwrap_or(may_commit)) {
                *copies.entry(input).or_default() += u64::from(outcome == Some(true));
            }
        }
        copies
    }

    /// Returns the highest offset that a committed transaction has consumed, by group and partition.
    pub fn consumed(&self) -> BTreeMap<(&'static str, PartitionId), i64> {
        let all = self.transactions.iter();
        let committed = all.filter(|it| it.outcome.is_some_and(|it| it.0));
        let mut ends = BTreeMap::new();
        for (group, id, to) in committed.filter_map(|it| it.consumed_to) {
            let end = ends.entry((group, id)).or_default();
            *end = to.max(*end);
        }
        ends
    }

    /// Returns a committed transaction with an acknowledged group offset that no marker has ended.
    pub fn unmarked_offset(&self) -> Option<usize> {
        self.writes.iter().find_map(|(written, write)| {
            let is_missing = write.fate.is_none() && self.outcome_of(*written) == Some(true);
            (matches!(written, Written::Offset(_)) && is_missing).then_some(write.transaction)
        })
    }
}

fn rule_of(is_commit: bool, witness: Witness) -> &'static str {
    match (witness, is_commit) {
        (Witness::Reader, true) => "aborted-read",
        (Witness::Reader, false) => "hidden-commit",
        _ => "atomicity",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rule that breaks if one transaction's two records are `seen` like this, after `doctor` has run.
    fn rule(seen: [(bool, Witness); 2], doctor: impl Fn(&mut Outcomes)) -> Option<&'static str> {
        let mut outcomes = Outcomes::default();
        let id = PartitionId::default();
        let number = outcomes.begin("a", id);
        outcomes.transactions[number].is_commit_sent = true;
        let records = [0, 1].map(Written::Record);
        records
            .iter()
            .for_each(|it| _ = outcomes.write(*it, number));
        doctor(&mut outcomes);
        let mut all = records.into_iter().zip(seen);
        let verdict = all.try_for_each(|(it, seen)| {
            outcomes.observe((it, id, 0), seen, &mut Findings::default())
        });
        verdict.err().map(|it| it.0)
    }

    const TORN: [(bool, Witness); 2] = [(true, Witness::Marker), (false, Witness::Marker)];

    #[test]
    fn witnesses_that_disagree_are_rejected() {
        use Witness::{Marker, Reader};
        for (seen, broken) in [
            ([(true, Marker), (true, Reader)], None),
            ([(false, Marker), (false, Reader)], None),
            (TORN, Some("atomicity")),
            ([(false, Marker), (true, Reader)], Some("aborted-read")),
            ([(true, Marker), (false, Reader)], Some("hidden-commit")),
        ] {
            assert_eq!(rule(seen, |_| {}), broken, "{seen:?}");
        }
        let still_open = |it: &mut Outcomes| it.transactions[0].is_commit_sent = false;
        assert_eq!(rule([(true, Reader); 2], still_open), Some("aborted-read"));
    }

    #[test]
    fn only_a_held_request_excuses_a_torn_transaction() {
        let home = PartitionId::default();
        let broken = Some("atomicity");
        let hold_end = |it: &mut Outcomes| it.transactions[0].follows_held_end = true;
        assert_eq!(rule(TORN, hold_end), broken);
        assert_eq!(rule(TORN, |it| it.note_load(home)), broken);
        let hold_and_load = |it: &mut Outcomes| {
            hold_end(it);
            it.note_load(home);
        };
        assert_eq!(rule(TORN, hold_and_load), None);
        for (is_acknowledged, expected) in [(false, None), (true, broken)] {
            let hold_write = |it: &mut Outcomes| {
                let write = it.write(Written::Record(1), 0);
                (write.is_held, write.is_acknowledged) = (true, is_acknowledged);
            };
            assert_eq!(rule(TORN, hold_write), expected);
        }
    }

    #[test]
    fn an_epoch_has_one_owner_and_is_not_the_last() {
        let mut outcomes = Outcomes::default();
        let issued = [((7, 3), 1), ((7, 3), 1), ((7, 3), 2), ((7, 4), 2)];
        let holds = issued.map(|(pair, owner)| outcomes.issued(pair, owner, 4).is_ok());
        assert_eq!(holds, [true, true, false, false]);
    }
}
