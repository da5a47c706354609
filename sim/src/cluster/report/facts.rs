//! Observations that a later one can contradict. A failure names one, and the timeline finds the event behind it.

use std::ops::Range;

use seedlog_core::ids::PartitionId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A response has said that these offsets hold records.
    Records(PartitionId, Range<i64>),
    /// A replica's high watermark has passed these offsets.
    Committed(PartitionId, Range<i64>),
    /// A replica has become the leader in this epoch.
    Leader(PartitionId, i32),
    /// A response has said that the log start has moved.
    LogStart(PartitionId),
    /// A response has said that this group's offset is committed.
    GroupOffset(String, PartitionId),
    /// A member of this group was assigned the partition.
    Assignment(String, PartitionId),
    /// A response has delivered or acknowledged records of this share group.
    Queue(String, PartitionId),
    /// This node has announced its vote.
    Vote(usize),
}

impl Fact {
    pub fn record(id: PartitionId, offset: i64) -> Fact {
        Fact::Records(id, offset..offset + 1)
    }

    /// Whether this observation includes `other`.
    pub fn includes(&self, other: &Fact) -> bool {
        match (self, other) {
            (Fact::Records(id, all), Fact::Records(its_id, part))
            | (Fact::Committed(id, all), Fact::Committed(its_id, part)) => {
                id == its_id && all.contains(&part.start)
            }
            _ => self == other,
        }
    }

    /// Whether a later observation of the same kind replaces this one.
    pub fn is_replaceable(&self) -> bool {
        !matches!(
            self,
            Fact::Records(..) | Fact::Committed(..) | Fact::Leader(..)
        )
    }
}

/// The fact that a failed check has contradicted, if it knows one.
#[derive(Clone, Debug, Default)]
pub struct Contradicted(pub Option<Fact>);

impl Contradicted {
    /// Returns `holds`, and keeps the fact if that is false.
    pub fn unless(&mut self, holds: bool, fact: impl FnOnce() -> Fact) -> bool {
        if !holds {
            self.0.get_or_insert_with(fact);
        }
        holds
    }
}
