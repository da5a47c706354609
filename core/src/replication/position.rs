//! Compares a follower's log position with the leader's log, and finds where they diverge (KIP-101, KIP-279, KIP-595).

use crate::contract::peer::{Continuation, LogPosition};
use crate::log::Log;

/// Where this log ends, for its leader of that epoch.
pub fn position_of(log: &Log, leader_epoch: i32) -> LogPosition {
    // What is committed is the leader's too, which may have deleted it and forgotten its epoch.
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

/// The answer of the leader of this log to a position, but for its batches. `has_matched`: an earlier one of this epoch
/// was in its log, and the follower has appended only what it was sent since.
pub fn judge(log: &Log, position: LogPosition, has_matched: bool) -> Continuation {
    let LogPosition {
        end,
        last_epoch,
        leader_epoch,
        ..
    } = position;
    let (epoch, epoch_end) = match has_matched || last_epoch < 0 || planted!(log, NoDivergenceCheck)
    {
        true => (last_epoch, log.end()),
        false if planted!(log, EpochStartsAtHighWatermark) => (last_epoch, 0),
        false => log.epoch_end(last_epoch, leader_epoch),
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

/// The follower's log is a part of the leader's.
pub fn is_match(answer: &Continuation) -> bool {
    answer.restart_at < 0 && answer.diverging_end < 0
}
