//! Connects the queues of share groups to their coordinators, and to the gateways that want their lag.

use super::{Shard, turn};
use crate::contract::peer::Address;
use crate::contract::{Discarded, Effects, QueueDatagram};
use crate::group::{Command, coordinator_of};
use crate::requests::Requester;
use crate::time::Now;

impl Shard {
    /// Takes the reports of the records that share groups have given up without a dead letter. A driver calls this after
    /// each turn, and logs them.
    pub fn take_discarded(&mut self) -> Vec<Discarded> {
        self.queues.take_discarded()
    }

    pub(super) fn receive_of_queues(
        &mut self,
        now: Now,
        from: Address,
        message: QueueDatagram,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        for response in &message.saved {
            self.queues
                .saved(turn, &self.storage, response, message.is_full);
        }
        if !message.bounds_wanted.is_empty() {
            self.queues.describe(turn, &self.storage, from, &message);
        }
        self.gateway.leader_described(turn, &message);
        // An older coordinator may lack a value that the leader has seen confirmed, and would make it drop its locks.
        let is_current = |id: &_| {
            self.storage
                .replica(*id)
                .is_some_and(|it| it.leader_epoch() >= message.coordinator_epoch)
        };
        let coordinator = message
            .saves
            .first()
            .and_then(|it| coordinator_of(turn.image, &it.group));
        if let Some(id) = coordinator.filter(is_current) {
            self.groups
                .submit(id, Command::Save(message.saves), Requester::Leader(from));
        }
    }

    /// Sends this turn's saves. Those for a coordinator on this shard enter the turn's journal block.
    pub(super) fn step_queues(&mut self, now: Now, out: &mut Effects) {
        if self.queues.next_deadline().is_some_and(|at| at <= now.mono) {
            self.queues.settle(turn!(self, now, out), &self.storage);
            self.run_pending(now, 0, out);
        }
    }
}
