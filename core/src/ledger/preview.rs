//! Reads a ledger's whole log without leading it, so that a starting broker can refuse the log before any write.

use super::loading::{Loading, Progress};
use super::rules::Ledger;
use crate::disk::DiskResult;
use crate::ids::{OpId, OpOwner};
use crate::log::ColdRead;
use crate::partition::Replica;
use crate::turn::Turn;

#[derive(Clone, Debug)]
pub(crate) struct Preview<L: Ledger> {
    loading: Loading<L>,
    read: Option<(OpId, ColdRead)>,
}

impl<L: Ledger> Preview<L> {
    pub fn new() -> Self {
        Preview {
            loading: Loading::unstarted(),
            read: None,
        }
    }

    /// Whether this disk operation is the read in flight.
    pub fn reads(&self, op: OpId) -> bool {
        self.read.as_ref().is_some_and(|(own, _)| *own == op)
    }

    /// Takes the `result` of the last read, and continues up to the next read. Returns the state at the log's end.
    ///
    /// # Errors
    /// A text that names the file or directory, and why it cannot be read.
    pub fn step(
        &mut self,
        turn: &mut Turn,
        replica: &mut Replica,
        result: Option<DiskResult>,
    ) -> Result<Option<&L::Hard>, String> {
        if let Some((result, (_, read))) = result.zip(self.read.take()) {
            self.loading
                .read_done(replica, &read, result, turn.now.mono)?;
        }
        loop {
            match self.loading.step(replica)? {
                Progress::More => {}
                Progress::Read(read) => {
                    self.read = Some((turn.disk_for(OpOwner::Preview, read.request()), read));
                    return Ok(None);
                }
                Progress::Done => return Ok(Some(self.loading.applied().hard())),
            }
        }
    }
}
