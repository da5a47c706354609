//! The bounds that a replica sets for the offsets and epochs in a response.

use std::ops::RangeInclusive;

use seedlog_core::ids::PartitionId;

use crate::cluster::check::commits::ReplicaOffsets;
use crate::cluster::report::findings::{Verdict, require};

/// The offsets of a replica on the responding broker, before the request and now.
#[derive(Clone, Copy)]
pub struct Served {
    pub id: PartitionId,
    pub then: ReplicaOffsets,
    pub now: ReplicaOffsets,
    /// The lowest and the highest start in that time, if the replica has had an archive. The start of an archive goes with
    /// it, before the disk may have followed.
    tiered_starts: Option<(i64, i64)>,
    /// Whether the replica has had an archive for all of that time. Tiering may go off and on again during one request.
    pub is_always_tiered: bool,
}

impl Served {
    /// `since` has the replica's later offsets, in order.
    pub fn new(id: PartitionId, then: ReplicaOffsets, since: &[(u64, ReplicaOffsets)]) -> Served {
        let all = || since.iter().map(|it| &it.1).chain([&then]);
        let starts = || {
            let lowest = all().map(ReplicaOffsets::lowest_start).min();
            lowest.zip(all().map(ReplicaOffsets::highest_start).max())
        };
        let is_tiered = all().any(|it| it.archive_start.is_some());
        Served {
            id,
            then,
            now: since.last().map_or(then, |it| it.1),
            tiered_starts: is_tiered.then(starts).flatten(),
            is_always_tiered: all().all(|it| it.archive_start.is_some()),
        }
    }

    /// Returns the leader epoch, if the broker has led in it throughout the request.
    pub fn epoch(&self) -> Option<i32> {
        self.now.leads.filter(|_| self.then.leads == self.now.leads)
    }

    /// Checks that a successful request has named the current leader epoch, or none.
    pub fn check_epoch(&self, named: i32) -> Verdict {
        require!(
            named < 0 || self.epoch().is_none_or(|it| it == named),
            "leader-epoch",
            "{:?} accepts the wrong leader epoch {named}",
            self.id
        );
        Ok(())
    }

    /// The starts that clients may have seen.
    pub fn starts(&self) -> RangeInclusive<i64> {
        let untiered = (self.then.lowest_start(), self.now.highest_start());
        let (lowest, highest) = self.tiered_starts.unwrap_or(untiered);
        lowest..=highest
    }

    pub fn check_start(&self, start: i64) -> Verdict {
        self.check_within(start, self.starts())
    }

    pub fn check_local_start(&self, start: i64) -> Verdict {
        let Served { then, now, .. } = self;
        let (lowest, highest) = self.starts().into_inner();
        self.check_within(
            start,
            then.durable_start.max(lowest)..=now.start.max(highest),
        )
    }

    fn check_within(&self, start: i64, starts: RangeInclusive<i64>) -> Verdict {
        require!(
            starts.contains(&start),
            "H5",
            "{:?} starts at {start}, and not within {starts:?}",
            self.id
        );
        Ok(())
    }

    /// Returns the range of high watermarks during the request, or of last stable offsets for read_committed.
    pub fn ends(&self, isolation: i8) -> RangeInclusive<i64> {
        match isolation {
            0 => self.then.watermark..=self.now.watermark,
            _ => self.then.stable..=self.now.stable,
        }
    }

    pub fn check_end(&self, isolation: i8, end: i64) -> Verdict {
        let ends = self.ends(isolation);
        let name = if isolation == 0 {
            "high watermark"
        } else {
            "last stable offset"
        };
        require!(
            ends.contains(&end),
            "H5",
            "the {name} of {:?} is {end}, and not within {ends:?}",
            self.id
        );
        Ok(())
    }
}
