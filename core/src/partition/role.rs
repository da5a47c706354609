//! What this broker is to a partition, and the commit rule.
//!
//! | from | when | to |
//! |---|---|---|
//! | | a log is read back, created, or comes from another shard | offline |
//! | any | committed metadata has the partition | leader, in that metadata's epoch |
//! | offline | the first metadata of a start lacks it, and is too old to say that it was deleted | quarantined |
//!
//! The high watermark outlives every transition: what was committed stays so. There is no follower before there is
//! replication.

use crate::log::Log;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Offline,
    Quarantined,
    Leader {
        epoch: i32,
    },
}

/// A replica's role. A transition consumes it.
#[derive(Clone, Debug, Default)]
pub struct Role {
    state: State,
    high_watermark: i64,
}

impl Role {
    pub fn lead(self, epoch: i32) -> Role {
        let state = State::Leader { epoch };
        Role { state, ..self }
    }

    pub fn quarantine(self) -> Role {
        let state = State::Quarantined;
        Role { state, ..self }
    }

    pub fn leader_epoch(&self) -> Option<i32> {
        match self.state {
            State::Leader { epoch } => Some(epoch),
            State::Offline | State::Quarantined => None,
        }
    }

    pub fn is_quarantined(&self) -> bool {
        self.state == State::Quarantined
    }

    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The commit rule: committed is what every in-sync replica counts as held, and this one is the only one. So it
    /// holds in every state, and a start commits all that it has read back and synced. True if the high watermark
    /// moved; it never goes back.
    pub fn commit(&mut self, own: &Log) -> bool {
        let before = self.high_watermark;
        self.high_watermark = match own.knobs().durable_mark_goes_back {
            true => own.counted_end(),
            false => own.counted_end().max(before),
        };
        self.high_watermark != before
    }
}
