//! Judges the offsets that Produce, ListOffsets, OffsetForLeaderEpoch and DeleteRecords return.

use std::ops::Range;

use seedlog_core::api::*;
use seedlog_core::batch::{ATTRIBUTE_LOG_APPEND_TIME, BatchHeader, MirrorAppend, parse_header};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::log::Log;

use super::arrivals::Arrival;
use super::served::Served;
use crate::cluster::check::configs::has_setting;
use crate::cluster::faults::damaged_files::log_of;
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
    TIMESTAMP_TYPE,
};
use crate::cluster::world::World;
use crate::cluster::world::turns::touches;
use crate::kernel::clock::Clock;

pub(super) fn check_deleted(
    served: Served,
    request: &NewLogStart,
    response: &RecordsDeleted,
) -> Verdict {
    let Served { id, then, now, .. } = served;
    let offset = if request.offset == LATEST {
        then.watermark
    } else {
        request.offset
    };
    let start = response.low_watermark;
    let end = now.watermark;
    match response.error {
        ErrorCode::None => {
            require!(
                (offset..=now.durable_start.max(now.lowest_start()).min(end)).contains(&start),
                "low-watermark",
                "{id:?} starts at {start} after a deletion up to {offset}, and has synced the start {}",
                now.durable_start
            );
        }
        ErrorCode::OffsetOutOfRange => {
            require!(
                !(0..=then.watermark).contains(&offset),
                "lost",
                "{id:?}: offset {offset} is out of range"
            );
        }
        _ => {}
    }
    Ok(())
}

impl World {
    fn header_at(&self, id: PartitionId, offset: i64) -> Option<BatchHeader> {
        let mut batches = self.monitor.commits[&id].overlapping(offset..offset + 1);
        batches.next().map(|(header, _)| *header)
    }

    pub(super) fn check_produced(
        &self,
        arrival: &Arrival,
        served: Served,
        request: &PartitionProduce,
        response: &PartitionProduced,
    ) -> Verdict {
        let message = response.error_message.as_ref();
        if message.is_some_and(|it| it.contains("files cannot be written")) {
            let node = &self.nodes[arrival.place.node];
            let has_failed = |log: &Log| {
                let mut failed = node.threads.iter().flat_map(|it| &it.failed);
                failed.any(|it| touches(it, log.dir()))
                    || self.damage.explains(arrival.place, log.dir())
            };
            require!(
                log_of(node, served.id).is_none_or(has_failed),
                "storage-error",
                "{:?} is said to be unwritable, and no write to it has failed",
                served.id
            );
        }
        let batch = request.records.as_ref();
        let sent = batch.and_then(|it| parse_header(it).ok());
        let Some(sent) = sent.filter(|_| response.error == ErrorCode::None) else {
            return Ok(());
        };
        let id = served.id;
        let offset = response.base_offset;
        // The response to a mirror's append has the end of the log.
        if batch.is_some_and(|it| MirrorAppend::parse(it).is_some()) {
            return self.monitor.acknowledged(id, offset);
        }
        let identity = |it: &BatchHeader| (it.producer_id, it.base_sequence, it.record_count);
        let stored = self
            .header_at(id, offset)
            .filter(|it| it.base_offset == offset && identity(it) == identity(&sent));
        let Some(stored) = stored else {
            let text = format!("{id:?} has not committed the batch at offset {offset}");
            return Err(("early-ack", text));
        };
        let topic = &self.monitor.topics[&id.topic];
        let is_stamped = has_setting(topic, TIMESTAMP_TYPE, "LogAppendTime");
        let wall_ms = |at_us| Clock::default().wall_ms(at_us);
        let appended_us = self.monitor.commits[&id].appended_us(offset);
        let appended = wall_ms(appended_us.min(arrival.since_us))..=wall_ms(self.now_us);
        // A leader may no longer know the append time of a retried batch.
        let is_right = if is_stamped {
            (response.log_append_time_ms == stored.max_timestamp
                || (response.log_append_time_ms == -1 && sent.has_producer()))
                && (!self.plan.has_right_time() || appended.contains(&stored.max_timestamp))
        } else {
            response.log_append_time_ms == -1 && stored.max_timestamp == sent.max_timestamp
        };
        require!(
            is_right && (stored.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0) == is_stamped,
            "wrong-time",
            "{id:?}: the batch at offset {offset} has a wrong timestamp"
        );
        served.check_start(response.log_start_offset)
    }

    pub(super) fn check_listed(
        &self,
        arrival: &Arrival,
        served: Served,
        isolation: i8,
        request: &PartitionOffsetQuery,
        response: &PartitionOffset,
    ) -> Verdict {
        if response.error != ErrorCode::None {
            return Ok(());
        }
        served.check_epoch(request.current_leader_epoch)?;
        let id = served.id;
        let offset = response.offset;
        let of_batch = self
            .header_at(id, offset)
            .filter(|_| offset < served.then.watermark)
            .map(|it| it.leader_epoch);
        let epoch = match request.timestamp {
            LATEST => {
                served.check_end(isolation, offset)?;
                let committed = self.monitor.commits[&id].end_before(arrival.since_us);
                let metadata = &self.history.metadata;
                let has_led = metadata.has_led(id, arrival.node(), arrival.since_us);
                require!(
                    isolation != 0 || offset >= committed || !has_led,
                    "end-back",
                    "{id:?} ends at {offset}, and {committed} was committed"
                );
                served.epoch()
            }
            EARLIEST => {
                served.check_start(offset)?;
                // A replica forgets the epochs below the start of its disk.
                of_batch
                    .filter(|_| response.leader_epoch >= 0 || offset >= served.now.durable_start)
            }
            EARLIEST_LOCAL => {
                served.check_local_start(offset)?;
                of_batch
            }
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
                self.check_archive_end(served, request.timestamp, offset)?;
                of_batch.filter(|_| response.leader_epoch >= 0)
            }
            timestamp => {
                self.check_lookup(served, *served.ends(isolation).start(), timestamp, response)?;
                if offset < 0 { Some(-1) } else { of_batch }
            }
        };
        // A replica that has copied a compacted log has not seen every epoch.
        require!(
            self.monitor.compacts(id) || epoch.is_none_or(|it| it == response.leader_epoch),
            "leader-epoch",
            "{id:?}: offset {offset} is not of leader epoch {}",
            response.leader_epoch
        );
        Ok(())
    }

    /// Checks the last offset of an archive, or the first after it.
    fn check_archive_end(&self, served: Served, timestamp: i64, offset: i64) -> Verdict {
        let Served { id, then, now, .. } = served;
        let is_right = match (offset, timestamp) {
            (-1, _) if !served.is_always_tiered => true,
            // The archive has the offsets from the clients' start to that of the disk.
            (-1, LATEST_TIERED) => now.archive_start >= Some(then.durable_start),
            (-1, _) => self.tiers.end(id).is_none(),
            _ => {
                let end = offset + i64::from(timestamp == LATEST_TIERED);
                end >= *served.starts().start()
                    && end <= self.monitor.commits[&id].end
                    && self
                        .tiers
                        .end(id)
                        .is_none_or(|it| end <= it.max(self.monitor.commits[&id].start))
            }
        };
        require!(
            is_right,
            "H5",
            "{id:?}: the timestamp {timestamp} leads to offset {offset}"
        );
        Ok(())
    }

    /// Returns the offset and the timestamp of each committed record in `offsets` that is not older than `timestamp`.
    fn not_older(
        &self,
        id: PartitionId,
        offsets: Range<i64>,
        timestamp: i64,
    ) -> impl Iterator<Item = (i64, i64)> + '_ {
        let batches = self.monitor.commits[&id]
            .overlapping(offsets.clone())
            .filter(move |(header, _)| !header.is_control() && header.max_timestamp >= timestamp);
        let records = batches.flat_map(|(header, body)| {
            let stamp = (header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0)
                .then_some(header.max_timestamp);
            records_in(header, body)
                .into_iter()
                .flatten()
                .map(move |it| (it.offset, stamp.unwrap_or(it.timestamp)))
        });
        records.filter(move |(offset, time)| offsets.contains(offset) && *time >= timestamp)
    }

    /// Checks a lookup by timestamp. All records below `end` were visible throughout the lookup.
    fn check_lookup(
        &self,
        served: Served,
        end: i64,
        timestamp: i64,
        response: &PartitionOffset,
    ) -> Verdict {
        let Served { id, .. } = served;
        let offset = response.offset;
        let wanted = if timestamp == MAX_TIMESTAMP {
            response.timestamp
        } else {
            timestamp
        };
        let is_there = offset >= *served.starts().start()
            && self.not_older(id, offset..offset + 1, wanted).next()
                == Some((offset, response.timestamp));
        require!(
            offset < 0 || is_there,
            "wrong-time",
            "{id:?}: offset {offset} is deleted, or does not fit the timestamp {timestamp}"
        );
        if self.monitor.compacts(id) {
            return Ok(());
        }
        let earlier = self.not_older(
            id,
            *served.starts().end()..if offset < 0 { end } else { offset },
            wanted,
        );
        let younger_end = if timestamp == MAX_TIMESTAMP { end } else { 0 };
        let younger = self.not_older(id, *served.starts().end()..younger_end, wanted + 1);
        if let Some((better, _)) = earlier.chain(younger).next() {
            let text =
                format!("{id:?}: the timestamp {timestamp} leads to offset {offset}, not {better}");
            return Err(("wrong-time", text));
        }
        Ok(())
    }

    pub(super) fn check_epoch_end(
        &self,
        served: Served,
        request: &EpochQuery,
        response: &EpochEnd,
    ) -> Verdict {
        let id = served.id;
        let end = response.end_offset;
        let is_judged = response.error == ErrorCode::None && !self.monitor.compacts(id);
        let Some(current) = served.epoch().filter(|_| is_judged) else {
            return Ok(());
        };
        served.check_epoch(request.current_leader_epoch)?;
        let kept = || {
            self.monitor.commits[&id]
                .overlapping(served.now.start..served.then.watermark)
                .map(|(header, _)| header)
        };
        // Epoch 0 stands for the first epoch of the log.
        let first = kept()
            .next()
            .filter(|it| request.leader_epoch == 0 && it.last_offset() < end);
        let epoch = first.map_or(request.leader_epoch, |it| it.leader_epoch);
        let is_right = match response.leader_epoch {
            -1 => request.leader_epoch > current,
            found => {
                found <= request.leader_epoch.min(current)
                    && kept().all(|it| (it.leader_epoch <= epoch) == (it.last_offset() < end))
            }
        };
        require!(
            is_right,
            "epoch-end",
            "{id:?}: epoch {} ends at offset {end} with epoch {}",
            request.leader_epoch,
            response.leader_epoch
        );
        Ok(())
    }
}
