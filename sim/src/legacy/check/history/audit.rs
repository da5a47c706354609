//! What can be judged only when everything has been read.

use std::collections::BTreeSet;

use seedlog_core::ids::ConnId;

use super::offsets::Known;
use super::{History, Part, Partition};
use crate::cluster::Records;

impl Partition {
    /// The offsets from `start` on that were acknowledged.
    pub(super) fn acked_from(&self, start: i64) -> impl Iterator<Item = i64> + '_ {
        let acked = self.offsets.from(start).filter(|(_, known)| known.acked);
        acked.map(|(offset, _)| offset)
    }
}

impl History {
    /// What has become of the acknowledged records of all partitions.
    pub fn records(&self) -> Records {
        let mut all = Records::default();
        for partition in self.partitions.values() {
            all += partition.audited.unwrap_or_default();
            all.acknowledged += partition.acked_from(0).count() as u64;
        }
        all
    }

    /// A batch that begins with this value was sent on this connection, and is never sent again.
    pub fn sent_on(&mut self, conn: ConnId, part: Part, value: u64) {
        self.part(part)
            .in_order
            .entry(conn)
            .or_default()
            .push(value);
    }

    /// Those of a connection's batches that came stand in the order in which they were sent, acknowledged or not.
    fn judge_order(&mut self, part: Part) {
        let known = self.part(part);
        let wrong = known.in_order.iter().find_map(|(conn, values)| {
            let offsets = values.iter().filter_map(|value| known.offset_of.get(value));
            let (first, next) = offsets
                .clone()
                .zip(offsets.skip(1))
                .find(|(first, next)| first > next)?;
            Some(format!(
                "{part:?}: {conn:?} sent what is at {first} before what is at {next}"
            ))
        });
        if let Some(text) = wrong {
            self.violate("nonmonotonic-send", text);
        }
    }

    /// Nothing failed in this run: what was sent without waiting for an answer (acks 0) is there. Where
    /// records were deleted nobody can tell.
    pub fn all_unanswered_are_there(&mut self) {
        let whole = |(_, part): &(&Part, &Partition)| part.is_whole();
        let mut parts = self.partitions.iter().filter(whole);
        let lost = parts.find_map(|(part, known)| {
            let mut all = known.unanswered.iter();
            let lost = all.find(|value| !known.offset_of.contains_key(value))?;
            Some(format!("{part:?}: {lost} never came"))
        });
        if let Some(text) = lost {
            self.violate("acks-0", text);
        }
    }

    /// The last reader's finding: the log runs from `start` to `end`, and `missing` offsets in it
    /// could not be read for a disk fault the run had placed.
    pub fn audit(
        &mut self,
        part: Part,
        start: i64,
        end: i64,
        found: &BTreeSet<i64>,
        faulty: &BTreeSet<i64>,
    ) {
        self.may_start(part, start);
        self.judge_order(part);
        let partition = self.part(part);
        let mut records = Records::default();
        for offset in partition.acked_from(0) {
            match offset {
                _ if offset < start => records.deleted += 1,
                _ if found.contains(&offset) => records.read_back += 1,
                _ => {
                    records.lost += 1;
                    records.excused += u64::from(faulty.contains(&offset));
                }
            }
        }
        partition.audited = Some(records);
        let max_acked = partition.max_acked;
        let lost = |is: fn(&Known) -> bool| {
            let mut owed = partition.offsets.from(start).filter(|(_, known)| is(known));
            let lost = owed.find(|(at, _)| !found.contains(at) && !faulty.contains(at));
            lost.map(|(offset, known)| (offset, known.value))
        };
        let (acked, seen) = (lost(|known| known.acked), lost(|known| known.seen));
        if let Some((offset, value)) = acked {
            self.violate(
                "lost-write",
                format!("{part:?}@{offset}: {value:?} was acknowledged ({start}..{end})"),
            );
        }
        if let Some((offset, _)) = seen {
            self.violate(
                "unseen",
                format!("{part:?}@{offset}: was read, then gone ({start}..{end})"),
            );
        }
        if end <= max_acked {
            self.violate(
                "lost-write",
                format!("{part:?}: ends at {end}, {max_acked} was acknowledged"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_acknowledged_record_is_counted_once() {
        let mut history = History::default();
        for offset in 0..10 {
            history.part((0, 0)).offsets.of(offset).acked = true;
        }
        let told = history.records().to_string();
        assert!(
            told.ends_with(", 10 not read before the run ended"),
            "{told}"
        );
        history.audit((0, 0), 2, 10, &(2..7).collect(), &[7].into());
        let told = "records: 10 acknowledged, 5 read back, 2 deleted, 3 lost \
                    (1 excused by damaged segments)";
        assert_eq!(history.records().to_string(), told);
    }

    #[test]
    fn batches_of_one_connection_do_not_overtake_each_other() {
        for (stored, broken) in [([1, 3, 4], 0), ([4, 1, 3], 0), ([3, 1, 4], 1)] {
            let mut history = History::default();
            for (conn, value) in [(7, 1), (7, 2), (7, 3), (8, 4)] {
                history.sent_on(ConnId(conn), (0, 0), value);
            }
            for (offset, value) in (0..).zip(stored) {
                history.stands((0, 0), offset, value);
            }
            history.audit((0, 0), 0, 3, &(0..3).collect(), &BTreeSet::new());
            assert_eq!(history.violations.len(), broken, "{stored:?}");
        }
    }
}
