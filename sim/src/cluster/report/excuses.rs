//! Every exception to a rule. Each has a counter, a reason, and a planted bug that it must not hide.

use super::findings::Findings;

macro_rules! excuses {
    ($($variant:ident = $counter:literal, $bug:ident, $reason:literal;)*) => {
        #[derive(Clone, Copy, Debug)]
        pub enum Excuse {
            $(#[doc = $reason] $variant,)*
        }

        impl Excuse {
            fn counter(self) -> &'static str {
                match self {
                    $(Excuse::$variant => $counter,)*
                }
            }
        }

        #[cfg(test)]
        const TABLE: &[(&str, &str, seedlog_core::planted::Bug)] =
            &[$(($counter, $reason, seedlog_core::planted::Bug::$bug),)*];
    };
}

excuses! {
    FormerLeader = "stale-refusal", NoReadLease,
        "A former leader or coordinator answers by its own log until its lease ends.";
    BeganAnew = "began-anew", StartForgetsProducers,
        "A replica that began at its leader's log start cannot recognise the retry of a batch below it.";
    UnknownProducer = "unknown-producer", UnknownProducerMustStartAtZero,
        "A sound leader asks again for a batch whose predecessor is not in its log.";
    PoolFull = "pool-full", UnansweredRequestLeaksMemory,
        "A sound broker refuses, delays or shortens a request, or closes a starved connection, while its memory pool is full. A group's timeouts stand still for that time.";
    DeletionWithElr = "deletion-with-elr", DeleteRecordsBeforeSync,
        "DeleteRecords does not wait for a replica in the ELR, which may lead later with its old log start.";
    UnsyncedGeneration = "unsynced-generation", DeleteOffsetsOfSubscribedTopic,
        "No record holds a classic group's subscriptions during a rebalance, so its offsets may be removed then.";
    SetAside = "set-aside", FailedPassLeavesFiles,
        "A start sets aside a file that it cannot tell from a foreign segment, after damage, a torn write or a failed scan.";
    LateWrite = "late-write-joined", BatchOpensWithoutGrant,
        "An unacknowledged write may join a later transaction of its epoch: a held v1 request, or a TxnOffsetCommit that then aborts.";
    LateEnd = "late-end-taken", EndTxnFromAnyConnection,
        "A held v1 EndTxn may end a later transaction of its epoch, if the coordinator has changed meanwhile.";
    ClockSkew = "clock-skew", TrustProducerTimestamps,
        "Retention may delete a record early, by as much as the clocks of this run have differed.";
    ResetUnnoticed = "reset-unnoticed", SaveIgnoresVersion,
        "A leader learns of an operator's change of a queue when its save is refused, and fails the requests that wait for that save.";
    LossyLog = "lossy-log", QueueIgnoresUncleanElection,
        "A partition that has had an unclean election is judged only by its clients and at the end.";
}

impl Findings {
    /// Returns `applies`, and counts the excuse if it does.
    pub(crate) fn excuses(&mut self, excuse: Excuse, applies: bool) -> bool {
        self.count_excuses(excuse, applies.into());
        applies
    }

    pub(crate) fn count_excuses(&mut self, excuse: Excuse, count: u64) {
        self.count_many(excuse.counter(), count);
    }
}

#[cfg(test)]
mod tests {
    use super::TABLE;
    use crate::cluster::planted;

    #[test]
    fn the_manual_lists_each_excuse_with_a_bug_that_seeds_must_find() {
        let manual = include_str!("../../../../docs/simulation.md");
        assert!(TABLE.len() <= 12);
        for (counter, reason, bug) in TABLE {
            let row = format!("| `{counter}` | {reason} | `{bug:?}` |");
            assert!(manual.contains(&row), "{row}");
            assert!(
                planted::all().iter().any(|it| it.bug == bug.number()),
                "{bug:?}"
            );
        }
    }
}
