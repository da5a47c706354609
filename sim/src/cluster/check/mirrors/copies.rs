//! Compares the committed log of each mirror topic with that of its source.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{BatchHeader, MirrorAppend};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::image::MIRROR_MEMBER_ID;
use seedlog_net::consumer::append_time;
use seedlog_net::records::Record;

use crate::cluster::check::audit::stored_bytes;
use crate::cluster::check::responses::arrivals::{Arrival, resolve};
use crate::cluster::check::transactions::LogTransactions;
use crate::cluster::history::metadata::rows;
use crate::cluster::history::{batches_of, is_commit_marker, records_in};
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{FOREIGN_KEY, MIRRORS, SKIPPED, source_of};
use crate::cluster::world::World;

/// The producer id of the marker that closes a gap.
const CLOSES_GAP: i64 = i64::MAX;

/// Returns the records of data batches as a consumer sees them, by offset.
fn consumed<'a>(
    batches: impl Iterator<Item = &'a (BatchHeader, Bytes)>,
) -> Result<BTreeMap<i64, Record>, Violation> {
    let mut all = BTreeMap::new();
    for (header, body) in batches.filter(|it| !it.0.is_control()) {
        for mut record in records_in(header, body)? {
            record.timestamp = append_time(header).unwrap_or(record.timestamp);
            all.insert(record.offset, record);
        }
    }
    Ok(all)
}

impl World {
    fn source_of(&self, copy: PartitionId) -> Option<PartitionId> {
        let (topic, _) = self
            .monitor
            .newest()
            .named(source_of(self.monitor.name_of(copy))?)?;
        Some(PartitionId { topic, ..copy })
    }

    /// Judges the batches that a partition has committed since the last call, if it is a copy.
    pub fn check_mirror_topic(&mut self, id: PartitionId) -> Verdict {
        // After a recovery of the quorum the white box is off, and the monitor may not have seen the source yet.
        let mirror = self
            .plan
            .workload
            .mirror
            .filter(|_| !self.options.clients_only);
        let Some(source) = mirror.and_then(|_| self.source_of(id)) else {
            return Ok(());
        };
        let commits = &self.monitor.commits[&id];
        let mut from = self.mirrors.ends.insert(id, commits.end).unwrap_or(0);
        for batch in Vec::from_iter(commits.overlapping(from..commits.end).cloned()) {
            let (header, records) = (batch.0, consumed([&batch].into_iter())?);
            let offset = header.base_offset;
            let is_foreign = (header.is_control() && header.producer_id != CLOSES_GAP)
                || records
                    .values()
                    .any(|it| it.key.as_deref() == Some(FOREIGN_KEY.as_bytes()));
            if is_foreign {
                let is_mirror = self.monitor.topics[&id.topic].is_mirror();
                require!(
                    !is_mirror,
                    "mirror-foreign",
                    "{id:?} is a mirror, and another writer has offset {offset}"
                );
                self.mirrors.written.insert(id);
                self.findings.count("promoted-written");
                continue;
            }
            require!(
                !self.mirrors.written.contains(&id),
                "mirror-foreign",
                "{id:?}: the mirror has offset {offset}, after another writer"
            );
            if header.is_control()
                && offset >= SKIPPED
                && self.history.mirrors.promoted == Some(id.topic)
            {
                self.findings.count("mirror-skipped");
                continue;
            }
            self.findings.count(if header.is_control() {
                "mirror-gap-closed"
            } else {
                "mirrored-batch"
            });
            if !self.monitor.lossy.contains(&source) {
                self.compare_with_source(id, source, from..header.next_offset(), records)?;
            }
            from = header.next_offset();
        }
        Ok(())
    }

    fn compare_with_source(
        &mut self,
        id: PartitionId,
        source: PartitionId,
        offsets: Range<i64>,
        mut copied: BTreeMap<i64, Record>,
    ) -> Verdict {
        let commits = &self.monitor.commits[&source];
        let (end, compacts) = (offsets.end, self.monitor.compacts(source));
        require!(
            end <= commits.end,
            "mirror-differs",
            "{id:?} ends at {end}, beyond its source"
        );
        let table = self.tables.entry(source).or_default();
        if compacts {
            table.catch_up(commits)?;
        }
        let fold = self.transactions.fold(source);
        for (offset, record) in consumed(commits.overlapping(offsets.clone()))?.range(offsets) {
            let outcome = fold.map_or(Some(true), |it| it.outcome_of(*offset));
            if let Some(copy) = copied.remove(offset) {
                let is_right = copy == *record && outcome == Some(true);
                require!(
                    is_right,
                    "mirror-differs",
                    "{id:?}: offset {offset} is not the source's committed record"
                );
                continue;
            }
            let is_removed = *offset < commits.start
                || outcome == Some(false)
                || (compacts && (record.value.is_none() || table.is_obsolete(record, fold)));
            require!(is_removed, "mirror-hole", "{id:?} lacks offset {offset}");
        }
        let extra = copied.into_keys().next();
        extra.map_or(Ok(()), |it| {
            Err((
                "mirror-differs",
                format!("{id:?} has offset {it}, and its source has not"),
            ))
        })
    }

    /// Checks that a broker which knows of a promotion takes nothing of the mirror, and refuses no producer for it.
    pub fn check_fence(&self, arrival: &Arrival, response: &Response) -> Verdict {
        let Some(image) = self
            .plan
            .workload
            .mirror
            .and(self.monitor.images.get(&arrival.shard_offset))
        else {
            return Ok(());
        };
        let is_promoted = |topic, index| {
            resolve(image, topic, index)
                .and_then(|it| image.topic_of(it))
                .is_some_and(|it| !it.is_mirror())
        };
        match (&arrival.request, response) {
            (Request::Produce(request), Response::Produce(response)) => {
                for ((topic, sent), (_, result)) in
                    rows(&request.topics).zip(rows(&response.topics))
                {
                    let is_of_mirror = sent
                        .records
                        .as_ref()
                        .is_some_and(|it| MirrorAppend::parse(it).is_some());
                    let wrong = if is_of_mirror {
                        ErrorCode::None
                    } else {
                        ErrorCode::PolicyViolation
                    };
                    require!(
                        result.error != wrong || !is_promoted(topic, sent.index),
                        "mirror-foreign",
                        "{} is promoted, and an append gets {}",
                        topic.name,
                        wrong.name()
                    );
                }
            }
            (Request::OffsetCommit(request), Response::OffsetCommit(response))
                if request.member_id == MIRROR_MEMBER_ID =>
            {
                let (topic, result) = (&request.topics[0].topic, &response.topics[0].partitions[0]);
                require!(
                    result.error != ErrorCode::None || !is_promoted(topic, result.index),
                    "mirror-foreign",
                    "{} is promoted, and takes the mirror's commit",
                    topic.name
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that each copy ends where its source does, unless every mirror has stopped it.
    pub fn copies_are_level(&self) -> Verdict {
        let mirrors = &self.history.mirrors;
        let is_copied = |id: &PartitionId| {
            mirrors.promoted != Some(id.topic)
                && !(0..MIRRORS).all(|it| mirrors.stopped.contains(&(id.topic, it)))
        };
        for id in self.monitor.partitions().map(|it| it.0).filter(is_copied) {
            let Some(source) = self.source_of(id) else {
                continue;
            };
            let leader = self
                .monitor
                .newest()
                .partition(source)
                .map(|it| it.leader)
                .filter(|it| it.0 >= 0);
            let replica = leader.and_then(|it| self.replica(it, source));
            let end = self.monitor.commits.get(&id).map_or(0, |it| it.end);
            let Some((leader, replica)) = leader
                .zip(replica)
                .filter(|(_, it)| it.high_watermark() == end)
            else {
                return Err((
                    "mirror-stuck",
                    format!("{id:?} ends at {end}, and its source does not"),
                ));
            };
            if self.monitor.lossy.contains(&source) && end > 0 {
                let stored = stored_bytes(replica.log(), &self.nodes[leader.0 as usize].disk);
                self.check_one_history(id, &stored, replica.log().start()..end)?;
            }
        }
        Ok(())
    }

    /// The monitor does not follow a source with unclean elections. So the copy is compared with its leader's `stored` log.
    fn check_one_history(&self, id: PartitionId, stored: &[Bytes], offsets: Range<i64>) -> Verdict {
        let (mut fold, mut source) = (LogTransactions::default(), Vec::new());
        for (header, records) in batches_of(stored)? {
            let marker = header
                .is_control()
                .then(|| is_commit_marker(&header, &records));
            fold.take(&header, marker.transpose()?);
            source.extend(records.into_iter().filter(|_| !header.is_control()));
        }
        source
            .retain(|it| offsets.contains(&it.offset) && fold.outcome_of(it.offset) == Some(true));
        let copied = consumed(self.monitor.commits[&id].overlapping(offsets.clone()))?;
        require!(
            copied.range(offsets).map(|it| it.1).eq(&source),
            "mirror-differs",
            "{id:?} has records of another history than its source, and a mirror goes on"
        );
        Ok(())
    }
}
