//! Copies changes of the committed metadata into the history, for the black-box checks.

use seedlog_core::ids::NodeId;
use seedlog_core::image::DeadLetterConfigs;

use super::World;
use crate::cluster::history::metadata::Partition;

impl World {
    pub fn note_metadata(&mut self) {
        if self.plan.workload.queues.is_some() {
            self.queues.configs.note(self.monitor.newest());
            self.history.queues.dead_letter_configs = DeadLetterConfigs::of(self.monitor.newest());
        }
        let image = self.monitor.newest();
        let now_us = self.now_us;
        let metadata = &mut self.history.metadata;
        let names = image.names().iter();
        metadata.topics = names.map(|(name, id)| (name.clone(), *id)).collect();
        let compacted = image
            .topics()
            .iter()
            .filter(|(_, it)| it.effective().compacts);
        metadata.compacted.extend(compacted.map(|(id, _)| *id));
        for (id, _) in self.monitor.partitions() {
            metadata.partitions.entry(id).or_insert_with(|| Partition {
                leader: NodeId(-1),
                ..Default::default()
            });
        }
        for (id, known) in &mut metadata.partitions {
            let state = image.partition(*id);
            let leader = state.map_or((NodeId(-1), -1), |it| (it.leader, it.leader_epoch));
            let replicas = state.iter().flat_map(|it| &it.replicas);
            let replicas = replicas.fold(0, |all, it| all | 1 << it.0);
            if (known.leader, known.leader_epoch) != leader {
                if known.leader.0 >= 0 {
                    known.replaced_us.insert(known.leader, now_us);
                }
                known.elected_us = now_us;
                self.history.outcomes.note_load(*id);
            }
            known.former_replicas |= if state.is_some_and(|it| it.loss.is_some()) {
                u8::MAX
            } else {
                known.replicas & !replicas
            };
            known.elr_until_us = if state.is_some_and(|it| !it.elr.is_empty()) {
                u64::MAX
            } else {
                known.elr_until_us.min(now_us)
            };
            (known.leader, known.leader_epoch) = leader;
            known.replicas = replicas;
            let lost_at = state.and_then(|it| it.loss).map(|it| it.offset);
            known.unclean_elections += u32::from(lost_at > known.lost_at);
            known.lost_at = lost_at;
        }
    }
}
