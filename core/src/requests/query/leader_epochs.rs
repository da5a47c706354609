//! Checks a client's leader epoch, and finds where an epoch ends (KIP-101, KIP-320).

use crate::api::EpochEnd;
use crate::contract::{PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::partition::Replica;
use crate::requests::Requests;

impl Requests {
    /// The error for a client whose leader epoch is not the current one. Only -1 skips the check
    /// (`RequestUtils.getLeaderEpoch`).
    pub fn epoch_error(leader_epoch: i32, current: i32) -> Option<ErrorCode> {
        match current {
            -1 => None,
            epoch if epoch < leader_epoch => Some(ErrorCode::FencedLeaderEpoch),
            epoch if epoch > leader_epoch => Some(ErrorCode::UnknownLeaderEpoch),
            _ => None,
        }
    }

    /// Answers OffsetForLeaderEpoch.
    pub fn epoch_end(replica: &Replica, current: i32, requested: i32) -> PartitionResult {
        let index = replica.log().id().index as i32;
        if let Some(code) = Self::epoch_error(replica.leader_epoch(), current) {
            return PartitionRequest::Epoch(current, requested).failed(index, code, None);
        }
        let (leader_epoch, end_offset) = replica.epoch_end(requested);
        PartitionResult::Epoch(EpochEnd {
            index,
            error: ErrorCode::None,
            leader_epoch,
            end_offset,
        })
    }
}
