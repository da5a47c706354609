//! Applies the committed records of a ledger's log as they arrive, on any replica. Every node follows the metadata log
//! this way.

use super::loading::{Loading, Progress};
use super::rules::Ledger;
use crate::disk::DiskResult;
use crate::ids::{OpId, OpOwner};
use crate::log::ColdRead;
use crate::partition::Replica;
use crate::turn::Turn;

/// Applies only records that are committed and locally durable, so a restart finds every record that was acted on.
#[derive(Clone, Debug)]
pub(crate) struct Following<L: Ledger> {
    loading: Loading<L>,
    /// The read of a segment that is in flight.
    read: Option<(OpId, ColdRead)>,
}

impl<L: Ledger> Following<L> {
    pub fn new() -> Self {
        Following {
            loading: Loading::committed_from(0),
            read: None,
        }
    }

    /// The state that results from the records applied so far.
    pub fn hard(&self) -> &L::Hard {
        self.loading.applied().hard()
    }

    /// Whether [`Following::step`] has records to apply.
    pub fn is_behind(&self, replica: &Replica) -> bool {
        let log = replica.log();
        let applied_end = self.loading.applied().end();
        self.read.is_none()
            && !log.is_in_doubt_from(applied_end)
            && applied_end.max(log.start()) < log.stable_end()
    }

    /// Whether this disk operation is the read in flight.
    pub fn reads(&self, op: OpId) -> bool {
        self.read.as_ref().is_some_and(|(own, _)| *own == op)
    }

    /// Takes the `result` of a finished read, if any, then applies the next piece of the log or starts a disk read.
    /// Returns the offset at which the new records begin, and the records. If the log start has moved to a snapshot
    /// beyond the last applied record, the state is reset and the offset is the log start.
    ///
    /// # Errors
    /// A text that names the file or directory, and why it cannot be read.
    pub fn step(
        &mut self,
        turn: &mut Turn,
        replica: &mut Replica,
        result: Option<DiskResult>,
    ) -> Result<(i64, Vec<L::Record>), String> {
        let mut finished_read = result.and_then(|result| {
            let (_, read) = self.read.take()?;
            Some((read, result))
        });
        if self.read.is_none() && self.loading.applied().end() < replica.log().start() {
            // The next records are gone. The log starts with a snapshot, which replaces the state and any finished read.
            self.loading = Loading::committed_from(replica.log().start());
            finished_read = None;
        }
        if planted!(turn, CheckpointedMetadataIsApplied) && self.loading.applied().end() == 0 {
            self.loading = Loading::committed_from(replica.log().tail_start());
        }
        let from = self.loading.applied().end();
        if let Some((read, result)) = finished_read {
            self.loading
                .read_done(replica, &read, result, turn.now.mono)?;
        }
        if self.is_behind(replica)
            && let Progress::Read(read) =
                self.loading.read_to(replica, replica.log().stable_end())?
        {
            let op = turn.disk_for(OpOwner::Following, read.request());
            self.read = Some((op, read));
        }
        let committed = from.max(replica.log().committed());
        assert!(
            self.loading.applied().end() <= committed,
            "an uncommitted record is applied"
        );
        Ok((from, self.loading.take_applied()))
    }
}
