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
    /// The highest start of an archive in that time.
    pub archive_start_max: Option<i64>,
}

impl Served {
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

    /// The starts that clients may have seen. The start of an archive goes with it, before the disk may have followed.
    pub fn starts(&self) -> RangeInclusive<i64> {
        let Served { then, now, .. } = self;
        let lowest = match then.archive_start {
            Some(start) => start.min(now.lowest_start()),
            None => then.lowest_start(),
        };
        lowest..=now.highest_start().max(self.archive_start_max.unwrap_or(0))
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
