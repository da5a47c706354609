//! ListOffsets: where a partition begins and ends, and which record is the first of a time.

use super::lookup::{Looking, Lookup};
use super::reading::{ReadFor, ReadRow};
use super::Asks;
use crate::api::{PartitionOffset, PartitionOffsetQuery};
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, WorkId};
use crate::limits::Limits;
use crate::log::Place;
use crate::partition::Replica;
use crate::turn::Turn;
use crate::work::{Weight, WorkJob, WorkRequest, WorkResult, PLAIN_LOGGED_MAX};

fn offset_part(index: i32, offset: i64, timestamp: i64, leader_epoch: i32) -> PartitionResult {
    PartitionResult::Offset(PartitionOffset {
        index,
        error: ErrorCode::None,
        timestamp,
        offset,
        leader_epoch,
    })
}

impl Asks {
    /// Answer one partition of a ListOffsets, at once or after a lookup.
    pub fn find_offset(
        &mut self,
        turn: &mut Turn,
        (ask, slot): (u64, u32),
        replica: &Replica,
        query: PartitionOffsetQuery,
    ) {
        let failed = |code| PartitionResult::Offset(PartitionOffset::none(query.index, code));
        let at = |offset, epoch| offset_part(query.index, offset, -1, epoch);
        let wrong_epoch = Self::epoch_error(replica, query.current_leader_epoch);
        let timestamp = match (wrong_epoch, query.timestamp) {
            (Some(code), _) => Err(failed(code)),
            (None, -3 | -1..)
                if replica.may_be_behind() && !planted!(turn, NewLeaderReportsStaleEnd) =>
            {
                Err(failed(ErrorCode::OffsetNotAvailable))
            }
            (None, -1) if planted!(turn, LatestOffsetIsLogEnd) => {
                Err(at(replica.log().end(), replica.leader_epoch()))
            }
            (None, -1) => Err(at(replica.high_watermark(), replica.leader_epoch())),
            (None, -2 | -4) => {
                let oldest = replica
                    .log()
                    .epochs()
                    .first()
                    .filter(|_| !planted!(turn, EarliestOffsetCurrentEpoch));
                let oldest = oldest.map(|(epoch, _)| *epoch);
                let epoch = oldest.unwrap_or(replica.leader_epoch());
                Err(at(replica.log().start(), epoch))
            }
            // The first of the youngest (KIP-734).
            (None, -3) => Ok(0),
            (None, time) if time >= 0 => Ok(time),
            // Nothing is tiered: neither a latest tiered offset nor one that waits for its upload.
            (None, -5 | -6) => Err(failed(ErrorCode::None)),
            (None, _) => Err(failed(ErrorCode::UnsupportedVersion)),
        };
        match timestamp {
            Err(part) => self.done(turn, (ask, slot), part),
            Ok(_) if self.rows.get(&ask).is_some_and(|row| row.left) => {
                self.done(turn, (ask, slot), failed(ErrorCode::RequestTimedOut));
            }
            Ok(timestamp) => self.lookups.push(Lookup {
                ask,
                slot,
                id: replica.log().id(),
                timestamp,
                from: replica.log().start(),
                youngest: query.timestamp == -3,
                weight: Weight::Light,
            }),
        }
    }

    /// A lookup waits that may begin.
    pub fn may_look(&self, limits: &Limits) -> bool {
        self.lookups.may_begin(limits.jobs_per_shard)
    }

    /// The next lookup that waits and may begin.
    pub fn next_lookup(&mut self, light_max: usize) -> Option<Lookup> {
        self.lookups.begin(light_max)
    }

    /// Who asked is gone: what was not begun is not looked up. Or, unless `all`, who asked has waited long
    /// enough for a heavy lookup.
    pub(super) fn drop_lookups(&mut self, turn: &mut Turn, ask: u64, all: bool) {
        for lookup in self.lookups.take(ask, all) {
            let index = lookup.id.index as i32;
            let none = PartitionOffset::none(index, ErrorCode::RequestTimedOut);
            self.done(turn, (ask, lookup.slot), PartitionResult::Offset(none));
        }
    }

    /// Go on with a lookup in its partition: into the next batch that may hold the record.
    pub fn look(&mut self, turn: &mut Turn, mut lookup: Lookup, replica: Option<&Replica>) {
        let Some(replica) = replica else {
            let code = turn.not_hosted(lookup.id);
            if planted!(turn, LookupOfRemovedPartitionLeaks) {
                let none = PartitionOffset::none(lookup.id.index as i32, code);
                return self.done(
                    turn,
                    (lookup.ask, lookup.slot),
                    PartitionResult::Offset(none),
                );
            }
            return self.found_none(turn, lookup, code);
        };
        let place = match lookup.youngest {
            true => {
                let (place, at_least) = replica.committed().locate_youngest(&mut lookup.from);
                lookup.timestamp = at_least;
                place
            }
            false => replica
                .committed()
                .locate_time(lookup.timestamp, &mut lookup.from),
        };
        match place {
            Place::Cold(read) => {
                let (id, purpose) = (lookup.id, ReadFor::Time(lookup));
                self.start_read(turn, ReadRow { id, purpose, read });
            }
            place => self.look_inside(turn, lookup, place),
        }
    }

    /// The batch is in memory.
    pub(super) fn look_inside(&mut self, turn: &mut Turn, lookup: Lookup, place: Place) {
        let Place::Inside(head, records) = place else {
            return self.found_none(turn, lookup, ErrorCode::None);
        };
        let id = WorkId(self.next_work);
        self.next_work += 1;
        let row = Looking {
            lookup,
            leader_epoch: head.leader_epoch,
            base: head.base_offset,
            next: head.next_offset(),
        };
        self.looking.insert(id, row);
        let weight = lookup.weight;
        let growth = turn.config.limits.light_growth;
        let from = match planted!(turn, TimestampLookupIgnoresLogStart) {
            true => head.base_offset,
            false => lookup.from,
        };
        let request = WorkRequest::FindTimestamp {
            plain_max: weight.plain_max(records.len(), growth, PLAIN_LOGGED_MAX),
            head,
            records,
            from,
            timestamp: lookup.timestamp,
            youngest: lookup.youngest,
        };
        turn.out.work.push(WorkJob {
            id,
            weight,
            request,
        });
    }

    /// The partition that a job looks something up in.
    pub fn looked_into(&self, id: WorkId) -> Option<PartitionId> {
        self.looking.get(&id).map(|row| row.lookup.id)
    }

    /// A job has looked into a batch of this partition.
    pub fn lookup_done(
        &mut self,
        turn: &mut Turn,
        id: WorkId,
        result: WorkResult,
        replica: Option<&Replica>,
    ) {
        let Some(row) = self.looking.remove(&id) else {
            return;
        };
        let lookup = row.lookup;
        let hurried = || self.rows.get(&lookup.ask).is_some_and(|row| row.hurried);
        match result {
            WorkResult::Record { offset, timestamp } => {
                let index = lookup.id.index as i32;
                let epoch = match planted!(turn, TimestampLookupCurrentEpoch) {
                    true => replica.map_or(-1, |it| it.leader_epoch()),
                    false => row.leader_epoch,
                };
                let part = offset_part(index, offset, timestamp, epoch);
                self.looked(turn, lookup, part);
            }
            // A batch without a record of the time it bears: the records before it are not known to be
            // older than those after it.
            WorkResult::Nothing if lookup.youngest && lookup.from <= row.base => {
                self.found_none(turn, lookup, ErrorCode::InvalidRecord)
            }
            WorkResult::Nothing => {
                let from = row.next;
                self.look(turn, Lookup { from, ..lookup }, replica);
            }
            WorkResult::TooLarge if lookup.weight == Weight::Light && hurried() => {
                self.found_none(turn, lookup, ErrorCode::RequestTimedOut)
            }
            WorkResult::TooLarge if lookup.weight == Weight::Light => {
                self.lookups.ended(&lookup);
                let weight = Weight::Heavy;
                self.lookups.push(Lookup { weight, ..lookup });
            }
            // A producer compressed it wrongly: no later try will tell more.
            _ => self.found_none(turn, lookup, ErrorCode::InvalidRecord),
        }
    }

    /// It found nothing: for this reason, or, without an error, because nothing is that young.
    pub(super) fn found_none(&mut self, turn: &mut Turn, lookup: Lookup, code: ErrorCode) {
        let none = PartitionOffset::none(lookup.id.index as i32, code);
        self.looked(turn, lookup, PartitionResult::Offset(none));
    }

    fn looked(&mut self, turn: &mut Turn, lookup: Lookup, part: PartitionResult) {
        self.lookups.ended(&lookup);
        self.done(turn, (lookup.ask, lookup.slot), part);
    }
}
