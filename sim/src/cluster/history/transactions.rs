//! Judges the responses that a read_committed consumer gets, and checks that the copiers copy exactly once.

use std::collections::BTreeSet;

use seedlog_core::api::PartitionFetched;
use seedlog_core::ids::PartitionId;
use seedlog_net::records::Record;

use super::outcomes::{Witness, Written};
use super::{History, batches_of, is_commit_marker, written};
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Findings, Verdict, Violation, require};
use crate::cluster::scenario::workload::Workload;

/// Returns each data record of a response, and whether a consumer delivers it.
///
/// Like Kafka's clients, this uses only the response. A producer's batches are dropped from the first offset of an
/// aborted transaction up to the producer's next abort marker.
pub fn delivered(response: &PartitionFetched) -> Result<Vec<(Record, bool)>, Violation> {
    let mut listed = Vec::from_iter(response.aborted.iter().flatten());
    let mut aborting = BTreeSet::new();
    let mut found = Vec::new();
    for (header, records) in batches_of(&response.records)? {
        let begun = listed.extract_if(.., |it| it.first_offset <= header.last_offset());
        aborting.extend(begun.map(|it| it.producer_id));
        if !header.is_control() {
            let is_dropped = header.is_transactional() && aborting.contains(&header.producer_id);
            found.extend(records.into_iter().map(|it| (it, !is_dropped)));
        } else if !is_commit_marker(&header, &records)? {
            aborting.remove(&header.producer_id);
        }
    }
    Ok(found)
}

impl History {
    /// Judges a read_committed response to a fetch from this offset, and returns the records that it delivers.
    pub fn read_committed(
        &mut self,
        id: PartitionId,
        from: i64,
        response: &PartitionFetched,
        findings: &mut Findings,
    ) -> Result<Vec<Record>, Violation> {
        let stable = response.last_stable_offset;
        require!(
            stable <= response.high_watermark,
            "stable-offset",
            "{id:?} is stable up to {stable}, beyond its high watermark {}",
            response.high_watermark
        );
        self.observe_stable_offset(id, stable);
        let mut delivered = Vec::new();
        for (record, is_delivered) in self::delivered(response)? {
            let offset = record.offset;
            self.outcomes
                .disputed
                .extend((offset >= stable).then_some((id, offset)));
            require!(
                offset < stable,
                "aborted-read",
                "{id:?}: a read_committed fetch returns offset {offset}, and the last stable offset is {stable}"
            );
            if offset < from {
                continue;
            }
            let what = written(&record);
            let seen = (is_delivered, Witness::Reader);
            let verdict = self.outcomes.observe((what, id, offset), seen, findings);
            self.contradicted
                .unless(verdict.is_ok(), || Fact::record(id, offset));
            verdict?;
            if is_delivered {
                delivered.push(record)
            } else {
                findings.count("aborted-dropped")
            }
        }
        Ok(delivered)
    }

    /// Checks that no input has two committed copies, and that each committed input below its group's offset has one.
    pub fn is_copied_once(&self, workload: &Workload) -> Verdict {
        let copies = self.outcomes.copies();
        for ((group, id, offset), count) in &copies {
            require!(
                *count <= 1,
                "exactly-once",
                "{id:?}: group {group} has committed {count} copies of offset {offset}"
            );
        }
        let compacts = workload.is_compacted(workload.first_topic());
        for ((group, id), end) in self.outcomes.consumed() {
            let log = &self.logs[&id];
            for (offset, number) in log.numbers.range(log.requested_start.min(end)..end) {
                let write = self.outcomes.writes.get(&Written::Record(*number));
                let is_input = self.is_committed(*number)
                    && write.is_none_or(|it| it.input.is_none())
                    && !(compacts && log.skipped.contains(offset));
                require!(
                    !is_input || copies.contains_key(&(group, id, *offset)),
                    "exactly-once",
                    "{id:?}: group {group} has committed offset {end}, and no copy of offset {offset}"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_with_two_copies_or_none_is_rejected() {
        let rules = [0, 1, 2].map(|copies| {
            let mut history = History::default();
            let id = PartitionId::default();
            let input = history.record(id, 0, 20, 0);
            assert_eq!(history.observe(id, &input), Ok(()));
            let outcomes = &mut history.outcomes;
            let number = outcomes.begin("copier", id);
            outcomes.transactions[number].is_commit_sent = true;
            outcomes.transactions[number].consumed_to = Some(("g", id, 1));
            for copy in 1..=copies {
                let write = outcomes.write(Written::Record(copy), number);
                (write.input, write.is_acknowledged) = (Some(("g", id, 0)), true);
            }
            let commit = (true, Witness::Coordinator);
            let decided = outcomes.decide(number, commit, String::new, &mut Findings::default());
            let verdict = decided.and(history.is_copied_once(&Workload::default()));
            verdict.err().map(|it| it.0)
        });
        assert_eq!(rules, [Some("exactly-once"), None, Some("exactly-once")]);
    }
}
