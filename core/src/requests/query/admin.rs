//! Answers admin requests for one partition: DescribeLogDirs, DescribeProducers and DeleteRecords.

use crate::api::{PartitionProducers, PartitionSize};
use crate::contract::{PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::ids::{PartId, PartitionId};
use crate::log::Log;
use crate::partition::Replica;
use crate::requests::Requests;
use crate::turn::Turn;

/// The next step of a DeleteRecords.
#[derive(Clone, Copy, Debug)]
pub enum Deletion {
    /// The leader commits this start for the partition's archive. The part is parked until then.
    InArchive(i64),
    /// The journal takes this log start, and this part waits for it.
    InLog(i64, Option<PartId>),
}

impl Requests {
    pub fn size(&mut self, turn: &mut Turn, at: PartId, log: &Log) {
        let size = PartitionSize {
            index: log.id().index as i32,
            size: log.size() as i64,
        };
        self.done(turn, at, PartitionResult::Size(Ok(size)));
    }

    pub fn producers(&mut self, turn: &mut Turn, at: PartId, log: &Log) {
        let part = PartitionProducers {
            index: log.id().index as i32,
            producers: log.described_producers(),
            ..Default::default()
        };
        self.done(turn, at, PartitionResult::Producers(part));
    }

    /// Responds to DeleteRecords at once, or returns its next step.
    pub fn delete(
        &mut self,
        turn: &mut Turn,
        at: PartId,
        id: PartitionId,
        offset: i64,
        replica: Option<&Replica>,
    ) -> Option<Deletion> {
        let Some(replica) = replica else {
            self.unknown(turn, at, id, &PartitionRequest::Delete(offset));
            return None;
        };
        let log = replica.log();
        let high_watermark = replica.high_watermark();
        let target = match offset {
            -1 if planted!(turn, DeleteToEndDoesNothing) => log.start(),
            -1 => high_watermark,
            offset => offset,
        };
        let beyond = target > high_watermark && !planted!(turn, DeleteBeyondHighWatermark);
        // The source of a mirror may have been trimmed under another policy.
        let is_refused =
            log.config().compacts && log.config().keeps_all && !turn.image.is_mirror(id);
        let (start, error) = if is_refused {
            (-1, ErrorCode::PolicyViolation)
        } else if replica.leader_epoch() < 0 || replica.may_be_behind() {
            (-1, ErrorCode::NotLeaderOrFollower)
        } else if target < 0 || beyond {
            (-1, ErrorCode::OffsetOutOfRange)
        } else if target > replica.last_stable_offset() && target <= high_watermark {
            // The request was shed while it waited for a marker.
            (-1, ErrorCode::OffsetNotAvailable)
        } else if replica.tiering().is_some()
            && target > replica.archived().map_or(0, |(start, _)| start)
        {
            if self.park_delete(at, id, target) {
                return Some(Deletion::InArchive(target));
            }
            (-1, ErrorCode::RequestTimedOut)
        } else if target <= log.start() && !replica.leads_others() {
            (replica.start().min(log.start()), ErrorCode::None)
        } else if planted!(turn, DeleteRecordsBeforeSync) {
            (target, ErrorCode::None)
        } else {
            return Some(Deletion::InLog(target, Some(at)));
        };
        self.done(
            turn,
            at,
            PartitionResult::Deleted(id.index as i32, start, error),
        );
        (start > log.start()).then_some(Deletion::InLog(start, None))
    }
}
