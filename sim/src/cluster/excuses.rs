//! Keeps the judge's [`Troubles`](super::troubles::Troubles) current, from the faults and from the metadata log.

use seedlog_core::contract::peer::{Datagram, PeerMessage};
use seedlog_core::ids::NodeId;

use super::monitor::min_isr;
use super::troubles::Partition;
use super::world::World;
use super::wounds::Siege;

/// A broker waits 10 s on its own clock for the response to a request that it has forwarded.
const FORWARD_US: u64 = 10_250_000;

impl World {
    /// Records what a broker waits for in vain, because the network has lost this datagram.
    pub fn note_lost(&mut self, datagram: &Datagram) {
        let forwarder = match datagram.message {
            PeerMessage::Request(_) => datagram.from.node,
            PeerMessage::Response(_) => datagram.to.node,
            _ => return,
        };
        self.nodes[forwarder.0 as usize].forward_lost_until = self.now_us + FORWARD_US;
    }

    /// Records the troubles that last until something is mended. `until_us` is the next look.
    pub fn note_lasting_troubles(&mut self, until_us: u64) {
        let troubles = &mut self.history.troubles;
        for (index, node) in self.nodes.iter().enumerate() {
            if !node.serves() || self.history.frozen & 1 << index != 0 {
                troubles.disturb(index, until_us);
            }
            if node.disk.room.is_some() && node.full_until > self.now_us {
                troubles.fail_disk(index, until_us);
            }
            // The rule `alarm` requires a fault for each range that a broker marks.
            for log in node.replicas().map(|it| it.log()) {
                if log.is_in_doubt_from(0) {
                    troubles.damage(index, log.id(), until_us);
                }
            }
        }
        // The voters may change at any moment, and the node's process may end.
        for node in self.monitor.newest().decommissioning() {
            troubles.disturb(node.0 as usize, until_us);
            troubles.disturb_quorum(until_us);
        }
        for wound in &self.damage.wounds {
            troubles.damage(wound.node, wound.id, until_us);
        }
        match self.damage.siege {
            Some(Siege::Full(node)) => troubles.fail_disk(node, until_us),
            Some(Siege::Folder(node, id)) => troubles.damage(node, id, until_us),
            _ => {}
        }
        let unfit = troubles.may_be_unfit(self.now_us);
        self.decisions
            .note_troubles(unfit, troubles.are_well(0, self.now_us));
        self.history.note_unrest(self.now_us, until_us);
    }

    /// Records what has changed in the newest metadata.
    pub fn note_metadata(&mut self) {
        let (image, now_us) = (self.monitor.newest(), self.now_us);
        let history = &mut self.history;
        let controller = image.controller().map(|it| (it.node, it.epoch));
        if std::mem::replace(&mut self.controller, controller) != controller {
            history.troubles.controller = controller.map_or(NodeId(-1), |it| it.0);
            history.troubles.disturb_quorum(now_us);
        }
        history.troubles.topics = image
            .names()
            .iter()
            .map(|(name, id)| (name.clone(), *id))
            .collect();
        let mut elected = Vec::new();
        let partitions = &mut history.troubles.partitions;
        for (id, _) in self.monitor.partitions() {
            partitions.entry(id).or_insert_with(|| Partition {
                leader: NodeId(-1),
                ..Default::default()
            });
        }
        for (id, known) in partitions {
            let state = image.partition(*id);
            let leader = state.map_or((NodeId(-1), -1), |it| (it.leader, it.leader_epoch));
            let replicas = state.iter().flat_map(|it| &it.replicas);
            let replicas = replicas.fold(0, |all, it| all | 1 << it.0);
            let is_under_min_isr = state.is_some_and(|it| it.isr.len() < min_isr(image, *id));
            if (known.leader, known.leader_epoch) != leader {
                known.replaced_us.insert(known.leader, now_us);
                (known.elected_us, known.changed_us) = (now_us, now_us);
                elected.push(*id);
            }
            if (known.replicas == 0) != (replicas == 0) {
                history.troubles.partitions_changed_us = now_us;
            }
            known.former_replicas |= match state.is_some_and(|it| it.loss.is_some()) {
                true => u8::MAX,
                false => known.replicas & !replicas,
            };
            if (known.replicas, known.is_under_min_isr) != (replicas, is_under_min_isr) {
                known.changed_us = now_us;
            }
            known.elr_until_us = match state.is_some_and(|it| !it.elr.is_empty()) {
                true => u64::MAX,
                false => known.elr_until_us.min(now_us),
            };
            (known.leader, known.leader_epoch) = leader;
            (known.replicas, known.is_under_min_isr) = (replicas, is_under_min_isr);
        }
        elected.into_iter().for_each(|id| history.note_election(id));
    }
}
