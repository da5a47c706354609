//! Prints the state of every node and replica, for debugging a failure.

use seedlog_core::metadata::{Image, METADATA};

use crate::cluster::check::monitor::min_isr;
use crate::cluster::world::World;

impl World {
    pub fn dump(&self) -> String {
        let image = self.monitor.newest();
        let phase = self.history.phase;
        let mut lines = vec![format!("{phase:?}, newest image @{}", image.offset())];
        for node in &self.nodes {
            let id = node.id;
            let life = node.life;
            let folder = node.directory();
            let vote = self.monitor.votes.get(&folder);
            let registered = image.brokers().get(&id);
            lines.push(format!(
                "{id:?} life {life} on {folder:?}, vote {vote:?}, {registered:?}"
            ));
            lines.push(format!("  {:?}", self.monitor.voters.held.get(&node.index)));
            for shard in &node.shards {
                let name = shard.config().shard_name();
                let stage = shard.has_recovered().then(|| shard.stage_name());
                let offset = shard.image().map(Image::offset);
                let unrest = shard.unrest();
                let room = if stage.is_some() && shard.waits_for_room() {
                    ", waits for room"
                } else {
                    ""
                };
                lines.push(format!(
                    "  {name}: {stage:?}, image {offset:?}, unrest {unrest:?}{room}"
                ));
            }
        }
        for (&id, commits) in &self.monitor.commits {
            let state = image.partition(id);
            if state.is_none() && id != METADATA {
                continue;
            }
            let end = commits.end;
            let least = min_isr(image, id);
            lines.push(format!("{id:?} committed {end}, min {least}, {state:?}"));
            for (node, held) in &commits.held {
                let is_past = held.offsets.life != self.nodes[*node].life;
                let past = if is_past { " (when it died)" } else { "" };
                lines.push(format!(
                    "  {id:?} n{node}{past} {:?} {:?}",
                    held.offsets, held.epochs
                ));
            }
        }
        lines.join("\n") + "\n"
    }
}
