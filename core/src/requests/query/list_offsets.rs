//! Answers ListOffsets for one partition: its start, its end, or the first record at a timestamp.

use super::lookups::{FoundRecord, Lookup, SearchJob};
use crate::api::{PartitionOffset, PartitionOffsetQuery};
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::{PartId, PartitionId, WorkId};
use crate::limits::Limits;
use crate::log::TimeLookup;
use crate::partition::Replica;
use crate::requests::disk_reads::{DiskRead, ReadFor};
use crate::requests::{Isolation, Requests};
use crate::turn::Turn;
use crate::work::{PLAIN_LOGGED_MAX, Weight, WorkJob, WorkRequest, WorkResult};

fn offset_part(index: i32, offset: i64, timestamp: i64, leader_epoch: i32) -> PartitionResult {
    PartitionResult::Offset(PartitionOffset {
        index,
        error: ErrorCode::None,
        timestamp,
        offset,
        leader_epoch,
    })
}

/// Answers for the log start (-2), the start of this broker's disk (-4), the last offset in the remote store (-5), and the
/// first that is not uploaded (-6).
fn boundary(
    turn: &Turn,
    replica: &Replica,
    query: PartitionOffsetQuery,
    leader_epoch: i32,
) -> PartitionResult {
    let pointer = turn.image.archives().pointer(replica.log().id());
    let offset = match (query.timestamp, pointer) {
        (-2, _) => replica.start(),
        (-4, _) => replica.local_start(),
        (-5, Some(it)) if !it.is_empty() => {
            return offset_part(query.index, it.end - 1, -1, it.end_epoch);
        }
        (-6, Some(it)) => it.end,
        _ => return PartitionResult::Offset(PartitionOffset::none(query.index, ErrorCode::None)),
    };
    let epochs = replica.log().epochs();
    let holding = epochs
        .iter()
        .rfind(|(_, first)| *first <= offset)
        .or(epochs.first());
    // A replica forgets the epochs below its log start.
    let epoch = if replica.is_remote(offset) {
        -1
    } else {
        holding.map_or(leader_epoch, |(epoch, _)| *epoch)
    };
    let epoch = planted!(turn, EarliestOffsetCurrentEpoch => replica.leader_epoch(), else epoch);
    offset_part(query.index, offset, -1, epoch)
}

impl Requests {
    /// Responds at once, or queues a timestamp lookup.
    pub fn list_offset(
        &mut self,
        turn: &mut Turn,
        at: PartId,
        replica: &Replica,
        query: PartitionOffsetQuery,
    ) {
        let failed = |code| PartitionResult::Offset(PartitionOffset::none(query.index, code));
        let found = |offset, epoch| offset_part(query.index, offset, -1, epoch);
        let for_any = query.epoch_for_any_replica();
        // Only the metadata has a follower's epoch.
        let leader_epoch = for_any
            .and_then(|_| turn.image.partition(replica.log().id()))
            .map_or(replica.leader_epoch(), |it| it.leader_epoch);
        let wrong_epoch =
            Self::epoch_error(leader_epoch, for_any.unwrap_or(query.current_leader_epoch));
        let timestamp = match (wrong_epoch, query.timestamp) {
            (Some(code), _) => Err(failed(code)),
            (None, -1) if for_any.is_some() => {
                Err(found(replica.log().durable_end(), leader_epoch))
            }
            (None, -3 | -1..)
                if replica.may_be_behind() && !planted!(turn, NewLeaderReportsStaleEnd) =>
            {
                Err(failed(ErrorCode::OffsetNotAvailable))
            }
            (None, -1) if planted!(turn, LatestOffsetIsLogEnd) => {
                Err(found(replica.log().end(), replica.leader_epoch()))
            }
            (None, -1) => {
                let end = self.isolation(at).visible(replica).end();
                Err(found(end, replica.leader_epoch()))
            }
            (None, -2 | -6..=-4) => Err(boundary(turn, replica, query, leader_epoch)),
            // The record with the max timestamp (KIP-734).
            (None, -3) => Ok(0),
            (None, time) if time >= 0 => Ok(time),
            (None, _) => Err(failed(ErrorCode::UnsupportedVersion)),
        };
        match timestamp {
            Err(part) => self.done(turn, at, part),
            Ok(_)
                if self
                    .pending
                    .get(&at.request)
                    .is_some_and(|pending| pending.is_cancelled) =>
            {
                self.done(turn, at, failed(ErrorCode::RequestTimedOut));
            }
            Ok(timestamp) => self.lookups.push(Lookup {
                at,
                id: replica.log().id(),
                timestamp,
                from: replica.start(),
                max_timestamp: query.timestamp == -3,
                weight: Weight::Light,
                is_remote: false,
                best: None,
            }),
        }
    }

    pub fn may_start_lookup(&self, limits: &Limits) -> bool {
        self.lookups.may_begin(limits.jobs_per_shard)
    }

    /// Takes the next lookup that may start.
    pub fn next_lookup(&mut self, light_max: usize) -> Option<Lookup> {
        self.lookups.begin(light_max)
    }

    /// Times out the request's waiting heavy lookups, and its light ones too if `all`.
    pub(in crate::requests) fn drop_lookups(&mut self, turn: &mut Turn, request: u64, all: bool) {
        for lookup in self.lookups.take(request, all) {
            let index = lookup.id.index as i32;
            let none = PartitionOffset::none(index, ErrorCode::RequestTimedOut);
            self.done(turn, lookup.at, PartitionResult::Offset(none));
        }
    }

    /// Moves a lookup on to the next batch that may hold the record.
    pub fn continue_lookup(
        &mut self,
        turn: &mut Turn,
        mut lookup: Lookup,
        replica: Option<&Replica>,
    ) {
        let Some(replica) = replica else {
            let code = turn.not_hosted(lookup.id);
            if planted!(turn, LookupOfRemovedPartitionLeaks) {
                let none = PartitionOffset::none(lookup.id.index as i32, code);
                return self.done(turn, lookup.at, PartitionResult::Offset(none));
            }
            return self.end_lookup(turn, lookup, code);
        };
        if replica.has_pointer() {
            lookup.from = lookup.from.max(replica.start());
            lookup.is_remote = replica.is_remote(lookup.from);
            if lookup.is_remote {
                return self.look_up_remote(turn, lookup);
            }
        }
        let place = if lookup.max_timestamp {
            let (place, at_least) = replica.committed().locate_max_timestamp(&mut lookup.from);
            lookup.timestamp = at_least;
            place
        } else {
            replica
                .committed()
                .locate_time(lookup.timestamp, &mut lookup.from)
        };
        match place {
            TimeLookup::Cold(read) => {
                let id = lookup.id;
                let purpose = ReadFor::Time(lookup);
                self.start_read(turn, DiskRead { id, purpose, read });
            }
            place => self.search_batch(turn, lookup, place),
        }
    }

    /// Starts the job that searches a batch in memory.
    pub(in crate::requests) fn search_batch(
        &mut self,
        turn: &mut Turn,
        lookup: Lookup,
        place: TimeLookup,
    ) {
        let TimeLookup::Inside(header, records) = place else {
            return self.end_lookup(turn, lookup, ErrorCode::None);
        };
        let id = WorkId(self.next_work);
        self.next_work += 1;
        let pending = SearchJob {
            lookup,
            leader_epoch: header.leader_epoch,
            base: header.base_offset,
            next: header.next_offset(),
        };
        self.search_jobs.insert(id, pending);
        let weight = lookup.weight;
        let growth = turn.config.limits.light_growth;
        let from =
            planted!(turn, TimestampLookupIgnoresLogStart => header.base_offset, else lookup.from);
        let request = WorkRequest::FindTimestamp {
            plain_max: weight.plain_max(records.len(), growth, PLAIN_LOGGED_MAX),
            head: header,
            records,
            from,
            timestamp: lookup.timestamp,
            youngest: lookup.max_timestamp,
        };
        turn.out.work.push(WorkJob {
            id,
            weight,
            request,
        });
    }

    /// The partition that this job searches.
    pub fn searched_partition(&self, id: WorkId) -> Option<PartitionId> {
        self.search_jobs.get(&id).map(|pending| pending.lookup.id)
    }

    /// Applies the result of a search job.
    pub fn lookup_done(
        &mut self,
        turn: &mut Turn,
        id: WorkId,
        result: WorkResult,
        replica: Option<&Replica>,
    ) {
        let Some(pending) = self.search_jobs.remove(&id) else {
            return;
        };
        let lookup = pending.lookup;
        let is_shed = || {
            self.pending
                .get(&lookup.at.request)
                .is_some_and(|pending| pending.is_shed)
        };
        let isolation = self.isolation(lookup.at);
        let visible_end = replica.map_or(i64::MAX, |it| isolation.visible(it).end());
        match result {
            WorkResult::Record { offset, timestamp } => {
                let leader_epoch = planted!(turn, TimestampLookupCurrentEpoch => replica.map_or(-1, Replica::leader_epoch), else pending.leader_epoch);
                let found = FoundRecord {
                    offset,
                    timestamp,
                    leader_epoch,
                };
                let best = lookup
                    .best
                    .filter(|it| it.timestamp >= timestamp)
                    .or(Some(found));
                if lookup.max_timestamp && lookup.is_remote {
                    let from = pending.next;
                    return self.continue_lookup(
                        turn,
                        Lookup {
                            from,
                            best,
                            ..lookup
                        },
                        replica,
                    );
                }
                // As in Kafka, a read_committed search finds nothing if its record is beyond the last stable offset.
                let best = best
                    .filter(|it| it.offset < visible_end || isolation != Isolation::ReadCommitted);
                self.end_lookup(turn, Lookup { best, ..lookup }, ErrorCode::None)
            }
            // No record has the max timestamp that the header claims, so the answer is unknown.
            WorkResult::Nothing if lookup.max_timestamp && lookup.from <= pending.base => {
                self.end_lookup(turn, lookup, ErrorCode::InvalidRecord)
            }
            WorkResult::Nothing => {
                let from = pending.next;
                self.continue_lookup(turn, Lookup { from, ..lookup }, replica);
            }
            WorkResult::TooLarge if lookup.weight == Weight::Light && is_shed() => {
                self.end_lookup(turn, lookup, ErrorCode::RequestTimedOut)
            }
            WorkResult::TooLarge if lookup.weight == Weight::Light => {
                self.lookups.ended(&lookup);
                let weight = Weight::Heavy;
                self.lookups.push(Lookup { weight, ..lookup });
            }
            // The batch is malformed, and a retry would not help.
            _ => self.end_lookup(turn, lookup, ErrorCode::InvalidRecord),
        }
    }

    /// Responds with an error, or else with the best record if there is one.
    pub(in crate::requests) fn end_lookup(
        &mut self,
        turn: &mut Turn,
        lookup: Lookup,
        code: ErrorCode,
    ) {
        let index = lookup.id.index as i32;
        let part = match lookup.best.filter(|_| code == ErrorCode::None) {
            Some(it) => offset_part(index, it.offset, it.timestamp, it.leader_epoch),
            None => PartitionResult::Offset(PartitionOffset::none(index, code)),
        };
        self.lookups.ended(&lookup);
        self.done(turn, lookup.at, part);
    }
}
