//! Compares a follower's log position with the leader's log, and finds where they diverge (KIP-101, KIP-279, KIP-595).

use crate::contract::peer::{Continuation, LogPosition};
use crate::log::Log;

/// The position that a follower with this log sends to the leader of `leader_epoch`.
pub fn position_of(log: &Log, leader_epoch: i32) -> LogPosition {
    // The leader has all committed records too, but may have deleted them and forgotten their epoch.
    let last_epoch = if log.end() <= log.committed_end() {
        -1
    } else {
        log.last_epoch()
    };
    LogPosition {
        id: log.id(),
        leader_epoch,
        end: log.end(),
        last_epoch,
    }
}

/// Builds the leader's response to a position, without batches. With `has_matched`, an earlier position of this epoch
/// was in the leader's log, and the follower has since appended only that leader's batches.
pub fn compare_position(log: &Log, position: LogPosition, has_matched: bool) -> Continuation {
    let LogPosition {
        end,
        last_epoch,
        leader_epoch,
        ..
    } = position;
    let (epoch, epoch_end) = if has_matched || last_epoch < 0 || planted!(log, NoDivergenceCheck) {
        (last_epoch, log.end())
    } else if planted!(log, EpochStartsAtHighWatermark) {
        (last_epoch, 0)
    } else {
        log.epoch_end(last_epoch, leader_epoch)
    };
    // An epoch that ends where the log starts may have ended earlier.
    let is_forgotten =
        !has_matched && last_epoch >= 0 && log.start() > 0 && epoch_end <= log.start();
    let plain = Continuation {
        position,
        ..Continuation::default()
    };
    if end < log.start() || is_forgotten {
        Continuation {
            restart_at: log.start(),
            ..plain
        }
    } else if (epoch < last_epoch && !planted!(log, DivergenceIgnoresEpoch)) || epoch_end < end {
        Continuation {
            diverging_epoch: epoch,
            diverging_end: epoch_end.max(0),
            ..plain
        }
    } else {
        plain
    }
}

/// Whether the response says that the follower's log is a prefix of the leader's.
pub fn is_match(response: &Continuation) -> bool {
    response.restart_at < 0 && response.diverging_end < 0
}
