//! Judges the offsets that Produce, ListOffsets, OffsetForLeaderEpoch and DeleteRecords return.

use std::ops::Range;

use seedlog_core::api::*;
use seedlog_core::batch::{parse_header, BatchHeader, ATTRIBUTE_LOG_APPEND_TIME};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::log::Log;

use super::arrivals::Arrival;
use super::served::Served;
use crate::cluster::check::monitor::has_setting;
use crate::cluster::faults::damaged_files::log_of;
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{require, Verdict};
use crate::cluster::scenario::workload::{
    EARLIEST, EARLIEST_LOCAL, LATEST, MAX_TIMESTAMP, TIMESTAMP_TYPE,
};
use crate::cluster::world::turns::touches;
use crate::cluster::world::World;
use crate::kernel::clock::Clock;

pub(super) fn check_deleted(
    served: Served,
    requested: &NewLogStart,
    returned: &RecordsDeleted,
) -> Verdict {
    let Served { id, then, now } = served;
    let offset = if requested.offset == LATEST {
        then.watermark
    } else {
        requested.offset
    };
    let start = returned.low_watermark;
    let end = now.watermark;
    match returned.error {
        ErrorCode::None => {
            require!((offset..=now.durable_start.min(end)).contains(&start), "low-watermark", "{id:?} starts at {start} after a deletion up to {offset}, and has synced the start {}", now.durable_start);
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
        self.monitor.commits[&id]
            .overlapping(offset..offset + 1)
            .next()
            .map(|(header, _)| *header)
    }

    pub(super) fn check_produced(
        &self,
        arrival: &Arrival,
        served: Served,
        requested: &PartitionProduce,
        returned: &PartitionProduced,
    ) -> Verdict {
        let message = returned.error_message.as_ref();
        if message.is_some_and(|it| it.contains("files cannot be written")) {
            let node = &self.nodes[arrival.place.node];
            let has_failed = |log: &Log| {
                node.threads
                    .iter()
                    .flat_map(|it| &it.failed)
                    .any(|it| touches(it, log.dir()))
                    || self.damage.explains(arrival.place, log.dir())
            };
            require!(
                log_of(node, served.id).is_none_or(has_failed),
                "storage-error",
                "{:?} is said to be unwritable, and no write to it has failed",
                served.id
            );
        }
        let sent = requested
            .records
            .as_ref()
            .and_then(|it| parse_header(it).ok());
        let Some(sent) = sent.filter(|_| returned.error == ErrorCode::None) else {
            return Ok(());
        };
        let id = served.id;
        let offset = returned.base_offset;
        let identity = |it: &BatchHeader| (it.producer_id, it.base_sequence, it.record_count);
        let stored = self
            .header_at(id, offset)
            .filter(|it| it.base_offset == offset && identity(it) == identity(&sent));
        let stored = stored.ok_or_else(|| {
            (
                "early-ack",
                format!("{id:?} has not committed the batch at offset {offset}"),
            )
        })?;
        let is_stamped = has_setting(
            &self.monitor.topics[&id.topic],
            TIMESTAMP_TYPE,
            "LogAppendTime",
        );
        let wall_ms = |at_us| Clock::default().wall_ms(at_us);
        let appended = wall_ms(
            self.monitor.commits[&id]
                .appended_us(offset)
                .min(arrival.since_us),
        )..=wall_ms(self.now_us);
        // A leader may no longer know the append time of a retried batch.
        let is_right = if is_stamped {
            (returned.log_append_time_ms == stored.max_timestamp
                || (returned.log_append_time_ms == -1 && sent.has_producer()))
                && (!self.plan.has_right_time() || appended.contains(&stored.max_timestamp))
        } else {
            returned.log_append_time_ms == -1 && stored.max_timestamp == sent.max_timestamp
        };
        require!(
            is_right && (stored.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0) == is_stamped,
            "wrong-time",
            "{id:?}: the batch at offset {offset} has a wrong timestamp"
        );
        served.check_start(returned.log_start_offset)
    }

    pub(super) fn check_listed(
        &self,
        arrival: &Arrival,
        served: Served,
        isolation: i8,
        requested: &PartitionOffsetQuery,
        returned: &PartitionOffset,
    ) -> Verdict {
        if returned.error != ErrorCode::None {
            return Ok(());
        }
        served.check_epoch(requested.current_leader_epoch)?;
        let id = served.id;
        let offset = returned.offset;
        let of_batch = self
            .header_at(id, offset)
            .filter(|_| offset < served.then.watermark)
            .map(|it| it.leader_epoch);
        let epoch = match requested.timestamp {
            LATEST => {
                served.check_end(isolation, offset)?;
                let committed = self.monitor.commits[&id].end_before(arrival.since_us);
                require!(
                    isolation != 0
                        || offset >= committed
                        || !self
                            .history
                            .metadata
                            .has_led(id, arrival.node(), arrival.since_us),
                    "end-back",
                    "{id:?} ends at {offset}, and {committed} was committed"
                );
                served.epoch()
            }
            EARLIEST | EARLIEST_LOCAL => {
                served.check_start(offset)?;
                of_batch
            }
            timestamp => {
                self.check_lookup(served, *served.ends(isolation).start(), timestamp, returned)?;
                if offset < 0 {
                    Some(-1)
                } else {
                    of_batch
                }
            }
        };
        // A replica that has copied a compacted log has not seen every epoch.
        let compacts = self.monitor.topics[&id.topic].effective().compacts;
        require!(
            compacts || epoch.is_none_or(|it| it == returned.leader_epoch),
            "leader-epoch",
            "{id:?}: offset {offset} is not of leader epoch {}",
            returned.leader_epoch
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
        returned: &PartitionOffset,
    ) -> Verdict {
        let Served { id, then, now } = served;
        let offset = returned.offset;
        let wanted = if timestamp == MAX_TIMESTAMP {
            returned.timestamp
        } else {
            timestamp
        };
        let is_there = offset >= then.durable_start
            && self.not_older(id, offset..offset + 1, wanted).next()
                == Some((offset, returned.timestamp));
        require!(
            offset < 0 || is_there,
            "wrong-time",
            "{id:?}: offset {offset} is deleted, or does not fit the timestamp {timestamp}"
        );
        if self.monitor.topics[&id.topic].effective().compacts {
            return Ok(());
        }
        let earlier = self.not_older(id, now.start..if offset < 0 { end } else { offset }, wanted);
        let younger = self.not_older(
            id,
            now.start..if timestamp == MAX_TIMESTAMP { end } else { 0 },
            wanted + 1,
        );
        earlier.chain(younger).next().map_or(Ok(()), |(better, _)| {
            Err((
                "wrong-time",
                format!("{id:?}: the timestamp {timestamp} leads to offset {offset}, not {better}"),
            ))
        })
    }

    pub(super) fn check_epoch_end(
        &self,
        served: Served,
        requested: &EpochQuery,
        returned: &EpochEnd,
    ) -> Verdict {
        let id = served.id;
        let end = returned.end_offset;
        let Some(current) = served.epoch().filter(|_| {
            returned.error == ErrorCode::None
                && !self.monitor.topics[&id.topic].effective().compacts
        }) else {
            return Ok(());
        };
        served.check_epoch(requested.current_leader_epoch)?;
        let kept = || {
            self.monitor.commits[&id]
                .overlapping(served.now.start..served.then.watermark)
                .map(|(header, _)| header)
        };
        // Epoch 0 stands for the first epoch of the log.
        let first = kept()
            .next()
            .filter(|it| requested.leader_epoch == 0 && it.last_offset() < end);
        let epoch = first.map_or(requested.leader_epoch, |it| it.leader_epoch);
        let is_right = match returned.leader_epoch {
            -1 => requested.leader_epoch > current,
            found => {
                found <= requested.leader_epoch.min(current)
                    && kept().all(|it| (it.leader_epoch <= epoch) == (it.last_offset() < end))
            }
        };
        require!(
            is_right,
            "epoch-end",
            "{id:?}: epoch {} ends at offset {end} with epoch {}",
            requested.leader_epoch,
            returned.leader_epoch
        );
        Ok(())
    }
}
